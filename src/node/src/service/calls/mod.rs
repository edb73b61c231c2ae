//! The calls of scripts and SDKs: one for each operation of each primitive type. Most are unary. Watches, listings and objects are streams.
//!
//! Every node of the group accepts a call, and the leader executes it. The partition is
//! determined by the key in the request, by its field `partition`, or by the name of the primitive. The first write
//! creates the primitive, unless the request has `existing` set. The request without its reference to the primitive is
//! also the command in the log. A request with a field that this version does not know is rejected as not supported.
//!
//! Writes with the metadata `synod-session` and `synod-sequence` belong to a session. They are executed once, even if
//! they are sent several times, and the session owns the locks and candidacies that they acquire. `synod-acknowledged`
//! is the highest sequence number up to which the client has received all responses.

mod answers;
mod bloom;
mod count_min;
mod counter;
mod election;
mod group;
mod hash;
mod hyperloglog;
mod indexed_map;
mod keyspace;
mod list;
mod lock;
mod map;
mod moves;
mod multimap;
mod objects;
mod queue;
mod receiver;
mod request_id;
mod semaphore;
mod set;
mod stream;
mod t_digest;
mod target;
mod top_k;
mod transactions;
mod value;
mod waiting;
mod watching;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use synod_proto::group::v1::group_server::GroupServer;
use synod_proto::primitive::v1::{
    ExpireRequest, KeysRequest, LenRequest, PrimitiveReference, VersionRequest, command, query, scan,
};
use synod_proto::session::v1::{Reply, reply};
use synod_proto::types::v1::Error as WireError;
use synod_proto::{ByName as _, EncodedCall};
use synod_transactions::{locks_of_command, locks_of_query};
use synod_types::{Error, ErrorCode, Index, PrimitiveKind, Reason};
use tokio::time::timeout_at;
use tonic::server::NamedService;
use tonic::service::RoutesBuilder;
use tonic::{Request, Response, Status};

pub(crate) use self::answers::Filter;
pub(crate) use self::group::serve_batch;
pub(crate) use self::request_id::RequestId;
pub(crate) use self::target::Target;
use self::target::{Addressed, addressed};
pub(crate) use self::transactions::decode as decode_reply;
pub(crate) use self::watching::Watching;
use crate::config::FRAME_BYTES_MAX;
use crate::host::Host;
use crate::memory::responses::Unread;
use crate::service::group_client::after_attempts;
use crate::service::status;

/// Maximum number of primitives that are remembered as existing.
const KNOWN_MAX: usize = 65_536;

/// A request that refers to a primitive.
pub(crate) trait PrimitiveRequest: Send {
    /// Removes the reference to the primitive. The rest is written to the log.
    fn take_reference(&mut self) -> PrimitiveReference;

    /// How to find the partition of this request.
    fn routing(&self) -> Routing<'_>;
}

/// How to find the partition of a request.
pub(crate) enum Routing<'a> {
    /// By the name of the primitive.
    Name,
    /// By the key.
    Key(&'a str),
    /// By number. Only a group with one partition needs none.
    Partition(Option<u32>),
}

impl<'a> Routing<'a> {
    /// For a watch of a keyed primitive.
    const fn of_watch(partition: Option<u32>, key: Option<&'a str>) -> Self {
        match key {
            Some(key) if partition.is_none() && !key.is_empty() => Self::Key(key),
            _ => Self::Partition(partition),
        }
    }
}

/// An operation, which belongs to a primitive type.
pub(crate) trait Typed {
    /// The type; `None` if the operation is for all types.
    fn kind(&self) -> Option<PrimitiveKind>;
}

impl Typed for command::Operation {
    fn kind(&self) -> Option<PrimitiveKind> {
        self.kind()
    }
}

impl Typed for query::Operation {
    fn kind(&self) -> Option<PrimitiveKind> {
        self.kind()
    }
}

impl Typed for scan::Operation {
    fn kind(&self) -> Option<PrimitiveKind> {
        self.kind()
    }
}

/// Declares requests that find their partition in the same way.
macro_rules! primitive_requests {
    (by partition: $($request:ident),+) => {$(
        impl $crate::service::calls::PrimitiveRequest for $request {
            fn take_reference(&mut self) -> synod_proto::primitive::v1::PrimitiveReference {
                // Replicas below feature level 6 take an encoded 0 for an unknown field.
                self.partition = self.partition.filter(|partition| *partition != 0);
                self.primitive.take().unwrap_or_default()
            }

            fn routing(&self) -> $crate::service::calls::Routing<'_> {
                $crate::service::calls::Routing::Partition(self.partition)
            }
        }
    )+};
    (|$message:ident| $routing:expr, $($request:ident),+) => {$(
        impl $crate::service::calls::PrimitiveRequest for $request {
            fn take_reference(&mut self) -> synod_proto::primitive::v1::PrimitiveReference {
                self.primitive.take().unwrap_or_default()
            }

            fn routing(&self) -> $crate::service::calls::Routing<'_> {
                let $message = self;
                $routing
            }
        }
    )+};
}
use primitive_requests;

