//! Terms, log indexes, command indexes and the numbers derived from them.
//!
//! A partition has two sequences:
//! - [`LogIndex`] counts log entries, which are batches of commands. Replication uses it.
//! - [`Index`] counts everything that changes the state: commands, timers and entries. Versions, fencing tokens and
//!   session IDs are indexes of commands.
//!
//! Both only grow and survive snapshots.

use std::fmt;

use crate::ids::number;

number! {
    /// A Raft term (Raft thesis §3.3). 0 is before the first election.
    Term, u64
}

number! {
    /// The index of an entry in the replicated log of a partition. An entry is a batch of commands. The first entry has
    /// index 1 and contains the bootstrap configuration.
    LogIndex, u64
}

number! {
    /// The number of a state of a partition. Every command, every timer that fires and every log entry takes the next
    /// index, so equal indexes mean equal states. The first one is derived from the time of the bootstrap, so that a
    /// group that is deleted and created again with the same name does not reuse indexes.
    Index, u64
}

number! {
    /// The [`Index`] of the command that last changed an entry or value. Versions are unique and growing in a
    /// partition, but not consecutive, and not comparable between partitions. 0 means "no version".
    Version, u64
}

number! {
    /// A fencing token: the [`Index`] of the command that granted a lock, or the term of an election. A resource that
    /// stores the largest token seen so far can reject every earlier holder.
    Fence, u64
}

number! {
    /// The position of a change in the event history of a partition. A watch resumes after the last position that it
    /// delivered. No change has position 0, because 0 means "only new changes" in a watch request.
    Position, u64
}

number! {
    /// The feature level of a partition: what its log and state can contain. Every member must support it. The first level
    /// is 1.
    FeatureLevel, u32
}

impl FeatureLevel {
    /// The level of release `2179b389`.
    pub const FIRST: Self = Self(1);

    /// The lowest level at which a partition serves. A leader below it first raises the partition to it, so lower levels
    /// occur only while old logs and backups are replayed.
    pub const OLDEST_SERVED: Self = Self(5);

    /// The highest level that this version supports.
    pub const LATEST: Self = Self(6);
}

macro_rules! counting {
    ($($name:ident),*) => {$(
        impl $name {
            /// The next number.
            pub const fn next(self) -> Self {
                Self(self.0.saturating_add(1))
            }

            /// The previous number, or 0.
            pub const fn previous(self) -> Self {
                Self(self.0.saturating_sub(1))
            }
        }
    )*};
}
counting!(Term, LogIndex, Index, Position);

impl From<Index> for Version {
    fn from(index: Index) -> Self {
        Self(index.0)
    }
}

impl From<Index> for Fence {
    fn from(index: Index) -> Self {
        Self(index.0)
    }
}
