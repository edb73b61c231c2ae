//! The watchdog: a second process that stops the commands of its parent if that was killed.
//!
//! Nothing renews the lock, the leadership or the job of such a command, so another process would do the same work at the same
//! time. The parent writes `+PID` and `-PID` to the watchdog's standard input, one in each line. When that closes, the watchdog
//! stops the commands that are left.

use std::collections::HashSet;
use std::io::{self, PipeWriter, Write as _};
use std::process::Stdio;
use std::time::Duration;

use futures::future::join_all;
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, kill_process, kill_process_group, test_kill_process,
    test_kill_process_group, waitid,
};
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep};

use crate::exit::{Exit, Failure};
use crate::progress::notice;

/// Interval between checks whether the processes have ended.
const INTERVAL: Duration = Duration::from_millis(20);

/// Stop commands when standard input ends.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    grace_ms: u64,
    #[arg(long)]
    alone: bool,
}

impl Arguments {
    pub(crate) async fn run(self) -> Result<Exit, Failure> {
        // An error also means that the parent has ended.
        let left = running(io::stdin().lines().map_while(Result::ok));
        if left.is_empty() {
            return Ok(Exit::SUCCESS);
        }
        let grace = Duration::from_millis(self.grace_ms);
        join_all(left.into_iter().map(|pid| Processes { pid, is_alone: self.alone }.stop(grace))).await;
        notice("`synod` was killed; its commands were stopped");
        Ok(Exit::LOST)
    }
}

/// Returns the commands that have started and not ended.
fn running(lines: impl Iterator<Item = String>) -> HashSet<Pid> {
    let mut running = HashSet::new();
    for change in lines.filter_map(|line| line.parse::<i32>().ok()) {
        // A signal for the process group 1 would go to all processes.
        match change.checked_abs().and_then(Pid::from_raw).filter(|pid| !pid.is_init()) {
            Some(pid) if change > 0 => running.insert(pid),
            Some(pid) => running.remove(&pid),
            None => continue,
        };
    }
    running
}

/// The processes of a command.
#[derive(Clone, Copy, Debug)]
pub(super) struct Processes {
    pid: Pid,
    /// Whether to signal only the command, not its process group.
    is_alone: bool,
}

impl Processes {
    /// Returns the processes of the command with this process ID.
    pub(super) fn of(id: Option<u32>, is_alone: bool) -> Option<Self> {
        let pid = i32::try_from(id?).ok().and_then(Pid::from_raw)?;
        Some(Self { pid, is_alone })
    }

    /// Sends a signal. Continues suspended processes if the signal can end them: they would not handle it otherwise.
    pub(super) fn send(self, signal: Signal) {
        let send = |signal| match self.is_alone {
            true => kill_process(self.pid, signal),
            false => kill_process_group(self.pid, signal),
        };
        // An error means that the process has ended.
        let _ = send(signal);
        if matches!(signal, Signal::INT | Signal::TERM | Signal::HUP | Signal::QUIT) {
            let _ = send(Signal::CONT);
        }
    }

    /// Returns the signal that has suspended the command since the last call, if it is a child of this process.
    pub(super) fn suspended_by(self) -> Option<Signal> {
        let status = waitid(WaitId::Pid(self.pid), WaitIdOptions::STOPPED | WaitIdOptions::NOHANG);
        Signal::from_named_raw(status.ok()??.stopping_signal()?)
    }

    fn exist(self) -> bool {
        match self.is_alone {
            true => test_kill_process(self.pid).is_ok(),
            false => test_kill_process_group(self.pid).is_ok(),
        }
    }

    /// As [`Processes::stop`], for a child of this process. Reaps it and its orphans: a zombie counts as running, and the first
    /// process of a container might never reap it.
    pub(super) async fn stop_child(self, child: &mut Child, grace: Duration) {
        let reap = async {
            // The caller gets the status or the error again.
            let _ = child.wait().await;
            loop {
                let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG;
                while !self.is_alone && matches!(waitid(WaitId::Pgid(Some(self.pid)), options), Ok(Some(_))) {
                }
                sleep(INTERVAL).await;
            }
        };
        // If this fails, the first process gets the orphans, as usual.
        #[cfg(target_os = "linux")]
        let _ = rustix::process::set_child_subreaper(Some(rustix::process::getpid()));
        tokio::select! {
            biased;
            () = reap => {}
            () = self.stop(grace) => {}
        }
        #[cfg(target_os = "linux")]
        let _ = rustix::process::set_child_subreaper(None);
    }

    /// Sends SIGTERM, and SIGKILL to processes that are still running after the grace period. The parent of the
    /// processes must reap them meanwhile.
    pub(super) async fn stop(self, grace: Duration) {
        let deadline = Instant::now() + grace;
        self.send(Signal::TERM);
        while self.exist() {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                self.send(Signal::KILL);
                notice("the command did not stop in time and was killed");
                return;
            }
            sleep(INTERVAL.min(left)).await;
        }
    }
}

/// The watchdog process, as seen by its parent. The default has none, and protects nothing.
#[derive(Default)]
pub(super) struct Watchdog {
    process: Option<(Child, PipeWriter)>,
}

impl Watchdog {
    /// Starts a watchdog for any number of commands. With `is_alone`, it signals only a command, not its process group.
    pub(super) fn start(grace: Duration, is_alone: bool) -> Self {
        let started = std::env::current_exe().and_then(|program| {
            let (reader, writer) = io::pipe()?;
            let mut command = Command::new(program);
            // The name of the file can be that of the kubectl plugin.
            command.arg0("synod").arg("watchdog").args(is_alone.then_some("--alone"));
            command.arg(grace.as_millis().to_string()).env_remove("SYNOD_LOG");
            // In its own process group, so that signals from the terminal do not end it.
            Ok((command.process_group(0).stdin(reader).stdout(Stdio::null()).spawn()?, writer))
        });
        let warn = |error| {
            notice(&format!("cannot start the watchdog, so commands continue if `synod` is killed: {error}"));
        };
        Self { process: started.map_err(warn).ok() }
    }

    /// Has the watchdog stop a command that was just started, if this process ends before `end` returns or is dropped.
    pub(super) async fn guard<T>(&self, id: Option<u32>, end: impl Future<Output = T>) -> T {
        self.send('+', id);
        let _guarded = Guarded { watchdog: self, id };
        end.await
    }

    fn send(&self, sign: char, id: Option<u32>) {
        if let Some((mut pipe, id)) = self.process.as_ref().map(|(_, pipe)| pipe).zip(id) {
            // One write, so that a kill cannot cut the number. An error means that the watchdog was killed.
            let _ = pipe.write_all(format!("{sign}{id}\n").as_bytes());
        }
    }

    /// Ends the watchdog after the commands have ended.
    pub(super) async fn dismiss(self) {
        if let Some((mut child, pipe)) = self.process {
            drop(pipe);
            let _ = child.wait().await;
        }
    }
}

/// Takes a command from the watchdog, because another process can get its ID.
struct Guarded<'a> {
    watchdog: &'a Watchdog,
    id: Option<u32>,
}

impl Drop for Guarded<'_> {
    fn drop(&mut self) {
        self.watchdog.send('-', self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_commands_that_have_not_ended_are_left() {
        let lines = ["+20", "+30", "-20", "+1", "+0", "x", "-2147483648", "+40", "-40", "+40"];
        let expected = [30, 40].map(|pid| Pid::from_raw(pid).unwrap());
        assert_eq!(running(lines.into_iter().map(str::to_owned)), HashSet::from(expected));
    }
}
