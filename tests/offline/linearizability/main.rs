//! Tests of the linearizability checker, its models, and the oracles.
//!
//! A checker that accepts everything would pass every run. These tests therefore use histories that are known to be
//! valid or invalid, and compare the checker with slow and simple references.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::print_stdout
)]

mod agreement;
mod assertions;
mod brute_force;
mod budget;
mod counter;
mod election;
mod faults;
mod generated;
mod lock;
mod machine;
mod map;
mod oracles;
mod recorder;
mod register;
mod requests;
mod set;
mod sketch;
mod speed;
mod stream;
mod value;
