//! Test infrastructure: a deterministic simulator, a linearizability checker, and oracles for single guarantees.

#[doc(hidden)]
pub mod internal;
pub mod linearizability;
pub mod oracle;
pub mod sim;

// Only the benchmark uses it, but a dev-dependency cannot be optional.
#[cfg(feature = "bench")]
use criterion as _;
