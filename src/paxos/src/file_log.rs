//! A log in a file.
//!
//! PERSISTED: a record is its number (8 bytes), the length of its data (4), the CRC-32C of the data (4), the CRC-32C of these
//! 16 bytes (4), and the data. Numbers are big-endian.
//!
//! The file starts with a record without data. Its number is the size of the acknowledged records that follow, and is updated
//! in place when another record is durable. Without it, damage at the end would look like an interrupted write.
//!
//! The log with the prefix `P` is in the subdirectory `log-P`.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use crc32c::crc32c;

use crate::prefix::check_prefix;
use crate::{Log, MemoryLog, PrefixedLog};

const HEADER_BYTES: usize = 20;

/// Smaller files are not rewritten to drop replaced records.
const REWRITE_BYTES_MIN: u64 = 1 << 20;

/// A log in a directory of its own. All records are also in memory. Each record takes two syncs.
#[derive(Debug)]
pub struct FileLog {
    path: PathBuf,
    /// Locked while the log is open.
    directory: File,
    /// `None` after a failed change, because the content of the file is then unknown.
    file: Option<File>,
    /// The size of the records in the file, without the first one.
    bytes: u64,
    rewrite_at_bytes: u64,
    memory: MemoryLog,
}

impl FileLog {
    /// Opens or creates a log. The parent directory must exist. A record whose write was interrupted is dropped.
    ///
    /// # Errors
    /// If the log is already open, or cannot be read or written. [`io::ErrorKind::InvalidData`] if an acknowledged record is
    /// damaged or missing.
    pub fn open(directory: impl AsRef<Path>) -> io::Result<Self> {
        let path = directory.as_ref();
        if !path.try_exists()? {
            let mut private = fs::DirBuilder::new();
            #[cfg(unix)]
            std::os::unix::fs::DirBuilderExt::mode(&mut private, 0o700);
            private.create(path)?;
        }
        File::open(path.join(".."))?.sync_all()?;
        let directory = File::open(path)?;
        directory.try_lock()?;
        let path = path.join("records");
        let memory = if path.try_exists()? {
            decode(&fs::read(&path)?).ok_or_else(damaged)?
        } else {
            MemoryLog::default()
        };
        let mut log = Self { path, directory, file: None, bytes: 0, rewrite_at_bytes: 0, memory };
        // The last process might have written records without syncing them.
        log.rewrite()?;
        Ok(log)
    }

    /// Atomically replaces the file by one with the current records.
    fn rewrite(&mut self) -> io::Result<()> {
        let next = self.path.with_extension("next");
        let mut file = File::create(&next)?;
        self.bytes = self.memory.records().values().map(|data| (HEADER_BYTES + data.len()) as u64).sum();
        file.write_all(&encode(self.bytes, &[])?)?;
        for (number, data) in self.memory.records().iter() {
            file.write_all(&encode(*number, data)?)?;
        }
        file.sync_all()?;
        fs::rename(&next, &self.path)?;
        self.directory.sync_all()?;
        self.rewrite_at_bytes = REWRITE_BYTES_MIN.max(2 * self.bytes);
        self.file = Some(file);
        Ok(())
    }
}

impl Log for FileLog {
    fn record(&mut self, number: u64, data: &[u8]) -> io::Result<()> {
        let mut file = self.file.take().ok_or_else(failed)?;
        self.memory.record(number, data)?;
        if self.bytes >= self.rewrite_at_bytes {
            return self.rewrite();
        }
        file.write_all(&encode(number, data)?)?;
        file.sync_data()?;
        self.bytes += (HEADER_BYTES + data.len()) as u64;
        file.write_all_at(&encode(self.bytes, &[])?, 0)?;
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

impl PrefixedLog for FileLog {
    /// Each prefix can be open only once at a time.
    fn with_prefix(&self, prefix: &str) -> io::Result<Self> {
        check_prefix(prefix)?;
        Self::open(self.path.with_file_name(format!("log-{prefix}")))
    }
}

fn failed() -> io::Error {
    io::Error::other("an earlier write to the log has failed: open it again")
}

fn damaged() -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        "the log has lost acknowledged records: continue without this server",
    )
}

fn encode(number: u64, data: &[u8]) -> io::Result<Vec<u8>> {
    let length = u32::try_from(data.len()).map_err(io::Error::other)?;
    let fields = [&number.to_be_bytes()[..], &length.to_be_bytes(), &crc32c(data).to_be_bytes()].concat();
    Ok([&fields[..], &crc32c(&fields).to_be_bytes(), data].concat())
}

/// The acknowledged records of a file. `None` if any is damaged or missing.
fn decode(mut rest: &[u8]) -> Option<MemoryLog> {
    let (bytes, []) = take_record(&mut rest)? else { return None };
    rest = rest.get(..usize::try_from(bytes).ok()?)?;
    let memory = MemoryLog::default();
    while !rest.is_empty() {
        let (number, data) = take_record(&mut rest)?;
        memory.records().insert(number, data.to_vec());
    }
    Some(memory)
}

/// Takes the next record. `None` if it is incomplete or has a wrong checksum.
fn take_record<'a>(rest: &mut &'a [u8]) -> Option<(u64, &'a [u8])> {
    let (header, after) = rest.split_first_chunk::<HEADER_BYTES>()?;
    let [fields @ .., a, b, c, d] = *header;
    if crc32c(&fields).to_be_bytes() != [a, b, c, d] {
        return None;
    }
    let fields = u128::from_be_bytes(fields);
    let (number, length, checksum) = ((fields >> 64) as u64, (fields >> 32) as u32, fields as u32);
    let (data, after) = after.split_at_checked(length as usize)?;
    *rest = after;
    (crc32c(data) == checksum).then_some((number, data))
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::message::{Request, Value};
    use crate::{Acceptor, Id};

    #[test]
    fn acceptor_does_not_respond_after_a_failed_fsync() {
        let request = |round, value| {
            Request { ballot: Some(Id { round, server: 1 }), value, ..Request::default() }.encode_to_vec()
        };
        let promised = request(1, None);
        for (what, failing) in [("promise", request(2, None)), ("vote", request(1, Some(Value::default())))] {
            let directory = tempfile::tempdir().unwrap();
            let open = || FileLog::open(&directory).unwrap();
            let response = Acceptor::open(open()).unwrap().handle(&promised).unwrap();
            assert!(response.is_some(), "{what}");

            // This device accepts every write, but fails every sync.
            let mut log = open();
            log.file = Some(File::options().write(true).open("/dev/null").unwrap());
            let mut acceptor = Acceptor::open(log).unwrap();
            assert_eq!(acceptor.handle(&promised).unwrap(), response, "{what}: this needs no write");
            for request in [&failing, &failing, &promised] {
                assert!(acceptor.handle(request).is_err(), "{what}");
            }
            drop(acceptor);
            assert_eq!(Acceptor::open(open()).unwrap().handle(&promised).unwrap(), response, "{what}");
        }
    }
}
