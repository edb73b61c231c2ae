//! The replicas that this node hosts, and their states:
//!
//! - **uninitialized**: without identity or data.
//! - **waiting**: prepared, until it is bootstrapped or receives a snapshot. It never forms or joins a group by itself.
//! - **running**.
//! - **failed**: its data is beyond repair, or its disk has failed. It takes no part until it is replaced, or the node restarts.
//! - **outdated**: a newer version wrote its data. It takes no part, and its files stay as they are.
//! - **stalled**: its disk is full, or it rebuilds a damaged file. It restarts by itself.

pub(crate) mod backup;
mod balance;
mod check;
mod delivery;
pub(crate) mod driver;
pub(crate) mod handle;
mod identity;
pub(crate) mod inbox;
pub(crate) mod notice;
mod planner;
mod readiness;
mod rebuild;
mod recovery;
mod repair;
mod restore;
mod space;
mod start;
mod volume;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, MutexGuard, RwLock};
use synod_proto::admin::v1::StoredReplica;
use synod_protocol::{Protocol, Start};
use synod_replica::{BootstrapConfiguration, ClientId, Replica};
use synod_storage::disk::Disk;
use synod_storage::identity::{Identity, Stage};
use synod_types::space::SET_SEGMENT_BYTES;
use synod_types::{
    Clock as _, Error, ErrorCode, Limits, MemberId, REQUEST_BYTES_MAX, SlotTable, check_label, shortened,
};
use tokio::sync::{Semaphore, watch};
use xxhash_rust::xxh3::xxh3_64;

use crate::clock::{SystemClock, SystemRandom};
use crate::config::{Config, Hosting};
use crate::disk::replica_dir::{LOG_BYTES_MAX, ReplicaDir, ReplicaDirError, restart};
use crate::disk::rounds::Rounds;
use crate::disk::writer::Writer;
use crate::drain::Drain;
use crate::host::backup::Backups;
use crate::host::driver::{Driver, DriverContext, Mail, Services};
use crate::host::handle::{ReplicaHandle, ReplicaStatus, Running, State};
use crate::host::inbox::Inbox;
use crate::host::space::{NodeSpace, Share};
use crate::memory::buffers::Buffers;
use crate::memory::responses::Responses;
use crate::net::peers::{Address, Peers};
use crate::service::{Destination, Forwarder, finisher};
use crate::telemetry::accounts::Accounts;
use crate::telemetry::metrics::Metrics;

/// Upper bound of a log entry's overhead in addition to its largest request.
const ENTRY_OVERHEAD_BYTES: u64 = 64 << 10;

/// The size of the first segment of a log in a set.
const SET_FIRST_SEGMENT_BYTES: u64 = 1 << 20;

/// The replicas of a node.
pub(crate) struct Host {
    config: Config,
    hosting: Hosting,
    partition_addresses: RwLock<Arc<[String]>>,
    space: Arc<NodeSpace>,
    rounds: Arc<Rounds>,
    saving: Arc<Semaphore>,
    pub(crate) receiving: Semaphore,
    disk: Arc<dyn Disk>,
    peers: Arc<Peers>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) drain: Drain,
    pub(crate) gateway_notice: notice::GatewayNotice,
    pub(crate) forwarder: Forwarder,
    /// For the polls for a new leader. They drop a connection after a short wait, so they share none with calls.
    pub(crate) poll_forwarder: Forwarder,
    pub(crate) buffers: Buffers,
    pub(crate) responses: Responses,
    runtime: tokio::runtime::Handle,
    handles: RwLock<Handles>,
    /// Notified when a replica is added or its state changes.
    changed: watch::Sender<()>,
    clients: AtomicU64,
    is_loading: AtomicBool,
    started_with_data: AtomicBool,
    has_been_ready: AtomicBool,
    /// Held while a replica loads a backup, which can take the memory of several partitions.
    restoring: Mutex<()>,
    stored_replicas: OnceLock<Vec<StoredReplica>>,
    planner: planner::Planner,
}

