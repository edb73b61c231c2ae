//! The Kubernetes operator: reconciles `PartitionGroup`, `Primitive` and `GroupClient` resources.
//!
//! ```text
//!   API server ──watches──► Cache ──► reconcile the custom resources  ──► API server, replicas
//!                             │                    ▲
//!                             ▼                    └── only in the operator that holds the lease
//!                      ClusterDirectory ──► controller service for clients, over TLS
//! ```
//!
//! Invariants:
//! - Only the operator that holds the lease reconciles. Every operator serves clients, and the failovers of protocol `Log`.
//! - In a cluster without changes, the operator writes nothing except its lease.
//!
//! This module does not decide about partition members: [`synod_controller::membership`] does.

mod answers;
mod apply;
mod atomix_2019;
mod backoff;
mod cache;
mod certificates;
mod client;
mod common_metadata;
mod condition;
mod console;
mod controller_tls;
mod create_or_replace;
mod difference;
mod directory;
mod finalizer;
mod find;
mod group;
mod group_changes;
mod group_metrics;
mod health;
mod installations;
mod lease;
mod logins;
mod metrics;
mod namespaces;
mod pod;
mod policy;
mod primitive;
mod reviews;
mod settings;
mod unreadable;
mod watch;
mod work_queue;

use std::convert::Infallible;
use std::fmt::Debug;
use std::hash::Hash;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::{BoxFuture, LocalBoxFuture};
use futures::{FutureExt as _, StreamExt as _};
use kube::client::{Body, ClientBuilder};
use kube::runtime::controller::{self, Action as Next, ReconcileReason, ReconcileRequest};
use kube::runtime::events::{Recorder, Reporter};
use kube::runtime::reflector::{ObjectRef, Store};
use kube::{Client, Config, Resource, ResourceExt as _};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::rustls::server::ServerConfig;
use tonic::transport::server::TcpIncoming;
use tower::BoxError;
use tower::util::{MapFutureLayer, MapRequestLayer};

use self::backoff::Backoff;
use self::cache::{Cache, ClientQueue, GroupQueue, Listeners, PrimitiveQueue};
use self::directory::ClusterDirectory;
use self::health::Readiness;
use self::installations::Installations;
use self::lease::Candidate;
use self::metrics::Metrics;
pub use self::metrics::sample_metrics;
use self::reviews::ClusterReviews;
pub use self::settings::{AccessMode, ClusterSettings, ControllerTls, MetricsClients, Settings};
use self::unreadable::Unreadable;
use self::work_queue::WorkQueue;
use synod_controller::service::{Access, ControllerService};
use synod_proto::controller::v1::controller_server::ControllerServer;
use synod_types::without_ipv6;

/// The operator had to stop.
#[derive(Debug, thiserror::Error)]
pub enum OperatorError {
    /// No client for the API server could be configured.
    #[error("cannot connect to the API server: {0}")]
    Client(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// A port could not be opened.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The listen address.
        address: SocketAddr,
        /// The cause.
        #[source]
        source: std::io::Error,
    },
    /// The controller service or the health server stopped.
    #[error("server stopped unexpectedly: {0}")]
    Serve(#[source] Box<dyn std::error::Error + Send + Sync>),
}

/// Runs the operator until `stop` completes, then releases the lease. Steps that are in progress are abandoned: the
/// next operator continues from the state of the cluster.
///
/// # Errors
/// [`OperatorError`]. The process must then exit.
pub fn run(
    settings: Settings,
    stop: LocalBoxFuture<'_, ()>,
) -> LocalBoxFuture<'_, Result<(), OperatorError>> {
    Box::pin(run_until(settings, stop))
}

