//! The proposer. It runs phase 1 once, and then only phase 2 until another proposer uses a higher ballot.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use crate::message::{Request, Response, Value, end, latest_value};
use crate::{Cluster, Error, Id, IdGenerator, Successor};

/// Maximum pause after a conflict with another proposer.
const BACKOFF_MS_MAX: u64 = 1_000;

/// Maximum time to find out whether a slot has a vote.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// A value to propose. However often it is passed to [`Proposer::append`], it is chosen at most once.
#[derive(Debug)]
pub struct Proposal {
    value: Value,
    /// The slot in which acceptors might have voted for it.
    slot: Option<u64>,
    /// The first slot of these acceptors.
    first_slot: u64,
}

/// The result of a single decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chosen {
    /// The chosen value.
    pub value: Vec<u8>,
    /// Whether it comes from the given proposal, and not from another one with possibly equal data.
    pub is_own: bool,
}

/// Has values chosen. Any number of proposers can run at the same time, but they delay each other.
pub struct Proposer {
    cluster: Cluster,
    ids: IdGenerator,
    /// The session and the sequence number of the last proposal.
    last_proposal: Option<(Id, u64)>,
    /// A ballot that has passed phase 1, and the slot from which it can carry any value.
    lead: Option<(Id, u64)>,
    /// The highest ballot that an acceptor has reported.
    highest: Id,
    /// All earlier slots are chosen.
    next: u64,
    /// Set when this proposer has learned that a reconfiguration is chosen.
    successor: Option<Successor>,
}

impl Proposer {
    /// Creates a proposer.
    pub fn new(cluster: Cluster, ids: IdGenerator) -> Self {
        let next = cluster.first_slot;
        Self { cluster, ids, last_proposal: None, lead: None, highest: Id::default(), next, successor: None }
    }

    /// Continues with other acceptors, after [`Error::Reconfigured`]. Repeat open proposals first: their outcome is known
    /// only to the old acceptors.
    pub fn switch(&mut self, mut cluster: Cluster) {
        if let Some(known) = self.successor.take().filter(|known| known.first_slot > cluster.first_slot) {
            // Otherwise the new acceptors would choose second values for the slots of the old ones.
            cluster = cluster.succeeding(&known);
        }
        (self.lead, self.next) = (None, cluster.first_slot);
        self.cluster = cluster;
    }

    /// Gives a value an identity. Sends nothing.
    ///
    /// # Errors
    /// [`Error::TooLarge`], or [`Error::Io`] if the ID generator fails.
    pub fn proposal(&mut self, data: impl Into<Vec<u8>>) -> Result<Proposal, Error> {
        let data = data.into();
        if data.len() > self.cluster.value_bytes_max() {
            return Err(Error::TooLarge(data.len()));
        }
        let (session, sequence) = match self.last_proposal {
            Some((session, sequence)) => (session, sequence + 1),
            None => (self.ids.next_above(Id::default())?, 0),
        };
        self.last_proposal = Some((session, sequence));
        let value = Value { session, sequence, data, is_reconfiguration: false };
        Ok(Proposal { value, slot: None, first_slot: 0 })
    }

    /// A proposal to continue the log with other acceptors. Pass it to [`Proposer::append`]. [`Successor`] has all steps.
    ///
    /// The description must differ from all earlier ones. If it is that of the current acceptors, the append changes nothing
    /// and returns the slot of their reconfiguration.
    ///
    /// # Errors
    /// As for [`Proposer::proposal`].
    pub fn reconfiguration(&mut self, description: impl Into<Vec<u8>>) -> Result<Proposal, Error> {
        let mut proposal = self.proposal(description)?;
        proposal.value.is_reconfiguration = true;
        Ok(proposal)
    }

    /// Makes a single decision: proposes a value for slot 0. All callers receive the same value.
    ///
    /// # Errors
    /// [`Error::Timeout`] or [`Error::Cancelled`] if the outcome is unknown. See [`Error`] for the others.
    pub fn decide(&mut self, proposal: &mut Proposal, timeout: Duration) -> Result<Chosen, Error> {
        let deadline = self.cluster.after(timeout);
        let value = self.settle(0, proposal, deadline)?;
        if let Some(successor) = Successor::of(0, &value).filter(|_| value != proposal.value) {
            return Err(Error::Reconfigured(successor));
        }
        Ok(Chosen { is_own: value == proposal.value, value: value.data })
    }

