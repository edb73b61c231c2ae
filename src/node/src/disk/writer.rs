//! The thread of a write-ahead log. It takes all queued writes and makes them durable with one sync, unless a
//! [round](crate::disk::rounds) does. The queue is taken only under the lock of the log, so writes keep their order.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use synod_protocol::Token;
use synod_replica::Input;
use synod_storage::wal::{Wal, WalError};
use synod_storage::{Invitation, LogSpace};

use crate::disk::log::{LogWriter, Write};
use crate::disk::replica_dir::ReplicaDirError;
use crate::disk::rounds::Rounds;
use crate::disk::spares::Spares;
use crate::host::driver::Mail;
use crate::host::inbox::Inbox;
use crate::telemetry::metrics::ReplicaMetrics;

/// After this time without writes, the thread seals the log, if its syncs are short.
pub(super) const IDLE: Duration = Duration::from_millis(20);

/// A write can have to wait for the two syncs of a seal. So with long syncs, a log is idle only after the time of this many syncs.
const IDLE_SYNCS: u32 = 50;
const IDLE_MAX: Duration = Duration::from_millis(200);

/// After this time without writes, the log leaves the journal. So damage of old copies cannot fail it after a crash.
const LEAVE_AFTER: Duration = Duration::from_secs(5);

/// Interval for measuring the free space while there is nothing to write.
const MEASURE_INTERVAL: Duration = Duration::from_secs(1);

/// A sync that takes longer than this is logged.
const SLOW_SYNC: Duration = Duration::from_secs(1);

/// The replica's end of a log.
pub(crate) struct Writer {
    log: Arc<Log>,
    rounds: Arc<Rounds>,
    thread: Option<JoinHandle<()>>,
    is_closed: bool,
}

impl Writer {
    /// Starts the thread. It reports durable writes to `driver`.
    pub(crate) fn start(
        name: &str,
        wal: Wal,
        rounds: Arc<Rounds>,
        driver: Arc<Inbox<Mail>>,
        metrics: Arc<ReplicaMetrics>,
    ) -> std::io::Result<Self> {
        let (wakes, woken) = mpsc::channel();
        let space = Mutex::new(wal.space());
        let state = State {
            spares: Spares::default(),
            writer: LogWriter::new(wal),
            written_at: Instant::now(),
            is_in_rounds: false,
            failure: None,
        };
        let log = Arc::new(Log {
            queue: Mutex::default(),
            state: Mutex::new(Some(state)),
            wakes,
            reported: Mutex::default(),
            driver,
            metrics,
            space,
            is_space_short: AtomicBool::new(false),
            has_long_syncs: AtomicBool::new(false),
        });
        rounds.gauge.measure();
        let worker = Worker { log: log.clone(), woken, rounds: rounds.clone() };
        let thread = thread::Builder::new().name(format!("wal {name}")).spawn(move || worker.run())?;
        rounds.add_log();
        Ok(Self { log, rounds, thread: Some(thread), is_closed: false })
    }

    /// The space of the log, as last measured. Does not wait for the disk.
    pub(crate) fn space(&self) -> LogSpace {
        *self.log.space.lock()
    }

    /// Lets the thread [free space](LogWriter::set_space_short). The journal ends when all logs have left it.
    pub(crate) fn set_space_short(&self, is_short: bool) {
        if self.log.is_space_short.swap(is_short, Ordering::Relaxed) != is_short {
            self.log.wake(Wake::Write);
        }
    }

    /// Queues a write. Drops the write if the writer is closed. If the disk `has_long_syncs`, the log is sealed later.
    pub(crate) fn push(&self, write: Write, has_long_syncs: bool) {
        if self.is_closed {
            return;
        }
        self.log.has_long_syncs.store(has_long_syncs, Ordering::Relaxed);
        let mut queue = self.log.queue.lock();
        queue.push(write);
        let is_first = queue.len() == 1;
        drop(queue);
        if !is_first {
            // The first write has woken a thread, which takes the whole queue.
            return;
        }
        let is_in_next_round = self.has_rounds() && self.rounds.request(&self.log);
        if !is_in_next_round {
            self.log.wake(Wake::Write);
        }
    }

