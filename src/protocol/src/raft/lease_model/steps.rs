//! The effects of the events.

use std::time::Duration;

use synod_types::{MemberId, Monotonic};

use super::{
    AGE_MAX, Design, Event, Group, INITIAL_TERM, LEASE, Member, Role, Round, State, TERMS, UNKNOWN_LEADER,
};
use crate::lease::{Lease, Promise};

const NOW: Monotonic = Monotonic::from_nanos(1_000);

/// The time `age` steps ago on a clock that counts `rate` units per step.
fn ago(age: u8, rate: u64) -> Monotonic {
    NOW - Duration::from_nanos(rate * u64::from(age))
}

fn id(member: usize) -> MemberId {
    MemberId(member as u64 + 1)
}

impl Member {
    pub(super) const fn of(term: usize, role: Role) -> Self {
        Self { term, role, last_round: None, knows_leader: false }
    }

    pub(super) fn leads(&self) -> bool {
        matches!(self.role, Role::Leader { .. })
    }

    /// When its promise expires, by its own clock.
    fn promised_until(&self) -> Option<Monotonic> {
        self.last_round.map(|last_round| ago(last_round.age, 10) + LEASE)
    }

    /// Whether its promise forbids supporting a candidate.
    pub(super) fn blocks(&self, candidate: usize) -> bool {
        let (Some(last_round), Some(until)) = (self.last_round, self.promised_until()) else { return false };
        let mut promise = Promise::assumed(until);
        if last_round.from != UNKNOWN_LEADER {
            promise.renew(id(last_round.from), until);
        }
        promise.blocks(id(candidate), NOW).is_some()
    }

    /// Enters a later term as a follower.
    fn enter(&mut self, term: usize) {
        if self.term < term {
            (self.term, self.role, self.knows_leader) = (term, Role::Follower, false);
        }
    }
}

impl State {
    pub(super) fn campaign(&mut self, member: usize, called: bool) {
        let term = self.members[member].term + 1;
        self.members[member].enter(term);
        self.members[member].role = Role::Candidate;
        self.wire[term].requests[member] = Some(called);
        self.wire[term].votes[member] = Some(member);
    }

    pub(super) fn receive_round(&mut self, term: usize, to: usize) -> Option<()> {
        let round = self.wire[term].round.filter(|round| round.from != to)?;
        let member = &mut self.members[to];
        if member.term > term {
            return None;
        }
        member.enter(term);
        (member.role, member.knows_leader) = (Role::Follower, true);
        member.last_round = Some(Round { age: 0, ..round });
        let ack = &mut self.wire[term].acks[to];
        *ack = Some(ack.map_or(round.age, |age| age.min(round.age)));
        Some(())
    }

    /// A vote request that is blocked by a promise is not deleted, which is equivalent to deferring it.
    pub(super) fn receive_request(&mut self, term: usize, from: usize, to: usize) -> Option<()> {
        let called = self.wire[term].requests[from].filter(|_| from != to)?;
        let member = &mut self.members[to];
        let is_led = member.term < term && (member.leads() || member.knows_leader);
        if member.term > term || (!called && (is_led || member.blocks(from))) {
            return None;
        }
        member.enter(term);
        let vote = &mut self.wire[term].votes[to];
        if vote.is_none() && !member.knows_leader {
            *vote = Some(from);
        }
        Some(())
    }

    /// The vote, together with the candidate's own vote, is a majority.
    pub(super) fn receive_vote(&mut self, term: usize, from: usize) -> Option<()> {
        let candidate = self.wire[term].votes[from].filter(|candidate| *candidate != from)?;
        let candidate = &mut self.members[candidate];
        if candidate.term != term || candidate.role != Role::Candidate {
            return None;
        }
        candidate.role = Role::Leader { lease: None, given_up: false };
        Some(())
    }

    pub(super) fn receive_timeout_now(&mut self, term: usize, to: usize) -> Option<()> {
        let member = &self.members[to];
        if !self.wire[term].calls[to] || member.term != term || member.role != Role::Follower {
            return None;
        }
        self.campaign(to, true);
        Some(())
    }
}

impl Group {
    #[expect(clippy::disallowed_methods, reason = "the caller of the test decides how much to explore")]
    pub(super) fn new(design: Design) -> Self {
        let deeper = std::env::var("SYNOD_MODEL_DEPTH").ok().and_then(|depth| depth.parse().ok());
        let term_max = (INITIAL_TERM + 2 + deeper.unwrap_or(0)).min(TERMS - 1);
        Self { design, term_max }
    }

    /// Whether a member serves reads from its lease.
    pub(super) fn reads(&self, member: &Member) -> bool {
        let Role::Leader { lease: Some(age), .. } = member.role else { return false };
        let mut lease = Lease::default();
        let sent = ago(age, if self.design == Design::ClocksDriftTooFar { 8 } else { 9 });
        let round = lease.begin_round(sent, LEASE);
        lease.confirm(round);
        lease.is_valid(NOW)
    }

