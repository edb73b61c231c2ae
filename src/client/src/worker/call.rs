//! The work on one message: it waits for a place, runs its job until that ends or is canceled, and is settled.

use std::any::Any;
use std::fmt::Display;
use std::future::pending;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::time::Duration;

use futures::FutureExt as _;
use synod_types::{ErrorCode, Monotonic};
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::timeout;
use tracing::{Instrument as _, Span};

use super::calls::{self, Key, Running};
use super::held::{Claim, Held};
use super::job::{Answer, Job};
use super::pool::{PAUSE, Phase, Pool};
use crate::clock;
use crate::primitives::settlement::{Settlement, Verdict};

/// How long a delivery without a time limit waits for an earlier call for its job.
const EARLIER_CALL_WAIT: Duration = Duration::from_secs(1);

/// For how long the delivery is then postponed.
const EARLIER_CALL_DELAY: Duration = Duration::from_secs(5);

const EARLIER_CALL: &str = "an earlier call for this job still runs";

/// How the work on a message has ended.
enum Outcome {
    /// The function has ended before any cancellation.
    Ended(Result<(), String>),
    /// The worker ends, and the job has not started.
    Unstarted,
    /// The grace period is over, or the client closes.
    Interrupted,
    TimeLimit,
    /// An earlier call for the job has not ended in time.
    Blocked,
    /// No extension has succeeded in time.
    Unconfirmed,
    /// The message was delivered again, or removed.
    Lost,
}

struct Call<'a> {
    pool: &'a Pool<'a>,
    key: Key,
    /// The number of this delivery among those that count.
    counted: u32,
    /// Time after which the message is delivered again, unless it is extended.
    timeout: Duration,
    /// Until then, no other worker has the message. `None` after the claim has ended.
    deadline: watch::Sender<Option<Monotonic>>,
    cancel: watch::Sender<bool>,
    span: Span,
}

pub(super) async fn process<W, E>(
    pool: &Pool<'_>,
    mut message: Held,
    permit: OwnedSemaphorePermit,
    work: &impl Fn(Job) -> W,
) where
    W: Future<Output = Result<(), E>>,
    E: Display,
{
    let (value, record, of_stream) = message.claim.delivery.content();
    let (deliveries, (cancel, canceled)) = (record.deliveries, watch::channel(false));
    let counted = deliveries.saturating_sub(record.excused).max(1);
    let timeout = pool.timing.get().map(|timing| timing.timeout(counted)).unwrap_or_default();
    let deadline = watch::Sender::new(Some(deadline_after(message.arrived, timeout)));
    let span = pool.worker.source.handle().job_span(&record.headers);
    let call = Call { pool, key: calls::key_of(&record), counted, timeout, deadline, cancel, span };
    let job = Job { value, deliveries, message: of_stream, record, canceled, answer: message.answer.clone() };
    let Held { claim, arrived, settlement, .. } = &mut message;
    let function = async move {
        *settlement = Some(Settlement::new(Verdict::Excused));
        // The alternate form of many errors includes their causes.
        work(job).await.map_err(|error| format!("{error:#}"))
    };
    let outcome = tokio::select! {
        biased;
        never = call.extend(claim, *arrived) => never,
        outcome = call.execute(function) => outcome,
    };
    // The next message does not wait for the acknowledgment of this one.
    drop(permit);
    message.settlement = call.settlement(&message, deliveries, outcome);
    message.settle().await;
}

/// As for locks, the clocks of client and server can differ in speed by 10%.
fn deadline_after(start: Monotonic, timeout: Duration) -> Monotonic {
    start + timeout / 10 * 9
}

fn panic_text(panic: Box<dyn Any + Send>) -> String {
    let text =
        panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref::<&str>().copied());
    format!("panic: {}", text.unwrap_or("no message"))
}

