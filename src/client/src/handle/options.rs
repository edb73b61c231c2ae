//! Changes of options. With expected options, a client reads, changes and writes them without undoing the change of another one.

use std::sync::Arc;

use futures::future::try_join_all;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::{Create, ExpectedOptions, Options};
use synod_proto::stream::v1::{CreateConsumerRequest, CreateConsumerResponse};
use synod_types::{ErrorCode, Monotonic, PartitionId};

use super::Handle;
use crate::error::Result;

/// Whether the partition might have rejected only a part of the request that needs feature level 6.
fn is_unsupported<T>(result: &Result<T>) -> bool {
    result.as_ref().is_err_and(|error| error.code() == ErrorCode::NotSupported)
}

impl Handle {
    /// The same handle, whose changes of options expect these ones.
    pub(crate) fn expecting_options(&self, expected: Option<ExpectedOptions>) -> Self {
        Self { expected_options: expected.map(Arc::new), ..self.clone() }
    }

    /// The condition of a command.
    pub(super) fn expected_options_of(&self, operation: &Write) -> Option<Box<ExpectedOptions>> {
        let expected = self.expected_options.as_deref()?;
        matches!(operation, Write::Create(Create { options: Some(_), .. }) | Write::StreamCreateConsumer(_))
            .then(|| Box::new(expected.clone()))
    }

    /// Creates the primitive with options on every partition that can store it, or changes the options of an existing one.
    pub(crate) async fn configure(&self, mut options: OfType) -> Result<()> {
        let deadline = self.begin().await?;
        self.check(deadline).await?;
        if let Some(expected) = &self.expected_options {
            // With the stored options at hand, this default also applies below feature level 6.
            options.protect_unread(expected.primitive.as_ref().and_then(|stored| stored.of_type.as_ref()));
        }
        let mut options = Options { of_type: Some(options) };
        let unconditional = self.expecting_options(None);
        let mut stored = self.store_options(self.name_partition(), &options, deadline).await;
        if is_unsupported(&stored) {
            // Below feature level 6, a stream discards unless it rejects.
            if let Some(OfType::Stream(stream)) = &mut options.of_type {
                stream.discard_old &= stream.reject_new;
            }
            stored = unconditional.store_options(self.name_partition(), &options, deadline).await;
        }
        stored?;
        self.group.set_known(self.id, true);
        unconditional.copy_options(options, deadline).await
    }

    /// Copies the options of the name partition to the others. A copy can overwrite the later one of another client, so this
    /// repeats until the name partition still has what was copied.
    async fn copy_options(&self, mut options: Options, deadline: Monotonic) -> Result<()> {
        let is_other = |id: &PartitionId| self.kind.is_keyed() && *id != self.name_partition();
        let others: Vec<_> = self.group.partition_ids().filter(is_other).collect();
        if others.is_empty() {
            return Ok(());
        }
        loop {
            try_join_all(others.iter().map(|&other| self.store_options(other, &options, deadline))).await?;
            match self.stored_options().await? {
                Some(current) if current != options => options = current,
                _ => return Ok(()),
            }
        }
    }

    async fn store_options(
        &self,
        partition: PartitionId,
        options: &Options,
        deadline: Monotonic,
    ) -> Result<()> {
        let create = Create { options: Some(options.clone()), ..self.create() };
        self.create_on(&*self.group.partition(partition)?, create, deadline).await
    }

    /// Creates a consumer of this stream, or changes its options.
    pub(crate) async fn create_consumer(&self, request: CreateConsumerRequest) -> Result<()> {
        let (partition, create) = (self.name_partition(), Write::StreamCreateConsumer(request));
        let mut created: Result<CreateConsumerResponse> = self.write(partition, create.clone()).await;
        if self.expected_options.is_some() && is_unsupported(&created) {
            created = self.expecting_options(None).write(partition, create).await;
        }
        created.map(drop)
    }
}
