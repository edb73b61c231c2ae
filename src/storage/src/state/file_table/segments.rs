//! A sequence of records, each with a key and a value, to which only the end is added.
//!
//! A record is the length of the key and that of the value (u32, little-endian), the key and the value. Its position is the
//! number of bytes that were appended before it. A segment is removed when its last record is freed.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdMap;
use parking_lot::{RwLock, RwLockReadGuard};

use super::place::Record;
use crate::disk;
use crate::fields::Fields;
use crate::state::chunk_dir::{ChunkDir, ChunkFile, ChunkId, OpenFile, RECORD_HEADER_BYTES};
use crate::state::{Blob, Fault, FileThresholds, Piece, PieceId, SMALL_BYTES, Table, piece};

/// Maximum size of the segments that stay in memory because their files could not be written.
pub(super) const UNWRITTEN_BYTES_MAX: u64 = if cfg!(test) { 64 << 10 } else { 16 << 20 };

/// Maximum number of files that one append writes. With large values, one new segment can displace this many.
const MOVES_MAX: usize = 32;

/// A read in the first part of a segment, one of this many, prefetches the next segment.
const PREFETCH_PARTS: u64 = 16;

/// Which values of a table are where. It affects neither the hash nor the limits.
#[derive(Clone, Copy)]
pub(super) struct Layout {
    /// Values up to this size stay in the index.
    pub(super) inline_bytes: usize,
    /// Size from which a segment is full. It limits the time to write a file, and to reclaim one.
    segment_bytes: u64,
    /// Size of the newest records, which stay in memory.
    memory_bytes: u64,
}

impl Layout {
    fn of(table: Table, FileThresholds { chunk_bytes, recent_bytes, .. }: FileThresholds) -> Self {
        let (segment_bytes, memory_bytes) = match table {
            // Watches and paged listings seldom read older versions.
            Table::Archive => (recent_bytes.min(256 << 10), recent_bytes),
            // Consumers that keep up read no file.
            Table::Payloads => ((recent_bytes / 2).min(1 << 20), recent_bytes / 2),
            _ => (chunk_bytes, 0),
        };
        let inline_bytes = match table {
            Table::Payloads => SMALL_BYTES,
            _ => chunk_bytes.saturating_sub(1).min(SMALL_BYTES as u64) as usize,
        };
        Self { inline_bytes, segment_bytes, memory_bytes }
    }
}

/// The size of a record.
const fn record_bytes(key: &[u8], value_bytes: u32) -> u64 {
    RECORD_HEADER_BYTES + key.len() as u64 + value_bytes as u64
}

/// The records in the bytes of a segment: offset, key and value.
pub(super) fn records(bytes: &[u8]) -> impl Iterator<Item = (usize, &[u8], &[u8])> {
    let mut fields = Fields(bytes);
    std::iter::from_fn(move || {
        let offset = bytes.len() - fields.0.len();
        let (key_bytes, value_bytes) = (fields.u32()?, fields.u32()?);
        Some((offset, fields.bytes(key_bytes)?, fields.bytes(value_bytes)?))
    })
}

/// The value of the record at an offset of a segment in memory.
fn value_in(segment: &[u8], id: &PieceId, offset: u64) -> Result<Blob, Fault> {
    let start = usize::try_from(offset + record_bytes(&id.key, 0)).ok();
    let value = start.and_then(|start| segment.get(start..start + id.bytes as usize));
    value.and_then(|value| piece::checked(id, value)).ok_or_else(damaged_in_memory)
}

pub(super) fn damaged_in_memory() -> Fault {
    Fault::new("a value in memory is damaged")
}

pub(super) enum Content {
    Memory(Vec<u8>),
    File(ChunkFile),
}

#[derive(Clone)]
pub(super) struct Segment {
    /// Shared with snapshots, which read only their own number of `bytes`.
    content: Arc<RwLock<Content>>,
    pub(super) bytes: u64,
    /// The size of the records that were not freed.
    live_bytes: u64,
}

