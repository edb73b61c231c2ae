//! Reads the intact records of a damaged [journal](super::journal), and finds out which ones are lost.
//!
//! A journal is never opened again and replaces no entry. So the number of a record identifies it, wherever it is found.
//! Unlike the recovery of a log, this treats an incomplete last write as a loss.

use std::collections::BTreeMap;
use std::path::Path;

use synod_types::{LogIndex, MemberId};

use super::error::{Result, WalError};
use super::group::BLOCK_BYTES;
use super::record::{self, ALIGNMENT_BYTES, Decoded};
use super::segment::{self, Start};
use super::{Entry, Lsn};
use crate::disk::{Disk, read_all};

/// What could be read of a journal.
pub(super) struct Remains {
    /// In order, with gaps.
    pub(super) entries: Vec<Entry>,
    /// The last missing entry that a log might need. It is the largest number if the end of the journal is unknown.
    pub(super) last_lost: Option<LogIndex>,
}

#[derive(Default)]
struct Search {
    intact: BTreeMap<Lsn, Decoded>,
    /// The last record that is known to have existed, and whether it is followed by the padding of a write.
    end: (Lsn, bool),
}

/// Reads the journal with this salt.
pub(super) fn read(disk: &dyn Disk, dir: &Path, salt: u64) -> Result<Remains> {
    let (mut search, mut has_live_segment, mut has_bad_file) = (Search::default(), false, false);
    for sequence in disk.list(dir)?.iter().filter_map(|name| segment::sequence_of(name)) {
        let path = segment::path(dir, sequence);
        let bytes = read_all(&*disk.open(&path)?)?;
        match segment::read_start(&bytes, bytes.len(), &path, sequence, MemberId(0)) {
            Ok(Start::Segment(header)) if header.salt == salt => {
                has_live_segment = true;
                search.end = search.end.max((header.first_lsn, false));
            }
            // Any other file can be a spare one, whose old records look like the end of a journal.
            Ok(Start::Spare) => has_live_segment |= sequence == 1,
            Ok(Start::Segment(_)) | Err(WalError::Corrupt { .. }) => has_bad_file = true,
            Err(error) => return Err(error),
        }
        search.scan(&bytes, segment::seed(salt));
    }
    let has_end = has_live_segment && !has_bad_file && search.has_last_entry();
    let remains = search.finish();
    Ok(if has_end { remains } else { Remains { last_lost: Some(LogIndex(u64::MAX)), ..remains } })
}

impl Search {
    fn scan(&mut self, bytes: &[u8], seed: u32) {
        let mut at = segment::HEADER_BYTES;
        while let Some(rest) = bytes.get(at..) {
            let Some(record) = record::decode_header(rest, seed) else {
                at += ALIGNMENT_BYTES;
                continue;
            };
            let (lsn, end) = (record.place.lsn, at + record.encoded_bytes());
            let padding = bytes.get(end..end.next_multiple_of(BLOCK_BYTES));
            self.end = self.end.max((lsn, padding.is_some_and(|it| it.iter().all(|byte| *byte == 0))));
            let decoded = record.body(seed).and_then(|body| body.decode()).filter(|_| !record.is_unknown());
            at = if decoded.is_some() { end } else { at + ALIGNMENT_BYTES };
            self.intact.extend(decoded.map(|decoded| (lsn, decoded)));
        }
    }

    /// Whether no record is missing after the last intact entry.
    fn has_last_entry(&self) -> bool {
        let (last, is_padded) = self.end;
        let mut from_end = (1..=last.get()).rev().map_while(|lsn| self.intact.get(&Lsn(lsn)));
        is_padded && from_end.any(|record| matches!(record, Decoded::Entry(_)))
    }

    fn finish(self) -> Remains {
        let mut entries = Vec::<Entry>::new();
        let mut lost = LogIndex(0);
        let mut unneeded = LogIndex(0);
        for record in self.intact.into_values() {
            match record {
                Decoded::Entry(entry) => {
                    let previous = LogIndex(entry.index.get().saturating_sub(1));
                    if entries.last().is_none_or(|last| last.index != previous) {
                        lost = previous;
                    }
                    entries.push(entry);
                }
                Decoded::HardState(state) => unneeded = unneeded.max(state.commit),
                Decoded::SnapshotMark { mark, .. } => unneeded = unneeded.max(mark.index),
                Decoded::Control => {}
            }
        }
        Remains { entries, last_lost: (lost > unneeded).then_some(lost) }
    }
}
