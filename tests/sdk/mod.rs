//! The conformance suite: all clients use one group at the same time, through their drivers. `docs/protocol.md` describes the
//! drivers. `cargo test` runs the Rust client, and `tests/sdk/run` all of them.

mod cluster;
mod controller;
mod drivers;
mod errors;
mod faults;
mod ownership;
mod proxy;
mod rust_driver;

use std::time::Duration;

/// Maximum time to wait for anything that must happen.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Waits for something that must happen.
async fn soon<T>(what: &str, future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, future).await.unwrap_or_else(|_| panic!("timeout: {what}"))
}
