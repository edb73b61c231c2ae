//! Pieces: single values of the tables with files.
//!
//! Replicas have the same pieces, but not the same files. So a piece is the unit in which they repair each other, and in which
//! one catches up. Its hash is part of the index, so a copy from anywhere can be verified.
//!
//! Source: the repair of single blocks in TigerBeetle, and Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage".

use std::fmt;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use super::chunk_dir::{ChunkFile, ChunkId, OpenFile};
use super::pair::Pair;
use super::{Blob, Fault, Table, hash};

/// Identifies a value and its content, on every replica.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PieceId {
    /// The table.
    pub table: Table,
    /// The key.
    pub key: Vec<u8>,
    /// The hash of the pair.
    pub hash: u128,
    /// The length of the value.
    pub bytes: u32,
}

impl PieceId {
    fn matches(&self, value: &[u8]) -> bool {
        value.len() == self.bytes as usize && hash::pair(self.table, &self.key, value) == self.hash
    }
}

/// A value that can be read on any thread, also after the store has removed it. Clones share what is loaded.
#[derive(Clone)]
pub struct Piece(Arc<(PieceId, Mutex<Source>)>);

#[derive(Clone)]
enum Source {
    Memory(Blob),
    /// A file, and the offset of the record.
    File(ChunkFile, u64),
    Missing,
}

impl Piece {
    fn new(id: PieceId, source: Source) -> Self {
        Self(Arc::new((id, Mutex::new(source))))
    }

    /// A piece without a copy, until it is [mended](Piece::mend).
    pub fn missing(id: PieceId) -> Self {
        Self::new(id, Source::Missing)
    }

    pub(super) fn in_memory(table: Table, key: &[u8], value: Blob) -> Self {
        let (hash, bytes) = (hash::pair(table, key, &value), u32::try_from(value.len()).unwrap_or(u32::MAX));
        Self::new(PieceId { table, key: key.to_vec(), hash, bytes }, Source::Memory(value))
    }

    /// A piece whose value is known to match.
    pub(super) fn checked(id: PieceId, value: Blob) -> Self {
        Self::new(id, Source::Memory(value))
    }

    pub(super) fn in_file(id: PieceId, file: ChunkFile, offset: u64) -> Self {
        Self::new(id, Source::File(file, offset))
    }

    /// The ID.
    pub fn id(&self) -> &PieceId {
        &self.0.0
    }

    /// The file and the offset of the record, unless the value is in memory or missing.
    pub fn location(&self) -> Option<(ChunkId, u64)> {
        self.file().map(|(file, offset)| (file.id(), offset))
    }

    /// The value, if it is in memory.
    pub fn value(&self) -> Option<Blob> {
        if let Source::Memory(value) = &*self.source() { Some(value.clone()) } else { None }
    }

    /// Returns the value, and keeps it in memory from now on. So the piece no longer keeps its file.
    ///
    /// # Errors
    /// A fault that [is of a file](Fault::is_of_file).
    pub fn load(&self) -> Result<Blob, Fault> {
        self.load_with(&mut OpenFile::default())
    }

    /// [Loads](Piece::load) as many as possible. Neighbors share an open file.
    pub fn load_all<'a>(pieces: impl IntoIterator<Item = &'a Self>) {
        let open = &mut OpenFile::default();
        pieces.into_iter().for_each(|piece| drop(piece.load_with(open)));
    }

    fn load_with(&self, open: &mut OpenFile) -> Result<Blob, Fault> {
        // Not under the lock: the thread of the replica must not wait for the disk.
        let source = self.source().clone();
        let value = match source {
            Source::Memory(value) => return Ok(value),
            Source::File(file, offset) => file.read_piece(self.id(), offset, open)?,
            Source::Missing => return Err(self.damage()),
        };
        *self.source() = Source::Memory(value.clone());
        Ok(value)
    }

    /// Takes a copy from elsewhere, if it is the right value. Returns whether it is.
    pub fn mend(&self, value: &[u8]) -> bool {
        let value = checked(self.id(), value);
        value.map(|value| *self.source() = Source::Memory(value)).is_some()
    }

    /// Whether the value is missing, or in a file that is known to be damaged. It can still be intact.
    pub fn is_suspect(&self) -> bool {
        match &*self.source() {
            Source::Memory(_) => false,
            Source::File(file, _) => file.is_suspect(),
            Source::Missing => true,
        }
    }

    /// The fault of every read that finds this piece damaged.
    pub fn damage(&self) -> Fault {
        match self.file() {
            Some((file, offset)) => file.damage_at(offset),
            None => Fault::of_file(format_args!("the value with the hash {:x} is missing", self.id().hash)),
        }
    }

    /// Lets snapshots refer to the damaged file: a restart could not rebuild it either.
    pub fn accept_loss(&self) {
        self.file().iter().for_each(|(file, _)| file.keep());
    }

    fn file(&self) -> Option<(ChunkFile, u64)> {
        if let Source::File(file, offset) = &*self.source() { Some((file.clone(), *offset)) } else { None }
    }

    fn source(&self) -> MutexGuard<'_, Source> {
        self.0.1.lock()
    }
}

/// A copy of the bytes, if they are the value of the piece.
pub(super) fn checked(id: &PieceId, value: &[u8]) -> Option<Blob> {
    id.matches(value).then(|| Some(Pair::new(&[], value).ok()?.value()))?
}

impl fmt::Debug for Piece {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.id().fmt(f)
    }
}
