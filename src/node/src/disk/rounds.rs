//! Rounds: one thread makes the small writes of all replicas of a node durable, with one sync of the [journal](Journal).
//!
//! A round starts after all replicas that are ready have taken their steps, and they learn of its end together. So their
//! messages and replies share packets, and the next requests arrive together again.
//!
//! The [thread of each log](crate::disk::writer) does all that is slow or large, and takes over whenever a round cannot.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak, mpsc};
use std::time::Instant;

use parking_lot::Mutex;
use synod_storage::disk::Disk;
use synod_storage::wal::WalError;
use synod_storage::{Journal, JournalSizes, needs_replay};
use synod_types::Random as _;
use tokio::runtime::Handle;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use crate::clock::SystemRandom;
use crate::disk::gauge::Gauge;
use crate::disk::writer::{IDLE, Log, State, Wake};

/// The directory of the journal in the data directory.
const JOURNAL: &str = "journal";

/// With less free space, each log syncs itself. So the journal, of at most 40 MiB, never takes the reserve of a replica.
const FREE_BYTES_MIN: u64 = 256 << 20;

/// Number of bytes of the journal's next segment that are prepared after a round.
const SPARE_STEP_BYTES: u64 = 128 << 10;

/// The rounds of a node.
pub(crate) struct Rounds {
    disk: Arc<dyn Disk>,
    pub(super) gauge: Arc<Gauge>,
    /// That of the replicas.
    runtime: Handle,
    journal: Mutex<Journal>,
    /// Set by the first request. `None` if there is no thread.
    requests: OnceLock<Option<UnboundedSender<Arc<Log>>>>,
    /// The number of open logs.
    logs: AtomicUsize,
    has_failed: AtomicBool,
    /// The space that the journal takes. Can be read while a round holds its lock.
    held_bytes: AtomicU64,
}

impl Rounds {
    pub(crate) fn new(disk: Arc<dyn Disk>, data_dir: &Path, gauge: Arc<Gauge>, runtime: Handle) -> Self {
        let journal = Mutex::new(Journal::new(disk.clone(), data_dir.join(JOURNAL), JournalSizes::default()));
        Self {
            disk,
            gauge,
            runtime,
            journal,
            requests: OnceLock::new(),
            logs: AtomicUsize::new(0),
            has_failed: AtomicBool::new(false),
            held_bytes: AtomicU64::new(0),
        }
    }

    /// Completes the logs in these directories, which are all of the node, from the journal of an earlier process.
    pub(crate) fn recover(&self, logs: &[PathBuf]) {
        // Each replica that needs the journal reports its own error.
        if let Err(error) = self.journal.lock().recover(logs) {
            self.fail(&error);
        }
    }

    /// Completes a log that has stopped with an error, before it is opened again.
    pub(crate) fn replay(&self, log: PathBuf) -> Result<(), WalError> {
        if needs_replay(&*self.disk, &log)? { self.journal.lock().replay(&[log]) } else { Ok(()) }
    }

    pub(super) fn add_log(&self) {
        self.logs.fetch_add(1, Ordering::Relaxed);
    }

    /// The journal ends with the last log.
    pub(super) fn remove_log(&self) {
        if self.logs.fetch_sub(1, Ordering::Relaxed) == 1 {
            self.close(&mut self.journal.lock());
        }
    }

    /// Removes the journal if no log uses it.
    pub(super) fn free_space(&self) {
        if self.held_bytes.load(Ordering::Relaxed) > 0
            && let Some(mut journal) = self.journal.try_lock()
        {
            self.close(&mut journal);
        }
    }

    fn close(&self, journal: &mut Journal) {
        if let Err(error) = journal.close() {
            self.fail(&error);
        }
        self.held_bytes.store(journal.held_bytes(), Ordering::Relaxed);
    }

    /// Whether the node has several logs, and its journal works and has space.
    pub(super) fn are_enabled(&self) -> bool {
        self.logs.load(Ordering::Relaxed) > 1
            && !self.has_failed.load(Ordering::Relaxed)
            && self.gauge.last().is_none_or(|volume| volume.free_bytes >= FREE_BYTES_MIN)
    }

    /// Lets the next round write the queue of a log. Returns false if the rounds have no thread.
    pub(super) fn request(self: &Arc<Self>, log: &Arc<Log>) -> bool {
        let Some(requests) = self.requests.get_or_init(|| self.start()) else { return false };
        requests.send(log.clone()).is_ok()
    }

