//! Errors of writing, reading and receiving snapshots.

use std::path::PathBuf;

use super::SnapshotId;
use crate::disk::DiskError;
use crate::state::{ChunkId, Fault};

/// A result whose error is [`SnapshotError`].
pub type Result<T, E = SnapshotError> = std::result::Result<T, E>;

/// An error while writing, reading or receiving a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// The disk failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The state store failed.
    #[error(transparent)]
    State(#[from] Fault),
    /// The file is damaged. Discard a state that was being loaded from it.
    #[error("snapshot \"{}\" is damaged at offset {offset}: {reason}", path.display())]
    Damaged {
        /// Path of the file.
        path: PathBuf,
        /// Position of the damage, in bytes.
        offset: u64,
        /// Description of the damage.
        reason: String,
    },
    /// A newer version of Synod wrote the file.
    #[error("snapshot \"{}\" was written by a newer version of Synod: unsupported {found}", path.display())]
    NewerVersion {
        /// Path of the file.
        path: PathBuf,
        /// The unsupported content.
        found: String,
    },
    /// The file has a format that this version of Synod no longer reads.
    #[error("snapshot \"{}\" was written by an older version of Synod: unsupported format version {version}", path.display())]
    OlderVersion {
        /// Path of the file.
        path: PathBuf,
        /// The version of its format.
        version: u32,
    },
    /// The store to load into is not empty. Nothing was loaded.
    #[error("cannot load a snapshot into a store with {keys} keys: use an empty store")]
    NotEmpty {
        /// The number of keys in the store.
        keys: u64,
    },
    /// The snapshot cannot be finished, because a part of the state is not written yet.
    #[error("cannot finish the snapshot at {id}: a part of the state is not written yet")]
    Unfinished {
        /// The ID of the snapshot.
        id: SnapshotId,
    },
    /// Section numbers start at 128. Nothing was written.
    #[error("invalid section number {number}: use 128 to 255")]
    InvalidSection {
        /// The number.
        number: u8,
    },
    /// The caller rejected a record of one of its sections.
    #[error("invalid record in section {number} of the snapshot: {reason}")]
    Section {
        /// The section.
        number: u8,
        /// The reason that the caller returned.
        reason: String,
    },
    /// A key, value or header is too long for the format. It was not written.
    #[error("a snapshot record of {bytes} bytes is too large")]
    TooLarge {
        /// The length.
        bytes: u64,
    },
    /// A received chunk does not follow the previous one, or exceeds the announced size. It was ignored.
    #[error(
        "unexpected chunk of {bytes} bytes at offset {offset}: received {expected} of {total} bytes so far"
    )]
    OutOfOrder {
        /// Start of the chunk.
        offset: u64,
        /// Length of the chunk.
        bytes: u64,
        /// Expected start of the next chunk.
        expected: u64,
        /// Announced size of the snapshot.
        total: u64,
    },
    /// The snapshot was not received completely.
    #[error("incomplete snapshot: received {received} of {total} bytes")]
    Incomplete {
        /// Number of bytes received.
        received: u64,
        /// Announced size of the snapshot.
        total: u64,
    },
    /// A received snapshot refers to a file of its sender, so it cannot become a snapshot of this replica.
    #[error("the file {file} of the snapshot is missing or damaged")]
    InvalidFile {
        /// The file.
        file: ChunkId,
    },
    /// The ID in the snapshot is not the expected one.
    #[error("expected the snapshot at {expected}, but found the one at {found}")]
    WrongSnapshot {
        /// The ID in the snapshot.
        found: SnapshotId,
        /// The expected ID.
        expected: SnapshotId,
    },
}
