//! Estimates the size of a partition at its cut, without loading its state.
//!
//! The estimate is the size of the latest known state that the restore passes through. It extrapolates nothing, because a size that
//! is too large prevents a restore.

use synod_proto::admin::v1::RestoreCut;
use synod_storage::state::pair_bytes;
use synod_types::Result;

use super::catalog::{Timeline, header};
use crate::format::frames::{FRAME_BYTES, Frames};
use crate::format::messages::{Header, Sizes};
use crate::format::names::{Folder, Piece};
use crate::format::state;
use crate::store::bucket::{BLOCK_BYTES, Bucket, is_damage};
use crate::store::in_parallel;

/// How many segments before a cut are searched for sizes.
const SEGMENTS_MAX: usize = 8;

/// How much of the bases without sizes a plan reads, after decompression. Each partition gets an equal share, or one frame.
const COUNTED_BYTES_MAX: u64 = 256 << 20;

/// The cuts with their sizes. Damage only lowers an estimate: the restore avoids or reports it.
pub(super) fn with_sizes(
    bucket: &Bucket,
    ends: &[(&(&Folder, Timeline), &RestoreCut)],
) -> Result<Vec<RestoreCut>> {
    let bucket = &bucket.afresh();
    let known = in_parallel(ends, |((folder, run), cut)| recorded(bucket, folder, run, cut.log_index))?;
    let share = COUNTED_BYTES_MAX / known.iter().filter(|it| it.is_none()).count().max(1) as u64;
    let mut cuts = Vec::new();
    // One base at a time, because the node can have little memory.
    for (((folder, run), cut), sizes) in ends.iter().zip(known) {
        let Sizes { state_bytes, disk_bytes } = match sizes {
            Some(sizes) => sizes,
            None => count(bucket, folder, &run.base(folder, |base| base.last <= cut.log_index)?, share)?,
        };
        cuts.push(RestoreCut { state_bytes, disk_bytes, ..**cut });
    }
    Ok(cuts)
}

/// The last sizes that a leader has recorded up to an entry.
fn recorded(bucket: &Bucket, folder: &Folder, run: &Timeline, last: u64) -> Result<Option<Sizes>> {
    let head = run.header()?;
    if head.log_index == last && head.sizes.is_some() {
        return Ok(head.sizes);
    }
    let base = run.base(folder, |base| base.last <= last)?;
    let segments = run.chain(folder, base.last, last).collect::<Result<Vec<_>>>()?;
    for piece in segments.iter().rev().filter(|it| it.last <= last).take(SEGMENTS_MAX).chain([&base]) {
        if let Ok((Header { sizes: Some(sizes), .. }, _)) = header(bucket, &folder.object(piece))? {
            return Ok(Some(sizes));
        }
    }
    Ok(None)
}

/// Counts the pairs in about the first `bytes_max` of a base and its packs. The rest counts with its stored size, if its kind is known.
pub(crate) fn count(bucket: &Bucket, folder: &Folder, base: &Piece, bytes_max: u64) -> Result<Sizes> {
    let mut counter = Counter { sizes: Sizes::default(), left_bytes: bytes_max };
    match counter.add_base(bucket, folder, base) {
        Err(error) if !is_damage(&error) => Err(error),
        _ => Ok(counter.sizes),
    }
}

struct Counter {
    sizes: Sizes,
    left_bytes: u64,
}

impl Counter {
    fn add_base(&mut self, bucket: &Bucket, folder: &Folder, base: &Piece) -> Result<()> {
        let block_bytes = self.left_bytes.clamp(FRAME_BYTES as u64, BLOCK_BYTES);
        let mut frames = bucket.open_in_blocks(&folder.object(base), block_bytes)?;
        let packs = frames.message::<Header>()?.unwrap_or_default().packs;
        self.add_pairs(&mut frames)?;
        // The rest of a plain base can be objects and messages.
        if frames.is_compressed {
            self.sizes.state_bytes += content_bytes_min(base.bytes.saturating_sub(frames.read_bytes()));
        }
        for pack in packs {
            let mut unread = pack.bytes;
            if self.left_bytes > 0 {
                let mut frames = bucket.open_in_blocks(&folder.pack(&pack), block_bytes)?;
                self.add_pairs(&mut frames)?;
                unread = unread.saturating_sub(frames.read_bytes());
            }
            self.sizes.disk_bytes += content_bytes_min(unread);
        }
        Ok(())
    }

    fn add_pairs(&mut self, frames: &mut Frames) -> Result<()> {
        while self.left_bytes > 0
            && let Some(frame) = frames.next()?
        {
            self.left_bytes = self.left_bytes.saturating_sub(frame.len() as u64);
            state::each_pair(frames, &frame, |table, key, value| {
                let (bytes, value_bytes) = (pair_bytes(table, key, value), value.len() as u64);
                let is_on_disk = bytes < pair_bytes(table, key, &[]) + value_bytes;
                self.sizes.state_bytes += bytes;
                self.sizes.disk_bytes += if is_on_disk { value_bytes } else { 0 };
                Ok(())
            })?;
        }
        Ok(())
    }
}

/// Compression and encryption add less than 1% to any content.
const fn content_bytes_min(stored_bytes: u64) -> u64 {
    stored_bytes / 100 * 99
}
