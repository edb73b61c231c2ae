//! Changes of the configuration. This member proposes them, and the caller carries them out by compare-and-swap.
//!
//! A proposal can take effect at any time until the register has changed, even after this member has lost interest in
//! it. So each proposed configuration must be valid whenever it takes effect: all of its members have every entry that is
//! committed before that.

use std::time::Duration;

use synod_types::{MemberId, Monotonic, Term};

use super::Log;
use crate::replication::{Peer, Quorum};
use crate::{Configuration, Protocol as _, Rejected, Token};

/// Number of ticks without a heartbeat that confirm the suspicion that the primary has crashed.
const SUSPICION_TICKS: u32 = 2;

/// How long a backup that is to be removed from the group stays out of the configuration.
const LEAVING: Duration = Duration::from_secs(10);

/// The proposed change, and the reasons for the next one.
#[derive(Debug, Default)]
pub(super) struct Reconfiguration {
    proposal: Option<Configuration>,
    /// When to take over from a primary that has probably crashed.
    take_over_at: Option<Monotonic>,
    /// A backup that must leave the configuration, and until when.
    leaving: Option<(MemberId, Monotonic)>,
    /// A member that returns. Nothing is committed without it: under load, it would otherwise always lack the last entries.
    returning: Option<MemberId>,
    /// The write that must be durable before this member proposes to lead without others.
    probe: Option<Token>,
}

impl Reconfiguration {
    /// Abandons the plan to take over.
    pub(super) fn primary_is_alive(&mut self) {
        (self.proposal, self.take_over_at, self.probe) = (None, None, None);
    }
}

impl Log {
    /// The members without which nothing is committed.
    fn required_members(&self) -> Quorum {
        let proposed = self.reconfiguration.proposal.iter().flat_map(|proposal| &proposal.members);
        let others = proposed.chain(&self.reconfiguration.returning);
        let mut members: Vec<_> = self.configuration.members.iter().chain(others).copied().collect();
        members.sort_unstable();
        members.dedup();
        Quorum { needed: members.len(), members }
    }

    /// Adapts the commit rule to a change of the configuration or of a proposal.
    fn update_members(&mut self) {
        let Some(primary) = &self.core.primary else { return };
        let quorum = self.required_members();
        if quorum.members.iter().any(|member| !primary.required().any(|required| required == member)) {
            // The promises of the others do not bind the new member.
            self.core.revoke_lease();
        }
        self.core.require(vec![quorum]);
    }

    /// Processes the content of the register.
    pub(super) fn adopt(&mut self, configuration: &Configuration) {
        // The epochs of a rebuilt register can start again, because members do not persist them.
        if (configuration.term, configuration.epoch) <= (self.configuration.term, self.configuration.epoch) {
            return;
        }
        self.configuration = configuration.clone();
        (self.reconfiguration.proposal, self.reconfiguration.probe) = (None, None);
        if configuration.primary != self.core.id {
            self.stop_leading();
        }
        self.enter_term(configuration.term);
        if self.core.leader.is_none() {
            // Gives the new primary time to start.
            self.core.backup.silent_ticks = 0;
        }
        self.update_members();
    }

    /// Starts to lead if the register names this member, and if no earlier primary relies on its promise. The term must be
    /// durable: otherwise this member could lead in it again after a restart, with different entries.
    pub(super) fn lead_if_configured(&mut self) {
        if self.can_lead_soon()
            && self.core.promise.blocks(self.core.id, self.core.now).is_none()
            && self.core.is_term_durable()
        {
            self.spent_term = self.core.term;
            self.core.lead(vec![self.required_members()]);
            self.is_log_confirmed = true;
        }
    }

    /// Whether the register names this member as the primary of a term in which it has not led.
    fn can_lead_soon(&self) -> bool {
        let Configuration { primary, term, .. } = self.configuration;
        self.core.primary.is_none()
            && primary == self.core.id
            && term == self.core.term
            && term > self.spent_term
    }

    pub(super) fn is_taking_over(&self) -> bool {
        self.can_lead_soon() || self.reconfiguration.proposal.is_some()
    }

    /// Stops leading. This member can lead again only in a later term.
    pub(super) fn stop_leading(&mut self) {
        if self.core.primary.take().is_some() {
            self.core.leader = None;
            (self.reconfiguration.proposal, self.reconfiguration.returning) = (None, None);
            self.core.backup.silent_ticks = 0;
        }
    }

