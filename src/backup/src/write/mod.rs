//! The continuous backup of one replica, on a thread of its own.

mod export;
pub(crate) mod queue;
mod retention;
pub(crate) mod writer;

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use prost::Message as _;
use synod_proto::admin::v1::{BackupStatus, CreateBackupResponse, ExportBackupResponse};
use synod_replica::machine::{AppliedEntry, Machine};
use synod_storage::state::StateSnapshot;
use synod_types::{Error, ErrorCode, Result};

use self::export::Pipe;
use self::queue::Queue;
use self::writer::{SEGMENT_BYTES, Writer};
use crate::format::messages::{Header, Step};
use crate::format::names::Piece;
use crate::format::state::StateFrames;
use crate::store::{self, Store, spawn};
use crate::{Location, Settings};

/// The ID of the backup in an export.
pub(crate) const EXPORT_ID: &str = "export";

const EXPORT_INTERVAL: Duration = Duration::from_millis(200);

/// Below this, the queue follows the memory of the replica as other buffers do. If the store fails, it fills on all replicas.
const QUEUE_BYTES_MAX: usize = 256 << 20;

/// Maximum number of requests that wait for the next round.
const REQUESTS_MAX: usize = 64;

/// The state of a leader that has all writes that were acknowledged before some time.
pub struct Checkpoint {
    pub(crate) header: Header,
    pub(crate) partition: u32,
    term: u64,
    state: Box<dyn StateSnapshot>,
}

impl Checkpoint {
    /// The current state. A quorum must have confirmed the leadership after `time_ms`, as for a linearizable read. O(1).
    pub fn of(machine: &Machine, time_ms: u64) -> Self {
        let (applied, configuration) = (machine.applied(), machine.configuration());
        let header = Header {
            group: configuration.group.clone(),
            partitions: configuration.placement.slots.partitions(),
            log_index: applied.log_index.get(),
            hash: machine.state_hash().into(),
            time_ms,
            number: queue::number(&applied),
            ..Header::default()
        };
        let partition = configuration.placement.partition.get();
        Self { header, partition, term: applied.term.get(), state: machine.store().snapshot() }
    }

    pub(crate) const fn base(&self, timeline: u64) -> Piece {
        let Header { log_index, time_ms, .. } = self.header;
        Piece { timeline, after: log_index, last: log_index, time_ms, term: self.term, bytes: 0 }
    }

    /// The frames of a base.
    pub(crate) fn into_frames(self) -> Result<impl Iterator<Item = Result<Vec<u8>>>> {
        let Self { mut header, partition, state, .. } = self;
        let open = synod_primitives::open_transactions(&*state, partition)?;
        header.steps = open.iter().map(|step| Step::of(step, header.log_index, 0)).collect();
        Ok(std::iter::once(Ok(header.encode_to_vec())).chain(StateFrames::new(state)))
    }
}

/// Returns a checkpoint, or [`ErrorCode::NotLeader`]. All entries in it must be in the queue.
pub(crate) type Source = Box<dyn Fn() -> Result<Checkpoint> + Send>;

pub(crate) type Reply = Box<dyn FnOnce(Result<CreateBackupResponse>) + Send>;

/// The state of the backup of a replica.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Status {
    /// Set while the replica leads.
    pub of_leader: Option<BackupStatus>,
    /// The size of all bases and segments that were uploaded since the start.
    pub uploaded_bytes: u64,
    /// The number of failed attempts since the start.
    pub errors: u64,
}

/// What the next round has to do.
#[derive(Default)]
struct Orders {
    is_due: bool,
    is_stopped: bool,
    bases: Vec<Reply>,
    flushes: Vec<Box<dyn FnOnce() + Send>>,
}

/// What the replica and the thread share. No lock is held during I/O.
pub(crate) struct Shared {
    pub(crate) queue: Mutex<Queue>,
    pub(crate) status: Mutex<Status>,
    orders: Mutex<Orders>,
    changed: Condvar,
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn queue_bytes(machine: &Machine) -> usize {
    synod_replica::buffer_bytes(machine.configuration().limits.state_bytes, QUEUE_BYTES_MAX)
}

impl Shared {
    pub(crate) fn new(queue: Queue) -> Arc<Self> {
        let (status, orders) = (Mutex::default(), Mutex::default());
        Arc::new(Self { queue: Mutex::new(queue), status, orders, changed: Condvar::new() })
    }

    fn for_state(machine: &Machine) -> Arc<Self> {
        Self::new(Queue::new(machine, queue_bytes(machine)))
    }

    fn order(&self, change: impl FnOnce(&mut Orders)) {
        let mut orders = lock(&self.orders);
        change(&mut orders);
        orders.is_due = true;
        self.changed.notify_one();
    }

    fn wake(&self) {
        self.order(|_| {});
    }

