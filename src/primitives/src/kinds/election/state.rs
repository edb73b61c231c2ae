//! The state of an election, held in memory while one command runs.

use std::collections::{BTreeMap, BTreeSet};

use synod_proto::election::v1::Term;
use synod_types::SessionId;

use crate::engine::context::{Context, Outcome, View};
use crate::records::keys::Record;

/// The queue position of the first candidate: the middle of the range, so that others can be placed before and after
/// it.
const MIDDLE: u64 = 1 << 63;

/// The leader or a waiting candidate. The tags are persisted: they and their meaning never change.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Candidate {
    #[prost(string, tag = "1")]
    pub(super) id: String,
    /// The session that entered the candidate. When it ends, the candidate is removed.
    #[prost(uint64, tag = "2")]
    pub(super) session: u64,
}

impl Candidate {
    pub(super) const fn session(&self) -> SessionId {
        SessionId(self.session)
    }
}

/// The tags are persisted: they and their meaning never change.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct Header {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(message, optional, tag = "2")]
    leader: Option<Candidate>,
}

pub(super) struct Election {
    /// The index of the running command.
    index: u64,
    /// The default value if there are no candidates.
    header: Header,
    /// The header as it was read.
    stored: Header,
    /// The waiting candidates, by position.
    queue: BTreeMap<u64, Candidate>,
    /// The positions that differ from the stored queue.
    changed: BTreeSet<u64>,
}

impl Election {
    pub(super) fn read(view: &View<'_>) -> Outcome<Self> {
        let header: Header = view.read(Record::Header, b"", "election")?.unwrap_or_default();
        let queue = view.numbered(Record::Queue, "candidate").collect::<Outcome<_>>()?;
        let index = view.environment.index.get();
        Ok(Self { index, stored: header.clone(), header, queue, changed: BTreeSet::new() })
    }

    pub(super) fn is_changed(&self) -> bool {
        self.header != self.stored || !self.changed.is_empty()
    }

    /// Stores the changes.
    pub(super) fn write(&self, context: &mut Context<'_>) -> Outcome<()> {
        for place in &self.changed {
            match self.queue.get(place) {
                Some(candidate) => context.write(Record::Queue, &place.to_be_bytes(), candidate)?,
                None => context.delete(Record::Queue, &place.to_be_bytes())?,
            }
        }
        if self.header == Header::default() {
            context.delete(Record::Header, b"")?;
        } else if self.header != self.stored {
            context.write(Record::Header, b"", &self.header)?;
        }
        Ok(())
    }

    /// Sets or clears a position of the queue, and returns its previous candidate.
    fn set(&mut self, place: u64, candidate: Option<Candidate>) -> Option<Candidate> {
        self.changed.insert(place);
        match candidate {
            Some(candidate) => self.queue.insert(place, candidate),
            None => self.queue.remove(&place),
        }
    }

    pub(super) fn term(&self) -> Term {
        Term {
            id: self.header.term,
            leader: self.header.leader.as_ref().map_or_else(String::new, |leader| leader.id.clone()),
            queue: self.queue.values().map(|candidate| candidate.id.clone()).collect(),
        }
    }

    /// The leader, then the waiting candidates in order.
    pub(super) fn candidates(&self) -> impl Iterator<Item = &Candidate> {
        self.header.leader.iter().chain(self.queue.values())
    }

    pub(super) fn find(&self, id: &str) -> Option<&Candidate> {
        self.candidates().find(|candidate| candidate.id == id)
    }

    pub(super) fn waiting(&self) -> u64 {
        self.queue.len() as u64
    }

    fn is_leader(&self, id: &str) -> bool {
        self.header.leader.as_ref().is_some_and(|leader| leader.id == id)
    }

    fn first(&self) -> Option<u64> {
        self.queue.first_key_value().map(|(first, _)| *first)
    }

    fn place_of(&self, id: &str) -> Option<u64> {
        let mut places = self.queue.iter();
        places.find(|(_, candidate)| candidate.id == id).map(|(place, _)| *place)
    }

    /// Adds a new candidate: as the leader if there is none, otherwise at the end of the queue.
    pub(super) fn enter(&mut self, candidate: Candidate) {
        if self.header.leader.is_none() {
            self.start_term(candidate);
            return;
        }
        let last = self.queue.last_key_value();
        let place = last.map_or(MIDDLE, |(place, _)| place.saturating_add(1));
        self.set(place, Some(candidate));
    }

    /// Makes a candidate the leader of a new term, and returns the previous leader.
    fn start_term(&mut self, candidate: Candidate) -> Option<Candidate> {
        self.header.term = self.index;
        self.header.leader.replace(candidate)
    }

    /// Removes candidates. If the leader is among them, the first remaining candidate of the queue becomes the leader.
    pub(super) fn remove(&mut self, ids: &BTreeSet<String>) {
        let removed = self.queue.iter().filter(|(_, candidate)| ids.contains(&candidate.id));
        for place in removed.map(|(place, _)| *place).collect::<Vec<_>>() {
            self.set(place, None);
        }
        if self.header.leader.as_ref().is_some_and(|leader| ids.contains(&leader.id)) {
            match self.first().and_then(|first| self.set(first, None)) {
                Some(next) => drop(self.start_term(next)),
                None => self.header = Header::default(),
            }
        }
    }

    /// Removes all candidates.
    pub(super) fn clear(&mut self) {
        self.changed.extend(self.queue.keys());
        self.queue.clear();
        self.header = Header::default();
    }

    /// Makes a waiting candidate the leader. The previous leader moves to the front of the queue.
    pub(super) fn anoint(&mut self, id: &str) {
        let Some(chosen) = self.place_of(id).and_then(|place| self.set(place, None)) else {
            return;
        };
        if let Some(before) = self.start_term(chosen) {
            let place = self.first().map_or(MIDDLE, |first| first.saturating_sub(1));
            self.set(place, Some(before));
        }
    }

    /// Moves a waiting candidate one place up. The first one in the queue swaps places with the leader.
    pub(super) fn promote(&mut self, id: &str) {
        let Some(place) = self.place_of(id) else {
            return;
        };
        match self.queue.range(..place).next_back().map(|(above, _)| *above) {
            Some(above) => self.swap(above, place),
            None => self.swap_with_leader(place),
        }
    }

    /// Moves a candidate one place down. The leader swaps places with the first one in the queue.
    pub(super) fn demote(&mut self, id: &str) {
        if self.is_leader(id) {
            if let Some(first) = self.first() {
                self.swap_with_leader(first);
            }
        } else if let Some(place) = self.place_of(id) {
            let below = self.queue.range(place..).nth(1).map(|(below, _)| *below);
            if let Some(below) = below {
                self.swap(place, below);
            }
        }
    }

    fn swap(&mut self, one: u64, other: u64) {
        let first = self.set(one, None);
        let second = self.set(other, first);
        self.set(one, second);
    }

    fn swap_with_leader(&mut self, place: u64) {
        if let Some(next) = self.set(place, None) {
            let before = self.start_term(next);
            self.set(place, before);
        }
    }
}
