//! What the handles of all primitive types share: partitioning, and creation on first use.
//!
//! The **name partition** of a primitive is the partition that its name hashes to. The first write creates a primitive.
//! Reads create nothing.
//!
//! A primitive that is not keyed has all its data on the name partition. Each write contains what the partition needs
//! to create it, because a lock disappears whenever it is not in use.
//!
//! A keyed primitive is created:
//! 1. on its name partition, which rejects a name that another primitive type uses;
//! 2. on each other partition when something is first written there.
//!
//! Existing ones pay nothing for this. The client sends the request immediately. Only if the server does not know the
//! primitive, the client creates it and sends the request again, as a new request. Such rare steps are boxed,
//! which keeps the futures of all requests small.

pub(crate) mod declare;
pub(crate) mod fences;
mod options;
pub(crate) mod propagation;
pub(crate) mod spans;
pub(crate) mod transactions;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{join_all, try_join_all};
use prost::Message;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::scan::Operation as List;
use synod_proto::primitive::v1::{self as wire, Create, CreateResponse, Describe, DescribeResponse};
use synod_transactions::{ignore_undecided, ignore_undecided_in_scan, locks_of_query, locks_of_scan};
use synod_types::{ErrorCode, Index, Monotonic, PartitionId, PrimitiveId, PrimitiveKind, PrimitiveName};
use tracing::Instrument as _;

use crate::clock;
use crate::connection::lanes::Lane;
use crate::error::{Error, Result};
use crate::group::Group;
use crate::handle::transactions::is_locked;
use crate::ownership::session_liveness::SessionLiveness;
use crate::partition::pipeline::{Answer, SessionScope};
use crate::partition::{Chunks, Consistency, Partition};

pub(crate) use crate::handle::declare::handle;

/// A primitive, with the options of one handle.
#[derive(Clone, Debug)]
pub(crate) struct Handle {
    pub(crate) group: Group,
    kind: PrimitiveKind,
    name: Arc<str>,
    /// Why the name is invalid. Every request fails with it.
    invalid: Option<Box<Error>>,
    id: PrimitiveId,
    /// Fail instead of creating the primitive.
    pub(crate) must_exist: bool,
    pub(crate) consistency: Consistency,
    pub(crate) timeout: Duration,
    /// The fencing token with which writes are sent.
    pub(crate) guard: Option<Arc<fences::Token>>,
    /// The version that writes expect.
    pub(crate) if_version: Option<u64>,
    /// The options that a change of options expects.
    pub(crate) expected_options: Option<Arc<wire::ExpectedOptions>>,
}

/// The result of a write.
#[derive(Debug)]
pub(crate) struct Executed<R> {
    pub(crate) response: R,
    /// The session that executed the write. Present for every write.
    pub(crate) liveness: Option<Arc<SessionLiveness>>,
}

impl Handle {
    pub(crate) fn new(group: &Group, kind: PrimitiveKind, name: String) -> Self {
        let id = PrimitiveId::of(group.application(), kind, &name);
        let timeout = group.request_timeout();
        let is_owned =
            matches!(kind, PrimitiveKind::Lock | PrimitiveKind::Semaphore | PrimitiveKind::Election);
        let group = group.with_lane(if is_owned { Lane::Ownership } else { Lane::Data });
        let consistency = Consistency::default();
        let (name, invalid) =
            (name.as_str().into(), PrimitiveName::new(name).err().map(|error| Box::new(error.into())));
        Self {
            group,
            kind,
            name,
            invalid,
            id,
            must_exist: false,
            consistency,
            timeout,
            guard: None,
            if_version: None,
            expected_options: None,
        }
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) const fn kind(&self) -> PrimitiveKind {
        self.kind
    }

    pub(crate) const fn id(&self) -> PrimitiveId {
        self.id
    }

    /// The same handle without a fencing token, for commands that end what this client holds.
    pub(crate) fn unguarded(&self) -> Self {
        let mut handle = self.clone();
        handle.guard = None;
        handle
    }

    /// A handle with the same options for another primitive of this type.
    pub(crate) fn sibling(&self, name: &str) -> Self {
        let (must_exist, timeout, guard) = (self.must_exist, self.timeout, self.guard.clone());
        Self { must_exist, timeout, guard, ..Self::new(&self.group, self.kind, name.to_owned()) }
    }

    /// The same handle, whose writes expect this version.
    pub(crate) fn expecting(&self, if_version: Option<u64>) -> Self {
        Self { if_version, ..self.clone() }
    }

