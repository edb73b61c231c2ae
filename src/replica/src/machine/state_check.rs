//! Comparison of the states of the members, as a defense against memory errors and bugs.
//!
//! Members with equal logs must have equal states. At regular intervals, the leader asks the others in its heartbeats for
//! the hash of their state after one log entry. If a majority of the voters has the same hash, the following heartbeats
//! contain it, and every replica with another one stops. Without such a majority, it is unknown which state is
//! right: the leader reports the difference, and all continue.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use synod_protocol::{Leadership, Message, MessageKind, Role, StateCheck};
use synod_storage::state::StateHash;
use synod_types::{Error, ErrorCode, LogIndex, MemberId, Monotonic, Term};

use super::Machine;

/// Number of log entries whose state hash is kept. A member that lags further behind is compared in a later round.
const ENTRIES_KEPT: usize = 1_024;

/// What a replica knows about its own state and those of the others.
#[derive(Debug, Default)]
pub(crate) struct StateChecks {
    /// The hash of the own state after each of the latest entries.
    own: VecDeque<(LogIndex, StateHash)>,
    /// The entry for which the leader asks.
    asked: LogIndex,
    /// The round of this leader.
    round: Round,
    next_round: Monotonic,
    /// The difference that the previous round found.
    difference: Option<Error>,
}

/// The answers for one log entry.
#[derive(Debug, Default)]
struct Round {
    entry: LogIndex,
    hashes: BTreeMap<MemberId, StateHash>,
}

impl Round {
    /// The hash that more than half of the voters have.
    fn majority(&self, voters: &[MemberId]) -> Option<StateHash> {
        let of_voters =
            || self.hashes.iter().filter(|(member, _)| voters.contains(member)).map(|(_, hash)| *hash);
        of_voters().find(|hash| of_voters().filter(|other| other == hash).count() > voters.len() / 2)
    }

    fn difference(&self) -> Option<Error> {
        let mut members = self.hashes.iter();
        let (first, hash) = members.next()?;
        let (other, _) = members.find(|(_, other)| *other != hash)?;
        let message =
            format!("members {first} and {other} have different states after log entry {}", self.entry);
        Some(Error::new(ErrorCode::Corrupt, message))
    }
}

/// What a heartbeat or its response says about the state of a member.
#[derive(Debug)]
pub(crate) struct StateReport {
    from: MemberId,
    term: Term,
    /// Whether it comes with the question of a leader.
    asks: bool,
    check: StateCheck,
}

impl StateReport {
    pub(crate) fn of(message: &Message) -> Option<Self> {
        let asks = message.has_kind(MessageKind::Heartbeat);
        let answers = message.has_kind(MessageKind::HeartbeatResponse);
        let check = message.state_check.filter(|_| asks || answers)?;
        Some(Self { from: message.from, term: message.term, asks, check })
    }
}

impl StateChecks {
    /// The checks of a replica that starts with the state after this entry.
    pub(crate) fn new(entry: LogIndex, hash: StateHash) -> Self {
        Self { own: VecDeque::from([(entry, hash)]), ..Self::default() }
    }

    /// Records the hash of the state after an entry.
    pub(crate) fn applied(&mut self, entry: LogIndex, hash: StateHash) {
        if self.own.len() >= ENTRIES_KEPT {
            self.own.pop_front();
        }
        self.own.push_back((entry, hash));
    }

    fn own(&self, entry: LogIndex) -> Option<StateHash> {
        let position = self.own.binary_search_by_key(&entry, |(entry, _)| *entry).ok()?;
        self.own.get(position).map(|(_, hash)| *hash)
    }

    /// A difference between two members that no majority has decided.
    pub(crate) fn difference(&self) -> Option<Error> {
        self.round.difference().or_else(|| self.difference.clone())
    }

    /// Forgets the rounds of a replica that does not lead.
    pub(crate) fn stop_rounds(&mut self) {
        (self.round, self.difference) = (Round::default(), None);
    }

    /// Starts a round of a leader, if one is due.
    pub(crate) fn start_round_if_due(
        &mut self,
        now: Monotonic,
        interval: Duration,
        member: MemberId,
        machine: &Machine,
    ) {
        if now < self.next_round {
            return;
        }
        self.next_round = now + interval;
        let entry = machine.applied().log_index;
        let hashes = BTreeMap::from([(member, machine.state_hash())]);
        let previous = std::mem::replace(&mut self.round, Round { entry, hashes });
        self.difference = previous.difference();
    }

    /// Adds the question of a leader, or the answer of another member, to a message.
    pub(crate) fn add_to(&self, message: &mut Message, leads: bool, machine: &Machine) {
        let (entry, hash) = if message.has_kind(MessageKind::Heartbeat) && leads {
            let round = &self.round;
            (round.entry, round.majority(&machine.members().membership().voters))
        } else if message.has_kind(MessageKind::HeartbeatResponse) {
            (self.asked, self.own(self.asked))
        } else {
            return;
        };
        message.state_check = Some(StateCheck { entry, hash: hash.map(StateHash::as_u128) });
    }

    /// Processes the question of the current leader, or the answer of another member in the current term.
    ///
    /// # Errors
    /// If a majority has another state than this replica, which must then stop.
    pub(crate) fn compare(
        &mut self,
        report: &StateReport,
        leadership: Leadership,
        machine: &Machine,
    ) -> Result<(), Error> {
        let StateReport { from, term, asks, check: StateCheck { entry, hash } } = *report;
        let hash = hash.map(StateHash::from_u128);
        if term != leadership.term {
            return Ok(());
        }
        let leads = leadership.role == Role::Leader;
        if asks && !leads && leadership.leader == Some(from) {
            self.asked = entry;
            return self.check_own_state(entry, hash);
        }
        if let Some(hash) = hash
            && !asks
            && leads
            && entry == self.round.entry
        {
            self.round.hashes.insert(from, hash);
            let majority = self.round.majority(&machine.members().membership().voters);
            return self.check_own_state(entry, majority);
        }
        Ok(())
    }

    fn check_own_state(&self, entry: LogIndex, majority: Option<StateHash>) -> Result<(), Error> {
        match (self.own(entry), majority) {
            (Some(own), Some(majority)) if own != majority => {
                let message = format!(
                    "the state of this replica after log entry {entry} differs from that of a majority of the replicas"
                );
                Err(Error::new(ErrorCode::Corrupt, message))
            }
            _ => Ok(()),
        }
    }
}