async fn run_until(settings: Settings, stop: impl Future<Output = ()>) -> Result<(), OperatorError> {
    let metrics = Arc::new(Metrics::new());
    let (client, client_without_retries) = connect(&metrics).await.map_err(OperatorError::Client)?;
    let controller = listen(settings.controller_listen).await?;
    let health = listen(settings.health_listen).await?;
    let queues = Queues {
        groups: WorkQueue::new(),
        primitives: WorkQueue::new(),
        clients: WorkQueue::new(),
        unreadable: WorkQueue::new(),
    };
    let directory = Arc::new(ClusterDirectory::new(client.clone()));
    let listeners = Listeners {
        groups: queues.groups.clone(),
        primitives: queues.primitives.clone(),
        clients: queues.clients.clone(),
        unreadable: queues.unreadable.clone(),
        directory: directory.clone(),
    };
    let mut watches = JoinSet::new();
    // A watch has its own backoff. During the retries of a client, it would time out without an error to report.
    let cache =
        Cache::start(&client_without_retries, settings.watched_namespace.as_deref(), listeners, &mut watches);
    let readiness = Readiness::default();
    let health = health::serve(health, readiness.clone(), metrics.clone(), cache.clone())
        .map(|ended| OperatorError::Serve(ended.err().map_or_else(|| "health".into(), Into::into)));
    let access = match settings.access {
        AccessMode::Rbac => Access::reviewed(ClusterReviews::new(&client)),
        AccessMode::None => Access::open(),
    };
    let console = console::server(settings.console_listen, &directory, &access, &cache.groups).await?;
    let is_active = Arc::new(AtomicBool::new(false));
    let (tls, certificate) = controller_tls_config(&settings, &client, &readiness, &is_active)?;
    let controller = serve(controller, ControllerService::server(directory.clone(), access), tls);
    let atomix =
        atomix_2019::serve(settings.atomix_2019_controller_listen, client.clone(), directory.clone());
    let reconcilers = Reconcilers {
        settings: &settings,
        client: &client,
        client_without_retries: &client_without_retries,
        cache: &cache,
        directory: &directory,
        metrics: &metrics,
        verified: Arc::default(),
    };
    let reconcile = async {
        cache.ready().await;
        readiness.caches_synced();
        tracing::info!("caches synced");
        watches.spawn(console);
        reconcilers.take_turns(&queues, &readiness, &is_active, stop).await;
    };
    tokio::select! {
        () = reconcile => Ok(()),
        error = health => Err(error),
        error = controller => Err(error),
        error = atomix => Err(error),
        never = certificate => match never {},
        never = reconcilers.registers(&queues.groups) => match never {},
    }
}

/// The TLS configuration of the controller service, `None` for plain text, and the task that renews its certificate.
fn controller_tls_config(
    settings: &Settings,
    client: &Client,
    readiness: &Readiness,
    is_active: &Arc<AtomicBool>,
) -> Result<(Option<Arc<ServerConfig>>, BoxFuture<'static, Infallible>), OperatorError> {
    match settings.controller_tls {
        ControllerTls::Auto => {}
        ControllerTls::None => {
            readiness.has_certificate();
            return Ok((None, futures::future::pending().boxed()));
        }
    }
    let server_certificate = Arc::new(controller_tls::ServerCertificate::default());
    let config = controller_tls::config(server_certificate.clone())
        .map_err(|error| OperatorError::Serve(error.into()))?;
    let (readiness, is_active) = (readiness.clone(), is_active.clone());
    let renewal = controller_tls::CertificateRenewal::new(
        client,
        &settings.lease_namespace,
        server_certificate,
        readiness,
        is_active,
    )
    .in_cluster(&settings.cluster);
    Ok((Some(config), async move { renewal.run().await }.boxed()))
}

/// Runs the controller service. Returns only if it fails.
async fn serve(
    listener: TcpListener,
    service: ControllerServer<ControllerService<ClusterDirectory>>,
    tls: Option<Arc<ServerConfig>>,
) -> OperatorError {
    let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
    let server = synod_controller::service::grpc_server().add_service(service);
    let ended = match tls {
        Some(config) => {
            synod_controller::service::serve(server, controller_tls::accept(incoming, config)).await
        }
        None => synod_controller::service::serve(server, incoming).await,
    };
    OperatorError::Serve(ended.err().map_or_else(|| "controller".into(), Into::into))
}

/// Time until the API server must begin to respond, including retries that it requests.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Creates two clients for the API server: one that retries after the responses 429, 503 and 504, and one that does not.
async fn connect(metrics: &Arc<Metrics>) -> Result<(Client, Client), BoxError> {
    let mut config = Config::infer().await?;
    // This also closes idle connections. Otherwise, each one that has died silently would cost a request its whole timeout.
    config.read_timeout = Some(RESPONSE_TIMEOUT);
    config.reset_reader_on_write = true;
    let mut without_retries = config.clone();
    without_retries.default_retry = false;
    Ok((client(config, metrics.clone())?, client(without_retries, metrics.clone())?))
}

