//! Errors of the write-ahead log.

use std::path::PathBuf;

use synod_types::{LogIndex, MemberId};

use super::{Lsn, SnapshotMark};
use crate::disk::DiskError;

/// A result whose error is [`WalError`].
pub type Result<T, E = WalError> = std::result::Result<T, E>;

/// An error of the write-ahead log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WalError {
    /// The disk failed. The data that was being written might exist after a restart.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// An earlier write or sync failed. The log rejects all further operations: open it again, or replace the replica.
    #[error("the write-ahead log has stopped after an earlier failure: {cause}")]
    Poisoned {
        /// The first failure.
        cause: DiskError,
    },
    /// The directory contains no log.
    #[error("no write-ahead log in \"{}\"", dir.display())]
    NoLog {
        /// The directory.
        dir: PathBuf,
    },
    /// The directory already contains a log. Open it instead of creating a new one.
    #[error("\"{}\" already contains a write-ahead log", dir.display())]
    LogExists {
        /// The directory.
        dir: PathBuf,
    },
    /// Durable records are damaged or missing. The replica might have acknowledged them, so it must not vote and must
    /// be replaced.
    #[error("damaged log: \"{}\" has no valid record {lsn} at offset {offset}, but {evidence}", segment.display())]
    Corrupt {
        /// The segment in which the log ends.
        segment: PathBuf,
        /// Position in the segment, in bytes.
        offset: u64,
        /// The first missing record.
        lsn: Lsn,
        /// The proof that the record existed.
        evidence: String,
    },
    /// The last records of the log were in the journal of the node, which is damaged or missing. As after
    /// [`WalError::Corrupt`], the replica must be replaced.
    #[error(
        "damaged log: the journal of the node is damaged or missing: put it back, or replace the replica; without a majority \
         or a backup, give up the last writes: delete journal-* in \"{}\", and restart the node",
        dir.display()
    )]
    NotReplayed {
        /// The directory of the log.
        dir: PathBuf,
    },
    /// A newer version of Synod wrote the segment.
    #[error("a newer version of Synod wrote \"{}\": unsupported {found} at offset {offset}", segment.display())]
    NewerVersion {
        /// The segment.
        segment: PathBuf,
        /// Position in the segment, in bytes.
        offset: u64,
        /// The unsupported content.
        found: String,
    },
    /// The log belongs to another member.
    #[error("\"{}\" belongs to member {found}, not to member {expected}", segment.display())]
    WrongMember {
        /// The segment.
        segment: PathBuf,
        /// The member that owns the log.
        found: MemberId,
        /// The expected member.
        expected: MemberId,
    },
    /// An entry does not follow the previous ones. Nothing was appended.
    #[error("cannot append entry {index}: the index must be from {first} to {last}")]
    OutOfOrder {
        /// Index of the entry.
        index: LogIndex,
        /// The smallest index that can be appended.
        first: LogIndex,
        /// The greatest index that can be appended.
        last: LogIndex,
    },
    /// A snapshot mark is before the current one, or has the same index but another term. Nothing was appended.
    #[error("cannot set the snapshot mark to {mark}: the current one is {current}")]
    StaleMark {
        /// The rejected mark.
        mark: SnapshotMark,
        /// The current mark.
        current: SnapshotMark,
    },
    /// An entry is too large for a segment. Nothing was appended.
    #[error("entry {index} has {payload_bytes} bytes: use at most {payload_bytes_max}")]
    TooLarge {
        /// Index of the entry.
        index: LogIndex,
        /// Size of its payload.
        payload_bytes: u64,
        /// Maximum size of a payload.
        payload_bytes_max: u64,
    },
    /// No durable snapshot mark covers the entries to be removed. Nothing was removed.
    #[error("cannot remove entries up to {index}: the durable snapshot mark is {mark}")]
    NotCovered {
        /// The last entry to be removed.
        index: LogIndex,
        /// The durable mark.
        mark: SnapshotMark,
    },
    /// An option is out of bounds.
    #[error("segment_bytes is {segment_bytes}: it must be a multiple of 4096 from 16384 to 1073741824")]
    SegmentBytes {
        /// The rejected value.
        segment_bytes: u64,
    },
}
