//! The service `Group`: operations on whole primitives, and those with several steps. With them, clients need neither the slot table
//! nor the protocols between partitions.

mod batch;
mod catalog;
mod consume;
mod follow;
mod listing;
mod locks;
mod objects;
mod sessions;
mod watch;

use futures::future::join_all;
use futures::{Stream, StreamExt as _};
use prost::Message;
use synod_proto::group::v1::group_server::Group;
use synod_proto::group::v1::*;
use synod_proto::keyspace::v1::ChangesResponse;
use synod_proto::objects::v1::CommitResponse;
use synod_proto::primitive::v1::{PrimitiveReference, StatsResponse, TtlResponse, query};
use synod_proto::types::v1::Error as WireError;
use synod_types::{Error, ErrorCode, PrimitiveKind};
use tonic::{Request, Response, Status, Streaming};

pub(crate) use self::batch::serve as serve_batch;
use super::answers::Answers;
use super::{Target, UnaryService, decode};
use crate::drain::shutting_down;
use crate::service::group_client::GroupClient;
use crate::service::status;

type Reply<A> = Result<Response<A>, Status>;

#[synod_proto::service]
impl Group for UnaryService {
    type BatchStream = Answers<BatchResponse>;
    type CombineStream = Answers<CombineResponse>;
    type ConsumeStream = Answers<ConsumeResponse>;
    type FollowStream = Answers<ChangesResponse>;
    type GetObjectStream = Answers<GetObjectResponse>;
    type ListPrimitivesStream = Answers<ListPrimitivesResponse>;
    type ListStream = Answers<ListResponse>;
    type WatchStream = Answers<WatchResponse>;

    async fn describe(&self, request: Request<DescribeRequest>) -> Reply<DescribeResponse> {
        let (client, partitions) = request.group(self, &request.get_ref().group)?;
        let etcd_port = self.host.gateway_notice.etcd_port.get().cloned();
        Ok(Response::new(DescribeResponse { group: client.group().to_owned(), partitions, etcd_port }))
    }

    async fn list_primitives(
        &self,
        request: Request<ListPrimitivesRequest>,
    ) -> Reply<Self::ListPrimitivesStream> {
        catalog::list(self, &request).map(Response::new)
    }

    async fn configure(&self, request: Request<ConfigureRequest>) -> Reply<ConfigureResponse> {
        catalog::configure(self, request).await.map(Response::new)
    }

    async fn get_options(&self, request: Request<WholeRequest>) -> Reply<GetOptionsResponse> {
        catalog::options(self, request).await.map(Response::new)
    }

    async fn delete(&self, request: Request<WholeRequest>) -> Reply<DeleteResponse> {
        catalog::delete(self, request).await.map(Response::new)
    }

    async fn len(&self, request: Request<WholeRequest>) -> Reply<LenResponse> {
        catalog::len(self, request).await.map(Response::new)
    }

    async fn clear(&self, request: Request<WholeRequest>) -> Reply<ClearResponse> {
        catalog::clear(self, request).await.map(Response::new)
    }

    async fn stats(&self, request: Request<WholeRequest>) -> Reply<StatsResponse> {
        catalog::stats(self, request).await.map(Response::new)
    }

    async fn ttl(&self, request: Request<TtlRequest>) -> Reply<TtlResponse> {
        catalog::ttl(self, request).await.map(Response::new)
    }

    async fn list(&self, request: Request<ListRequest>) -> Reply<Self::ListStream> {
        listing::list(self, request).await.map(Response::new)
    }

    async fn combine(&self, request: Request<CombineRequest>) -> Reply<Self::CombineStream> {
        listing::combine(self, request).await.map(Response::new)
    }

    async fn watch(&self, request: Request<WatchRequest>) -> Reply<Self::WatchStream> {
        watch::watch(self, request).await.map(Response::new)
    }

    async fn follow(&self, request: Request<FollowRequest>) -> Reply<Self::FollowStream> {
        follow::follow(self, request).await.map(Response::new)
    }

    async fn acquire_all(&self, request: Request<AcquireAllRequest>) -> Reply<AcquireAllResponse> {
        locks::acquire_all(self, request).await.map(Response::new)
    }

    async fn put_object(&self, request: Request<Streaming<PutObjectRequest>>) -> Reply<CommitResponse> {
        objects::put(self, request).await.map(Response::new)
    }

