//! The conformance suite: all clients use one group at the same time, through their drivers. `docs/contributing/conformance.md` describes the
//! drivers. `cargo test --test system` runs the Rust client, and `tests/system/sdk/run` all of them.

mod arguments;
mod cancellation;
mod cluster;
mod controller;
mod copies;
mod crashes;
mod credentials;
mod drivers;
mod errors;
mod faults;
mod inspector;
mod jobs;
mod leaders;
mod lost_network;
mod ownership;
mod proxy;
mod records;
mod recovery;
mod rolling_updates;
mod seed;
mod source;
mod traces;
mod workers;
