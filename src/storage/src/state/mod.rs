//! The state store: one ordered keyspace per partition, divided into tables, behind the trait [`StateStore`].
//!
//! It contains all replicated state except the log, so snapshots and hashes need only one implementation, and so would
//! a state larger than memory. The write-ahead log is the source of truth. An engine can lose any data in a crash,
//! because the state is rebuilt from a snapshot and the log after it.
//!
//! Invariants:
//! - Keys are ordered as unsigned bytes, and scans return them in that order.
//! - The same content gives the same [`StateHash`] in every engine, regardless of the order of writes.
//! - Taking a snapshot is O(1), and a snapshot never changes.
//! - Every access can [`Fault`], because the state is not necessarily in memory.

mod archive;
mod chunk_dir;
mod chunks;
mod hash;
mod memory;
mod pair;
mod range;
mod tree;

pub use chunk_dir::{ChunkDir, FileThresholds};
pub use hash::StateHash;
pub use memory::MemoryStore;
pub use pair::Blob;
pub use range::KeyRange;

use synod_types::{Error, ErrorCode};

/// The engine failed to read or write. The replica must stop, because its state might no longer match the log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("state store: {0}")]
pub struct Fault(pub String);

impl From<Fault> for Error {
    fn from(fault: Fault) -> Self {
        Self::new(ErrorCode::Corrupt, fault.to_string())
    }
}

/// The tables of the keyspace. The numbers are persisted in snapshots: they never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Table {
    /// Data about the replica: configuration, members, last applied entry.
    Meta = 1,
    /// The existing primitives.
    Registry = 2,
    /// Open sessions.
    Sessions = 3,
    /// Results that sessions have not acknowledged.
    Results = 4,
    /// The requests and candidates that end with a session.
    Ownership = 5,
    /// Deadlines in log time.
    Timers = 6,
    /// The contents of the primitives.
    Data = 7,
    /// The chunks of large contents. An engine can keep their values outside of memory.
    Chunks = 8,
    /// The past versions and changes of keys. They are rarely read: an engine can keep their values outside of memory.
    Archive = 9,
}

impl Table {
    /// All tables, in the order of their numbers.
    pub const ALL: [Self; 9] = [
        Self::Meta,
        Self::Registry,
        Self::Sessions,
        Self::Results,
        Self::Ownership,
        Self::Timers,
        Self::Data,
        Self::Chunks,
        Self::Archive,
    ];

    /// The table with this number, if there is one.
    pub fn from_number(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|table| *table as u8 == number)
    }
}

/// Memory that a pair uses in addition to its key and value, approximately. Part of [`pair_bytes`].
const PAIR_OVERHEAD_BYTES: usize = 64;

/// Minimum size of a value in [`Table::Chunks`] that an engine can keep outside of memory. Smaller ones are not worth a
/// file.
const LARGE_BYTES: usize = 4_096;

/// Memory that replaces such a value, approximately.
const HANDLE_BYTES: usize = 128;

/// The size of a pair in memory, as counted by [`StateRead::bytes`]. A pair in [`Table::Archive`] counts in full: its file
/// must fit into the cache of the operating system, or reads would wait for the disk.
pub const fn pair_bytes(table: Table, key: &[u8], value: &[u8]) -> u64 {
    memory_bytes(table, key.len(), value.len())
}

const fn memory_bytes(table: Table, key_bytes: usize, value_bytes: usize) -> u64 {
    let is_outside = matches!(table, Table::Chunks) && value_bytes >= LARGE_BYTES;
    let value_bytes = if is_outside { HANDLE_BYTES } else { value_bytes };
    (PAIR_OVERHEAD_BYTES + key_bytes + value_bytes) as u64
}

/// The size of a value in [`Table::Chunks`], as counted by [`StateRead::disk_bytes`].
const fn disk_bytes(value_bytes: usize) -> u64 {
    if value_bytes >= LARGE_BYTES { value_bytes as u64 } else { 0 }
}

/// The (key, value) pairs of a scan.
pub type Scan<'a> = Box<dyn Iterator<Item = Result<(Blob, Blob), Fault>> + 'a>;

/// Read access to a store or a snapshot.
pub trait StateRead {
    /// Returns the value of a key.
    ///
    /// # Errors
    /// [`Fault`] if the engine cannot read.
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Blob>, Fault>;

    /// Returns all pairs in a range, in key order. A fault ends the iteration.
    fn scan<'a>(&'a self, table: Table, range: KeyRange) -> Scan<'a>;

    /// Returns all pairs in a range, in reverse key order. A fault ends the iteration.
    fn scan_back<'a>(&'a self, table: Table, range: KeyRange) -> Scan<'a>;

    /// Returns the keys in a range, in order, without reading their values.
    fn keys<'a>(&'a self, table: Table, range: KeyRange) -> Box<dyn Iterator<Item = Blob> + 'a>;

    /// Returns the last key in a range of [`Table::Archive`] and the length of its value, without reading the value.
    fn last_archived(&self, range: KeyRange) -> Option<(Blob, usize)>;

    /// The number of keys in all tables.
    fn len(&self) -> u64;

    /// The total [`pair_bytes`] of all tables. Equal for equal content in every engine. O(1).
    fn bytes(&self) -> u64;

    /// The total size of the values in [`Table::Chunks`] that an engine can keep outside of memory: those of at least 4
    /// KiB. Equal for equal content in every engine. O(1).
    fn disk_bytes(&self) -> u64;

    /// Whether all tables are empty.
    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The hash of all content. O(1).
    fn hash(&self) -> StateHash;
}

/// An ordered keyspace with a single writer.
pub trait StateStore: StateRead + Send {
    /// Sets a value. Returns whether the key had one.
    ///
    /// # Errors
    /// [`Fault`] if the engine cannot write.
    fn put(&mut self, table: Table, key: &[u8], value: &[u8]) -> Result<bool, Fault>;

    /// Removes a key. Returns whether it existed.
    ///
    /// # Errors
    /// [`Fault`] if the engine cannot write.
    fn delete(&mut self, table: Table, key: &[u8]) -> Result<bool, Fault>;

    /// Ends an atomic step. After a crash, a persistent engine contains all writes since the previous commit, or none
    /// of them.
    ///
    /// # Errors
    /// [`Fault`] if the engine cannot write.
    fn commit(&mut self) -> Result<(), Fault>;

    /// Returns the current content. It can be read from any thread and stays valid until it is dropped. O(1).
    fn snapshot(&self) -> Box<dyn StateSnapshot>;
}

/// The content of a store at one moment.
pub trait StateSnapshot: StateRead + Send + Sync {
    /// Releases all other tables, and returns the pairs of [`Table::Archive`] in no defined order. Unlike a scan, this reads
    /// files from start to end. It can take long, but does not keep the values that the store replaces meanwhile in memory.
    fn into_archive(self: Box<Self>) -> ArchivedPairs;
}

/// The (key, value) pairs of [`Table::Archive`]. A fault ends the iteration.
pub type ArchivedPairs = Box<dyn Iterator<Item = Result<(Blob, Blob), Fault>> + Send>;
