//! The table of values that are many and rarely read, which an engine can keep in files instead of memory.
//!
//! Pairs are appended to [segments]. The newest segments are in memory, and each older one is a file. An [index] in memory has
//! the position of each key. So only a read of an old value accesses the disk.
//!
//! As those of chunks, the files need no sync, and snapshots keep the files that they need.
//!
//! Source: Sheehy and Smith, "Bitcask: A Log-Structured Hash Table for Fast Key/Value Data".

mod index;
mod segments;

use std::sync::Arc;

use self::index::Index;
pub(super) use self::index::Place;
use self::segments::{Segments, records};
use super::pair::Pair;
use super::range::Bounds;
use super::{ArchivePart, Blob, ChunkDir, Fault, hash};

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

    pub(super) const fn len(&self) -> usize {
        self.index.len()
    }

    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Blob>, Fault> {
        self.index.get(key).map(|place| self.value(key, place)).transpose()
    }

    /// Returns the place of the new value, and that of the previous one.
    pub(super) fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(Place, Option<Place>), Fault> {
        if let Some(start) = self.segments.to_reclaim() {
            for (key, value) in self.part(start)?.into_iter().flat_map(|part| part.pairs) {
                self.append(&key, &value)?;
            }
        }
        self.append(key, value)
    }

    /// Returns the place of the value. Does not read it.
    pub(super) fn remove(&mut self, key: &[u8]) -> Result<Option<Place>, Fault> {
        self.set(key, None)
    }

    /// The keys in a range, without their values.
    pub(super) fn places<'a>(
        &'a self,
        bounds: Bounds<'_>,
    ) -> impl DoubleEndedIterator<Item = (Blob, Place)> + use<'a> {
        self.index.range(bounds)
    }

    /// Reads the pairs in a range. Each value is read when the iterator reaches it.
    pub(super) fn range<'a>(
        &'a self,
        bounds: Bounds<'_>,
    ) -> impl DoubleEndedIterator<Item = Result<(Blob, Blob), Fault>> + use<'a> {
        self.index.range(bounds).map(|(key, place)| self.value(&key, place).map(|value| (key, value)))
    }

    /// Reads the pairs of the first segment that starts at `from` or later.
    pub(super) fn part(&self, from: u64) -> Result<Option<ArchivePart>, Fault> {
        let Some(segment) = self.segments.read_from(from)? else { return Ok(None) };
        let (mut pairs, mut live_bytes) = (Vec::new(), 0);
        for record in records(&segment.bytes) {
            let place = self.index.get(record.key);
            if let Some(place) = place.filter(|place| place.position == segment.start + record.offset) {
                verify(record.key, record.value, place)?;
                let pair = Pair::new(record.key, record.value)?;
                pairs.push((pair.key(), pair.value()));
                live_bytes += segments::record_bytes(record.key, place.value_bytes);
            }
        }
        // A pair with a damaged key is not in the index.
        if live_bytes != segment.live_bytes {
            return Err(damaged());
        }
        Ok(Some(ArchivePart { pairs, next: segment.start + 1 }))
    }

    fn append(&mut self, key: &[u8], value: &[u8]) -> Result<(Place, Option<Place>), Fault> {
        let (position, value_bytes) = self.segments.append(key, value)?;
        let place = Place { position, value_bytes, hash: hash::archived(key, value) };
        Ok((place, self.set(key, Some(place))?))
    }

    fn set(&mut self, key: &[u8], place: Option<Place>) -> Result<Option<Place>, Fault> {
        let old = self.index.set(key, place)?;
        if let Some(old) = old {
            self.segments.release(old.position, segments::record_bytes(key, old.value_bytes));
        }
        Ok(old)
    }

    fn value(&self, key: &[u8], place: Place) -> Result<Blob, Fault> {
        let value = self.segments.read(place.position + segments::record_bytes(key, 0), place.value_bytes)?;
        verify(key, &value, place)?;
        Ok(Pair::new(&[], &value)?.value())
    }
}

fn verify(key: &[u8], value: &[u8], place: Place) -> Result<(), Fault> {
    if hash::archived(key, value) == place.hash { Ok(()) } else { Err(damaged()) }
}

fn damaged() -> Fault {
    Fault("a file with past versions in the directory \"chunks\" is damaged".into())
}

#[cfg(test)]
mod tests;
