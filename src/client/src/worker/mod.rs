//! Runs a function for each message of a queue, or of the consumer of a stream.
//!
//! ```
//! # async fn example(group: synod_client::Group, stop: impl Future) -> synod_client::Result<()> {
//! let worker = group.queue("jobs").worker().concurrency(8);
//! worker.run(stop, |job| async move {
//!     println!("{}", std::str::from_utf8(&job.value)?);
//!     Ok::<_, std::str::Utf8Error>(())
//! }).await
//! # }
//! ```

mod pool;
mod source;

use std::fmt::Display;
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use synod_types::ErrorCode;
use tokio::sync::watch;

pub(crate) use self::source::Source;
use crate::error::{Error, Result};
use crate::stream;

/// Maximum of the concurrency, and of the prefetch.
const MESSAGES_MAX: usize = 1_000;

/// The options of a worker, from [`Queue::worker`](crate::Queue::worker) or [`Consumer::worker`](stream::Consumer::worker).
///
/// A worker extends each message until its job has ended. It acknowledges the message after `Ok`, and lets it be delivered again after
/// `Err`. It continues through outages of any length. A message whose job has not started does not count as delivered.
///
/// The jobs run concurrently in the task of the worker, which also extends the messages. So a job must not block: give such work to
/// [`tokio::task::spawn_blocking`].
#[derive(Clone, Debug)]
#[must_use = "nothing is received until the worker runs"]
pub struct Worker {
    source: Source,
    concurrency: usize,
    prefetch: usize,
    retry_delay: Duration,
    max_retry_delay: Duration,
    grace: Duration,
    cleanup_time: Duration,
    until_empty: bool,
}

/// A message for the function of a worker.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Job {
    /// The bytes of the message.
    pub value: Bytes,
    /// How often the message was delivered, including this time.
    pub deliveries: u32,
    /// The whole message, if it is from a stream.
    pub message: Option<stream::Message>,
    canceled: watch::Receiver<bool>,
    is_declined: Arc<AtomicBool>,
}

impl Job {
    /// Waits until the message is lost, or the grace period is over. The job then has the [cleanup time](Worker::cleanup_time).
    pub async fn canceled(&self) {
        // Without the sender, the worker has ended.
        let _ = self.canceled.clone().wait_for(|is_canceled| *is_canceled).await;
    }

    /// Reports that no work has begun. When the function ends, the message is returned, and this delivery does not count. Also stop the
    /// worker, or it receives the message again at once.
    pub fn decline(&self) {
        self.is_declined.store(true, Ordering::Release);
    }
}

impl Worker {
    pub(crate) const fn new(source: Source) -> Self {
        Self {
            source,
            concurrency: 1,
            prefetch: 0,
            retry_delay: Duration::from_secs(1),
            max_retry_delay: Duration::from_secs(300),
            grace: Duration::from_secs(20),
            cleanup_time: Duration::ZERO,
            until_empty: false,
        }
    }

    /// Sets the maximum number of jobs that run at the same time, 1 to 1,000 [default: 1].
    pub const fn concurrency(mut self, concurrency: usize) -> Self {
        self.concurrency = concurrency;
        self
    }

    /// Sets the number of messages to receive before a job can start, 0 to 1,000 [default: 0]. This speeds up very short jobs, but keeps
    /// the messages from other workers.
    pub const fn prefetch(mut self, prefetch: usize) -> Self {
        self.prefetch = prefetch;
        self
    }

    /// Sets the time until a message is delivered again after its job has failed [default: 1 second]. It doubles with each delivery.
    pub const fn retry_delay(mut self, delay: Duration) -> Self {
        self.retry_delay = delay;
        self
    }

    /// Sets the maximum of the delay that doubles [default: 5 minutes].
    pub const fn max_retry_delay(mut self, delay: Duration) -> Self {
        self.max_retry_delay = delay;
        self
    }

    /// Sets the time that the jobs have to finish after the stop [default: 20 seconds]. Then they are canceled, and their messages are
    /// returned.
    pub const fn grace(mut self, grace: Duration) -> Self {
        self.grace = grace;
        self
    }

    /// Sets the time from [`Job::canceled`] until the worker drops the future of the job [default: 0].
    pub const fn cleanup_time(mut self, time: Duration) -> Self {
        self.cleanup_time = time;
        self
    }

    /// Ends the worker when no message is ready, delayed or in progress [default: waits for new ones].
    pub const fn until_empty(mut self) -> Self {
        self.until_empty = true;
        self
    }

    /// Runs `work` for each message, until `stop` completes and the running jobs have ended. Dropping the future drops the jobs, and
    /// returns their messages.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`] if an option is out of range, or the consumer does not acknowledge each message. An error of a receive
    /// that cannot pass stops the worker, and is returned after the jobs.
    pub async fn run<W, E>(&self, stop: impl Future, work: impl Fn(Job) -> W) -> Result<()>
    where
        W: Future<Output = Result<(), E>>,
        E: Display,
    {
        self.run_with_abort(stop, pending::<()>(), work).await
    }

    /// As [`Worker::run`]. `abort` is polled after the stop, and ends the grace period early, for example at a second signal.
    ///
    /// # Errors
    /// As [`Worker::run`].
    pub async fn run_with_abort<W, E>(
        &self,
        stop: impl Future,
        abort: impl Future,
        work: impl Fn(Job) -> W,
    ) -> Result<()>
    where
        W: Future<Output = Result<(), E>>,
        E: Display,
    {
        for (name, value, min) in [("concurrency", self.concurrency, 1), ("prefetch", self.prefetch, 0)] {
            if !(min..=MESSAGES_MAX).contains(&value) {
                return Err(Error::new(
                    ErrorCode::Invalid,
                    format!("{name} is {value}: use {min} to {MESSAGES_MAX}"),
                ));
            }
        }
        let ended = pool::run(self, stop, abort, work).await;
        self.source.handle().group.finish_cleanups().await;
        ended
    }

    fn delay_after(&self, deliveries: u32) -> Duration {
        let factor = 2_u32.saturating_pow(deliveries.saturating_sub(1));
        self.retry_delay.saturating_mul(factor).min(self.max_retry_delay.max(self.retry_delay))
    }
}

#[cfg(test)]
mod tests {
    use crate::Client;

    #[tokio::test]
    async fn retry_delay_doubles_up_to_its_maximum() {
        let client = Client::embedded().await.unwrap();
        let worker = client.default_group().await.unwrap().queue("jobs").worker();
        let delays = [1, 2, 3, 10, u32::MAX].map(|deliveries| worker.delay_after(deliveries).as_secs());
        assert_eq!(delays, [1, 2, 4, 300, 300]);
    }
}
