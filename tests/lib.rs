//! Integration tests. Each suite is a directory here; this library contains the shared code for tests with real
//! processes.

pub mod interface;
pub mod running;
pub mod workload;
