//! Runs a command while this process holds a lock or leads an election.
//!
//! The command must stop when the lock or leadership is lost. It then receives SIGTERM, and SIGKILL after a grace
//! period. The command leads its own process group, so the signals also reach all processes that it started. A terminal
//! does not send signals to that group, so this process forwards the signals that it receives. If this process is
//! killed, the watchdog, another process of this binary, stops the command.
//!
//! The terminal suspends a command outside the foreground process group that reads from it. Nothing would continue the
//! command, so it is stopped with an error.
//!
//! A command can still outlive its lock, for example while the host is paused. Only the fencing token protects the
//! resource from that.

use std::ffi::OsString;
use std::future::pending;
use std::io;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream, SelectAll};
use rustix::process::Signal;
use synod_client::Fence;
use tokio::process::{Child, Command};
use tokio::signal::unix::SignalKind;

use super::watchdog::{Processes, Watchdog};
use crate::exit::{Exit, Failure};
use crate::input;
use crate::progress::{notice, notice_in_background};
use crate::signals::SignalReceiver;

/// The signals that are forwarded to the command.
const FORWARDED: [Signal; 6] =
    [Signal::INT, Signal::TERM, Signal::HUP, Signal::QUIT, Signal::USR1, Signal::USR2];

/// The command and the options for running it.
#[derive(Clone, Debug, clap::Args)]
#[group(skip)]
pub(super) struct Program {
    /// Time that the command has to stop after the lock or leadership is lost [default: a fiftieth of the session
    /// timeout or lease, at most 1s]
    ///
    /// With a tenth of the session timeout or more, the command might still run while another client holds the lock or
    /// leads.
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    grace: Option<Duration>,

    /// Give the terminal to the command, for example to enter a password. If the command must be stopped, the processes
    /// that it started keep running.
    #[arg(long, short)]
    interactive: bool,

    /// Time until the lock or leadership is released after this process dies or loses its connection, 1s to 24h.
    #[arg(long, value_name = "DURATION", default_value = "15s", value_parser = input::duration)]
    pub(super) session_timeout: Duration,

    /// Command to run, with its arguments.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

/// How a command ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Ended {
    /// It exited on its own or was killed by a signal.
    Exited(Exit),
    /// It was stopped because the lock or leadership was lost. Contains the reason.
    Lost(String),
}

/// A signal of this process, as far as it concerns the command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Received {
    /// A signal for the command.
    Forward(Signal),
    /// SIGTSTP, which would suspend this process.
    Suspend,
    /// SIGCHLD: the command might have been suspended.
    Child,
}

/// The lock or leadership that a command needs.
#[derive(Clone, Copy)]
pub(super) struct Held<'a> {
    pub(super) fence: Fence,
    /// The fencing tokens of further locks.
    pub(super) others: &'a [Fence],
    /// Environment variable that gets the name.
    pub(super) variable: &'static str,
    pub(super) name: &'a str,
    /// Whether a watchdog process stops the command if this process is killed.
    pub(super) has_watchdog: bool,
}

/// A running command.
struct Running {
    child: Child,
    processes: Option<Processes>,
    is_interactive: bool,
}

/// Maximum of the default grace period.
const GRACE_MAX: Duration = Duration::from_secs(1);

impl Program {
    /// Returns the grace period. The client treats an unconfirmed lock as lost a tenth of the session timeout before
    /// another client can get it. The default leaves most of this time for delays on a busy host, which can take 200 ms.
    fn grace(&self) -> Duration {
        self.grace.unwrap_or_else(|| (self.session_timeout / 50).min(GRACE_MAX))
    }

    /// Adapts the default grace period to a lease, which can end before the session.
    pub(super) fn with_lease(self, lease: Option<Duration>) -> Self {
        Self { grace: self.grace.or(lease.map(|lease| self.grace().min(lease / 50))), ..self }
    }

    /// Runs the command until it ends, or until `lost` returns the reason to stop it.
    pub(super) async fn run(
        self,
        held: Held<'_>,
        signals: &mut Signals,
        lost: impl Future<Output = String>,
    ) -> Result<Ended, Failure> {
        let watchdog = if held.has_watchdog {
            Watchdog::start(self.grace(), self.interactive)
        } else {
            Watchdog::default()
        };
        let child = self.start(held)?;
        let ended = watchdog.guard(child.id(), self.supervise(child, signals, lost)).await;
        watchdog.dismiss().await;
        ended
    }

