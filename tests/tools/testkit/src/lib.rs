//! Test infrastructure: a deterministic simulator, a linearizability checker, and oracles for single guarantees.

pub mod linearizability;
pub mod oracle;
pub mod sim;

// Only the benchmark uses it, but a dev-dependency cannot be optional.
#[cfg(feature = "bench")]
use criterion as _;

pub use sim::cluster::{Subject, run_cluster};
pub use sim::inputs::Inputs;
pub use sim::latency::{Arrivals, Latency, measure_latency};
pub use sim::progress::run_progress;
