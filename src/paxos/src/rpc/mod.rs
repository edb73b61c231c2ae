//! Calls between processes over TCP, with or without TLS.
//!
//! Each connection has a thread on both sides, so a program needs no async runtime. Every read and write has a deadline.

mod connection;
mod peer;
mod problems;
mod security;
mod server;
mod transport;
pub(crate) mod wire;

pub(crate) use connection::Connection;
pub(crate) use peer::Peer;
pub use problems::Problems;
pub use security::Security;
pub use server::RpcServer;
pub use transport::Rpc;

use std::time::Duration;

/// Maximum size of a value for [`Rpc`] and for a [`Participant`](crate::Participant).
pub const RPC_VALUE_BYTES_MAX: usize = 16 << 20;

/// Maximum time for one message, or for a call that the other side answers at once.
pub(crate) const MESSAGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Time between a failed call and the next one.
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(100);
