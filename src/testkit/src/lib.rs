//! Test infrastructure: a deterministic simulator, a linearizability checker, and oracles for single guarantees.

#[doc(hidden)]
pub mod internal;
pub mod linearizability;
pub mod oracle;
pub mod sim;
