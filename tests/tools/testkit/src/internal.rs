//! Items for the tests of Synod. They can change in any release.

pub use crate::sim::cluster::{Subject, run_cluster};
pub use crate::sim::inputs::Inputs;
pub use crate::sim::latency::{Arrivals, Latency, measure_latency};
pub use crate::sim::progress::run_progress;
