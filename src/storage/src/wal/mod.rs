//! Write-ahead log of one replica. Entries, hard state and snapshot marks share one stream, so one sync makes them all
//! durable.
//!
//! ```text
//!  segment 7             segment 8             segment 9 (written now)       segment 10 (spare)
//! +--------------------+---------------------+-----------------------------+--------------------+
//! | H S M E E E E E E  | H S M E E E E E     | H S M E E E E|E E           | zeros, or old bytes|
//! +--------------------+---------------------+-----------------------------+--------------------+
//!   H header, S hard state, M snapshot mark, E entry         ^ synced  ^ written
//! ```
//!
//! Invariants:
//! - After any crash, opening the log returns every record for which [`Wal::sync`] has returned, or fails. Of later
//!   records it can return a first part, in order, and nothing else. The module `recovery` explains how it
//!   distinguishes lost records from damage.
//! - A group of records costs one write and one sync. A group that crosses the end of a segment costs one of each per
//!   segment, for the old segment first.
//! - Every segment starts with the current hard state and snapshot mark, so that earlier segments can be removed.
//! - After the first failed write or sync, the log rejects all further operations. It never retries a sync, because the
//!   kernel might have dropped the data and would report success.
//!
//! The log has no threads of its own.
//!
//! What must not go here: the meaning of entries, and when to sync.

pub(crate) mod backlog;
mod check;
mod error;
mod extent;
pub(crate) mod files;
pub(crate) mod group;
pub(crate) mod journal;
mod log;
pub(crate) mod record;
mod recovery;
mod replay;
mod salvage;
pub(crate) mod segment;
pub(crate) mod space;
#[cfg(test)]
mod tests;
mod window;

pub use check::{LogChecker, owner};
pub use error::{Result, WalError};
pub use log::Wal;
pub use segment::check_versions;

use std::fmt;

use bytes::Bytes;
use synod_types::{LogIndex, MemberId, Term};

/// Log sequence number: the number of a record in the log of one replica, 1, 2, 3… Unrelated to the index of an entry.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Lsn(pub u64);

impl Lsn {
    /// Returns the numeric value.
    pub const fn get(self) -> u64 {
        self.0
    }

    pub(crate) const fn next(self) -> Self {
        Self(self.0 + 1)
    }

    pub(crate) const fn previous(self) -> Self {
        Self(self.0.saturating_sub(1))
    }
}

impl fmt::Display for Lsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl fmt::Debug for Lsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

/// The kind of an entry. The numbers are persisted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(u8)]
pub enum EntryKind {
    /// A batch of commands.
    #[default]
    Normal = 0,
    /// A membership change.
    Membership = 1,
}

impl EntryKind {
    /// The kind with this number, if there is one.
    pub const fn from_number(number: u8) -> Option<Self> {
        match number {
            0 => Some(Self::Normal),
            1 => Some(Self::Membership),
            _ => None,
        }
    }
}

/// An entry of the replicated log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// The term in which the entry was proposed.
    pub term: Term,
    /// The position in the log. Appending an entry replaces the one at the same position and removes all later ones.
    pub index: LogIndex,
    /// The kind of the entry.
    pub kind: EntryKind,
    /// The content, opaque to the log.
    pub payload: Bytes,
}

/// The durable Raft state of a replica besides its entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    /// The latest term that the replica has seen.
    pub term: Term,
    /// The member for which it voted in that term; 0 means none.
    pub vote: MemberId,
    /// The last index that it knows to be committed.
    pub commit: LogIndex,
}

/// The start of the log: the entry after this one. A durable snapshot covers this entry and all earlier ones.
///
/// If the log contains this entry with this term, later entries are kept. Otherwise they conflict with the snapshot,
/// and the log removes all of them. The default value means that the log starts at its first entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SnapshotMark {
    /// The index of the last entry that the log no longer needs.
    pub index: LogIndex,
    /// The term of that entry.
    pub term: Term,
}

impl fmt::Display for SnapshotMark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "index {} of term {}", self.index, self.term)
    }
}

/// Records that are appended together, in the order of the fields.
#[derive(Clone, Copy, Debug, Default)]
pub struct Batch<'a> {
    /// Restarts the log after a snapshot.
    pub snapshot_mark: Option<SnapshotMark>,
    /// Entries. The index of each is at most one greater than the last index, and greater than that of the snapshot
    /// mark.
    pub entries: &'a [Entry],
    /// Replaces the hard state.
    pub hard_state: Option<HardState>,
}

/// Options of a log. All except the member can change each time the log is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WalOptions {
    /// The member that owns the log.
    pub member: MemberId,
    /// Size of new segments in bytes: a multiple of 4096 from 16 KiB to 1 GiB. It also limits the size of an entry.
    pub segment_bytes: u64,
    /// Number of removed segments that are kept for reuse.
    pub spare_segments: usize,
    /// When the log is opened, payloads up to this entry are not returned, because a snapshot covers them.
    pub payloads_after: LogIndex,
    /// Maximum total size of the payloads that are returned when the log is opened, unless the first is larger. The payloads
    /// of later entries are not returned.
    pub payload_bytes_max: u64,
}

impl WalOptions {
    /// Returns the defaults: segments of 64 MiB, two spare segments, and all payloads.
    pub const fn new(member: MemberId) -> Self {
        Self {
            member,
            segment_bytes: 64 * 1_048_576,
            spare_segments: 2,
            payloads_after: LogIndex(0),
            payload_bytes_max: u64::MAX,
        }
    }
}

/// The content of a log when it was opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovered {
    /// The last hard state, or the default if there was none. Its commit index is never less than that of the snapshot
    /// mark.
    pub hard_state: HardState,
    /// The start of the log; none if it starts at its first entry.
    pub snapshot_mark: Option<SnapshotMark>,
    /// The entries after the snapshot mark, without a gap.
    pub entries: Vec<Entry>,
    /// The first entry whose payload was not returned because of [`WalOptions::payload_bytes_max`]. Those after it are missing
    /// too.
    pub incomplete_from: Option<LogIndex>,
    /// Number of bytes that were discarded at the end of the log because they were not synced before the crash. Counted
    /// up to the last record that was found there.
    pub torn_tail_bytes: u64,
}

/// The progress of preparing a spare segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preparation {
    /// A spare segment is ready.
    Ready,
    /// The segment is not complete: call [`Wal::prepare_spare`] again.
    InProgress,
}