    /// Appends a value to the log, and returns its slot.
    ///
    /// # Errors
    /// [`Error::Timeout`] or [`Error::Cancelled`] if the outcome is unknown: repeat the call with the same proposal.
    /// [`Error::Compacted`] if its slot was trimmed before the outcome was known. See [`Error`] for the others.
    pub fn append(&mut self, proposal: &mut Proposal, timeout: Duration) -> Result<u64, Error> {
        if proposal.value.is_reconfiguration
            && self.cluster.description.as_ref() == Some(&proposal.value.data)
        {
            // Acceptors cannot succeed themselves, so another such entry would end the log permanently.
            return Ok(self.cluster.first_slot.saturating_sub(1));
        }
        let deadline = self.cluster.after(timeout);
        loop {
            let slot = proposal.slot.unwrap_or(self.next);
            match self.settle(slot, proposal, deadline) {
                Ok(value) if value == proposal.value => return Ok(slot),
                Ok(_) => proposal.slot = None,
                Err(Error::Compacted { first }) if proposal.slot.is_none() => self.next = first,
                Err(error) => return Err(error),
            }
        }
    }

    /// Makes one attempt to have a value chosen that already has a vote in the slot, and returns its data.
    pub(crate) fn complete(&mut self, slot: u64, timeout: Duration) -> Result<Option<Vec<u8>>, Error> {
        let (deadline, needed) = (self.cluster.after(timeout), self.cluster.quorums.election);
        // A read leaves the lead to its proposer. It names a slot without votes, because these can be large.
        let read = Request { slot: slot.saturating_add(1), ..Request::default() };
        let until = self.cluster.after(PROBE_TIMEOUT).min(deadline);
        let responses = self.cluster.ask(read, until, &|responses| responses.len() >= needed)?;
        if slot < self.cluster.first_slot || responses.len() < needed || end(&responses) <= slot {
            return Ok(None);
        }
        self.lead = None;
        self.highest = responses.iter().map(|response| response.state.promised).fold(self.highest, Id::max);
        let ballot = self.ids.next_above(self.highest)?;
        let promises = self.run_phase(ballot, slot, None, deadline)?.unwrap_or_default();
        let Some(value) = latest_value(&promises) else { return Ok(None) };
        Ok(self.run_phase(ballot, slot, Some(value.clone()), deadline)?.map(|_| value.data.clone()))
    }

    /// Tries until a value is chosen for the slot, and returns it.
    fn settle(&mut self, slot: u64, proposal: &mut Proposal, deadline: Duration) -> Result<Value, Error> {
        if proposal.first_slot > self.cluster.first_slot {
            // Later acceptors might have voted for it, in a slot that these must never use.
            return Err(Error::OtherQuorums);
        }
        if let Some(successor) = self.successor.as_ref().filter(|successor| slot >= successor.first_slot) {
            return Err(Error::Reconfigured(successor.clone()));
        }
        let mut backoff_ms = 2;
        loop {
            // Only success restores the lead. So a ballot never carries two values in one slot.
            let lead = self.lead.take().filter(|(_, free_from)| slot >= *free_from);
            let (ballot, prepared) = match lead {
                Some((ballot, _)) => (ballot, Some(Vec::new())),
                None => {
                    let ballot = self.ids.next_above(self.highest)?;
                    (ballot, self.run_phase(ballot, slot, None, deadline)?)
                }
            };
            if let Some(promises) = prepared {
                let value = latest_value(&promises).unwrap_or(&proposal.value).clone();
                if value == proposal.value {
                    (proposal.slot, proposal.first_slot) = (Some(slot), self.cluster.first_slot);
                }
                if self.run_phase(ballot, slot, Some(value.clone()), deadline)?.is_some() {
                    let (next, end) = (slot.saturating_add(1), end(&promises));
                    self.lead = Some((ballot, next.max(end)));
                    self.next = self.next.max(next).max(end.saturating_sub(1));
                    self.successor = self.successor.take().or_else(|| Successor::of(slot, &value));
                    return Ok(value);
                }
            }
            backoff_ms = BACKOFF_MS_MAX.min(2 * backoff_ms);
            let random = BuildHasherDefault::<DefaultHasher>::new().hash_one(ballot);
            self.cluster.pause(Duration::from_millis(1 + random % backoff_ms), deadline)?;
        }
    }

    /// Runs phase 1, or phase 2 if there is a value. Returns the responses if a quorum has granted the request.
    fn run_phase(
        &mut self,
        ballot: Id,
        slot: u64,
        value: Option<Value>,
        deadline: Duration,
    ) -> Result<Option<Vec<Response>>, Error> {
        let needed = if value.is_some() { self.cluster.quorums.write } else { self.cluster.quorums.election };
        let all_grant =
            |responses: &[Response]| responses.iter().all(|response| response.state.promised == ballot);
        let request = Request { slot, ballot: Some(ballot), value, ..Request::default() };
        let responses = self
            .cluster
            .ask(request, deadline, &|responses| responses.len() >= needed || !all_grant(responses))?;
        self.highest = responses.iter().map(|response| response.state.promised).fold(self.highest, Id::max);
        Ok((responses.len() >= needed && all_grant(&responses)).then_some(responses))
    }
}
