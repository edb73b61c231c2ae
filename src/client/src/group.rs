//! A group: its topology, and the handles of its primitives.

use std::collections::HashSet;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::BoxStream;
use synod_types::{Application, ErrorCode, Monotonic, PartitionId, PrimitiveId};
use tokio::sync::watch;

use crate::connection::backoff::Backoff;
use crate::connection::grants::Grants;
use crate::connection::lanes::{Lane, Partitions};
use crate::connection::pool::Connections;
use crate::connection::resolver::{Resolver, Topology};
use crate::connection::runtime::Runtime;
use crate::error::{Error, Result};
use crate::handle::propagation::Propagator;
use crate::handle::spans::TraceIdOf;
use crate::health::Health;
use crate::ownership::latest_owners::LatestOwners;
use crate::partition::pipeline::Settings;
use crate::partition::{LastLeader, LinkContext, Partition, StreamIdentity};
use crate::{clock, lock};

/// First and maximum delay between requests to a controller that does not respond.
const RETRY: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(2));

/// How long a client that closes waits for its workers and cleanups.
const CLEANUP_WAIT: Duration = Duration::from_secs(3);

/// A handle of a partition group, for the primitives of one application. Clones are cheap and share connections and
/// sessions.
///
/// Methods such as [`Group::map`] return a handle without any I/O. The first write creates a primitive. Reads create
/// nothing, and treat a missing primitive as an empty one. To require that it exists, call `existing()` on its handle.
///
/// A name identifies one primitive per application: a map and a counter cannot have the same name. Names are 1 to 255
/// bytes of UTF-8 without control characters.
#[derive(Clone, Debug)]
pub struct Group {
    shared: Arc<Shared>,
    application: Arc<Application>,
    lane: Lane,
}

/// State that all handles of a group in one client share.
#[derive(Debug)]
pub(crate) struct Shared {
    name: String,
    topology: watch::Receiver<Arc<Topology>>,
    /// Set while the resolver reports another number of partitions. Every request fails with it.
    outdated: watch::Receiver<Option<Error>>,
    data: Partitions,
    /// Used by the first lock or candidacy.
    ownership: OnceLock<Partitions>,
    /// For each partition, the greatest command index seen in a response or event.
    seen: Vec<Arc<AtomicU64>>,
    /// Primitives that are known to exist on their name partition.
    known: Mutex<HashSet<PrimitiveId>>,
    settings: Settings,
    request_timeout: Duration,
    grants: Grants,
    latest_owners: LatestOwners,
    connectivity: Health,
    /// Each cleanup in progress has a receiver.
    cleanups: watch::Sender<()>,
    /// Whether the client closes. Each running worker has a receiver.
    closing: watch::Sender<bool>,
    propagator: Option<Propagator>,
    trace_id_of: Option<TraceIdOf>,
    /// Keeps the embedded node running while the group is in use.
    #[cfg(any(test, feature = "embedded"))]
    _embedded: Option<Arc<crate::embedded::Embedded>>,
}

/// What a group takes over from its client.
#[derive(Clone, Debug)]
pub(crate) struct Environment {
    pub(crate) settings: Settings,
    pub(crate) request_timeout: Duration,
    pub(crate) connections: Arc<Connections>,
    pub(crate) trace_id_of: Option<TraceIdOf>,
    pub(crate) propagator: Option<Propagator>,
    /// Runs the calls of the resolver, if the runtime of the connections does not.
    pub(crate) resolver_runtime: Option<Runtime>,
    #[cfg(any(test, feature = "embedded"))]
    pub(crate) embedded: Option<Arc<crate::embedded::Embedded>>,
}

