//! Multi-Paxos with flexible quorums (Howard, Malkhi and Spiegelman, 2016). With five voters and an accept quorum of 2, a
//! write needs two of them, and a leader change needs four. [`Quorums`](synod_types::Quorums) has the sizes.
//!
//! - **Phase 1** runs once per leader, for the whole log. A ballot is a term, and the promise for a ballot is a vote. Voters
//!   do not send their accepted values to the candidate. As in Raft, they reject a candidate whose log is behind theirs.
//!   So messages stay small, and an entry keeps its term, by which callers recognize their writes.
//! - **Phase 2**: an entry of the leader's term is committed, with all earlier ones, when an accept quorum has it on disk.
//! - **Reads** need a lease or a heartbeat round of an accept quorum. Every election needs one of its members. A follower
//!   delays its vote until its lease promise has expired, and a leader steps down before it votes.
//! - **A leader without an accept quorum** steps down, so that clients look for another one. If the quorum responds again and
//!   too few voters elect a new leader, it continues in the same term, which needs no election quorum.
//! - **Membership changes** need quorums of both the old and the new voters; see the `voters` module.
//! - **The accept quorum** is part of the [`Membership`], so every member has it from the bootstrap or from a snapshot. It never
//!   changes. Members with different values ignore each other, and at most one side has enough voters for an election.

mod election;
#[cfg(test)]
mod quorum_model;
#[cfg(test)]
mod tests;
mod transfer;
mod voters;

use std::time::Duration;

use bytes::Bytes;
use synod_types::{LogIndex, MemberId, Monotonic, Term};

use self::election::Election;
use self::transfer::Transfer;
use crate::membership::Swap;
use crate::raft::change::proven_commit;
use crate::replication::{Primary, Replication};
use crate::{
    Change, Entry, EntryKind, Leadership, Membership, Message, MessageKind, Options, Output, Protocol,
    ProtocolKind, Rejected, SnapshotMetadata, Start, Status, Token,
};

/// A member of a Paxos group.
pub struct Paxos {
    core: Replication,
    /// The sets of voters whose quorums count: one, or two during a membership change.
    voters: Vec<Vec<MemberId>>,
    election: Election,
    /// The number of terms that this member has entered since it last knew a leader.
    leaderless_terms: u32,
    transfer: Option<Transfer>,
    /// The state with which this member led in the current term, if it has stepped down because it was isolated.
    suspended: Option<Primary>,
    /// The end of the log when this member last resumed leading.
    resumed_after: LogIndex,
}

impl Paxos {
    /// Starts a member. The accept quorum is that of the membership in the snapshot.
    ///
    /// # Errors
    /// [`Rejected::Fatal`] if the persisted data is inconsistent.
    pub fn new(now: Monotonic, id: MemberId, options: Options, start: Start) -> Result<Self, Rejected> {
        let proven = proven_commit(&start.entries);
        let mut core = Replication::new(ProtocolKind::Paxos, now, id, options, start)?;
        core.commit = core.commit.max(proven);
        let mut paxos = Self {
            core,
            voters: Vec::new(),
            election: Election::default(),
            leaderless_terms: 0,
            transfer: None,
            suspended: None,
            resumed_after: LogIndex(0),
        };
        paxos.update_voters();
        paxos.lose_leader();
        Ok(paxos)
    }

    fn enter_term(&mut self, term: Term) {
        self.core.enter_term(term);
        self.leaderless_terms = self.leaderless_terms.saturating_add(1);
        self.election = Election::default();
        self.suspended = None;
        self.lose_leader();
    }

    /// Whether this member leads, but has not heard from an accept quorum for an election timeout.
    fn is_isolated(&self) -> bool {
        let mut quorums = self.core.primary.iter().flat_map(|primary| &primary.quorums);
        quorums.any(|quorum| !quorum.is_reached(&|voter| self.core.is_active(voter)))
    }
}

