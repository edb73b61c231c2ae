//! What an operation leaves to its replica: payloads to read, and results that come later.

use bytes::Bytes;
use synod_types::{Index, Sequence, SessionId};

use crate::engine::references::References;

/// The payloads to read and the late results of the operations since the last [`Meter::take_deferred`](crate::Meter::take_deferred).
#[derive(Debug, Default)]
pub struct Deferred {
    /// The payloads that the result of the command lacks.
    pub result: Option<References>,
    /// The payloads that events lack, each with the position of its event in the list of changes.
    pub events: Vec<(usize, References)>,
    /// Whether timers continue the command. Its result is empty then, and the last of them reports the real one.
    pub is_in_progress: bool,
    /// The commands that have ended.
    pub completed: Vec<Completed>,
}

/// A command that has continued over several entries.
#[derive(Clone, Debug, PartialEq)]
pub struct Completed {
    /// The index at which it began.
    pub index: Index,
    /// Its session; 0 if there is none.
    pub session: SessionId,
    /// Its sequence number in the session.
    pub sequence: Sequence,
    /// Its encoded response.
    pub result: Bytes,
}