/// Creates a client that counts write requests and fails requests without a timely response.
fn client(config: Config, metrics: Arc<Metrics>) -> Result<Client, kube::Error> {
    let count = move |request: axum::http::Request<Body>| {
        metrics.request(request.method(), request.uri().path());
        request
    };
    let builder = ClientBuilder::try_from(config)?;
    let with_timeout = MapFutureLayer::new(|response: BoxFuture<'static, Result<_, BoxError>>| async move {
        timeout(RESPONSE_TIMEOUT, response).await.unwrap_or_else(|elapsed| Err(elapsed.into()))
    });
    Ok(builder.with_layer(&MapRequestLayer::new(count)).with_layer(&with_timeout).build())
}

async fn listen(address: SocketAddr) -> Result<TcpListener, OperatorError> {
    let listener = match (TcpListener::bind(address).await, without_ipv6(address)) {
        (Err(_), Some(ipv4)) => TcpListener::bind(ipv4).await,
        (listener, _) => listener,
    };
    listener.map_err(|source| OperatorError::Listen { address, source })
}

/// What the active operator must look at.
struct Queues {
    groups: GroupQueue,
    primitives: PrimitiveQueue,
    clients: ClientQueue,
    unreadable: Arc<WorkQueue<Unreadable>>,
}

/// Queues all objects of a kind.
fn queue_all<K>(
    store: &Store<K>,
    queue: &Arc<WorkQueue<ObjectRef<K>>>,
) -> impl futures::Stream<Item = ObjectRef<K>> + Send
where
    K: Resource<DynamicType = ()> + Clone + Send + Sync + 'static,
{
    store.state().iter().for_each(|object| queue.push(ObjectRef::from_obj(&**object)));
    queue.clone().stream()
}

/// The work of the active operator.
struct Reconcilers<'a> {
    settings: &'a Settings,
    client: &'a Client,
    client_without_retries: &'a Client,
    cache: &'a Arc<Cache>,
    directory: &'a Arc<ClusterDirectory>,
    metrics: &'a Metrics,
    verified: Arc<group::registers::VerifiedGroups>,
}

