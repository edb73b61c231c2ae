//! Election timeouts without random numbers, and early campaigns after a start or a leader crash.
//!
//! An election takes two successive disk writes: the vote of the candidate, then that of a voter. A new campaign would end
//! it. So a member does not campaign while it writes a new term, nor for twice that time afterward.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_types::{MemberId, Monotonic};

use super::Raft;
use crate::Message;

/// Maximum time that a member waits for the disks of other voters, in addition to its election timeout.
const VOTE_WAIT_MAX: Duration = Duration::from_secs(2);

/// Actions that wait until a lease promise expires, or for the disks.
#[derive(Debug, Default)]
pub(super) struct Election {
    /// When to campaign after a start, or after the leader has probably crashed.
    campaign_at: Option<Monotonic>,
    /// Vote requests that a lease promise blocks: the latest one of each sender. Processing them late is safe,
    /// because any message can arrive late.
    deferred: BTreeMap<MemberId, (Monotonic, Message)>,
    /// Since when the current term waits for the disk.
    writing_since: Option<Monotonic>,
    /// When the other voters have had the time to write their votes.
    votes_due: Monotonic,
}

impl Election {
    pub(super) fn defer(&mut self, until: Monotonic, message: Message) {
        self.deferred.insert(message.from, (until, message));
    }

    /// Cancels the campaign, because a leader is known.
    pub(super) fn clear(&mut self) {
        self.campaign_at = None;
    }

    /// Records whether the current term is durable. The duration of its write is the estimate for the other disks.
    pub(super) fn track_term(&mut self, now: Monotonic, is_durable: bool) {
        if !is_durable {
            self.writing_since.get_or_insert(now);
        } else if let Some(since) = self.writing_since.take() {
            self.votes_due = now + (now.since(since) * 2).min(VOTE_WAIT_MAX);
        }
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

    /// Whether an election probably waits for a disk, here or on another voter.
    pub(super) fn is_electing(&self) -> bool {
        let Election { writing_since, votes_due, .. } = self.election;
        self.leader().is_none() && (writing_since.is_some() || self.now < votes_due)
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
        if self.is_electing() {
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
