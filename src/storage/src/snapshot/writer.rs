//! Writes a snapshot in steps.

use std::path::Path;
use std::sync::Arc;

use super::block::{BlockKind, BlockWriter, Footer};
use super::error::{Result, SnapshotError};
use super::temporary::TemporaryFile;
use super::{SECTION_FIRST, SnapshotFile, SnapshotId, SnapshotMeta};
use crate::disk::Disk;
use crate::state::{ArchivedPairs, Blob, KeyRange, StateSnapshot, Table};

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
    /// Until all tables before the archive are written. That is the last one.
    state: Option<Box<dyn StateSnapshot>>,
    /// From then on, the rest of the archive.
    archive: ArchivedPairs,
    blocks: BlockWriter,
    temporary: TemporaryFile,
    footer: Footer,
    /// The tables still to be written, and the last key written of the first of them.
    tables: &'static [Table],
    last_key: Option<Blob>,
}

/// The tables in the order in which they are written.
static TABLES: [Table; Table::ALL.len()] = Table::ALL;

impl SnapshotWriter {
    pub(super) fn create(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        meta: &SnapshotMeta,
        state: Box<dyn StateSnapshot>,
        block_bytes: usize,
    ) -> Result<Self> {
        let bytes = meta.header.len() as u64;
        u32::try_from(bytes + 16).map_err(|_| SnapshotError::TooLarge { bytes })?;
        let (temporary, file) = TemporaryFile::create(disk, dir, meta.id, "writing")?;
        let mut blocks = BlockWriter::start(file, block_bytes)?;
        let id = meta.id;
        let start = [id.index.get().to_le_bytes(), id.term.get().to_le_bytes()].concat();
        blocks.write(BlockKind::Header, &[&start, &meta.header[..]].concat())?;
        let footer = Footer { hash: state.hash(), ..Footer::default() };
        let (state, archive) = (Some(state), Box::new(std::iter::empty()));
        Ok(Self { id, state, archive, blocks, temporary, footer, tables: &TABLES, last_key: None })
    }

    /// Writes about `bytes_max` more bytes of the state, and at least one pair.
    ///
    /// # Errors
    /// Disk errors and faults of the state. Drop the writer after an error.
    pub fn step(&mut self, bytes_max: u64) -> Result<Progress> {
        let mut bytes = 0;
        while let Some((table, later)) = self.tables.split_first() {
            if let Some(state) = self.state.take_if(|_| *table == Table::Archive) {
                self.archive = state.into_archive();
            }
            let range = match self.last_key.take() {
                // The smallest key that is greater than the last one.
                Some(last) => KeyRange::all().starting_at([&last[..], &[0]].concat()),
                None => KeyRange::all(),
            };
            let pairs = match &self.state {
                Some(state) => state.scan(*table, range),
                None => Box::new(&mut self.archive),
            };
            for pair in pairs {
                let (key, value) = pair?;
                bytes += self.blocks.record(*table as u8, &key, &value)?;
                self.footer.pairs += 1;
                if bytes >= bytes_max {
                    self.last_key = Some(key);
                    return Ok(Progress::More);
                }
            }
            self.tables = later;
        }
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
    /// [`SnapshotError::Unfinished`] if [`SnapshotWriter::step`] has not returned [`Progress::Done`], and disk errors.
    /// In either case there is no new snapshot, except that there might be one if only the last sync of the directory
    /// failed.
    pub fn finish(mut self) -> Result<SnapshotFile> {
        if !self.tables.is_empty() {
            return Err(SnapshotError::Unfinished { id: self.id });
        }
        let bytes = self.blocks.finish(&self.footer)?;
        let path = self.temporary.install(self.id)?;
        Ok(SnapshotFile { id: self.id, path, bytes })
    }
}
