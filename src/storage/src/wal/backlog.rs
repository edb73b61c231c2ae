//! Reads the payloads that did not fit into memory when a log was opened, one at a time.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use synod_types::LogIndex;

use super::error::{Result, WalError};
use super::window::Window;
use super::{Lsn, record, segment};
use crate::disk::Disk;

/// The place of a record in the files.
#[derive(Clone, Copy)]
pub(super) struct Location {
    pub(super) lsn: Lsn,
    pub(super) sequence: u64,
    pub(super) offset: usize,
}

/// An entry whose payload is not in memory.
pub(super) struct Unread {
    pub(super) index: LogIndex,
    pub(super) payload_bytes: u64,
    pub(super) location: Location,
}

/// The payloads from [`Recovered::incomplete_from`](super::Recovered::incomplete_from) on. Read them before the log is truncated.
pub struct Backlog {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    seed: u32,
    unread: VecDeque<Unread>,
    /// The segment of the last payload.
    open: Option<(u64, Window)>,
}

impl Backlog {
    pub(super) fn new(disk: Arc<dyn Disk>, dir: &Path, seed: u32, unread: VecDeque<Unread>) -> Self {
        Self { disk, dir: dir.to_owned(), seed, unread, open: None }
    }

    /// The total size of the payloads that were not read yet.
    pub fn bytes(&self) -> u64 {
        self.unread.iter().map(|entry| entry.payload_bytes).sum()
    }

    /// Reads and checks the next payload, if it is that of this entry.
    ///
    /// # Errors
    /// [`WalError::Corrupt`] if the record has changed since the log was opened, and disk errors.
    pub fn take(&mut self, index: LogIndex) -> Result<Option<Bytes>> {
        let Some(unread) = self.unread.pop_front_if(|next| next.index == index) else { return Ok(None) };
        let Location { lsn, sequence, offset } = unread.location;
        let path = || segment::path(&self.dir, sequence);
        let window = match self.open.take().filter(|(open, _)| *open == sequence) {
            Some((_, window)) => window,
            None => Window::open(&*self.disk, &path())?,
        };
        let bytes = self.open.insert((sequence, window)).1.record(offset, offset, self.seed)?;
        let record = record::decode_header(bytes, self.seed).filter(|record| record.place.lsn == lsn);
        match record.and_then(|record| record.body(self.seed)).filter(|body| body.index == index.get()) {
            Some(body) => Ok(Some(Bytes::copy_from_slice(body.payload))),
            None => Err(WalError::Corrupt {
                segment: path(),
                offset: offset as u64,
                lsn,
                evidence: "it was intact when the log was opened".into(),
            }),
        }
    }
}