    /// Processes the hint that a member has probably crashed. If it is the primary, the backups take turns to replace it.
    pub(super) fn suspect_primary(&mut self, member: MemberId) {
        if self.core.primary.is_some() || self.core.leader != Some(member) {
            return;
        }
        self.core.leader = None;
        let confirmed_at = self.core.now + self.core.options.tick * SUSPICION_TICKS;
        let backups = self.configuration.members.iter().filter(|backup| **backup != member);
        let turn = backups.take_while(|backup| **backup != self.core.id).count();
        let turn = u32::try_from(turn).unwrap_or(u32::MAX);
        let free_at = self.core.promise.blocks(self.core.id, self.core.now).unwrap_or(self.core.now);
        self.reconfiguration.take_over_at =
            Some(confirmed_at.max(free_at) + self.core.options.campaign_stagger * turn);
    }

    /// When [`Log::reconfigure`] must be called, apart from ticks.
    pub(super) fn reconfiguration_due(&self) -> Option<Monotonic> {
        let free_at = self.core.promise.blocks(self.core.id, self.core.now).filter(|_| self.can_lead_soon());
        free_at.or(self.reconfiguration.take_over_at)
    }

    /// Proposes a new configuration if one is needed and none is proposed.
    pub(super) fn reconfigure(&mut self) {
        if self.reconfiguration.take_over_at.is_some_and(|at| at <= self.core.now) {
            self.reconfiguration.take_over_at = None;
            self.core.backup.silent_ticks = self.core.options.election_ticks;
        }
        if self.is_isolated() {
            // The proposal stays. Otherwise a slow register would see only new terms with the same lost member.
            let proposal = self.reconfiguration.proposal.take();
            self.stop_leading();
            self.reconfiguration.proposal = proposal;
            return;
        }
        if self.is_reconfiguring() && !self.waits_needlessly() || self.configuration.epoch == 0 {
            return;
        }
        let returning = self.next_returning();
        if self.reconfiguration.returning != returning {
            self.reconfiguration.returning = returning;
            self.update_members();
        }
        let next = if self.core.primary.is_some() { self.next_members() } else { self.next_primary() };
        let Some(next) = next else { return };
        let takes_over = self.core.primary.is_none() && next.members.len() < self.configuration.members.len();
        if !takes_over || self.disk_works() {
            self.propose_configuration(next);
        }
    }

    /// Whether a write has completed since this member decided to take over. The first call starts it.
    fn disk_works(&mut self) -> bool {
        let probe = *self.reconfiguration.probe.get_or_insert_with(|| self.core.probe_disk());
        self.core.has_written(probe)
    }

    pub(super) const fn is_probing(&self) -> bool {
        self.reconfiguration.probe.is_some()
    }

    /// Whether this member has stepped down without a restart, and has long proposed itself again with its backups. The register
    /// waits for their logs, although this one is whole.
    fn waits_needlessly(&self) -> bool {
        let (current, id) = (&self.configuration, self.core.id);
        let is_with_backups =
            |next: &Configuration| next.primary == id && next.term > current.term && next.members.len() > 1;
        self.is_log_confirmed
            && current.primary == id
            && self.core.backup.silent_ticks >= self.core.options.election_ticks.saturating_mul(2)
            && self.reconfiguration.proposal.as_ref().is_some_and(is_with_backups)
    }

    fn propose_configuration(&mut self, next: Configuration) {
        self.reconfiguration.proposal = Some(next);
        self.update_members();
    }

    pub(super) const fn proposed_configuration(&self) -> Option<&Configuration> {
        self.reconfiguration.proposal.as_ref()
    }

    /// Whether this primary cannot commit anything, and cannot change that. Another member might lead already.
    fn is_isolated(&self) -> bool {
        let timeout = self.core.options.election_ticks.saturating_mul(2);
        self.core.primary.as_ref().is_some_and(|primary| {
            let is_lost =
                |member: &MemberId| primary.peers.get(member).is_some_and(|peer| peer.pace.is_lost(timeout));
            // Without backups, no other member can lead, and a new term would only wait for the same disk.
            let has_backups = primary.required().any(|member| *member != self.core.id);
            primary.required().any(is_lost) || has_backups && primary.pace.is_lost(timeout)
        })
    }

