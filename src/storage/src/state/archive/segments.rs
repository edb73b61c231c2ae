//! A sequence of records, each with a key and a value, to which only the end is added.
//!
//! A record is the length of the key and that of the value (u32, little-endian), the key and the value. Its position is the
//! number of bytes that were appended before it. A segment is removed when its last record is released.

use std::sync::{Arc, PoisonError, RwLock};

use imbl::OrdMap;

use crate::disk;
use crate::fields::Fields;
use crate::state::Fault;
use crate::state::chunks::{ChunkDir, ChunkFile};

/// Size from which a segment is full. It limits the time to write a file, and to reclaim one.
pub(super) const SEGMENT_BYTES: u64 = if cfg!(test) { 256 } else { 256 << 10 };

/// Size of the newest records, which stay in memory. Watches and paged listings seldom read older ones.
pub(super) const MEMORY_BYTES: u64 = if cfg!(test) { 1_024 } else { 16 << 20 };

/// Maximum number of files that one append writes. With large values, one new segment can displace this many.
const MOVES_MAX: usize = 32;

/// The size of a record.
pub(super) const fn record_bytes(key: &[u8], value_bytes: u32) -> u64 {
    8 + key.len() as u64 + value_bytes as u64
}

/// A record of a segment.
pub(super) struct Record<'a> {
    pub(super) offset: u64,
    pub(super) key: &'a [u8],
    pub(super) value: &'a [u8],
}

/// The records in the bytes of a segment.
pub(super) fn records(bytes: &[u8]) -> impl Iterator<Item = Record<'_>> {
    let mut fields = Fields(bytes);
    std::iter::from_fn(move || {
        let offset = (bytes.len() - fields.0.len()) as u64;
        let (key_bytes, value_bytes) = (fields.u32()?, fields.u32()?);
        Some(Record { offset, key: fields.bytes(key_bytes)?, value: fields.bytes(value_bytes)? })
    })
}

enum Content {
    Memory(Vec<u8>),
    File(ChunkFile),
}

#[derive(Clone)]
struct Segment {
    /// Shared with snapshots. They are not affected by appends, because their index does not have the new records.
    content: Arc<RwLock<Content>>,
    bytes: u64,
    /// The size of the records that were not released.
    live_bytes: u64,
}

impl Segment {
    /// Appends a record and returns its offset, unless the segment is full.
    fn append(&self, parts: [&[u8]; 4]) -> Option<u64> {
        if self.bytes >= SEGMENT_BYTES {
            return None;
        }
        let Content::Memory(bytes) = &mut *self.content.write().unwrap_or_else(PoisonError::into_inner)
        else {
            return None;
        };
        let offset = bytes.len() as u64;
        parts.into_iter().for_each(|part| bytes.extend_from_slice(part));
        if bytes.len() as u64 >= SEGMENT_BYTES {
            bytes.shrink_to_fit();
        }
        Some(offset)
    }

    fn read(&self, offset: u64, count: u64) -> Result<Vec<u8>, Fault> {
        let [start, count] = [offset, count].map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
        match &*self.content.read().unwrap_or_else(PoisonError::into_inner) {
            Content::Memory(bytes) => Ok(bytes.get(start..start + count).unwrap_or_default().to_vec()),
            Content::File(file) => {
                file.read(offset, count).map_err(|error| Fault(format!("cannot read past versions: {error}")))
            }
        }
    }

    fn move_to(&self, dir: &Arc<ChunkDir>) -> disk::Result<()> {
        let mut content = self.content.write().unwrap_or_else(PoisonError::into_inner);
        if let Content::Memory(bytes) = &*content {
            *content = Content::File(dir.write(bytes)?);
        }
        Ok(())
    }
}

/// A segment that was read.
pub(super) struct WholeSegment {
    pub(super) start: u64,
    pub(super) bytes: Vec<u8>,
    pub(super) live_bytes: u64,
}

