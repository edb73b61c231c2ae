//! The loop of the task: waits for mail or for the deadline of the replica, and runs a step.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use synod_types::{Clock as _, Error, ErrorCode, Monotonic};
use tokio::sync::watch;

use super::Worker;
use super::mail::Mail;
use super::summary::Summary;
use crate::clock::SystemClock;
use crate::host::inbox::Inbox;
use crate::telemetry::metrics::ReplicaMetrics;

/// The loop of the task: runs the steps of a replica.
pub(super) struct EventLoop {
    pub(super) inbox: Arc<Inbox<Mail>>,
    /// `None` if the replica was stopped or has panicked.
    pub(super) worker: Arc<Mutex<Option<Box<Worker>>>>,
    /// The time of the next step, in nanoseconds.
    pub(super) due: Arc<AtomicU64>,
    pub(super) metrics: Arc<ReplicaMetrics>,
    pub(super) summary: watch::Sender<Summary>,
}

impl EventLoop {
    pub(super) async fn run(self) {
        let mut mail = Vec::new();
        let mut deadline = SystemClock.now();
        // Most steps leave the deadline unchanged, so they share the timer.
        let mut timer = std::pin::pin!(tokio::time::sleep(Duration::ZERO));
        let mut set_for = None;
        loop {
            if set_for != Some(deadline) || timer.is_elapsed() {
                let wait = deadline.since(SystemClock.now());
                if wait.is_zero() {
                    set_for = None;
                } else {
                    set_for = Some(deadline);
                    timer.as_mut().reset(tokio::time::Instant::now() + wait);
                }
            }
            // Without a timer, the step is due, and takes only the mail that has arrived.
            let until = if set_for.is_some() { Some(timer.as_mut()) } else { None };
            self.inbox.take(&mut mail, until).await;
            if self.inbox.is_closed() {
                return;
            }
            match self.step(&mut mail) {
                Some(next) => deadline = next,
                // Dropping the remaining items closes their reply channels, which notifies the callers.
                None => return self.inbox.abandon(),
            }
        }
    }

    /// Runs one step of the replica. Returns the time of the next one, or `None` if the replica has ended.
    fn step(&self, mail: &mut Vec<Mail>) -> Option<Monotonic> {
        let mut held = self.worker.lock();
        let mut worker = held.take()?;
        // A panic is a bug, and ends the program `synod`. Where it unwinds, as in an embedded group, it must not block clients.
        let result = catch_unwind(AssertUnwindSafe(move || {
            worker.step(mail);
            worker
        }));
        if let Ok(worker) = result {
            let deadline = worker.replica.deadline();
            self.due.store(deadline.as_nanos(), Ordering::Relaxed);
            *held = Some(worker);
            return Some(deadline);
        }
        self.metrics.failed();
        let error = Error::new(ErrorCode::Internal, "the replica stopped because of an internal error");
        self.summary.send_modify(|summary| summary.failed = Some(error));
        self.due.store(u64::MAX, Ordering::Relaxed);
        None
    }
}