    /// The deadline of a request that starts now.
    pub(crate) fn deadline(&self) -> Monotonic {
        clock::now() + self.timeout
    }

    /// The partition that the name hashes to. A primitive that is not keyed has all its data there.
    pub(crate) fn name_partition(&self) -> PartitionId {
        self.group.partition_of(self.name.as_bytes())
    }

    /// The partition of a key.
    pub(crate) fn partition_of(&self, key: &str) -> PartitionId {
        self.group.partition_of(key.as_bytes())
    }

    /// Executes a command, exactly once if this returns a response.
    pub(crate) async fn write<R: Message + Default>(
        &self,
        partition: PartitionId,
        operation: Write,
    ) -> Result<R> {
        decode(self.send_write(partition, operation, SessionScope::Any).await?.result)
    }

    /// Executes a command in a session.
    pub(crate) async fn write_in<R: Message + Default>(
        &self,
        partition: PartitionId,
        operation: Write,
        scope: SessionScope,
    ) -> Result<Executed<R>> {
        let Answer { result, liveness, .. } = self.send_write(partition, operation, scope).await?;
        Ok(Executed { response: decode(result)?, liveness })
    }

    // The `send_` methods are not generic, so that all operations share their code.
    async fn send_write(
        &self,
        partition: PartitionId,
        operation: Write,
        scope: SessionScope,
    ) -> Result<Answer> {
        let span = self.span(&operation);
        let answer = self.write_untraced(partition, operation, scope).instrument(span.clone()).await;
        spans::record(&span, &answer);
        answer
    }

    async fn write_untraced(
        &self,
        partition: PartitionId,
        operation: Write,
        scope: SessionScope,
    ) -> Result<Answer> {
        let deadline = self.begin().await?;
        let at = self.group.partition(partition)?;
        let command = self.command(operation, self.first_use());
        let mut executed = self.execute(&at, &command, scope, deadline).await;
        if is_unknown(&executed) && matches!(scope, SessionScope::Any) {
            Box::pin(self.ensure_on(&at, deadline)).await?;
            executed = self.execute(&at, &command, scope, deadline).await;
        }
        executed
    }

    /// Executes a command in the background, without a result.
    pub(crate) fn write_detached(&self, partition: PartitionId, operation: Write, scope: SessionScope) {
        if let Ok(at) = self.group.partition(partition) {
            at.write_detached(self.command(operation, self.first_use()), scope);
        }
    }

    /// Executes a query. Returns `None` if the item does not exist.
    pub(crate) async fn read<R: Message + Default>(
        &self,
        partition: PartitionId,
        operation: Read,
    ) -> Result<Option<R>> {
        self.send_read(partition, operation).await?.map(|answer| decode(answer.result)).transpose()
    }

    /// As [`Handle::read`], with the index of the last command that the response reflects.
    pub(crate) async fn read_with_index<R: Message + Default>(
        &self,
        partition: PartitionId,
        operation: Read,
    ) -> Result<Option<(R, Index)>> {
        let Some(Answer { result, index, .. }) = self.send_read(partition, operation).await? else {
            return Ok(None);
        };
        Ok(Some((decode(result)?, Index(index))))
    }

    async fn send_read(&self, partition: PartitionId, operation: Read) -> Result<Option<Answer>> {
        let span = self.span(&operation);
        let answer = self.read_untraced(partition, operation).instrument(span.clone()).await;
        spans::record(&span, &answer);
        answer
    }

    async fn read_untraced(&self, partition: PartitionId, operation: Read) -> Result<Option<Answer>> {
        let deadline = self.begin().await?;
        let at = self.group.partition(partition)?;
        let (primitive, operation) = (self.id.get(), Some(operation));
        let mut query = wire::Query { primitive, must_exist: true, operation };
        let mut answer = at.read(query.encode_to_vec().into(), self.consistency, deadline).await;
        while is_locked(&answer) {
            let locks = query.operation.as_ref().map(locks_of_query).unwrap_or_default();
            if self.consistency == Consistency::Linearizable {
                self.unblock(partition, locks, deadline).await?;
            } else {
                self.settle(partition, locks, deadline).await?;
                query.operation.iter_mut().for_each(ignore_undecided);
            }
            answer = at.read(query.encode_to_vec().into(), self.consistency, deadline).await;
        }
        if is_unknown(&answer) {
            Box::pin(self.check(deadline)).await?;
            query.must_exist = false;
            answer = at.read(query.encode_to_vec().into(), Consistency::Linearizable, deadline).await;
        }
        found(answer)
    }

