//! What this member has on disk, and what is being written.

use std::collections::VecDeque;

use synod_types::LogIndex;

use super::entries::Entries;
use crate::{HardState, Persist, SnapshotMetadata, Token};

/// The durable part of the log, and the writes that are not durable yet.
#[derive(Debug)]
pub(super) struct Disk {
    /// The last entry that is durable, together with everything before it.
    durable: LogIndex,
    durable_state: HardState,
    /// Oldest first.
    writes: VecDeque<Write>,
    last_token: Token,
    /// The first entry that was not handed out to be written.
    unwritten_from: LogIndex,
    /// A received snapshot that replaces the log on disk.
    snapshot: Option<SnapshotMetadata>,
    /// The last hard state that was handed out.
    hard_state: HardState,
    /// Whether the hard state must be written even if it has not changed.
    must_probe: bool,
}

#[derive(Clone, Copy, Debug)]
struct Write {
    token: Token,
    /// The last entry that is valid and durable after this write.
    last: LogIndex,
    hard_state: HardState,
}

impl Disk {
    /// The state of a member that has just read all its data from disk.
    pub(super) const fn new(last: LogIndex, hard_state: HardState) -> Self {
        Self {
            durable: last,
            durable_state: hard_state,
            writes: VecDeque::new(),
            last_token: 0,
            unwritten_from: LogIndex(last.get() + 1),
            snapshot: None,
            hard_state,
            must_probe: false,
        }
    }

    /// The last entry that is durable, together with everything before it.
    pub(super) const fn durable(&self) -> LogIndex {
        self.durable
    }

    /// The latest hard state that is durable.
    pub(super) const fn durable_state(&self) -> HardState {
        self.durable_state
    }

    /// Requests a write that changes nothing, to find out whether the disk works. Returns its token.
    pub(super) const fn probe(&mut self) -> Token {
        self.must_probe = true;
        self.last_token + 1
    }

    /// Whether the write with this token is durable.
    pub(super) fn has_written(&self, token: Token) -> bool {
        token < self.writes.front().map_or(self.last_token + 1, |write| write.token)
    }

    /// Records that the entries from `from` on were replaced.
    pub(super) fn truncated(&mut self, from: LogIndex) {
        let before = LogIndex(from.get().saturating_sub(1));
        self.unwritten_from = self.unwritten_from.min(from);
        self.durable = self.durable.min(before);
        for write in &mut self.writes {
            write.last = write.last.min(before);
        }
    }

    /// Records that a received snapshot has replaced the log. Entries up to `committed` were durable before.
    pub(super) fn restored(&mut self, committed: LogIndex, snapshot: SnapshotMetadata) {
        self.truncated(committed.next());
        self.unwritten_from = snapshot.index.next();
        self.snapshot = Some(snapshot);
    }

    /// The next write, if there is anything to write. A new commit index alone causes no write, unless `writes_commit`.
    pub(super) fn next_write(
        &mut self,
        entries: &Entries,
        hard_state: HardState,
        writes_commit: bool,
    ) -> Option<Persist> {
        let (last, _) = entries.last();
        let has_new_vote = (hard_state.term, hard_state.vote) != (self.hard_state.term, self.hard_state.vote);
        let writes_commit = writes_commit && hard_state.commit != self.hard_state.commit;
        let probes = std::mem::take(&mut self.must_probe);
        if last < self.unwritten_from && self.snapshot.is_none() && !has_new_vote && !writes_commit && !probes
        {
            return None;
        }
        self.last_token += 1;
        self.writes.push_back(Write { token: self.last_token, last, hard_state });
        let new_entries = entries.since(self.unwritten_from).cloned().collect();
        self.unwritten_from = last.next();
        let has_changed = std::mem::replace(&mut self.hard_state, hard_state) != hard_state;
        Some(Persist {
            token: self.last_token,
            snapshot: self.snapshot.take(),
            entries: new_entries,
            hard_state: (has_changed || probes).then_some(hard_state),
        })
    }

    /// Records that all writes up to `token` are durable.
    pub(super) fn persisted(&mut self, token: Token) {
        while let Some(write) = self.writes.pop_front_if(|write| write.token <= token) {
            self.durable = self.durable.max(write.last);
            self.durable_state = write.hard_state;
        }
    }
}
