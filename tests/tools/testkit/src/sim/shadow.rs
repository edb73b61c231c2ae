//! Shadow copies of the logs of all members, reconstructed from their write requests: the complete log, and its durable
//! part.

use std::collections::VecDeque;

use synod_protocol::{Entry, HardState, Persist, Start, Token};
use synod_types::{LogIndex, Term};

/// A copy of a member's log.
#[derive(Clone, Debug, Default)]
pub(super) struct ShadowLog {
    /// The last entry covered by the snapshot.
    base: (LogIndex, Term),
    entries: VecDeque<Entry>,
}

impl ShadowLog {
    fn begin(start: &Start) -> Self {
        let base = (start.snapshot.index, start.snapshot.term);
        Self { base, entries: start.entries.iter().cloned().collect() }
    }

    /// The last entry covered by the snapshot.
    pub(super) const fn base(&self) -> (LogIndex, Term) {
        self.base
    }

    /// The last entry.
    pub(super) fn last(&self) -> (LogIndex, Term) {
        self.entries.back().map_or(self.base, |entry| (entry.index, entry.term))
    }

    /// An entry after the snapshot.
    pub(super) fn get(&self, index: LogIndex) -> Option<&Entry> {
        let place = index.get().checked_sub(self.base.0.get() + 1)?;
        self.entries.get(usize::try_from(place).ok()?)
    }

    /// The term of an entry; `None` if the entry does not exist or is only in the snapshot.
    pub(super) fn term(&self, index: LogIndex) -> Option<Term> {
        if index == self.base.0 { Some(self.base.1) } else { self.get(index).map(|entry| entry.term) }
    }

    /// Whether this entry exists, in the log or in the snapshot.
    pub(super) fn holds(&self, index: LogIndex, term: Term) -> bool {
        index < self.base.0 || self.term(index) == Some(term)
    }

    /// All entries after the snapshot.
    pub(super) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter()
    }

    fn write(&mut self, persist: &Persist) {
        if let Some(snapshot) = &persist.snapshot {
            if self.term(snapshot.index) == Some(snapshot.term) {
                self.entries.retain(|entry| entry.index > snapshot.index);
            } else {
                self.entries.clear();
            }
            self.base = (snapshot.index, snapshot.term);
        }
        for entry in &persist.entries {
            while self.entries.back().is_some_and(|last| last.index >= entry.index) {
                self.entries.pop_back();
            }
            self.entries.push_back(entry.clone());
        }
    }
}

/// The expected persistent state of one member.
#[derive(Clone, Debug, Default)]
pub(super) struct Shadow {
    /// The log, including entries that are not durable yet.
    pub(super) log: ShadowLog,
    /// The part of the log that was reported to the member as durable.
    pub(super) durable: ShadowLog,
    pub(super) hard_state: HardState,
    writing: VecDeque<Persist>,
}

impl Shadow {
    /// Resets the state to what the member read from its disk.
    pub(super) fn start(&mut self, start: &Start) {
        self.log = ShadowLog::begin(start);
        self.durable = self.log.clone();
        self.hard_state = start.hard_state;
        self.writing.clear();
    }

    /// Records a write request.
    pub(super) fn write(&mut self, persist: &Persist) {
        self.log.write(persist);
        self.writing.push_back(persist.clone());
    }

    /// Whether the member has durably recorded that this entry is committed.
    pub(super) fn knows_committed(&self, index: LogIndex) -> bool {
        self.hard_state.commit >= index || self.durable.base.0 >= index
    }

    /// Records that everything up to this write was reported as durable.
    pub(super) fn persisted(&mut self, token: Token) {
        while let Some(persist) = self.writing.pop_front_if(|persist| persist.token <= token) {
            self.durable.write(&persist);
            self.hard_state = persist.hard_state.unwrap_or(self.hard_state);
        }
    }
}