impl Shared {
    /// Finds a group, then follows its topology while the group is in use.
    pub(crate) async fn resolve(
        resolver: Arc<dyn Resolver>,
        namespace: &str,
        name: Option<&str>,
        environment: Environment,
    ) -> Result<Arc<Self>> {
        let (first, changes) =
            resolve_with_retry(&*resolver, namespace, name, environment.request_timeout).await?;
        let first = Arc::new(first);
        let (sender, topology) = watch::channel(first.clone());
        let runtime = environment.resolver_runtime.as_ref().unwrap_or(environment.connections.runtime());
        let (namespace, name) = (first.namespace.clone(), first.name.clone());
        let grants = Grants::start(runtime, resolver.clone(), namespace, name);
        let (outdate, outdated) = watch::channel(None);
        runtime.spawn(follow_topology(resolver, changes, sender, outdate));
        Ok(Arc::new(Self {
            name: first.full_name(),
            topology,
            outdated,
            data: Partitions::new(environment.connections, first.partitions.len()),
            ownership: OnceLock::new(),
            seen: first.partitions.iter().map(|_| Arc::default()).collect(),
            known: Mutex::default(),
            settings: environment.settings,
            request_timeout: environment.request_timeout,
            grants,
            latest_owners: LatestOwners::default(),
            connectivity: Health::default(),
            cleanups: watch::Sender::new(()),
            closing: watch::Sender::new(false),
            propagator: environment.propagator,
            trace_id_of: environment.trace_id_of,
            #[cfg(any(test, feature = "embedded"))]
            _embedded: environment.embedded,
        }))
    }

    /// The name without the namespace.
    pub(crate) fn short_name(&self) -> String {
        self.topology.borrow().name.clone()
    }

    /// The connections for locks and candidacies.
    fn ownership(&self) -> Result<&Partitions> {
        if let Some(partitions) = self.ownership.get() {
            return Ok(partitions);
        }
        let connections = Arc::new(Connections::new(Runtime::background()?));
        Ok(self.ownership.get_or_init(|| Partitions::new(connections, self.seen.len())))
    }

    /// Closes the partitions of a lane that were opened.
    pub(crate) async fn close(&self, lane: Lane) {
        self.closing.send_replace(true);
        if lane == Lane::Data && self.closing.receiver_count() + self.cleanups.receiver_count() > 0 {
            let finished = async {
                self.closing.closed().await;
                self.cleanups.closed().await;
            };
            let _ = tokio::time::timeout(CLEANUP_WAIT, finished).await;
        }
        let partitions = match lane {
            Lane::Data => Some(&self.data),
            Lane::Ownership => self.ownership.get(),
        };
        let opened = partitions.into_iter().flat_map(|partitions| &partitions.opened);
        let opened = opened.filter_map(OnceLock::get);
        futures::future::join_all(opened.map(|partition| partition.close())).await;
    }
}

impl Group {
    pub(crate) fn new(shared: Arc<Shared>, application: Application) -> Self {
        shared.grants.request(&application);
        Self { shared, application: Arc::new(application), lane: Lane::Data }
    }

    /// The full name, `namespace/name`.
    pub fn name(&self) -> &str {
        &self.shared.name
    }

    /// The application of the primitives.
    pub fn application(&self) -> &str {
        self.application.as_str()
    }

    /// The same group, for the primitives of another application.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`] if the name is not 1 to 255 bytes of UTF-8 without control characters.
    pub fn with_application(&self, application: &str) -> Result<Self> {
        let application = Application::new(application)?;
        Ok(Self::new(self.shared.clone(), application))
    }

    /// The same group, over the connections of this lane.
    pub(crate) fn with_lane(&self, lane: Lane) -> Self {
        Self { lane, ..self.clone() }
    }

    fn partitions(&self) -> Result<&Partitions> {
        match self.lane {
            Lane::Data => Ok(&self.shared.data),
            Lane::Ownership => self.shared.ownership(),
        }
    }

    /// The runtime of the connections.
    ///
    /// # Errors
    /// As [`Runtime::background`].
    pub(crate) fn runtime(&self) -> Result<&Runtime> {
        Ok(self.partitions()?.connections.runtime())
    }

    /// The connection to a node.
    pub(crate) fn channel(&self, address: &str) -> Result<tonic::transport::Channel> {
        self.partitions()?.connections.to(address, &self.topology().trust)
    }

    /// The last known topology: partitions, replicas and leaders.
    pub fn topology(&self) -> Arc<Topology> {
        self.shared.topology.borrow().clone()
    }

    /// Receives each change of the topology.
    pub fn topology_changes(&self) -> watch::Receiver<Arc<Topology>> {
        self.shared.topology.clone()
    }

