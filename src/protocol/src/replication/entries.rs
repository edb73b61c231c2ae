//! The in-memory tail of the log. A member that needs an earlier entry receives a snapshot.

use std::collections::VecDeque;

use synod_types::{LogIndex, Term};

use crate::{Entry, EntryKind, SnapshotMetadata};

/// Accounts for index, term and framing of an entry in a message.
const ENTRY_OVERHEAD_BYTES: u64 = 16;

/// The tail of the log, and the latest snapshot.
#[derive(Debug)]
pub(crate) struct Entries {
    /// Index and term of the entry before the first one in `entries`.
    before: (LogIndex, Term),
    entries: VecDeque<Entry>,
    /// The total size of their data.
    bytes: u64,
    /// The membership changes among them.
    changes: VecDeque<Entry>,
    /// The latest snapshot that can be sent to a member.
    snapshot: SnapshotMetadata,
}

impl Entries {
    /// Creates the log from a snapshot and the entries after it. Entries that the snapshot includes are dropped.
    pub(super) fn new(snapshot: SnapshotMetadata, entries: Vec<Entry>) -> Self {
        let before = (snapshot.index, snapshot.term);
        let mut log = Self { before, entries: VecDeque::new(), changes: VecDeque::new(), bytes: 0, snapshot };
        entries.into_iter().filter(|entry| entry.index > before.0).for_each(|entry| log.push(entry));
        log
    }

    /// Index and term of the last entry.
    pub(crate) fn last(&self) -> (LogIndex, Term) {
        self.entries.back().map_or(self.before, |entry| (entry.index, entry.term))
    }

    /// The first entry that is in memory, or the one that will be appended next.
    pub(super) fn first_index(&self) -> LogIndex {
        self.before.0.next()
    }

    /// The latest snapshot.
    pub(super) const fn snapshot(&self) -> &SnapshotMetadata {
        &self.snapshot
    }

    /// The term of an entry; `None` if it does not exist or is no longer in memory.
    pub(crate) fn term(&self, index: LogIndex) -> Option<Term> {
        if index == self.before.0 {
            return Some(self.before.1);
        }
        self.entries.get(self.offset(index)?).map(|entry| entry.term)
    }

    /// The last entry up to `index` whose term is at most `term`. Logs cannot match between that entry and `index`, if the
    /// other log has an entry of `term` there. If all entries in memory are later, returns one that is no longer in memory.
    pub(super) fn possible_match(&self, index: LogIndex, term: Term) -> LogIndex {
        let mut index = index.min(self.last().0);
        while self.term(index).is_some_and(|found| found > term) {
            index = LogIndex(index.get() - 1);
        }
        index
    }

    /// The entries from `first` to `last`, at most `bytes_max` in total, but at least one.
    pub(super) fn range(&self, first: LogIndex, last: LogIndex, bytes_max: u64) -> Vec<Entry> {
        let Some(offset) = self.offset(first) else { return Vec::new() };
        let mut size = 0_u64;
        let fits = |entry: &&Entry| {
            let is_first = size == 0;
            size = size.saturating_add(data_bytes(entry) + ENTRY_OVERHEAD_BYTES);
            entry.index <= last && (is_first || size <= bytes_max)
        };
        self.entries.iter().skip(offset).take_while(fits).cloned().collect()
    }

    /// All entries from `first` on.
    pub(super) fn since(&self, first: LogIndex) -> impl Iterator<Item = &Entry> {
        self.entries.iter().skip(self.offset(first).unwrap_or(0))
    }

    /// The membership changes after `index`.
    pub(crate) fn changes_after(&self, index: LogIndex) -> impl Iterator<Item = &Entry> {
        self.changes.iter().filter(move |change| change.index > index)
    }

    /// Appends the next entry.
    pub(super) fn push(&mut self, entry: Entry) {
        self.bytes += data_bytes(&entry);
        if entry.kind == EntryKind::Membership {
            self.changes.push_back(entry.clone());
        }
        self.entries.push_back(entry);
    }

    /// Removes this entry and everything after it.
    pub(super) fn truncate(&mut self, from: LogIndex) {
        self.changes.retain(|change| change.index < from);
        while let Some(removed) = self.entries.pop_back_if(|entry| entry.index >= from) {
            self.bytes -= data_bytes(&removed);
        }
    }

    /// Replaces the log with a received snapshot.
    pub(super) fn restore(&mut self, snapshot: SnapshotMetadata) {
        *self = Self::new(snapshot, Vec::new());
    }

    /// Records a newer snapshot and removes the entries before `keep_from` that it includes.
    pub(super) fn snapshot_saved(&mut self, snapshot: SnapshotMetadata, keep_from: LogIndex) {
        self.compact(keep_from.min(snapshot.index.next()));
        self.snapshot = snapshot;
    }

    /// Removes the entries before `keep_from`.
    pub(super) fn compact(&mut self, keep_from: LogIndex) {
        while self.remove_first(keep_from) {}
    }

    /// As [`Entries::compact`], but only until the entries have at most `bytes_max`.
    pub(super) fn shrink(&mut self, keep_from: LogIndex, bytes_max: u64) {
        while self.bytes > bytes_max && self.remove_first(keep_from) {}
    }

    fn remove_first(&mut self, keep_from: LogIndex) -> bool {
        let Some(first) = self.entries.pop_front_if(|entry| entry.index < keep_from) else { return false };
        self.changes.pop_front_if(|change| change.index == first.index);
        self.before = (first.index, first.term);
        self.bytes -= data_bytes(&first);
        true
    }

    fn offset(&self, index: LogIndex) -> Option<usize> {
        usize::try_from(index.get().checked_sub(self.before.0.get() + 1)?).ok()
    }
}

fn data_bytes(entry: &Entry) -> u64 {
    entry.data.len() as u64
}
