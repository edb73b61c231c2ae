//! The state store: one ordered keyspace per partition, divided into tables, behind the trait [`StateStore`].
//!
//! It contains all replicated state except the log, so snapshots and hashes need only one implementation. Keys are
//! in memory, and the values of three tables can be in files. An engine can lose any data in a crash, because the state is
//! rebuilt from a snapshot and the log after it.
//!
//! Invariants:
//! - Keys are ordered as unsigned bytes, and scans return them in that order.
//! - The same content gives the same [`StateHash`] in every engine, regardless of the order of writes.
//! - Taking a snapshot is O(1), and a snapshot never changes.
//! - Every access can [`Fault`], because the state is not necessarily in memory.

mod buffer;
mod chunk_dir;
pub(crate) mod file_table;
mod hash;
mod memory;
mod pair;
pub(crate) mod pairs;
pub(crate) mod piece;
mod range;
pub(crate) mod sizes;
mod sorted;
mod tree;

pub(crate) use chunk_dir::ChunkFile;
pub use chunk_dir::{ChunkDir, ChunkId, FileThresholds};
pub use file_table::stored::FileTables;
pub(crate) use file_table::stored::{Loader, Records};
pub use hash::StateHash;
pub use memory::MemoryStore;
pub use pair::Blob;
pub use pairs::StatePairs;
pub(crate) use piece::{Piece, PieceId};
pub use range::KeyRange;
pub(crate) use sizes::Size;

use synod_types::{Error, ErrorCode};

/// The engine failed to read or write. Its state might no longer match the log, unless the fault is only of a read.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
#[error("state store: {message}")]
pub struct Fault {
    cause: Cause,
    message: Box<str>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    File,
    Unreadable,
    Aborted,
    Other,
}

impl Fault {
    /// A fault that no caller distinguishes from others.
    pub fn new(message: impl Into<String>) -> Self {
        Self::because(Cause::Other, message.into())
    }

    /// A stored record cannot be decoded: a newer version of Synod wrote it, or it is damaged.
    pub fn unreadable(name: &str) -> Self {
        Self::because(Cause::Unreadable, format!("cannot read a stored {name}: unknown format or damaged"))
    }

    /// A wrapper of the store ends the current operation. The store is intact.
    pub fn aborted(message: impl Into<String>) -> Self {
        Self::because(Cause::Aborted, message.into())
    }

    fn of_file(detail: impl std::fmt::Display) -> Self {
        Self::because(Cause::File, format!("cannot read a chunk: {detail}"))
    }

    fn because(cause: Cause, message: String) -> Self {
        Self { cause, message: message.into() }
    }

    /// What has failed.
    pub fn message(&self) -> &str {
        &self.message
    }

    /// Whether a file could not be read. Another attempt can succeed, after a repair or without one.
    pub fn is_of_file(&self) -> bool {
        self.cause == Cause::File
    }

    /// Whether this is [`Fault::unreadable`], which is the same on all replicas.
    pub fn is_unreadable(&self) -> bool {
        self.cause == Cause::Unreadable
    }

    /// Whether this is [`Fault::aborted`].
    pub fn is_aborted(&self) -> bool {
        self.cause == Cause::Aborted
    }
}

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
    /// The messages of streams and queues. An engine can keep their values outside of memory.
    Payloads = 10,
}

impl Table {
    /// All tables, in the order of their numbers.
    pub const ALL: [Self; 10] = [
        Self::Meta,
        Self::Registry,
        Self::Sessions,
        Self::Results,
        Self::Ownership,
        Self::Timers,
        Self::Data,
        Self::Chunks,
        Self::Archive,
        Self::Payloads,
    ];

    /// The table with this number, if there is one.
    pub fn from_number(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|table| *table as u8 == number)
    }

    /// Whether an engine can keep the values of this table in files.
    pub const fn is_in_files(self) -> bool {
        matches!(self, Self::Chunks | Self::Archive | Self::Payloads)
    }
}

