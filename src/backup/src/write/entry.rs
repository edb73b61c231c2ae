//! An applied entry that waits for its upload.

use crate::format::messages::{Entry, Hash, Step};

/// Memory of an entry or a step, in addition to its data.
const OVERHEAD_BYTES: usize = 160;

/// A log index, and the hash of the state after it.
pub(crate) type Point = (u64, Hash);

#[derive(Clone, prost::Message)]
pub(crate) struct Queued {
    #[prost(message, required, tag = "1")]
    pub(crate) entry: Entry,
    #[prost(message, repeated, tag = "2")]
    pub(crate) steps: Vec<Step>,
    /// The higher of index and position after the entry.
    #[prost(uint64, tag = "3")]
    pub(crate) number: u64,
}

impl Queued {
    pub(super) fn bytes(&self) -> usize {
        self.entry.data.len() + (1 + self.steps.len()) * OVERHEAD_BYTES
    }
}
