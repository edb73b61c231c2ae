//! `queue run` and `stream run`: run a command for each message.
//!
//! Each command leads its own process group, so Ctrl-C reaches only the worker, which lets the commands finish.

use std::cell::{Cell, OnceCell};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::future::pending;
use std::pin::pin;
use std::process::Stdio;
use std::time::Duration;

use futures::FutureExt as _;
use rustix::process::Signal;
use synod_client::worker::{self, Job};
use tokio::io::AsyncWriteExt as _;
use tokio::process::Child;
use tokio::sync::{Mutex, Notify, watch};
use tokio::time::{Instant, timeout};

use super::command_runner::{command_of, exit_of, spawn, unwaitable};
use super::watchdog::{Processes, Watchdog};
use crate::exit::{Exit, Failure};
use crate::progress::notice;
use crate::stop::Stop;
use crate::{input, output};

/// Time from SIGTERM to SIGKILL for a command.
const KILL_AFTER: Duration = Duration::from_secs(2);

/// The same after the worker was killed. It is short, because another worker can get the message soon.
const KILL_ORPHANS_AFTER: Duration = Duration::from_millis(300);

/// Maximum time from the death of a command to the same signal for the worker. systemd signals all processes, one by one.
const SIGNAL_LAG: Duration = Duration::from_millis(500);

/// The client starts the time limit of a job up to this much before the job runs.
const START_LAG: Duration = Duration::from_millis(50);

/// The default of `--retry-delay`.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Maximum size of an environment variable. With much more, the command could not start. The headers of a queue always fit.
const VARIABLE_BYTES_MAX: usize = 64 << 10;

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
    /// Time until a message is delivered again after its command has failed. It doubles with each failure, and varies by up to
    /// 25% [default: 1s, or the --backoff of a consumer].
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    retry_delay: Option<Duration>,
    /// Maximum of the delay that doubles [default: 5m].
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    max_retry_delay: Option<Duration>,
    /// Time after which a command is stopped. Its delivery has then failed [default: no limit].
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    time_limit: Option<Duration>,
    /// Exit code with which a command postpones its message by --retry-delay, or 1s. This delivery does not count.
    #[arg(long, value_name = "CODE", value_parser = clap::value_parser!(u8).range(1..))]
    later_exit_code: Option<u8>,
    /// Exit code with which a command reports that its message can never succeed. It is not delivered again.
    #[arg(long, value_name = "CODE", value_parser = clap::value_parser!(u8).range(1..))]
    never_exit_code: Option<u8>,
    /// Name of this worker in listings, up to 128 bytes [default: HOSTNAME:PID].
    #[arg(long, value_name = "NAME")]
    worker_name: Option<String>,
    /// Time that the commands have to finish after Ctrl-C or SIGTERM, or `unlimited`. Then, or after a second signal, they are
    /// stopped and their messages are returned.
    #[arg(long, value_name = "DURATION", default_value = "20s", value_parser = grace)]
    grace: Duration,
    /// Exit when no message is ready, delayed or in progress, instead of waiting for new ones.
    #[arg(long)]
    until_empty: bool,
    /// Has no effect: no log or error has the payload.
    #[arg(long = "hide-payload", hide = true)]
    _hide_payload: bool,
    /// Command to run, with its arguments. It reads the message from standard input.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

fn grace(text: &str) -> Result<Duration, String> {
    if text == "unlimited" {
        return Ok(Duration::MAX);
    }
    input::duration(text).map_err(|problem| format!("{problem}, or \"unlimited\""))
}

impl Worker {
    /// Processes messages until a signal. The commands get `names` as environment variables.
    pub(super) async fn run(&self, worker: worker::Worker, names: &[(&str, &str)]) -> Result<(), Failure> {
        let worker = self.configure(worker)?;
        let watchdog = Watchdog::start(KILL_ORPHANS_AFTER, false);
        let ended = self.work(worker, names, &watchdog).await;
        watchdog.dismiss().await;
        ended
    }

