//! A running worker: one loop receives messages, and each message waits for a place, runs its job, and is settled.

use std::fmt::Display;
use std::future::pending;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::StreamExt as _;
use futures::channel::mpsc;
use futures::stream::FuturesUnordered;
use synod_types::{ErrorCode, Monotonic};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{sleep, timeout};

use super::source::Held;
use super::{Job, Worker};
use crate::clock;
use crate::error::{Error, Result};

/// Maximum number of messages in one request.
const BATCH_MAX: usize = 64;

/// How long one request waits for messages.
const WAIT: Duration = Duration::from_secs(60);

/// The wait of a worker that ends without messages, and the delay before a request is repeated.
const PAUSE: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Working,
    /// No more jobs start.
    Finishing,
    /// The jobs are canceled.
    Aborting,
}

/// How the work on a message has ended.
enum Outcome {
    Succeeded,
    Failed(String),
    /// The job was canceled or not started, because the worker ends.
    Stopped,
    /// The message was delivered again, or removed.
    Lost,
}

struct Pool<'a> {
    worker: &'a Worker,
    /// Time after which a message that is not extended is delivered again. Known before the first message.
    timeout: OnceLock<Duration>,
    /// Permits for received messages.
    messages: Arc<Semaphore>,
    /// Permits for running jobs.
    jobs: Semaphore,
    phase: watch::Sender<Phase>,
}

pub(super) async fn run<W, E>(
    worker: &Worker,
    stop: impl Future,
    abort: impl Future,
    work: impl Fn(Job) -> W,
) -> Result<()>
where
    W: Future<Output = Result<(), E>>,
    E: Display,
{
    let pool = Pool {
        worker,
        timeout: OnceLock::new(),
        messages: Arc::new(Semaphore::new(worker.concurrency + worker.prefetch)),
        jobs: Semaphore::new(worker.concurrency),
        phase: watch::Sender::new(Phase::Working),
    };
    let (sender, mut received) = mpsc::unbounded();
    let receive = async {
        tokio::select! {
            biased;
            () = pool.reached(Phase::Finishing) => Ok(()),
            ended = pool.receive(sender) => ended.inspect_err(|_| pool.enter(Phase::Finishing)),
        }
    };
    // With the closure of `for_each_concurrent`, the compiler cannot prove that this future is `Send`.
    let process = async {
        let mut held = FuturesUnordered::new();
        loop {
            tokio::select! {
                Some((message, permit)) = received.next() => held.push(pool.process(message, permit, &work)),
                Some(()) = held.next() => {}
                else => break,
            }
        }
    };
    let phases = async {
        tokio::select! {
            _ = stop => pool.enter(Phase::Finishing),
            () = pool.reached(Phase::Finishing) => {}
        }
        let _ = timeout(worker.grace, abort).await;
        pool.enter(Phase::Aborting);
        pending().await
    };
    tokio::select! {
        biased;
        never = phases => never,
        (ended, ()) = futures::future::join(receive, process) => ended,
    }
}

