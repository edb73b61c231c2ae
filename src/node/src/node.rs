//! Startup, servers and graceful shutdown of a node.

pub(crate) mod dispatch;
pub(crate) mod gateways;
mod guard;
mod http2;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::routing::{Route, post};
use synod_grants::TlsError;
use synod_proto::DESCRIPTORS;
use synod_proto::admin::v1::admin_server::AdminServer;
use synod_proto::admin::v1::etcd_probe_server::EtcdProbeServer;
use synod_proto::admin::v1::load_server::LoadServer;
use synod_proto::peer::v1::Hello;
use synod_proto::peer::v1::peer_server::PeerServer;
use synod_proto::session::v1::session_server::SessionServer;
use synod_protocol::Role;
use synod_replica::Admin as Command;
use synod_storage::disk::{DirLock, Disk, RealDisk};
use synod_types::{Error, ErrorCode, without_ipv6};
use tokio::net::{TcpListener, TcpSocket};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::service::{InterceptorLayer, Routes, RoutesBuilder};
use tonic_health::pb::health_server::HealthServer;
use tonic_reflection::server as reflection;
use tower::layer::layer_fn;
use tower::util::{MapRequestLayer, MapResponseLayer};
use tower::{ServiceExt as _, service_fn};

use self::dispatch::Dispatch;
use self::http2::{serve, server};
use crate::config::{Config, FRAME_BYTES_MAX, Hosting, ListenError};
use crate::disk::data_dir;
use crate::host::Host;
use crate::host::driver::Mail;
use crate::host::handle::ReplicaStatus;
use crate::memory::{requests, responses, streams};
use crate::net::accept::{Acceptor, connection_limit};
use crate::net::dialer::Dialer;
use crate::net::peers::{MESSAGE_BYTES_MAX, Peers};
use crate::net::tls::{self, Port, Tls};
use crate::service::access::revocations::Revocations;
use crate::service::access::{Authenticator, admit_administrator, mark_session_stream};
use crate::service::etcd_probe::{EtcdProbeService, RECORDS_BYTES_MAX};
use crate::service::load::LoadService;
use crate::service::waiting_calls::WaitingCalls;
use crate::service::{
    AdminService, PeerService, SERVICE_NAMES, SessionService, UnaryService, add_services, health,
    reject_on_client_port, run_command, serve_batch,
};
use crate::telemetry::audit::calls::PortAudit;
use crate::telemetry::http::HttpServer;
use crate::telemetry::metrics::Metrics;

/// Maximum numbers of connections from clients, other nodes and administrators, and for metrics. Lower if the limit on
/// open files is low.
const CLIENTS_MAX: usize = 16_384;
const NODES_MAX: usize = 4_096;
const ADMINISTRATORS_MAX: usize = 1_024;
const SCRAPERS_MAX: usize = 1_024;

/// Number of ports, which share the connections that the limit on open files allows.
const PORTS: usize = 5;

/// Maximum number of connections that wait until a port accepts them.
const BACKLOG: u32 = 1_024;

/// Maximum time for requests for messages to end at shutdown.
const RECEIVES_TIMEOUT: Duration = Duration::from_secs(3);

/// Maximum time for cleaning up after the calls that the shutdown has ended.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(1);

/// Maximum time for handing over leadership at shutdown.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum time for calls in flight to finish at shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The reason why a node cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The node cannot listen on an address.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// The certificates are missing or invalid.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The data directory is not accessible or not private, or another process uses it.
    #[error("cannot use the data directory \"{dir}\"")]
    Data {
        /// Path of the data directory.
        dir: String,
        /// The error of the disk.
        #[source]
        source: Error,
    },
}