    async fn work(
        &self,
        worker: worker::Worker,
        names: &[(&str, &str)],
        watchdog: &Watchdog,
    ) -> Result<(), Failure> {
        let signals = Mutex::new(Stop::new()?);
        let (failure, failed, running) = (OnceCell::new(), Notify::new(), Cell::new(0));
        let stopping = watch::Sender::new(false);
        let stop = async {
            // After the output was closed, every command that prints would fail.
            let _ = signals.lock().await.or_closed(failed.notified().map(Ok::<_, Failure>)).await;
            stopping.send_replace(true);
            if running.get() > 0 {
                self.announce_stop();
            }
        };
        let abort = async { signals.lock().await.requested().await };
        let [succeeded, unsuccessful, stopped, postponed] = [0_u64; 4].map(Cell::new);
        let work = async |job: Job| {
            let exit = async {
                let started = Instant::now();
                let child = self.start(&job, names).inspect_err(|_| job.decline())?;
                running.update(|count| count + 1);
                let exit = watchdog.guard(child.id(), finish(child, &job, &stopping, started)).await;
                running.update(|count| count - 1);
                exit
            };
            match exit.await {
                Ok(End::Exited(Exit::SUCCESS)) => {
                    // A cancellation at the same moment must not repeat the command.
                    job.complete();
                    succeeded.update(|count| count + 1);
                    Ok(())
                }
                Ok(End::Exited(Exit(code))) if self.later_exit_code == Some(code) => {
                    job.later(self.retry_delay.unwrap_or(RETRY_DELAY));
                    postponed.update(|count| count + 1);
                    Ok(())
                }
                Ok(End::Exited(Exit(code))) => {
                    if self.never_exit_code == Some(code) {
                        job.never();
                    }
                    unsuccessful.update(|count| count + 1);
                    // The log names the job by its ID. It has more readers than the payload.
                    Err(format!("the command failed with exit code {code}"))
                }
                Ok(End::Interrupted) => {
                    job.later(Duration::ZERO);
                    stopped.update(|count| count + 1);
                    Ok(())
                }
                Ok(End::Canceled { after }) => {
                    let is_late = self.time_limit.is_some_and(|limit| after + START_LAG >= limit);
                    let counter = if is_late { &unsuccessful } else { &stopped };
                    counter.update(|count| count + 1);
                    Err("the command was stopped".to_owned())
                }
                Err(error) => {
                    failed.notify_one();
                    Err(failure.get_or_init(|| error).message.clone())
                }
            }
        };
        let ended = worker.run_with_abort(stop, abort, work).await;
        let counts = [succeeded, unsuccessful, stopped, postponed].map(Cell::into_inner);
        if ended.is_ok() || counts != [0; 4] {
            let [succeeded, unsuccessful, stopped, postponed] = counts;
            let more = if postponed > 0 { format!(", {postponed} postponed") } else { String::new() };
            notice(&format!(
                "commands: {succeeded} succeeded, {unsuccessful} failed, {stopped} stopped{more}"
            ));
        }
        ended?;
        failure.into_inner().map_or(Ok(()), Err)
    }

    fn announce_stop(&self) {
        let time =
            if self.grace == Duration::MAX { "unlimited time".into() } else { output::duration(self.grace) };
        notice(&format!("stopping: the running commands have {time} to finish"));
    }

    fn configure(&self, worker: worker::Worker) -> Result<worker::Worker, Failure> {
        if self.later_exit_code.is_some() && self.later_exit_code == self.never_exit_code {
            return Err(Failure::usage("--later-exit-code and --never-exit-code are equal: use two codes"));
        }
        let worker = worker.concurrency(self.concurrency.into()).prefetch(self.prefetch.into());
        let worker = worker.grace(self.grace).cleanup_time(10 * KILL_AFTER);
        let worker = self.retry_delay.into_iter().fold(worker, worker::Worker::retry_delay);
        let worker = self.max_retry_delay.into_iter().fold(worker, worker::Worker::max_retry_delay);
        let worker = self.time_limit.into_iter().fold(worker, worker::Worker::time_limit);
        let worker = self.worker_name.iter().fold(worker, |worker, name| worker.name(name.as_str()));
        Ok(if self.until_empty { worker.until_empty() } else { worker })
    }

