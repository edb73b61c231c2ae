//! A running group, and functions that run the binary against it.

use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process};
use synod_harness::{DEADLINE, check, eventually};
use synod_tests::running::{Dev, binary, command};
use tempfile::TempDir;
use tokio::io::AsyncWriteExt as _;
use tokio::process::{Child, Command};
use tokio::time::timeout;

/// A running `synod dev` with one group.
pub struct Synod {
    pub dir: TempDir,
    controller: String,
    pub dev: Dev,
}

/// Output and exit code of the binary.
#[derive(Debug)]
pub struct Output {
    pub code: i32,
    pub out: String,
    pub err: String,
}

impl Synod {
    /// Starts a group named "sample" and waits until it is ready.
    pub async fn start(partitions: u32, replicas: u32) -> Self {
        Self::with_spec(&format!("partitions: {partitions}, replicas: {replicas}")).await
    }

    /// As [`Synod::start`], with these fields in the spec.
    pub async fn with_spec(spec: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let secrets = format!("--secrets-dir={}/secrets", dir.path().display());
        let dev = Dev::with_group(dir.path(), "sample", spec, &[&secrets]).await;
        Self::of(dir, dev)
    }

    /// A group that is ready already.
    pub fn of(dir: TempDir, dev: Dev) -> Self {
        Self { dir, controller: dev.controller_address(), dev }
    }

    /// Kills `synod dev` and all nodes.
    pub fn kill(self) {
        drop(self.dev);
    }

    /// Kills a node of the group and waits until it is restarted.
    pub async fn kill_node(&self, node: &str) {
        self.dev.kill_node("sample", node).await;
    }

    /// Returns a command with these arguments.
    pub fn command(&self, arguments: &[&str]) -> Command {
        self.command_of(command(binary()), arguments)
    }

    /// Returns a command that runs under `nohup`.
    pub fn command_without_hangup(&self, arguments: &[&str]) -> Command {
        let mut command = command("nohup");
        command.arg(binary());
        self.command_of(command, arguments)
    }

    fn command_of(&self, mut command: Command, arguments: &[&str]) -> Command {
        command.env("SYNOD_CONTROLLER", &self.controller).args(arguments);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    /// Runs the binary.
    pub async fn run(&self, arguments: &[&str]) -> Output {
        self.run_with_input(arguments, b"").await
    }

    /// Runs the binary with this standard input.
    pub async fn run_with_input(&self, arguments: &[&str], input: &[u8]) -> Output {
        let mut child = self.command(arguments).stdin(Stdio::piped()).spawn().unwrap();
        let mut stdin = child.stdin.take().unwrap();
        let (written, output) = tokio::join!(
            async {
                // An error means that the command does not read standard input.
                let _ = stdin.write_all(input).await;
                drop(stdin);
            },
            timeout(DEADLINE, child.wait_with_output())
        );
        let ((), output) = (written, output.expect("the command hangs").unwrap());
        Output {
            code: output.status.code().expect("the command was killed"),
            out: String::from_utf8(output.stdout).unwrap(),
            err: String::from_utf8(output.stderr).unwrap(),
        }
    }

    /// Runs the binary, which must succeed without messages on standard error. Returns its standard output.
    pub async fn ok(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments).await;
        let deletes = ["clear", "compact", "delete", "purge", "replace", "reset", "trim", "--discard"];
        let deletes = arguments.iter().any(|it| deletes.contains(it));
        let imports = arguments.contains(&"import") && output.err.starts_with("note: read the file as ");
        let reports = usize::from(imports || (deletes && output.err.starts_with("removed ")));
        assert_eq!((output.code, output.err.lines().count()), (0, reports), "{arguments:?}: {output:?}");
        output.out
    }

    /// Like [`Synod::ok`], for arguments without spaces.
    pub async fn line(&self, line: &str) -> String {
        self.ok(&words(line)).await
    }

    /// Repeats a command until its JSON output satisfies a condition.
    pub async fn wait_until(&self, line: &str, condition: impl Fn(&serde_json::Value) -> bool) {
        let holds = |output: &Output| serde_json::from_str(&output.out).is_ok_and(|json| condition(&json));
        eventually(line, async || check(self.run(&words(&format!("{line} -o json"))).await, holds)).await;
    }

    /// Returns a command that runs a script in the temporary directory, with `synod` in its path.
    pub fn shell(&self, script: &str) -> Command {
        let mut shell = self.command_of(command("sh"), &["-c", script]);
        let path = format!("{}:{}", binary().parent().unwrap().display(), std::env::var("PATH").unwrap());
        shell.env("PATH", path).current_dir(self.dir.path());
        shell
    }

    /// Like [`Synod::ok`], with JSON output.
    pub async fn json(&self, arguments: &[&str]) -> serde_json::Value {
        serde_json::from_str(&self.ok(&[arguments, &["-o", "json"]].concat()).await).unwrap()
    }
}

pub fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// Sends a signal to a running command, and returns its output.
pub async fn end_with(child: Child, signal: Signal) -> std::process::Output {
    kill_process(Pid::from_raw(child.id().unwrap().try_into().unwrap()).unwrap(), signal).unwrap();
    timeout(DEADLINE, child.wait_with_output()).await.expect("the command does not end").unwrap()
}