    /// The sum of a number that a query returns on every partition.
    pub(crate) async fn sum_of_reads<R: Message + Default>(
        &self,
        read: impl Fn() -> Read,
        number: fn(R) -> u64,
    ) -> Result<u64> {
        let numbers = self.group.partition_ids().map(|partition| {
            let read = read();
            async move { Ok::<_, Error>(number(self.read(partition, read).await?.unwrap_or_default())) }
        });
        Ok(try_join_all(numbers).await?.into_iter().sum())
    }

    /// The sum of a number that a command returns on every partition where the primitive exists.
    pub(crate) async fn sum_of_writes<R: Message + Default>(
        &self,
        write: impl Fn() -> Write,
        number: fn(R) -> u64,
    ) -> Result<u64> {
        let numbers = self.group.partition_ids().map(|partition| {
            let write = write();
            async move {
                Ok::<_, Error>(number(self.write_if_exists(partition, write).await?.unwrap_or_default()))
            }
        });
        sum_of_changes(numbers).await
    }

    /// Starts a listing. It waits for the decisions of transactions that might change its entries only if `is_strict` is set.
    /// Otherwise, it returns at least what this client has read before.
    pub(crate) async fn list(
        &self,
        partition: PartitionId,
        operation: List,
        is_strict: bool,
    ) -> Result<Chunks> {
        let span = self.span(&operation);
        let chunks = self.list_untraced(partition, operation, is_strict).instrument(span.clone()).await;
        spans::record(&span, &chunks);
        chunks
    }

    async fn list_untraced(
        &self,
        partition: PartitionId,
        operation: List,
        is_strict: bool,
    ) -> Result<Chunks> {
        let deadline = self.begin().await?;
        let at = self.group.partition(partition)?;
        let (primitive, operation) = (self.id.get(), Some(operation));
        let mut scan = wire::Scan { primitive, must_exist: true, operation };
        let mut chunks = at.scan(scan.encode_to_vec().into(), self.consistency, deadline).await;
        while is_locked(&chunks) {
            let locks = scan.operation.as_ref().map(locks_of_scan).unwrap_or_default();
            if is_strict {
                self.unblock(partition, locks, deadline).await?;
            } else {
                self.settle(partition, locks, deadline).await?;
                scan.operation.iter_mut().for_each(ignore_undecided_in_scan);
            }
            chunks = at.scan(scan.encode_to_vec().into(), self.consistency, deadline).await;
        }
        if is_unknown(&chunks) {
            Box::pin(self.check(deadline)).await?;
            scan.must_exist = false;
            chunks = at.scan(scan.encode_to_vec().into(), Consistency::Linearizable, deadline).await;
        }
        chunks
    }

    /// Creates the primitive on its name partition if it does not exist, or fails if it must exist already. Then gives
    /// the fencing token to every partition that can store the primitive.
    pub(crate) async fn ensure(&self) -> Result<()> {
        let deadline = self.begin().await?;
        self.ensure_on_name_partition(deadline).await?;
        if self.guard.is_none() {
            return Ok(());
        }
        let parts =
            self.group.partition_ids().filter(|id| self.kind.is_keyed() || *id == self.name_partition());
        let create_on =
            |id| async move { self.create_on(&*self.group.partition(id)?, self.create(), deadline).await };
        try_join_all(parts.map(create_on)).await.map(drop)
    }

    /// Checks on the name partition that the name does not belong to another primitive type, and that the primitive
    /// exists if it must.
    pub(crate) async fn check(&self, deadline: Monotonic) -> Result<()> {
        self.begin().await?;
        if self.group.is_known(self.id) && !self.must_exist {
            return Ok(());
        }
        let name_partition = self.group.partition(self.name_partition())?;
        let application = self.group.application().to_owned();
        let describe =
            Read::Describe(Describe { application, name: self.name().to_owned(), ..Describe::default() });
        let query = wire::Query { primitive: self.id.get(), operation: Some(describe), ..Default::default() };
        let answer = name_partition.read(query.encode_to_vec().into(), Consistency::Linearizable, deadline);
        let described: DescribeResponse = decode(answer.await.map_err(|error| self.about(error))?.result)?;
        let exists = !described.primitives.is_empty();
        self.group.set_known(self.id, exists);
        if exists || !self.must_exist { Ok(()) } else { Err(self.missing()) }
    }

    fn missing(&self) -> Error {
        let message = format!(
            "{} \"{}\" does not exist in application \"{}\" of group \"{}\"",
            self.kind,
            self.name,
            self.group.application(),
            self.group.name()
        );
        Error::new(ErrorCode::NotFound, message)
    }

