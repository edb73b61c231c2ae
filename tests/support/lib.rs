//! The code that the suites with real processes share.

pub mod interface;
pub mod running;
pub mod workload;