impl Host {
    pub(crate) fn new(
        mut config: Config,
        hosting: Hosting,
        disk: Arc<dyn Disk>,
        peers: Arc<Peers>,
        metrics: Arc<Metrics>,
        runtime: tokio::runtime::Handle,
    ) -> Self {
        let [forwarder, poll_forwarder] = [(); 2].map(|()| Forwarder::new(peers.dialer.clone()));
        let buffers = Buffers::default();
        if hosting.is_in_set {
            config.wal_segment_bytes = config.wal_segment_bytes.min(SET_SEGMENT_BYTES);
        }
        let space = Arc::new(NodeSpace::new(&config, &hosting));
        let snapshots_max = space.snapshots_max();
        let of_replicas = hosting.replicas.as_ref().unwrap_or(&runtime).clone();
        Self {
            rounds: Arc::new(Rounds::new(disk.clone(), &config.data_dir, space.gauge.clone(), of_replicas)),
            partition_addresses: RwLock::new(config.partition_addresses.as_slice().into()),
            config,
            hosting,
            space,
            saving: Arc::new(Semaphore::new(snapshots_max)),
            receiving: Semaphore::new(snapshots_max),
            disk,
            peers,
            metrics,
            drain: Drain::default(),
            gateway_notice: notice::GatewayNotice::default(),
            forwarder,
            poll_forwarder,
            responses: Responses::new(buffers.clone()),
            buffers,
            runtime,
            handles: RwLock::new(BTreeMap::new()),
            changed: watch::Sender::new(()),
            clients: AtomicU64::new(1),
            is_loading: AtomicBool::new(true),
            started_with_data: AtomicBool::new(false),
            has_been_ready: AtomicBool::new(false),
            restoring: Mutex::default(),
            stored_replicas: OnceLock::new(),
            planner: planner::Planner::default(),
        }
    }

    /// The configuration of the node.
    pub(crate) const fn config(&self) -> &Config {
        &self.config
    }

    pub(crate) const fn hosting(&self) -> &Hosting {
        &self.hosting
    }

    /// The current value of [`Config::partition_addresses`].
    pub(crate) fn partition_addresses(&self) -> Arc<[String]> {
        self.partition_addresses.read().clone()
    }

    pub(crate) fn set_partition_addresses(&self, addresses: Vec<String>) {
        *self.partition_addresses.write() = addresses.into();
    }

    pub(crate) const fn runtime(&self) -> &tokio::runtime::Handle {
        &self.runtime
    }

    pub(crate) fn dialer(&self) -> crate::net::dialer::Dialer {
        self.peers.dialer.clone()
    }

    /// A client ID that was never used before.
    pub(crate) fn next_client(&self) -> ClientId {
        self.clients.fetch_add(1, Ordering::Relaxed)
    }

    /// Receives a notification when a replica is added or its state changes.
    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// All replicas, ordered by group and partition.
    pub(crate) fn handles(&self) -> Vec<Arc<ReplicaHandle>> {
        self.handles.read().values().cloned().collect()
    }

    /// The directory of all replicas. The data directory can contain other files.
    fn replicas_dir(&self) -> PathBuf {
        self.config.data_dir.join(crate::disk::data_dir::REPLICAS)
    }

    /// The handle of a replica. The first call opens the replica's directory and starts the replica if it has data.
    pub(crate) fn handle(self: &Arc<Self>, group: &str, partition: u32) -> Result<Arc<ReplicaHandle>, Error> {
        let key = (Cow::Owned(group.to_owned()), partition);
        let mut handles = self.handles.write();
        if let Some(handle) = handles.get(&key) {
            return Ok(handle.clone());
        }
        let handle = self.open_handle(group, partition)?;
        handles.insert(key, handle.clone());
        Ok(handle)
    }

