//! Election timeouts without random numbers, and early campaigns after a start or a leader crash.
//!
//! An election takes two successive disk writes: the vote of the candidate, then that of a voter. No member knows how long the
//! disks of the others need, so no timer ends an election. Only a successful poll (a pre-vote) does, and three rules keep a poll
//! from succeeding while an election is in progress:
//!
//! - A member that is writing does not answer polls, nor poll again. So a poll fails while a needed vote is on its way to a disk.
//! - A candidate that has begun to poll again still counts the votes of its term.
//! - A member that has voted for another one ends its early campaigns, and polls only after an election timeout.
//!
//! Of the candidates of a term, only the one with the lowest ID continues its early campaigns. So it soon ends a split vote.
//! If a rival has won, and the voters have not heard of that yet, its poll can cost one more election.

use std::collections::{BTreeMap, BTreeSet};

use raft::StateRole;
use synod_types::{MemberId, Monotonic, Term};

use super::Raft;
use crate::Message;

/// The part of an election that the crate does not keep.
#[derive(Debug, Default)]
pub(super) struct Election {
    /// When to campaign after a start, or after the leader has probably crashed.
    campaign_at: Option<Monotonic>,
    /// Vote requests that a lease promise blocks: the latest one of each sender. Processing them late is safe,
    /// because any message can arrive late.
    deferred: BTreeMap<MemberId, (Monotonic, Message)>,
    candidacy: Option<Candidacy>,
}

/// The votes for this member in a term. It has neither led nor followed since it asked for them, so its log is unchanged.
#[derive(Debug)]
struct Candidacy {
    term: Term,
    voters: BTreeSet<MemberId>,
}

impl Election {
    pub(super) fn defer(&mut self, until: Monotonic, message: Message) {
        self.deferred.insert(message.from, (until, message));
    }

    /// Ends the early campaigns, because a leader is known, or another candidate goes first.
    pub(super) fn clear(&mut self) {
        self.campaign_at = None;
    }

    pub(super) fn deadline(&self) -> Option<Monotonic> {
        self.deferred.values().map(|(until, _)| *until).chain(self.campaign_at).min()
    }

    fn take_deferred(&mut self, now: Monotonic) -> Vec<Message> {
        let due: Vec<_> =
            self.deferred.iter().filter(|(_, (until, _))| *until <= now).map(|(from, _)| *from).collect();
        due.iter().filter_map(|from| self.deferred.remove(from)).map(|(_, message)| message).collect()
    }
}

impl Raft {
    /// The current leader, if this member knows it.
    pub(super) fn leader(&self) -> Option<MemberId> {
        Some(MemberId(self.node.raft.leader_id)).filter(|leader| leader.get() != 0)
    }

    /// Whether this member waits for its disk. Its polls and its answers to polls would wait, too, and arrive outdated.
    pub(super) fn is_writing(&self) -> bool {
        self.durable_term < self.term() || !self.pending.is_empty()
    }

    /// Follows the role in the crate.
    pub(super) fn track_candidacy(&mut self) {
        let term = self.term();
        self.election.candidacy.take_if(|candidacy| candidacy.term != term);
        match self.node.raft.state {
            StateRole::Candidate if self.election.candidacy.is_none() => {
                self.election.candidacy = Some(Candidacy { term, voters: [self.id()].into() });
            }
            StateRole::Candidate | StateRole::PreCandidate => {}
            StateRole::Follower | StateRole::Leader => self.election.candidacy = None,
        }
    }

    /// Ends the early campaigns if a member that asks for votes in this term has this member's vote, or is a rival with a lower ID.
    pub(super) fn yield_to(&mut self, candidate: MemberId) {
        if self.node.raft.vote == candidate.get()
            || self.election.candidacy.is_some() && candidate < self.id()
        {
            self.election.clear();
        }
    }

    /// Prepares the crate for a vote. It forgets its candidacy when it polls, so a new vote ends the poll instead.
    pub(super) fn resume_candidacy(&mut self, vote: &Message) {
        let Some(candidacy) = self.election.candidacy.as_mut().filter(|it| it.term == vote.term) else {
            return;
        };
        let raft = &mut self.node.raft;
        if candidacy.voters.insert(vote.from) && raft.state == StateRole::PreCandidate {
            raft.state = StateRole::Candidate;
            raft.mut_prs().reset_votes();
            for voter in &candidacy.voters {
                raft.mut_prs().record_vote(voter.get(), true);
            }
        }
    }

    /// The election timeout, one to two times [`Options::election_ticks`](super::Options::election_ticks). It is a
    /// hash of member ID and term, so members rarely have the same timeout, and it differs in the next term.
    pub(super) fn election_timeout_ticks(&self) -> usize {
        let spread = self.options.election_ticks.max(1) as u64;
        let seed = self.id().get().wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ self.term().get();
        let drawn = split_mix(seed).checked_rem(spread).unwrap_or(0);
        self.options.election_ticks + usize::try_from(drawn).unwrap_or(0)
    }

    /// Schedules a campaign after the lease promise to the crashed leader expires. The voters take turns. At a start,
    /// `crashed` is 0, because no leader has crashed.
    pub(super) fn plan_campaign(&mut self, crashed: MemberId) {
        let voters = self.membership().voters;
        let Some(turn) =
            voters.iter().filter(|voter| **voter != crashed).position(|voter| *voter == self.id())
        else {
            return;
        };
        let wait = self.options.campaign_stagger * u32::try_from(turn).unwrap_or(u32::MAX);
        let unblocked_at = self.promise.blocks(self.id(), self.now).unwrap_or(self.now);
        self.election.campaign_at = Some(unblocked_at + wait);
    }

    /// Campaigns if a campaign is due. If no leader is elected by the time that every voter had its turn, it
    /// campaigns again.
    pub(super) fn campaign_if_due(&mut self) {
        if self.election.campaign_at.is_none_or(|at| self.now < at) {
            return;
        }
        // The crate does not check whether a campaigning member is a voter, and panics if a non-voter wins.
        if !self.node.raft.promotable() {
            self.election.campaign_at = None;
            return;
        }
        if let Some(until) = self.promise.blocks(self.id(), self.now) {
            self.election.campaign_at = Some(until);
            return;
        }
        let voters = self.membership().voters.len().max(2);
        if self.pending.is_installing() {
            self.election.campaign_at = Some(self.now + self.options.tick);
            return;
        }
        let retry_after = self.options.campaign_stagger * u32::try_from(voters).unwrap_or(u32::MAX);
        self.election.campaign_at = Some(self.now + retry_after);
        if self.is_writing() {
            return;
        }
        // The crate rejects the campaign while a committed membership change is not applied. The next turn retries
        // it.
        let _ = self.node.campaign();
        self.after_call();
    }

    /// Processes the deferred vote requests that are no longer blocked.
    pub(super) fn deliver_deferred(&mut self) {
        for message in self.election.take_deferred(self.now) {
            // The message was validated when it arrived.
            let _ = self.deliver(message);
        }
    }
}

/// One step of the SplitMix64 generator.
const fn split_mix(seed: u64) -> u64 {
    let mut z = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}
