//! A log in a file.
//!
//! PERSISTED: a record is its number (8 bytes), the length of its data (4), the CRC-32C of the data (4), the CRC-32C of these
//! 16 bytes (4), and the data. Numbers are big-endian. The highest bit of the length is `WITHOUT_HOLE`.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::ops::Range;
use std::path::{Path, PathBuf};

use crc32c::crc32c;

use crate::{Log, MemoryLog};

const HEADER_BYTES: usize = 20;

/// This many zeros in a row can be a part of the file that a crash has left unwritten.
const HOLE_BYTES: usize = 32;

/// Marks data that had no hole when it was written. In other data, a hole is no evidence of a crash.
const WITHOUT_HOLE: u32 = 1 << 31;

/// Smaller files are not rewritten to drop replaced records.
const REWRITE_BYTES_MIN: u64 = 1 << 20;

/// A log in a directory of its own. All records are also in memory.
#[derive(Debug)]
pub struct FileLog {
    path: PathBuf,
    /// Locked while the log is open.
    directory: File,
    /// `None` after a failed change, because the content of the file is then unknown.
    file: Option<File>,
    rewrite_at_bytes: u64,
    memory: MemoryLog,
}

impl FileLog {
    /// Opens or creates a log. The parent directory must exist. A last record that a crash has left incomplete is dropped.
    /// It counts as damaged if only its header is lost, or if unwritten parts cannot be told from zeros in its data.
    ///
    /// # Errors
    /// If the log is already open, cannot be read or written, or has a record with a wrong checksum.
    pub fn open(directory: impl AsRef<Path>) -> io::Result<Self> {
        let path = directory.as_ref();
        if !path.try_exists()? {
            fs::create_dir(path)?;
        }
        File::open(path.join(".."))?.sync_all()?;
        let directory = File::open(path)?;
        directory.try_lock()?;
        let (path, mut memory) = (path.join("records"), MemoryLog::default());
        let content = if path.try_exists()? { fs::read(&path)? } else { Vec::new() };
        let mut rest = content.as_slice();
        while let Some((number, data)) = take_record(&mut rest)? {
            memory.record(number, data)?;
        }
        let mut log = Self { path, directory, file: None, rewrite_at_bytes: 0, memory };
        // The last process might have written records without syncing them.
        log.rewrite()?;
        Ok(log)
    }

    /// Atomically replaces the file by one with the current records.
    fn rewrite(&mut self) -> io::Result<()> {
        let next = self.path.with_extension("next");
        let mut file = File::create(&next)?;
        for (number, data) in self.memory.records().iter() {
            file.write_all(&encode(*number, data)?)?;
        }
        file.sync_all()?;
        fs::rename(&next, &self.path)?;
        self.directory.sync_all()?;
        self.rewrite_at_bytes = REWRITE_BYTES_MIN.max(2 * file.metadata()?.len());
        self.file = Some(file);
        Ok(())
    }
}

impl Log for FileLog {
    fn record(&mut self, number: u64, data: &[u8]) -> io::Result<()> {
        let mut file = self.file.take().ok_or_else(failed)?;
        self.memory.record(number, data)?;
        if file.metadata()?.len() >= self.rewrite_at_bytes {
            return self.rewrite();
        }
        file.write_all(&encode(number, data)?)?;
        file.sync_data()?;
        self.file = Some(file);
        Ok(())
    }

    fn range(&self, numbers: Range<u64>) -> io::Result<Vec<(u64, Vec<u8>)>> {
        self.file.as_ref().ok_or_else(failed)?;
        self.memory.range(numbers)
    }

    fn last(&self) -> io::Result<Option<u64>> {
        self.file.as_ref().ok_or_else(failed)?;
        self.memory.last()
    }

    fn remove(&mut self, numbers: Range<u64>) -> io::Result<()> {
        self.file.take().ok_or_else(failed)?;
        self.memory.remove(numbers)?;
        self.rewrite()
    }
}

fn failed() -> io::Error {
    io::Error::other("an earlier write to the log has failed: open it again")
}

fn has_hole(data: &[u8]) -> bool {
    data.split(|byte| *byte != 0).any(|zeros| zeros.len() >= HOLE_BYTES)
}

fn encode(number: u64, data: &[u8]) -> io::Result<Vec<u8>> {
    let length = i32::try_from(data.len()).map_err(io::Error::other)?.unsigned_abs();
    let length = if has_hole(data) { length } else { length | WITHOUT_HOLE };
    let fields = [&number.to_be_bytes()[..], &length.to_be_bytes(), &crc32c(data).to_be_bytes()].concat();
    Ok([&fields[..], &crc32c(&fields).to_be_bytes(), data].concat())
}

/// Takes the next record. `None` if the file ends within it, has only zeros left, or ends with a record that has a new hole.
fn take_record<'a>(rest: &mut &'a [u8]) -> io::Result<Option<(u64, &'a [u8])>> {
    let damaged = || io::Error::new(io::ErrorKind::InvalidData, "the log is damaged: a checksum is wrong");
    let Some((header, after)) = rest.split_first_chunk::<HEADER_BYTES>() else { return Ok(None) };
    let [fields @ .., a, b, c, d] = *header;
    if crc32c(&fields).to_be_bytes() != [a, b, c, d] {
        return if rest.iter().all(|byte| *byte == 0) { Ok(None) } else { Err(damaged()) };
    }
    let fields = u128::from_be_bytes(fields);
    let (number, length, checksum) = ((fields >> 64) as u64, (fields >> 32) as u32, fields as u32);
    let Some((data, after)) = after.split_at_checked((length & !WITHOUT_HOLE) as usize) else {
        return Ok(None);
    };
    if after.is_empty() && length & WITHOUT_HOLE != 0 && has_hole(data) {
        return Ok(None);
    }
    *rest = after;
    if crc32c(data) == checksum { Ok(Some((number, data))) } else { Err(damaged()) }
}
