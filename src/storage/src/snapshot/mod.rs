//! Snapshots: the complete state of a replica at one index, in one file. That of a large state refers to the files
//! with its objects, past versions and messages, instead of copying them.
//!
//! A file is written under a temporary name, synced and renamed, so only complete snapshots exist. It is a sequence of
//! blocks with chained checksums: a missing, repeated or reordered block breaks the chain. The last block contains the
//! number of records and the [hash](crate::state::StateHash) of the state.
//!
//! A replica must keep this order: finish the snapshot, append its mark to the [log](crate::wal), remove the log
//! entries that it covers, and remove older snapshots last.
//!
//! Invariants:
//! - A damaged file gives an error, never a wrong state. Discard the store if loading fails.
//! - The files that a snapshot refers to are durable before it gets its name, and stay as long as it does.
//! - Writing and receiving proceed in steps whose size the caller chooses. They hold at most one block in memory.
//!
//! What must not go here: when to take a snapshot, and the meaning of the header and the sections.

mod block;
mod error;
mod files;
pub(crate) mod preload;
pub(crate) mod reader;
pub(crate) mod receiver;
pub(crate) mod store;
mod temporary;
#[cfg(test)]
mod tests;
mod writer;

pub use error::{Result, SnapshotError};
pub use reader::{SectionSink, SnapshotReader};
pub use receiver::SnapshotReceiver;
pub use store::{Newest, SnapshotStore};
pub use writer::{Progress, SnapshotWriter};

use std::fmt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use synod_types::{LogIndex, Term};

/// The first section number. Callers define sections; lower numbers are tables.
pub const SECTION_FIRST: u8 = 128;

const SUFFIX: &str = ".snapshot";

/// Identifies a snapshot by the last entry that it covers. Ordered by index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SnapshotId {
    /// The index of the entry.
    pub index: LogIndex,
    /// The term of the entry.
    pub term: Term,
}

impl SnapshotId {
    fn file_name(self) -> String {
        format!("{:016x}-{:016x}{SUFFIX}", self.index.get(), self.term.get())
    }

    fn path(self, dir: &Path) -> PathBuf {
        dir.join(self.file_name())
    }

    /// Parses the name of a snapshot file; none for other files.
    fn of_file(name: &str) -> Option<Self> {
        let (index, term) = name.strip_suffix(SUFFIX)?.split_once('-')?;
        let id = Self {
            index: LogIndex(u64::from_str_radix(index, 16).ok()?),
            term: Term(u64::from_str_radix(term, 16).ok()?),
        };
        (id.file_name() == name).then_some(id)
    }
}

impl fmt::Display for SnapshotId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "index {} of term {}", self.index, self.term)
    }
}

/// The ID and header at the start of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotMeta {
    /// The ID of the snapshot.
    pub id: SnapshotId,
    /// Bytes that the caller defines.
    pub header: Bytes,
}

/// A durable snapshot file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotFile {
    /// The ID of the snapshot.
    pub id: SnapshotId,
    /// Path of the file.
    pub path: PathBuf,
    /// Size of the file in bytes.
    pub bytes: u64,
}
