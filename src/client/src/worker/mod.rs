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

mod call;
mod calls;
mod held;
mod job;
mod pool;
mod source;

use std::fmt::Display;
use std::future::pending;
use std::time::Duration;

use synod_types::ErrorCode;

pub use self::job::Job;
pub(crate) use self::source::Source;
use crate::clock;
use crate::error::{Error, Result};

/// Maximum of the concurrency, and of the prefetch.
const MESSAGES_MAX: usize = 1_000;

const NAME_BYTES_MAX: usize = 128;

/// The longest backoff of a consumer.
const BACKOFF_MAX: Duration = Duration::from_secs(86_400);

/// The options of a worker, from [`Queue::worker`](crate::Queue::worker) or [`Consumer::worker`](crate::stream::Consumer::worker).
///
/// A worker extends each message until its job has ended. It acknowledges the message after `Ok`, and lets it be delivered again after
/// `Err` or a panic. It continues through outages of any length, but cancels a job before its message can reach another worker. A job
/// that is canceled by a stop, or has not started, does not use up a delivery. A redelivery never starts while the earlier call for its
/// job cleans up.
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
    /// Whether the program has set one of the two delays.
    has_own_delays: bool,
    time_limit: Duration,
    name: Option<String>,
    grace: Duration,
    cleanup_time: Duration,
    until_empty: bool,
}

impl Worker {
    pub(crate) const fn new(source: Source) -> Self {
        Self {
            source,
            concurrency: 1,
            prefetch: 0,
            retry_delay: Duration::from_secs(1),
            max_retry_delay: Duration::from_secs(300),
            has_own_delays: false,
            time_limit: Duration::MAX,
            name: None,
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

    /// Sets the time until a message is delivered again after its job has failed [default: 1 second]. It doubles with each failure,
    /// and varies at random by up to 25%. Without this option and the next, the backoff of a consumer applies, if it has one.
    pub const fn retry_delay(mut self, delay: Duration) -> Self {
        self.retry_delay = delay;
        self.has_own_delays = true;
        self
    }

    /// Sets the maximum of the delay that doubles [default: 5 minutes].
    pub const fn max_retry_delay(mut self, delay: Duration) -> Self {
        self.max_retry_delay = delay;
        self.has_own_delays = true;
        self
    }

    /// Cancels a job that has run for this time, which counts as a failure [default: no limit].
    pub const fn time_limit(mut self, limit: Duration) -> Self {
        self.time_limit = limit;
        self
    }

    /// Sets the name of the worker in listings of messages, at most 128 bytes [default: host name and process ID].
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// Sets the time that the jobs have to finish after the stop [default: 20 seconds]. Then they are canceled, and their messages are
    /// returned.
    pub const fn grace(mut self, grace: Duration) -> Self {
        self.grace = grace;
        self
    }

    /// Sets the time from [`Job::canceled`] until the worker drops the future of the job [default: 0]. With [`Duration::MAX`],
    /// the worker waits for each job without a limit, as work in [`tokio::task::spawn_blocking`] requires.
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
    /// In an outage, the worker waits for its acknowledgments until the grace period is over, and at least for the request timeout after
    /// its last job. Then the client continues in the background.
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
        if self.time_limit.is_zero() {
            return Err(Error::zero_time_limit());
        }
        let bytes = self.name.as_ref().map_or(0, String::len);
        if bytes > NAME_BYTES_MAX {
            let message = format!("the name of the worker has {bytes} bytes: use at most {NAME_BYTES_MAX}");
            return Err(Error::new(ErrorCode::Invalid, message));
        }
        pool::run(self, stop, abort, work).await
    }

    /// The delay after a failure. `backoff` is that of the consumer for this delivery.
    fn jittered_delay(&self, counted: u32, backoff: Option<Duration>) -> Duration {
        match backoff {
            Some(backoff) if !self.has_own_delays => clock::jittered(backoff, BACKOFF_MAX),
            _ => clock::jittered(self.delay_after(counted), self.max_retry_delay),
        }
    }

    fn delay_after(&self, deliveries: u32) -> Duration {
        let factor = 2_u32.saturating_pow(deliveries.saturating_sub(1));
        self.retry_delay.saturating_mul(factor).min(self.max_retry_delay.max(self.retry_delay))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::Duration;
    use crate::Client;

    #[tokio::test]
    async fn retry_delay_doubles_up_to_its_maximum() {
        let client = Client::embedded().await.unwrap();
        let worker = client.default_group().await.unwrap().queue("jobs").worker();
        let delays = [1, 2, 3, 10, u32::MAX].map(|deliveries| worker.delay_after(deliveries).as_secs());
        assert_eq!(delays, [1, 2, 4, 300, 300]);
    }

    #[tokio::test]
    async fn delays_vary_below_the_maximum_and_follow_the_backoff_unless_the_program_sets_them() {
        let client = Client::embedded().await.unwrap();
        let default = client.default_group().await.unwrap().queue("jobs").worker();
        let (own, backoff) =
            (default.clone().retry_delay(Duration::from_secs(2)), Some(Duration::from_secs(8)));
        for (worker, counted, backoff, range) in [
            (&default, 1, None, 1_000..=1_250),
            (&default, 20, None, 240_000..=300_000),
            (&default, 1, backoff, 8_000..=10_000),
            (&own, 1, backoff, 2_000..=2_500),
        ] {
            let delays: BTreeSet<u128> =
                (0..100).map(|_| worker.jittered_delay(counted, backoff).as_millis()).collect();
            assert!(delays.len() > 10 && delays.iter().all(|ms| range.contains(ms)), "{delays:?}");
        }
    }
}