impl Segment {
    pub(super) const fn is_all_live(&self) -> bool {
        self.live_bytes == self.bytes
    }

    /// Its file, unless it is in memory.
    pub(super) fn file(&self) -> Option<ChunkFile> {
        match &*self.content() {
            Content::Memory(_) => None,
            Content::File(file) => Some(file.clone()),
        }
    }

    fn is_one_of(&self, files: &BTreeSet<ChunkId>) -> bool {
        !files.is_empty() && matches!(&*self.content(), Content::File(file) if files.contains(&file.id()))
    }

    /// Reads and checks all records.
    pub(super) fn read_all(&self) -> Result<Vec<u8>, Fault> {
        let mut bytes = match &*self.content() {
            Content::Memory(bytes) => bytes.clone(),
            Content::File(file) => file.read_all()?,
        };
        bytes.truncate(usize::try_from(self.bytes).unwrap_or(usize::MAX));
        Ok(bytes)
    }

    fn content(&self) -> RwLockReadGuard<'_, Content> {
        self.content.read()
    }

    /// Appends a record, unless the segment is full or a copy of the store has appended to it. Returns whether it did.
    fn append(&self, parts: [&[u8]; 4], full_bytes: u64) -> bool {
        if self.bytes >= full_bytes {
            return false;
        }
        match &mut *self.content.write() {
            Content::Memory(bytes) if bytes.len() as u64 == self.bytes => {
                parts.into_iter().for_each(|part| bytes.extend_from_slice(part));
                if bytes.len() as u64 >= full_bytes {
                    bytes.shrink_to_fit();
                }
                true
            }
            _ => false,
        }
    }

    fn move_to(&self, dir: &Arc<ChunkDir>) -> disk::Result<()> {
        let mut content = self.content.write();
        if let Content::Memory(bytes) = &*content {
            *content = Content::File(dir.write(bytes)?);
        }
        Ok(())
    }
}

/// The sequence.
#[derive(Clone)]
pub(super) struct Segments {
    table: Table,
    layout: Layout,
    /// Where older segments are. Without it, all are in memory.
    dir: Option<Arc<ChunkDir>>,
    /// The segments, by the position of their first byte.
    segments: OrdMap<u64, Segment>,
    /// The position after the last record.
    end: u64,
    /// The segments that start before this position were moved to files.
    moved_before: u64,
    /// The sums over all segments.
    bytes: u64,
    live_bytes: u64,
}

impl Segments {
    pub(super) fn new(table: Table, dir: Option<Arc<ChunkDir>>) -> Self {
        let layout = Layout::of(table, dir.as_ref().map(|dir| dir.thresholds()).unwrap_or_default());
        Self { table, layout, dir, segments: OrdMap::new(), end: 0, moved_before: 0, bytes: 0, live_bytes: 0 }
    }

    pub(super) const fn layout(&self) -> Layout {
        self.layout
    }

    /// All segments and their positions, in order.
    pub(super) fn all(&self) -> Vec<(u64, Segment)> {
        self.segments.iter().map(|(start, segment)| (*start, segment.clone())).collect()
    }

    /// Returns the position of the record, and the length of the value.
    pub(super) fn append(&mut self, key: &[u8], value: &[u8]) -> Result<(u64, u32), Fault> {
        let (Ok(key_bytes), Ok(value_bytes)) = (u32::try_from(key.len()), u32::try_from(value.len())) else {
            return Err(Fault::new("a key or a value is too large: use less than 4 GiB"));
        };
        let parts = [&key_bytes.to_le_bytes(), &value_bytes.to_le_bytes(), key, value];
        // The positions of a later segment stay unused after its removal, because an undo can revive it.
        let start = match self.segments.get_max().filter(|(start, last)| start + last.bytes == self.end) {
            Some((start, last)) if last.append(parts, self.layout.segment_bytes) => *start,
            _ => self.end,
        };
        let segment = self.segments.entry(start).or_insert_with(|| {
            let content = Arc::new(RwLock::new(Content::Memory(parts.concat())));
            Segment { content, bytes: 0, live_bytes: 0 }
        });
        let (position, added) = (start + segment.bytes, record_bytes(key, value_bytes));
        for bytes in [&mut segment.bytes, &mut segment.live_bytes, &mut self.bytes, &mut self.live_bytes] {
            *bytes += added;
        }
        self.end = position + added;
        if segment.bytes >= self.layout.segment_bytes {
            self.move_old_segments()?;
        }
        Ok((position, value_bytes))
    }

