//! Repeats a count that is too slow for the thread of a replica.

use std::sync::mpsc::{self, Receiver, TryRecvError};
use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};
use synod_primitives::{Environment, Meter};
use synod_replica::Replica;
use synod_storage::state::StateRead;

/// Minimum time between two samples.
const INTERVAL: Duration = Duration::from_secs(2);

/// The pause after a sample is this many times its CPU time, so sampling takes at most 1 % of a core.
const PAUSE_FACTOR: u32 = 100;

type Count<T> = fn(&dyn StateRead, Environment<'_>) -> T;

/// Runs a count on snapshots of the state, on another thread.
#[derive(Debug)]
pub(super) struct Sampler<T> {
    count: Count<T>,
    /// The sample in progress, and its CPU time.
    running: Option<Receiver<(T, Duration)>>,
    next: Instant,
}

impl<T: Send + 'static> Sampler<T> {
    pub(super) fn new(count: Count<T>) -> Self {
        Self { count, running: None, next: Instant::now() }
    }

    /// Returns a sample that has ended, or starts one if it is wanted and due.
    pub(super) fn poll(&mut self, replica: &Replica, is_wanted: bool) -> Option<T> {
        match self.running.as_ref().map(Receiver::try_recv) {
            Some(Err(TryRecvError::Empty)) => {}
            Some(finished) => {
                let (sample, took) = finished.ok().unzip();
                self.running = None;
                self.next = Instant::now() + INTERVAL.max(took.unwrap_or_default() * PAUSE_FACTOR);
                return sample;
            }
            None if !is_wanted || Instant::now() < self.next => {}
            None => self.running = Some(start(replica, self.count)),
        }
        None
    }

    /// Makes the next sample due.
    pub(super) fn reset(&mut self) {
        self.next = Instant::now();
    }
}

/// Takes the snapshot in constant time.
fn start<T: Send + 'static>(replica: &Replica, count: Count<T>) -> Receiver<(T, Duration)> {
    let store = replica.machine().store().snapshot();
    let current = replica.machine().query_environment();
    let limits = current.limits.clone();
    let placement = current.placement.clone();
    let now = replica.query_time();
    let Environment { level, index, position, leader_since, wall_offset_ms, .. } = current;
    let Environment { session, sequence, acknowledged, user, .. } = current;
    let (sender, receiver) = mpsc::channel();
    tokio::task::spawn_blocking(move || {
        let environment = Environment {
            level,
            meter: &Meter::default(),
            limits: &limits,
            placement: &placement,
            index,
            position,
            now,
            leader_since,
            wall_offset_ms,
            session,
            sequence,
            acknowledged,
            user,
        };
        let begin = cpu_time();
        let sample = count(&*store, environment);
        // The replica might have stopped.
        let _ = sender.send((sample, cpu_time().saturating_sub(begin)));
    });
    receiver
}

/// The CPU time of this thread.
fn cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}
