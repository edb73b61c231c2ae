//! `queue run` and `stream run`: run a command for each message.
//!
//! Each command leads its own process group, so Ctrl-C reaches only the worker, which lets the commands finish.

use std::cell::{Cell, OnceCell};
use std::ffi::OsString;
use std::future::pending;
use std::pin::pin;
use std::process::Stdio;
use std::time::Duration;

use futures::FutureExt as _;
use synod_client::worker::{self, Job};
use tokio::io::AsyncWriteExt as _;
use tokio::process::Child;
use tokio::sync::{Mutex, Notify};

use super::command_runner::{command_of, exit_of, spawn, unwaitable};
use super::watchdog::Processes;
use crate::exit::{Exit, Failure};
use crate::progress::notice;
use crate::stop::Stop;
use crate::{input, output};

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

impl Worker {
    /// Processes messages until a signal. The commands get `names` as environment variables.
    pub(super) async fn run(&self, worker: worker::Worker, names: &[(&str, &str)]) -> Result<(), Failure> {
        let worker = (worker.concurrency(self.concurrency.into()).prefetch(self.prefetch.into()))
            .retry_delay(self.retry_delay)
            .max_retry_delay(self.max_retry_delay)
            .grace(self.grace)
            .cleanup_time(10 * KILL_AFTER);
        let worker = if self.until_empty { worker.until_empty() } else { worker };
        let signals = Mutex::new(Stop::new()?);
        let (failure, failed, running) = (OnceCell::new(), Notify::new(), Cell::new(0));
        let stop = async {
            // After the output was closed, every command that prints would fail.
            let _ = signals.lock().await.or_closed(failed.notified().map(Ok::<_, Failure>)).await;
            if running.get() > 0 {
                notice(&format!(
                    "stopping: the running commands have {} to finish",
                    output::duration(self.grace)
                ));
            }
        };
        let abort = async { signals.lock().await.requested().await };
        let [succeeded, unsuccessful, stopped] = [0_u64; 3].map(Cell::new);
        let work = async |job: Job| {
            let exit = async {
                let child = self.start(&job, names).inspect_err(|_| job.decline())?;
                running.update(|count| count + 1);
                let exit = finish(child, &job).await;
                running.update(|count| count - 1);
                exit
            };
            match exit.await {
                Ok(Some(Exit::SUCCESS)) => {
                    succeeded.update(|count| count + 1);
                    Ok(())
                }
                Ok(Some(Exit(code))) => {
                    unsuccessful.update(|count| count + 1);
                    Err(format!("message {}: the command failed with exit code {code}", name_of(&job)))
                }
                Ok(None) => {
                    stopped.update(|count| count + 1);
                    Err("the command was stopped".to_owned())
                }
                Err(error) => {
                    failed.notify_one();
                    Err(failure.get_or_init(|| error).message.clone())
                }
            }
        };
        let ended = worker.run_with_abort(stop, abort, work).await;
        let [succeeded, unsuccessful, stopped] = [succeeded, unsuccessful, stopped].map(Cell::into_inner);
        if ended.is_ok() || succeeded + unsuccessful + stopped > 0 {
            notice(&format!("commands: {succeeded} succeeded, {unsuccessful} failed, {stopped} stopped"));
        }
        ended?;
        failure.into_inner().map_or(Ok(()), Err)
    }

    fn start(&self, job: &Job, names: &[(&str, &str)]) -> Result<Child, Failure> {
        let mut command = command_of(&self.command)?;
        command.process_group(0).stdin(Stdio::piped());
        command.envs(names.iter().copied()).env("SYNOD_DELIVERIES", job.deliveries.to_string());
        if let Some(message) = &job.message {
            command
                .env("SYNOD_SUBJECT", &message.subject)
                .env("SYNOD_SEQUENCE", message.sequence.to_string());
        }
        spawn(&mut command)
    }
}

/// Returns the sequence number of a message. In a queue, it has none, so this returns its start.
fn name_of(job: &Job) -> String {
    match &job.message {
        Some(message) => message.sequence.to_string(),
        None => format!("'{}'", output::excerpt(job.value.trim_ascii_end())),
    }
}

/// Passes the message to a command, and waits for its end. Returns `None` if the job was canceled.
async fn finish(mut child: Child, job: &Job) -> Result<Option<Exit>, Failure> {
    let (input, processes) = (child.stdin.take(), Processes::of(child.id(), false));
    let mut write = pin!(async {
        if let Some(mut input) = input {
            // An error means that the command does not read its input.
            let _ = input.write_all(&job.value).await;
        }
        pending().await
    });
    tokio::select! {
        biased;
        () = &mut write => {}
        status = child.wait() => return Ok(Some(exit_of(status.map_err(unwaitable)?))),
        () = job.canceled() => {}
    }
    // Its input stays open, so that the command cannot take a part of the message for the whole.
    if let Some(processes) = processes {
        processes.stop_child(&mut child, KILL_AFTER).await;
    }
    child.wait().await.map_err(unwaitable)?;
    Ok(None)
}
