//! The code that the suites with real processes share.

pub mod interface;
pub mod manual;
pub mod running;
pub mod workload;
