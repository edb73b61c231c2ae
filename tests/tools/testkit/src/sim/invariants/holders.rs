//! The events of locks and elections are consistent on their own: a lock has one writer or any number of readers, each
//! grant has a higher fencing token than all earlier ones, also after the lock was deleted, and the term of an election
//! increases with every new leader.

use std::collections::BTreeMap;

use synod_primitives::Change;
use synod_proto::lock::v1::Mode;
use synod_proto::lock::v1::event::{Event as LockEvent, Lost, Released};
use synod_proto::primitive::v1::event::Event;
use synod_proto::{election, lock};
use synod_types::PrimitiveId;

use super::{Check, Violation};

/// A grant: the session, and for each of its requests whether it reads.
#[derive(Debug)]
struct Grant {
    session: u64,
    requests: BTreeMap<String, bool>,
}

/// A lock according to its events.
#[derive(Debug, Default)]
struct Lock {
    last_fence: u64,
    grants: BTreeMap<u64, Grant>,
}

/// An election according to its events.
#[derive(Debug, Default)]
struct Election {
    last_term: u64,
    leader: String,
}

/// All locks and elections according to their events.
#[derive(Debug, Default)]
pub(in crate::sim) struct Holders {
    locks: BTreeMap<PrimitiveId, Lock>,
    elections: BTreeMap<PrimitiveId, Election>,
}

impl Holders {
    /// Checks the next change of the partition.
    pub(in crate::sim) fn check(&mut self, change: &Change) -> Check {
        let checked = match &change.event {
            Event::Lock(lock::v1::Event { request_id, event: Some(event) }) => {
                self.locks.entry(change.primitive).or_default().check(request_id, event)
            }
            Event::Election(election::v1::Event { term: Some(term) }) => {
                self.elections.entry(change.primitive).or_default().check(term)
            }
            _ => Ok(()),
        };
        checked.map_err(|what| Violation::new("holders", format!("{change:?}: {what}")))
    }
}

impl Election {
    fn check(&mut self, term: &election::v1::Term) -> Result<(), String> {
        let is_valid = if term.leader.is_empty() {
            term.id == 0 && term.queue.is_empty()
        } else {
            term.id > self.last_term || (term.id == self.last_term && term.leader == self.leader)
        };
        if !is_valid {
            return Err(format!("the election before was {self:?}"));
        }
        self.last_term = self.last_term.max(term.id);
        self.leader.clone_from(&term.leader);
        Ok(())
    }
}

impl Lock {
    fn check(&mut self, request_id: &str, event: &LockEvent) -> Result<(), String> {
        match event {
            LockEvent::Granted(granted) => {
                let (fence, session) = (granted.fence, granted.session_id);
                if !self.grants.contains_key(&fence) && fence <= self.last_fence {
                    return Err(format!("fencing token {} was issued before", self.last_fence));
                }
                self.last_fence = self.last_fence.max(fence);
                let new = || Grant { session, requests: BTreeMap::new() };
                let grant = self.grants.entry(fence).or_insert_with(new);
                grant.requests.insert(request_id.to_owned(), granted.mode() == Mode::Read);
                let is_shared = self.grants.len() > 1;
                let mut requests = self.grants.values().flat_map(|grant| grant.requests.values());
                if self.grants[&fence].session != session || (is_shared && requests.any(|reading| !reading)) {
                    return Err(format!("the lock has incompatible holders: {self:?}"));
                }
            }
            LockEvent::Released(Released { fence }) | LockEvent::Lost(Lost { fence, .. }) => {
                let grant = self.grants.get_mut(fence);
                if grant.is_none_or(|grant| grant.requests.remove(request_id).is_none()) {
                    return Err(format!("the request does not hold the lock: {self:?}"));
                }
                self.grants.retain(|_, grant| !grant.requests.is_empty());
            }
            _ => {}
        }
        Ok(())
    }
}
