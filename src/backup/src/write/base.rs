//! Uploads a base, and those of its packs that the base before it does not have intact.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};

use synod_storage::state::{KeyRange, Table};
use synod_types::{ErrorCode, Result, fnv1a32};

use super::checkpoint::Checkpoint;
use crate::format::frames::{FRAME_BYTES, Version};
use crate::format::messages::{Hash, LastBase, Pack};
use crate::format::names::{Folder, Piece};
use crate::format::state;
use crate::read::catalog::header;
use crate::store::bucket::Bucket;
use crate::store::{TRANSFERS_AT_ONCE, ended, in_parallel};

/// Between these sizes, a pack ends after 4 MiB on average.
const PACK_BYTES_MIN: usize = 1 << 20;
const PACK_BYTES_MAX: usize = 16 << 20;

/// Packs are uploaded together until they have this size, because they are in memory meanwhile.
const BATCH_BYTES: usize = 8 << 20;

/// An older pack is uploaded again. So a store that expires old files by itself breaks no recent base.
const PACK_AGE_MS_MAX: u64 = 7 * 86_400_000;

/// The frames of a pack.
type Content = Vec<Vec<u8>>;

fn content_bytes(content: &Content) -> usize {
    content.iter().map(Vec::len).sum()
}

/// The upload of one base.
pub(super) struct Upload {
    pub(super) bucket: Bucket,
    pub(super) folder: Folder,
    pub(super) timeline: u64,
    /// Whether the base is compressed, and has its objects and messages in packs.
    pub(super) has_packs: bool,
    /// The newest base. The retention keeps it and its packs.
    pub(super) previous: Option<Piece>,
    pub(super) unusable: BTreeSet<String>,
}

/// Whether a pack ends after a pair. That depends only on the pair, so a change elsewhere does not move the end.
fn ends_pack(key: &[u8], pair_bytes: usize) -> bool {
    ((fnv1a32(key).wrapping_mul(0x9E37_79B1) >> 10) as usize) < pair_bytes
}

impl Upload {
    /// Returns the base, and the size of what was uploaded for it.
    pub(super) fn run(
        &self,
        mut checkpoint: Checkpoint,
        is_cancelled: &AtomicBool,
    ) -> Result<(LastBase, u64)> {
        let Self { bucket, folder, .. } = self;
        let go_on = || if is_cancelled.load(Ordering::Relaxed) { Err(ended()) } else { Ok(()) };
        let (mut version, mut uploaded_bytes) = (Version::Plain, 0);
        let mut expected_bytes = checkpoint.state.bytes() + checkpoint.state.disk_bytes();
        let (time_ms, name) =
            (checkpoint.header.time_ms, folder.object(&checkpoint.base(self.timeline)).name);
        if self.has_packs {
            let (stored, mut packs) = (self.stored()?, Vec::new());
            each_batch(&checkpoint, |batch| {
                go_on()?;
                expected_bytes =
                    expected_bytes.saturating_sub(batch.iter().map(content_bytes).sum::<usize>() as u64);
                for (pack, is_new) in
                    in_parallel(batch, |content| self.store_pack(content, time_ms, &stored))?
                {
                    uploaded_bytes += if is_new { pack.bytes } else { 0 };
                    packs.push(pack);
                }
                Ok(())
            })?;
            (checkpoint.header.packs, version) = (packs, Version::Compressed);
        }
        let pack_bytes: u64 = checkpoint.header.packs.iter().map(|pack| pack.bytes).sum();
        let frames = checkpoint.into_frames()?.map(|frame| go_on().and(frame));
        let bytes = bucket.write(&name, version, expected_bytes.max(1), frames)?;
        let key_id = u64::from_be_bytes(bucket.keys.current.id);
        let base = LastBase { time_ms, bytes: bytes + pack_bytes, key_id, segments: 0, segment_bytes: 0 };
        Ok((base, uploaded_bytes + bytes))
    }

