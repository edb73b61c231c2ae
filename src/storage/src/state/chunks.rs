//! The table of large values, which an engine can keep in files instead of memory.
//!
//! Each large value has a file. Memory contains only its key and a handle. The file is removed with the last handle, so
//! snapshots keep the files that they need.
//!
//! The files need no sync: after a restart, the state is loaded again from a snapshot, and old files are removed.

use std::sync::Arc;

use imbl::OrdMap;

use super::chunk_dir::{ChunkDir, ChunkFile};
use super::pair::{Key, Pair};
use super::range::Bounds;
use super::{Blob, Fault, Table, hash};

enum Place {
    Memory(Blob),
    File(ChunkFile),
}

/// A value.
pub(super) struct Chunk {
    /// The length of the value.
    pub(super) bytes: usize,
    /// The hash of the key and the value. It also verifies the file.
    pub(super) hash: u128,
    place: Place,
}

impl Chunk {
    /// Reads the value.
    fn value(&self, key: &[u8]) -> Result<Blob, Fault> {
        let file = match &self.place {
            Place::Memory(value) => return Ok(value.clone()),
            Place::File(file) => file,
        };
        let value = file.read(0, self.bytes)?;
        if hash::pair(Table::Chunks, key, &value) != self.hash {
            return Err(file.damaged());
        }
        Ok(Pair::new(&[], &value)?.value())
    }
}

/// The table.
#[derive(Clone, Default)]
pub(super) struct Chunks {
    /// Where large values are. Without it, they are in memory.
    dir: Option<Arc<ChunkDir>>,
    /// Whether the state is complete. Until then, a snapshot is being loaded.
    is_complete: bool,
    /// The keys have no value of their own.
    chunks: OrdMap<Pair, Arc<Chunk>>,
}

impl Chunks {
    /// An empty table with large values in a directory.
    pub(super) fn in_dir(dir: Arc<ChunkDir>) -> Self {
        Self { dir: Some(dir), ..Self::default() }
    }

    /// The state is complete: from now on, the log changes it.
    pub(super) const fn complete(&mut self) {
        self.is_complete = true;
    }

    pub(super) fn len(&self) -> usize {
        self.chunks.len()
    }

    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Blob>, Fault> {
        self.chunks.get(&Key(key)).map(|chunk| chunk.value(key)).transpose()
    }

    /// Returns the new chunk and the previous one.
    pub(super) fn put(
        &mut self,
        key: &[u8],
        value: &[u8],
    ) -> Result<(Arc<Chunk>, Option<Arc<Chunk>>), Fault> {
        let dir = self.dir.as_ref().filter(|dir| value.len() >= dir.thresholds().value_bytes);
        let place = match dir.map(|dir| (dir, dir.write(value))) {
            Some((_, Ok(file))) => Place::File(file),
            // A snapshot can have more than fits into memory.
            Some((dir, Err(error))) if !self.is_complete || !dir.admit_unwritten(value.len()) => {
                return Err(dir.give_up(error));
            }
            Some((_, Err(_))) | None => Place::Memory(Pair::new(&[], value)?.value()),
        };
        let hash = hash::pair(Table::Chunks, key, value);
        let chunk = Arc::new(Chunk { bytes: value.len(), hash, place });
        let old = self.chunks.insert(Pair::new(key, &[])?, chunk.clone());
        Ok((chunk, old))
    }

    pub(super) fn remove(&mut self, key: &[u8]) -> Option<Arc<Chunk>> {
        self.chunks.remove(&Key(key))
    }

    pub(super) fn keys<'a>(&'a self, bounds: Bounds<'_>) -> impl Iterator<Item = Blob> + use<'a> {
        self.chunks.range::<_, Key<'_>>((bounds.0.map(Key), bounds.1.map(Key))).map(|(key, _)| key.key())
    }

    /// Reads the pairs in a range. Each file is read when the iterator reaches it.
    pub(super) fn range<'a>(
        &'a self,
        bounds: Bounds<'_>,
    ) -> impl DoubleEndedIterator<Item = Result<(Blob, Blob), Fault>> + use<'a> {
        self.chunks.range::<_, Key<'_>>((bounds.0.map(Key), bounds.1.map(Key))).map(|(key, chunk)| {
            let key = key.key();
            let value = chunk.value(&key)?;
            Ok((key, value))
        })
    }
}