impl Call<'_> {
    /// Extends the message until the claim ends. Never returns.
    async fn extend(&self, claim: &mut Claim, arrived: Monotonic) -> Outcome {
        let interval = self.timeout / 3;
        clock::reached(arrived + interval).await;
        while self.held_until().is_some() {
            let sent_at = clock::now();
            let next = match claim.extend(self.timeout).await.map_err(|error| error.code()) {
                Ok(()) => {
                    let extended = deadline_after(sent_at, self.timeout);
                    self.deadline.send_modify(|deadline| *deadline = deadline.and(Some(extended)));
                    sent_at + interval
                }
                Err(ErrorCode::NotHeld | ErrorCode::NotFound) => break,
                Err(_) => clock::now() + PAUSE.min(interval),
            };
            clock::reached(next).await;
        }
        self.deadline.send_replace(None);
        pending().await
    }

    /// Waits until the job can start. Returns `None` if an earlier call for it outlasts the wait. That wait has a time limit of its own,
    /// so that a job whose first call never ends still becomes a dead letter.
    async fn begin(&self) -> Option<Running<'_>> {
        loop {
            // After the deadline, a job starts only if an extension succeeds.
            let _ = self.deadline.subscribe().wait_for(|deadline| Some(clock::now()) < *deadline).await;
            if let Some(running) = self.pool.calls.begin(&self.key) {
                return Some(running);
            }
            let wait = self.time_limit().unwrap_or(EARLIER_CALL_WAIT);
            timeout(wait, self.pool.calls.ended(&self.key)).await.ok()?;
        }
    }

    fn time_limit(&self) -> Option<Duration> {
        Some(self.pool.worker.time_limit).filter(|limit| *limit != Duration::MAX)
    }

    async fn execute(&self, function: impl Future<Output = Result<(), String>>) -> Outcome {
        let turn = async { (self.pool.jobs.acquire().await, self.begin().await) };
        let (_permit, running) = tokio::select! {
            biased;
            () = self.lost() => return Outcome::Lost,
            () = self.pool.reached(Phase::Finishing) => return Outcome::Unstarted,
            turn = turn => turn,
        };
        let Some(_running) = running else { return Outcome::Blocked };
        let limit = clock::now() + self.pool.worker.time_limit;
        let mut job = pin!(AssertUnwindSafe(function.instrument(self.span.clone())).catch_unwind());
        let cause = tokio::select! {
            biased;
            ended = &mut job => return Outcome::Ended(ended.unwrap_or_else(|panic| Err(panic_text(panic)))),
            () = self.lost() => Outcome::Lost,
            () = clock::reached(limit) => Outcome::TimeLimit,
            () = self.expire() => Outcome::Unconfirmed,
            () = self.pool.reached(Phase::Aborting) => Outcome::Interrupted,
        };
        self.cancel.send_replace(true);
        // A canceled job can return `Ok` without having done its work.
        let cleanup_time = self.pool.worker.cleanup_time;
        if timeout(cleanup_time, job).await.is_err() && !cleanup_time.is_zero() {
            tracing::warn!(
                name = self.pool.name(),
                ?cleanup_time,
                "canceled job has not ended, so it is dropped"
            );
        }
        cause
    }

    fn held_until(&self) -> Option<Monotonic> {
        *self.deadline.borrow()
    }

    async fn lost(&self) {
        // The sender is in `self`, so this cannot fail.
        let _ = self.deadline.subscribe().wait_for(|deadline| deadline.is_none()).await;
    }

    /// Ends the claim at its deadline.
    async fn expire(&self) {
        while let Some(deadline) = self.held_until().filter(|deadline| clock::now() < *deadline) {
            clock::reached(deadline).await;
        }
        self.deadline.send_replace(None);
    }

    /// Decides how the delivery ends, and logs why.
    fn settlement(&self, message: &Held, deliveries: u32, outcome: Outcome) -> Option<Settlement> {
        let (worker, (name, id, sequence)) = (self.pool.worker, message.claim.delivery.names());
        let (_entered, excused) = (self.span.enter(), Settlement::new(Verdict::Excused));
        let (verdict, error) = match (outcome, message.answer.get()) {
            (_, Some(Answer::Complete)) | (Outcome::Ended(Ok(())), None) => {
                return Some(Settlement::new(Verdict::Done));
            }
            (_, Some(Answer::Decline)) | (Outcome::Unstarted, _) => {
                return Some(Settlement::new(Verdict::Unstarted));
            }
            (Outcome::Lost, _) => return None,
            (Outcome::Interrupted, _) => {
                tracing::info!(name, id, sequence, "job canceled: the worker ends");
                return Some(excused);
            }
            (Outcome::Unconfirmed, _) => {
                tracing::warn!(name, id, sequence, "job canceled: its message was not extended in time");
                return Some(excused);
            }
            (Outcome::Blocked, _) => {
                let Some(limit) = self.time_limit() else {
                    tracing::warn!(name, id, sequence, "job postponed: {EARLIER_CALL}");
                    return Some(excused.delay(Some(EARLIER_CALL_DELAY)));
                };
                (Verdict::Failed, format!("time limit of {limit:?} exceeded: {EARLIER_CALL}"))
            }
            (Outcome::Ended(_), Some(Answer::Later(delay))) => return Some(excused.delay(Some(delay))),
            (Outcome::Ended(ended), Some(Answer::Never)) => (Verdict::Dead, ended.err().unwrap_or_default()),
            (Outcome::Ended(Err(error)), None) => (Verdict::Failed, error),
            (Outcome::TimeLimit, _) => {
                (Verdict::Failed, format!("time limit of {:?} exceeded", worker.time_limit))
            }
        };
        let backoff = self.pool.timing.get().and_then(|timing| timing.backoff(self.counted));
        let delay = worker.jittered_delay(self.counted, backoff);
        let delay_ms = (verdict == Verdict::Failed).then_some(clock::millis(delay));
        self.span.record("otel.status_code", "error");
        tracing::warn!(name, id, sequence, deliveries, delay_ms, error = error.as_str(), "job failed");
        Some(Settlement::new(verdict).delay(Some(delay)).error(&error))
    }
}