impl Protocol for Paxos {
    fn step(&mut self, now: Monotonic, message: Message) -> Result<(), Rejected> {
        self.core.advance_time(now);
        let kind = self.core.admit(&message, self.is_voter(message.from))?;
        if message.term < self.core.term {
            if !kind.is_response() {
                self.refuse(message.from);
            }
            return Ok(());
        }
        if message.term > self.core.term {
            self.enter_term(message.term);
        }
        if kind.is_from_leader() {
            self.election.leader_is_alive();
            self.leaderless_terms = 0;
        }
        match kind {
            MessageKind::Poll | MessageKind::VoteRequest => self.answer_candidate(kind, &message),
            MessageKind::PollResponse => self.count_response(MessageKind::Poll, &message),
            MessageKind::VoteResponse => self.count_response(MessageKind::VoteRequest, &message),
            MessageKind::Transfer => self.campaign(MessageKind::Poll, true),
            _ => self.core.step(kind, message)?,
        }
        self.update_voters();
        Ok(())
    }

    fn propose(&mut self, data: Bytes) -> Result<LogIndex, Rejected> {
        if self.transfer.is_some() {
            return Err(Rejected::Busy);
        }
        self.core.propose_entry(EntryKind::Normal, data)
    }

    fn tick(&mut self, now: Monotonic) {
        if self.core.tick(now) {
            self.transfer = self.transfer.and_then(Transfer::tick);
            if self.is_isolated() {
                self.suspended = self.core.primary.take();
                self.lose_leader();
            }
        }
        if self.core.primary.is_none() {
            self.campaign_if_due();
        }
    }

    fn deadline(&self) -> Monotonic {
        self.core.deadline(self.election_due())
    }

    fn change(&mut self, change: &Change) -> Result<LogIndex, Rejected> {
        if self.transfer.is_some() {
            return Err(Rejected::Busy);
        }
        self.core.check_change(change)?;
        let index = self.core.propose_change(change)?;
        self.update_voters();
        Ok(index)
    }

    fn swap(&mut self, swap: Swap) -> Result<LogIndex, Rejected> {
        if self.transfer.is_some() {
            return Err(Rejected::Busy);
        }
        let index = self.core.propose_swap(swap)?;
        self.update_voters();
        Ok(index)
    }

    fn current_swap(&self) -> Option<Swap> {
        let Membership { voters, learners, .. } = &self.core.membership;
        Swap::between(voters, self.voters.last()?).filter(|swap| learners.contains(&swap.learner))
    }

    fn suspect(&mut self, now: Monotonic, member: MemberId) {
        self.core.advance_time(now);
        if self.core.primary.is_none() && self.core.leader == Some(member) {
            self.lose_leader();
        }
    }

    fn transfer(&mut self, to: MemberId) -> Result<(), Rejected> {
        self.start_transfer(to)
    }

    fn output(&mut self, now: Monotonic) -> Output {
        self.core.advance_time(now);
        self.update_voters();
        self.continue_election();
        self.continue_transfer();
        self.core.output()
    }

    fn leadership(&self) -> Leadership {
        self.core.leadership(self.core.leader.is_none() && self.election.campaign.is_some())
    }

    fn status(&self) -> Status {
        Status { has_pending_change: self.core.is_changing_members(), ..self.core.status(self.leadership()) }
    }

    fn persisted(&mut self, now: Monotonic, token: Token) {
        self.core.persisted(now, token);
    }

    fn applied(&mut self, index: LogIndex) {
        self.core.applied(index);
    }

    fn read(&mut self, now: Monotonic, context: u64) -> Result<(), Rejected> {
        self.core.read(now, context)
    }

    fn apply_membership(&mut self, entry: &Entry) -> Result<(Membership, Bytes), Rejected> {
        self.core.apply_membership(entry)
    }

    fn snapshot_sent(&mut self, to: MemberId, success: bool) {
        self.core.snapshot_sent(to, success);
    }

    fn snapshot_saved(&mut self, snapshot: SnapshotMetadata, keep_from: LogIndex) {
        self.core.snapshot_saved(snapshot, keep_from);
    }

    fn compact(&mut self, keep_from: LogIndex, bytes_max: u64) {
        self.core.compact(keep_from, bytes_max);
    }

    fn min_election_timeout(&self) -> Duration {
        self.core.options.election_timeout()
    }

    fn commit(&self) -> LogIndex {
        self.core.commit
    }

    fn known_commit(&self) -> LogIndex {
        self.core.known_commit()
    }

    fn lease_until(&self) -> Option<Monotonic> {
        self.core.lease_until()
    }

    /// The entries from before a resumption have the current term, so the caller cannot tell when it has applied all of them.
    fn is_settled_leader(&self) -> bool {
        self.core.is_settled_leader() && self.core.applied >= self.resumed_after
    }
}
