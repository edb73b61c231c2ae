//! The target of a call: a primitive and a partition.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use synod_proto::etcd::etcdserverpb::TxnRequest;
use synod_proto::etcd::etcdserverpb::request_op::Request as KeyOperation;
use synod_proto::primitive::v1::{
    Command, Create, Describe, DescribeResponse, Fence, FenceGuard, PrimitiveReference, Query, command, query,
};
use synod_proto::session::v1::{Consistency, Query as SessionQuery, Reply, reply, request};
use synod_proto::types::v1::Error as WireError;
use synod_transactions::fences;
use synod_types::{
    Application, Error, ErrorCode, PartitionId, PrimitiveId, PrimitiveKind, PrimitiveName, SlotTable,
};
use tonic::Request;

use super::{PrimitiveRequest, RequestId, Routing, Typed, is_unconfirmed, is_unknown};
use crate::host::Host;
use crate::service::group_client::{GroupClient, Retry, after_attempts};

/// The fields of a request that determine its target.
pub(super) struct Address {
    reference: PrimitiveReference,
    place: Place,
}

/// A [`Routing`] that outlives its request.
enum Place {
    Name,
    Key(String),
    Partition(Option<u32>),
}

/// A request in a form that all methods share, so that they also share the code that serves it.
pub(super) type Addressed<O> = Request<(Address, O)>;

/// Removes the reference to the primitive from a request, and turns the rest of it into an operation.
pub(super) fn addressed<R: PrimitiveRequest, O>(request: Request<R>, wrap: fn(R) -> O) -> Addressed<O> {
    request.map(|mut message| {
        let place = match message.routing() {
            Routing::Name => Place::Name,
            Routing::Key(key) => Place::Key(key.to_owned()),
            Routing::Partition(partition) => Place::Partition(partition),
        };
        (Address { reference: message.take_reference(), place }, wrap(message))
    })
}

/// The primitive and the partition that a call is for.
#[derive(Clone)]
pub(crate) struct Target {
    pub(crate) client: GroupClient,
    pub(crate) primitive: PrimitiveId,
    pub(crate) partition: u32,
    /// The partition that the name belongs to. It ensures that a name is used for only one primitive type.
    pub(super) name_partition: u32,
    pub(super) kind: PrimitiveKind,
    pub(crate) application: Arc<Application>,
    name: Arc<PrimitiveName>,
    existing: bool,
    /// The fencing token with which the caller writes, and the name of its lock.
    guard: Option<(FenceGuard, Arc<PrimitiveName>)>,
    /// The version that the write of the caller expects.
    if_version: Option<u64>,
}

impl Target {
    /// Determines the target of a request, and turns the rest of it into an operation.
    ///
    /// # Errors
    /// Those of [`Target::of_kind`].
    pub(crate) fn of<R: PrimitiveRequest, O: Typed>(
        host: &Arc<Host>,
        request: Request<R>,
        wrap: fn(R) -> O,
    ) -> Result<(Self, O), Error> {
        Self::of_operation(host, addressed(request, wrap))
    }

    /// As [`Target::of`], for a request that is already an operation.
    pub(super) fn of_operation<O: Typed>(
        host: &Arc<Host>,
        request: Addressed<O>,
    ) -> Result<(Self, O), Error> {
        let kind = request.get_ref().1.kind();
        let kind = kind.ok_or_else(|| Error::new(ErrorCode::Internal, "the operation has no type"))?;
        Self::of_kind(host, kind, request)
    }

    /// Determines the target of a request for a primitive type.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`] for invalid names and partitions, [`ErrorCode::NotFound`] for an unknown group,
    /// [`ErrorCode::WrongPartition`] if this node cannot reach the partition, and those of [`GroupClient::new`].
    pub(super) fn of_kind<O>(
        host: &Arc<Host>,
        kind: PrimitiveKind,
        request: Addressed<O>,
    ) -> Result<(Self, O), Error> {
        let (metadata, extensions, (Address { reference, place }, operation)) = request.into_parts();
        let client = GroupClient::new(host, &reference.group, &metadata, &extensions)?;
        let name = PrimitiveName::new(&*reference.name)?;
        let slots = host.placement(client.group())?;
        let partition = match place {
            Place::Name => slots.partition_of(name.as_str().as_bytes()).get(),
            Place::Key(key) => slots.partition_of(key.as_bytes()).get(),
            Place::Partition(partition) => check_partition(&slots, partition)?,
        };
        Ok((Self::new(host, client, partition, kind, reference)?, operation))
    }