/// Memory that a pair uses in addition to its key and value, approximately. Part of [`pair_bytes`].
const PAIR_OVERHEAD_BYTES: usize = 64;

/// Minimum size of a value in [`Table::Chunks`] that counts as outside of memory.
const LARGE_BYTES: usize = 4_096;

/// Memory that replaces such a value, approximately.
const HANDLE_BYTES: usize = 128;

/// Maximum size of a value in [`Table::Payloads`] that counts as in memory. No engine keeps it in a file.
pub const SMALL_BYTES: usize = 32;

/// Memory that replaces a larger one, and that each pair of this table uses in addition, approximately.
const PLACE_BYTES: usize = 16;
const ENTRY_OVERHEAD_BYTES: usize = 8;

/// The size of a pair in memory, as counted by [`StateRead::bytes`]. A pair in [`Table::Archive`] counts in full: its file
/// must fit into the cache of the operating system, or reads would wait for the disk.
pub const fn pair_bytes(table: Table, key: &[u8], value: &[u8]) -> u64 {
    memory_bytes(table, key, value.len())
}

const fn memory_bytes(table: Table, key: &[u8], value_bytes: usize) -> u64 {
    let is_outside = disk_bytes(table, value_bytes) > 0;
    let rest = match table {
        Table::Payloads => ENTRY_OVERHEAD_BYTES + if is_outside { PLACE_BYTES } else { value_bytes },
        _ => PAIR_OVERHEAD_BYTES + if is_outside { HANDLE_BYTES } else { value_bytes },
    };
    (counted_key_bytes(table, key) + rest) as u64
}

/// The key of a message has its contents(8), 1 and its sequence number(8). What follows does not count if it starts with 0. It
/// repeats the subject, which counts in full in another key, although the index shares it between the messages.
const fn counted_key_bytes(table: Table, key: &[u8]) -> usize {
    match (table, key.split_first_chunk::<17>()) {
        (Table::Payloads, Some(([_, _, _, _, _, _, _, _, 1, ..], [0, ..]))) => 17,
        _ => key.len(),
    }
}