    async fn supervise(
        &self,
        child: Child,
        signals: &mut Signals,
        lost: impl Future<Output = String>,
    ) -> Result<Ended, Failure> {
        let processes = Processes::of(child.id(), self.interactive);
        let mut running = Running { child, processes, is_interactive: self.interactive };
        let mut lost = std::pin::pin!(lost);
        loop {
            tokio::select! {
                biased;
                reason = &mut lost => {
                    running.stop(self.grace()).await?;
                    // Not earlier: output can block, and the command must end in any case.
                    notice(&format!("{reason}; the command was stopped"));
                    break Ok(Ended::Lost(reason));
                }
                status = running.child.wait() => break Ok(Ended::Exited(exit_of(status.map_err(unwaitable)?))),
                received = signals.next() => if let Err(failure) = running.handle(received) {
                    running.stop(self.grace()).await?;
                    break Err(failure);
                },
            }
        }
    }

    fn start(&self, held: Held<'_>) -> Result<Child, Failure> {
        let mut command = command_of(&self.command)?;
        command.env("SYNOD_FENCE", held.fence.to_string()).env(held.variable, held.name);
        let fences: Vec<_> = std::iter::once(&held.fence).chain(held.others).map(Fence::to_string).collect();
        command.env("SYNOD_FENCES", fences.join(" "));
        if !self.interactive {
            command.process_group(0);
            // A process outside the foreground process group is suspended when it reads from the terminal.
            if io::IsTerminal::is_terminal(&io::stdin()) {
                command.stdin(Stdio::null());
            }
        }
        spawn(&mut command)
    }
}

/// Returns the command of a program and its arguments.
pub(super) fn command_of(words: &[OsString]) -> Result<Command, Failure> {
    let [program, arguments @ ..] = words else {
        return Err(Failure::usage("no command given: add it after --"));
    };
    let mut command = Command::new(program);
    command.args(arguments).kill_on_drop(true);
    Ok(command)
}

/// Starts a command. Fails with the exit codes of shells.
pub(super) fn spawn(command: &mut Command) -> Result<Child, Failure> {
    command.spawn().map_err(|error| {
        let exit = match error.kind() {
            io::ErrorKind::NotFound => Exit::NO_PROGRAM,
            _ => Exit::NOT_EXECUTABLE,
        };
        Failure::new(exit, format!("cannot run command {:?}: {error}", command.as_std().get_program()))
    })
}

impl Running {
    /// Forwards a signal to the command, or handles a change of the command.
    ///
    /// # Errors
    /// If the command waits for the terminal, which it cannot get.
    fn handle(&self, received: Received) -> Result<(), Failure> {
        let Some(processes) = self.processes else { return Ok(()) };
        match received {
            // The terminal sends these signals to the command as well.
            Received::Forward(Signal::INT | Signal::QUIT) if self.is_interactive => {}
            Received::Forward(signal) => processes.send(signal),
            // A suspended process cannot renew its session, and does not notice that it has lost the lock or
            // leadership.
            Received::Suspend => {
                notice_in_background("cannot suspend `synod` while the command is running");
            }
            Received::Child => match processes.suspended_by() {
                Some(Signal::TTIN | Signal::TTOU) if !self.is_interactive => {
                    let message = "the command was stopped: it needs the terminal";
                    return Err(Failure::new(Exit::FAULT, message)
                        .hint("add --interactive, and run `synod` in the foreground"));
                }
                // Ctrl-Z, which this process has caught.
                Some(Signal::TSTP) if self.is_interactive => processes.send(Signal::CONT),
                Some(_) => {
                    notice_in_background(
                        "the command is suspended; the lock or leadership is kept until it ends",
                    );
                }
                None => {}
            },
        }
        Ok(())
    }

    /// Stops all processes of the command and waits for its end.
    async fn stop(&mut self, grace: Duration) -> Result<(), Failure> {
        if let Some(processes) = self.processes {
            processes.stop_child(&mut self.child, grace).await;
        }
        self.child.wait().await.map(drop).map_err(unwaitable)
    }
}

