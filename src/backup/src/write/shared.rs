//! The queue, the status and the requests that a replica shares with the thread of its backup.

use std::path::PathBuf;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use synod_proto::admin::v1::{BackupStatus, CreateBackupResponse};
use synod_proto::log::v1::BeginEpoch;
use synod_replica::machine::Machine;
use synod_types::Result;

use super::entry::{Point, Queued};
use super::queue::{Found, Queue, Spill};
use super::spill::Block;
use crate::store::spawn;

/// The size of a segment at which the next one begins, and that of the queue at which a round begins early.
pub(crate) const SEGMENT_BYTES: usize = 4 << 20;

/// Below this, the queue follows the memory of the replica as other buffers do. If the store fails, it fills on all replicas.
const QUEUE_BYTES_MAX: usize = 256 << 20;

pub(crate) type Reply = Box<dyn FnOnce(Result<CreateBackupResponse>) + Send>;

/// The state of the backup of a replica.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Status {
    /// Set while the replica leads.
    pub of_leader: Option<BackupStatus>,
    /// The size of all bases and segments that were uploaded since the start.
    pub uploaded_bytes: u64,
    /// The number of failed attempts since the start.
    pub errors: u64,
    /// What the leader must propose, because the backup has writes that the group lacks.
    pub needed_epoch: Option<BeginEpoch>,
}

/// What the next round has to do.
#[derive(Default)]
pub(super) struct Orders {
    is_due: bool,
    pub(super) is_stopped: bool,
    pub(super) starts_over: bool,
    pub(super) bases: Vec<Reply>,
    pub(super) flushes: Vec<Box<dyn FnOnce() + Send>>,
}

/// What the replica and the thread share. No lock is held during I/O.
pub(crate) struct Shared {
    pub(crate) queue: Mutex<Queue>,
    pub(crate) status: Mutex<Status>,
    pub(super) orders: Mutex<Orders>,
    changed: Condvar,
    /// Where the queue can continue.
    dir: Option<PathBuf>,
}

/// Locks a mutex, also after a panic of another thread.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(super) fn queue_bytes(machine: &Machine) -> usize {
    synod_replica::buffer_bytes(synod_replica::memory_share(machine), QUEUE_BYTES_MAX)
}

impl Shared {
    pub(crate) fn new(queue: Queue, dir: Option<PathBuf>) -> Arc<Self> {
        let (status, orders) = (Mutex::default(), Mutex::default());
        Arc::new(Self { queue: Mutex::new(queue), status, orders, changed: Condvar::new(), dir })
    }

    pub(super) fn for_state(machine: &Machine, dir: Option<PathBuf>) -> Arc<Self> {
        Self::new(Queue::new(machine, queue_bytes(machine)), dir)
    }

    /// As [`Queue::after`], also from files.
    pub(super) fn entries_after(&self, point: Point, last: u64) -> Option<Vec<Queued>> {
        let found = lock(&self.queue).find(point, last, SEGMENT_BYTES)?;
        match found {
            Found::InMemory(entries) => Some(entries),
            Found::InFile(block) => {
                Queue::of(block.start, block.read()?, 0).after(point, last, SEGMENT_BYTES)
            }
        }
    }

    pub(super) fn trim(&self, stored: Point) {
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

    pub(super) fn order(&self, change: impl FnOnce(&mut Orders)) {
        let mut orders = lock(&self.orders);
        change(&mut orders);
        orders.is_due = true;
        self.changed.notify_one();
    }

    pub(super) fn wake(&self) {
        self.order(|_| {});
    }

    /// Waits until the next round is due. `None` if there is none.
    pub(super) fn next_round(&self, interval: Duration) -> Option<Orders> {
        let waited = self.changed.wait_timeout_while(lock(&self.orders), interval, |orders| !orders.is_due);
        let (mut orders, _) = waited.unwrap_or_else(PoisonError::into_inner);
        (!orders.is_stopped).then(|| std::mem::take(&mut *orders))
    }
}
