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
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;

use super::segment::{self, PREPARING};
use crate::disk::{Disk, DiskFile, Result, remove_if_exists};

/// Number of bytes that are filled at once if a segment is needed and none is ready.
const FILL_BYTES: u64 = 4 * 1_048_576;

/// A spare segment: a file that is ready for use.
pub(super) struct Spare {
    pub(super) sequence: u64,
    pub(super) file: Box<dyn DiskFile>,
}

/// The file that is being filled with zeros, if there is one, and the size that it must reach.
struct Filling {
    file: Option<Box<dyn DiskFile>>,
    size: u64,
}

/// Fills the next spare segment of a log with zeros. Any thread can do that while the log is written.
#[derive(Clone)]
pub struct SpareFiller {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    filling: Arc<Mutex<Filling>>,
    /// The size of the file. It changes only under the lock, but the log reads it without waiting for a sync.
    filled: Arc<AtomicU64>,
}

impl SpareFiller {
    /// Fills up to `bytes_max` more bytes, durably. Returns true when the file is full.
    ///
    /// # Errors
    /// Disk errors. Only this file is given up: the next call starts a new one.
    pub fn fill(&self, bytes_max: u64) -> Result<bool> {
        let mut held = self.filling.lock();
        let file = match held.file.take() {
            Some(file) => file,
            None => {
                self.discard(&mut held)?;
                self.disk.create(&self.path)?
            }
        };
        let mut filled = self.filled.load(Relaxed);
        if filled < held.size
            && let Err(error) = zero_fill(&*file, &mut filled, held.size, bytes_max)
        {
            // The file would keep the last free space of the volume.
            let _ = self.discard(&mut held);
            return Err(error);
        }
        self.filled.store(filled, Relaxed);
        held.file = Some(file);
        Ok(filled == held.size)
    }

    fn discard(&self, held: &mut Filling) -> Result<()> {
        held.file = None;
        self.filled.store(0, Relaxed);
        remove_if_exists(&*self.disk, &self.path)
    }
}

pub(super) struct SegmentFiles {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) dir: PathBuf,
    /// The size of spare segments.
    segment_bytes: u64,
    spares_max: usize,
    /// The sizes of the segments that have begun in the buffer, but have no file yet.
    pub(super) begun: VecDeque<u64>,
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
            filling: Arc::new(Mutex::new(Filling { file: None, size: segment_bytes })),
            filled: Arc::default(),
        };
        Self {
            disk,
            dir,
            segment_bytes,
            spares_max,
            begun: VecDeque::new(),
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
        let usual = self.segment_bytes;
        let size = self.begun.pop_front().unwrap_or(usual);
        self.limit_spares(size, self.spares_max)?;
        while self.spares.is_empty() {
            if self.filler.fill(FILL_BYTES)? {
                self.publish()?;
            }
        }
        if let Some(spare) = self.spares.pop_front() {
            self.sequence = spare.sequence;
            self.file = spare.file;
        }
        self.limit_spares(usual, self.spares_max)
    }

    /// Sets the size and the number of the spare segments, and removes all others. After an error, the log must stop.
    pub(super) fn limit_spares(&mut self, segment_bytes: u64, spares_max: usize) -> Result<()> {
        if (segment_bytes, spares_max) == (self.segment_bytes, self.spares_max) {
            return Ok(());
        }
        let kept = if segment_bytes == self.segment_bytes { spares_max } else { 0 };
        (self.segment_bytes, self.spares_max) = (segment_bytes, spares_max);
        self.remove_spares(kept)
    }

    /// Also removes the file that is being filled.
    fn remove_spares(&mut self, kept: usize) -> Result<()> {
        let mut held = self.filler.filling.lock();
        held.size = self.segment_bytes;
        self.filler.discard(&mut held)?;
        while self.spares.len() > kept
            && let Some(spare) = self.spares.pop_back()
        {
            remove_if_exists(&*self.disk, &segment::path(&self.dir, spare.sequence))?;
        }
        self.disk.sync_dir(&self.dir)
    }

    pub(super) const fn segment_bytes(&self) -> u64 {
        self.segment_bytes
    }

    /// The size of the spare segments, and of the file that is being filled.
    pub(super) fn spare_bytes(&self) -> u64 {
        self.spares.len() as u64 * self.segment_bytes + self.filler.filled.load(Relaxed)
    }

    pub(super) fn has_spare(&self) -> bool {
        !self.spares.is_empty()
    }

    /// Makes the filled file the last spare segment. After an error, it is unknown whether the rename is durable, and
    /// the log must stop.
    pub(super) fn publish(&mut self) -> Result<()> {
        // Locked until the file has another name, because the filler would replace it.
        let mut held = self.filler.filling.lock();
        let is_full = self.filler.filled.load(Relaxed) == self.segment_bytes;
        let Some(file) = held.file.take_if(|_| is_full) else { return Ok(()) };
        self.filler.filled.store(0, Relaxed);
        let sequence = self.next_sequence();
        let path = segment::path(&self.dir, sequence);
        self.disk.rename(&self.filler.path, &path)?;
        self.disk.sync_dir(&self.dir)?;
        self.spares.push_back(Spare { sequence, file });
        Ok(())
    }

    /// Removes a segment from the log, durably. It becomes a spare segment, or is deleted if there are enough.
    pub(super) fn retire(&mut self, sequence: u64, size: u64) -> Result<()> {
        let path = segment::path(&self.dir, sequence);
        if size != self.segment_bytes || self.spares.len() >= self.spares_max {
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
        self.remove_spares(0)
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