/// A running node. Dropping it without [`Node::stop`] is like a crash: no data is lost, but the other members take over
/// leadership only after they have detected the failure.
pub struct Node {
    pub(crate) host: Arc<Host>,
    client_address: SocketAddr,
    peer_address: SocketAddr,
    admin_address: SocketAddr,
    metrics_address: Option<SocketAddr>,
    shutdown: watch::Sender<bool>,
    servers: JoinSet<()>,
    /// The runtime of the port for clients and of gateways.
    connections: Handle,
    tls: Option<Arc<Tls>>,
    revocations: Arc<Revocations>,
    /// The gRPC health service, for the ports of gateways.
    health: axum::Router,
    _http: Option<HttpServer>,
    _lock: Box<dyn DirLock>,
}

impl Node {
    /// Starts a node on the current tokio runtime, with every replica in its data directory.
    ///
    /// # Errors
    /// [`StartError`]. A replica that cannot start is not an error: its status is `failed`.
    pub async fn start(config: Config) -> Result<Self, StartError> {
        Self::start_with(config, Hosting::default()).await
    }

    /// The bound address for clients.
    pub const fn client_address(&self) -> SocketAddr {
        self.client_address
    }

    /// The bound address for other nodes.
    pub const fn peer_address(&self) -> SocketAddr {
        self.peer_address
    }

    /// The bound address for administrators.
    pub const fn admin_address(&self) -> SocketAddr {
        self.admin_address
    }

    /// The bound address for metrics and health, if enabled.
    pub const fn metrics_address(&self) -> Option<SocketAddr> {
        self.metrics_address
    }

    /// Shuts the node down gracefully: sends the messages that it has taken for callers, rejects new calls, hands over leadership,
    /// finishes requests in flight and closes the logs. Takes a few seconds at most.
    pub async fn stop(mut self) {
        self.host.drain.end_receives();
        self.host.drain.finish_tasks(RECEIVES_TIMEOUT).await;
        // The next leader might be stopping, too.
        self.host.flush_backups().await;
        self.host.drain.hand_over();
        self.hand_over().await;
        self.host.drain.finish_tasks(CLEANUP_TIMEOUT).await;
        self.host.drain.close();
        self.finish_requests().await;
        self.host.flush_backups().await;
        // The servers may have stopped already.
        let _ = self.shutdown.send(true);
        let host = self.host.clone();
        // Client streams end when their replica has stopped. The servers can drain only after that.
        if tokio::task::spawn_blocking(move || host.stop()).await.is_err() {
            tracing::error!("a replica did not stop gracefully");
        }
        let drained = async { while self.servers.join_next().await.is_some() {} };
        if timeout(DRAIN_TIMEOUT, drained).await.is_err() {
            self.servers.shutdown().await;
        }
        tracing::info!(node = self.host.config().name, "node stopped");
    }

    /// Waits until every replica has answered the requests that it received before the shutdown.
    async fn finish_requests(&self) {
        for handle in self.host.handles() {
            let ReplicaStatus::Running(running) = handle.status() else { continue };
            let (answer, answered) = oneshot::channel();
            running.send(Mail::Status(answer));
            // A replica that does not answer in time has nothing to finish.
            let _ = timeout(DRAIN_TIMEOUT, answered).await;
        }
    }

    /// Transfers leadership of all partitions that this node leads.
    async fn hand_over(&self) {
        let mut transfers = JoinSet::new();
        for handle in self.host.handles() {
            let ReplicaStatus::Running(running) = handle.status() else { continue };
            if running.summary().borrow().leadership.role != Role::Leader {
                continue;
            }
            transfers.spawn(async move {
                match run_command(&running, Command::Transfer(None)).await {
                    Ok(member) => tracing::info!(replica = handle.name(), member, "leadership handed over"),
                    Err(error) => {
                        tracing::warn!(replica = handle.name(), %error, "cannot hand over leadership")
                    }
                }
            });
        }
        let all = async { while transfers.join_next().await.is_some() {} };
        if timeout(HAND_OVER_TIMEOUT, all).await.is_err() {
            tracing::warn!("timeout while handing over leadership");
        }
    }

