//! The space that a log takes, and how the log frees it.
//!
//! The header of a segment has its size, so a file cannot be shortened safely. While space is short, the log continues in small
//! segments instead, and the large ones end with their entries. Every release reads segments of mixed sizes.

use super::Wal;
use super::error::Result;
use super::group::BLOCK_BYTES;

/// The space of a log, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogSpace {
    /// The size of all files.
    pub held_bytes: u64,
    /// The part of that in spare segments, including an unfinished one.
    pub spare_bytes: u64,
    /// The part of that in segments which snapshots remove while space is short.
    pub removable_bytes: u64,
    /// The free space that the next segment still needs.
    pub needed_bytes: u64,
}

/// The size of new segments while space is short. A larger record gets a segment of its own size.
pub fn small_segment_bytes(segment_bytes: u64) -> u64 {
    synod_types::space::small_segment_bytes(segment_bytes).next_multiple_of(BLOCK_BYTES as u64)
}

impl Wal {
    /// The space, without I/O. It is exact after a write.
    pub fn space(&self) -> LogSpace {
        let (current, spare_bytes) = (self.current.file_bytes, self.files.spare_bytes());
        let closed: u64 = self.closed.iter().map(|segment| segment.file_bytes).sum();
        let is_large = current > small_segment_bytes(self.options.segment_bytes);
        LogSpace {
            held_bytes: closed + current + spare_bytes,
            spare_bytes,
            removable_bytes: closed + if is_large { current } else { 0 },
            needed_bytes: self.files.segment_bytes().saturating_sub(spare_bytes),
        }
    }

    /// Sets whether the log uses small segments, with at most one spare. A change removes the spare ones at once.
    ///
    /// # Errors
    /// As [`Wal::shrink`].
    pub fn set_space_short(&mut self, is_short: bool) -> Result<()> {
        self.check_poison()?;
        self.short_since = is_short.then_some(self.short_since.unwrap_or(self.synced_mark.index));
        let (bytes, spares) = (self.options.segment_bytes, self.options.spare_segments);
        let (bytes, spares) =
            if is_short { (small_segment_bytes(bytes), spares.min(1)) } else { (bytes, spares) };
        let result = self.files.limit_spares(bytes, spares);
        self.poison_on_error(result)?;
        self.shrink()
    }

    /// While space is short, removes the segments that the snapshot mark covers. Leaves a large current one once a
    /// [spare](Wal::prepare_spare) is ready. Needs no free space.
    ///
    /// # Errors
    /// Disk errors, which stop the log permanently.
    pub fn shrink(&mut self) -> Result<()> {
        let Some(since) = self.short_since else { return Ok(()) };
        let (mark, small) = (self.synced_mark.index, self.files.segment_bytes());
        self.truncate_up_to(mark)?;
        // If no snapshot fits on the volume, the rest of this segment is the only place for further writes.
        let ends_soon = self.closed.is_empty() && (self.current.index_max <= mark || mark > since);
        if ends_soon && self.current.size > small && self.files.has_spare() {
            self.begin_segment(small);
            self.seal()?;
            self.truncate_up_to(mark)?;
        }
        Ok(())
    }
}