    /// A configuration with another primary, if the current one is silent or must start a new term.
    fn next_primary(&self) -> Option<Configuration> {
        let current = &self.configuration;
        let is_own = current.primary == self.core.id;
        let is_silent = self.core.backup.silent_ticks >= self.core.options.election_ticks;
        if !current.members.contains(&self.core.id)
            || self.can_lead_soon()
            || self.core.promise.blocks(self.core.id, self.core.now).is_some()
            || self.core.leader.is_some() && !is_silent
            || !is_own && !is_silent
            // A fence relies on this: no proposal is more than one term ahead of all disks.
            || !self.core.is_term_durable()
        {
            return None;
        }
        let next = current.with_primary(self.core.id, self.next_term());
        if self.waits_needlessly() {
            return Some(Configuration { members: vec![self.core.id], ..next });
        }
        Some(if is_own || !self.is_log_confirmed { next } else { next.without(current.primary) })
    }

    fn next_term(&self) -> Term {
        Term(self.core.term.max(self.configuration.term).get().saturating_add(1))
    }

    fn is_leaving(&self, member: MemberId) -> bool {
        self.reconfiguration
            .leaving
            .is_some_and(|(leaving, until)| leaving == member && until > self.core.now)
    }

    /// Whether a member is no longer a voter. Only a rebuilt configuration can contain one, if its removal was in the log.
    fn is_removed(&self, member: MemberId) -> bool {
        self.is_settled_leader()
            && !self.core.is_changing_members()
            && !self.core.membership.voters.contains(&member)
    }

    /// A member outside the configuration that has kept pace for a while.
    fn next_returning(&self) -> Option<MemberId> {
        let primary = self.core.primary.as_ref()?;
        // A member that is being removed from the group must not return.
        if self.core.is_changing_members() || !self.is_settled_leader() {
            return None;
        }
        let returns = |member: &&MemberId| {
            let is_steady = |peer: &Peer| peer.pace.is_steady(self.core.options.election_ticks);
            !self.configuration.members.contains(member)
                && !self.is_leaving(**member)
                && primary.peers.get(member).is_some_and(is_steady)
        };
        self.core.membership.voters.iter().find(returns).copied()
    }

    /// A configuration without lost backups, or with the returning member when it has all committed entries.
    fn next_members(&self) -> Option<Configuration> {
        let (primary, current) = (self.core.primary.as_ref()?, &self.configuration);
        let timeout = self.core.options.election_ticks;
        let is_lost = |member: &&MemberId| {
            self.is_leaving(**member)
                || **member != self.core.id && self.is_removed(**member)
                || primary.peers.get(member).is_some_and(|peer| peer.pace.is_lost(timeout))
        };
        let kept: Vec<_> = current.members.iter().filter(|member| !is_lost(member)).copied().collect();
        if (primary.pace.is_lost(timeout) || self.is_removed(self.core.id))
            && let Some(successor) = kept.iter().find(|member| **member != self.core.id)
        {
            // The successor excludes this member if necessary.
            return Some(current.with_primary(*successor, self.next_term()));
        }
        if kept.len() < current.members.len() {
            return Some(current.with_members(kept));
        }
        let returning = self.reconfiguration.returning?;
        let has_all = primary.peers.get(&returning).is_some_and(|peer| peer.matched >= self.core.commit);
        has_all.then(|| current.with_members(kept.into_iter().chain([returning])))
    }

    /// Excludes a backup from the configuration, so that it can be removed from the group.
    pub(super) fn dismiss(&mut self, member: MemberId) {
        self.reconfiguration.leaving = Some((member, self.core.now + LEAVING));
        self.reconfigure();
    }

    /// Whether a change of the configuration is in progress.
    pub(super) const fn is_reconfiguring(&self) -> bool {
        self.reconfiguration.proposal.is_some()
    }

    /// Proposes another primary.
    pub(super) fn hand_over(&mut self, to: MemberId) -> Result<(), Rejected> {
        if self.core.primary.is_none() {
            return Err(Rejected::NotLeader);
        }
        if to == self.core.id {
            return Ok(());
        }
        if !self.configuration.members.contains(&to) {
            let why = format!("member {to} does not have all committed entries yet: try again later");
            return Err(Rejected::Invalid(why));
        }
        if self.is_reconfiguring() {
            return Err(Rejected::Busy);
        }
        self.propose_configuration(self.configuration.with_primary(to, self.next_term()));
        Ok(())
    }
}
