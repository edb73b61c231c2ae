//! The API of etcd v3, for one keyspace.
//!
//! ```text
//!   client ──► Kv, Lease, Watch, … ──► Caller (grant, identity, deadline) ──► keyspace
//!                           ▲
//!                         Feed: the latest changes, read once for all watches of the node
//! ```
//!
//! Invariants:
//! - Every node with a replica of the keyspace accepts every request.
//! - Error messages and codes are exactly those of etcd, because clients compare them.
//! - A watch never splits a revision, unless the client allows it, and never skips one.
//!
//! Users and roles are those of etcd, and apply only to its clients. The permissions of the group apply to them, too.
//!
//! Not supported: changes of the membership. They belong to the group, not to its clients.

mod auth;
mod caller;
mod calls;
mod cluster;
mod compaction;
mod election;
mod errors;
mod events;
mod feed;
mod front;
mod host;
mod http;
mod identity;
mod json;
mod kv;
mod lease;
mod lock;
mod maintenance;
mod metrics;
mod outbox;
mod queue;
mod snapshot;
mod watch;
mod watch_memory;
mod websocket;

#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use synod_node::{GatewayRoutes, Node, Primitives, StartError};
use synod_proto::etcd::etcdserverpb::auth_server::AuthServer;
use synod_proto::etcd::etcdserverpb::cluster_server::ClusterServer;
use synod_proto::etcd::etcdserverpb::kv_server::KvServer;
use synod_proto::etcd::etcdserverpb::lease_server::LeaseServer;
use synod_proto::etcd::etcdserverpb::maintenance_server::MaintenanceServer;
use synod_proto::etcd::v3electionpb::election_server::ElectionServer;
use synod_proto::etcd::v3lockpb::lock_server::LockServer;
use tonic::service::RoutesBuilder;

use self::caller::Gateway;
use self::election::Elections;
pub use self::metrics::sample_metrics;

/// The version of etcd whose API this is. Clients enable features by it.
const VERSION: &str = "3.6.0";

/// Maximum size of a frame. Larger than a request, so that the client gets the error of etcd.
const FRAME_BYTES_MAX: usize = 8 << 20;

/// What a node serves.
#[derive(Clone, Debug)]
pub struct Options {
    /// Name of the keyspace.
    pub keyspace: String,
    /// The port on which this node serves it.
    pub port: u16,
    /// Revisions that were replaced longer ago than this are compacted. `None` keeps all.
    pub history: Option<Duration>,
}

/// How a node serves it. The defaults are those of etcd.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Settings {
    /// The certificates of the port on a node without TLS, as for [`Node::add_tls_gateway`].
    pub tls_dir: Option<PathBuf>,
    /// Interval between the progress notifications of a watch without events. At least 100 ms apply.
    pub progress_interval: Duration,
    /// Origins of the web pages that can send requests. `*` stands for all. Without any, a port on a loopback address and without
    /// TLS also rejects HTTP requests for other hosts.
    pub allowed_origins: Vec<String>,
}

impl Default for Settings {
    fn default() -> Self {
        let (progress_interval, allowed_origins) = (Duration::from_secs(600), vec!["*".to_owned()]);
        Self { tls_dir: None, progress_interval, allowed_origins }
    }
}

/// Serves a keyspace on a port of the node. Returns the bound address.
///
/// # Errors
/// [`StartError::Listen`] and [`StartError::Tls`].
pub async fn serve(
    node: &mut Node,
    address: SocketAddr,
    options: Options,
    settings: Settings,
) -> Result<SocketAddr, StartError> {
    let Settings { tls_dir, progress_interval, allowed_origins } = settings;
    let routes = |primitives| routes_with(primitives, options, progress_interval);
    let front = |routes| front::layer(routes, allowed_origins, address.ip().is_loopback());
    node.add_gateway_with_front(address, "etcd", tls_dir.as_deref(), routes, front).await
}

/// The routes that serve a keyspace. Must be called on a tokio runtime. Prefer [`serve`], which adds CORS, and HTTP statuses
/// for unknown paths and rejected callers.
pub fn routes(primitives: Primitives, options: Options) -> GatewayRoutes {
    routes_with(primitives, options, Settings::default().progress_interval)
}

fn routes_with(primitives: Primitives, options: Options, progress_interval: Duration) -> GatewayRoutes {
    let gateway = Arc::new(Gateway::new(primitives, options.keyspace, options.port));
    if let Some(max_age) = options.history {
        tokio::spawn(compaction::run(Arc::downgrade(&gateway), max_age));
    }
    let mut routes = RoutesBuilder::default();
    macro_rules! add {
        ($($Server:ident),+) => {
            $(routes.add_service($Server::from_arc(gateway.clone()).max_decoding_message_size(FRAME_BYTES_MAX));)+
        };
    }
    add!(KvServer, LeaseServer, ClusterServer, MaintenanceServer, AuthServer, LockServer);
    routes.add_service(ElectionServer::new(Elections(gateway.clone())));
    let progress_interval = progress_interval.max(Duration::from_millis(100));
    let watch = axum::routing::post(watch::serve).with_state((gateway.clone(), progress_interval));
    let grpc = routes.routes().into_axum_router().route("/etcdserverpb.Watch/Watch", watch);
    let grpc = calls::counted(grpc, gateway.calls.clone());
    GatewayRoutes { authenticated: json::routes(grpc.clone()).merge(grpc), open: http::routes(gateway) }
}
