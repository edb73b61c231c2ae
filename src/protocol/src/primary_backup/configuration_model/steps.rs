//! The effects of the events.

use synod_types::{MemberId, Term};

use super::{Design, Member, State, Terms, id, unknown};
use crate::Configuration;

impl State {
    /// A primary appends an entry and sends its log.
    pub(super) fn append(&mut self, primary: usize, entries_max: usize) -> Option<()> {
        let member = &mut self.members[primary];
        if member.log.len() >= entries_max {
            return None;
        }
        member.log.push(member.term);
        self.send(primary);
        Some(())
    }

    fn send(&mut self, primary: usize) {
        let Member { term, log, .. } = &self.members[primary];
        self.appends.push((*term, log.clone()));
    }

    pub(super) fn sync(&mut self, member: usize) {
        self.members[member].durable = self.members[member].log.len();
    }

    /// A member stores the log of a primary, and the primary receives the acknowledgment.
    pub(super) fn receive(&mut self, append: usize, to: usize) -> Option<()> {
        let (term, log) = self.appends[append].clone();
        let member = &mut self.members[to];
        if member.term > term || (member.leads && member.term == term) {
            return None;
        }
        if member.term < term {
            (member.term, member.leads, member.proposal) = (term, false, None);
        }
        if !member.log.starts_with(&log) {
            member.log.clone_from(&log);
        }
        member.durable = member.log.len();
        if let Some(primary) = self.members.iter_mut().find(|member| member.leads && member.term == term) {
            primary.acknowledged[to] = primary.acknowledged[to].max(log.len());
        }
        Some(())
    }

    fn propose(&mut self, member: usize, proposal: Configuration) -> Option<()> {
        let member = &mut self.members[member];
        if member.proposal.is_some() {
            return None;
        }
        member.proposal = Some(proposal.clone());
        self.proposals.push(proposal);
        Some(())
    }

    pub(super) fn remove(&mut self, primary: usize, member: MemberId) -> Option<()> {
        let known = &self.members[primary].known;
        if !known.members.contains(&member) {
            return None;
        }
        let kept = known.members.iter().copied().filter(|other| *other != member);
        let next = known.with_members(kept);
        self.propose(primary, next)
    }

    /// Only a member with all committed entries is added.
    pub(super) fn add(&mut self, primary: usize, member: usize) -> Option<()> {
        let Member { known, acknowledged, .. } = &self.members[primary];
        if known.members.contains(&id(member)) || acknowledged[member] < self.committed.len() {
            return None;
        }
        let next = known.with_members(known.members.iter().copied().chain([id(member)]));
        self.propose(primary, next)
    }

    pub(super) fn take_over(&mut self, number: usize) -> Option<()> {
        let Member { known, term, .. } = &self.members[number];
        if !known.members.contains(&id(number)) {
            return None;
        }
        let next = known.with_primary(id(number), Term(known.term.get().max(*term) + 1));
        let next = if known.primary == id(number) { next } else { next.without(known.primary) };
        self.propose(number, next)
    }

    /// A proposal reaches the register.
    pub(super) fn write(&mut self, proposal: usize) {
        let proposal = self.proposals.swap_remove(proposal);
        if proposal.can_replace(&self.register) {
            self.has_shrunk |= proposal.members.len() < self.register.members.len();
            self.register = proposal;
        }
    }

    /// The register loses its content, and receives a fence.
    pub(super) fn lose_register(&mut self) {
        let term = Term(self.members.iter().map(|member| member.term).max().unwrap() + 2);
        let fence = Configuration { epoch: self.register.epoch + 1, term, ..unknown() };
        self.lost = Some(std::mem::replace(&mut self.register, fence));
    }

    /// The members with the most up-to-date logs replace the fence.
    pub(super) fn rebuild(&mut self, design: Design) -> Option<()> {
        let fence = &self.register;
        let is_fenced = |member: &Member| member.known == *fence || design == Design::RebuildIgnoresFence;
        let is_ready = |member: &Member| is_fenced(member) && member.durable == member.log.len();
        if !fence.members.is_empty() || !self.members.iter().all(is_ready) {
            return None;
        }
        let end = |member: &Member| (member.log.last().copied(), member.log.len());
        let latest = self.members.iter().map(end).max()?;
        let complete = (0..self.members.len()).filter(|number| end(&self.members[*number]) == latest);
        let (epoch, term) = (fence.epoch + 1, Term(fence.term.get() + 1));
        self.register = Configuration { epoch, term, ..Configuration::initial(complete.map(id)) };
        Some(())
    }

    /// A member reads the register, and starts to lead if it is the primary.
    pub(super) fn learn(&mut self, number: usize, register: Configuration, design: Design) -> Option<()> {
        let member = &mut self.members[number];
        if member.known.epoch >= register.epoch {
            return None;
        }
        let term = register.term.get();
        member.leads &= term <= member.term;
        member.term = member.term.max(term);
        member.proposal = member.proposal.take().filter(|proposal| proposal.epoch > register.epoch);
        let is_allowed = term > member.spent_term || design == Design::RestartKeepsTerm;
        let starts = register.primary == id(number) && term == member.term && !member.leads && is_allowed;
        member.known = register;
        if starts {
            (member.leads, member.spent_term) = (true, term);
            self.members[number].acknowledged = vec![0; self.members.len()];
            self.send(number);
        }
        Some(())
    }

    /// Entries that are not on disk are lost.
    pub(super) fn restart(&mut self, number: usize, design: Design) {
        let member = &mut self.members[number];
        let log: Terms = member.log[..member.durable].to_vec();
        let spent_term = if design == Design::RestartKeepsTerm { 0 } else { member.term };
        let (term, durable) = (member.term, member.durable);
        *member = Member { term, spent_term, known: unknown(), log, durable, ..Member::default() };
    }

    /// A primary commits what every required member has on disk.
    pub(super) fn commit(&mut self, number: usize, design: Design) {
        let member = &self.members[number];
        if !member.leads {
            return;
        }
        let proposed = member.proposal.iter().flat_map(|proposal| &proposal.members);
        let required: Vec<_> = match (design, &member.proposal) {
            (Design::RemovalCountsAtOnce, Some(proposal)) => proposal.members.clone(),
            (Design::AdditionCountsLate, _) => member.known.members.clone(),
            _ => member.known.members.iter().chain(proposed).copied().collect(),
        };
        let matched = |(other, acknowledged): (usize, &usize)| {
            let has = if other == number { member.durable } else { *acknowledged };
            required.contains(&id(other)).then_some(has)
        };
        let commit = member.acknowledged.iter().enumerate().filter_map(matched).min().unwrap_or(0);
        let log = &member.log[..commit.min(member.log.len())];
        if !log.starts_with(&self.committed) {
            self.has_diverged |= !self.committed.starts_with(log);
            return;
        }
        self.committed = log.to_vec();
    }

    /// Removes data that can no longer have an effect, so that equivalent states are equal.
    pub(super) fn tidy(&mut self) {
        let (register, members) = (&self.register, &self.members);
        self.proposals.retain(|proposal| proposal.epoch > register.epoch);
        self.proposals.sort_unstable_by_key(|proposal| {
            (proposal.epoch, proposal.term, proposal.primary, proposal.members.clone())
        });
        self.proposals.dedup();
        self.appends.retain(|(term, _)| members.iter().any(|member| member.term <= *term));
        self.appends.sort_unstable();
        self.appends.dedup();
    }
}
