//! Has the members of a retired etcd stopped, so that the nodes get their ports.

use std::io;
use std::process::Stdio;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::{Child, Command};
use tokio::time::timeout;

use super::dialog::confirms;
use super::findings::Findings;
use super::options::{Options, PASSWORD_VARIABLE};
use crate::commands::watchdog::Watchdog;
use crate::exit::{Exit, Failure};
use crate::output::{duration, quoted};

/// Has the shell read the stop command without executing it.
pub(super) async fn check_syntax(options: &Options, findings: &mut Findings) {
    let Some(script) = options.stop_command.as_deref() else { return };
    match Command::new("sh").args(["-n", "-c", script]).stdin(Stdio::null()).output().await {
        Ok(output) if output.status.success() => {}
        Ok(output) => {
            let why = String::from_utf8_lossy(&output.stderr);
            findings
                .problem(format!("--stop-command is invalid: {}", quoted(why.trim())), "correct its syntax");
        }
        Err(error) => findings
            .problem(format!("cannot start sh for --stop-command: {error}"), "use a host with a shell"),
    }
}

pub(super) async fn stop_members(options: &Options) -> Result<(), Failure> {
    if let Some(script) = &options.stop_command {
        let watchdog = Watchdog::start(Duration::ZERO, false);
        let stopped = run(script, options.stop_timeout, &watchdog).await;
        watchdog.dismiss().await;
        return stopped;
    }
    if confirms(
        "The group has taken over. Stop all members of etcd now. Are they stopped, and unable to restart?",
    )
    .await
    {
        return Ok(());
    }
    Err(Failure::usage("the stop of etcd was not confirmed"))
}

async fn run(script: &str, limit: Duration, watchdog: &Watchdog) -> Result<(), Failure> {
    let failed = |why: String| Failure::new(Exit::CONDITION, format!("--stop-command has failed: {why}"));
    let mut command = Command::new("sh");
    command.args(["-c", script]).env_remove(PASSWORD_VARIABLE).stdin(Stdio::null()).stdout(io::stderr());
    let mut shell =
        Shell(command.process_group(0).spawn().map_err(|error| failed(format!("cannot start sh: {error}")))?);
    match watchdog.guard(shell.0.id(), timeout(limit, shell.0.wait())).await {
        Ok(Ok(status)) if status.success() => Ok(()),
        Ok(Ok(status)) => Err(failed(status.to_string())),
        Ok(Err(error)) => Err(failed(error.to_string())),
        Err(_) => Err(failed(format!("it has exceeded the --stop-timeout of {}", duration(limit)))),
    }
}

/// Ends an unfinished script with its children.
struct Shell(Child);

impl Drop for Shell {
    fn drop(&mut self) {
        if let Some(group) = self.0.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

#[cfg(test)]
mod tests {
    use synod_harness::DEADLINE;

    use super::*;

    #[tokio::test]
    async fn script_succeeds_only_with_exit_code_0_in_time() {
        let none = Watchdog::default();
        assert_eq!(run("cat", DEADLINE, &none).await, Ok(()));
        assert_eq!(run("exit 3", DEADLINE, &none).await.unwrap_err().exit, Exit::CONDITION);
        let late = run("sleep 60", Duration::from_millis(10), &none).await.unwrap_err();
        assert!(late.message.contains("--stop-timeout"), "{late:?}");
    }
}