    /// Whether the client reaches the leaders of all partitions that it has used. After a failure, it looks for them even if the
    /// program sends no request. Watches deliver nothing from a partition that the client does not reach.
    pub fn is_connected(&self) -> bool {
        self.shared.connectivity.is_good()
    }

    /// Receives each change of [`Group::is_connected`].
    pub fn connection_changes(&self) -> watch::Receiver<bool> {
        self.shared.connectivity.changes()
    }

    pub(crate) fn is_traced(&self) -> bool {
        self.shared.trace_id_of.is_some()
    }

    /// Runs a cleanup in the background, where the program cannot cancel it. It must have a time limit.
    pub(crate) fn clean_up(&self, cleanup: impl Future<Output = ()> + Send + 'static) {
        let in_progress = self.shared.cleanups.subscribe();
        self.shared.data.connections.runtime().spawn(async move {
            cleanup.await;
            drop(in_progress);
        });
    }

    /// Waits until no cleanup is in progress.
    pub(crate) async fn finish_cleanups(&self) {
        self.shared.cleanups.closed().await;
    }

    /// Receives `true` when the client begins to close. It then waits a few seconds for the receiver to be dropped.
    pub(crate) fn closing(&self) -> watch::Receiver<bool> {
        self.shared.closing.subscribe()
    }

    pub(crate) fn is_closing(&self) -> bool {
        *self.shared.closing.borrow()
    }

    pub(crate) fn propagator(&self) -> Option<Propagator> {
        self.shared.propagator
    }

    /// Acquires several locks, all or none. Awaiting the result waits until all are granted.
    ///
    /// All clients acquire locks in the same order, so callers of this method never wait for each other forever. At most
    /// [`LOCKS_MAX`](lock::LOCKS_MAX) different names.
    ///
    /// ```
    /// # async fn example(group: synod_client::Group) -> synod_client::Result<()> {
    /// let guards = group.lock_all(["accounts/alice", "accounts/bob"]).await?;
    /// // Both accounts belong to this client here.
    /// guards.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn lock_all(&self, names: impl IntoIterator<Item = impl Into<String>>) -> lock::AcquireAll {
        lock::AcquireAll::new(names.into_iter().map(|name| self.lock(name).acquire()))
    }

    /// Waits until the client has its permissions for the application.
    ///
    /// # Errors
    /// [`ErrorCode::Forbidden`] if it has none.
    pub(crate) async fn authorized(&self, deadline: Monotonic) -> Result<()> {
        self.shared.grants.ready(&self.application, deadline).await
    }

    pub(crate) fn grants(&self) -> &Grants {
        &self.shared.grants
    }

    pub(crate) fn latest_owners(&self) -> &LatestOwners {
        &self.shared.latest_owners
    }

    pub(crate) fn request_timeout(&self) -> Duration {
        self.shared.request_timeout
    }

    /// The partition of a key.
    pub(crate) fn partition_of(&self, key: &[u8]) -> PartitionId {
        self.shared.topology.borrow().slots.partition_of(key)
    }

    /// The IDs of all partitions.
    pub(crate) fn partition_ids(&self) -> impl Iterator<Item = PartitionId> + use<> {
        let count = u32::try_from(self.shared.seen.len()).unwrap_or(u32::MAX);
        (0..count).map(PartitionId)
    }

    /// A partition. Its streams are opened on first use.
    ///
    /// # Errors
    /// [`ErrorCode::WrongPartition`] if the partition does not exist, because the slot table contradicts the topology.
    /// [`ErrorCode::Invalid`] if the number of partitions has changed.
    pub(crate) fn partition(&self, id: PartitionId) -> Result<Arc<Partition>> {
        self.shared.outdated.borrow().clone().map_or(Ok(()), Err)?;
        let index = usize::try_from(id.get()).unwrap_or(usize::MAX);
        let Partitions { connections, opened } = self.partitions()?;
        let (slot, seen) = opened.get(index).zip(self.shared.seen.get(index)).ok_or_else(|| {
            Error::new(ErrorCode::WrongPartition, format!("group \"{}\" has no partition {id}", self.name()))
        })?;
        let partition = slot.get_or_init(|| {
            let Shared { name, topology, outdated, settings, grants, .. } = &*self.shared;
            let client = settings.client_name.clone();
            let context = LinkContext {
                identity: StreamIdentity {
                    group: name.clone(),
                    partition: id,
                    partitions: opened.len(),
                    client,
                },
                outdated: outdated.clone(),
                connections: connections.clone(),
                topology: topology.clone(),
                grants: grants.clone(),
                seen: seen.clone(),
                leader: LastLeader::default(),
                connectivity: self.shared.connectivity.clone(),
                trace_id_of: self.shared.trace_id_of,
            };
            let settings = match self.lane {
                Lane::Data => settings.clone(),
                // Its frames are small, and a lease cannot wait.
                Lane::Ownership => settings.with_fixed_stall_timeout(settings.stall_timeout),
            };
            Arc::new(Partition::new(settings, context))
        });
        Ok(partition.clone())
    }

    /// Whether a primitive is known to exist on its name partition.
    pub(crate) fn is_known(&self, primitive: PrimitiveId) -> bool {
        self.shared.known.lock().unwrap_or_else(PoisonError::into_inner).contains(&primitive)
    }

    /// Records whether a primitive exists on its name partition.
    pub(crate) fn set_known(&self, primitive: PrimitiveId, exists: bool) {
        let mut known = self.shared.known.lock().unwrap_or_else(PoisonError::into_inner);
        if exists {
            known.insert(primitive);
        } else {
            known.remove(&primitive);
        }
    }
}

