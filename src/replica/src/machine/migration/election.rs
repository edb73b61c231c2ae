//! Elections by the rules of `cd5f0c6`. The term grows by 1 with each new leader, and outlives a deletion.

use std::collections::BTreeMap;
use std::slice;

use synod_storage::state::Fault;

use super::messages::{Candidate, ElectionHeader, Operation};
use super::records::{HEADER, QUEUE, Records, Stop, require};

/// The place of the first candidate in an empty queue.
const MIDDLE: u64 = 1 << 63;

/// An election during one command.
pub(super) struct Election<'a> {
    records: Records<'a>,
    header: ElectionHeader,
    /// The waiting candidates by place, as they are stored.
    queue: BTreeMap<u64, Candidate>,
}

impl<'a> Election<'a> {
    pub(super) fn open(records: Records<'a>) -> Result<Self, Fault> {
        let queue = records.numbered(QUEUE).collect::<Result<_, _>>()?;
        Ok(Self { header: records.read(HEADER, b"")?.unwrap_or_default(), queue, records })
    }

    pub(super) fn execute(mut self, operation: Operation) -> Result<(), Stop> {
        match operation {
            Operation::ElectionEnter(it) => self.enter(it.name),
            Operation::ElectionWithdraw(it) => {
                require(self.session_of(&it.name) == Some(self.records.session()))?;
                Ok(self.remove(slice::from_ref(&it.name))?)
            }
            Operation::ElectionEvict(it) => Ok(self.remove(slice::from_ref(&it.name))?),
            Operation::ElectionAnoint(it) => {
                let chosen = self.replace(self.place_of(&it.name)?, None)?;
                let previous = self.lead(chosen)?;
                let head = self.first().map_or(MIDDLE, |first| first.saturating_sub(1));
                Ok(self.replace(head, previous).map(drop)?)
            }
            Operation::ElectionPromote(it) => {
                let place = self.place_of(&it.name)?;
                Ok(self.swap(self.queue.range(..place).next_back().map(|(above, _)| *above), place)?)
            }
            Operation::ElectionDemote(it) if self.leads(&it.name) => {
                Ok(self.swap(None, self.first().ok_or(Stop::Rejected)?)?)
            }
            Operation::ElectionDemote(it) => {
                let place = self.place_of(&it.name)?;
                let (below, _) = self.queue.range(place..).nth(1).ok_or(Stop::Rejected)?;
                Ok(self.swap(Some(place), *below)?)
            }
            _ => Err(Stop::Rejected),
        }
    }

    pub(super) fn session_ended(mut self, ids: &[String]) -> Result<(), Fault> {
        self.remove(ids)
    }

    pub(super) fn delete(mut self) -> Result<(), Fault> {
        self.remove(&self.candidates().map(|candidate| candidate.id.clone()).collect::<Vec<_>>())
    }

    fn enter(&mut self, id: String) -> Result<(), Stop> {
        let session = self.records.session();
        require((1..=255).contains(&id.len()) && session != 0 && self.session_of(&id).is_none())?;
        require((self.queue.len() as u64) < self.records.environment.limits.waiters)?;
        self.records.own(session, &id)?;
        let candidate = Some(Candidate { id, session });
        if self.header.leader.is_none() {
            self.lead(candidate)?;
        } else {
            let place = self.queue.last_key_value().map_or(MIDDLE, |(last, _)| last.saturating_add(1));
            self.replace(place, candidate)?;
        }
        Ok(())
    }

    /// Removes candidates. If the leader is among them, the first remaining candidate takes over.
    fn remove(&mut self, ids: &[String]) -> Result<(), Fault> {
        for id in ids {
            let Some(session) = self.session_of(id) else { continue };
            self.records.disown(session, id)?;
            if let Ok(place) = self.place_of(id) {
                self.replace(place, None)?;
            }
        }
        if ids.iter().any(|id| self.leads(id)) {
            let next = self.first().map(|first| self.replace(first, None)).transpose()?;
            self.lead(next.flatten())?;
        }
        Ok(())
    }

    /// Exchanges two candidates. `None` stands for the leader.
    fn swap(&mut self, upper: Option<u64>, lower: u64) -> Result<(), Fault> {
        let rising = self.replace(lower, None)?;
        let falling = match upper {
            Some(upper) => self.replace(upper, rising)?,
            None => self.lead(rising)?,
        };
        self.replace(lower, falling).map(drop)
    }

    /// Replaces the leader, and returns the previous one.
    fn lead(&mut self, leader: Option<Candidate>) -> Result<Option<Candidate>, Fault> {
        self.header.term = self.header.term.saturating_add(u64::from(leader.is_some()));
        let previous = std::mem::replace(&mut self.header.leader, leader);
        self.records.write(HEADER, b"", &self.header)?;
        Ok(previous)
    }

    /// Replaces the candidate at a place of the queue, and returns the previous one.
    fn replace(&mut self, place: u64, candidate: Option<Candidate>) -> Result<Option<Candidate>, Fault> {
        let Some(candidate) = candidate else {
            self.records.delete(QUEUE, &place.to_be_bytes())?;
            return Ok(self.queue.remove(&place));
        };
        self.records.write(QUEUE, &place.to_be_bytes(), &candidate)?;
        Ok(self.queue.insert(place, candidate))
    }

    fn candidates(&self) -> impl Iterator<Item = &Candidate> {
        self.header.leader.iter().chain(self.queue.values())
    }

    fn session_of(&self, id: &str) -> Option<u64> {
        self.candidates().find(|candidate| candidate.id == id).map(|candidate| candidate.session)
    }

    fn leads(&self, id: &str) -> bool {
        self.header.leader.as_ref().is_some_and(|leader| leader.id == id)
    }

    fn first(&self) -> Option<u64> {
        self.queue.keys().next().copied()
    }

    /// The place of a waiting candidate. Rejects the command if there is none.
    fn place_of(&self, id: &str) -> Result<u64, Stop> {
        let found = self.queue.iter().find(|(_, candidate)| candidate.id == id);
        found.map(|(place, _)| *place).ok_or(Stop::Rejected)
    }
}
