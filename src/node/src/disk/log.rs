//! The log of a replica: converts between entries of the protocol and records of the write-ahead log.
//!
//! Synchronous and without its own thread: the server runs it on the [writer thread](crate::disk::writer), the simulator on
//! its only thread.

use synod_protocol::{Entry, EntryKind, Persist, Token};
use synod_storage::LogSpace;
use synod_storage::wal::{self, Batch, Preparation, SnapshotMark, Wal, WalError};
use synod_types::{LogIndex, MemberId, Term};

/// A request to the log.
#[derive(Debug)]
pub enum Write {
    /// Make this durable and report it.
    Persist(Persist),
    /// A durable snapshot includes everything up to this entry: the log up to it can be deleted.
    Truncate(LogIndex, Term),
    /// A segment is damaged: continue in a new one, so that a truncation can remove all existing ones.
    AbandonSegments,
}

/// The write-ahead log of a replica, open for writing. It cannot be used after an error.
pub struct LogWriter {
    pub(super) wal: Wal,
    /// The token of the last write since the last sync, to be reported when it is durable.
    token: Option<Token>,
    /// The log up to this index can be deleted when the snapshot mark is durable.
    truncate: Option<LogIndex>,
    /// The log might have changed since it was sealed. Opening it counts as a change.
    unsealed: bool,
    /// The last attempt to prepare a segment failed because the disk is full.
    has_no_space: bool,
}

impl LogWriter {
    /// Continues an open log.
    pub const fn new(wal: Wal) -> Self {
        Self { wal, token: None, truncate: None, unsealed: true, has_no_space: false }
    }

    /// Appends a write. It is durable after the next [`LogWriter::sync`].
    ///
    /// # Errors
    /// Those of [`Wal::append`].
    pub fn append(&mut self, write: Write) -> Result<(), WalError> {
        match write {
            Write::Persist(persist) => {
                self.token = Some(persist.token);
                append(&mut self.wal, persist)
            }
            Write::Truncate(index, term) => {
                let mark = SnapshotMark { index, term };
                self.wal.append(&Batch { snapshot_mark: Some(mark), ..Batch::default() })?;
                self.truncate = Some(index);
                Ok(())
            }
            Write::AbandonSegments => self.wal.abandon_segments(),
        }
    }

    /// Makes all appended writes durable with one sync. Returns the last token, which is to be reported.
    ///
    /// # Errors
    /// Those of [`Wal::sync`].
    pub fn sync(&mut self) -> Result<Option<Token>, WalError> {
        self.wal.sync()?;
        Ok(self.take_durable())
    }

    /// Whether an appended write was not reported yet.
    pub(super) const fn has_unreported(&self) -> bool {
        self.token.is_some()
    }

    /// Deletes the segments that snapshots cover. Must follow a sync.
    pub(super) fn truncate(&mut self) -> Result<(), WalError> {
        self.truncate.take().map_or(Ok(()), |index| self.wal.truncate_up_to(index))
    }

    /// Does maintenance that can wait until writes are reported: deletes segments that snapshots cover, and prepares at
    /// most `spare_bytes` of the next segment. Returns whether the next segment needs more preparation. A full disk is
    /// not an error here: the current segment remains in use, and the next call tries again.
    ///
    /// # Errors
    /// Those of [`Wal::truncate_up_to`] and [`Wal::prepare_spare`].
    pub fn tidy(&mut self, spare_bytes: u64) -> Result<bool, WalError> {
        self.truncate()?;
        match self.wal.prepare_spare(spare_bytes) {
            Ok(preparation) => {
                self.has_no_space = false;
                self.wal.shrink()?;
                Ok(preparation == Preparation::InProgress)
            }
            Err(error) if self.wal.poison().is_none() => {
                // Every later write tries again. Log only the first failure.
                if !std::mem::replace(&mut self.has_no_space, true) {
                    tracing::warn!(%error, "cannot prepare the next segment of the write-ahead log");
                }
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    /// Size of the log on disk, in bytes.
    pub fn size_bytes(&self) -> u64 {
        self.wal.size_bytes()
    }

    /// Seals the log if it has changed since the last seal. To be called when there is nothing to write.
    ///
    /// # Errors
    /// Those of [`Wal::seal`].
    pub fn seal(&mut self) -> Result<(), WalError> {
        if std::mem::take(&mut self.unsealed) {
            self.wal.seal()?;
        }
        Ok(())
    }

    /// The log, for a journal.
    pub const fn wal_mut(&mut self) -> &mut Wal {
        &mut self.wal
    }

    /// All appended writes are durable, in the log or in a journal. Returns the last token, which is to be reported.
    pub const fn take_durable(&mut self) -> Option<Token> {
        self.unsealed = true;
        self.token.take()
    }

    /// The space that the log holds and needs.
    pub fn space(&self) -> LogSpace {
        self.wal.space()
    }

    /// Sets whether the log frees all that it can, now and in each [`LogWriter::tidy`]. It then also leaves the journal.
    ///
    /// # Errors
    /// Disk errors.
    pub fn set_space_short(&mut self, is_short: bool) -> Result<(), WalError> {
        self.wal.set_space_short(is_short)?;
        if is_short && self.wal.is_in_journal() { self.wal.leave_journal() } else { Ok(()) }
    }
}

fn append(wal: &mut Wal, persist: Persist) -> Result<(), WalError> {
    let mark = persist.snapshot.map(|snapshot| SnapshotMark { index: snapshot.index, term: snapshot.term });
    let entries: Vec<_> = persist.entries.into_iter().map(into_record).collect();
    let hard_state = persist.hard_state.map(|state| wal::HardState {
        term: state.term,
        vote: state.vote.unwrap_or(MemberId(0)),
        commit: state.commit,
    });
    wal.append(&Batch { snapshot_mark: mark, entries: &entries, hard_state }).map(|_| ())
}

fn into_record(entry: Entry) -> wal::Entry {
    let kind = match entry.kind {
        EntryKind::Normal => wal::EntryKind::Normal,
        EntryKind::Membership => wal::EntryKind::Membership,
    };
    wal::Entry { term: entry.term, index: entry.index, kind, payload: entry.data }
}

/// Converts a record of the write-ahead log into an entry of the protocol.
pub(crate) fn from_record(entry: wal::Entry) -> Entry {
    let kind = match entry.kind {
        wal::EntryKind::Normal => EntryKind::Normal,
        wal::EntryKind::Membership => EntryKind::Membership,
    };
    Entry { term: entry.term, index: entry.index, kind, data: entry.payload }
}