    /// Must be called only once for each replica.
    fn open_handle(self: &Arc<Self>, group: &str, partition: u32) -> Result<Arc<ReplicaHandle>, Error> {
        let (namespace, name) = group.split_once('/').ok_or_else(|| {
            Error::new(ErrorCode::Invalid, "the group must have the form \"namespace/name\"")
        })?;
        check_label("namespace", namespace)?;
        check_label("group", name)?;
        self.drain.admit_stream()?;
        let dir = self.replicas_dir().join(namespace).join(name).join(partition.to_string());
        let (segment_bytes, features) = (self.config.wal_segment_bytes, self.config.replica.features);
        let dir = ReplicaDir::new(self.disk.clone(), dir, segment_bytes, features)
            .with_file_thresholds(self.config.file_thresholds)
            .with_first_segment(if self.hosting.is_in_set { SET_FIRST_SEGMENT_BYTES } else { segment_bytes });
        let handle =
            Arc::new(ReplicaHandle::new(group.to_owned(), partition, Arc::new(dir), self.changed.clone()));
        self.check_protocol(&handle)?;
        self.open(&handle);
        Ok(handle)
    }

    fn open(self: &Arc<Self>, handle: &Arc<ReplicaHandle>) {
        let identity = self.identity_of(handle);
        let member = identity.iter().flatten().map(|identity| identity.member).next();
        let opened = self.check_versions(handle).and(identity).and_then(|identity| {
            let Some(identity) = identity else { return Ok(()) };
            self.check_protocol_file(handle.dir().path())?;
            let identity = handle.dir().claim(identity, &self.config.name)?;
            self.rounds.replay(handle.dir().log_dir()).map_err(ReplicaDirError::from)?;
            if identity.stage == Stage::Waiting {
                handle.set(State::Waiting(identity));
                return Ok(());
            }
            self.start(handle, &handle.dir().finish_recovery(&identity, &mut SystemRandom)?)
        });
        if let Err(error) = opened {
            tracing::error!(replica = handle.name(), %error, "cannot start replica");
            handle.set(State::Failed(member, error));
        }
    }

    /// Starts a replica that holds data.
    pub(crate) fn start(
        self: &Arc<Self>,
        handle: &Arc<ReplicaHandle>,
        identity: &Identity,
    ) -> Result<(), Error> {
        let (opened, replayed) = restart(handle.dir(), identity, LOG_BYTES_MAX)?;
        self.check_limits(&opened.machine.configuration().limits)?;
        let slots = opened.machine.configuration().placement.slots.clone();
        let now = SystemClock.now();
        let protocol = self.start_protocol(identity.member, opened.start)?;
        let mut replica = Replica::new(
            now,
            identity.member,
            self.config.replica.clone(),
            protocol,
            opened.machine,
            opened.snapshot,
            opened.snapshot_bytes,
        );
        replica.continue_after(replayed);
        let metrics = Arc::new(self.metrics.replica(handle.group(), handle.partition()));
        metrics.started();
        let inbox = Arc::new(Inbox::default());
        let context = DriverContext {
            name: handle.name(),
            group: group_hash(handle.group()),
            partition: handle.partition(),
            dir: handle.dir().clone(),
            peers: self.peers.clone(),
            metrics: metrics.clone(),
            runtime: self.runtime.clone(),
            saving: self.saving.clone(),
            audit: self.config.audit,
            buffers: self.buffers.clone(),
            finisher: finisher(self, handle.group(), handle.partition(), &self.runtime),
        };
        let no_thread = |error: std::io::Error| {
            Error::new(ErrorCode::ResourceExhausted, format!("cannot start a thread: {error}"))
        };
        let writer = Writer::start(&handle.name(), opened.wal, self.rounds.clone(), inbox.clone(), metrics)
            .map_err(no_thread)?;
        let backup_metrics = || self.metrics.backups.of(handle.group(), handle.partition());
        let backup = self.config.backup.clone().map(|mut settings| {
            settings.replica_dir = Some(handle.dir().path().to_owned());
            (settings, backup_metrics())
        });
        let backups = Backups::start(backup, &mut replica, inbox.clone())?;
        let health = self.metrics.health.of(handle.group(), handle.partition());
        let key = (handle.group().to_owned(), handle.partition());
        let accounts = Accounts::new(self.metrics.ledger.clone(), key, SystemClock.now());
        let share = Share::new(&self.space);
        let runtime = self.hosting.replicas.as_ref().unwrap_or(&self.runtime);
        let services = Services { backups, health, accounts, share };
        let driver = Driver::start(inbox, replica, writer, services, context, runtime);
        handle.set(State::Running(Arc::new(Running::new(identity.member, slots, driver))));
        tracing::info!(replica = handle.name(), member = %identity.member, "replica started");
        Ok(())
    }