    /// As [`Node::start`], with other runtimes or in a set. All runtimes must run until the node has stopped.
    ///
    /// # Errors
    /// As [`Node::start`].
    pub async fn start_with(config: Config, hosting: Hosting) -> Result<Self, StartError> {
        let connections = hosting.connections.clone().unwrap_or_else(Handle::current);
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        let unusable = |source| StartError::Data { dir: config.data_dir.display().to_string(), source };
        let lock = data_dir::claim(&config)
            .map_err(|error| unusable(Error::new(ErrorCode::Unavailable, error.to_string())))?;
        let revocations = Arc::new(Revocations::open(&config.data_dir, &hosting.revoked).map_err(unusable)?);
        let tls = config.tls_dir.as_deref().map(Tls::open).transpose()?;
        let tls = tls.map(|tls| tls.for_node(revocations.follow(), config.audit));
        let clients = within(&connections, || listen(config.client_listen, "clients"))?;
        let peers = listen(config.peer_listen, "other nodes")?;
        let administrators = listen(config.admin_listen, "administrators")?;
        let metrics = config.metrics_listen.map(|address| listen(address, "metrics")).transpose()?;
        let (client_address, peer_address) = (bound(&clients), bound(&peers));
        let (admin_address, metrics_address) = (bound(&administrators), metrics.as_ref().map(bound));
        let hello = Hello {
            node: config.name.clone(),
            peer_address: config.peer_address.clone().unwrap_or_else(|| peer_address.to_string()),
            revocations: None,
        };
        let (lost, lost_nodes) = mpsc::unbounded_channel();
        let runtime = Handle::current();
        let counters = Arc::new(Metrics::new(&config.name, env!("CARGO_PKG_VERSION")));
        counters.add_credentials(tls.clone(), revocations.follow());
        let links = Arc::new(Peers::new(
            hello,
            revocations.follow_shared(),
            Dialer::new(tls.clone()),
            runtime.clone(),
            lost,
            counters.clone(),
        ));
        let host = Arc::new(Host::new(config, hosting, disk, links, counters, runtime));
        let (shutdown, stopping) = watch::channel(false);
        let mut servers = JoinSet::new();
        let limit = connection_limit();
        let accept = |listener, port, max: usize| host.acceptor(port, listener, max.min(limit / PORTS));
        // The kubelet restarts a container that does not answer. So this server runs before the data is loaded.
        let http = metrics
            .map(|listener| serve_http(&host, listener, |it| accept(it, "metrics", SCRAPERS_MAX)))
            .transpose()?;
        let dir = host.config().data_dir.display().to_string();
        host.load().await.map_err(|source| StartError::Data { dir, source })?;
        let (health, reporting) = health(host.clone()).await;
        servers.spawn(reporting);
        let authenticator = Authenticator::new(tls.as_ref(), host.config().client_access);
        let routes = client_routes(&host, authenticator.clone(), health.clone());
        let incoming = |acceptor, side, port| {
            tls::serve(acceptor, tls.clone(), side, host.metrics.handshake_failures(port))
        };
        // Half of the share of nodes is for replication, and half for the requests that they forward to the port for clients.
        let of_nodes = NODES_MAX.min(limit / PORTS / 2);
        let acceptor = accept(clients, "clients", CLIENTS_MAX).with_reserve(of_nodes);
        let from_clients = incoming(acceptor, Port::Clients, "clients");
        let audited =
            |routes: Routes, port| Dispatch::from(routes).audited(PortAudit::new(port, host.config().audit));
        within(&connections, || {
            serve(&mut servers, server(), audited(routes, "clients"), from_clients, stopping.clone())
        });
        let from_nodes = incoming(accept(peers, "nodes", of_nodes), Port::Nodes, "nodes");
        let routes = peer_routes(&host, revocations.clone(), stopping.clone());
        serve(&mut servers, server(), audited(routes, "nodes"), from_nodes, stopping.clone());
        let admin = AdminService {
            host: host.clone(),
            authenticator,
            tls: tls.clone(),
            revocations: revocations.clone(),
        };
        let routes = Routes::new(AdminServer::with_interceptor(admin, admit_administrator));
        let acceptor = accept(administrators, "administrators", ADMINISTRATORS_MAX);
        let callers = incoming(acceptor, Port::Administrators, "administrators");
        serve(&mut servers, server(), audited(routes, "administrators"), callers, stopping.clone());
        servers.spawn(until_shutdown(revocations.clone().keep_stored(), stopping.clone()));
        if let Some(tls) = tls.clone() {
            servers.spawn(until_shutdown(tls.watch_files(), stopping));
        }
        servers.spawn(report_lost_nodes(host.clone(), lost_nodes));
        maintain_replicas(&mut servers, &host, &shutdown);
        tracing::info!(node = host.config().name, clients = %client_address, peers = %peer_address, "node started");
        Ok(Self {
            host,
            client_address,
            peer_address,
            admin_address,
            metrics_address,
            shutdown,
            servers,
            connections,
            tls,
            revocations,
            health: axum::Router::new().route_service("/grpc.health.v1.Health/{method}", health),
            _http: http,
            _lock: lock,
        })
    }