    /// Waits until the next round is due. `None` if there is none.
    fn next_round(&self, interval: Duration) -> Option<Orders> {
        let waited = self.changed.wait_timeout_while(lock(&self.orders), interval, |orders| !orders.is_due);
        let (mut orders, _) = waited.unwrap_or_else(PoisonError::into_inner);
        (!orders.is_stopped).then(|| std::mem::take(&mut *orders))
    }
}

/// The backup of one replica. No method waits for the store. If it is dropped, the thread ends after its current round.
pub struct Uploader(Arc<Shared>);

impl Uploader {
    /// Starts the backup of a replica that has this state, and pushes all later entries. `source` returns a [`Checkpoint`] whose
    /// entries were pushed, or [`ErrorCode::NotLeader`].
    ///
    /// # Errors
    /// If no thread can be started. Errors of the store are in the status.
    pub fn start(
        settings: Settings,
        machine: &Machine,
        source: impl Fn() -> Result<Checkpoint> + Send + 'static,
    ) -> Result<Self> {
        let (shared, partition) =
            (Shared::for_state(machine), machine.configuration().placement.partition.get());
        let (location, interval) = (settings.location.clone(), settings.upload_interval);
        let open = Box::new(move || store::open(&location, true));
        let (mut writer, own) =
            (Writer::new(settings, partition, shared.clone(), Box::new(source), open), shared.clone());
        spawn("backup", move || {
            while let Some(Orders { bases, flushes, .. }) = own.next_round(interval) {
                // The status has the error, and the next round tries again.
                let _ = writer.round(bases, !flushes.is_empty());
                flushes.into_iter().for_each(|done| done());
            }
        })?;
        Ok(Self(shared))
    }

    /// As [`Uploader::start`], but passes the objects to `send`, unencrypted. Ends with the first error, which it also sends.
    ///
    /// # Errors
    /// If no thread can be started.
    pub fn export(
        machine: &Machine,
        source: impl Fn() -> Result<Checkpoint> + Send + 'static,
        send: impl Fn(Result<ExportBackupResponse>) -> Result<()> + Send + Sync + 'static,
    ) -> Result<Self> {
        let (shared, partition) =
            (Shared::for_state(machine), machine.configuration().placement.partition.get());
        let (settings, pipe) = (Settings::new(Location::new(""), EXPORT_ID), Arc::new(Pipe(send)));
        let (store, own): (Arc<dyn Store>, _) = (pipe.clone(), shared.clone());
        let open = Box::new(move || Ok(store.clone()));
        let mut writer = Writer::new(settings, partition, shared.clone(), Box::new(source), open);
        writer.is_export = true;
        spawn("backup export", move || {
            while own.next_round(EXPORT_INTERVAL).is_some() {
                let problem =
                    lock(&own.status).of_leader.take().map(|it| it.problem).filter(|it| !it.is_empty());
                let failed = problem.map(|problem| Err(Error::new(ErrorCode::Unavailable, problem)));
                if let Err(error) = failed.unwrap_or_else(|| writer.round(Vec::new(), true)) {
                    // The caller can be gone.
                    let _ = (pipe.0)(Err(error));
                    break;
                }
            }
            own.order(|orders| orders.is_stopped = true);
        })?;
        Ok(Self(shared))
    }

    /// Queues the next applied entry. `arrived_ms` is when it has arrived at this replica, or was proposed here if it `is_own`.
    pub fn push(&self, entry: &AppliedEntry, arrived_ms: u64, is_own: bool) {
        let mut queue = lock(&self.0.queue);
        let before = queue.bytes();
        queue.push(entry, arrived_ms, is_own);
        if queue.bytes() / SEGMENT_BYTES > before / SEGMENT_BYTES {
            drop(queue);
            self.0.wake();
        }
    }

    /// Adapts the size of the queue to the current limits of the partition.
    pub fn follow_limits(&self, machine: &Machine) {
        lock(&self.0.queue).bytes_max = queue_bytes(machine);
    }

    /// Starts a round now, for example because the replica has begun to lead.
    pub fn wake(&self) {
        self.0.wake();
    }

    /// Uploads a new base, and calls `reply` when it can be restored. Drops `reply` if too many requests wait.
    pub fn request_base(&self, reply: impl FnOnce(Result<CreateBackupResponse>) + Send + 'static) {
        self.0.order(|orders| {
            if orders.bases.len() < REQUESTS_MAX {
                orders.bases.push(Box::new(reply));
            }
        });
    }

    /// Uploads the queue if the replica leads, and calls `done` after the attempt.
    pub fn flush(&self, done: impl FnOnce() + Send + 'static) {
        self.0.order(|orders| orders.flushes.push(Box::new(done)));
    }

    /// Whether an export has ended.
    pub fn has_ended(&self) -> bool {
        lock(&self.0.orders).is_stopped
    }

    /// The status after the last round.
    pub fn status(&self) -> Status {
        let mut status = lock(&self.0.status).clone();
        if let Some(of_leader) = &mut status.of_leader {
            of_leader.queued_bytes = lock(&self.0.queue).bytes() as u64;
        }
        status
    }
}

impl Drop for Uploader {
    fn drop(&mut self) {
        self.0.order(|orders| orders.is_stopped = true);
    }
}
