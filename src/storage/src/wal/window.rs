//! Reads a segment in parts that fit into the cache of a processor.

use std::path::Path;

use super::record::{self, HEADER_BYTES};
use crate::disk::{Disk, DiskFile, Result};

/// Number of bytes that are read at once, unless a record is larger.
pub(super) const READ_BYTES: usize = if cfg!(test) { 256 } else { 256 << 10 };

/// The part of a file that is in memory. As long as it moves forward, no byte is read twice.
pub(super) struct Window {
    file: Box<dyn DiskFile>,
    /// The size of the file.
    pub(super) size: usize,
    /// The offset of `bytes` in the file.
    start: usize,
    bytes: Vec<u8>,
}

impl Window {
    pub(super) fn open(disk: &dyn Disk, path: &Path) -> Result<Self> {
        let file = disk.open(path)?;
        let size = usize::try_from(file.size()?).unwrap_or(usize::MAX);
        Ok(Self { file, size, start: 0, bytes: Vec::new() })
    }

    /// Returns the bytes from `at` on: at least `wanted`, unless the file ends. Those from `kept` on stay in memory.
    pub(super) fn read(&mut self, kept: usize, at: usize, wanted: usize) -> Result<&[u8]> {
        if !(self.start..=self.end()).contains(&kept) {
            self.start = kept;
            self.bytes.clear();
        }
        let from = self.end();
        let needed = at.saturating_add(wanted).min(self.size);
        if needed > from {
            self.bytes.drain(..kept - self.start);
            self.start = kept;
            self.bytes.resize(needed.max(from + READ_BYTES).min(self.size) - kept, 0);
            let read = self.file.read_at(from as u64, self.bytes.get_mut(from - kept..).unwrap_or_default());
            self.bytes.truncate(from - kept + read.as_ref().map_or(0, |read| *read));
            read?;
        }
        Ok(self.bytes.get(at - self.start..).unwrap_or_default())
    }

    /// As [`Window::read`], with the whole record at `at` if there is one.
    pub(super) fn record(&mut self, kept: usize, at: usize, seed: u32) -> Result<&[u8]> {
        let header = record::decode_header(self.read(kept, at, HEADER_BYTES)?, seed);
        let wanted = header.map_or(0, |header| header.encoded_bytes());
        self.read(kept, at, wanted)
    }

    fn end(&self) -> usize {
        self.start + self.bytes.len()
    }
}