type Changes = BoxStream<'static, Result<Topology>>;

/// Retries until the resolver returns the group or the timeout expires.
async fn resolve_with_retry(
    resolver: &dyn Resolver,
    namespace: &str,
    name: Option<&str>,
    timeout: Duration,
) -> Result<(Topology, Changes)> {
    let deadline = clock::now() + timeout;
    let mut backoff = Backoff::new(RETRY.0, RETRY.1, clock::random());
    loop {
        let mut changes = resolver.watch(namespace, name);
        let left = deadline.since(clock::now());
        let error = match tokio::time::timeout(left, changes.next()).await {
            Ok(Some(Ok(topology))) => return Ok((topology, changes)),
            Ok(Some(Err(error))) => error,
            Ok(None) => Error::new(ErrorCode::Unavailable, "the resolver returned no group"),
            Err(_) => Error::new(ErrorCode::Timeout, "no response from the controller"),
        };
        let wait = backoff.next();
        if !error.is_transient() || clock::now() + wait >= deadline {
            return Err(error.context("cannot find the group"));
        }
        tokio::time::sleep(wait).await;
    }
}

/// Applies topology changes until the group is no longer used.
async fn follow_topology(
    resolver: Arc<dyn Resolver>,
    mut changes: Changes,
    sender: watch::Sender<Arc<Topology>>,
    outdate: watch::Sender<Option<Error>>,
) {
    let mut backoff = Backoff::new(RETRY.0, RETRY.1, clock::random());
    loop {
        let change = tokio::select! {
            change = changes.next() => change,
            () = sender.closed() => return,
        };
        match change {
            Some(Ok(topology)) => {
                backoff.reset();
                update(&sender, &outdate, topology);
            }
            Some(Err(_)) | None => {
                tokio::select! {
                    () = tokio::time::sleep(backoff.next()) => {}
                    () = sender.closed() => return,
                }
                let known = sender.borrow().clone();
                changes = resolver.watch(&known.namespace, Some(&known.name));
            }
        }
    }
}

/// A client cannot follow another number of partitions: its sessions, cursors and watches are those of the previous group.
fn update(sender: &watch::Sender<Arc<Topology>>, outdate: &watch::Sender<Option<Error>>, topology: Topology) {
    let (known, found) = (sender.borrow().partitions.len(), topology.partitions.len());
    outdate
        .send_replace((known != found).then(|| Error::other_partitions(&topology.full_name(), known, found)));
    if known != found {
        return;
    }
    sender.send_if_modified(|known| {
        let is_changed = **known != topology;
        if is_changed {
            *known = Arc::new(topology);
        }
        is_changed
    });
}