    fn start_protocol(&self, member: MemberId, start: Start) -> Result<Box<dyn Protocol>, Error> {
        let (now, options) = (SystemClock.now(), self.config.raft.clone());
        let started = self.config.protocol.start(now, member, options, start);
        started.map_err(|error| Error::new(ErrorCode::Corrupt, error.to_string()))
    }

    /// The running replica of a partition on this node. `group` is "namespace/name" or "name". It can be empty if the
    /// node hosts only one group.
    pub(crate) fn running(&self, group: &str, partition: u32) -> Result<Arc<Running>, Error> {
        let status_in = |group: &str| {
            let handles = self.handles.read();
            handles.get(&(Cow::Borrowed(group), partition)).map(|handle| handle.status())
        };
        // Most callers have the full name. To resolve a name takes a pass over all replicas.
        let status = match status_in(group) {
            Some(status) => status,
            None => {
                let group = self.resolve(group)?;
                status_in(&group).ok_or_else(|| {
                    let message = format!(
                        "partition {partition} of group \"{group}\" is not hosted on this node: connect to a node that hosts it"
                    );
                    Error::new(ErrorCode::WrongPartition, message)
                })?
            }
        };
        match status {
            ReplicaStatus::Running(running) => Ok(running),
            ReplicaStatus::Uninitialized | ReplicaStatus::Waiting(_) => Err(Error::new(
                ErrorCode::Unavailable,
                "the replica on this node has no data yet: try another node",
            )),
            ReplicaStatus::Failed(_, error) => Err(Error::new(
                ErrorCode::Unavailable,
                "the replica on this node has failed: try another node",
            )
            .context(error)),
        }
    }

    /// The assignment of keys to the partitions of a group. `group` is a full name.
    ///
    /// # Errors
    /// [`ErrorCode::Unavailable`] if no replica of the group is running on this node.
    pub(crate) fn placement(&self, group: &str) -> Result<SlotTable, Error> {
        let handles = self.handles.read();
        let of_group = handles.range((Cow::Borrowed(group), 0)..=(Cow::Borrowed(group), u32::MAX));
        let mut placements = of_group.filter_map(|(_, handle)| match handle.status() {
            ReplicaStatus::Running(running) => Some(running.slots.clone()),
            _ => None,
        });
        placements.next().ok_or_else(|| {
            let message =
                format!("no replica of group \"{group}\" is running on this node: try another node");
            Error::new(ErrorCode::Unavailable, message)
        })
    }

    /// As [`Host::resolve`]. A node without any replica has lost its disk or is new, so a client must try another one.
    pub(crate) fn resolve_for_client(&self, group: &str) -> Result<String, Error> {
        self.resolve(group).map_err(|error| {
            if !self.handles().is_empty() {
                return error;
            }
            Error::new(ErrorCode::Unavailable, "this node has no data yet: try another node")
        })
    }