    pub(crate) fn new(
        host: &Arc<Host>,
        client: GroupClient,
        partition: u32,
        kind: PrimitiveKind,
        reference: PrimitiveReference,
    ) -> Result<Self, Error> {
        let PrimitiveReference { application, name, existing, if_fence, if_version, .. } = reference;
        let application =
            if application.is_empty() { Application::default() } else { Application::new(application)? };
        let name = PrimitiveName::new(name)?;
        let name_partition = host.placement(client.group())?.partition_of(name.as_str().as_bytes()).get();
        client.locate(partition)?;
        let id_of = |kind, name: &str| PrimitiveId::of(application.as_str(), kind, name);
        let guard = match if_fence {
            Some(Fence { lock, fence }) => {
                let lock = PrimitiveName::new(lock)?;
                Some((
                    FenceGuard { lock: id_of(PrimitiveKind::Lock, lock.as_str()).get(), fence },
                    Arc::new(lock),
                ))
            }
            None => None,
        };
        let primitive = id_of(kind, name.as_str());
        Ok(Self {
            client,
            primitive,
            partition,
            name_partition,
            kind,
            application: Arc::new(application),
            name: Arc::new(name),
            existing,
            guard,
            if_version,
        })
    }

    /// The target of a call about a whole primitive: the partition of its name.
    pub(super) fn of_whole<T>(
        host: &Arc<Host>,
        request: &Request<T>,
        kind: PrimitiveKind,
        reference: Option<PrimitiveReference>,
    ) -> Result<Self, Error> {
        let reference = reference.unwrap_or_default();
        let client = GroupClient::new(host, &reference.group, request.metadata(), request.extensions())?;
        let partition = host.placement(client.group())?.partition_of(reference.name.as_bytes()).get();
        Self::new(host, client, partition, kind, reference)
    }

    /// The same primitive on each partition that can have its data.
    pub(super) fn parts(&self) -> Result<Vec<Self>, Error> {
        let all = 0..self.client.host().placement(self.client.group())?.partitions();
        let partitions = all.filter(|partition| self.is_keyed() || *partition == self.name_partition);
        Ok(partitions.map(|partition| self.at(partition)).collect())
    }

    /// The same primitive on the partition of a key.
    pub(super) fn at_key(&self, key: &str) -> Result<Self, Error> {
        Ok(self.at(self.client.host().placement(self.client.group())?.partition_of(key.as_bytes()).get()))
    }

    fn at(&self, partition: u32) -> Self {
        Self { partition, ..self.clone() }
    }

    /// Another primitive of the same type and application, with the same fencing token.
    pub(super) fn sibling(&self, name: &str) -> Result<Self, Error> {
        let (partition, name) = (self.at_key(name)?.partition, Arc::new(PrimitiveName::new(name)?));
        let primitive = PrimitiveId::of(self.application.as_str(), self.kind, name.as_str());
        Ok(Self { primitive, partition, name_partition: partition, name, if_version: None, ..self.clone() })
    }

    /// The same target for commands that can create the primitive. Fails if it must exist and does not.
    pub(super) async fn checked(&self) -> Result<Self, WireError> {
        if self.existing {
            self.check().await?;
        }
        Ok(Self { existing: false, ..self.clone() })
    }

    /// The same target without conditions and with a new deadline, for commands that clean up.
    pub(super) fn unguarded(&self) -> Self {
        Self { guard: None, ..self.with_new_deadline() }
    }

    /// The same target for another client.
    pub(crate) fn with_client(&self, client: GroupClient) -> Self {
        Self { client, ..self.clone() }
    }

    /// The same primitive on another partition, for a command of a transaction. A command without a fencing token ends a
    /// transaction, so it does not create the primitive.
    pub(super) fn on(&self, partition: u32, is_guarded: bool) -> Self {
        if is_guarded {
            return self.at(partition);
        }
        Self {
            guard: None,
            if_version: None,
            existing: true,
            name_partition: partition,
            ..self.at(partition)
        }
    }

    /// A unique key of the primitive on its partition.
    pub(crate) fn key(&self) -> (String, u32, u64) {
        (self.client.group().to_owned(), self.partition, self.primitive.get())
    }

    /// Whether to create the primitive on this partition after this error.
    pub(crate) fn should_create(&self, error: &WireError) -> bool {
        is_unknown(error) && (!self.existing || self.asks_name_partition())
    }

    /// Whether another partition decides about the name and existence of the primitive, and this node can reach it.
    fn asks_name_partition(&self) -> bool {
        self.name_partition != self.partition && self.client.locate(self.name_partition).is_ok()
    }

    /// Creates the primitive, first on the partition of its name. That partition rejects a name that another primitive type
    /// uses. Even without this check, primitives of different types have different IDs.
    pub(crate) async fn create(&self) -> Result<Reply, WireError> {
        if self.existing {
            self.check_name().await?;
        } else if self.asks_name_partition() {
            self.create_on(self.name_partition).await?;
        }
        self.create_on(self.partition).await
    }

