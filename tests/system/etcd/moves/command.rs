//! A running command of the program.

use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process};
use synod_harness::soon;
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStderr, Command};

pub(super) struct Running {
    child: Child,
    lines: Lines<BufReader<ChildStderr>>,
    err: String,
}

#[derive(Debug)]
pub(super) struct Ended {
    pub(super) code: Option<i32>,
    pub(super) out: String,
    pub(super) err: String,
}

impl Running {
    pub(super) fn spawn(command: &mut Command) -> Self {
        println!("running {:?}", Vec::from_iter(command.as_std().get_args()));
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let lines = BufReader::new(child.stderr.take().unwrap()).lines();
        Self { child, lines, err: String::new() }
    }

    async fn line(&mut self) -> Option<String> {
        let line = self.lines.next_line().await.unwrap()?;
        println!("  {line}");
        self.err.extend([line.as_str(), "\n"]);
        Some(line)
    }

    /// Waits for a line with this start on the standard error output.
    pub(super) async fn until(mut self, start: &str) -> Self {
        soon(start, async { while !self.line().await.expect("the command has ended").starts_with(start) {} })
            .await;
        self
    }

    /// Ends the pause of `--pause-at`.
    pub(super) fn proceed(&mut self) {
        self.child.stdin = None;
    }

    pub(super) fn terminate(&self) {
        self.signal(Signal::TERM);
    }

    pub(super) fn signal(&self, signal: Signal) {
        let pid = Pid::from_raw(i32::try_from(self.child.id().unwrap()).unwrap()).unwrap();
        kill_process(pid, signal).unwrap();
    }

    pub(super) async fn kill(mut self) {
        self.child.kill().await.unwrap();
    }

    /// Ends a pause, and waits for the exit without a deadline.
    pub(super) async fn output(mut self) -> Ended {
        self.proceed();
        while self.line().await.is_some() {}
        let output = self.child.wait_with_output().await.unwrap();
        Ended { code: output.status.code(), out: String::from_utf8(output.stdout).unwrap(), err: self.err }
    }

    pub(super) async fn ended(self) -> Ended {
        soon("the command ends", self.output()).await
    }

    /// Checks the exit code, and that the standard error output has all these texts.
    pub(super) async fn exits(self, code: i32, texts: &[&str]) -> Ended {
        let ended = self.ended().await;
        assert_eq!(ended.code, Some(code), "{ended:?}");
        assert!(texts.iter().all(|text| ended.err.contains(text)), "expected {texts:?}: {ended:?}");
        ended
    }

    pub(super) async fn succeeds(self) -> Ended {
        self.exits(0, &[]).await
    }
}
