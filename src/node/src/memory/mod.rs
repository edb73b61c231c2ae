//! Limits on the memory for the requests and responses of clients.

pub(crate) mod buffers;
pub(crate) mod outbox;
pub(crate) mod requests;
pub(crate) mod responses;
pub(crate) mod streams;