/// The size of a value, as counted by [`StateRead::disk_bytes`] or [`StateRead::payload_bytes`].
const fn disk_bytes(table: Table, value_bytes: usize) -> u64 {
    match table {
        Table::Chunks if value_bytes >= LARGE_BYTES => value_bytes as u64,
        Table::Payloads if value_bytes > SMALL_BYTES => value_bytes as u64,
        _ => 0,
    }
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

    /// Returns the last key in a range, without reading its value.
    fn last_key(&self, table: Table, range: KeyRange) -> Option<Blob> {
        self.keys(table, range).last()
    }

    /// The value of a key, to be read later. The engines of this crate do not access the disk for it.
    ///
    /// # Errors
    /// [`Fault`] if the engine cannot read.
    fn piece(&self, table: Table, key: &[u8]) -> Result<Option<Piece>, Fault> {
        Ok(self.get(table, key)?.map(|value| Piece::in_memory(table, key, value)))
    }

    /// The number of keys in all tables.
    fn len(&self) -> u64;

    /// The total [`pair_bytes`] of all tables. Equal for equal content in every engine. O(1).
    fn bytes(&self) -> u64;

    /// The total size of the values in [`Table::Chunks`] that an engine can keep outside of memory: those of at least 4
    /// KiB. Equal for equal content in every engine. O(1).
    fn disk_bytes(&self) -> u64;

    /// The total size of the values in [`Table::Payloads`] that an engine can keep outside of memory: those above
    /// [`SMALL_BYTES`]. Equal for equal content in every engine. O(1) in the engines of this crate.
    fn payload_bytes(&self) -> u64 {
        let pairs = self.scan(Table::Payloads, KeyRange::all()).map_while(Result::ok);
        pairs.map(|(_, value)| disk_bytes(Table::Payloads, value.len())).sum()
    }

    /// The size of the pairs with a prefix of up to 9 bytes, in [`Table::Data`] or a table with files. The engines of this
    /// crate do not scan them.
    fn size(&self, table: Table, prefix: &[u8]) -> Size {
        let pairs = self.scan(table, KeyRange::prefix(prefix)).map_while(Result::ok);
        pairs.map(|(key, value)| Size::of_pair(table, &key, value.len())).fold(Size::default(), Size::plus)
    }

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

    /// Sets a value, or removes the key. Returns the previous value.
    ///
    /// # Errors
    /// [`Fault`] if the engine cannot read or write.
    fn replace(&mut self, table: Table, key: &[u8], value: Option<&[u8]>) -> Result<Option<Blob>, Fault> {
        read_and_write(self, table, key, value)
    }

    /// Removes the pairs in a range, and passes each key and value to `deleted`, in key order.
    ///
    /// # Errors
    /// [`Fault`] if the engine cannot read or write.
    fn delete_pairs(&mut self, table: Table, range: KeyRange, deleted: Deleted<'_>) -> Result<(), Fault> {
        scan_and_delete(self, table, range, deleted)
    }

    /// Ends an atomic step. After a crash, a persistent engine contains all writes since the previous commit, or none
    /// of them.
    ///
    /// # Errors
    /// [`Fault`] if the engine cannot write.
    fn commit(&mut self) -> Result<(), Fault>;

    /// Returns the current content. It can be read from any thread and stays valid until it is dropped. O(1).
    fn snapshot(&self) -> Box<dyn StateSnapshot>;

    /// Replaces the tables with files by those of a snapshot that refers to its files.
    ///
    /// # Errors
    /// [`Fault`] if the engine does not use such files.
    fn set_file_tables(&mut self, _tables: FileTables) -> Result<(), Fault> {
        Err(Fault::new("the engine cannot use the files of a snapshot"))
    }

    /// How many keys were set or removed in this store. It differs between replicas.
    fn writes(&self) -> u64 {
        0
    }

    /// The tables with files, if the engine has them.
    fn files(&self) -> Option<&FileTables> {
        None
    }

    /// As [`StateStore::files`], for changes of the layout. They affect neither the content nor the hash.
    fn files_mut(&mut self) -> Option<&mut FileTables> {
        None
    }

    /// An independent store with the same content, if the engine has files. O(1).
    fn fork(&self) -> Option<Box<dyn StateStore>> {
        None
    }
}

/// [`StateStore::replace`] with two searches.
fn read_and_write(
    store: &mut (impl StateStore + ?Sized),
    table: Table,
    key: &[u8],
    value: Option<&[u8]>,
) -> Result<Option<Blob>, Fault> {
    let old = store.get(table, key)?;
    match value {
        Some(value) => store.put(table, key, value)?,
        None => store.delete(table, key)?,
    };
    Ok(old)
}

/// Receives the key and the value of a deleted pair.
type Deleted<'a> = &'a mut dyn FnMut(&[u8], &[u8]);

/// [`StateStore::delete_pairs`] with a search for each pair.
fn scan_and_delete(
    store: &mut (impl StateStore + ?Sized),
    table: Table,
    range: KeyRange,
    deleted: Deleted<'_>,
) -> Result<(), Fault> {
    let pairs: Vec<_> = store.scan(table, range).collect::<Result<_, _>>()?;
    for (key, value) in pairs {
        store.delete(table, &key)?;
        deleted(&key, &value);
    }
    Ok(())
}

/// The content of a store at one moment.
pub trait StateSnapshot: StateRead + Send + Sync {
    /// Releases all other tables, and returns the pairs of [`Table::Archive`] in no defined order. Unlike a scan, this reads
    /// files from start to end. It can take long, but does not keep the values that the store replaces meanwhile in memory.
    fn into_archive(self: Box<Self>) -> ArchivedPairs;

    /// The tables with files, if the engine has files that a snapshot can refer to.
    fn file_tables(&self) -> Option<FileTables> {
        None
    }
}

/// The (key, value) pairs of [`Table::Archive`]. A fault ends the iteration.
pub type ArchivedPairs = Box<dyn Iterator<Item = Result<(Blob, Blob), Fault>> + Send>;