pub(super) fn unwaitable(error: io::Error) -> Failure {
    Failure::new(Exit::FAULT, format!("cannot wait for the command: {error}"))
}

pub(super) fn exit_of(status: ExitStatus) -> Exit {
    let by_signal = || Exit::signalled(status.signal().unwrap_or_default());
    status.code().map_or_else(by_signal, |code| Exit(u8::try_from(code & 0xff).unwrap_or(u8::MAX)))
}

/// Receives the signals of this process, which then no longer end it.
pub(super) struct Signals {
    arriving: SelectAll<BoxStream<'static, Received>>,
}

impl Signals {
    pub(super) fn new() -> Result<Self, Failure> {
        let mut arriving = SelectAll::new();
        let others = [(Signal::TSTP, Received::Suspend), (Signal::CHILD, Received::Child)];
        for (signal, received) in
            FORWARDED.map(|signal| (signal, Received::Forward(signal))).into_iter().chain(others)
        {
            let receiver = SignalReceiver::new(SignalKind::from_raw(signal.as_raw()))
                .map_err(|error| Failure::new(Exit::FAULT, format!("cannot wait for signals: {error}")))?;
            let each = stream::unfold(receiver, move |mut receiver| async move {
                receiver.recv().await;
                Some((received, receiver))
            });
            arriving.push(each.boxed());
        }
        Ok(Self { arriving })
    }

    async fn next(&mut self) -> Received {
        match self.arriving.next().await {
            Some(received) => received,
            None => pending().await,
        }
    }

