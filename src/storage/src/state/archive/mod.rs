//! The table of values that are many and rarely read, which an engine can keep in files instead of memory.
//!
//! Pairs are appended to [segments]. The newest segments are in memory, and each older one is a file. An [index] in memory has
//! the position of each key. So a read accesses the disk only for an old value, and a removal never reads it.
//! A put that starts a segment can write older ones to files, and read one to reclaim its space.
//!
//! As those of chunks, the files need no sync, and snapshots keep the files that they need.
//!
//! Source: Sheehy and Smith, "Bitcask: A Log-Structured Hash Table for Fast Key/Value Data".

mod index;
mod segments;

use std::sync::Arc;

use self::index::Index;
use self::segments::Segments;
pub(super) use self::segments::{MEMORY_BYTES, Place};
use super::{Blob, ChunkDir, Fault};

/// The table.
#[derive(Clone, Default)]
pub(super) struct Archive {
    index: Index,
    segments: Segments,
}

impl Archive {
    /// An empty table with its older values in a directory.
    pub(super) fn in_dir(dir: Arc<ChunkDir>) -> Self {
        Self { index: Index::default(), segments: Segments::in_dir(dir) }
    }

    /// The keys, without their values.
    pub(super) const fn index(&self) -> &Index {
        &self.index
    }

    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Blob>, Fault> {
        self.index.get(key).map(|place| self.segments.value(key, place)).transpose()
    }

    /// Returns the place of the new value, and that of the previous one.
    pub(super) fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(Place, Option<Place>), Fault> {
        for (key, value) in self.segments.to_reclaim()? {
            self.append(&key, &value)?;
        }
        self.append(key, value)
    }

    /// Returns the place of the value. Does not read it.
    pub(super) fn remove(&mut self, key: &[u8]) -> Result<Option<Place>, Fault> {
        self.set(key, None)
    }

    /// Reads the value of an entry of the index.
    pub(super) fn read(&self, (key, place): (Blob, Place)) -> Result<(Blob, Blob), Fault> {
        self.segments.value(&key, place).map(|value| (key, value))
    }

    /// All pairs, in the order of the segments. Releases the index.
    pub(super) fn into_pairs(self) -> impl Iterator<Item = Result<(Blob, Blob), Fault>> {
        self.segments.into_pairs()
    }

    fn append(&mut self, key: &[u8], value: &[u8]) -> Result<(Place, Option<Place>), Fault> {
        let place = self.segments.append(key, value)?;
        Ok((place, self.set(key, Some(place))?))
    }

    fn set(&mut self, key: &[u8], place: Option<Place>) -> Result<Option<Place>, Fault> {
        let old = self.index.set(key, place)?;
        if let Some(old) = old {
            self.segments.release(key, old);
        }
        Ok(old)
    }
}

#[cfg(test)]
mod tests;
