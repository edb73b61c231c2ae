//! Cost of each layer in isolation: `cargo bench --package synod-testkit --features bench`.
//!
//! Nothing uses a network, and only the log uses a disk.
//!
//! | benchmark | one iteration |
//! |---|---|
//! | `wal` | append entries to a log on a real disk and write them, or also sync them |
//! | `raft` | commit one entry, with one member or with three that exchange messages in memory |
//! | `apply` | one write of each primitive type on a large state, and a removal if the state would grow |
//! | `query` | one read of each primitive type on a large state; a lock, semaphore or election has one holder |
//! | `session` | one write in a session through a whole replica; a retry of it; a keep-alive |
//! | `codec` | encode and decode one frame of a session stream |
//! | `watch` | one write, including delivery of its event to all watches |

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "benchmark code: panics on unexpected results"
)]

mod apply;
mod codec;
mod raft;
mod replica;
mod session;
mod wal;
mod watch;

use criterion::{criterion_group, criterion_main};

criterion_group!(
    layers,
    wal::benchmarks,
    raft::benchmarks,
    apply::benchmarks,
    session::benchmarks,
    codec::benchmarks,
    watch::benchmarks
);
criterion_main!(layers);