primitive_requests!(by partition: KeysRequest, LenRequest);
primitive_requests!(|_request| Routing::Name, ExpireRequest);
primitive_requests!(
    |request| if request.key.is_empty() { Routing::Name } else { Routing::Key(&request.key) },
    VersionRequest
);

/// Implements the service of a primitive type. Each method passes its request on as a command or query. `watch` has the type
/// of the events and the filter of a watch. Other methods follow at the end.
macro_rules! service {
    (
        $Service:ident,
        watch $kind:ident: $event:ident, |$request:ident| $filter:expr;
        $(list $ListResponse:ident = $scan:ident;)?
        write { $($write:ident: $WriteRequest:ident -> $WriteResponse:ident = $command:ident,)* }
        read { $($read:ident: $ReadRequest:ident -> $ReadResponse:ident = $query:ident,)* }
        $($other:tt)*
    ) => {
        #[synod_proto::service]
        impl $Service for $crate::service::calls::UnaryService {
            type WatchStream = $crate::service::calls::answers::Answers<WatchResponse>;
            $(type ListStream = $crate::service::calls::answers::Answers<$ListResponse>;)?

            $(async fn $write(
                &self,
                request: tonic::Request<$WriteRequest>,
            ) -> Result<tonic::Response<$WriteResponse>, tonic::Status> {
                self.write(request, synod_proto::primitive::v1::command::Operation::$command).await
            })*

            $(async fn $read(
                &self,
                request: tonic::Request<$ReadRequest>,
            ) -> Result<tonic::Response<$ReadResponse>, tonic::Status> {
                self.read(request, synod_proto::primitive::v1::query::Operation::$query).await
            })*

            $(async fn list(
                &self,
                request: tonic::Request<ListRequest>,
            ) -> Result<tonic::Response<Self::ListStream>, tonic::Status> {
                self.list(request, synod_proto::primitive::v1::scan::Operation::$scan).await
            })?

            async fn watch(
                &self,
                request: tonic::Request<WatchRequest>,
            ) -> Result<tonic::Response<Self::WatchStream>, tonic::Status> {
                let $request = request.get_ref();
                let after = $request.after_position;
                let filter: Result<_, synod_types::Error> = $filter;
                let filter = filter.map_err($crate::service::status)?;
                let kind = synod_types::PrimitiveKind::$kind;
                self.events(kind, request, after, filter, |position, index, event| {
                    let event = $crate::service::calls::answers::event_of!(event, $event);
                    WatchResponse { position, index, event }
                })
                .await
            }

            $($other)*
        }
    };
}
use service;

/// Declares the services of all primitive types.
macro_rules! services {
    ($($Server:path),+ $(,)?) => {
        /// The names of the services: one for each type.
        pub(crate) const SERVICE_NAMES: [&str; PrimitiveKind::ALL.len()] =
            [$(<$Server as NamedService>::NAME),+];

        /// Adds the services to a server.
        pub(crate) fn add_services(routes: &mut RoutesBuilder, unary: &UnaryService) {
            $(routes.add_service(<$Server>::new(unary.clone()).max_decoding_message_size(FRAME_BYTES_MAX));)+
            routes.add_service(GroupServer::new(unary.clone()).max_decoding_message_size(FRAME_BYTES_MAX));
        }

        /// Starts the call of a unary method with a path such as `/synod.map.v1.Map/Put`, if there is one.
        fn call_by_path<'a>(unary: &'a UnaryService, path: &str, request: Request<Bytes>) -> Option<EncodedCall<'a>> {
            let (service, method) = path.strip_prefix('/')?.split_once('/')?;
            $(if service == <$Server as NamedService>::NAME {
                return <$Server>::call_by_name(unary, method, request);
            })+
            (service == <GroupServer<UnaryService>>::NAME).then(|| GroupServer::call_by_name(unary, method, request))?
        }
    };
}