    /// Returns the pack with this content, and whether it had to be uploaded.
    fn store_pack(
        &self,
        content: &Content,
        time_ms: u64,
        stored: &BTreeMap<u128, Pack>,
    ) -> Result<(Pack, bool)> {
        let digest = self.bucket.keys.current.digest(content)?;
        if let Some(same) = stored.get(&digest).filter(|it| it.time_ms + PACK_AGE_MS_MAX > time_ms)
            && let Some(reused) = self.reuse(*same, content)
        {
            return Ok(reused);
        }
        Ok((self.write_pack(Pack { time_ms, digest: Hash::new(digest), bytes: 0 }, content)?, true))
    }

    /// Returns a stored pack if it has this content, and whether that took a repair. A repair also heals the earlier bases.
    fn reuse(&self, pack: Pack, content: &Content) -> Option<(Pack, bool)> {
        match self.compare(&pack, content) {
            // A verification reads the whole file, and so also finds bytes after its end.
            Ok(()) => (!self.unusable.contains(&self.folder.pack(&pack).name)).then_some((pack, false)),
            Err(error) if matches!(error.code(), ErrorCode::Corrupt | ErrorCode::NotFound) => {
                tracing::warn!(backup = self.folder.id, %error, "uploading a shared file of the backup again");
                // A store can refuse to replace an object.
                Some((self.write_pack(pack, content).ok()?, true))
            }
            // The pack can be intact, and a restore can be reading it.
            Err(_) => None,
        }
    }

    /// Reads a pack as a restore does, and fails unless it has this content and the current key.
    fn compare(&self, pack: &Pack, content: &Content) -> Result<()> {
        let mut frames = self.bucket.open(&self.folder.pack(pack))?;
        if frames.key_id != self.bucket.keys.current.id {
            return Err(frames.damaged("it has another key"));
        }
        for expected in content.iter().map(|frame| Some(frame.as_slice())).chain([None]) {
            if frames.next()?.as_deref() != expected {
                return Err(frames.damaged("it has other content"));
            }
        }
        Ok(())
    }

    fn write_pack(&self, pack: Pack, content: &Content) -> Result<Pack> {
        let name = self.folder.pack(&pack).name;
        let frames = content.iter().cloned().map(Ok);
        let bytes = self.bucket.write(&name, Version::Compressed, content_bytes(content) as u64, frames)?;
        Ok(Pack { bytes, ..pack })
    }

    /// The packs of the previous base, by their digest.
    fn stored(&self) -> Result<BTreeMap<u128, Pack>> {
        let Self { bucket, folder, previous, .. } = self;
        let previous = previous.map(|base| header(bucket, &folder.object(&base))).transpose()?;
        let Some(Ok((previous, _))) = previous else { return Ok(BTreeMap::new()) };
        Ok(previous.packs.into_iter().map(|pack| (pack.digest.get(), pack)).collect())
    }
}

/// Passes on the packs of a state, in groups that are uploaded at once.
fn each_batch(checkpoint: &Checkpoint, mut upload: impl FnMut(&[Content]) -> Result<()>) -> Result<()> {
    let mut batch = Vec::new();
    each_pack(checkpoint, |content| {
        batch.push(content);
        if batch.len() == TRANSFERS_AT_ONCE || batch.iter().map(content_bytes).sum::<usize>() >= BATCH_BYTES {
            upload(&std::mem::take(&mut batch))?;
        }
        Ok(())
    })?;
    upload(&batch)
}

fn each_pack(checkpoint: &Checkpoint, mut add: impl FnMut(Content) -> Result<()>) -> Result<()> {
    for table in [Table::Chunks, Table::Payloads] {
        let (mut frames, mut bytes) = (Content::new(), 0);
        for pair in checkpoint.state.scan(table, KeyRange::all()) {
            let (key, value) = pair?;
            let mut frame = frames.pop_if(|frame| frame.len() < FRAME_BYTES).unwrap_or_default();
            state::add(&mut frame, table, &key, &value);
            frames.push(frame);
            let pair_bytes = key.len() + value.len();
            bytes += pair_bytes;
            if bytes >= PACK_BYTES_MAX || bytes >= PACK_BYTES_MIN && ends_pack(&key, pair_bytes) {
                add(std::mem::take(&mut frames))?;
                bytes = 0;
            }
        }
        if !frames.is_empty() {
            add(frames)?;
        }
    }
    Ok(())
}
