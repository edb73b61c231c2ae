//! Tests of the API for Atomix clients of 2019, with clients that follow the same rules.

mod client;
mod controller;
mod failover;
mod failures;
mod names;
mod primitives;
mod sessions;
mod wire;
