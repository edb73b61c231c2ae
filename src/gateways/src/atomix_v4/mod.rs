//! The runtime API of Atomix v4, for the primitives of one application.
//!
//! ```text
//!   program ──► gRPC, plain text ──► Gateway ──► synod_client::Group ──► replicas
//!                     │                 ▲
//!                     └─ connection ─► Ownership: which connection holds which lock and candidate
//! ```
//!
//! The gateway is a process of its own: one client of the group, with one session for each partition. It runs next to a
//! program, as the sidecar of Atomix does, or once for many programs.
//!
//! Invariants:
//! - Clients retry after UNAVAILABLE. So this code means that the request was not executed.
//! - Clients also open a stream again after UNAVAILABLE. So a stream of events never ends with this code.
//! - A lock or candidate is released as soon as the program that owns it has ended, but not when it only closes an idle
//!   connection.
//! - Clients never cache: the gateway tells them so, because their caches can return removed entries.
//!
//! Each primitive type has two services. Clients open and close it with the one whose name is plural, older clients with the
//! other one.

mod connection;
mod copies;
mod counter;
mod counter_map;
mod election;
mod errors;
mod health;
mod indexed_map;
mod list;
mod lock;
mod map;
mod multimap;
mod names;
mod ownership;
mod request;
mod runtime;
mod set;
mod source;
mod streams;
mod topic;
mod value;

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use synod_client::Group;
use synod_proto::atomix_v4 as wire;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};
use tonic::service::RoutesBuilder;
use tonic::{Response, Status};

use self::connection::Tracked;
use self::copies::Budget;
use self::ownership::Ownership;
use self::runtime::Stores;
use crate::atomix::names::Names;

pub use self::health::serve as serve_health;

/// Maximum size of a request, as in Atomix.
const REQUEST_BYTES_MAX: usize = 4 << 20;

/// Maximum number of calls on a connection. Further calls wait in the client. Waiting for a lock is a call, too.
const CALLS_MAX: u32 = 10_000;

/// Maximum number of streams of changes on all connections.
const STREAMS_MAX: usize = 10_000;

/// Interval of the pings that detect a broken connection, and how long a client can take to respond.
const PING_INTERVAL: Duration = Duration::from_secs(10);
const PING_TIMEOUT: Duration = Duration::from_secs(15);

/// How long calls can continue after the gateway was told to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// The result of a call.
type Answer<R> = Result<Response<R>, Status>;

/// Implements all services.
struct Gateway {
    group: Group,
    ownership: Arc<Ownership>,
    stores: Stores,
    streams: Arc<Semaphore>,
    copies: Budget,
    names: Names,
    stopping: watch::Sender<bool>,
}

impl Gateway {
    fn new(group: Group, name: String) -> Self {
        Self {
            group,
            ownership: Ownership::new(name),
            stores: Stores::default(),
            streams: Arc::new(Semaphore::new(STREAMS_MAX)),
            copies: Budget::default(),
            names: Names::default(),
            stopping: watch::Sender::new(false),
        }
    }
}

/// Implements the service that opens and closes primitives of one type. To open one reads it, which fails if the client cannot
/// use it.
macro_rules! open_and_close {
    ($Service:ident, $Kind:ident, $read:expr) => {
        #[synod_proto::service]
        impl $Service for $crate::atomix_v4::Gateway {
            async fn create(
                &self,
                request: tonic::Request<CreateRequest>,
            ) -> $crate::atomix_v4::Answer<CreateResponse> {
                let name = self.name(synod_client::PrimitiveKind::$Kind, request.into_inner().id).await?;
                let read: fn(synod_client::Group, String) -> futures::future::BoxFuture<'static, _> = $read;
                read(self.group.clone(), name).await.map_err($crate::atomix_v4::errors::status)?;
                let response = CreateResponse { config: Some(Config::default()) };
                Ok($crate::atomix_v4::source::respond(&self.group, response))
            }

            async fn close(
                &self,
                _: tonic::Request<CloseRequest>,
            ) -> $crate::atomix_v4::Answer<CloseResponse> {
                Ok(tonic::Response::new(CloseResponse {}))
            }
        }
    };
}
use open_and_close;

/// Serves clients of Atomix on a port until `stop` completes, then for up to 2 more seconds. Locks and candidates of the clients
/// are kept until the client of the group is closed.
///
/// `name` is unique among all gateways. A candidate without a name is called `NAME/CONNECTION`.
///
/// # Errors
/// If the server fails.
pub async fn serve(
    group: Group,
    listener: TcpListener,
    name: String,
    stop: impl Future<Output = ()> + Send,
) -> Result<(), tonic::transport::Error> {
    let gateway = Arc::new(Gateway::new(group, name));
    let ownership = gateway.ownership.clone();
    let connections = synod_node::connections(listener)
        .map(move |connection| connection.map(|stream| Tracked::new(stream, ownership.clone())));
    let mut routes = RoutesBuilder::default();
    macro_rules! add {
        ($($package:ident: $($module:ident::$Server:ident),+;)+) => {
            $($(routes.add_service(
                wire::$package::v1::$module::$Server::from_arc(gateway.clone())
                    .max_decoding_message_size(REQUEST_BYTES_MAX),
            );)+)+
        };
    }
    add! {
        counter: counter_server::CounterServer, counters_server::CountersServer;
        countermap: counter_map_server::CounterMapServer, counter_maps_server::CounterMapsServer;
        election: leader_election_server::LeaderElectionServer, leader_elections_server::LeaderElectionsServer;
        indexedmap: indexed_map_server::IndexedMapServer, indexed_maps_server::IndexedMapsServer;
        list: list_server::ListServer, lists_server::ListsServer;
        lock: lock_server::LockServer, locks_server::LocksServer;
        map: map_server::MapServer, maps_server::MapsServer;
        multimap: multi_map_server::MultiMapServer, multi_maps_server::MultiMapsServer;
        set: set_server::SetServer, sets_server::SetsServer;
        topic: topic_server::TopicServer, topics_server::TopicsServer;
        value: value_server::ValueServer, values_server::ValuesServer;
    }
    routes.add_service(wire::v1::runtime_server::RuntimeServer::from_arc(gateway.clone()));
    let server = synod_node::grpc_server()
        .max_concurrent_streams(CALLS_MAX)
        .http2_keepalive_interval(Some(PING_INTERVAL))
        .http2_keepalive_timeout(Some(PING_TIMEOUT))
        .add_routes(routes.routes())
        .serve_with_incoming_shutdown(connections, async {
            stop.await;
            gateway.stopping.send_replace(true);
        });
    // Watches and requests for locks do not end by themselves.
    let time_limit = async {
        let _ = gateway.stopping.subscribe().wait_for(|stopping| *stopping).await;
        tokio::time::sleep(STOP_TIMEOUT).await;
    };
    tokio::select! {
        served = server => served,
        () = time_limit => Ok(()),
    }
}
