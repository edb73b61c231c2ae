//! Connections: accepting and dialing them, TLS, and the streams between nodes.

pub(crate) mod accept;
pub(crate) mod dialer;
mod forwarding_mark;
pub(crate) mod gateway_server;
pub(crate) mod gateway_stream;
pub(crate) mod peers;
pub(crate) mod places;
pub(crate) mod tls;
