//! Rounds: one thread makes the small writes of all replicas of a node durable, with one sync of the [journal](Journal).
//!
//! A round starts after all replicas that are ready have taken their steps, and they learn of its end together. So their
//! messages and replies share packets, and the next requests arrive together again.
//!
//! If syncs are long, a round can [linger](crate::disk::linger) before it starts. A single log then uses rounds, too.
//!
//! The [thread of each log](crate::disk::writer) does all that is slow or large, and takes over whenever a round cannot.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak, mpsc};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use synod_storage::disk::Disk;
use synod_storage::internal::{Journal, JournalSizes, needs_replay};
use synod_storage::wal::WalError;
use synod_types::{Clock as _, Monotonic, Random as _};
use tokio::runtime::Handle;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use crate::clock::{SystemClock, SystemRandom};
use crate::disk::gauge::Gauge;
use crate::disk::linger::Linger;
use crate::disk::writer::{IDLE, Log, State, Wake};

/// The directory of the journal in the data directory.
const JOURNAL: &str = "journal";

/// With less free space, each log syncs itself. So the journal, of at most 40 MiB, never takes the reserve of a replica.
const FREE_BYTES_MIN: u64 = 256 << 20;

/// Number of bytes of the journal's next segment that are prepared after a round.
const SPARE_STEP_BYTES: u64 = 128 << 10;

/// An addition to the queue of a log.
struct Request {
    /// Set if the queue was empty.
    log: Option<Arc<Log>>,
    /// The writes of clients in it, if a round can linger for them.
    writes: usize,
    at: Monotonic,
}

/// The two ways to the thread.
struct Senders {
    /// Through a task that runs after all replicas that are ready.
    collected: UnboundedSender<Request>,
    direct: mpsc::Sender<Vec<Request>>,
}

/// The rounds of a node.
pub(crate) struct Rounds {
    disk: Arc<dyn Disk>,
    pub(super) gauge: Arc<Gauge>,
    /// That of the replicas.
    runtime: Handle,
    journal: Mutex<Journal>,
    /// Set by the first request. `None` if there is no thread.
    requests: OnceLock<Option<Senders>>,
    logs: AtomicUsize,
    has_failed: AtomicBool,
    held_bytes: AtomicU64,
}