    /// The full name of a group that this node hosts.
    pub(crate) fn resolve(&self, group: &str) -> Result<String, Error> {
        let handles = self.handles.read();
        let fits = |name: &&str| {
            group.is_empty() || *name == group || name.split_once('/').is_some_and(|(_, name)| name == group)
        };
        let mut found: Vec<_> = handles.keys().map(|(name, _)| &**name).filter(fits).collect();
        found.dedup();
        match found.as_slice() {
            [one] => Ok((*one).to_owned()),
            [] => {
                let message = format!("group \"{}\" is not hosted on this node", shortened(group));
                Err(Error::new(ErrorCode::NotFound, message))
            }
            _ => {
                let all = found.join(", ");
                Err(Error::new(ErrorCode::Invalid, format!("the group is ambiguous: use one of {all}")))
            }
        }
    }

    /// Gives an uninitialized replica an identity. Returns the replica's member ID and whether it has data.
    pub(crate) fn prepare(self: &Arc<Self>, group: &str, partition: u32) -> Result<(MemberId, bool), Error> {
        let handle = self.handle(group, partition)?;
        let _lifecycle = self.lock_lifecycle(&handle)?;
        match handle.status() {
            ReplicaStatus::Running(running) => Ok((running.member, true)),
            ReplicaStatus::Waiting(member) => Ok((member, false)),
            ReplicaStatus::Failed(_, error) if error.code() == ErrorCode::NotSupported => Err(error),
            ReplicaStatus::Failed(_, error) => Err(error.context("the replica has failed")),
            ReplicaStatus::Uninitialized => {
                self.record_protocol(handle.dir().path())?;
                let prepared = handle
                    .dir()
                    .prepare(&self.config.name, group, partition, &mut SystemRandom)
                    .map_err(Error::from)?;
                let member = prepared.member;
                handle.set(State::Waiting(prepared));
                tracing::info!(replica = handle.name(), %member, "replica prepared");
                Ok((member, false))
            }
        }
    }

    /// Deletes the data of a removed member, or sets it aside if it is damaged. The replica is uninitialized afterwards.
    pub(crate) fn discard(
        self: &Arc<Self>,
        group: &str,
        partition: u32,
        member: MemberId,
    ) -> Result<(), Error> {
        let handle = self.handle(group, partition)?;
        let _lifecycle = self.lock_lifecycle(&handle)?;
        let status = handle.status();
        let is_damaged =
            matches!(&status, ReplicaStatus::Failed(_, error) if error.code() == ErrorCode::Corrupt);
        if let ReplicaStatus::Running(running) = &status
            && let Some(leader) = running.summary().borrow().leader()
        {
            let address = leader.client_address.clone();
            self.forwarder.note_leader(Destination {
                address,
                group: group.into(),
                partition,
                sender: Default::default(),
            });
        }
        let here = match status {
            ReplicaStatus::Uninitialized => return Ok(()),
            ReplicaStatus::Failed(_, error) if error.code() == ErrorCode::NotSupported => return Err(error),
            ReplicaStatus::Running(running) => Some(running.member),
            ReplicaStatus::Waiting(member) | ReplicaStatus::Failed(Some(member), _) => Some(member),
            ReplicaStatus::Failed(None, _) => is_damaged.then_some(MemberId(0)),
        };
        if here != Some(member) {
            let message = match here {
                Some(here) => format!("the replica on this node is member {here}, not {member}"),
                None => "the member ID of the replica on this node is unknown".to_owned(),
            };
            return Err(Error::new(ErrorCode::Conflict, message));
        }
        handle.stop();
        if is_damaged { self.set_aside(&handle) } else { handle.dir().discard() }?;
        self.space.gauge.measure();
        handle.set(State::Uninitialized);
        self.buffers.set_state_bytes(&handle.name(), 0);
        self.metrics.forget(group, partition);
        tracing::info!(replica = handle.name(), %member, "replica discarded");
        Ok(())
    }

