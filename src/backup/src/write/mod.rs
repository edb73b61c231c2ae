//! The continuous backup of one replica, on a thread of its own.

mod base;
pub(crate) mod checkpoint;
mod claim;
mod entry;
mod export;
mod job;
mod lookout;
mod note;
mod pace;
pub(crate) mod queue;
mod retention;
pub(crate) mod shared;
mod spill;
mod tail;
pub(crate) mod writer;

use std::sync::Arc;
use std::time::Duration;

use synod_proto::admin::v1::{CreateBackupResponse, ExportBackupResponse};
use synod_replica::machine::{AppliedEntry, Machine};
use synod_types::{Error, ErrorCode, Result};

use self::checkpoint::Checkpoint;
use self::export::Pipe;
use self::shared::{Orders, SEGMENT_BYTES, Shared, Status, lock, queue_bytes};
use self::writer::Writer;
use crate::location::{Location, Settings};
use crate::store::{self, Store, spawn};

/// The ID of the backup in an export.
pub(crate) const EXPORT_ID: &str = "export";

const EXPORT_INTERVAL: Duration = Duration::from_millis(200);

/// The files of the queue use at most one part in this number of the space that the volume has left, and at most this size.
const VOLUME_SHARE: u64 = 4;
const QUEUE_FILE_BYTES_MAX: u64 = 8 << 30;

/// A backup is behind if its end is this much older than the intervals explain.
const BEHIND_MS: u64 = 10_000;

/// Maximum number of requests that wait for the next round.
const REQUESTS_MAX: usize = 64;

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
            while let Some(Orders { bases, flushes, starts_over, .. }) = own.next_round(interval) {
                if starts_over {
                    writer.start_over();
                }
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
        // An export has no earlier base to share with, and its receiver accepts no packs.
        writer.has_packs = false;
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

    /// Begins a new backup if the directory of the earlier one is missing. Without this call, the backup waits for its return.
    pub fn start_over(&self) {
        self.0.order(|orders| orders.starts_over = true);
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

/// Adapts the files of the queue to the space that the volume has beyond its reserve.
pub fn follow_volume(uploader: &Uploader, spare_bytes: u64) {
    uploader.0.change_queue(|queue| {
        let share = spare_bytes.saturating_add(queue.block_bytes()) / VOLUME_SHARE;
        queue.limit_blocks(share.min(QUEUE_FILE_BYTES_MAX));
    });
}

/// As [`Uploader::status`], and says if the backup is behind. A round ends only when it has caught up, so it cannot report that.
pub fn status_at(uploader: &Uploader, upload_interval: Duration, now_ms: u64) -> Status {
    let mut status = uploader.status();
    if let Some(of_leader) = &mut status.of_leader {
        let age_ms = of_leader.windows.last().map_or(0, |it| now_ms.saturating_sub(it.until_ms));
        let usual_ms = tail::idle_ms(upload_interval) + 2 * crate::time::millis(upload_interval);
        of_leader.behind_ms = if age_ms > usual_ms + BEHIND_MS { age_ms } else { 0 };
    }
    status
}
