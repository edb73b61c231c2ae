//! Checks the durable records of a log that is in use, from another thread.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use synod_types::MemberId;

use super::error::{Result, WalError};
use super::segment::{self, Header};
use super::window::READ_BYTES;
use super::{Lsn, record};
use crate::disk::{Disk, DiskFile};

/// The durable part of a log.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Durable {
    /// The sequences of the first and the last segment.
    pub(super) first: u64,
    pub(super) last: u64,
    /// The last record.
    pub(super) synced: Lsn,
}

/// Reads the files of an open log. It neither changes nor delays the log.
#[derive(Clone)]
pub struct LogChecker {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    durable: Arc<Mutex<Durable>>,
}

impl LogChecker {
    pub(super) fn new(disk: Arc<dyn Disk>, dir: &Path) -> Self {
        Self { disk, dir: dir.to_owned(), durable: Arc::default() }
    }

    /// Must be called before the segments before `first` are removed.
    pub(super) fn start_at(&self, first: u64) {
        self.durable.lock().first = first;
    }

    /// Must be called after each sync.
    pub(super) fn publish(&self, durable: Durable) {
        *self.durable.lock() = durable;
    }

    fn durable(&self) -> Durable {
        *self.durable.lock()
    }

    /// Reads all durable records. Calls `pause` with the number of bytes after each read. Ends early if the log removes the
    /// segment that it reads.
    ///
    /// # Errors
    /// [`WalError::Corrupt`] if a record is damaged, and disk errors, also if a segment is missing.
    pub fn check(&self, pause: &mut dyn FnMut(u64)) -> Result<()> {
        let (Durable { first, last, synced }, mut next) = (self.durable(), None);
        for sequence in first..=last {
            match self.check_segment(sequence, next, synced, sequence == last, pause) {
                Ok(end) => next = Some(end),
                // The end of a segment is compared with the start of the next one.
                Err(_) if self.durable().first > first.max(sequence - 1) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Checks a segment that must start with the record `expected`. Returns the record that must follow it.
    fn check_segment(
        &self,
        sequence: u64,
        expected: Option<Lsn>,
        synced: Lsn,
        is_last: bool,
        pause: &mut dyn FnMut(u64),
    ) -> Result<Lsn> {
        let path = segment::path(&self.dir, sequence);
        let corrupt = |segment, lsn, offset| WalError::Corrupt {
            segment,
            offset,
            lsn,
            evidence: "it was durable".into(),
        };
        let file = self.disk.open(&path)?;
        let size = file.size()?;
        let header = read_header(&*file)?.filter(|it| it.sequence == sequence && size >= u64::from(it.size));
        let Some(header) = header else { return Err(corrupt(path, expected.unwrap_or_default(), 0)) };
        if let Some(expected) = expected.filter(|expected| *expected != header.first_lsn) {
            return Err(corrupt(segment::path(&self.dir, sequence - 1), expected, 0));
        }
        let (next, offset) = walk(&*file, &header, synced, pause)?;
        if is_last && next <= synced { Err(corrupt(path, next, offset)) } else { Ok(next) }
    }
}

/// The member that owns the log in a directory, according to its first segment. `None` if that is missing or damaged.
pub fn owner(disk: &dyn Disk, dir: &Path) -> Option<MemberId> {
    Some(first_header(disk, dir).ok()??.member)
}

/// The header of the first segment, unless it is missing or damaged.
pub(super) fn first_header(disk: &dyn Disk, dir: &Path) -> Result<Option<Header>> {
    let Some(first) = disk.list(dir)?.iter().find_map(|name| segment::sequence_of(name)) else {
        return Ok(None);
    };
    read_header(&*disk.open(&segment::path(dir, first))?)
}

fn read_header(file: &dyn DiskFile) -> Result<Option<Header>> {
    let mut bytes = [0; segment::HEADER_BYTES];
    file.read_at(0, &mut bytes)?;
    Ok(Header::decode(&bytes))
}

/// Reads the consecutive records of a segment, up to `synced`. Returns the number and the offset of the next one.
fn walk(file: &dyn DiskFile, header: &Header, synced: Lsn, pause: &mut dyn FnMut(u64)) -> Result<(Lsn, u64)> {
    let (mut next, mut epoch, seed) = (header.first_lsn, header.epoch, header.seed());
    let (mut offset, mut wanted, mut bytes) = (segment::HEADER_BYTES as u64, READ_BYTES, Vec::new());
    loop {
        bytes.resize(wanted, 0);
        let read = file.read_at(offset, &mut bytes)?;
        pause(read as u64);
        let mut rest = bytes.get(..read).unwrap_or_default();
        // The size that the next record needs, as far as it is known.
        let mut needed = record::HEADER_BYTES;
        while next <= synced
            && let Some(record) = record::decode_header(rest, seed)
            && record.place.lsn == next
            && record.place.epoch >= epoch
        {
            needed = record.encoded_bytes();
            let Some(after) = rest.get(needed..).filter(|_| record.body(seed).is_some()) else { break };
            (next, epoch, offset) = (next.next(), record.place.epoch, offset + needed as u64);
            (rest, needed) = (after, record::HEADER_BYTES);
        }
        if next > synced || needed <= rest.len() || read < wanted {
            return Ok((next, offset));
        }
        wanted = needed.max(READ_BYTES);
    }
}