    async fn create_on(&self, partition: u32) -> Result<Reply, WireError> {
        let create = self.command(command::Operation::Create(self.description()));
        self.send(&self.client, partition, RequestId::default(), create, Retry::Always).await
    }

    /// Whether the caller writes with a fencing token.
    pub(super) const fn is_guarded(&self) -> bool {
        self.guard.is_some()
    }

    /// Whether the keys of the primitive are distributed over all partitions.
    pub(crate) const fn is_keyed(&self) -> bool {
        self.kind.is_keyed()
    }

    /// Ensures that the primitive exists, and creates it if allowed.
    pub(crate) async fn ensure(&self) -> Result<(), WireError> {
        let (_, exists) = self.check().await?;
        if !exists {
            self.create().await?;
        }
        Ok(())
    }

    /// Returns whether this partition knows the primitive, and fails if it must. The index of the reply covers
    /// everything that was acknowledged before.
    pub(crate) async fn check(&self) -> Result<(Reply, bool), WireError> {
        let reply = self.reach_leader().await?;
        let exists = is_described(&reply);
        if !exists {
            self.check_name().await?;
        }
        Ok((reply, exists))
    }

    /// Reads the description of the primitive from the leader.
    pub(crate) async fn reach_leader(&self) -> Result<Reply, WireError> {
        self.query(self.partition, query::Operation::Describe(Describe::default())).await
    }

    /// Checks a primitive that this partition does not know: the name must not belong to another type, and the partition of the
    /// name must know the primitive if it must exist.
    async fn check_name(&self) -> Result<(), WireError> {
        let mut exists = false;
        if self.client.locate(self.name_partition).is_ok() {
            let Create { application, name, .. } = self.description();
            let describe = query::Operation::Describe(Describe { application, name, ..Describe::default() });
            exists = is_described(&self.query(self.name_partition, describe).await?);
        }
        if self.existing && !exists {
            let message = format!("{} \"{}\" not found", self.kind, self.name);
            return Err(Error::new(ErrorCode::UnknownPrimitive, message).into());
        }
        Ok(())
    }

    /// Proposes a command. A command of a session can be retried, because it is executed only once.
    pub(crate) fn propose(
        &self,
        id: RequestId,
        operation: command::Operation,
    ) -> impl Future<Output = Result<Reply, WireError>> {
        let retry = if id.has_session() { Retry::Always } else { Retry::IfNotExecuted };
        // An operation is large, so the future holds only its encoding.
        let (is_long, command) = (can_take_long(&operation), self.command(operation));
        async move {
            let patient = is_long.then(|| self.client.for_long_request());
            self.send(patient.as_ref().unwrap_or(&self.client), self.partition, id, command, retry).await
        }
    }

    /// Sends a command, and confirms its fencing token if the primitive requires that.
    async fn send(
        &self,
        client: &GroupClient,
        partition: u32,
        id: RequestId,
        command: Bytes,
        retry: Retry,
    ) -> Result<Reply, WireError> {
        let (body, mut is_uncertain) = (id.propose(command.clone()), false);
        loop {
            let mut error = match client.call_by_ref(partition, &body, retry).await {
                Ok(reply) => return Ok(reply),
                Err(error) => error,
            };
            // Without a session, the result says nothing about earlier attempts.
            error.is_final &= !is_uncertain || id.has_session();
            error = after_attempts(error, is_uncertain);
            if !is_unconfirmed(&error) {
                return Err(error);
            }
            is_uncertain = error.may_have_happened;
            match Box::pin(self.confirm(partition, &command)).await {
                Ok(true) if id.is_for_one_partition() => {
                    let message =
                        "the fencing token is confirmed now: repeat the write with the next sequence number";
                    return Err(WireError {
                        code: ErrorCode::Locked.number(),
                        message: message.into(),
                        ..error
                    });
                }
                Ok(true) => {}
                Ok(false) => return Err(error),
                // This error is not the result of the write.
                Err(other) => {
                    return Err(WireError { may_have_happened: is_uncertain, is_final: false, ..other });
                }
            }
        }
    }

    /// Returns whether the lock has confirmed the token.
    async fn confirm(&self, partition: u32, rejected: &Bytes) -> Result<bool, WireError> {
        let Some((guard, lock)) = &self.guard else { return Ok(false) };
        let index = self.at(partition).reach_leader().await?.index;
        let issuer = self.at_key(lock.as_str())?.partition;
        for (kind, query) in fences::questions(self.application.as_str(), lock.as_str(), guard.fence) {
            let body = self.send_query(issuer, query).await?.body;
            let Some(reply::Body::Result(response)) = body else { continue };
            if fences::is_latest(kind, response, guard.fence) {
                let body = RequestId::default().propose(fences::confirmation(rejected, index));
                return self.client.call(partition, body, Retry::Always).await.map(|_| true);
            }
        }
        Ok(false)
    }

