//! The task that owns one replica's core: processes its queue, runs the core and carries out the effects.

mod effects;
mod event_loop;
mod inputs;
mod mail;
mod measure;
mod summary;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use synod_primitives::UnfinishedTransaction;
use synod_replica::{ClientId, Input, Replica};
use synod_types::space::Space;
use synod_types::{Clock as _, Error, LogIndex, MemberId, Monotonic, StatePressure};
use tokio::sync::{Semaphore, mpsc, oneshot, watch};

use self::event_loop::EventLoop;
pub(crate) use self::mail::{Mail, Sender};
pub(crate) use self::summary::{Summary, with_current_role};
use crate::clock::SystemClock;
use crate::disk::replica_dir::ReplicaDir;
use crate::disk::writer::Writer;
use crate::host::backup::Backups;
use crate::host::inbox::Inbox;
use crate::host::space::Share;
use crate::memory::buffers::Buffers;
use crate::memory::outbox::Outbox;
use crate::net::peers::{Address, Peers};
use crate::service::scans;
use crate::telemetry::accounts::{Accounts, Origin};
use crate::telemetry::audit::{Audit, AuditLevel};
use crate::telemetry::health::Health;
use crate::telemetry::metrics::ReplicaMetrics;
use crate::telemetry::slow_requests::SlowRequests;

/// Everything that a driver works with.
pub(crate) struct DriverContext {
    pub(crate) name: String,
    /// The hash of the group's name that identifies the group in peer messages.
    pub(crate) group: u64,
    pub(crate) partition: u32,
    pub(crate) dir: Arc<ReplicaDir>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) metrics: Arc<ReplicaMetrics>,
    pub(crate) runtime: tokio::runtime::Handle,
    /// Limits the snapshots that the node saves at a time.
    pub(crate) saving: Arc<Semaphore>,
    pub(crate) audit: AuditLevel,
    pub(crate) buffers: Buffers,
    /// Ends transactions over several partitions.
    pub(crate) finisher: mpsc::Sender<UnfinishedTransaction>,
}

/// The parts of the node that each step of a replica updates.
pub(crate) struct Services {
    pub(crate) backups: Backups,
    pub(crate) health: Health,
    pub(crate) accounts: Accounts,
    pub(crate) share: Share,
}

/// The task and its queue.
pub(crate) struct Driver {
    pub(crate) inbox: Arc<Inbox<Mail>>,
    pub(crate) summary: watch::Receiver<Summary>,
    pub(crate) buffers: Buffers,
    due: Arc<AtomicU64>,
    is_executing: Arc<AtomicBool>,
    worker: Arc<Mutex<Option<Box<Worker>>>>,
}

impl Driver {
    /// Starts the task. `writer` writes the log of the replica.
    pub(crate) fn start(
        inbox: Arc<Inbox<Mail>>,
        replica: Replica,
        writer: Writer,
        services: Services,
        context: DriverContext,
        runtime: &tokio::runtime::Handle,
    ) -> Self {
        let Services { backups, health, accounts, share } = services;
        let (summary, receiver) = watch::channel(Summary::at_start(&replica));
        let due = Arc::new(AtomicU64::new(u64::MAX));
        let metrics = context.metrics.clone();
        let buffers = context.buffers.clone();
        let is_executing = Arc::new(AtomicBool::new(false));
        let worker = Worker {
            is_executing: is_executing.clone(),
            replica,
            writer,
            backups,
            health,
            accounts,
            share,
            requests: 0,
            slow: SlowRequests::default(),
            has_failed: false,
            last_leader: None,
            leader_heard_at: Monotonic::default(),
            inbox: inbox.clone(),
            audit: Audit::new(context.audit),
            context: Arc::new(context),
            clients: BTreeMap::new(),
            scan_turns: scans::Turns::default(),
            addresses: BTreeMap::new(),
            unknown_senders: BTreeMap::new(),
            admin: BTreeMap::new(),
            last_admin: 0,
            summary: summary.clone(),
            unapplied: VecDeque::new(),
            epoch_read_at: None,
            next_count: Monotonic::default(),
            state_pressure: StatePressure::default(),
        };
        let worker = Arc::new(Mutex::new(Some(Box::new(worker))));
        let event_loop =
            EventLoop { inbox: inbox.clone(), worker: worker.clone(), due: due.clone(), metrics, summary };
        runtime.spawn(event_loop.run());
        Self { inbox, summary: receiver, buffers, due, is_executing, worker }
    }

