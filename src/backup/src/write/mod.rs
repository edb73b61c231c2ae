//! The continuous backup of one replica, on a thread of its own.

mod base;
mod export;
mod job;
mod note;
pub(crate) mod queue;
mod retention;
mod spill;
pub(crate) mod writer;

use std::path::PathBuf;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use prost::Message as _;
use synod_proto::admin::v1::{BackupStatus, CreateBackupResponse, ExportBackupResponse};
use synod_replica::machine::{AppliedEntry, Machine};
use synod_storage::state::{StatePairs, StateSnapshot};
use synod_types::internal::Feature;
use synod_types::{Error, ErrorCode, Result};

use self::export::Pipe;
use self::queue::{Found, Point, Queue, Queued, Spill};
use self::spill::Block;
use self::writer::{SEGMENT_BYTES, Writer};
use crate::format::messages::{Header, Step};
use crate::format::names::Piece;
use crate::format::state::StateFrames;
use crate::owner::{self, Owner};
use crate::store::{self, Store, spawn};
use crate::{Location, Settings};

/// The ID of the backup in an export.
pub(crate) const EXPORT_ID: &str = "export";

const EXPORT_INTERVAL: Duration = Duration::from_millis(200);

/// Below this, the queue follows the memory of the replica as other buffers do. If the store fails, it fills on all replicas.
const QUEUE_BYTES_MAX: usize = 256 << 20;

/// The files of the queue use at most one part in this number of the space that the volume has left, and at most this size.
const VOLUME_SHARE: u64 = 4;
const QUEUE_FILE_BYTES_MAX: u64 = 8 << 30;

/// Maximum number of requests that wait for the next round.
const REQUESTS_MAX: usize = 64;

/// The state of a leader that has all writes that were acknowledged before some time.
pub struct Checkpoint {
    pub(crate) header: Header,
    pub(crate) partition: u32,
    term: u64,
    bootstrapped_ms: u64,
    /// Whether every version that can run the partition reads packs.
    has_packs: bool,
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
        Self {
            header,
            partition,
            term: applied.term.get(),
            bootstrapped_ms: configuration.bootstrapped_at.get(),
            has_packs: configuration.feature_level.has(Feature::SharedBases),
            state: machine.store().snapshot(),
        }
    }

    fn owner(&self) -> Owner {
        let (group, partitions) = (owner::digest(&self.header.group), self.header.partitions);
        Owner { group, partitions, partition: self.partition, bootstrapped_ms: self.bootstrapped_ms }
    }

    pub(crate) const fn base(&self, timeline: u64) -> Piece {
        let Header { log_index, time_ms, .. } = self.header;
        Piece { timeline, after: log_index, last: log_index, time_ms, term: self.term, bytes: 0 }
    }

    /// The frames of a base, without the pairs in the packs of its header.
    pub(crate) fn into_frames(self) -> Result<impl Iterator<Item = Result<Vec<u8>>>> {
        let Self { mut header, partition, state, .. } = self;
        let open = synod_primitives::open_transactions(&*state, partition)?;
        header.steps = open.iter().map(|step| Step::of(step, header.log_index, 0)).collect();
        let pairs = if header.packs.is_empty() {
            StatePairs::new(state)
        } else {
            synod_storage::internal::pairs_without_contents(state)
        };
        Ok(std::iter::once(Ok(header.encode_to_vec())).chain(StateFrames::new(pairs)))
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
    /// Where the queue can continue.
    dir: Option<PathBuf>,
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn queue_bytes(machine: &Machine) -> usize {
    synod_replica::buffer_bytes(synod_replica::internal::memory_share(machine), QUEUE_BYTES_MAX)
}

impl Shared {
    pub(crate) fn new(queue: Queue, dir: Option<PathBuf>) -> Arc<Self> {
        let (status, orders) = (Mutex::default(), Mutex::default());
        Arc::new(Self { queue: Mutex::new(queue), status, orders, changed: Condvar::new(), dir })
    }

    fn for_state(machine: &Machine, dir: Option<PathBuf>) -> Arc<Self> {
        Self::new(Queue::new(machine, queue_bytes(machine)), dir)
    }

    /// As [`Queue::after`], also from files.
    fn entries_after(&self, point: Point, last: u64) -> Option<Vec<Queued>> {
        let found = lock(&self.queue).find(point, last, SEGMENT_BYTES)?;
        match found {
            Found::InMemory(entries) => Some(entries),
            Found::InFile(block) => {
                Queue::of(block.start, block.read()?, 0).after(point, last, SEGMENT_BYTES)
            }
        }
    }

    fn trim(&self, stored: Point) {
        let blocks = lock(&self.queue).trim(stored);
        drop(blocks);
    }

    /// Changes the queue, and adapts its files on a thread of their own: that of the backup can be waiting for the store.
    pub(crate) fn change_queue<T>(self: &Arc<Self>, change: impl FnOnce(&mut Queue) -> T) -> T {
        let mut queue = lock(&self.queue);
        let (result, spills) = (change(&mut queue), self.dir.is_some() && queue.begin_spill());
        drop(queue);
        if let Some(shared) = spills.then(|| self.clone())
            && spawn("backup queue", move || shared.spill()).is_err()
        {
            lock(&self.queue).fail_spill();
        }
        result
    }

    fn spill(&self) {
        let Some(dir) = &self.dir else { return };
        loop {
            let next = lock(&self.queue).next_spill(SEGMENT_BYTES);
            match next {
                None => return,
                Some(Spill::Discard(block)) => block.discard(),
                Some(Spill::Write(previous, start, entries)) => {
                    match Block::write(dir, previous, start, entries) {
                        Ok(block) => lock(&self.queue).add_block(block),
                        Err(error) => {
                            tracing::warn!(%error, "the queue of the backup stays in memory");
                            return lock(&self.queue).fail_spill();
                        }
                    }
                }
            }
        }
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
        let (shared, partition) = (
            Shared::for_state(machine, settings.replica_dir.clone()),
            machine.configuration().placement.partition.get(),
        );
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
            (Shared::for_state(machine, None), machine.configuration().placement.partition.get());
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
        let has_segment = self.0.change_queue(|queue| {
            let before = queue.bytes();
            queue.push(entry, arrived_ms, is_own);
            queue.bytes() / SEGMENT_BYTES > before / SEGMENT_BYTES
        });
        if has_segment {
            self.0.wake();
        }
    }

    /// Internal: adapts the files of the queue to the space that the volume has beyond its reserve.
    #[doc(hidden)]
    pub fn follow_volume(&self, spare_bytes: u64) {
        self.0.change_queue(|queue| {
            let share = spare_bytes.saturating_add(queue.block_bytes()) / VOLUME_SHARE;
            queue.limit_blocks(share.min(QUEUE_FILE_BYTES_MAX));
        });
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
            let queue = lock(&self.0.queue);
            of_leader.queued_bytes = queue.bytes() as u64 + queue.block_bytes();
        }
        status
    }
}

impl Drop for Uploader {
    fn drop(&mut self) {
        self.0.order(|orders| orders.is_stopped = true);
    }
}