    /// Waits for a signal that ends this process, and returns its exit code.
    pub(super) async fn end(&mut self) -> Exit {
        loop {
            if let Received::Forward(signal @ (Signal::INT | Signal::TERM | Signal::HUP | Signal::QUIT)) =
                self.next().await
            {
                return Exit::signalled(signal.as_raw());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use rustix::process::Pid;
    use synod_harness::{check, eventually};

    use super::*;

    const HELD: Held<'static> =
        Held { fence: Fence(7), others: &[], variable: "SYNOD_LOCK", name: "deploy", has_watchdog: false };

    fn program(script: &str, grace: Duration) -> Program {
        Program {
            grace: Some(grace),
            interactive: false,
            session_timeout: Duration::from_secs(15),
            command: ["sh", "-c", script].map(OsString::from).to_vec(),
        }
    }

    async fn run(program: Program, lost: impl Future<Output = String>) -> Result<Ended, Failure> {
        program.run(HELD, &mut Signals::new()?, lost).await
    }

    /// Waits until the command has written a line to the file, and returns the line.
    async fn written(file: &std::path::Path) -> String {
        let line = async || std::fs::read_to_string(file).ok().filter(|text| text.ends_with('\n'));
        eventually("the command writes a line", line).await.trim().to_owned()
    }

    #[test]
    fn default_grace_ends_before_another_client_gets_the_lock() {
        let default_grace =
            |session_timeout| Program { grace: None, session_timeout, ..program("", Duration::ZERO) };
        assert_eq!(default_grace(Duration::from_secs(5)).grace(), Duration::from_millis(100));
        assert_eq!(default_grace(Duration::from_secs(15)).grace(), Duration::from_millis(300));
        assert_eq!(default_grace(Duration::from_secs(60)).grace(), Duration::from_secs(1));
        assert_eq!(program("", Duration::from_secs(60)).grace(), Duration::from_secs(60));
    }

    #[tokio::test]
    async fn run_returns_exit_code_of_command() {
        let minute = Duration::from_secs(60);
        let script = r#"test "$SYNOD_FENCE" = 7 && test "$SYNOD_LOCK" = deploy && exit 42"#;
        assert_eq!(run(program(script, minute), pending()).await, Ok(Ended::Exited(Exit(42))));
        let killed = run(program("kill -KILL $$", minute), pending()).await;
        assert_eq!(killed, Ok(Ended::Exited(Exit(137))));
    }

    #[tokio::test]
    async fn run_returns_shell_exit_codes_for_missing_and_invalid_programs() {
        let mut nothing = program("", Duration::ZERO);
        nothing.command = vec!["/no/such/program".into()];
        assert_eq!(run(nothing, pending()).await.unwrap_err().exit, Exit::NO_PROGRAM);
        let mut directory = program("", Duration::ZERO);
        directory.command = vec!["/".into()];
        assert_eq!(run(directory, pending()).await.unwrap_err().exit, Exit::NOT_EXECUTABLE);
    }

    #[tokio::test]
    async fn command_that_waits_for_the_terminal_is_stopped_with_a_hint() {
        for signal in ["TTIN", "TTOU"] {
            // What the terminal sends to a background process that uses it.
            let script = format!("kill -{signal} $$; while :; do sleep 0.01; done");
            let failure = run(program(&script, Duration::from_secs(60)), pending()).await.unwrap_err();
            assert!(failure.message.contains("needs the terminal"), "{failure:?}");
            assert!(failure.hint.unwrap().contains("--interactive"));
        }
    }

    #[tokio::test]
    async fn signal_ends_a_suspended_command() {
        let script = "kill -STOP $$; while :; do sleep 0.01; done";
        let program = program(script, Duration::from_secs(60));
        let mut child = program.start(HELD).unwrap();
        let processes = Processes::of(child.id(), false).unwrap();
        eventually("the command is suspended", async || processes.suspended_by() == Some(Signal::STOP)).await;
        processes.send(Signal::TERM);
        assert_eq!(exit_of(child.wait().await.unwrap()), Exit::signalled(15));
    }

    #[tokio::test]
    async fn lost_lock_sends_sigterm_to_command() {
        let dir = tempfile::tempdir().unwrap();
        let (ready, asked) = (dir.path().join("ready"), dir.path().join("asked"));
        let script = format!(
            "trap 'echo yes > {}; exit 0' TERM; echo yes > {}; while :; do sleep 0.01; done",
            asked.display(),
            ready.display()
        );
        let lost = async {
            written(&ready).await;
            "lost lock".to_owned()
        };
        let ended = run(program(&script, Duration::from_secs(60)), lost).await;
        assert_eq!(ended, Ok(Ended::Lost("lost lock".to_owned())));
        assert_eq!(written(&asked).await, "yes");
    }

    #[tokio::test]
    async fn stop_reaps_the_orphans_of_the_command() {
        let dir = tempfile::tempdir().unwrap();
        let started = dir.path().join("started");
        let script = format!("sh -c 'echo $$ > {}; exec sleep 600' & exec sleep 600", started.display());
        let lost = async { written(&started).await };
        let ended = tokio::time::timeout(
            Duration::from_secs(60),
            run(program(&script, Duration::from_secs(600)), lost),
        );
        let Ok(Ok(Ended::Lost(pid))) = ended.await else { panic!("the stop waits for a zombie") };
        assert!(!std::path::Path::new("/proc").join(pid).exists());
    }

    #[test]
    fn default_grace_ends_before_the_lease() {
        let program = Program { grace: None, ..program("", Duration::ZERO) };
        assert_eq!(program.with_lease(Some(Duration::from_secs(1))).grace(), Duration::from_millis(20));
    }

    #[tokio::test]
    async fn command_that_ignores_sigterm_is_killed_with_its_children() {
        let dir = tempfile::tempdir().unwrap();
        let started = dir.path().join("started");
        // Both shells ignore SIGTERM.
        let script = format!(
            "trap '' TERM; sh -c 'echo $$ > {}; while :; do sleep 0.01; done' & wait",
            started.display()
        );
        let lost = async {
            written(&started).await;
            "lost lock".to_owned()
        };
        let ended = run(program(&script, Duration::from_millis(50)), lost).await;
        assert!(matches!(ended, Ok(Ended::Lost(_))), "{ended:?}");
        let pid = Pid::from_raw(written(&started).await.parse().unwrap()).unwrap();
        eventually("the process has ended, or is a zombie", async || {
            let stat = std::fs::read_to_string(format!("/proc/{}/stat", pid.as_raw_nonzero())).ok();
            check(stat, |stat| stat.as_ref().is_none_or(|stat| stat.contains(") Z ")))
        })
        .await;
    }
}
