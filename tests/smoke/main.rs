//! The main uses of the program `synod`, with real processes. `cargo test --test system` has the other tests of processes.
//!
//! A test here needs no fixed port, no root, no other program and no idle host. Its files are in a temporary directory, and
//! each command gets the address of its group. So these tests can run while a `synod dev` runs in the checkout.

mod backup;
mod etcd;
mod leaders;
mod lifecycle;
mod readme;

/// The spec of the smallest group that survives the loss of a node.
const ONE_PARTITION: &str = "partitions: 1, replicas: 3";