    /// Checks that the largest request fits into a frame, and the largest log entry into a segment. An entry that does not
    /// fit would stop every replica.
    pub(crate) fn check_limits(&self, limits: &Limits) -> Result<(), Error> {
        let request_bytes = limits.request_bytes;
        if request_bytes > REQUEST_BYTES_MAX {
            let message = format!("request_bytes is {request_bytes}: use at most {REQUEST_BYTES_MAX}");
            return Err(Error::new(ErrorCode::Invalid, message));
        }
        let batch_bytes = self.config.replica.batch_bytes_max as u64;
        let needed = batch_bytes.max(limits.request_bytes).saturating_add(ENTRY_OVERHEAD_BYTES);
        let segment_bytes = self.config.wal_segment_bytes;
        if needed <= segment_bytes {
            return Ok(());
        }
        let message = format!(
            "log segments have {segment_bytes} bytes, but requests of this partition need {needed}: start the node with larger segments"
        );
        Err(Error::new(ErrorCode::Invalid, message))
    }

    /// Bootstraps a partition on a waiting replica.
    pub(crate) fn bootstrap(
        self: &Arc<Self>,
        bootstrap_configuration: &BootstrapConfiguration,
    ) -> Result<(), Error> {
        let configuration = &bootstrap_configuration.configuration;
        self.check_limits(&configuration.limits)?;
        let handle = self.handle(&configuration.group, configuration.placement.partition.get())?;
        let _lifecycle = self.lock_lifecycle(&handle)?;
        let Some(identity) = Self::initial_member(&handle, bootstrap_configuration)? else { return Ok(()) };
        handle.dir().bootstrap(&identity, bootstrap_configuration, &mut SystemRandom).map_err(Error::from)?;
        self.start(&handle, &identity)
    }

    /// The identity of a waiting replica that is an initial member. `None` if it is one and runs already.
    fn initial_member(
        handle: &ReplicaHandle,
        bootstrap_configuration: &BootstrapConfiguration,
    ) -> Result<Option<Identity>, Error> {
        let is_listed =
            |id: MemberId| bootstrap_configuration.members.iter().any(|member| member.id == id.get());
        // Member IDs are unique. A listed member that has data received it from another member or in an earlier call.
        if let ReplicaStatus::Running(running) = handle.status()
            && is_listed(running.member)
        {
            return Ok(None);
        }
        let identity = handle.waiting()?;
        if !is_listed(identity.member) {
            let message =
                format!("the replica on this node is member {}, which is not in the list", identity.member);
            return Err(Error::new(ErrorCode::Conflict, message));
        }
        Ok(Some(identity))
    }

    /// Notifies all replicas that a node seems to be down.
    pub(crate) fn peer_lost(&self, address: &Address) {
        for handle in self.handles() {
            if let ReplicaStatus::Running(running) = handle.status() {
                running.send(Mail::PeerLost(address.clone()));
            }
        }
    }

    /// Locks the identity of a replica: to be held while it is created, replaced or deleted.
    ///
    /// # Errors
    /// [`ErrorCode::Unavailable`] during the last phase of a shutdown: identities no longer change.
    pub(crate) fn lock_lifecycle<'a>(&self, handle: &'a ReplicaHandle) -> Result<MutexGuard<'a, ()>, Error> {
        let guard = handle.lifecycle.lock();
        self.drain.admit_stream()?;
        Ok(guard)
    }

    /// Stops all replicas permanently, after they have finished their queues and writes. Their handles keep the member
    /// IDs, so that a stopped replica never looks uninitialized and no second replica opens a log that is still in use.
    pub(crate) fn stop(&self) {
        self.drain.close();
        for handle in self.handles() {
            let _lifecycle = handle.lifecycle.lock();
            handle.stop();
            handle.retire();
        }
    }
}

/// The replicas by group and partition. With a `Cow`, a search can borrow the name.
type Handles = BTreeMap<(Cow<'static, str>, u32), Arc<ReplicaHandle>>;

/// The hash of a group's name that identifies the group in peer messages.
pub(crate) fn group_hash(group: &str) -> u64 {
    xxh3_64(group.as_bytes())
}