    /// Starts the thread, and the task that collects its requests. Both end with `self`.
    fn start(self: &Arc<Self>) -> Option<UnboundedSender<Arc<Log>>> {
        let (sender, mut requests) = unbounded_channel();
        let (collected, queue) = mpsc::channel();
        let rounds = Arc::downgrade(self);
        std::thread::Builder::new().name("journal".to_owned()).spawn(move || run(&rounds, &queue)).ok()?;
        // This task runs after the replicas that are ready, so it collects the requests of all of them.
        self.runtime.spawn(async move {
            let mut logs = Vec::new();
            while requests.recv_many(&mut logs, usize::MAX).await > 0 {
                let _ = collected.send(std::mem::take(&mut logs));
            }
        });
        Some(sender)
    }

    /// Makes the queued writes of these logs durable, or leaves them to their threads.
    fn write(&self, logs: &[Arc<Log>]) {
        let mut journal = self.journal.lock();
        let mut appended: Vec<_> = logs.iter().filter_map(|log| Some((log, log.try_append()?))).collect();
        if let [(log, held)] = appended.as_mut_slice() {
            // A copy would save no sync.
            match held.as_mut().filter(|state| journal.is_small(&state.writer.wal)) {
                Some(state) => log.sync(state),
                None => log.wake(Wake::Write),
            }
            return;
        }
        let mut outside_journal = Vec::new();
        appended.retain_mut(|(log, held)| {
            let Some(State { writer, .. }) = held.as_mut() else { return false };
            if !writer.wal.is_in_journal() {
                outside_journal.push(*log);
            }
            let is_copied = journal.copy(&mut writer.wal);
            if !is_copied {
                log.wake(Wake::Write);
            }
            is_copied
        });
        let begin = Instant::now();
        if let Err(error) = journal.sync() {
            self.fail(&error);
            for log in logs {
                log.wake(Wake::Write);
            }
            return;
        }
        let took = begin.elapsed();
        let mut durable = Vec::new();
        for (log, mut held) in appended {
            if let Some(state) = held.as_mut()
                && let Some(token) = log.synced(state, took)
            {
                durable.push((log.clone(), token));
            }
        }
        // One task reports to all replicas, so that they take their next steps together.
        self.runtime.spawn(async move {
            for (log, token) in durable {
                log.report(token);
            }
        });
        if let Err(error) =
            self.invite(&mut journal, &outside_journal).and_then(|()| journal.tidy(SPARE_STEP_BYTES))
        {
            self.fail(&error);
        }
        self.held_bytes.store(journal.held_bytes(), Ordering::Relaxed);
    }

    /// Lets these logs join the journal, so that later rounds can sync them.
    fn invite(&self, journal: &mut Journal, logs: &[&Arc<Log>]) -> Result<(), WalError> {
        for log in logs {
            // Nothing would close a journal that starts after the last log.
            if self.logs.load(Ordering::Relaxed) == 0 {
                break;
            }
            log.wake(Wake::Join(journal.invite(SystemRandom.next_u64())?));
        }
        Ok(())
    }

    pub(super) fn fail(&self, error: &WalError) {
        if !self.has_failed.swap(true, Ordering::Relaxed) {
            tracing::warn!(%error, "cannot use the journal: each log syncs itself until the node restarts");
        }
    }
}

/// The thread.
fn run(rounds: &Weak<Rounds>, queue: &mpsc::Receiver<Vec<Arc<Log>>>) {
    // The logs that are not idle yet, and the time from which on they are.
    let mut busy = BTreeMap::new();
    loop {
        let first = if busy.is_empty() { queue.recv().map_err(Into::into) } else { queue.recv_timeout(IDLE) };
        let mut logs = match first {
            Ok(logs) => logs,
            Err(mpsc::RecvTimeoutError::Timeout) => Vec::new(),
            Err(mpsc::RecvTimeoutError::Disconnected) => return,
        };
        let Some(rounds) = rounds.upgrade() else { return };
        logs.extend(queue.try_iter().flatten());
        if !logs.is_empty() {
            rounds.write(&logs);
            rounds.gauge.measure();
            let now = Instant::now();
            for log in logs {
                let idle_at = now + log.idle();
                busy.insert(Arc::as_ptr(&log), (log, idle_at));
            }
        }
        // The thread of an idle log seals it.
        let now = Instant::now();
        for (_, (log, _)) in busy.extract_if(.., |_, (_, idle_at)| now >= *idle_at) {
            log.wake(Wake::Write);
        }
    }
}