    /// Appends a record whose value is missing, in a segment of its own. Returns its position.
    pub(super) fn append_hole(&mut self, key: &[u8], value_bytes: u32) -> Option<u64> {
        let (position, bytes) = (self.end, record_bytes(key, value_bytes));
        self.push(position, bytes, Content::File(self.dir.as_ref()?.hole(bytes)))?;
        self.retain(key, Record { position, value_bytes, hash: 0 }).map(|()| position)
    }

    /// Adds a segment of a snapshot after all others. Its records are unused until they are [retained](Segments::retain).
    pub(super) fn push(&mut self, start: u64, bytes: u64, content: Content) -> Option<()> {
        let end = start.checked_add(bytes).filter(|_| start >= self.end && bytes > 0)?;
        if matches!(content, Content::File(_)) && self.moved_before == self.end {
            self.moved_before = end;
        }
        self.segments
            .insert(start, Segment { content: Arc::new(RwLock::new(content)), bytes, live_bytes: 0 });
        (self.end, self.bytes) = (end, self.bytes + bytes);
        Some(())
    }

    /// Adds a segment again if it was removed. Its records are unused until they are [retained](Segments::retain).
    pub(super) fn revive(&mut self, start: u64, segment: Segment) {
        if !self.segments.contains_key(&start) {
            self.bytes += segment.bytes;
            self.moved_before = self.moved_before.min(segment.file().map_or(start, |_| u64::MAX));
            self.segments.insert(start, Segment { live_bytes: 0, ..segment });
        }
    }

    /// Marks a record as used. Fails unless it is in a segment.
    pub(super) fn retain(&mut self, key: &[u8], record: Record) -> Option<()> {
        let (start, segment) = self.segments.get_prev_mut(&record.position)?;
        let bytes = record_bytes(key, record.value_bytes);
        segment.live_bytes += bytes;
        self.live_bytes += bytes;
        ((record.position - start).saturating_add(bytes) <= segment.bytes).then_some(())
    }

    /// Marks a record as unused. Returns its segment, and the position of that.
    pub(super) fn release(&mut self, key: &[u8], record: Record) -> Option<(u64, Segment)> {
        let (&start, segment) = self.segments.get_prev_mut(&record.position)?;
        let bytes = record_bytes(key, record.value_bytes);
        segment.live_bytes -= bytes;
        self.live_bytes -= bytes;
        let segment = segment.clone();
        if segment.live_bytes == 0 {
            self.bytes -= segment.bytes;
            self.segments.remove(&start);
        }
        Some((start, segment))
    }

    /// Reads a value.
    pub(super) fn value(&self, key: &[u8], record: Record) -> Result<Blob, Fault> {
        let (start, segment) = self.segments.get_prev(&record.position).ok_or_else(damaged_in_memory)?;
        let (id, offset) = (record.id(self.table, key), record.position - start);
        let value = match &*segment.content() {
            Content::Memory(bytes) => return value_in(bytes, &id, offset),
            Content::File(file) => file.read_piece(&id, offset, &mut OpenFile::default())?,
        };
        // Only past versions are not read in the order in which they were written.
        if self.table != Table::Archive && offset <= segment.bytes / PREFETCH_PARTS {
            let next = self.segments.get_next(&(start + 1)).and_then(|(_, next)| next.file());
            next.iter().for_each(ChunkFile::prefetch);
        }
        Ok(value)
    }

