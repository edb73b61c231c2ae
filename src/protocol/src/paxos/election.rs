//! Phase 1: a candidate obtains the votes of an election quorum for its term.
//!
//! A candidate first polls the voters, which changes nothing. It starts a term only if an election quorum would vote for it.
//! So members that cannot elect a leader never depose one that still has its accept quorum.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_types::{MemberId, Monotonic, Term};

use super::Paxos;
use crate::{Message, MessageKind};

/// The context of the requests of a candidate that the leader has chosen as its successor.
const SUCCESSOR: &[u8] = b"successor";

/// How often the election timeout doubles while terms end without a leader. A needed voter might have a slow disk.
const DOUBLINGS_MAX: u32 = 3;

/// The part of this member in the election of the current term.
#[derive(Debug, Default)]
pub(super) struct Election {
    pub(super) campaign: Option<Campaign>,
    /// When to start a campaign, or to repeat its requests.
    campaign_at: Option<Monotonic>,
    /// A vote that was not sent yet, and whether it is for a successor.
    owed_vote: Option<(MemberId, bool)>,
}

/// An attempt to become the leader.
#[derive(Debug)]
pub(super) struct Campaign {
    /// [`MessageKind::Poll`], then [`MessageKind::VoteRequest`].
    request: MessageKind,
    /// Whether the leader has given up its lease for this member.
    is_successor: bool,
    must_ask: bool,
    supporters: BTreeSet<MemberId>,
    /// The members that have responded in this term, as supporters or not.
    respondents: BTreeSet<MemberId>,
}

impl Election {
    /// Abandons the election, except for a campaign that the leader has requested.
    pub(super) fn leader_is_alive(&mut self) {
        let is_requested =
            |campaign: &Campaign| campaign.is_successor && campaign.request == MessageKind::Poll;
        *self = Self { campaign: self.campaign.take().filter(is_requested), ..Self::default() };
    }
}

impl Paxos {
    /// Continues without a leader, and schedules a campaign. The voters take turns.
    pub(super) fn lose_leader(&mut self) {
        let lost = self.core.leader.take();
        (self.core.primary, self.transfer) = (None, None);
        self.core.backup.silent_ticks = 0;
        let free_at = self.core.promise.blocks(self.core.id, self.core.now).unwrap_or(self.core.now);
        self.election.campaign = None;
        self.election.campaign_at = Some(free_at + self.core.options.campaign_stagger * self.turn(lost));
    }

    /// The number of voters that campaign before this one.
    fn turn(&self, lost: Option<MemberId>) -> u32 {
        let earlier =
            self.all_voters().into_iter().filter(|voter| *voter < self.core.id && Some(*voter) != lost);
        u32::try_from(earlier.count()).unwrap_or(u32::MAX)
    }

    /// When the election continues, apart from ticks.
    pub(super) fn election_due(&self) -> Option<Monotonic> {
        let owed = self.election.owed_vote;
        let vote_at = owed.and_then(|(candidate, _)| self.core.promise.blocks(candidate, self.core.now));
        vote_at.into_iter().chain(self.election.campaign_at).min()
    }

    /// Gives up on a silent leader or an election without a result, and campaigns when it is the turn of this member.
    pub(super) fn campaign_if_due(&mut self) {
        if !self.core.is_term_durable() {
            // A slow disk must not end the election that waits for it.
            self.core.backup.silent_ticks = 0;
        }
        let is_candidate = self.is_requesting(MessageKind::VoteRequest);
        let waits = is_candidate || self.election.campaign_at.is_none();
        let doublings = self.leaderless_terms.saturating_sub(1).min(DOUBLINGS_MAX);
        if waits && (self.core.backup.silent_ticks >> doublings) >= self.core.options.election_ticks {
            self.lose_leader();
        }
        if self.election.campaign_at.is_none_or(|at| self.core.now < at) {
            return;
        }
        if self.resume() {
            return;
        }
        match &mut self.election.campaign {
            Some(campaign) if is_candidate => campaign.must_ask = true,
            _ => self.campaign(MessageKind::Poll, false),
        }
        self.plan_retry();
    }

    /// Leads again in the current term, if an accept quorum has responded to a poll that found too few supporters. Returns whether
    /// it does. This is as safe as if it had never stepped down: only this member can have changed the log in its term.
    fn resume(&mut self) -> bool {
        let quorums = self.write_quorums();
        let has_quorums = self.election.campaign.as_ref().is_some_and(|poll| {
            let responds = |voter| voter == self.core.id || poll.respondents.contains(&voter);
            quorums.iter().all(|quorum| quorum.is_reached(&responds))
        });
        let Some(earlier) = self.suspended.take_if(|_| has_quorums) else { return false };
        self.election = Election::default();
        self.resumed_after = self.core.entries.last().0;
        self.core.resume(earlier, quorums);
        true
    }

    /// Schedules the next requests after all voters had their turn.
    fn plan_retry(&mut self) {
        let (options, voters) =
            (&self.core.options, u32::try_from(self.all_voters().len()).unwrap_or(u32::MAX));
        self.election.campaign_at =
            Some(self.core.now + (options.campaign_stagger * voters).max(options.tick));
    }