    async fn get_object(&self, request: Request<GetObjectRequest>) -> Reply<Self::GetObjectStream> {
        objects::get(self, request).await.map(Response::new)
    }

    async fn consume(&self, request: Request<Streaming<ConsumeRequest>>) -> Reply<Self::ConsumeStream> {
        consume::consume(self, request).await.map(Response::new)
    }

    async fn keep_alive(&self, request: Request<KeepAliveRequest>) -> Reply<KeepAliveResponse> {
        sessions::keep_alive(self, request).await.map(Response::new)
    }

    async fn close_session(&self, request: Request<CloseSessionRequest>) -> Reply<CloseSessionResponse> {
        sessions::close(self, request).await.map(Response::new)
    }

    async fn batch(&self, request: Request<Streaming<BatchRequest>>) -> Reply<Self::BatchStream> {
        batch::serve(self, request.map(|requests| requests.boxed())).map(Response::new)
    }
}

/// What a call is for.
pub(super) trait Whole {
    /// The primitive, on the partition of its name.
    fn target(
        &self,
        service: &UnaryService,
        kind: PrimitiveKind,
        reference: Option<PrimitiveReference>,
    ) -> Result<Target, Status>;

    /// The group, and the number of its partitions.
    fn group(&self, service: &UnaryService, name: &str) -> Result<(GroupClient, u32), Status>;
}

impl<T> Whole for Request<T> {
    fn target(
        &self,
        service: &UnaryService,
        kind: PrimitiveKind,
        reference: Option<PrimitiveReference>,
    ) -> Result<Target, Status> {
        Target::of_whole(&service.host, self, kind, reference).map_err(status)
    }

    fn group(&self, service: &UnaryService, name: &str) -> Result<(GroupClient, u32), Status> {
        let client =
            GroupClient::new(&service.host, name, self.metadata(), self.extensions()).map_err(status)?;
        let partitions = service.host.placement(client.group()).map_err(status)?.partitions();
        Ok((client, partitions))
    }
}

fn invalid(message: impl Into<String>) -> Status {
    status(Error::new(ErrorCode::Invalid, message))
}

/// The type in the field `kind`.
fn kind_of(number: i32) -> Result<PrimitiveKind, Status> {
    PrimitiveKind::from_number(number.cast_unsigned())
        .ok_or_else(|| invalid(format!("invalid kind {number}: use a primitive type, such as KIND_MAP")))
}

/// The error for a method that a type does not have.
fn not_for(kind: PrimitiveKind, allowed: &str) -> Status {
    invalid(format!("this method is not for the type {kind}: use a {allowed}, or the service of the type"))
}

/// Executes a linearizable read of a call that can last long, and so has its own deadline.
async fn read<A: Message + Default>(
    service: &UnaryService,
    target: &Target,
    query: query::Operation,
) -> Result<A, Status> {
    decode(service.read_from(&target.with_new_deadline(), query).await?.0)
}

/// Waits for writes to several partitions. If one fails, the others might have changed something.
async fn write_all<A>(
    writes: impl IntoIterator<Item = impl Future<Output = Result<A, WireError>>>,
) -> Result<Vec<A>, WireError> {
    let results = join_all(writes).await;
    let has_effect =
        results.iter().any(|result| result.as_ref().err().is_none_or(|error| error.may_have_happened));
    let is_several = results.len() > 1;
    results.into_iter().collect::<Result<_, _>>().map_err(|error| WireError {
        may_have_happened: has_effect,
        is_final: error.is_final && !is_several,
        ..error
    })
}

/// The error of a step after which an operation is incomplete.
fn partial(error: WireError) -> WireError {
    WireError { may_have_happened: true, is_final: false, ..error }
}

/// Ends a stream without a natural end when the grant of the caller expires, or the node shuts down.
fn until_interrupted<A: Send + 'static>(
    client: &GroupClient,
    answers: impl Stream<Item = Result<A, Status>> + Send + 'static,
) -> Answers<A> {
    futures::stream::select(answers, futures::stream::once(interruption(client)).map(Err)).boxed()
}

/// Waits until the grant of the caller expires, or the node shuts down.
fn interruption(client: &GroupClient) -> impl Future<Output = Status> + Send + use<> {
    let (host, expired) = (client.host().clone(), client.expired());
    async move {
        tokio::select! {
            error = expired => status(error),
            () = host.drain.started() => status(shutting_down()),
        }
    }
}
