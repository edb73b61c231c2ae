//! A table whose values can be in files: chunks of objects, past versions of keys, or messages.
//!
//! Pairs are appended to [segments]. The newest segments are in memory, and each older one is a file that never changes. An
//! [index] in memory has the [place] of each value. So a read accesses the disk only for an old value, and a removal never reads
//! it. A put that fills a segment can write older ones to files, and the next put can read one to reclaim its space.
//!
//! Each table has its own segments, because their data dies at different times.
//!
//! Source: Sheehy and Smith, "Bitcask: A Log-Structured Hash Table for Fast Key/Value Data".

mod catch_up;
mod index;
mod page;
mod place;
pub(crate) mod repair;
mod segments;
pub(crate) mod stored;

use std::sync::Arc;

use self::index::Index;
use self::page::Page;
use self::place::{Encoded, Place, Record};
use self::segments::{Segment, Segments};
use super::pair::Pair;
use super::sizes::Sizes;
use super::{Blob, ChunkDir, Fault, KeyRange, Piece, StateHash, Table, disk_bytes, hash, memory_bytes};

/// The sums over the pairs of a table.
#[derive(Clone, Default)]
pub(super) struct Totals {
    pub(super) hash: StateHash,
    pub(super) bytes: u64,
    pub(super) disk_bytes: u64,
    pub(super) sizes: Sizes,
}

impl Totals {
    fn add(&mut self, table: Table, key: &[u8], place: Place<'_>) {
        self.hash.add_hash(place.hash(table, key));
        self.bytes += memory_bytes(table, key, place.value_bytes());
        self.disk_bytes += disk_bytes(table, place.value_bytes());
        self.sizes.change(table, key, None, Some(place.value_bytes()));
    }

    fn remove(&mut self, table: Table, key: &[u8], place: Place<'_>) {
        self.hash.remove_hash(place.hash(table, key));
        self.bytes -= memory_bytes(table, key, place.value_bytes());
        self.disk_bytes -= disk_bytes(table, place.value_bytes());
        self.sizes.change(table, key, Some(place.value_bytes()), None);
    }
}

/// A value that was replaced or removed. It can be put back without access to its file.
pub struct Replaced {
    place: Encoded,
    /// The segment of the value and its position, unless the value was in the index.
    segment: Option<(u64, Segment)>,
}

impl Replaced {
    /// The length of the value.
    pub fn value_bytes(&self) -> usize {
        Place::decode(&self.place).map_or(0, Place::value_bytes)
    }
}

/// The table.
#[derive(Clone)]
pub(super) struct FileTable {
    table: Table,
    index: Index,
    segments: Segments,
    totals: Totals,
}

impl FileTable {
    /// An empty table. Without a directory, all values stay in memory.
    pub(super) fn new(table: Table, dir: Option<Arc<ChunkDir>>) -> Self {
        let segments = Segments::new(table, dir);
        Self { table, index: Index::default(), segments, totals: Totals::default() }
    }

    pub(super) const fn len(&self) -> usize {
        self.index.len()
    }

    pub(super) const fn totals(&self) -> &Totals {
        &self.totals
    }

    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Blob>, Fault> {
        self.index.get(key).map(|place| self.value(key, place)).transpose()
    }

    pub(super) fn piece(&self, key: &[u8]) -> Result<Option<Piece>, Fault> {
        self.index.get(key).map(|place| self.piece_at(key, place)).transpose()
    }

    /// The keys in a range, in ascending order. Reads no value.
    pub(super) fn keys(&self, range: KeyRange) -> impl Iterator<Item = Blob> {
        self.index.ascending(range).map(|(key, _)| key)
    }

    /// The last key in a range and the length of its value. Does not read the value.
    pub(super) fn last(&self, range: KeyRange) -> Option<(Blob, usize)> {
        let (key, place) = self.index.last(&range)?;
        Some((key, Place::decode(place)?.value_bytes()))
    }

    /// The pairs in a range. Each value is read when the iterator reaches it.
    pub(super) fn ascending(&self, range: KeyRange) -> impl Iterator<Item = Result<(Blob, Blob), Fault>> {
        self.index.ascending(range).map(|(key, place)| self.value(&key, place).map(|value| (key, value)))
    }

    /// As [`FileTable::ascending`], in reverse order.
    pub(super) fn descending(&self, range: KeyRange) -> impl Iterator<Item = Result<(Blob, Blob), Fault>> {
        // Most scans end after one pair. The box saves them from copying the large iterator of the others.
        let last = self.index.last(&range);
        let others = std::iter::once_with(move || Box::new(self.index.descending(range).skip(1))).flatten();
        last.into_iter().chain(others).map(|(key, place)| self.value(&key, place).map(|value| (key, value)))
    }

