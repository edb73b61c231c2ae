//! The watchdog of `lock run` and `election run`: stops the command if its parent process was killed.
//!
//! The parent holds the other end of the watchdog's standard input. If standard input closes without the message
//! [`DISMISSED`], the parent was killed. Its lock or leadership is then no longer renewed.

use std::io::{self, Read as _};
use std::process::Stdio;
use std::time::Duration;

use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, kill_process, kill_process_group, test_kill_process,
    test_kill_process_group, waitid,
};
use tokio::io::AsyncWriteExt as _;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep};

use crate::exit::{Exit, Failure};
use crate::progress::notice;

/// The message from the parent that the command has ended.
const DISMISSED: &[u8] = b"dismissed";

/// Interval between checks whether the processes have ended.
const INTERVAL: Duration = Duration::from_millis(20);

/// Stop a command when standard input ends.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    pid: i32,
    grace_ms: u64,
    #[arg(long)]
    alone: bool,
}

impl Arguments {
    pub(crate) async fn run(self) -> Result<Exit, Failure> {
        let Some(pid) = Pid::from_raw(self.pid).filter(|pid| !pid.is_init()) else {
            return Err(Failure::usage(format!("invalid process ID {}", self.pid)));
        };
        let mut message = Vec::new();
        // An error also means that the parent has ended.
        let _ = io::stdin().lock().take(64).read_to_end(&mut message);
        if message == DISMISSED {
            return Ok(Exit::SUCCESS);
        }
        Processes { pid, is_alone: self.alone }.stop(Duration::from_millis(self.grace_ms)).await;
        notice("the process that held the lock or leadership was killed; its command was stopped");
        Ok(Exit::LOST)
    }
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

/// A running watchdog process, as seen by its parent.
pub(super) struct Watchdog {
    child: Child,
}

impl Watchdog {
    /// Starts a watchdog for a running command. If this process is killed within the few milliseconds before the
    /// watchdog runs, the command continues. The same applies if the watchdog cannot be started.
    pub(super) fn start(processes: Processes, grace: Duration) -> Option<Self> {
        let started = std::env::current_exe().and_then(|program| {
            let mut command = Command::new(program);
            command.arg("watchdog");
            if processes.is_alone {
                command.arg("--alone");
            }
            command.arg(processes.pid.as_raw_nonzero().to_string()).arg(grace.as_millis().to_string());
            // In its own process group, so that signals from the terminal do not end it.
            command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::null()).spawn()
        });
        let warn = |error| {
            notice(&format!(
                "cannot start the watchdog, so the command continues if `synod` is killed: {error}"
            ));
        };
        started.map_err(warn).ok().map(|child| Self { child })
    }

    /// Ends the watchdog after the command has ended.
    pub(super) async fn dismiss(mut self) {
        if let Some(mut stdin) = self.child.stdin.take() {
            // An error means that the watchdog has already ended.
            let _ = stdin.write_all(DISMISSED).await;
        }
        let _ = self.child.wait().await;
    }
}