    /// A value, without reading a file. One in memory is copied, so that it does not keep its whole segment there.
    pub(super) fn piece(&self, key: &[u8], record: Record) -> Result<Piece, Fault> {
        let (start, segment) = self.segments.get_prev(&record.position).ok_or_else(damaged_in_memory)?;
        let (id, offset) = (record.id(self.table, key), record.position - start);
        Ok(match &*segment.content() {
            Content::Memory(bytes) => {
                let value = value_in(bytes, &id, offset)?;
                Piece::checked(id, value)
            }
            Content::File(file) => Piece::in_file(id, file.clone(), offset),
        })
    }

    /// The positions of the segments whose files are known to be damaged.
    pub(super) fn suspects(&self) -> Vec<std::ops::Range<u64>> {
        let files = self.suspect_files();
        let suspects = self.segments.iter().filter(|(_, segment)| segment.is_one_of(&files));
        suspects.map(|(start, segment)| *start..start + segment.bytes).collect()
    }

    fn suspect_files(&self) -> BTreeSet<ChunkId> {
        self.dir.as_ref().map(|dir| dir.suspects()).unwrap_or_default()
    }

    /// The size of all segments, of those that can be in memory, and of the records in use.
    pub(super) fn sizes(&self) -> [u64; 3] {
        [self.bytes, self.bytes.min(self.layout.memory_bytes + self.layout.segment_bytes), self.live_bytes]
    }

    /// Whether the next record starts a segment.
    pub(super) fn is_at_boundary(&self) -> bool {
        self.segments.get_max().is_some_and(|(_, last)| last.bytes >= self.layout.segment_bytes)
    }

    /// A segment whose records must be appended again, so that it is removed. If more than half of all bytes are unused, this is the
    /// segment with the smallest share in use. If space is short, a ninth is enough. A damaged one must be repaired instead.
    pub(super) fn to_reclaim(&self, is_space_short: bool) -> Option<(u64, Segment)> {
        let tolerated = match is_space_short {
            true => self.live_bytes / 8 + self.layout.segment_bytes,
            false => self.live_bytes + self.layout.memory_bytes,
        };
        if self.bytes - self.live_bytes <= tolerated {
            return None;
        }
        let (suspects, is_open) = (self.suspect_files(), !self.is_at_boundary());
        let closed = self.segments.iter().take(self.segments.len() - usize::from(is_open));
        let candidates = closed.filter(|(_, segment)| {
            segment.live_bytes < segment.bytes - segment.bytes / 16 && !segment.is_one_of(&suspects)
        });
        let sparsest = candidates.min_by_key(|(_, segment)| segment.live_bytes * 1_000 / segment.bytes);
        sparsest.map(|(start, segment)| (*start, segment.clone()))
    }

    /// A segment that the disk cannot store stays in memory until a later call, up to [`UNWRITTEN_BYTES_MAX`].
    fn move_old_segments(&mut self) -> Result<(), Fault> {
        let Some(dir) = &self.dir else { return Ok(()) };
        let recent = self.end.saturating_sub(self.layout.memory_bytes);
        let old = self.segments.range(self.moved_before..).take_while(|(start, _)| **start < recent);
        for (start, segment) in old.take(MOVES_MAX) {
            match segment.move_to(dir) {
                Ok(()) => self.moved_before = start + 1,
                Err(error) if recent - start > UNWRITTEN_BYTES_MAX => return Err(dir.give_up(error)),
                Err(_) => break,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An undo can revive the removed segment, and a snapshot with segments that overlap does not load.
    #[test]
    fn append_leaves_the_positions_of_a_removed_segment_unused() {
        let mut segments = Segments::new(Table::Archive, None);
        segments.append(b"first", b"value").unwrap();
        let (position, bytes) = (segments.end, record_bytes(b"last", 5));
        let record = Record { position, value_bytes: 5, hash: 0 };
        segments.push(position, bytes, Content::Memory(vec![0; bytes as usize])).unwrap();
        segments.retain(b"last", record).unwrap();
        segments.release(b"last", record).unwrap();
        assert_eq!(segments.append(b"new", b"value").unwrap(), (position + bytes, 5));
    }
}