    /// Sets a value or removes a key. Does not read the previous value.
    pub(super) fn replace(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<Option<Replaced>, Fault> {
        let Some(value) = value else { return self.set(key, None) };
        if value.len() <= self.segments.layout().inline_bytes {
            return self.set(key, Some(Place::Inline(value)));
        }
        // So the total size does not grow.
        if self.segments.is_at_boundary() {
            self.reclaim(false)?;
        }
        self.append(key, value)
    }

    /// Appends the records of a sparse segment again, which removes it. Returns whether it has.
    fn reclaim(&mut self, is_space_short: bool) -> Result<bool, Fault> {
        let Some((start, segment)) = self.segments.to_reclaim(is_space_short) else { return Ok(false) };
        let pairs = match self.pairs_of(start, &segment) {
            // The directory has noted any damage.
            Err(fault) if fault.is_of_file() => return Ok(false),
            pairs => pairs?,
        };
        pairs.iter().try_for_each(|(key, value)| self.append(key, value).map(drop)).map(|()| true)
    }

    /// Undoes the last [`FileTable::replace`] that was not undone yet.
    pub(super) fn restore(&mut self, key: &[u8], replaced: Option<Replaced>) -> Result<(), Fault> {
        let Some(Replaced { place, segment }) = replaced else { return self.set(key, None).map(drop) };
        let place = Place::decode(&place).ok_or_else(segments::damaged_in_memory)?;
        if let (Place::Record(record), Some((start, segment))) = (place, segment) {
            self.segments.revive(start, segment);
            self.segments.retain(key, record).ok_or_else(segments::damaged_in_memory)?;
        }
        self.set(key, Some(place)).map(drop)
    }

    /// All pairs, in no defined order. Reads one segment at a time, from start to end.
    pub(super) fn into_pairs(self) -> impl Iterator<Item = Result<(Blob, Blob), Fault>> {
        let inline = self.index.clone().into_pages().map(|page| {
            let entries = Page::decode(&page).into_range(&KeyRange::all());
            let values = entries.filter_map(|(key, place)| match Place::decode(place)? {
                Place::Inline(value) => Some(Pair::new(&key, value).map(|pair| (key, pair.value()))),
                Place::Record(_) => None,
            });
            values.collect()
        });
        let segments = self.segments.all().into_iter();
        inline.chain(segments.map(move |(start, segment)| self.pairs_of(start, &segment))).flat_map(|pairs| {
            let (pairs, fault) = pairs.map_or_else(|fault| (Vec::new(), Some(fault)), |pairs| (pairs, None));
            pairs.into_iter().map(Ok).chain(fault.map(Err))
        })
    }

    fn value(&self, key: &[u8], place: &[u8]) -> Result<Blob, Fault> {
        match Place::decode(place).ok_or_else(segments::damaged_in_memory)? {
            Place::Inline(value) => Ok(Pair::new(&[], value)?.value()),
            Place::Record(record) => self.segments.value(key, record),
        }
    }

    fn piece_at(&self, key: &[u8], place: &[u8]) -> Result<Piece, Fault> {
        match Place::decode(place) {
            Some(Place::Record(record)) => self.segments.piece(key, record),
            _ => Ok(Piece::in_memory(self.table, key, self.value(key, place)?)),
        }
    }

    /// The pieces whose key and place satisfy a condition, in the order of the keys. Reads no file.
    fn into_pieces(
        self,
        selects: impl Fn(&[u8], Place<'_>) -> bool + Send + 'static,
    ) -> impl Iterator<Item = Result<Piece, Fault>> + Send {
        self.index.clone().into_pages().flat_map(move |page| {
            let page = Page::decode(&page);
            let selected = page
                .entries()
                .filter(|(key, place)| Place::decode(place).is_none_or(|place| selects(key, place)));
            selected.map(|(key, place)| self.piece_at(key, place)).collect::<Vec<_>>()
        })
    }

    /// The hash of the pair with a key.
    fn hash_of(&self, key: &[u8]) -> Option<u128> {
        Some(Place::decode(self.index.get(key)?)?.hash(self.table, key))
    }

    /// The records of a segment that the index refers to.
    fn pairs_of(&self, start: u64, segment: &Segment) -> Result<Vec<(Blob, Blob)>, Fault> {
        let is_live = |offset: usize, key: &[u8]| {
            let place = self.index.get(key).and_then(Place::decode);
            matches!(place, Some(Place::Record(record)) if record.position == start + offset as u64)
        };
        let bytes = segment.read_all()?;
        let live =
            segments::records(&bytes).filter(|(at, key, _)| segment.is_all_live() || is_live(*at, key));
        live.map(|(_, key, value)| Pair::new(key, value).map(|pair| (pair.key(), pair.value()))).collect()
    }

    fn append(&mut self, key: &[u8], value: &[u8]) -> Result<Option<Replaced>, Fault> {
        let (position, value_bytes) = self.segments.append(key, value)?;
        let record = Record { position, value_bytes, hash: hash::pair(self.table, key, value) };
        self.set(key, Some(Place::Record(record)))
    }

    fn set(&mut self, key: &[u8], place: Option<Place<'_>>) -> Result<Option<Replaced>, Fault> {
        let old = self.index.set(key, place.map(Place::encode).as_deref())?;
        if let Some(place) = place {
            self.totals.add(self.table, key, place);
        }
        let Some(place) = old else { return Ok(None) };
        let old = Place::decode(&place).ok_or_else(segments::damaged_in_memory)?;
        self.totals.remove(self.table, key, old);
        let segment = match old {
            Place::Record(record) => self.segments.release(key, record),
            Place::Inline(_) => None,
        };
        Ok(Some(Replaced { place, segment }))
    }
}

#[cfg(test)]
mod tests;
