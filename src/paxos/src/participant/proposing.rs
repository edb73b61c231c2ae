//! The proposer of a participant. Its callers take turns.

use std::io;
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use prost::Message as _;

use super::Shared;
use super::config::Members;
use super::entry::Entry;
use super::history::Epoch;
use crate::message::decode;
use crate::rpc::wire::{Call, Method};
use crate::{Error, Proposer, lock};

/// Maximum time for which a new member can take to respond.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Time for the first attempt to have an entry chosen. It doubles with each one.
const FIRST_ATTEMPT: Duration = Duration::from_secs(1);

/// A proposer, and the members that it reaches.
pub(super) struct Proposing {
    pub(super) proposer: Proposer,
    pub(super) epoch: Epoch,
}

/// A mutex whose callers have deadlines.
#[derive(Default)]
pub(super) struct Turns {
    /// `None` during a turn.
    idle: Mutex<Option<Proposing>>,
    returned: Condvar,
}

impl Turns {
    pub(super) fn put(&self, proposing: Proposing) {
        *lock(&self.idle) = Some(proposing);
        self.returned.notify_one();
    }

    fn take(&self, deadline: Instant) -> Option<Proposing> {
        let waited =
            self.returned.wait_timeout_while(lock(&self.idle), left(deadline), |idle| idle.is_none());
        waited.unwrap_or_else(PoisonError::into_inner).0.take()
    }
}

fn left(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(Instant::now())
}

impl Shared {
    /// Runs `work` with the proposer, which reaches the latest known members.
    fn in_turn<T>(
        &self,
        deadline: Instant,
        work: impl FnOnce(&mut Proposing) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut proposing = self.turns.take(deadline).ok_or(Error::Timeout)?;
        let epoch = self.learned.state().history.epoch.clone();
        let result = self.advance(&mut proposing, epoch).and_then(|()| work(&mut proposing));
        self.turns.put(proposing);
        result
    }

    fn advance(&self, proposing: &mut Proposing, epoch: Epoch) -> Result<(), Error> {
        if epoch.start.first_slot > proposing.epoch.start.first_slot {
            proposing.proposer.switch(self.cluster(&epoch)?);
            proposing.epoch = epoch;
        }
        Ok(())
    }

    /// Has an entry chosen, unless it has members that are outdated.
    pub(super) fn choose(&self, entry: &Entry, deadline: Instant) -> Result<(), Error> {
        let data = entry.encode_to_vec();
        self.in_turn(deadline, |proposing| {
            'proposal: loop {
                let Proposing { proposer, epoch } = &mut *proposing;
                let mut proposal = match &entry.members {
                    Some(members) if members.version <= epoch.members.version => return Ok(()),
                    Some(_) => proposer.reconfiguration(data.clone())?,
                    None => proposer.proposal(data.clone())?,
                };
                let mut patience = FIRST_ATTEMPT;
                let start = loop {
                    match proposer.append(&mut proposal, patience.min(left(deadline))) {
                        Err(Error::Reconfigured(start)) => break start,
                        Err(Error::Timeout) if !left(deadline).is_zero() => patience *= 2,
                        // The trimmed slot might have the entry, but a repetition has no effect.
                        Err(Error::Compacted { .. }) => continue 'proposal,
                        appended => return self.learned.record(appended?, &data),
                    }
                    // These members might be gone, and the copied entries name their successors.
                    let known = self.learned.state().history.epoch.start.clone();
                    if known.first_slot > epoch.start.first_slot {
                        break known;
                    }
                };
                self.learned.record(start.first_slot.saturating_sub(1), &start.description)?;
                let members = decode::<Entry>(&start.description)?.members.unwrap_or_default();
                self.advance(proposing, Epoch { start, members })?;
            }
        })
    }

    /// Appends a value, and returns the first slot that has it.
    pub(super) fn append(&self, entry: &Entry, deadline: Instant) -> Result<u64, Error> {
        if self.learned.state().history.slot_of(entry.id).is_none() {
            self.choose(entry, deadline)?;
        }
        self.learned.wait(deadline, |history| history.slot_of(entry.id))
    }

    pub(super) fn reconfigure(&self, members: &Members, deadline: Instant) -> Result<(), Error> {
        if self.learned.state().history.epoch.members.version < members.version {
            lock(&self.announced).clone_from(&members.list);
            self.check_majority(members, deadline)?;
            self.choose(&Entry { members: Some(members.clone()), ..Entry::default() }, deadline)?;
        }
        self.learned
            .wait(deadline, |history| (history.epoch.members.version >= members.version).then_some(()))
    }

    /// Only a majority of the new members could undo a reconfiguration, so a wrong address could end the log permanently.
    fn check_majority(&self, members: &Members, deadline: Instant) -> Result<(), Error> {
        let (mut missing, mut failures) = (members.list.len() / 2 + 1, Vec::new());
        for member in &members.list {
            let probe = Call::new(Method::Read, u64::MAX, Vec::new());
            match self
                .peer(member)
                .among(&members.list)
                .call(probe, deadline.min(Instant::now() + PROBE_TIMEOUT))
            {
                Ok(_) if missing == 1 => return Ok(()),
                Ok(_) => missing -= 1,
                Err(error) => failures.push(error.to_string()),
            }
        }
        let message =
            format!("no majority of the new members responds: start them first ({})", failures.join("; "));
        Err(io::Error::new(io::ErrorKind::NotConnected, message).into())
    }

    /// Learns a slot whose proposer or voters have failed, if it has a vote.
    pub(super) fn complete(&self, slot: u64, deadline: Instant) -> Result<(), Error> {
        let chosen = self.in_turn(deadline, |proposing| proposing.proposer.complete(slot, left(deadline)))?;
        chosen.map_or(Ok(()), |data| self.learned.record(slot, &data))
    }
}