impl Rounds {
    pub(crate) fn new(disk: Arc<dyn Disk>, data_dir: &Path, gauge: Arc<Gauge>, runtime: Handle) -> Self {
        let journal = Mutex::new(Journal::new(disk.clone(), data_dir.join(JOURNAL), JournalSizes::default()));
        let (requests, logs, has_failed, held_bytes) = Default::default();
        Self { disk, gauge, runtime, journal, requests, logs, has_failed, held_bytes }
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

    /// Lets the next round write the queue of `log`, and counts `writes` for lingering. Returns false if no round learns of either.
    pub(super) fn request(self: &Arc<Self>, log: Option<&Arc<Log>>, writes: usize) -> bool {
        let is_shared = self.logs.load(Ordering::Relaxed) > 1;
        let send = |senders: &Senders| {
            let request = Request { log: log.cloned(), writes, at: SystemClock.now() };
            if is_shared {
                senders.collected.send(request).is_ok()
            } else {
                senders.direct.send(vec![request]).is_ok()
            }
        };
        (writes > 0 || (log.is_some() && is_shared))
            && !self.has_failed.load(Ordering::Relaxed)
            && self.gauge.last().is_none_or(|it| it.free_bytes >= FREE_BYTES_MIN)
            && self.requests.get_or_init(|| self.start()).as_ref().is_some_and(send)
    }

    /// Starts the thread, and the task that collects its requests. Both end with `self`.
    fn start(self: &Arc<Self>) -> Option<Senders> {
        let (collected, mut requests) = unbounded_channel();
        let (direct, queue) = mpsc::channel();
        let senders = Senders { collected, direct: direct.clone() };
        let next = NextRound { queue, logs: Vec::new(), linger: Linger::default() };
        let rounds = Arc::downgrade(self);
        std::thread::Builder::new().name("journal".to_owned()).spawn(move || run(&rounds, next)).ok()?;
        self.runtime.spawn(async move {
            let mut ready = Vec::new();
            while requests.recv_many(&mut ready, usize::MAX).await > 0 {
                let _ = direct.send(std::mem::take(&mut ready));
            }
        });
        Some(senders)
    }

    /// Makes the queued writes of these logs durable, or leaves them to their threads. Calls `synced` before any maintenance.
    fn write(&self, logs: &[Arc<Log>], synced: &mut dyn FnMut()) {
        let mut journal = self.journal.lock();
        let mut appended: Vec<_> = logs.iter().filter_map(|log| Some((log, log.try_append()?))).collect();
        if let [(log, held)] = appended.as_mut_slice() {
            // A copy would save no sync.
            match held.as_mut().filter(|state| journal.is_small(&state.writer.wal)) {
                Some(state) => log.sync(state),
                None => log.wake(Wake::Write),
            }
            return synced();
        }
        let mut new = Vec::new();
        appended.retain_mut(|(log, held)| {
            let Some(State { writer, .. }) = held.as_mut() else { return false };
            new.extend((!writer.wal.is_in_journal()).then_some(*log));
            let is_copied = journal.copy(&mut writer.wal);
            if !is_copied {
                log.wake(Wake::Write);
            }
            is_copied
        });
        let begin = Instant::now();
        if let Err(error) = journal.sync() {
            self.fail(&error);
            return logs.iter().for_each(|log| log.wake(Wake::Write));
        }
        let took = begin.elapsed();
        synced();
        let durable = appended
            .into_iter()
            .filter_map(|(log, mut held)| Some((log.clone(), log.synced(held.as_mut()?, took)?)));
        let durable: Vec<_> = durable.collect();
        self.runtime.spawn(async move { durable.iter().for_each(|(log, token)| log.report(*token)) });
        if let Err(error) = self.invite(&mut journal, &new).and_then(|()| journal.tidy(SPARE_STEP_BYTES)) {
            self.fail(&error);
        }
        self.held_bytes.store(journal.held_bytes(), Ordering::Relaxed);
    }

    fn invite(&self, journal: &mut Journal, logs: &[&Arc<Log>]) -> Result<(), WalError> {
        // Nothing would close a journal that starts after the last log.
        for log in logs.iter().filter(|_| self.logs.load(Ordering::Relaxed) > 0) {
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
fn run(rounds: &Weak<Rounds>, mut next: NextRound) {
    // The logs that are not idle yet, and the time from which on they are.
    let mut busy = BTreeMap::new();
    while let Some(logs) = next.gather(if busy.is_empty() { Duration::MAX } else { IDLE })
        && let Some(rounds) = rounds.upgrade()
    {
        if !logs.is_empty() {
            let begin = SystemClock.now();
            rounds.write(&logs, &mut || next.synced(begin, SystemClock.now()));
            rounds.gauge.measure();
            for log in logs {
                let idle_at = SystemClock.now() + log.idle();
                busy.insert(Arc::as_ptr(&log), (log, idle_at));
            }
        }
        let now = SystemClock.now();
        for (_, (log, _)) in busy.extract_if(.., |_, (_, idle_at)| now >= *idle_at) {
            log.wake(Wake::Write);
        }
    }
}

/// The requests for the next round.
struct NextRound {
    queue: mpsc::Receiver<Vec<Request>>,
    logs: Vec<Arc<Log>>,
    linger: Linger,
}

impl NextRound {
    /// Takes these requests, and all that have arrived.
    fn receive(&mut self, first: Vec<Request>) {
        for request in first.into_iter().chain(self.queue.try_iter().flatten()) {
            self.linger.queued(request.writes, request.at);
            self.logs.extend(request.log);
        }
    }

    /// Returns the logs when it is time to start their round, and none after the timeout. `None` if no request can follow.
    fn gather(&mut self, timeout: Duration) -> Option<Vec<Arc<Log>>> {
        match self.queue.recv_timeout(if self.logs.is_empty() { timeout } else { Duration::ZERO }) {
            Err(mpsc::RecvTimeoutError::Disconnected) => return None,
            first => self.receive(first.unwrap_or_default()),
        }
        if self.logs.is_empty() {
            return Some(Vec::new());
        }
        let mut has_lingered = false;
        while let Some(wait) = self.linger.remaining(SystemClock.now()) {
            has_lingered = true;
            let Ok(more) = self.queue.recv_timeout(wait) else { break };
            self.receive(more);
        }
        if has_lingered {
            self.logs.iter().for_each(|log| log.metrics.lingered());
        }
        self.linger.begin();
        Some(std::mem::take(&mut self.logs))
    }

    /// The requests that have arrived during a sync are counted before its end, because they can be reactions to the previous one.
    fn synced(&mut self, begin: Monotonic, end: Monotonic) {
        self.receive(Vec::new());
        self.linger.end(end, end.since(begin));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_that_return_during_the_next_sync_make_rounds_linger() {
        let (requests, queue) = mpsc::channel();
        let mut next = NextRound { queue, logs: Vec::new(), linger: Linger::default() };
        let mut now = Monotonic::default();
        for _ in 0..20 {
            let begin = now;
            next.linger.begin();
            let at = begin + Duration::from_micros(300);
            requests.send(vec![Request { log: None, writes: 4, at }]).unwrap();
            now = begin + Duration::from_millis(2);
            next.synced(begin, now);
        }
        assert_eq!(next.linger.remaining(now), Some(Duration::from_micros(1_500)));
    }
}
