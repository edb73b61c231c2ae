//! What participants store in a slot.

use super::config::Members;
use super::random;
use crate::{Error, RPC_VALUE_BYTES_MAX};

/// The largest value, and the other fields of its entry.
pub(super) const ENTRY_BYTES_MAX: usize = RPC_VALUE_BYTES_MAX + 64;

/// A value, a reconfiguration or a trim. The field numbers are PERSISTED.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Entry {
    /// Of the entries with the same ID, only the first one counts.
    #[prost(message, required, tag = "1")]
    pub(super) id: EntryId,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) value: Vec<u8>,
    /// The members that choose the later slots.
    #[prost(message, optional, tag = "3")]
    pub(super) members: Option<Members>,
    #[prost(message, optional, tag = "4")]
    pub(super) trim: Option<Trim>,
}

/// Removes the slots before `first`. The field numbers are PERSISTED.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(super) struct Trim {
    #[prost(uint64, tag = "1")]
    pub(super) first: u64,
    /// The number of removed slots whose submissions stay known.
    #[prost(uint64, tag = "2")]
    pub(super) ids_kept: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub(super) struct EntryId {
    #[prost(fixed64, tag = "1")]
    high: u64,
    #[prost(fixed64, tag = "2")]
    low: u64,
}

/// A value with a random ID. However often it is appended, through any participants, observers receive it at most once.
///
/// A [trim](crate::Participant::trim) of its slot and of 65,536 later ones ends this guarantee.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Submission(pub(super) Entry);

impl Submission {
    /// Gives a value an identity. Sends nothing.
    ///
    /// # Errors
    /// [`Error::TooLarge`] if the value is longer than [`RPC_VALUE_BYTES_MAX`].
    pub fn new(value: impl Into<Vec<u8>>) -> Result<Self, Error> {
        let value = value.into();
        if value.len() > RPC_VALUE_BYTES_MAX {
            return Err(Error::TooLarge(value.len()));
        }
        Ok(Self(Entry { id: EntryId { high: random(), low: random() }, value, members: None, trim: None }))
    }
}
