//! Writes a snapshot in steps.

use std::path::Path;
use std::sync::Arc;

use super::block::{BlockKind, BlockWriter, Footer};
use super::error::{Result, SnapshotError};
use super::temporary::TemporaryFile;
use super::{SECTION_FIRST, SnapshotFile, SnapshotId, SnapshotMeta, files};
use crate::disk::Disk;
use crate::formats::SNAPSHOT_VERSION;
use crate::state::{ChunkDir, ChunkFile, ChunkId, Records, StatePairs, StateSnapshot};

/// The result of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// A part of the state is still to be written.
    More,
    /// The whole state is written.
    Done,
}

/// Writes the snapshot of a state. If it is dropped before [`SnapshotWriter::finish`], no file remains.
pub struct SnapshotWriter {
    id: SnapshotId,
    /// The rest of the state, until it is written.
    records: Option<Records>,
    /// The files that the snapshot refers to, if any, and their directory.
    files: Option<(Arc<ChunkDir>, Vec<ChunkFile>)>,
    blocks: BlockWriter,
    temporary: TemporaryFile,
    footer: Footer,
}

impl SnapshotWriter {
    /// The snapshot can refer to the files of the state that are in `chunks`.
    pub(super) fn create(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        meta: &SnapshotMeta,
        state: Box<dyn StateSnapshot>,
        chunks: Option<&Arc<ChunkDir>>,
        block_bytes: usize,
    ) -> Result<Self> {
        let bytes = meta.header.len() as u64;
        u32::try_from(bytes + 16).map_err(|_| SnapshotError::TooLarge { bytes })?;
        let with_files = chunks.and_then(|dir| Some((dir.clone(), state.file_tables()?.into_records(dir)?)));
        let (temporary, file) = TemporaryFile::create(disk, dir, meta.id, "writing")?;
        let mut blocks = BlockWriter::start(file, SNAPSHOT_VERSION, block_bytes)?;
        let id = meta.id;
        let start = [id.index.get().to_le_bytes(), id.term.get().to_le_bytes()].concat();
        blocks.write(BlockKind::Header, &[&start, &meta.header[..]].concat())?;
        let footer = Footer { hash: state.hash(), ..Footer::default() };
        let numbered =
            |pairs: StatePairs| pairs.map(|pair| pair.map(|(table, key, value)| (table as u8, key, value)));
        let (records, files): (Records, Option<(_, Vec<ChunkFile>)>) = match with_files {
            Some((dir, (mut files, records))) => {
                files.sort_unstable_by_key(ChunkFile::id);
                (Box::new(numbered(StatePairs::without_files(state)).chain(records)), Some((dir, files)))
            }
            None => (Box::new(numbered(StatePairs::new(state))), None),
        };
        let ids = files.iter().flat_map(|(_, files)| files).map(ChunkFile::id);
        blocks.write(BlockKind::Files, &ChunkId::encode_all(ids))?;
        Ok(Self { id, records: Some(records), files, blocks, temporary, footer })
    }

    /// Writes about `bytes_max` more bytes of the state, and at least one pair.
    ///
    /// # Errors
    /// Disk errors and faults of the state. Drop the writer after an error.
    pub fn step(&mut self, bytes_max: u64) -> Result<Progress> {
        let mut bytes = 0;
        for record in self.records.iter_mut().flatten() {
            let (number, key, value) = record?;
            bytes += self.blocks.record(number, &key, &value)?;
            self.footer.pairs += 1;
            if bytes >= bytes_max {
                return Ok(Progress::More);
            }
        }
        self.records = None;
        Ok(Progress::Done)
    }

    /// Appends a record to a section, numbered 128 to 255. Records are read back in the order in which they were
    /// appended.
    ///
    /// # Errors
    /// [`SnapshotError::InvalidSection`], [`SnapshotError::TooLarge`], and disk errors. Drop the writer after a disk
    /// error.
    pub fn section(&mut self, number: u8, key: &[u8], value: &[u8]) -> Result<()> {
        if number < SECTION_FIRST {
            return Err(SnapshotError::InvalidSection { number });
        }
        self.blocks.record(number, key, value)?;
        self.footer.section_records += 1;
        Ok(())
    }

    /// Completes the snapshot and gives the file its final name. Durable on return.
    ///
    /// # Errors
    /// [`SnapshotError::Unfinished`] if [`SnapshotWriter::step`] has not returned [`Progress::Done`], disk errors, and
    /// faults of its files. In each case there is no new snapshot, except that there might be one if only the last sync of the directory
    /// failed.
    pub fn finish(mut self) -> Result<SnapshotFile> {
        if self.records.is_some() {
            return Err(SnapshotError::Unfinished { id: self.id });
        }
        let bytes = self.blocks.finish(&self.footer)?;
        let path = files::install(self.temporary, self.id, self.files.as_ref())?;
        Ok(SnapshotFile { id: self.id, path, bytes })
    }
}
