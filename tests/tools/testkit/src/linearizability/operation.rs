//! One operation of a history, as seen by its client.

use synod_types::Monotonic;

/// An operation, including all its retries if the session deduplicates them.
///
/// All times of a history come from one clock. An operation precedes another if it returned earlier than the other was
/// invoked. At equal times they are concurrent. A recorder with a coarse clock should therefore increment the time
/// instead of repeating it, or the checker misses orderings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation<I, O> {
    /// The client. Only for reports: a client can have many operations in flight.
    pub client: u64,
    /// The request.
    pub input: I,
    /// No later than the first time the request was sent.
    pub invoked_at: Monotonic,
    /// When the response had arrived, and the response. `None` if the outcome is unknown: the operation might have
    /// taken effect, might do so at any later time, or might never do so.
    pub returned: Option<(Monotonic, O)>,
}

impl<I, O> Operation<I, O> {
    /// An operation with a response.
    pub const fn answered(
        client: u64,
        input: I,
        invoked_at: Monotonic,
        returned_at: Monotonic,
        output: O,
    ) -> Self {
        Self { client, input, invoked_at, returned: Some((returned_at, output)) }
    }

    /// An operation with an unknown outcome.
    pub const fn open(client: u64, input: I, invoked_at: Monotonic) -> Self {
        Self { client, input, invoked_at, returned: None }
    }

    /// The response, if any.
    pub fn output(&self) -> Option<&O> {
        self.returned.as_ref().map(|(_, output)| output)
    }

    pub(super) fn returned_at(&self) -> Option<Monotonic> {
        self.returned.as_ref().map(|(returned_at, _)| *returned_at)
    }
}

/// An impossible history: the recorder has a bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "operation {index} of the history returned at {returned_at:?}, before it was invoked at {invoked_at:?}: \
     record both with one clock"
)]
pub struct MalformedHistory {
    /// The index of the operation in the history.
    pub index: usize,
    /// When the operation was invoked.
    pub invoked_at: Monotonic,
    /// When the operation returned.
    pub returned_at: Monotonic,
}
