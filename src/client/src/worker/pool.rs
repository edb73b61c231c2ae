//! A running worker: the loop that receives messages, and the phases of the stop.

use std::fmt::Display;
use std::future::pending;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::StreamExt as _;
use futures::channel::mpsc;
use futures::future::join;
use futures::stream::FuturesUnordered;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{sleep, timeout};

use super::calls::Calls;
use super::held::Held;
use super::source::Timing;
use super::{Job, Worker, call};
use crate::clock;
use crate::error::{Error, Result};

/// Maximum number of messages in one request.
const BATCH_MAX: usize = 64;

/// How long one request waits for messages.
const WAIT: Duration = Duration::from_secs(60);

/// The wait of a worker that ends without messages, and the delay before a request is repeated.
pub(super) const PAUSE: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    Working,
    /// No more jobs start.
    Finishing,
    /// The jobs are canceled.
    Aborting,
}

pub(super) struct Pool<'a> {
    pub(super) worker: &'a Worker,
    /// Known before the first message.
    pub(super) timing: OnceLock<Timing>,
    /// Permits for received messages.
    messages: Arc<Semaphore>,
    /// Permits for running jobs.
    pub(super) jobs: Semaphore,
    pub(super) calls: Calls,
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
        timing: OnceLock::new(),
        messages: Arc::new(Semaphore::new(worker.concurrency + worker.prefetch)),
        jobs: Semaphore::new(worker.concurrency),
        calls: Calls::default(),
        phase: watch::Sender::new(Phase::Working),
    };
    let (sender, mut received) = mpsc::unbounded();
    let (handle, mut ended) = (worker.source.handle(), Ok(()));
    let receive = async {
        ended = tokio::select! {
            biased;
            () = pool.reached(Phase::Finishing) => if handle.group.is_closing() { Err(Error::closed()) } else { Ok(()) },
            ended = pool.receive(sender) => ended.inspect_err(|_| pool.enter(Phase::Finishing)),
        };
    };
    // With the closure of `for_each_concurrent`, the compiler cannot prove that this future is `Send`.
    let process = async {
        let mut held = FuturesUnordered::new();
        loop {
            tokio::select! {
                Some((message, permit)) = received.next() => held.push(call::process(&pool, message, permit, &work)),
                Some(()) = held.next() => {}
                else => break,
            }
        }
    };
    let finish = async {
        join(receive, process).await;
        // The last receive returns its messages in a cleanup.
        let _ = timeout(handle.timeout, handle.group.finish_cleanups()).await;
    };
    let mut closing = handle.group.closing();
    let abort_at_close = async {
        let _ = closing.wait_for(|is_closing| *is_closing).await;
        pool.enter(Phase::Aborting);
        pending::<()>().await;
    };
    tokio::select! {
        biased;
        () = abort_at_close => {}
        () = pool.stop(stop, abort) => {
            tracing::warn!(name = pool.name(), "worker ends without a response, so its messages might be delivered again");
        }
        () = finish => {}
    }
    ended
}

impl Pool<'_> {
    /// Enters the phases of the stop. Returns when the worker no longer waits for its settlements.
    async fn stop(&self, stop: impl Future, abort: impl Future) {
        tokio::select! {
            _ = stop => self.enter(Phase::Finishing),
            () = self.reached(Phase::Finishing) => {}
        }
        let grace = async {
            let _ = timeout(self.worker.grace, abort).await;
            self.enter(Phase::Aborting);
        };
        let after_jobs = async {
            let _all = self.jobs.acquire_many(self.worker.concurrency as u32).await;
            sleep(self.worker.source.handle().timeout).await;
        };
        join(grace, after_jobs).await;
    }

    fn enter(&self, next: Phase) {
        self.phase.send_modify(|phase| *phase = next.max(*phase));
    }

    pub(super) async fn reached(&self, expected: Phase) {
        // The sender is in `self`, so this cannot fail.
        let _ = self.phase.subscribe().wait_for(|phase| *phase >= expected).await;
    }

    /// Receives messages until an error that cannot pass, or until there are none for a worker that ends then.
    async fn receive(&self, sender: mpsc::UnboundedSender<(Held, OwnedSemaphorePermit)>) -> Result<()> {
        let name = self.worker.name.clone().unwrap_or_else(default_name);
        let mut is_available = true;
        loop {
            match self.receive_once(&name, &sender).await {
                Ok(true) => return Ok(()),
                Ok(false) => is_available = true,
                Err(error) if error.can_pass() => {
                    if std::mem::take(&mut is_available) {
                        tracing::warn!(name = self.name(), %error, "cannot receive messages, will retry");
                    }
                    clock::pause(PAUSE).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Receives as many messages as there are permits. Returns whether the worker is done.
    async fn receive_once(
        &self,
        name: &str,
        sender: &mpsc::UnboundedSender<(Held, OwnedSemaphorePermit)>,
    ) -> Result<bool> {
        let Worker { source, until_empty, .. } = self.worker;
        if self.timing.get().is_none() {
            let _ = self.timing.set(source.timing().await?);
        }
        let first = self.messages.clone().acquire_owned().await.map_err(|_| Error::closed())?;
        let more = std::iter::from_fn(|| self.messages.clone().try_acquire_owned().ok());
        let permits: Vec<_> = [first].into_iter().chain(more).take(BATCH_MAX).collect();
        let messages =
            source.receive(name, permits.len() as u64, if *until_empty { PAUSE } else { WAIT }).await?;
        if messages.is_empty() {
            if *until_empty && source.is_empty().await? {
                return Ok(true);
            }
            clock::pause(PAUSE).await;
        }
        // The receiver ends only after this sender.
        messages.into_iter().map(Held::new).zip(permits).for_each(|job| drop(sender.unbounded_send(job)));
        Ok(false)
    }

    pub(super) fn name(&self) -> &str {
        self.worker.source.handle().name()
    }
}

/// The name of the host and the ID of the process.
fn default_name() -> String {
    let mut host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let process = format!(":{}", std::process::id());
    host.truncate(host.floor_char_boundary(super::NAME_BYTES_MAX - process.len()));
    host + process.as_str()
}
