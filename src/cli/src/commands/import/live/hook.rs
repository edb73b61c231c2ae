//! Has the members of etcd stopped, and checks that they are gone.

use std::io;
use std::process::Stdio;
use std::time::Duration;

use futures::future::join_all;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout};

use super::RETRY_PAUSE;
use super::dialog::confirms;
use super::findings::Findings;
use super::options::{Options, PASSWORD_VARIABLE};
use super::source::Member;
use crate::exit::{Exit, Failure};
use crate::output::{duration, quoted};

/// Time in which a process that was killed releases its port.
pub(super) const EXIT_WAIT: Duration = Duration::from_secs(2);

/// Why etcd might still run.
#[derive(Debug, PartialEq)]
pub(super) struct Unstopped {
    pub(super) failure: Failure,
    /// The shell could not find or execute a program.
    pub(super) is_mistyped: bool,
}

impl From<Failure> for Unstopped {
    fn from(failure: Failure) -> Self {
        Self { failure, is_mistyped: false }
    }
}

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

/// `situation` is the sentence before the question.
pub(super) async fn stop_members(options: &Options, situation: &str) -> Result<(), Unstopped> {
    if let Some(script) = &options.stop_command {
        return run(script, options.stop_timeout).await;
    }
    if confirms(&format!(
        "{situation} Stop all members of etcd now. Are they stopped, and unable to restart?"
    ))
    .await
    {
        return Ok(());
    }
    Err(Failure::usage("the stop of etcd was not confirmed").into())
}

/// A frozen etcd still answers reads and renews leases. So its clients would keep locks that the group gives away.
pub(super) async fn check_gone(options: &Options, urls: &[String]) -> Result<(), Failure> {
    let start = Instant::now();
    loop {
        // An old connection can fail although its member has restarted.
        let members =
            urls.iter().map(|url| Member::new(url, options.tls())).collect::<Result<Vec<_>, Failure>>()?;
        let running = join_all(members.iter().map(Member::is_running)).await;
        let Some((url, _)) = urls.iter().zip(running).find(|(_, is_running)| *is_running) else {
            return Ok(());
        };
        if start.elapsed() >= EXIT_WAIT {
            return Err(Failure::new(Exit::CONDITION, format!("etcd still answers at {url}"))
                .hint("stop all members, and keep them from restarting"));
        }
        sleep(RETRY_PAUSE).await;
    }
}

async fn run(script: &str, limit: Duration) -> Result<(), Unstopped> {
    let failed = |why: String| Failure::new(Exit::CONDITION, format!("--stop-command has failed: {why}"));
    let mut command = Command::new("sh");
    command.args(["-c", script]).env_remove(PASSWORD_VARIABLE).stdin(Stdio::null()).stdout(io::stderr());
    let mut shell =
        Shell(command.process_group(0).spawn().map_err(|error| failed(format!("cannot start sh: {error}")))?);
    match timeout(limit, shell.0.wait()).await {
        Ok(Ok(status)) if status.success() => Ok(()),
        Ok(Ok(status)) => Err(Unstopped {
            failure: failed(status.to_string()),
            is_mistyped: matches!(status.code(), Some(126 | 127)),
        }),
        Ok(Err(error)) => Err(failed(error.to_string()).into()),
        Err(_) => Err(failed(format!("it has exceeded the --stop-timeout of {}", duration(limit))).into()),
    }
}

/// Ends an unfinished script with its children, which could otherwise stop etcd after an abort.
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
        assert_eq!(run("cat", DEADLINE).await, Ok(()));
        assert_eq!(run("exit 3", DEADLINE).await.unwrap_err().failure.exit, Exit::CONDITION);
        let late = run("sleep 60", Duration::from_millis(10)).await.unwrap_err();
        assert!(late.failure.message.contains("--stop-timeout"), "{late:?}");
    }
}
