//! `queue run` and `stream run`: run a command for each message.
//!
//! A worker extends each message from its arrival until its command has ended. Each command leads its own process group, so
//! Ctrl-C reaches only the worker, which lets the commands finish.

use std::cell::OnceCell;
use std::ffi::OsString;
use std::future::pending;
use std::pin::pin;
use std::process::Stdio;
use std::time::Duration;

use futures::StreamExt as _;
use futures::channel::mpsc;
use synod_client::ErrorCode;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;
use tokio::sync::{Notify, Semaphore, SemaphorePermit, watch};
use tokio::time::sleep;

use super::command_runner::{command_of, exit_of, spawn, unwaitable};
use super::messages::{Received, Source};
use super::watchdog::Processes;
use crate::exit::{Exit, Failure};
use crate::progress::notice;
use crate::stop::Stop;
use crate::{input, output};

/// Maximum number of messages in one request.
const BATCH_MAX: usize = 64;

/// How long one request waits for messages.
const WAIT: Duration = Duration::from_secs(60);

/// The wait with `--until-empty`, and the delay before a request is repeated. After a signal, a request has this time to
/// return messages that are already on their way.
const PAUSE: Duration = Duration::from_millis(250);

/// Time from SIGTERM to SIGKILL for a command.
const KILL_AFTER: Duration = Duration::from_secs(2);

/// The options of a worker.
#[derive(clap::Args)]
#[group(skip)]
pub(super) struct Worker {
    /// Maximum number of commands that run at the same time, 1 to 1000.
    #[arg(long, short = 'j', value_name = "NUMBER", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=1_000))]
    concurrency: u16,
    /// Number of messages to receive before a command is free, 0 to 1000. This speeds up very short commands, but keeps the
    /// messages from other workers.
    #[arg(long, value_name = "NUMBER", default_value_t = 0, value_parser = clap::value_parser!(u16).range(..=1_000))]
    prefetch: u16,
    /// Time until a message is delivered again after its command has failed. It doubles with each delivery.
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = input::duration)]
    retry_delay: Duration,
    /// Maximum of the delay that doubles.
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = input::duration)]
    max_retry_delay: Duration,
    /// Time that the commands have to finish after Ctrl-C or SIGTERM. Then, or after a second signal, they are stopped and their
    /// messages are returned.
    #[arg(long, value_name = "DURATION", default_value = "20s", value_parser = input::duration)]
    grace: Duration,
    /// Exit when no message is ready, delayed or in progress, instead of waiting for new ones.
    #[arg(long)]
    until_empty: bool,
    /// Command to run, with its arguments. It reads the message from standard input.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Working,
    /// No more messages are received.
    Finishing,
    /// The commands are stopped.
    Aborting,
}

/// How the work on a message has ended.
enum Outcome {
    Exited(Exit),
    /// The command was stopped or not started, because the worker ends.
    Aborted,
    /// The message was delivered again, or removed.
    Lost,
}

/// A running worker.
struct Pool<'a> {
    worker: &'a Worker,
    source: &'a Source,
    /// Time after which a message that is not extended is delivered again.
    timeout: Duration,
    /// Permits for received messages.
    messages: Semaphore,
    /// Permits for running commands.
    commands: Semaphore,
    phase: watch::Sender<Phase>,
    /// The first error that ends the worker.
    failure: OnceCell<Failure>,
}

impl Worker {
    /// Processes messages until a signal. `timeout` is the shortest time for which a message stays with this worker.
    pub(super) async fn run(&self, source: &Source, timeout: Duration) -> Result<(), Failure> {
        let mut stop = Stop::with_output().await?;
        let pool = Pool {
            worker: self,
            source,
            timeout,
            messages: Semaphore::new(usize::from(self.concurrency + self.prefetch)),
            commands: Semaphore::new(self.concurrency.into()),
            phase: watch::Sender::new(Phase::Working),
            failure: OnceCell::new(),
        };
        let (sender, received) = mpsc::unbounded();
        let process = received.for_each_concurrent(None, |(message, permit)| pool.process(message, permit));
        let signals = async {
            // After the output was closed, every command that prints would fail.
            let _ = stop.or_closed(pending::<Result<(), Failure>>()).await;
            pool.enter(Phase::Finishing);
            if pool.commands.available_permits() < self.concurrency.into() {
                notice(&format!(
                    "stopping: the running commands have {} to finish",
                    output::duration(self.grace)
                ));
            }
            let _ = tokio::time::timeout(self.grace, stop.requested()).await;
            pool.enter(Phase::Aborting);
            pending().await
        };
        tokio::select! {
            ((), ()) = futures::future::join(pool.receive(sender), process) => {}
            () = signals => {}
        }
        pool.failure.into_inner().map_or(Ok(()), Err)
    }

