//! Tests of the oracles: each detects its violations, and accepts correct histories.

mod counter;
mod expiry;
mod fenced_register;
mod lock;
mod session;
mod version;
mod watch;
