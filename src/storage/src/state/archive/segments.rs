//! A sequence of records, each with a key and a value, to which only the end is added.
//!
//! A record is the length of the key and that of the value (u32, little-endian), the key and the value. Its position is the
//! number of bytes that were appended before it. A segment is removed when its last record is released.

use std::sync::{Arc, PoisonError, RwLock};

use imbl::OrdMap;

use crate::disk;
use crate::fields::Fields;
use crate::state::chunk_dir::{ChunkDir, ChunkFile, UNWRITTEN_BYTES_MAX};
use crate::state::pair::Pair;
use crate::state::{Blob, Fault, hash};

/// Size from which a segment is full, unless less than that stays in memory.
/// It limits the time to write a file, and to reclaim one.
pub(super) const SEGMENT_BYTES: u64 = if cfg!(test) { 256 } else { 256 << 10 };

/// Default size of the newest records, which stay in memory. Watches and paged listings seldom read older ones.
pub(in crate::state) const MEMORY_BYTES: u64 = if cfg!(test) { 1_024 } else { 16 << 20 };

/// Maximum number of files that one append writes. With large values, one new segment can displace this many.
const MOVES_MAX: usize = 32;

/// Where a value is.
#[derive(Clone, Copy)]
pub(in crate::state) struct Place {
    /// The position of its record.
    pub(super) position: u64,
    pub(in crate::state) value_bytes: u32,
    /// The hash of the key and the value. It also verifies the file.
    pub(in crate::state) hash: u64,
}

/// The size of a record.
const fn record_bytes(key: &[u8], value_bytes: u32) -> u64 {
    8 + key.len() as u64 + value_bytes as u64
}

/// The records in the bytes of a segment: offset, key and value.
fn records(bytes: &[u8]) -> impl Iterator<Item = (usize, &[u8], &[u8])> {
    let mut fields = Fields(bytes);
    std::iter::from_fn(move || {
        let offset = bytes.len() - fields.0.len();
        let (key_bytes, value_bytes) = (fields.u32()?, fields.u32()?);
        Some((offset, fields.bytes(key_bytes)?, fields.bytes(value_bytes)?))
    })
}

fn damaged_in_memory() -> Fault {
    Fault("a past version in memory is damaged".into())
}

enum Content {
    Memory(Vec<u8>),
    File(ChunkFile),
}

#[derive(Clone)]
struct Segment {
    /// Shared with snapshots, which read only their own number of `bytes`.
    content: Arc<RwLock<Content>>,
    bytes: u64,
    /// The offsets of the released records. Each is below [`SEGMENT_BYTES`].
    released: Arc<Vec<u32>>,
    /// The size of the other records, and the wrapping sum of their hashes.
    live_bytes: u64,
    live_hash: u64,
}

