//! The thread that owns a write-ahead log. It takes all queued writes and makes them durable with one sync.
//!
//! It also measures the free space of the volume, because a disk that hangs must not block the replica.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use synod_proto::admin::v1::VolumeStatus;
use synod_replica::Input;
use synod_storage::wal::{Wal, WalError};

use crate::disk::log::{LogWriter, Write};
use crate::disk::replica_dir::ReplicaDirError;
use crate::host::driver::Mail;
use crate::host::inbox::Inbox;
use crate::telemetry::metrics::ReplicaMetrics;

/// After this time without writes, the thread seals the log and prepares a spare segment.
const IDLE: Duration = Duration::from_millis(20);

/// Interval for measuring the free space while there is nothing to write.
const MEASURE_INTERVAL: Duration = Duration::from_secs(1);

/// A sync that takes longer than this is logged.
const SLOW_SYNC: Duration = Duration::from_secs(1);

/// Number of bytes of a spare segment that are prepared per step, after writes and while idle.
const SPARE_STEP_BUSY_BYTES: u64 = 128 << 10;
const SPARE_STEP_IDLE_BYTES: u64 = 1 << 20;

/// The volume of a log.
pub(crate) struct Volume {
    pub(crate) dir: PathBuf,
    /// The space for the next segments.
    pub(crate) reserved_bytes: u64,
}

impl Volume {
    /// The size and the free space, if they are known.
    fn measure(&self) -> Option<(u64, u64)> {
        // Some file systems report no size.
        let disk = rustix::fs::statvfs(&self.dir).ok().filter(|disk| disk.f_blocks > 0)?;
        Some((disk.f_blocks.saturating_mul(disk.f_frsize), disk.f_bavail.saturating_mul(disk.f_frsize)))
    }

    /// The free space beyond the reserved one, or the largest number if it is unknown.
    pub(crate) fn free_bytes(&self) -> u64 {
        self.measure().map_or(u64::MAX, |(_, free)| free.saturating_sub(self.reserved_bytes))
    }
}

/// The size and the free space of a volume, as last measured. The size is 0 if they are unknown.
#[derive(Default)]
struct Measured {
    total_bytes: AtomicU64,
    free_bytes: AtomicU64,
}

impl Measured {
    fn update(&self, volume: &Volume) {
        let (total, free) = volume.measure().unwrap_or((0, u64::MAX));
        self.total_bytes.store(total, Ordering::Relaxed);
        self.free_bytes.store(free, Ordering::Relaxed);
    }
}

/// The thread and its queue.
pub(crate) struct Writer {
    queue: Option<Sender<Write>>,
    thread: Option<JoinHandle<()>>,
    measured: Arc<Measured>,
    reserved_bytes: u64,
}

impl Writer {
    /// Starts the thread. It reports durable writes to `driver`.
    pub(crate) fn start(
        name: &str,
        wal: Wal,
        volume: Volume,
        driver: Arc<Inbox<Mail>>,
        metrics: Arc<ReplicaMetrics>,
    ) -> std::io::Result<Self> {
        let (sender, queue) = mpsc::channel();
        let (measured, reserved_bytes) = (Arc::<Measured>::default(), volume.reserved_bytes);
        measured.update(&volume);
        let worker =
            Worker { log: LogWriter::new(wal), queue, driver, metrics, volume, measured: measured.clone() };
        let thread = thread::Builder::new().name(format!("wal {name}")).spawn(move || worker.run())?;
        Ok(Self { queue: Some(sender), thread: Some(thread), measured, reserved_bytes })
    }

    /// The free space of the volume beyond its reserve, as last measured.
    pub(crate) fn free_bytes(&self) -> u64 {
        self.measured.free_bytes.load(Ordering::Relaxed).saturating_sub(self.reserved_bytes)
    }

    /// The space for the next segments, and the size of the volume. That is 0 if it is unknown.
    pub(crate) fn reserved_and_total_bytes(&self) -> (u64, u64) {
        (self.reserved_bytes, self.measured.total_bytes.load(Ordering::Relaxed))
    }

    /// The volume of a replica that needs a reserve in addition to that of the log, if its size is known.
    pub(crate) fn volume(&self, reserve_bytes: u64) -> Option<VolumeStatus> {
        let [total_bytes, free_bytes] =
            [&self.measured.total_bytes, &self.measured.free_bytes].map(|it| it.load(Ordering::Relaxed));
        (total_bytes > 0).then(|| VolumeStatus {
            total_bytes,
            free_bytes,
            reserve_bytes: reserve_bytes.saturating_add(self.reserved_bytes),
        })
    }

    /// Queues a write. Drops the write if the writer is closed.
    pub(crate) fn push(&self, write: Write) {
        if let Some(queue) = &self.queue {
            // The thread ends early only after it has reported a failure.
            let _ = queue.send(write);
        }
    }

    /// Rejects further writes. The thread finishes the queued writes and ends.
    pub(crate) fn close(&mut self) {
        self.queue = None;
    }
}

impl Drop for Writer {
    /// Waits until the thread has finished the queued writes.
    fn drop(&mut self) {
        self.close();
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

struct Worker {
    log: LogWriter,
    queue: Receiver<Write>,
    driver: Arc<Inbox<Mail>>,
    metrics: Arc<ReplicaMetrics>,
    volume: Volume,
    measured: Arc<Measured>,
}

impl Worker {
    fn run(mut self) {
        if let Err(error) = self.write_until_closed() {
            tracing::error!(%error, "write-ahead log failed, stopping replica");
            self.driver.push(Mail::Input(Input::DiskFailed(ReplicaDirError::from(error).into())));
        }
    }

    fn write_until_closed(&mut self) -> Result<(), WalError> {
        let mut writes = Vec::new();
        let mut idle_work = true;
        loop {
            self.measured.update(&self.volume);
            match self.queue.recv_timeout(if idle_work { IDLE } else { MEASURE_INTERVAL }) {
                Ok(first) => {
                    writes.push(first);
                    writes.extend(self.queue.try_iter());
                    self.write(&mut writes)?;
                    self.log.tidy(SPARE_STEP_BUSY_BYTES)?;
                    idle_work = true;
                }
                Err(RecvTimeoutError::Timeout) if !idle_work => {}
                Err(RecvTimeoutError::Timeout) => {
                    self.log.seal()?;
                    idle_work = self.log.tidy(SPARE_STEP_IDLE_BYTES)?;
                }
                Err(RecvTimeoutError::Disconnected) => return self.log.seal(),
            }
        }
    }

    /// Makes all queued writes durable and reports them.
    fn write(&mut self, writes: &mut Vec<Write>) -> Result<(), WalError> {
        for write in writes.drain(..) {
            self.log.append(write)?;
        }
        let begin = Instant::now();
        let durable = self.log.sync()?;
        let took = begin.elapsed();
        if took > SLOW_SYNC {
            tracing::warn!(?took, "slow sync of the write-ahead log");
        }
        self.metrics.synced(took);
        self.metrics.log_bytes(self.log.size_bytes());
        if let Some(token) = durable {
            self.driver.push(Mail::Input(Input::Persisted(token)));
        }
        Ok(())
    }
}