    /// Creates the primitive on a partition that does not know it, and on its name partition before that.
    async fn ensure_on(&self, at: &Partition, deadline: Monotonic) -> Result<()> {
        if at.id() == self.name_partition() {
            return self.ensure_on_name_partition(deadline).await;
        }
        if !self.group.is_known(self.id) {
            self.ensure_on_name_partition(deadline).await?;
        }
        self.create_on(at, self.create(), deadline).await
    }

    async fn ensure_on_name_partition(&self, deadline: Monotonic) -> Result<()> {
        if self.must_exist {
            return self.check(deadline).await;
        }
        self.create_on(&*self.group.partition(self.name_partition())?, self.create(), deadline).await?;
        self.group.set_known(self.id, true);
        Ok(())
    }

    async fn create_on(&self, at: &Partition, create: Create, deadline: Monotonic) -> Result<()> {
        let command = self.command(Write::Create(create), None);
        let created = self.write_confirmed(at, &command, SessionScope::Any, deadline).await;
        let created: CreateResponse = decode(created.map_err(|error| self.about(error))?.result)?;
        if created.created {
            tracing::debug!(kind = %self.kind, name = self.name(), partition = %at.id(), "primitive created");
        }
        Ok(())
    }

    /// The command that creates the primitive.
    pub(crate) fn create(&self) -> Create {
        let application = self.group.application().to_owned();
        Create { application, kind: self.kind.number(), name: self.name().to_owned(), options: None }
    }

    /// What a write contains to create the primitive.
    fn first_use(&self) -> Option<Create> {
        (!self.must_exist && !self.kind.is_keyed()).then(|| self.create())
    }

    fn command(&self, operation: Write, first_use: Option<Create>) -> Bytes {
        let (primitive, guard) = (self.id.get(), self.guard.as_ref().map(|token| token.guard));
        let expected_version = self.if_version.filter(|_| operation.kind().is_some());
        let expected_options = self.expected_options_of(&operation);
        let command = wire::Command {
            primitive,
            first_use,
            guard,
            expected_version,
            expected_options,
            operation: Some(operation),
        };
        command.encode_to_vec().into()
    }

    /// Checks the name, and waits for the permissions of the client. Returns the deadline of the request.
    async fn begin(&self) -> Result<Monotonic> {
        let deadline = self.deadline();
        if let Some(invalid) = &self.invalid {
            return Err(Error::clone(invalid));
        }
        self.group.authorized(deadline).await?;
        Ok(deadline)
    }

    fn about(&self, error: Error) -> Error {
        error.context(format!("{} \"{}\"", self.kind, self.name))
    }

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
        let span = self.span(&operation);
        let answer = self.write_if_exists_untraced(partition, operation).instrument(span.clone()).await;
        spans::record(&span, &answer);
        answer
    }

    async fn write_if_exists_untraced(
        &self,
        partition: PartitionId,
        operation: Write,
    ) -> Result<Option<Answer>> {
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

/// Waits for writes to several partitions, and adds up how much they have changed. An error is certain only if nothing has changed.
pub(crate) async fn sum_of_changes(
    writes: impl IntoIterator<Item: Future<Output = Result<u64>>>,
) -> Result<u64> {
    let results = join_all(writes).await;
    let has_effect = results
        .iter()
        .any(|result| result.as_ref().map_or_else(Error::may_have_happened, |count| *count > 0));
    results
        .into_iter()
        .sum::<Result<u64>>()
        .map_err(|error| if has_effect { error.into_ambiguous() } else { error })
}

fn is_unknown<T>(outcome: &Result<T>) -> bool {
    outcome.as_ref().is_err_and(|error| error.code() == ErrorCode::UnknownPrimitive)
}

/// Turns `NotFound` into `None`.
fn found<T>(outcome: Result<T>) -> Result<Option<T>> {
    match outcome {
        Ok(found) => Ok(Some(found)),
        Err(error) if error.code() == ErrorCode::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Decodes a response.
pub(crate) fn decode<M: Message + Default>(bytes: Bytes) -> Result<M> {
    M::decode(bytes).map_err(|_| {
        let message = "cannot decode the response of the server: the versions might be incompatible";
        Error::ambiguous(ErrorCode::Internal, message)
    })
}

/// Whether the item or the primitive does not exist.
fn is_missing(answer: &Result<Answer>) -> bool {
    is_unknown(answer) || answer.as_ref().is_err_and(|error| error.code() == ErrorCode::NotFound)
}
