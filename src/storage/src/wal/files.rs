//! Files of the log: the segment that is being written, and the spare ones.
//!
//! Invariants:
//! - A segment is written only after all data of the previous one is durable. So a segment in use proves that all
//!   earlier ones are complete.
//! - A file becomes the next segment in advance: it is filled with zeros and gets its name, both durably. So starting a
//!   segment costs no sync other than the one for its records.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use super::segment::{self, PREPARING};
use crate::disk::{Disk, DiskFile, Result, remove_if_exists};

/// Number of bytes that are filled at once if a segment is needed and none is ready.
const FILL_BYTES: u64 = 4 * 1_048_576;

/// A spare segment: a file that is ready for use.
pub(super) struct Spare {
    pub(super) sequence: u64,
    pub(super) file: Box<dyn DiskFile>,
}

/// A file that is being filled with zeros.
struct Filling {
    file: Box<dyn DiskFile>,
    filled: u64,
}

/// Fills the next spare segment of a log with zeros. Any thread can do that while the log is written.
#[derive(Clone)]
pub struct SpareFiller {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    /// The size of new segments.
    segment_bytes: u64,
    filling: Arc<Mutex<Option<Filling>>>,
}

impl SpareFiller {
    /// Fills up to `bytes_max` more bytes, durably. Returns true when the file is full.
    ///
    /// # Errors
    /// Disk errors. Only this file is given up: the next call starts a new one.
    pub fn fill(&self, bytes_max: u64) -> Result<bool> {
        let mut held = self.lock();
        let mut filling = match held.take() {
            Some(filling) => filling,
            None => {
                remove_if_exists(&*self.disk, &self.path)?;
                Filling { file: self.disk.create(&self.path)?, filled: 0 }
            }
        };
        if filling.filled < self.segment_bytes {
            zero_fill(&*filling.file, &mut filling.filled, self.segment_bytes, bytes_max)?;
        }
        Ok(held.insert(filling).filled == self.segment_bytes)
    }

    fn lock(&self) -> MutexGuard<'_, Option<Filling>> {
        self.filling.lock()
    }
}

pub(super) struct SegmentFiles {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) dir: PathBuf,
    spares_max: usize,
    /// The segment that is being written.
    sequence: u64,
    file: Box<dyn DiskFile>,
    pub(super) dirty: bool,
    /// The spare segments that follow, without a gap.
    spares: VecDeque<Spare>,
    pub(super) filler: SpareFiller,
}

impl SegmentFiles {
    pub(super) fn new(
        disk: Arc<dyn Disk>,
        dir: PathBuf,
        segment_bytes: u64,
        spares_max: usize,
        current: Spare,
        spares: VecDeque<Spare>,
    ) -> Self {
        let filler = SpareFiller {
            disk: disk.clone(),
            path: dir.join(PREPARING),
            segment_bytes,
            filling: Arc::default(),
        };
        Self {
            disk,
            dir,
            spares_max,
            sequence: current.sequence,
            file: current.file,
            dirty: false,
            spares,
            filler,
        }
    }

    /// Writes to the current segment, or starts the next one and writes to it.
    pub(super) fn write(&mut self, sequence: u64, offset: u64, bytes: &[u8]) -> Result<()> {
        if sequence != self.sequence {
            self.advance()?;
        }
        self.dirty = true;
        self.file.write_at(offset, bytes)
    }

    /// Makes all written data durable.
    pub(super) fn sync(&mut self) -> Result<()> {
        if self.dirty {
            self.file.sync_data()?;
            self.dirty = false;
        }
        Ok(())
    }

    fn advance(&mut self) -> Result<()> {
        self.sync()?;
        while self.spares.is_empty() {
            if self.filler.fill(FILL_BYTES)? {
                self.publish()?;
            }
        }
        if let Some(spare) = self.spares.pop_front() {
            self.sequence = spare.sequence;
            self.file = spare.file;
        }
        Ok(())
    }

    pub(super) fn has_spare(&self) -> bool {
        !self.spares.is_empty()
    }

    /// Makes the filled file the last spare segment. After an error, it is unknown whether the rename is durable, and
    /// the log must stop.
    pub(super) fn publish(&mut self) -> Result<()> {
        // Locked until the file has another name, because the filler would replace it.
        let mut held = self.filler.lock();
        let Some(filling) = held.take_if(|filling| filling.filled == self.filler.segment_bytes) else {
            return Ok(());
        };
        let sequence = self.next_sequence();
        let path = segment::path(&self.dir, sequence);
        self.disk.rename(&self.filler.path, &path)?;
        self.disk.sync_dir(&self.dir)?;
        let file = filling.file;
        self.spares.push_back(Spare { sequence, file });
        Ok(())
    }

    /// Removes a segment from the log, durably. It becomes a spare segment, or is deleted if there are enough.
    pub(super) fn retire(&mut self, sequence: u64, size: u64) -> Result<()> {
        let path = segment::path(&self.dir, sequence);
        if size != self.filler.segment_bytes || self.spares.len() >= self.spares_max {
            remove_if_exists(&*self.disk, &path)?;
            return self.disk.sync_dir(&self.dir);
        }
        let sequence = self.next_sequence();
        let next_path = segment::path(&self.dir, sequence);
        self.disk.rename(&path, &next_path)?;
        self.disk.sync_dir(&self.dir)?;
        let file = self.disk.open(&next_path)?;
        self.spares.push_back(Spare { sequence, file });
        Ok(())
    }

    /// Removes the spare segments, and creates an empty file for each missing one from `first` on: after a crash, the log must
    /// not look shorter, but damaged.
    pub(super) fn distrust(&mut self, first: u64) -> Result<()> {
        self.disk.create_dir_all(&self.dir)?;
        for sequence in first..=self.sequence {
            let path = segment::path(&self.dir, sequence);
            if !self.disk.exists(&path)? {
                self.disk.create(&path)?.sync_data()?;
            }
        }
        *self.filler.lock() = None;
        while let Some(spare) = self.spares.pop_back() {
            remove_if_exists(&*self.disk, &segment::path(&self.dir, spare.sequence))?;
        }
        self.disk.sync_dir(&self.dir)
    }

    fn next_sequence(&self) -> u64 {
        self.spares.back().map_or(self.sequence, |spare| spare.sequence) + 1
    }
}

/// Writes up to `bytes_max` zeros from `filled` to `size`, and makes them durable.
pub(super) fn zero_fill(file: &dyn DiskFile, filled: &mut u64, size: u64, bytes_max: u64) -> Result<()> {
    static ZEROS: [u8; 65_536] = [0; 65_536];
    let end = size.min(filled.saturating_add(bytes_max.max(1)));
    while *filled < end {
        let count = (end - *filled).min(ZEROS.len() as u64);
        file.write_at(*filled, ZEROS.get(..count as usize).unwrap_or_default())?;
        *filled += count;
    }
    file.sync_data()
}