    /// Whether rounds sync this log together with others.
    pub(crate) fn has_rounds(&self) -> bool {
        !self.log.is_space_short.load(Ordering::Relaxed) && self.rounds.are_enabled()
    }

    /// Rejects further writes. The thread finishes the queued writes and ends.
    pub(crate) fn close(&mut self) {
        self.is_closed = true;
        self.log.wake(Wake::Close);
    }
}

impl Drop for Writer {
    /// Waits until the thread has finished the queued writes.
    fn drop(&mut self) {
        self.close();
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
        self.rounds.remove_log();
    }
}

/// Why the thread of a log must look at it.
pub(super) enum Wake {
    Write,
    Join(Invitation),
    Close,
}

/// What the replica, the thread of the log and the rounds share.
pub(super) struct Log {
    queue: Mutex<Vec<Write>>,
    /// `None` after the thread has ended.
    state: Mutex<Option<State>>,
    wakes: Sender<Wake>,
    /// The last write that the replica knows to be durable.
    reported: Mutex<Token>,
    driver: Arc<Inbox<Mail>>,
    metrics: Arc<ReplicaMetrics>,
    space: Mutex<LogSpace>,
    is_space_short: AtomicBool,
    has_long_syncs: AtomicBool,
}

/// The log, and what only the holder of its lock can use.
pub(super) struct State {
    /// Dropped before the log releases its directory.
    spares: Spares,
    pub(super) writer: LogWriter,
    written_at: Instant,
    /// Whether a round has taken the last write.
    is_in_rounds: bool,
    /// An error that the thread of the log must report.
    failure: Option<WalError>,
}

impl State {
    fn check_failure(&self) -> Result<(), WalError> {
        match &self.failure {
            Some(error) => Err(error.clone()),
            None => Ok(()),
        }
    }

    fn append_all(&mut self, writes: Vec<Write>) -> Result<(), WalError> {
        writes.into_iter().try_for_each(|write| self.writer.append(write))
    }
}

impl Log {
    pub(super) fn wake(&self, why: Wake) {
        // The thread ends early only after it has reported a failure.
        let _ = self.wakes.send(why);
    }

    /// The time without writes after which the log is sealed.
    pub(super) fn idle(&self) -> Duration {
        if self.has_long_syncs.load(Ordering::Relaxed) {
            self.metrics.last_sync().saturating_mul(IDLE_SYNCS).clamp(IDLE, IDLE_MAX)
        } else {
            IDLE
        }
    }

    /// Appends the queued writes for a round, without I/O. If that is not possible now, it wakes the thread instead.
    pub(super) fn try_append(&self) -> Option<MutexGuard<'_, Option<State>>> {
        let held = self.append_plain_writes();
        if held.is_none() {
            self.wake(Wake::Write);
        }
        held
    }

    fn append_plain_writes(&self) -> Option<MutexGuard<'_, Option<State>>> {
        // The thread of the log can hold the lock during slow I/O, which must not delay the other logs.
        let mut held = self.state.try_lock()?;
        let state = held.as_mut()?;
        if state.failure.is_some() {
            return None;
        }
        let mut queue = self.queue.lock();
        let is_plain = queue.iter().all(|write| matches!(write, Write::Persist(_)));
        if queue.is_empty() || !is_plain {
            return None;
        }
        let writes = std::mem::take(&mut *queue);
        drop(queue);
        state.is_in_rounds = true;
        if let Err(error) = state.append_all(writes) {
            state.failure = Some(error);
            return None;
        }
        Some(held)
    }

    /// Makes the appended writes durable in the log itself, and reports them.
    pub(super) fn sync(&self, state: &mut State) {
        let begin = Instant::now();
        match state.writer.wal.sync() {
            Ok(_) => {
                if let Some(token) = self.synced(state, begin.elapsed()) {
                    self.report(token);
                }
            }
            Err(error) => {
                state.failure = Some(error);
                self.wake(Wake::Write);
            }
        }
    }

    /// Records that the appended writes are durable. Returns the token to report.
    pub(super) fn synced(&self, state: &mut State, took: Duration) -> Option<Token> {
        if took > SLOW_SYNC {
            tracing::warn!(?took, "slow sync of the write-ahead log");
        }
        self.metrics.synced(took);
        self.metrics.log_bytes(state.writer.size_bytes());
        state.written_at = Instant::now();
        if state.spares.is_due(&state.writer) {
            self.wake(Wake::Write);
        }
        state.writer.take_durable()
    }

    /// Reports a token, unless a later one has overtaken it.
    pub(super) fn report(&self, token: Token) {
        let mut reported = self.reported.lock();
        if token >= *reported {
            *reported = token;
            self.driver.push(Mail::Input(Input::Persisted(token)));
        }
    }
}