impl Segment {
    /// Appends a record, unless the segment is full or a copy of the store has appended to it. Returns whether it did.
    fn append(&self, parts: [&[u8]; 4], full_bytes: u64) -> bool {
        if self.bytes >= full_bytes {
            return false;
        }
        match &mut *self.content.write().unwrap_or_else(PoisonError::into_inner) {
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

    /// Reads the records that were not released.
    fn pairs(&self) -> Result<Vec<(Blob, Blob)>, Fault> {
        let (bytes, mut released) = (self.read(0, self.bytes)?, self.released.to_vec());
        released.sort_unstable();
        let (mut pairs, mut live_hash) = (Vec::new(), 0_u64);
        for (offset, key, value) in records(&bytes) {
            if released.binary_search(&(offset as u32)).is_err() {
                live_hash = live_hash.wrapping_add(hash::archived(key, value));
                let pair = Pair::new(key, value)?;
                pairs.push((pair.key(), pair.value()));
            }
        }
        if live_hash == self.live_hash { Ok(pairs) } else { Err(self.damaged()) }
    }

    fn damaged(&self) -> Fault {
        match &*self.content.read().unwrap_or_else(PoisonError::into_inner) {
            Content::Memory(_) => damaged_in_memory(),
            Content::File(file) => file.damaged(),
        }
    }

    fn read(&self, offset: u64, count: u64) -> Result<Vec<u8>, Fault> {
        let [start, count] = [offset, count].map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
        match &*self.content.read().unwrap_or_else(PoisonError::into_inner) {
            Content::Memory(bytes) => Ok(bytes.get(start..start + count).unwrap_or_default().to_vec()),
            Content::File(file) => file.read(offset, count),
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

    fn memory_bytes(&self) -> u64 {
        self.dir.as_ref().map_or(MEMORY_BYTES, |dir| dir.thresholds().archive_bytes)
    }

    fn full_bytes(&self) -> u64 {
        SEGMENT_BYTES.min(self.memory_bytes())
    }

    pub(super) fn append(&mut self, key: &[u8], value: &[u8]) -> Result<Place, Fault> {
        let (Ok(key_bytes), Ok(value_bytes)) = (u32::try_from(key.len()), u32::try_from(value.len())) else {
            return Err(Fault("a key or a value is too large: use less than 4 GiB".into()));
        };
        let parts = [&key_bytes.to_le_bytes(), &value_bytes.to_le_bytes(), key, value];
        let start = match self.segments.get_max() {
            Some((start, last)) if last.append(parts, self.full_bytes()) => *start,
            _ => {
                self.move_old_segments()?;
                self.end
            }
        };
        let segment = self.segments.entry(start).or_insert_with(|| {
            let content = Arc::new(RwLock::new(Content::Memory(parts.concat())));
            Segment { content, bytes: 0, released: Arc::default(), live_bytes: 0, live_hash: 0 }
        });
        let place = Place { position: start + segment.bytes, value_bytes, hash: hash::archived(key, value) };
        let added = record_bytes(key, value_bytes);
        for bytes in [&mut segment.bytes, &mut segment.live_bytes, &mut self.bytes, &mut self.live_bytes] {
            *bytes += added;
        }
        segment.live_hash = segment.live_hash.wrapping_add(place.hash);
        self.end = self.end.max(place.position + added);
        Ok(place)
    }

    /// Marks a record as unused.
    pub(super) fn release(&mut self, key: &[u8], place: Place) {
        let Some((&start, segment)) = self.segments.get_prev_mut(&place.position) else { return };
        let bytes = record_bytes(key, place.value_bytes);
        Arc::make_mut(&mut segment.released).push((place.position - start) as u32);
        segment.live_hash = segment.live_hash.wrapping_sub(place.hash);
        segment.live_bytes -= bytes;
        self.live_bytes -= bytes;
        if segment.live_bytes == 0 {
            self.bytes -= segment.bytes;
            self.segments.remove(&start);
        }
    }

    pub(super) fn value(&self, key: &[u8], place: Place) -> Result<Blob, Fault> {
        let (start, segment) = self.segments.get_prev(&place.position).ok_or_else(damaged_in_memory)?;
        let value = segment.read(place.position - start + record_bytes(key, 0), place.value_bytes.into())?;
        if hash::archived(key, &value) != place.hash {
            return Err(segment.damaged());
        }
        Ok(Pair::new(&[], &value)?.value())
    }

    /// The records that were not released. Reads one segment at a time.
    pub(super) fn into_pairs(self) -> impl Iterator<Item = Result<(Blob, Blob), Fault>> {
        let segments: Vec<_> = self.segments.values().cloned().collect();
        segments.into_iter().flat_map(|segment| {
            let (pairs, fault) =
                segment.pairs().map_or_else(|fault| (Vec::new(), Some(fault)), |pairs| (pairs, None));
            pairs.into_iter().map(Ok).chain(fault.map(Err))
        })
    }

    /// Records that must be appended again, so that their segment is removed. If a new segment is due and more than half of all
    /// bytes are unused, these are the records of the segment with the smallest share in use. So the total size does not grow.
    pub(super) fn to_reclaim(&self) -> Result<Vec<(Blob, Blob)>, Fault> {
        let is_full = |(_, last): &(u64, Segment)| last.bytes >= self.full_bytes();
        if self.bytes <= 2 * self.live_bytes + self.memory_bytes()
            || !self.segments.get_max().is_some_and(is_full)
        {
            return Ok(Vec::new());
        }
        let sparsest =
            self.segments.values().min_by_key(|segment| segment.live_bytes * 1_000 / segment.bytes);
        sparsest.map_or(Ok(Vec::new()), Segment::pairs)
    }

    /// A segment that the disk cannot store stays in memory until a later call, up to [`UNWRITTEN_BYTES_MAX`].
    fn move_old_segments(&mut self) -> Result<(), Fault> {
        let Some(dir) = &self.dir else { return Ok(()) };
        let recent = self.end.saturating_sub(self.memory_bytes());
        let old = self.segments.range(self.moved_before..).take_while(|(start, _)| **start < recent);
        for (start, segment) in old.take(MOVES_MAX) {
            match segment.move_to(dir) {
                Ok(()) => self.moved_before = start + 1,
                Err(error) if recent - start > UNWRITTEN_BYTES_MAX as u64 => return Err(dir.give_up(error)),
                Err(_) => break,
            }
        }
        Ok(())
    }
}