/// The sequence.
#[derive(Clone, Default)]
pub(super) struct Segments {
    /// Where older segments are. Without it, all are in memory.
    dir: Option<Arc<ChunkDir>>,
    /// By the position of their first byte.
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
    pub(super) fn in_dir(dir: Arc<ChunkDir>) -> Self {
        Self { dir: Some(dir), ..Self::default() }
    }

    /// Returns the position of the record and the length of the value.
    pub(super) fn append(&mut self, key: &[u8], value: &[u8]) -> Result<(u64, u32), Fault> {
        let (Ok(key_bytes), Ok(value_bytes)) = (u32::try_from(key.len()), u32::try_from(value.len())) else {
            return Err(Fault("a key or a value is too large: use less than 4 GiB".into()));
        };
        let parts = [&key_bytes.to_le_bytes(), &value_bytes.to_le_bytes(), key, value];
        let appended = self.segments.get_max().and_then(|(start, last)| Some((*start, last.append(parts)?)));
        let (start, offset) = appended.unwrap_or((self.end, 0));
        if appended.is_none() {
            self.move_old_segments();
        }
        let segment = self.segments.entry(start).or_insert_with(|| {
            let content = Arc::new(RwLock::new(Content::Memory(parts.concat())));
            Segment { content, bytes: 0, live_bytes: 0 }
        });
        let added = record_bytes(key, value_bytes);
        self.bytes += offset + added - segment.bytes;
        self.live_bytes += added;
        segment.bytes = offset + added;
        segment.live_bytes += added;
        self.end = self.end.max(start + segment.bytes);
        Ok((start + offset, value_bytes))
    }

    /// Marks a record as unused.
    pub(super) fn release(&mut self, position: u64, bytes: u64) {
        let Some((&start, segment)) = self.segments.get_prev_mut(&position) else { return };
        segment.live_bytes -= bytes;
        self.live_bytes -= bytes;
        if segment.live_bytes == 0 {
            self.bytes -= segment.bytes;
            self.segments.remove(&start);
        }
    }

    /// Reads a part of a record. A file that is too short returns fewer bytes.
    pub(super) fn read(&self, position: u64, count: u32) -> Result<Vec<u8>, Fault> {
        let segment = self.segments.get_prev(&position).filter(|_| count > 0);
        segment.map_or(Ok(Vec::new()), |(start, segment)| segment.read(position - start, count.into()))
    }

    /// Reads the first segment that starts at `from` or later.
    pub(super) fn read_from(&self, from: u64) -> Result<Option<WholeSegment>, Fault> {
        let Some((&start, segment)) = self.segments.get_next(&from) else { return Ok(None) };
        Ok(Some(WholeSegment {
            start,
            bytes: segment.read(0, segment.bytes)?,
            live_bytes: segment.live_bytes,
        }))
    }

    /// The start of a segment whose records must be appended again, so that it is removed: the one with the smallest share in
    /// use, if a new segment is due and more than half of all bytes are unused. Then the total size does not grow.
    pub(super) fn to_reclaim(&self) -> Option<u64> {
        let (_, last) = self.segments.get_max()?;
        if last.bytes < SEGMENT_BYTES || self.bytes <= 2 * self.live_bytes + MEMORY_BYTES {
            return None;
        }
        let sparsest =
            self.segments.iter().min_by_key(|(_, segment)| segment.live_bytes * 1_000 / segment.bytes);
        sparsest.map(|(start, _)| *start)
    }

    /// A segment that the disk cannot store stays in memory until a later call. The log is on the same disk: if the problem
    /// persists, the replica stops before memory is full.
    fn move_old_segments(&mut self) {
        let Some(dir) = &self.dir else { return };
        let recent = self.end.saturating_sub(MEMORY_BYTES);
        let old = self.segments.range(self.moved_before..).take_while(|(start, _)| **start < recent);
        for (start, segment) in old.take(MOVES_MAX) {
            if segment.move_to(dir).is_err() {
                return;
            }
            self.moved_before = start + 1;
        }
    }
}