    /// Replaces [`Config::partition_addresses`], after the group has got other nodes.
    pub fn set_partition_addresses(&self, addresses: Vec<String>) {
        self.host.set_partition_addresses(addresses);
    }

    /// The status of the backup of partition 0, if this node leads it.
    pub async fn first_backup_status(&self) -> Option<synod_proto::admin::v1::BackupStatus> {
        self.host.first_backup_status().await
    }
}

/// Calls a function so that its sockets and tasks belong to a runtime.
fn within<T>(runtime: &Handle, function: impl FnOnce() -> T) -> T {
    let _entered = runtime.enter();
    function()
}

fn serve_http(
    host: &Arc<Host>,
    listener: TcpListener,
    accept: impl FnOnce(TcpListener) -> Acceptor,
) -> Result<HttpServer, ListenError> {
    let address = bound(&listener);
    HttpServer::start(host.clone(), listener, accept).map_err(|source| ListenError {
        address,
        purpose: "metrics",
        source,
    })
}

fn listen(address: SocketAddr, purpose: &'static str) -> Result<TcpListener, ListenError> {
    listen_on(address, purpose, false)
}

/// If the port `is_shared`, other processes of the same user can use it, too.
fn listen_on(
    address: SocketAddr,
    purpose: &'static str,
    is_shared: bool,
) -> Result<TcpListener, ListenError> {
    let bind = |address: SocketAddr| {
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        socket.set_reuseaddr(true)?;
        socket.set_reuseport(is_shared)?;
        // Ends half-open connections of HTTP/1, which has no pings.
        socket.set_keepalive(true)?;
        socket.bind(address)?;
        socket.listen(BACKLOG)
    };
    let listener = match (bind(address), without_ipv6(address)) {
        (Err(_), Some(ipv4)) => bind(ipv4),
        (listener, _) => listener,
    };
    listener.map_err(|source| ListenError { address, purpose, source })
}

fn bound(listener: &TcpListener) -> SocketAddr {
    listener.local_addr().unwrap_or_else(|_| SocketAddr::from(([0, 0, 0, 0], 0)))
}