/// The thread of a log.
struct Worker {
    log: Arc<Log>,
    woken: Receiver<Wake>,
    rounds: Arc<Rounds>,
}

impl Worker {
    fn run(self) {
        let written = self.write_until_closed();
        // From here on, no round can use the log. Its files close outside the lock.
        let state = self.log.state.lock().take();
        drop(state);
        if let Err(error) = written {
            tracing::error!(%error, "write-ahead log failed, stopping replica");
            self.log.driver.push(Mail::Input(Input::DiskFailed(ReplicaDirError::from(error).into())));
        }
    }

    fn write_until_closed(&self) -> Result<(), WalError> {
        let mut timeout = IDLE;
        loop {
            // A timeout also starts a pass, which seals an idle log and measures the space.
            let mut wakes = Vec::from_iter(self.woken.recv_timeout(timeout).ok());
            wakes.extend(self.woken.try_iter());
            let mut held = self.log.state.lock();
            let Some(state) = held.as_mut() else { return Ok(()) };
            let is_space_short = self.log.is_space_short.load(Ordering::Relaxed);
            // Before the writes, which might need a segment.
            state.writer.set_space_short(is_space_short)?;
            let has_written = self.write(state)?;
            for wake in wakes {
                match wake {
                    Wake::Join(invitation) if !state.writer.wal.is_in_journal() => {
                        if let Err(error) = state.writer.wal.join_journal(invitation) {
                            self.rounds.fail(&error);
                        }
                    }
                    Wake::Write | Wake::Join(_) => {}
                    Wake::Close => {
                        state.writer.seal()?;
                        return state.writer.wal.leave_journal();
                    }
                }
            }
            let is_idle = !has_written && state.written_at.elapsed() >= self.log.idle();
            if is_idle {
                state.writer.seal()?;
            }
            if is_idle && state.writer.wal.is_in_journal() && state.written_at.elapsed() >= LEAVE_AFTER {
                state.writer.wal.leave_journal()?;
            }
            state.spares.advance(&mut state.writer)?;
            state.writer.wal.shrink()?;
            *self.log.space.lock() = state.writer.space();
            // If a round wrote last, it wakes this thread when the log is idle.
            let is_done = (is_idle || state.is_in_rounds) && !state.spares.is_filling();
            timeout = if is_done { MEASURE_INTERVAL } else { IDLE };
            drop(held);
            if is_space_short {
                self.rounds.free_space();
            }
            self.rounds.gauge.measure();
        }
    }

    /// Makes all queued writes durable and reports them. Returns whether there were any.
    fn write(&self, state: &mut State) -> Result<bool, WalError> {
        state.check_failure()?;
        let writes = std::mem::take(&mut *self.log.queue.lock());
        if writes.is_empty() && !state.writer.has_unreported() {
            return Ok(false);
        }
        state.is_in_rounds = false;
        state.append_all(writes)?;
        self.log.sync(state);
        state.check_failure()?;
        state.writer.truncate()?;
        Ok(true)
    }
}
