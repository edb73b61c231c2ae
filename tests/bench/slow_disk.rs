//! A slower disk: strace delays each sync of a server, and records it.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};

/// The additional time of a sync, in microseconds. This is typical for a cloud volume.
const DELAY_US: u32 = 2_000;

/// A command whose syncs are delayed and written to `trace`. With `-D`, the child process is the program, not strace.
pub(crate) fn command(program: &Path, trace: &Path) -> Command {
    let mut command = Command::new("strace");
    command.args(["-D", "-f", "-qq", "--seccomp-bpf", "-e", "trace=fsync,fdatasync", "-e", "signal=none"]);
    command.args(["-e", &format!("inject=fsync,fdatasync:delay_enter={DELAY_US}")]);
    command.arg("-o").args([trace, program]);
    command
}

/// Fails unless strace works on this host.
pub(crate) fn check() -> anyhow::Result<()> {
    let needs = "the set production needs strace 5.3 or later, and permission to use ptrace";
    let output = command(Path::new("true"), Path::new("/dev/null")).output();
    let output = output.with_context(|| format!("{needs}: install strace"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success() && errors.is_empty(), "{needs}: {errors}");
    Ok(())
}

/// The number of syncs that start in a part of a trace.
pub(crate) fn syncs(trace: &[u8]) -> usize {
    String::from_utf8_lossy(trace).matches("sync(").count()
}
