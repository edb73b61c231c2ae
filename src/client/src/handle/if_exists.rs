//! Commands that apply only to existing data, such as `remove` and `clear`.

use prost::Message;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_types::{ErrorCode, Monotonic, PartitionId};

use super::{Handle, decode, found, is_unknown};
use crate::error::{Error, Result};
use crate::partition::Partition;
use crate::partition::pipeline::{Answer, SessionScope};

impl Handle {
    /// Executes a command that applies only to existing data. Returns `None` if the item or the primitive does not
    /// exist. Creates the primitive only to record a fencing token.
    pub(crate) async fn write_if_exists<R: Message + Default>(
        &self,
        partition: PartitionId,
        operation: Write,
    ) -> Result<Option<R>> {
        self.send_write_if_exists(partition, operation).await?.map(|answer| decode(answer.result)).transpose()
    }

    async fn send_write_if_exists(&self, partition: PartitionId, operation: Write) -> Result<Option<Answer>> {
        let deadline = self.begin().await?;
        let at = self.group.partition(partition)?;
        let command = self.command(operation, None);
        let mut answer = self.execute(&at, &command, SessionScope::Any, deadline).await;
        if is_unknown(&answer) {
            Box::pin(self.check(deadline)).await?;
            if let Some(expected @ 1..) = self.if_version {
                let message = format!("expected version {expected}, but found version 0");
                return Err(Error::new(ErrorCode::Conflict, message));
            }
        }
        if self.guard.is_some() && is_missing(&answer) {
            // A rejected command records no token. An earlier holder can write until it is recorded, so the command is repeated.
            Box::pin(self.record_token(&at, deadline)).await?;
            answer = self.execute(&at, &command, SessionScope::Any, deadline).await;
        }
        if is_unknown(&answer) { Ok(None) } else { found(answer) }
    }

    /// Records the fencing token with `Create`, which also succeeds if the primitive exists.
    async fn record_token(&self, at: &Partition, deadline: Monotonic) -> Result<()> {
        if self.must_exist {
            self.create_on(at, self.create(), deadline).await
        } else {
            self.ensure_on(at, deadline).await
        }
    }
}

/// Whether the item or the primitive does not exist.
fn is_missing(answer: &Result<Answer>) -> bool {
    is_unknown(answer) || answer.as_ref().is_err_and(|error| error.code() == ErrorCode::NotFound)
}