    pub(super) fn pass(&self, state: &mut State, paused: Option<usize>) {
        for (number, member) in state.members.iter_mut().enumerate() {
            if let Role::Leader { lease: Some(age), .. } = &mut member.role {
                *age += u8::from(paused != Some(number));
            }
            member.last_round =
                member.last_round.map(|last_round| Round { age: last_round.age + 1, ..last_round });
            if member.promised_until().is_some_and(|until| until <= NOW) {
                member.last_round = None;
            }
        }
        for sent in &mut state.wire {
            let round = sent.round.as_mut().map(|round| &mut round.age);
            for age in sent.acks.iter_mut().flatten().chain(round) {
                *age = AGE_MAX.min(*age + 1);
            }
        }
    }

    pub(super) fn receive_ack(&self, state: &mut State, term: usize, from: usize) -> Option<()> {
        let acknowledged = state.wire[term].acks[from]?;
        let age = if self.design == Design::LeaseFromAck { 0 } else { acknowledged };
        let leader = state.members.iter_mut().find(|member| member.term == term && member.leads())?;
        if let Role::Leader { lease, given_up: false } = &mut leader.role {
            *lease = Some(lease.map_or(age, |before| before.min(age)));
        }
        state.committed = state.committed.max(term);
        Some(())
    }

    pub(super) fn suspect(&self, member: &mut Member) {
        member.knows_leader = false;
        if self.design == Design::SuspicionEndsPromise {
            member.last_round = None;
        }
    }

    pub(super) fn transfer(&self, state: &mut State, from: usize, to: usize) {
        let leader = &mut state.members[from];
        state.wire[leader.term].calls[to] = true;
        if self.design != Design::LeaseSurvivesTransfer {
            leader.role = Role::Leader { lease: None, given_up: true };
        }
    }

    pub(super) fn restart(&self, member: &mut Member) {
        let is_new = member.term == INITIAL_TERM || self.design == Design::RestartForgets;
        member.last_round = (!is_new).then_some(Round { from: UNKNOWN_LEADER, age: 0 });
        member.knows_leader = false;
    }

    /// Removes data that can no longer have an effect, so that equivalent states are equal.
    pub(super) fn tidy(&self, state: &mut State) {
        for member in &mut state.members {
            let over = !self.reads(member);
            if let Role::Leader { lease, .. } = &mut member.role {
                *lease = lease.filter(|_| !over);
            }
        }
        let State { members, wire, .. } = state;
        for (term, sent) in wire.iter_mut().enumerate() {
            let is = |number: usize, role: fn(&Role) -> bool| {
                members[number].term == term && role(&members[number].role)
            };
            let passed: [bool; 3] = std::array::from_fn(|number| members[number].term > term);
            let led = (0..3).any(|number| is(number, |role| matches!(role, Role::Leader { .. })));
            let given_up =
                (0..3).any(|number| is(number, |role| matches!(role, Role::Leader { given_up: true, .. })));
            for number in 0..3 {
                let mut others = (0..3).filter(|other| *other != number);
                if others.all(|other| passed[other] || sent.votes[other].is_some()) {
                    sent.requests[number] = None;
                }
                if passed[number] {
                    sent.calls[number] = false;
                    sent.votes[number] =
                        sent.votes[number].filter(|chosen| is(*chosen, |role| *role == Role::Candidate));
                }
                sent.acks[number] = sent.acks[number].filter(|_| led);
            }
            sent.round = sent.round.filter(|round| (0..3).any(|to| to != round.from && !passed[to]));
            if given_up || term == self.term_max {
                let round = sent.round.as_mut().map(|round| &mut round.age);
                sent.acks.iter_mut().flatten().chain(round).for_each(|age| *age = AGE_MAX);
            }
        }
    }

    pub(super) fn events_of(&self, state: &State, number: usize, events: &mut Vec<Event>) {
        let member = &state.members[number];
        let others = (0..3).filter(|other| *other != number);
        let can_campaign = member.term < self.term_max;
        match member.role {
            Role::Leader { .. } => {
                events.extend([Event::Round(number), Event::StepDown(number)]);
                let transfers = others.clone().filter(|_| can_campaign);
                events.extend(transfers.map(|to| Event::Transfer { from: number, to }));
                events
                    .extend((self.design == Design::LeaseInTicks).then_some(Event::PassWhilePaused(number)));
            }
            _ if member.knows_leader => events.push(Event::Suspect(number)),
            _ if can_campaign && !member.blocks(number) => events.push(Event::Campaign(number)),
            _ => {}
        }
        if member.role == Role::Follower
            && member.last_round.is_some_and(|last_round| last_round.from != UNKNOWN_LEADER)
        {
            events.push(Event::Restart(number));
        }
        for (term, sent) in state.wire.iter().enumerate() {
            let requests = others.clone().filter(|from| sent.requests[*from].is_some());
            events.extend(requests.map(|from| Event::ReceiveRequest { term, from, to: number }));
            events.extend(sent.round.map(|_| Event::ReceiveRound { term, to: number }));
            events.extend(sent.acks[number].map(|_| Event::ReceiveAck { term, from: number }));
            events.extend(sent.votes[number].map(|_| Event::ReceiveVote { term, from: number }));
            events.extend(sent.calls[number].then_some(Event::ReceiveTimeoutNow { term, to: number }));
        }
    }
}