impl Reconcilers<'_> {
    /// Reconciles whenever this operator holds the lease, until `stop` completes. When it loses the lease, it abandons all steps
    /// in progress at once, and waits for the lease again.
    async fn take_turns(
        &self,
        queues: &Queues,
        readiness: &Readiness,
        is_active: &AtomicBool,
        stop: impl Future<Output = ()>,
    ) {
        let Self { settings, client, cache, .. } = self;
        let watched = settings.watched_namespace.as_deref();
        let candidate =
            Candidate::new((*client).clone(), &settings.lease_namespace, &settings.identity, watched);
        let mut installations = Installations::new(client, &settings.lease_namespace, watched, readiness);
        let set_active = |value| {
            is_active.store(value, Ordering::Relaxed);
            self.metrics.set_leader(value);
        };
        let mut stop = std::pin::pin!(stop);
        loop {
            let mut lease = tokio::select! {
                lease = installations.acquire(&candidate) => lease,
                () = &mut stop => return,
            };
            tracing::info!(identity = settings.identity, "acquired the operator lease, now active");
            set_active(true);
            let lost = tokio::select! {
                // After a pause of the process, no reconciliation may continue before the lease is checked.
                biased;
                lost = lease.renew_until_lost() => Some(lost),
                () = &mut stop => None,
                () = self.groups(queue_all(&cache.groups, &queues.groups)) => None,
                () = self.primitives(queue_all(&cache.primitives, &queues.primitives)) => None,
                () = self.clients(queue_all(&cache.clients, &queues.clients)) => None,
                () = self.unreadable(queues.unreadable.clone().stream()) => None,
            };
            set_active(false);
            match lost {
                Some(cause) => tracing::warn!(%cause, "lost the operator lease, now only serving clients"),
                None => return lease.release().await,
            }
        }
    }

    /// Publishes events.
    fn recorder(&self) -> Recorder {
        let instance = Some(self.settings.identity.clone());
        Recorder::new(self.client.clone(), Reporter { controller: "synod-operator".to_owned(), instance })
    }

    /// Reports custom resources that cannot be decoded.
    async fn unreadable(&self, queue: impl futures::Stream<Item = Unreadable> + Send) {
        let recorder = &self.recorder();
        queue.for_each(async |object| object.publish(self.client, recorder).await).await;
    }

    async fn groups(
        &self,
        queue: impl futures::Stream<Item = ObjectRef<synod_api::v1alpha1::PartitionGroup>> + Send,
    ) {
        self.run(self.cache.groups.clone(), queue, Arc::new(self.group_context()), group::reconcile).await;
    }

    /// Serves the failovers of protocol `Log`. This needs no lease.
    async fn registers(&self, queue: &GroupQueue) -> Infallible {
        group::registers::serve(&self.group_context(), queue).await
    }

    fn group_context(&self) -> group::Context {
        group::Context {
            client: self.client.clone(),
            client_without_retries: self.client_without_retries.clone(),
            cache: self.cache.clone(),
            directory: self.directory.clone(),
            answers: answers::Answers::default(),
            connections: group::Connections::default(),
            stalls: group::GroupStalls::default(),
            events: group::EventCache::default(),
            verified: self.verified.clone(),
            restores: synod_controller::backup::Restores::default(),
            recorder: self.recorder(),
            image: self.settings.image.clone(),
            cluster: self.settings.cluster.clone(),
            operator_namespace: self.settings.lease_namespace.clone(),
        }
    }

    async fn primitives(
        &self,
        queue: impl futures::Stream<Item = ObjectRef<synod_api::v1alpha1::Primitive>> + Send,
    ) {
        let context = primitive::Context {
            client: self.client.clone(),
            cache: self.cache.clone(),
            directory: self.directory.clone(),
        };
        self.run(self.cache.primitives.clone(), queue, Arc::new(context), primitive::reconcile).await;
    }

    async fn clients(
        &self,
        queue: impl futures::Stream<Item = ObjectRef<synod_api::v1alpha1::GroupClient>> + Send,
    ) {
        let context = client::Context { client: self.client.clone(), cache: self.cache.clone() };
        self.run(self.cache.clients.clone(), queue, Arc::new(context), client::reconcile).await;
    }

    /// Reconciles the objects of one kind, each when it is queued or due. An object is never reconciled concurrently.
    async fn run<K, C, E, F>(
        &self,
        store: Store<K>,
        queue: impl futures::Stream<Item = ObjectRef<K>> + Send,
        context: Arc<C>,
        reconcile: impl Fn(Arc<K>, Arc<C>) -> F,
    ) where
        K: Resource<DynamicType = ()> + Clone + Debug + Send + Sync + 'static,
        K::DynamicType: Eq + Hash,
        C: Send + Sync,
        E: std::error::Error + Send + 'static,
        F: Future<Output = Result<Next, E>> + Send,
    {
        let backoff = Arc::new(Backoff::new());
        let failures = backoff.clone();
        let metrics = &Arc::new(self.metrics.controller(&K::kind(&())));
        let requests = queue.map(|object| {
            metrics.queued((object.namespace.clone(), object.name.clone()));
            Ok::<_, Infallible>(ReconcileRequest { obj_ref: object, reason: ReconcileReason::Unknown })
        });
        let failed = move |object: Arc<K>, error: &E, _: Arc<C>| {
            let object = ObjectRef::from_obj(&*object);
            tracing::warn!(%object, %error, "reconciliation failed, will retry");
            Next::requeue(failures.failed(object))
        };
        let config = controller::Config::default().concurrency(self.settings.concurrency);
        let outcomes = controller::applier(
            move |object, context| {
                let key = (object.namespace(), object.name_any());
                let metrics = metrics.clone();
                let reconciliation = reconcile(object, context);
                async move { metrics.measure(key, reconciliation).await }.boxed()
            },
            failed,
            context,
            store,
            requests,
            config,
        );
        outcomes
            .for_each(|outcome| {
                match outcome {
                    Ok((object, _)) => backoff.forget(&object),
                    Err(controller::Error::ObjectNotFound(object)) => {
                        metrics.deleted(&(object.namespace.clone(), object.name.clone()));
                    }
                    Err(controller::Error::ReconcilerFailed(..)) => {}
                    Err(error) => tracing::error!(%error, "reconciliation queue failed"),
                }
                futures::future::ready(())
            })
            .await;
    }
}