fn client_routes(
    host: &Arc<Host>,
    authenticator: Authenticator,
    health: HealthServer<impl tonic_health::pb::health_server::Health>,
) -> Routes {
    let session = SessionService { host: host.clone(), authenticator: authenticator.clone() };
    let unary = UnaryService::new(host);
    let mut routes = RoutesBuilder::default();
    routes.add_service(SessionServer::new(session.clone()).max_decoding_message_size(FRAME_BYTES_MAX));
    add_services(&mut routes, &unary);
    routes.add_service(LoadServer::new(LoadService::new(host.clone())));
    routes.add_service(
        EtcdProbeServer::new(EtcdProbeService(host.clone())).max_decoding_message_size(RECORDS_BYTES_MAX),
    );
    let session =
        move |request| async move { streams::response(session.serve(streams::requests(request)).await) };
    let batch = move |request| async move {
        streams::response(serve_batch(&unary, streams::requests(request)).map(tonic::Response::new))
    };
    let router = (routes.routes().into_axum_router())
        .route("/synod.session.v1.Session/Stream", post(session))
        .route("/synod.group.v1.Group/Batch", post(batch))
        .route("/synod.admin.v1.Admin/{method}", post(reject_on_client_port));
    let waiting = WaitingCalls::default();
    let router = router.layer(layer_fn(move |route: Route| {
        let waiting = waiting.clone();
        service_fn(move |request| waiting.serve(request, |request| route.clone().oneshot(request)))
    }));
    let limited = router.layer(MapRequestLayer::new(requests::limit(host.buffers.clone())));
    let authenticated = limited.layer(InterceptorLayer::new(authenticator));
    let authenticated = authenticated.layer(MapRequestLayer::new(mark_session_stream::<axum::body::Body>));
    // Everyone can use the services below. They contain no data.
    let mut routes = RoutesBuilder::from(authenticated);
    routes.add_service(health);
    let reflection = |own: &str| {
        let builder = reflection::Builder::configure()
            .register_encoded_file_descriptor_set(DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET);
        // The descriptors also have the services of other ports.
        let others = ["synod.group.v1.Group", "synod.session.v1.Session", "grpc.health.v1.Health", own];
        others.into_iter().chain(SERVICE_NAMES).fold(builder, reflection::Builder::with_service_name)
    };
    match (
        reflection("grpc.reflection.v1.ServerReflection").build_v1(),
        reflection("grpc.reflection.v1alpha.ServerReflection").build_v1alpha(),
    ) {
        (Ok(v1), Ok(v1alpha)) => drop(routes.add_service(v1).add_service(v1alpha)),
        _ => tracing::error!("gRPC reflection is disabled: cannot read the service descriptors"),
    }
    let router = routes.routes().into_axum_router();
    let limit = MapRequestLayer::new(requests::limit_anonymous);
    router.layer((limit, MapResponseLayer::new(responses::hold))).into()
}

fn peer_routes(host: &Arc<Host>, revocations: Arc<Revocations>, stopping: watch::Receiver<bool>) -> Routes {
    let peer = PeerServer::new(PeerService { host: host.clone(), revocations, stopping })
        .max_decoding_message_size(MESSAGE_BYTES_MAX);
    Routes::new(peer)
}

/// Starts the tasks that restart, check and repair replicas, watch their volume, and balance their leaders.
fn maintain_replicas(tasks: &mut JoinSet<()>, host: &Arc<Host>, shutdown: &watch::Sender<bool>) {
    tasks.spawn(until_shutdown(host.clone().restart_stalled(), shutdown.subscribe()));
    tasks.spawn(until_shutdown(host.clone().watch_volume(), shutdown.subscribe()));
    tasks.spawn(until_shutdown(host.clone().repair(), shutdown.subscribe()));
    tasks.spawn(until_shutdown(host.clone().check_files(), shutdown.subscribe()));
    if host.hosting().balances_leaders {
        tasks.spawn(until_shutdown(host.clone().balance_leaders(), shutdown.subscribe()));
    }
}

/// Tells the replicas when the connection to another node was lost.
async fn report_lost_nodes(host: Arc<Host>, mut lost: mpsc::UnboundedReceiver<Arc<str>>) {
    while let Some(address) = lost.recv().await {
        host.peer_lost(&address);
    }
}

/// Runs a task until the node shuts down.
async fn until_shutdown(work: impl Future<Output = ()>, mut stopping: watch::Receiver<bool>) {
    tokio::select! {
        () = work => {}
        _ = stopping.wait_for(|stopping| *stopping) => {}
    }
}