services!(
    synod_proto::counter::v1::counter_server::CounterServer<UnaryService>,
    synod_proto::value::v1::value_server::ValueServer<UnaryService>,
    synod_proto::map::v1::map_server::MapServer<UnaryService>,
    synod_proto::set::v1::set_server::SetServer<UnaryService>,
    synod_proto::lock::v1::lock_server::LockServer<UnaryService>,
    synod_proto::election::v1::election_server::ElectionServer<UnaryService>,
    synod_proto::multimap::v1::multi_map_server::MultiMapServer<UnaryService>,
    synod_proto::hash::v1::hash_server::HashServer<UnaryService>,
    synod_proto::list::v1::list_server::ListServer<UnaryService>,
    synod_proto::indexed_map::v1::indexed_map_server::IndexedMapServer<UnaryService>,
    synod_proto::queue::v1::queue_server::QueueServer<UnaryService>,
    synod_proto::semaphore::v1::semaphore_server::SemaphoreServer<UnaryService>,
    synod_proto::keyspace::v1::keyspace_server::KeyspaceServer<UnaryService>,
    synod_proto::stream::v1::stream_server::StreamServer<UnaryService>,
    synod_proto::bloom::v1::bloom_server::BloomServer<UnaryService>,
    synod_proto::hyperloglog::v1::hyper_log_log_server::HyperLogLogServer<UnaryService>,
    synod_proto::count_min::v1::count_min_server::CountMinServer<UnaryService>,
    synod_proto::top_k::v1::top_k_server::TopKServer<UnaryService>,
    synod_proto::t_digest::v1::t_digest_server::TDigestServer<UnaryService>,
    synod_proto::objects::v1::objects_server::ObjectsServer<UnaryService>,
);

/// The index of the replica that has answered a call: the response includes all changes up to it. In the extensions of the
/// response, for gateways.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppliedIndex(pub Index);

/// The services of all primitive types.
#[derive(Clone)]
pub struct UnaryService {
    host: Arc<Host>,
    known: Arc<KnownPrimitives>,
}

impl UnaryService {
    pub(crate) fn new(host: &Arc<Host>) -> Self {
        Self { host: host.clone(), known: Arc::default() }
    }

    /// Executes a write.
    async fn write<R: PrimitiveRequest, A: Message + Default>(
        &self,
        request: Request<R>,
        wrap: fn(R) -> command::Operation,
    ) -> Result<Response<A>, Status> {
        decoded(self.write_encoded(addressed(request, wrap)).await)
    }

    async fn write_encoded(&self, request: Addressed<command::Operation>) -> Result<Response<Bytes>, Status> {
        let id = RequestId::of(&request).map_err(status)?;
        let (target, operation) = Target::of_operation(&self.host, request).map_err(status)?;
        let reply = self.write_to(&target, id, operation).await?;
        let index = AppliedIndex(Index(reply.index));
        let mut response = self.written(result(reply)?)?;
        response.extensions_mut().insert(index);
        Ok(response)
    }

    /// The response of a write that was executed.
    fn written(&self, result: Bytes) -> Result<Response<Bytes>, Status> {
        let unread = self.host.responses.reserve_more(result.len()).ok_or_else(|| {
            let message = "the write was executed, but there is no memory for its response: too many responses are \
                           unread";
            status(Reason::TooManyRequests.error(message).with_ambiguity(true))
        })?;
        Ok(respond(result, unread))
    }

    /// Executes a linearizable read.
    async fn read<R: PrimitiveRequest, A: Message + Default>(
        &self,
        request: Request<R>,
        wrap: fn(R) -> query::Operation,
    ) -> Result<Response<A>, Status> {
        decoded(self.read_encoded(addressed(request, wrap)).await)
    }

    async fn read_encoded(&self, request: Addressed<query::Operation>) -> Result<Response<Bytes>, Status> {
        let (target, operation) = Target::of_operation(&self.host, request).map_err(status)?;
        let (result, unread, index) = self.read_from(&target, operation).await?;
        let mut response = respond(result, unread);
        response.extensions_mut().insert(index);
        Ok(response)
    }

    /// Sends a read to its partition, and reserves memory for the result. Waits for transactions that have locked its keys.
    async fn read_from(
        &self,
        target: &Target,
        operation: query::Operation,
    ) -> Result<(Bytes, Unread, AppliedIndex), Status> {
        loop {
            let reply = match target.read(operation.clone()).await {
                Err(error) if is_locked(&error) => {
                    self.unblock(target, locks_of_query(&operation)).await?;
                    continue;
                }
                reply => reply?,
            };
            let index = AppliedIndex(Index(reply.index));
            let result = result(reply)?;
            if let Some(unread) = self.host.responses.reserve(result.len()) {
                return Ok((result, unread, index));
            }
            drop(result);
            self.until_space(target).await?;
        }
    }

