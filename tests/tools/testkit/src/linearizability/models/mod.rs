//! Models of all primitives for the linearizability checker.
//!
//! There is one file for each primitive type. [`primitives`] combines them, so that one history can contain all types.
//! The models describe responses and errors, not events.
//!
//! The end of a session is an operation of its own ([`lock::Action::EndSession`], [`election::Action::EndSession`]). A
//! session closed by its client is an operation with a response. An expired session is an operation without a response,
//! invoked at the earliest moment at which the session can have expired. The recorder must add these operations for
//! every lock and election that the session used.
//!
//! TTLs, leases, waits and lock delays expire in a model only as part of an operation, and no earlier than the
//! request allows; see [`ClockBound`].

pub mod counter;
pub mod election;
mod entry;
pub mod lock;
pub mod map;
pub mod primitives;
pub mod register;
pub mod set;
pub mod sketch;
pub mod stream;
pub mod value;

pub use crate::oracle::ClockBound;
pub use entry::{EntryAction, EntryAnswer, Versioned};

use std::fmt;

use synod_types::{ErrorCode, PartitionId, PrimitiveId};

/// The response of a primitive: a result or an error.
pub type Answer<T> = Result<T, ErrorCode>;

/// The part of a map or set in one partition of the group. Lengths and listings refer to one shard.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Shard {
    /// The map or set.
    pub primitive: PrimitiveId,
    /// The partition.
    pub partition: PartitionId,
}

impl fmt::Debug for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}/{}", self.primitive.get(), self.partition)
    }
}

/// A key of a map or an element of a set.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ItemKey {
    /// The shard.
    pub shard: Shard,
    /// The key or element.
    pub key: String,
}

impl fmt::Debug for ItemKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}/{:?}", self.shard, self.key)
    }
}

impl Shard {
    /// A key of this shard.
    pub fn item(self, key: impl Into<String>) -> ItemKey {
        ItemKey { shard: self, key: key.into() }
    }

    /// All keys of this shard.
    fn all_keys(self) -> crate::linearizability::Scope<ItemKey> {
        let Self { primitive, partition } = self;
        let next = match partition.get().checked_add(1) {
            Some(partition) => Some(Self { primitive, partition: PartitionId(partition) }),
            None => {
                let primitive = primitive.get().checked_add(1);
                primitive
                    .map(|primitive| Self { primitive: PrimitiveId(primitive), partition: PartitionId(0) })
            }
        };
        crate::linearizability::Scope::Range { from: self.item(""), to: next.map(|shard| shard.item("")) }
    }
}
