//! Converts wire messages for the models: requests become inputs, responses become outputs.
//!
//! A recorder only needs the encoded request and response of an operation. Requests that the models do not cover have
//! no input: creation, deletion and description of primitives.

mod answer;
mod request;
mod sketch;
mod stream;

pub use answer::{answer, listing};
pub use request::{command, query, scan};

/// A response that does not match its request: the recorder or the server has a bug.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot read the response to {request}: {reason}")]
pub struct UnreadableResponse {
    /// The request.
    pub request: String,
    /// Why the response cannot be read.
    pub reason: String,
}