    /// Waits until there is memory for another response.
    async fn until_space(&self, target: &Target) -> Result<(), Status> {
        timeout_at(target.client.deadline(), self.host.responses.has_space()).await.map_err(|_| {
            let message = "no memory for the response: clients have too many unread responses";
            status(Reason::TooManyRequests.error(message))
        })
    }

    /// Sends a write to its partition. Waits for transactions that have locked its keys, and creates a missing primitive.
    async fn write_to(
        &self,
        target: &Target,
        id: RequestId,
        operation: command::Operation,
    ) -> Result<Reply, WireError> {
        if id.is_for_one_partition() {
            return Box::pin(self.write_once(target, id, operation)).await;
        }
        let (mut is_uncertain, mut has_created) = (false, false);
        loop {
            let error = match target.propose(id, operation.clone()).await {
                Ok(reply) => return Ok(reply),
                Err(error) => error,
            };
            is_uncertain |= error.may_have_happened;
            let resolved = if is_locked(&error) {
                self.unblock(target, locks_of_command(&operation)).await
            } else if target.should_create(&error) && !std::mem::replace(&mut has_created, true) {
                Box::pin(target.create()).await.map(drop)
            } else {
                return Err(after_attempts(error, is_uncertain));
            };
            // This error is not the result of the write.
            resolved.map_err(|error| WireError {
                may_have_happened: is_uncertain,
                is_final: false,
                ..error
            })?;
        }
    }

    /// Sends a write of a session that stores every outcome. So a keyed primitive must exist before. After LOCKED, the caller must
    /// repeat the write with the next sequence number.
    async fn write_once(
        &self,
        target: &Target,
        id: RequestId,
        operation: command::Operation,
    ) -> Result<Reply, WireError> {
        if target.is_keyed() {
            self.ensure_exists(target).await?;
        }
        let answered = target.propose(id, operation.clone()).await;
        match &answered {
            Err(error) if is_unknown(error) => self.known.forget(target),
            Err(error) if is_locked(error) && !is_unconfirmed(error) => {
                self.unblock(target, locks_of_command(&operation)).await?
            }
            _ => {}
        }
        answered
    }

    async fn ensure_exists(&self, target: &Target) -> Result<(), WireError> {
        if !self.known.contains(target) {
            target.ensure().await?;
            self.known.note(target);
        }
        Ok(())
    }
}

/// Primitives that existed recently.
#[derive(Default)]
struct KnownPrimitives(Mutex<BTreeSet<(String, u32, u64)>>);

impl KnownPrimitives {
    fn contains(&self, target: &Target) -> bool {
        self.0.lock().contains(&target.key())
    }

    fn note(&self, target: &Target) {
        let mut known = self.0.lock();
        if known.len() >= KNOWN_MAX {
            known.clear();
        }
        known.insert(target.key());
    }

    fn forget(&self, target: &Target) {
        self.0.lock().remove(&target.key());
    }
}

fn is_unknown(error: &WireError) -> bool {
    ErrorCode::from_number(error.code) == ErrorCode::UnknownPrimitive
}

const fn is_unconfirmed(error: &WireError) -> bool {
    error.reason == Reason::UnconfirmedFence.number()
}

fn is_locked(error: &WireError) -> bool {
    ErrorCode::from_number(error.code) == ErrorCode::Locked
}

/// The encoded response in a reply.
fn result(reply: Reply) -> Result<Bytes, Status> {
    match reply.body {
        Some(reply::Body::Result(result)) => Ok(result),
        Some(reply::Body::Error(error)) => Err(error.into()),
        _ => Err(status(Error::new(ErrorCode::Internal, "the replica sent an unexpected response"))),
    }
}

/// A response that counts as unread until the client has received it.
fn respond(result: Bytes, unread: Unread) -> Response<Bytes> {
    let mut response = Response::new(result);
    response.extensions_mut().insert(unread);
    response
}

fn decoded<A: Message + Default>(response: Result<Response<Bytes>, Status>) -> Result<Response<A>, Status> {
    let (metadata, result, extensions) = response?.into_parts();
    Ok(Response::from_parts(metadata, decode(result)?, extensions))
}

fn decode<A: Message + Default>(result: Bytes) -> Result<A, Status> {
    A::decode(result).map_err(undecodable)
}

#[cold]
fn undecodable(_: prost::DecodeError) -> Status {
    status(Error::new(ErrorCode::Internal, "cannot decode the response of the replica"))
}
