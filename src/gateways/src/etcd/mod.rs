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
mod field;
mod front;
mod host;
mod http;
mod identity;
mod json;
mod json_parts;
mod kv;
mod lease;
mod life;
mod lock;
mod maintenance;
mod metrics;
mod notice;
mod outbox;
mod port;
mod queue;
mod reading;
mod rest;
mod shortcut;
mod snapshot;
mod unary;
mod watch;
mod watch_memory;
mod websocket;

#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use synod_node::{ClientAccess, GatewayRoutes, Node, StartError};
use synod_proto::etcd::etcdserverpb::auth_server::AuthServer;
use synod_proto::etcd::etcdserverpb::cluster_server::ClusterServer;
use synod_proto::etcd::etcdserverpb::kv_server::KvServer;
use synod_proto::etcd::etcdserverpb::lease_server::LeaseServer;
use synod_proto::etcd::etcdserverpb::maintenance_server::MaintenanceServer;
use synod_proto::etcd::v3electionpb::election_server::ElectionServer;
use synod_proto::etcd::v3lockpb::lock_server::LockServer;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::service::RoutesBuilder;
use tower::util::MapResponseLayer;

use self::caller::Gateway;
use self::election::Elections;
pub use self::metrics::sample_metrics;

/// The version of etcd whose API this is. Clients enable features by it.
const VERSION: &str = "3.6.0";

/// Maximum size of a frame. Larger than a request, so that the client gets the error of etcd.
const FRAME_BYTES_MAX: usize = 8 << 20;

/// Maximum size of a request about a lease, and of a compressed one about a watch. A stream keeps the buffer of its largest request.
const SMALL_FRAME_BYTES_MAX: usize = 64 << 10;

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

/// How a node serves it. The defaults are those of etcd, except that no web page can send requests.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The certificates of the port. They encrypt connections and verify the names of clients.
    /// A node with TLS uses them only if `access` is set.
    pub tls_dir: Option<PathBuf>,
    /// Interval between the progress notifications of a watch without events. At least 100 ms apply.
    pub progress_interval: Duration,
    /// Origins of the web pages that can send requests. `*` stands for all. Without any, a port on a loopback address and without
    /// TLS also rejects HTTP requests for other hosts.
    pub allowed_origins: Vec<String>,
    /// Who can use this port. `None` follows the port for clients. Restricted access requires TLS; with `tls_dir`, it admits
    /// every certificate of that CA.
    pub access: Option<ClientAccess>,
    /// Do not use the certificates of the node. Requires open access.
    pub plain_text: bool,
    /// The client URLs of each member, in which `{node}` stands for its name. Without any, they follow from its address.
    pub advertise_urls: Vec<String>,
    /// Clients can list the members without a user.
    pub public_member_list: bool,
    /// Reject all calls until the keyspace has been imported.
    pub await_import: bool,
    /// Where the revisions of a new keyspace start.
    pub first_revision: FirstRevision,
    /// If the address is in use, or a move from etcd is in progress, bind it when it is free and the keyspace is served.
    pub binds_late: bool,
}

/// Where the revisions of a new keyspace start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FirstRevision {
    /// As in etcd.
    #[default]
    One,
    /// Above those of all earlier keyspaces.
    ByClock,
    /// By the clock from feature level 6 on, but an import still gets the revisions of its source.
    Provisional,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            tls_dir: None,
            progress_interval: Duration::from_secs(600),
            allowed_origins: Vec::new(),
            access: None,
            plain_text: false,
            advertise_urls: Vec::new(),
            public_member_list: false,
            await_import: false,
            first_revision: FirstRevision::One,
            binds_late: false,
        }
    }
}

/// Serves a keyspace on a port of the node. Returns the address of the port.
///
/// # Errors
/// [`StartError::Listen`] and [`StartError::Tls`].
pub async fn serve(
    node: &mut Node,
    address: SocketAddr,
    options: Options,
    settings: Settings,
) -> Result<SocketAddr, StartError> {
    let allowed_origins = settings.allowed_origins.clone();
    let gateway = Gateway::new(node.primitives(), options.keyspace, options.port);
    let gateway = Arc::new(gateway.with_settings(settings));
    let port = port::of(&gateway, address, options.history).await;
    let front = |routes| front::layer(routes, allowed_origins, address.ip().is_loopback());
    node.add_gateway(port, |_| routes_of(gateway, options.history), front)
}

fn kv_server(gateway: Arc<Gateway>) -> KvServer<Gateway> {
    KvServer::from_arc(gateway).accept_compressed(Gzip).max_decoding_message_size(FRAME_BYTES_MAX)
}

fn routes_of(gateway: Arc<Gateway>, history: Option<Duration>) -> GatewayRoutes {
    notice::publish(&gateway);
    life::start(&gateway);
    if let Some(max_age) = history {
        tokio::spawn(compaction::run(Arc::downgrade(&gateway), max_age));
    }
    let mut routes = RoutesBuilder::default();
    macro_rules! add {
        ($bytes:expr; $($Server:ident),+) => {$(
            let server = $Server::from_arc(gateway.clone()).accept_compressed(Gzip);
            routes.add_service(server.max_decoding_message_size($bytes));
        )+};
    }
    routes.add_service(kv_server(gateway.clone()));
    add!(FRAME_BYTES_MAX; ClusterServer, MaintenanceServer, AuthServer, LockServer);
    add!(SMALL_FRAME_BYTES_MAX; LeaseServer);
    routes.add_service(ElectionServer::new(Elections(gateway.clone())).accept_compressed(Gzip));
    let progress_interval = gateway.settings.progress_interval.max(Duration::from_millis(100));
    let watch = axum::routing::post(watch::serve).with_state((gateway.clone(), progress_interval));
    let grpc = routes.routes().into_axum_router().route("/etcdserverpb.Watch/Watch", watch);
    let grpc = grpc.layer(MapResponseLayer::new(|response| rest::append(response, Body::new)));
    let grpc = calls::counted(grpc, gateway.calls.clone());
    GatewayRoutes { authenticated: json::routes(grpc.clone()).merge(grpc), open: http::routes(gateway) }
}
