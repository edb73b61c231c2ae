//! The environment of the programs under test.

use std::ffi::OsStr;

use tokio::process::Command;

/// A command without the developer's settings for Synod, and with a timeout that a busy host does not reach.
///
/// The numbers of threads are kept, so that any host can test the nodes of larger and smaller ones.
pub fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    let is_setting = |name: &str| name.starts_with("SYNOD_") && !name.ends_with("_THREADS");
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_str().is_some_and(is_setting)) {
        command.env_remove(name);
    }
    command.env("SYNOD_TIMEOUT", "60s").kill_on_drop(true);
    command
}