    fn start(&self, job: &Job, names: &[(&str, &str)]) -> Result<Child, Failure> {
        let mut command = command_of(&self.command)?;
        command.process_group(0).stdin(Stdio::piped());
        command.envs(names.iter().copied()).env("SYNOD_DELIVERIES", job.deliveries.to_string());
        let headers = job.message.as_ref().map_or(&job.record.headers, |message| &message.headers);
        command
            .env("SYNOD_MESSAGE_ID", &job.record.id)
            .env_remove("SYNOD_HEADERS")
            .envs(variables_of(headers));
        if let Some(message) = &job.message {
            command
                .env("SYNOD_SUBJECT", &message.subject)
                .env("SYNOD_SEQUENCE", message.sequence.to_string());
        }
        spawn(&mut command)
    }
}

/// Returns the environment variables for headers, except those with which no command could start.
fn variables_of(headers: &[(String, String)]) -> Vec<(&'static str, String)> {
    let headers: BTreeMap<String, String> = headers.iter().cloned().collect();
    let variables = [
        ("SYNOD_HEADERS", output::json_line(&headers).ok()),
        ("TRACEPARENT", headers.get("traceparent").cloned()),
    ];
    let is_valid = |value: &String| value.len() <= VARIABLE_BYTES_MAX && !value.contains('\0');
    variables.into_iter().filter_map(|(name, value)| Some((name, value.filter(is_valid)?))).collect()
}

/// How a command has ended.
enum End {
    Exited(Exit),
    /// By a signal that also stops the worker.
    Interrupted,
    /// By the worker, because the job was canceled.
    Canceled {
        after: Duration,
    },
}

async fn end_of(exit: Exit, stopping: &watch::Sender<bool>) -> End {
    let stops = [Signal::INT, Signal::TERM, Signal::HUP].map(|signal| Exit::signalled(signal.as_raw()));
    let mut stopping = stopping.subscribe();
    let is_interrupted = stops.contains(&exit)
        && timeout(SIGNAL_LAG, stopping.wait_for(|is_stopping| *is_stopping)).await.is_ok();
    if is_interrupted { End::Interrupted } else { End::Exited(exit) }
}

/// Passes the message to a command, and waits for its end.
async fn finish(
    mut child: Child,
    job: &Job,
    stopping: &watch::Sender<bool>,
    started: Instant,
) -> Result<End, Failure> {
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
        status = child.wait() => return Ok(end_of(exit_of(status.map_err(unwaitable)?), stopping).await),
        () = job.canceled() => {}
    }
    let after = started.elapsed();
    // Its input stays open, so that the command cannot take a part of the message for the whole.
    if let Some(processes) = processes {
        processes.stop_child(&mut child, KILL_AFTER).await;
    }
    child.wait().await.map_err(unwaitable)?;
    Ok(End::Canceled { after })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn death_by_a_signal_is_excused_only_if_the_worker_stops_too() {
        let stopping = watch::Sender::new(false);
        assert!(matches!(end_of(Exit(143), &stopping).await, End::Exited(Exit(143))));
        let late_signal = async {
            tokio::time::sleep(SIGNAL_LAG / 2).await;
            stopping.send_replace(true);
        };
        let (end, ()) = tokio::join!(end_of(Exit(143), &stopping), late_signal);
        assert!(matches!(end, End::Interrupted));
        assert!(matches!(end_of(Exit(1), &stopping).await, End::Exited(Exit(1))));
    }

    #[test]
    fn no_header_prevents_the_start_of_a_command() {
        let of = |value: &str| variables_of(&[("traceparent".to_owned(), value.to_owned())]);
        assert_eq!(of("00-ab")[1], ("TRACEPARENT", "00-ab".to_owned()));
        assert_eq!(of("\0"), [("SYNOD_HEADERS", r#"{"traceparent":"\u0000"}"#.to_owned())]);
        assert!(of(&"a".repeat(200_000)).is_empty());
    }
}
