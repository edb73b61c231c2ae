//! The recorded requests and replies of all clients, as input for the checkers.

use synod_types::{Monotonic, SessionId};

use crate::linearizability::Operation;
use crate::linearizability::models::primitives::{Input, Output};
use crate::oracle::{expiry, session, watch};

/// An event as received by a watcher.
pub(super) type Seen = synod_proto::primitive::v1::event::Event;

/// The end of a session, as known to its client.
#[derive(Clone, Copy, Debug)]
pub(super) struct SessionEnd {
    pub(super) session: SessionId,
    /// The earliest time at which the session can have expired.
    pub(super) expires_at: Monotonic,
}

/// Everything that is checked at the end of a run.
#[derive(Debug, Default)]
pub(super) struct Recorder {
    pub(super) operations: Vec<Operation<Input, Output>>,
    pub(super) answered: Vec<session::Answered>,
    pub(super) sessions: Vec<SessionEnd>,
    /// The refreshes and the end of each session that its client did not close.
    pub(super) lifetimes: Vec<expiry::Lifetime>,
    pub(super) watchers: Vec<watch::Watcher<Seen>>,
    /// Number of abandoned requests.
    pub(super) abandoned: u64,
}

impl Recorder {
    /// Number of recorded replies.
    pub(super) fn answers(&self) -> usize {
        self.operations.iter().filter(|operation| operation.returned.is_some()).count()
    }
}