    fn delay_after(&self, deliveries: u32) -> Duration {
        let factor = 2_u32.saturating_pow(deliveries.saturating_sub(1));
        self.retry_delay.saturating_mul(factor).min(self.max_retry_delay.max(self.retry_delay))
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

    fn fail(&self, failure: Failure) {
        self.failure.get_or_init(|| failure);
        self.enter(Phase::Finishing);
    }

    /// Receives as many messages as there are permits, until the worker ends.
    async fn receive<'p>(&'p self, sender: mpsc::UnboundedSender<(Received, SemaphorePermit<'p>)>) {
        let (wait, mut is_available) = (if self.worker.until_empty { PAUSE } else { WAIT }, true);
        loop {
            let first = tokio::select! {
                biased;
                () = self.reached(Phase::Finishing) => return,
                permit = self.messages.acquire() => permit.ok(),
            };
            let more = std::iter::from_fn(|| self.messages.try_acquire().ok());
            let permits: Vec<_> = first.into_iter().chain(more).take(BATCH_MAX).collect();
            let received = tokio::select! {
                biased;
                received = self.source.receive(permits.len() as u64, wait) => received,
                () = async { self.reached(Phase::Finishing).await; sleep(PAUSE).await } => return,
            };
            let is_done = match received {
                Ok(messages) if !messages.is_empty() => {
                    // The receiver ends only after this sender.
                    messages.into_iter().zip(permits).for_each(|job| drop(sender.unbounded_send(job)));
                    is_available = true;
                    continue;
                }
                Ok(_) if self.worker.until_empty => self.source.is_empty().await,
                other => other.map(|_| false),
            };
            match is_done {
                Ok(true) => return,
                Ok(false) => is_available = true,
                Err(error) if error.is_retryable() || error.code() == ErrorCode::SessionNotFound => {
                    if std::mem::take(&mut is_available) {
                        notice(&format!("cannot receive messages, will retry: {error}"));
                    }
                }
                Err(error) => return self.fail(error.into()),
            }
            sleep(PAUSE).await;
        }
    }

    /// Runs the command for a message, and acknowledges or returns it.
    async fn process(&self, mut message: Received, permit: SemaphorePermit<'_>) {
        let (ended, lost) = (Notify::new(), Notify::new());
        let (command, payload) = (self.command_for(&message), message.payload().clone());
        let execute = async {
            let outcome = async { self.execute(command?, &payload, &lost).await }.await;
            let outcome = outcome.unwrap_or_else(|failure| {
                self.fail(failure);
                Outcome::Aborted
            });
            // The next message does not wait for the acknowledgment of this one.
            drop(permit);
            ended.notify_one();
            outcome
        };
        // A request is never cancelled, because its response has the new receipt.
        let extend = async {
            while tokio::time::timeout(self.timeout / 3, ended.notified()).await.is_err() {
                let extended = message.extend(self.timeout).await;
                if extended
                    .is_err_and(|error| matches!(error.code(), ErrorCode::NotHeld | ErrorCode::NotFound))
                {
                    return lost.notify_one();
                }
            }
        };
        let (outcome, ()) = tokio::join!(execute, extend);
        self.settle(&message, outcome).await;
    }

    fn command_for(&self, message: &Received) -> Result<Command, Failure> {
        let mut command = command_of(&self.worker.command)?;
        command.process_group(0).stdin(Stdio::piped());
        command.envs(self.source.environment()).env("SYNOD_DELIVERIES", message.deliveries().to_string());
        if let Some(message) = message.of_stream() {
            command
                .env("SYNOD_SUBJECT", &message.subject)
                .env("SYNOD_SEQUENCE", message.sequence.to_string());
        }
        Ok(command)
    }

    async fn execute(&self, mut command: Command, payload: &[u8], lost: &Notify) -> Result<Outcome, Failure> {
        let mut interrupted = pin!(async {
            tokio::select! {
                () = lost.notified() => Outcome::Lost,
                () = self.reached(Phase::Aborting) => Outcome::Aborted,
            }
        });
        let _permit = tokio::select! {
            biased;
            outcome = &mut interrupted => return Ok(outcome),
            permit = self.commands.acquire() => permit,
        };
        let mut child = spawn(&mut command)?;
        let (input, processes) = (child.stdin.take(), Processes::of(child.id(), false));
        let mut write = pin!(async {
            if let Some(mut input) = input {
                // An error means that the command does not read its input.
                let _ = input.write_all(payload).await;
            }
            pending().await
        });
        let outcome = tokio::select! {
            biased;
            outcome = &mut write => outcome,
            status = child.wait() => return Ok(Outcome::Exited(exit_of(status.map_err(unwaitable)?))),
            outcome = &mut interrupted => outcome,
        };
        // Its input stays open, so that the command cannot take a part of the message for the whole.
        if let Some(processes) = processes {
            processes.stop_child(&mut child, KILL_AFTER).await;
        }
        child.wait().await.map_err(unwaitable)?;
        Ok(outcome)
    }

    async fn settle(&self, message: &Received, outcome: Outcome) {
        let name = message
            .of_stream()
            .map_or("a message".to_owned(), |message| format!("message {}", message.sequence));
        let settled = match outcome {
            Outcome::Exited(Exit::SUCCESS) => message.acknowledge().await,
            Outcome::Exited(Exit(code)) => {
                notice(&format!(
                    "the command failed with exit code {code} for delivery {} of {name}",
                    message.deliveries()
                ));
                message.reject(Some(self.worker.delay_after(message.deliveries()))).await
            }
            Outcome::Aborted => message.reject(None).await,
            Outcome::Lost => Ok(false),
        };
        match settled {
            Ok(true) => {}
            Ok(false) => notice(&format!("lost {name}: its timeout has ended, or it was removed")),
            Err(error) => notice(&format!(
                "cannot report the result of {name}, so it might be delivered again: {error}"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, FromArgMatches as _};

    use super::*;

    #[test]
    fn retry_delay_doubles_up_to_its_maximum() {
        let matches = Worker::augment_args(clap::Command::new("run")).get_matches_from(["run", "--", "true"]);
        let worker = Worker::from_arg_matches(&matches).unwrap();
        let delays = [1, 2, 3, 10, u32::MAX].map(|deliveries| worker.delay_after(deliveries).as_secs());
        assert_eq!(delays, [1, 2, 4, 300, 300]);
    }
}
