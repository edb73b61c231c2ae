//! Primary-backup replication, based on PacificA (Lin et al., 2008). Two replicas survive the loss of one.
//!
//! The [`Configuration`] names the primary and its backups. It is in a register outside the group, which changes only by
//! compare-and-swap. There are no elections, and no majority is needed.
//!
//! - **Commit**: an entry is committed when every member of the configuration has it on disk. So every member has all
//!   committed entries, and each of them can become the primary.
//! - **Lost or slow backup**: the primary proposes a configuration without it. Until the register contains the new
//!   configuration, nothing is committed without the backup.
//! - **Return**: the primary also sends its log to replicas outside the configuration. When one has kept pace for a while,
//!   the primary proposes to add it. From that moment on, nothing is committed without it, because the primary cannot
//!   know when the register changes.
//! - **Lost primary**: a backup proposes a configuration in which it is the primary, in a new term, without the old one. It
//!   appends an empty entry and replaces what differs in the logs of the others. This commits all earlier entries.
//! - **Lease**: every backup promises on each heartbeat not to lead for a while. The primary serves reads while the promises
//!   of all members last. A backup that becomes the primary waits until its own promise has expired.
//! - **Restart**: a member leads in each term at most once. After a restart, a primary proposes itself again in a new term.
//! - **Damaged last write**: after a crash, it looks like an incomplete write, so a member that has restarted can lack a committed
//!   entry. Until a primary has confirmed its log, it proposes itself only together with all other members. The caller stores such
//!   a proposal after it has compared their logs.
//! - **Hung disk**: a member completes a write before it proposes to lead without others, who could then no longer replace it.
//! - **Lost register**: the caller sends a fence, a configuration without members in a later term. When all voters report it,
//!   their logs are on disk and no longer change. The most up-to-date one has all committed entries.
//!
//! The membership in the log says which replicas exist. Only its voters can be in the configuration.

mod admission;
#[cfg(test)]
mod configuration_model;
mod reconfiguration;
#[cfg(test)]
mod tests;

use std::time::Duration;

use bytes::Bytes;
use synod_types::{LogIndex, MemberId, Monotonic, Term};

use self::reconfiguration::Reconfiguration;
use crate::replication::Replication;
use crate::{
    Change, Configuration, Entry, EntryKind, Leadership, Membership, Message, MessageKind, Options, Output,
    Protocol, ProtocolKind, Rejected, SnapshotMetadata, Start, Status, Token,
};

/// A member of a group with a primary and backups.
pub struct Log {
    core: Replication,
    /// This member must not start to lead in this term or an earlier one.
    spent_term: Term,
    /// The latest known content of the register.
    configuration: Configuration,
    reconfiguration: Reconfiguration,
    /// Whether this member has led or has caught up with a primary since its start. Only then is its log known to be whole.
    is_log_confirmed: bool,
}

impl Log {
    /// Starts a member. It follows any primary at once, but cannot lead before [`Protocol::configured`] was called.
    ///
    /// # Errors
    /// [`Rejected::Fatal`] if the persisted data is inconsistent.
    pub fn new(now: Monotonic, id: MemberId, options: Options, start: Start) -> Result<Self, Rejected> {
        let core = Replication::new(ProtocolKind::Log, now, id, options, start)?;
        Ok(Self {
            spent_term: core.term,
            core,
            configuration: Configuration::default(),
            reconfiguration: Reconfiguration::default(),
            is_log_confirmed: false,
        })
    }

    /// Continues in this term, if it is a later one.
    fn enter_term(&mut self, term: Term) {
        if term > self.core.term {
            self.stop_leading();
            self.core.enter_term(term);
        }
    }
}

impl Protocol for Log {
    fn step(&mut self, now: Monotonic, message: Message) -> Result<(), Rejected> {
        self.core.advance_time(now);
        let kind = self.admit(&message)?;
        if message.term < self.core.term {
            // The sender learns from the register that it no longer leads.
            return Ok(());
        }
        self.enter_term(message.term);
        if kind.is_from_leader() {
            self.reconfiguration.primary_is_alive();
        }
        self.core.step(kind, message)?;
        if matches!(kind, MessageKind::Append | MessageKind::Heartbeat) {
            self.is_log_confirmed |= self.core.has_commit_of_primary();
        }
        Ok(())
    }

    fn propose(&mut self, data: Bytes) -> Result<LogIndex, Rejected> {
        self.core.propose_entry(EntryKind::Normal, data)
    }

    fn tick(&mut self, now: Monotonic) {
        self.core.tick(now);
        self.reconfigure();
    }

    fn deadline(&self) -> Monotonic {
        self.core.deadline(self.reconfiguration_due())
    }

    /// A member of the configuration leaves that one first: a removed member could otherwise become the primary, and its
    /// data might have been deleted.
    fn change(&mut self, change: &Change) -> Result<LogIndex, Rejected> {
        self.core.check_change(change)?;
        if self.is_reconfiguring() {
            return Err(Rejected::Busy);
        }
        if let Change::Remove(member) = change
            && self.configuration.members.contains(member)
        {
            self.dismiss(*member);
            return Err(Rejected::Busy);
        }
        self.core.propose_change(change)
    }

    fn suspect(&mut self, now: Monotonic, member: MemberId) {
        self.core.advance_time(now);
        self.suspect_primary(member);
    }

    fn transfer(&mut self, to: MemberId) -> Result<(), Rejected> {
        self.hand_over(to)
    }

    fn configured(&mut self, now: Monotonic, configuration: &Configuration) {
        self.core.advance_time(now);
        self.adopt(configuration);
    }

    fn proposal(&self) -> Option<&Configuration> {
        self.proposed_configuration()
    }

    fn is_in_configuration(&self) -> bool {
        self.configuration.members.contains(&self.core.id)
    }

    fn output(&mut self, now: Monotonic) -> Output {
        self.core.advance_time(now);
        self.lead_if_configured();
        self.core.output()
    }

    fn leadership(&self) -> Leadership {
        let leadership = self.core.leadership(self.is_taking_over());
        // A member outside the configuration never takes over, so no later term replaces a lost primary.
        let is_lost =
            self.core.primary.is_none() && self.core.backup.silent_ticks >= self.core.options.election_ticks;
        Leadership { leader: leadership.leader.filter(|_| !is_lost), ..leadership }
    }

    fn status(&self) -> Status {
        let mut status = self.core.status(self.leadership());
        for progress in &mut status.progress {
            let is_learner = !status.membership.voters.contains(&progress.member);
            progress.active &= is_learner || self.configuration.members.contains(&progress.member);
        }
        // The caller compares logs. An entry that is not durable was not acknowledged, and a hung disk never stores it.
        if let Some(durable) = self.core.last_durable().filter(|_| self.core.primary.is_none()) {
            (status.last_index, status.last_term) = durable;
        }
        // A fence counts only when it survives a restart.
        let is_binding = !self.configuration.members.is_empty() || self.core.is_term_durable();
        Status {
            configuration: Some(self.configuration.clone()).filter(|known| known.epoch > 0 && is_binding),
            proposal: self.proposal().cloned(),
            ..status
        }
    }

    fn persisted(&mut self, now: Monotonic, token: Token) {
        self.core.persisted(now, token);
        if self.is_probing() {
            self.reconfigure();
        }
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

    fn is_settled_leader(&self) -> bool {
        self.core.is_settled_leader()
    }
}