    fn is_requesting(&self, request: MessageKind) -> bool {
        self.election.campaign.as_ref().is_some_and(|campaign| campaign.request == request)
    }

    /// Starts one of the two steps of a campaign.
    pub(super) fn campaign(&mut self, request: MessageKind, is_successor: bool) {
        let (supporters, respondents) = ([self.core.id].into(), BTreeSet::new());
        self.election.campaign =
            Some(Campaign { request, is_successor, must_ask: true, supporters, respondents });
    }

    /// Sends what the disk and the lease promise permit, and advances a campaign that has enough supporters.
    pub(super) fn continue_election(&mut self) {
        // A restart must neither forget a vote, nor shorten the log for which a candidate receives votes.
        if !self.core.is_term_durable() {
            return;
        }
        if let Some((candidate, is_successor)) = self.election.owed_vote
            && (is_successor || self.core.promise.blocks(candidate, self.core.now).is_none())
        {
            self.election.owed_vote = None;
            self.core.send(self.election_message(candidate, MessageKind::VoteResponse));
        }
        let Some(mut campaign) = self.election.campaign.take().filter(|_| self.is_voter(self.core.id)) else {
            return;
        };
        if !self.can_elect(&|voter| campaign.supporters.contains(&voter)) {
            if std::mem::take(&mut campaign.must_ask) {
                self.ask(&campaign);
            }
            self.election.campaign = Some(campaign);
        } else if campaign.request == MessageKind::Poll {
            self.start_term(campaign.is_successor);
        } else {
            self.election = Election::default();
            self.leaderless_terms = 0;
            self.core.lead(self.write_quorums());
        }
    }

    fn ask(&mut self, campaign: &Campaign) {
        let context = if campaign.is_successor { Bytes::from_static(SUCCESSOR) } else { Bytes::new() };
        for &to in self.all_voters().difference(&campaign.supporters) {
            self.core
                .send(Message { context: context.clone(), ..self.election_message(to, campaign.request) });
        }
    }

    /// Simultaneous candidates choose different terms, so that they do not split the votes. A successor must take the very
    /// next term: its voters ignore their lease promises, and a leader of a term in between could rely on these.
    fn start_term(&mut self, is_successor: bool) {
        let skipped = if is_successor { 0 } else { u64::from(self.turn(None)) };
        self.enter_term(Term(self.core.term.get().saturating_add(1 + skipped)));
        self.core.vote = Some(self.core.id);
        self.campaign(MessageKind::VoteRequest, is_successor);
        self.plan_retry();
    }

    /// A message with the last entry and the last committed entry.
    fn election_message(&self, to: MemberId, kind: MessageKind) -> Message {
        let ((index, log_term), commit) = (self.core.entries.last(), self.core.commit);
        let commit_term = self.core.entries.term(commit).unwrap_or_default();
        Message { index, log_term, commit, commit_term, ..self.core.message(to, kind) }
    }

    /// Rejects a request. The sender learns the term and the commit index of this member.
    pub(super) fn refuse(&mut self, to: MemberId) {
        if self.core.is_term_durable() {
            self.core.send(Message { reject: true, ..self.election_message(to, MessageKind::PollResponse) });
        }
    }

    /// Processes a poll or a vote request. Learners answer too, because they might not know of their promotion.
    pub(super) fn answer_candidate(&mut self, kind: MessageKind, message: &Message) {
        self.learn_commit(message);
        let (candidate, is_successor) = (message.from, message.context == SUCCESSOR);
        let (last, last_term) = self.core.entries.last();
        let has_all = (message.log_term, message.index) >= (last_term, last);
        let is_free = match kind {
            MessageKind::Poll => self.core.leader.is_none() || is_successor,
            _ => self.core.leader.is_none() && self.core.vote.is_none_or(|vote| vote == candidate),
        };
        if !has_all || !is_free {
            self.refuse(candidate);
        } else if kind == MessageKind::Poll {
            self.core.send(self.election_message(candidate, MessageKind::PollResponse));
        } else {
            self.core.vote = Some(candidate);
            self.core.backup.silent_ticks = 0;
            self.election = Election { owed_vote: Some((candidate, is_successor)), ..Election::default() };
        }
    }

    /// Processes the response to a request of this type.
    pub(super) fn count_response(&mut self, request: MessageKind, message: &Message) {
        self.learn_commit(message);
        if let Some(campaign) = &mut self.election.campaign
            && campaign.request == request
        {
            campaign.respondents.insert(message.from);
            if !message.reject {
                campaign.supporters.insert(message.from);
            }
        }
    }

    /// Without this, a candidate could wait permanently for a voter whose removal is committed.
    fn learn_commit(&mut self, message: &Message) {
        if self.core.primary.is_none() && self.core.entries.term(message.commit) == Some(message.commit_term)
        {
            self.core.commit = self.core.commit.max(message.commit);
        }
    }
}
