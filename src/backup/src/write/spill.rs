//! The older part of a queue, in files without names. They end with the process: a restarted replica has its log.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use prost::Message as _;
use synod_types::Result;

use super::entry::{Point, Queued};
use crate::format::frames::{Frames, Version, seal};
use crate::format::keys::Keys;
use crate::store::local_error;

/// The size at which the next file begins. The space of a file is free when all of its blocks are dropped.
const FILE_BYTES: u64 = 64 << 20;

const NAME: &str = "queue";

/// Entries in a part of a file.
#[derive(Clone, Debug)]
pub(crate) struct Block {
    /// The points before the first entry and after the last one.
    pub(super) start: Point,
    pub(super) end: Point,
    pub(super) bytes: u64,
    file: Arc<File>,
    offset: u64,
}

#[derive(prost::Message)]
struct Content {
    #[prost(message, repeated, tag = "1")]
    entries: Vec<Queued>,
}

impl Block {
    /// Writes the entries after `start`: behind the block `previous`, or into a new file in `dir`.
    pub(super) fn write(
        dir: &Path,
        previous: Option<Self>,
        start: Point,
        entries: Vec<Queued>,
    ) -> Result<Self> {
        let failed = |error| local_error("write the queue of the backup into", dir, &error);
        let end = entries.last().map_or(start, |last| (last.entry.log_index, last.entry.hash));
        let frame = std::iter::once(Ok(Content { entries }.encode_to_vec()));
        let sealed = seal(&Keys::read(None)?.current, NAME, Version::Plain, frame)?;
        let sealed = sealed.collect::<Result<Vec<_>>>()?.concat();
        let (file, offset) = match previous.filter(|it| it.offset + it.bytes < FILE_BYTES) {
            Some(previous) => (previous.file, previous.offset + previous.bytes),
            None => (Arc::new(tempfile::tempfile_in(dir).map_err(failed)?), 0),
        };
        file.write_all_at(&sealed, offset).map_err(failed)?;
        Ok(Self { start, end, bytes: sealed.len() as u64, file, offset })
    }

    /// `None` if the file is damaged.
    pub(super) fn read(&self) -> Option<Vec<Queued>> {
        let mut sealed = vec![0; usize::try_from(self.bytes).ok()?];
        self.file.read_exact_at(&mut sealed, self.offset).ok()?;
        let frames =
            Frames::open(&Keys::read(None).ok()?, NAME, Box::new(std::iter::once(Ok(sealed.into()))));
        Some(frames.ok()?.message::<Content>().ok()??.entries)
    }

    /// Frees the space of this block, which is the last one of its file.
    pub(super) fn discard(self) {
        // The space is free at the latest with the whole file.
        let _ = self.file.set_len(self.offset);
    }
}