impl Pool<'_> {
    fn enter(&self, next: Phase) {
        self.phase.send_modify(|phase| *phase = next.max(*phase));
    }

    async fn reached(&self, expected: Phase) {
        // The sender is in `self`, so this cannot fail.
        let _ = self.phase.subscribe().wait_for(|phase| *phase >= expected).await;
    }

    /// Receives messages until an error that cannot pass, or until there are none for a worker that ends then.
    async fn receive(&self, sender: mpsc::UnboundedSender<(Held, OwnedSemaphorePermit)>) -> Result<()> {
        let mut is_available = true;
        loop {
            match self.receive_once(&sender).await {
                Ok(true) => return Ok(()),
                Ok(false) => is_available = true,
                Err(error) if error.can_pass() => {
                    if std::mem::take(&mut is_available) {
                        tracing::warn!(name = self.name(), %error, "cannot receive messages, will retry");
                    }
                    sleep(PAUSE).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Receives as many messages as there are permits. Returns whether the worker is done.
    async fn receive_once(
        &self,
        sender: &mpsc::UnboundedSender<(Held, OwnedSemaphorePermit)>,
    ) -> Result<bool> {
        let Worker { source, until_empty, .. } = self.worker;
        if self.timeout.get().is_none() {
            let _ = self.timeout.set(source.timeout().await?);
        }
        let first = self.messages.clone().acquire_owned().await.map_err(|_| Error::closed())?;
        let more = std::iter::from_fn(|| self.messages.clone().try_acquire_owned().ok());
        let permits: Vec<_> = [first].into_iter().chain(more).take(BATCH_MAX).collect();
        let messages = source.receive(permits.len() as u64, if *until_empty { PAUSE } else { WAIT }).await?;
        if messages.is_empty() {
            if *until_empty && source.is_empty().await? {
                return Ok(true);
            }
            sleep(PAUSE).await;
        }
        // The receiver ends only after this sender.
        messages.into_iter().zip(permits).for_each(|job| drop(sender.unbounded_send(job)));
        Ok(false)
    }

    /// Runs the job of a message while it extends the message, and then settles it.
    async fn process<W, E>(&self, mut message: Held, permit: OwnedSemaphorePermit, work: &impl Fn(Job) -> W)
    where
        W: Future<Output = Result<(), E>>,
        E: Display,
    {
        let (ended, lost, (cancel, canceled)) = (Notify::new(), Notify::new(), watch::channel(false));
        let length = self.timeout.get().copied().unwrap_or_default();
        let held_until = watch::Sender::new(clock::now() + length);
        let (value, deliveries, of_stream) = message.delivery.content();
        let sequence = of_stream.as_ref().map(|message| message.sequence);
        let job = Job { value, deliveries, message: of_stream, canceled, is_declined: Arc::default() };
        let (is_declined, Held { delivery, is_started, .. }) = (job.is_declined.clone(), &mut message);
        let execute = async {
            let start = || {
                *is_started = true;
                work(job)
            };
            let outcome = self.execute(start, held_until.subscribe(), &lost, &cancel).await;
            // The next message does not wait for the acknowledgment of this one.
            drop(permit);
            ended.notify_one();
            outcome
        };
        // A request is never canceled, because its response has the new receipt.
        let extend = async {
            let mut pause = length / 3;
            while timeout(pause, ended.notified()).await.is_err() {
                let sent_at = clock::now();
                pause = match delivery.extend(length).await.map_err(|error| error.code()) {
                    Ok(()) => {
                        held_until.send_replace(sent_at + length);
                        (sent_at + length / 3).since(clock::now())
                    }
                    Err(ErrorCode::NotHeld | ErrorCode::NotFound) => return lost.notify_one(),
                    Err(_) => PAUSE.min(length / 3),
                };
            }
        };
        let (outcome, ()) = tokio::join!(execute, extend);
        message.is_started &= !is_declined.load(Ordering::Acquire);
        let settled = match outcome {
            Outcome::Lost => Ok(false),
            // Dropping the message returns it.
            Outcome::Stopped => return,
            _ if !message.is_started => return,
            Outcome::Succeeded => self.persist(|| message.delivery.acknowledge()).await,
            Outcome::Failed(error) => {
                tracing::warn!(name = self.name(), sequence, deliveries, error, "job failed");
                self.persist(|| message.delivery.reject(self.worker.delay_after(deliveries))).await
            }
        };
        message.is_settled = true;
        match settled {
            Ok(true) => {}
            Ok(false) => tracing::warn!(
                name = self.name(),
                sequence,
                "message lost: its timeout has ended, or it was removed"
            ),
            Err(error) => {
                tracing::warn!(name = self.name(), sequence, %error, "cannot settle a message, so it might be delivered again")
            }
        }
    }

    async fn execute<W, E>(
        &self,
        start: impl FnOnce() -> W,
        mut held_until: watch::Receiver<Monotonic>,
        lost: &Notify,
        cancel: &watch::Sender<bool>,
    ) -> Outcome
    where
        W: Future<Output = Result<(), E>>,
        E: Display,
    {
        let turn = async {
            let permit = self.jobs.acquire().await;
            // After its timeout, another worker might have the message.
            let _ = held_until.wait_for(|until| clock::now() < *until).await;
            permit
        };
        let _permit = tokio::select! {
            biased;
            () = lost.notified() => return Outcome::Lost,
            () = self.reached(Phase::Finishing) => return Outcome::Stopped,
            permit = turn => permit,
        };
        let mut job = pin!(start());
        let interrupted = tokio::select! {
            biased;
            ended = &mut job => return ended.map_or_else(|error| Outcome::Failed(error.to_string()), |()| Outcome::Succeeded),
            () = lost.notified() => Outcome::Lost,
            () = self.reached(Phase::Aborting) => Outcome::Stopped,
        };
        cancel.send_replace(true);
        // A canceled job can return `Ok` without having done its work.
        let _ = timeout(self.worker.cleanup_time, job).await;
        interrupted
    }

    /// Repeats a request through an outage, until the grace period is over.
    async fn persist<R: Future<Output = Result<bool>>>(&self, request: impl Fn() -> R) -> Result<bool> {
        let mut is_uncertain = false;
        loop {
            match request().await {
                Err(error) if error.can_pass() && *self.phase.borrow() < Phase::Aborting => {
                    is_uncertain |= error.may_have_happened();
                    sleep(PAUSE).await;
                }
                settled => return settled.map(|was_held| was_held || is_uncertain),
            }
        }
    }

    fn name(&self) -> &str {
        self.worker.source.handle().name()
    }
}