    /// The same target with a new deadline, for a request after a long wait or after the caller is gone.
    pub(super) fn with_new_deadline(&self) -> Self {
        Self { client: self.client.with_new_deadline(), if_version: None, ..self.clone() }
    }

    /// Proposes an idempotent command in the background, to clean up after a caller that is gone.
    pub(crate) fn propose_detached(&self, operation: command::Operation) {
        // The fencing token of the caller might be outdated by now.
        let target = self.unguarded();
        self.client.host().drain.spawn(async move {
            if let Err(error) = target.propose_idempotent(operation).await {
                tracing::warn!(error = error.message, "cannot clean up after a request");
            }
        });
    }

    /// Proposes an idempotent command.
    pub(super) async fn propose_idempotent(&self, operation: command::Operation) -> Result<Reply, WireError> {
        self.send(&self.client, self.partition, RequestId::default(), self.command(operation), Retry::Always)
            .await
    }

    pub(super) fn description(&self) -> Create {
        Create {
            application: self.application.as_str().to_owned(),
            kind: self.kind.number(),
            name: self.name.as_str().to_owned(),
            options: None,
        }
    }

    fn command(&self, operation: command::Operation) -> Bytes {
        let first_use = (!self.existing && !self.is_keyed()).then(|| self.description());
        let (primitive, guard) = (self.primitive.get(), self.guard.as_ref().map(|(guard, _)| *guard));
        let expected_version = self.if_version.filter(|_| operation.kind().is_some());
        let command = Command {
            primitive,
            first_use,
            guard,
            expected_version,
            expected_options: None,
            operation: Some(operation),
        };
        command.encode_to_vec().into()
    }

    /// Executes a linearizable read. Reads a missing primitive as an empty one, unless it must exist.
    pub(crate) async fn read(&self, operation: query::Operation) -> Result<Reply, WireError> {
        let mut query =
            Query { primitive: self.primitive.get(), must_exist: true, operation: Some(operation) };
        match self.send_query(self.partition, query.encode_to_vec().into()).await {
            Err(error) if self.should_create(&error) => {
                Box::pin(self.check_name()).await?;
                query.must_exist = false;
                self.send_query(self.partition, query.encode_to_vec().into()).await
            }
            answered => answered,
        }
    }

    async fn query(&self, partition: u32, operation: query::Operation) -> Result<Reply, WireError> {
        let query = Query { primitive: self.primitive.get(), must_exist: false, operation: Some(operation) };
        self.send_query(partition, query.encode_to_vec().into()).await
    }

    async fn send_query(&self, partition: u32, query: Bytes) -> Result<Reply, WireError> {
        let body = request::Body::Query(SessionQuery {
            consistency: Consistency::Linearizable.into(),
            seen_index: 0,
            query,
        });
        self.client.call_by_ref(partition, &body, Retry::Always).await
    }
}

/// Whether the time of a command depends on the stored data, so that it can continue over many log entries.
fn can_take_long(operation: &command::Operation) -> bool {
    match operation {
        command::Operation::KeyspaceTransact(request) => {
            request.transaction.as_ref().is_some_and(deletes_range)
        }
        command::Operation::KeyspaceRevokeLease(_) | command::Operation::StreamPurge(_) => true,
        _ => false,
    }
}

fn deletes_range(transaction: &TxnRequest) -> bool {
    transaction.success.iter().chain(&transaction.failure).any(|operation| match &operation.request {
        Some(KeyOperation::RequestDeleteRange(delete)) => !delete.range_end.is_empty(),
        Some(KeyOperation::RequestTxn(nested)) => deletes_range(nested),
        _ => false,
    })
}

/// Whether the reply to `Describe` has a primitive.
fn is_described(reply: &Reply) -> bool {
    let Some(reply::Body::Result(result)) = &reply.body else { return false };
    DescribeResponse::decode(result.clone()).is_ok_and(|response| !response.primitives.is_empty())
}

/// A caller that names no partition expects the whole primitive, so a part of it would be a wrong result.
fn check_partition(slots: &SlotTable, partition: Option<u32>) -> Result<u32, Error> {
    let last = slots.partitions().saturating_sub(1);
    let message = match partition {
        None if last == 0 => return Ok(0),
        Some(partition) if partition <= last => return Ok(partition),
        Some(partition) => format!("invalid partition {}: use 0 to {last}", PartitionId(partition)),
        None => format!(
            "this method covers one of {} partitions: for the whole primitive, use Len, List, Stats, Clear or Watch of \
             synod.group.v1.Group; for a part, set partition to 0 to {last}, with stubs of 0.2.0 or later",
            slots.partitions()
        ),
    };
    Err(Error::new(ErrorCode::Invalid, message))
}
