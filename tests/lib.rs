//! Integration tests. Each test target is a directory here; this library contains the shared code for tests with real
//! processes.

pub mod interface;
pub mod running;
