//! `synod bench`: generates load on a group through the public client, and reports throughput, latency and costs.
//!
//! ```text
//!   settings ─► clients ─► operation ─► a connection: one client of the SDK, one session
//!                  ▲            │
//!   pace: when ────┘            └─► recorder: histograms ─┐
//!                      processes: CPU, memory of servers ─┴─► report: table, JSON, HTML
//! ```
//!
//! Invariants:
//! - Latency is measured from the scheduled start of an operation. With `--rate`, the schedule does not depend on free
//!   clients, so a stalled server does not reduce the load or hide latency (coordinated omission).
//! - Only operations that end between the warm-up and the end of the run are counted. The costs of the servers are
//!   measured over the same time.

mod clients;
mod connect;
mod html;
mod keys;
mod mix;
mod operation;
mod pace;
mod processes;
mod recorder;
mod report;
mod sessions;
mod settings;
mod watchers;

use std::process::ExitCode;

pub use settings::Arguments;

/// Runs the load and prints the report. Returns a failure if no operation succeeded.
pub fn run(arguments: Arguments) -> anyhow::Result<ExitCode> {
    let settings = arguments.resolve()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let report = runtime.block_on(clients::run(&settings))?;
    report.print()?;
    Ok(if report.has_measured() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