    /// How long the task has been late with its next step.
    pub(crate) fn overdue(&self) -> Duration {
        SystemClock.now().since(Monotonic::from_nanos(self.due.load(Ordering::Relaxed)))
    }

    /// Whether the task is applying entries or serving reads.
    pub(crate) fn is_executing(&self) -> bool {
        self.is_executing.load(Ordering::Relaxed)
    }

    /// Stops the task after its current step, and the writer after its queued writes. Blocks until both have ended.
    pub(crate) fn stop(&self) {
        self.inbox.abandon();
        let worker = self.worker.lock().take();
        // Outside the lock: the runtime must not wait for the disk.
        drop(worker);
        self.due.store(u64::MAX, Ordering::Relaxed);
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.stop();
    }
}

/// A replica, and what the node knows about its clients, its peers and its requests.
struct Worker {
    replica: Replica,
    writer: Writer,
    backups: Backups,
    health: Health,
    accounts: Accounts,
    /// This replica's part of the memory and the disk of the node.
    share: Share,
    /// The requests since the last count.
    requests: usize,
    slow: SlowRequests,
    /// The replica has failed and sends nothing anymore.
    has_failed: bool,
    /// Stays set during an election.
    last_leader: Option<MemberId>,
    /// The time of its last message.
    leader_heard_at: Monotonic,
    is_executing: Arc<AtomicBool>,
    inbox: Arc<Inbox<Mail>>,
    context: Arc<DriverContext>,
    clients: BTreeMap<ClientId, (Outbox, Origin)>,
    scan_turns: scans::Turns,
    audit: Audit,
    addresses: BTreeMap<MemberId, Address>,
    /// Reply addresses of senders that this replica does not know as members. It can lag behind.
    unknown_senders: BTreeMap<MemberId, Address>,
    /// The requests of operators that wait for an answer, by their number.
    admin: BTreeMap<u64, oneshot::Sender<Result<u64, Error>>>,
    last_admin: u64,
    summary: watch::Sender<Summary>,
    /// Log entries that are not applied yet: the last index of each write, and the time when it arrived.
    unapplied: VecDeque<(LogIndex, Monotonic)>,
    /// The applied entry whose epoch is published.
    epoch_read_at: Option<LogIndex>,
    next_count: Monotonic,
    state_pressure: StatePressure,
}

impl Worker {
    /// Passes the measurements and all mail to the replica, and then carries out the effects. So one log entry and one
    /// frame serve many requests.
    fn step(&mut self, mail: &mut Vec<Mail>) {
        let begin = SystemClock.now();
        self.replica.handle(begin, Input::WallClock(SystemClock.wall_ms()));
        let allowance = self.share.report(self.replica.claim(self.writer.space()));
        self.writer.set_space_short(allowance.space > Space::Ample);
        for input in Input::of_allowance(&allowance) {
            self.replica.handle(begin, input);
        }
        self.context.metrics.step_started(mail.len());
        self.slow.step_started(begin);
        for item in mail.drain(..) {
            self.process(item);
        }

        // The writes start first, so that the disk works while the replica applies earlier entries.
        let writes = self.replica.flush_writes(SystemClock.now());
        self.carry_out(writes);
        self.is_executing.store(true, Ordering::Relaxed);
        let effects = self.replica.flush(SystemClock.now());
        self.is_executing.store(false, Ordering::Relaxed);

        // Before the replies, so that a client that has its reply finds a summary that is as new.
        self.publish_fitness();
        self.publish_level();
        self.publish_epoch();
        self.carry_out(effects);
        self.measure(begin, allowance.volume);
    }
}
