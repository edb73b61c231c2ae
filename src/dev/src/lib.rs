//! `synod dev`: complete groups on this host, without Kubernetes.
//!
//! ```text
//!   files ─► manifests ──┐                        ┌─ node 0: child process ─ replica of every partition
//!                        ├─► supervisor ─► group ─┼─ node 1: child process ─ replica of every partition
//!   .synod/state.yaml ───┘        │               └─ node 2: child process ─ replica of every partition
//!                                 └─► controller service, for clients
//! ```
//!
//! The membership logic is the same as on Kubernetes: the supervisor reads the status of the nodes,
//! `synod_controller::membership` plans the next steps, and the supervisor executes them.
//!
//! Invariants:
//! - Decisions that must not change (bootstrap configurations, ports) are on disk before they take effect.
//! - Data is deleted only if its node has been removed from the group, or if the spec of a deleted group requires it.
//! - No node outlives its supervisor, even if the supervisor is killed.

mod backup;
mod console;
mod deleted;
mod directory;
mod etcd;
mod group;
mod launch;
mod lock;
mod log;
mod manifests;
mod merge;
mod node;
mod notices;
mod ports;
mod removed;
mod settings;
mod state;
mod stop;
mod supervisor;
mod web_console;

use std::process::ExitCode;
use std::time::Instant;

pub use settings::Arguments;
use settings::Settings;
use supervisor::Supervisor;

/// Exit code for invalid files.
const INVALID_FILES: u8 = 2;

/// The error if groups cannot be started.
#[derive(Debug, thiserror::Error)]
enum StartError {
    /// The files are invalid, or request a change that is not possible. Contains one line per problem.
    #[error("{}", .0.join("\n"))]
    Files(Vec<String>),
    /// An error of this host, such as a port in use.
    #[error(transparent)]
    Host(#[from] anyhow::Error),
}

/// Runs groups until SIGINT or SIGTERM, then stops them.
///
/// # Errors
/// If this host cannot run the groups, for example because a port is in use.
pub fn run(arguments: Arguments) -> anyhow::Result<ExitCode> {
    let started = Instant::now();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(async {
        let settings = Settings::new(arguments)?;
        let supervisor = Supervisor::prepare(settings).await?;
        Ok(supervisor.run(started).await?)
    });
    match result {
        Ok(code) => Ok(code),
        Err(StartError::Host(error)) => Err(error),
        Err(files @ StartError::Files(_)) => {
            console::warn(files);
            Ok(ExitCode::from(INVALID_FILES))
        }
    }
}
