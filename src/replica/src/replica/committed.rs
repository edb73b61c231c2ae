//! Applies committed entries to the state machine in order, and installs snapshots received from other members.

use bytes::Bytes;
use synod_primitives::{Completed, TransactionStep};
use synod_proto::session::v1::{Opened, reply};
use synod_proto::types::v1::Error as WireError;
use synod_protocol::{Entry, EntryKind, Role, SnapshotMetadata};
use synod_storage::state::{Fault, StateStore};
use synod_types::{Error, ErrorCode, LogIndex, Monotonic};

use crate::event::Effect;
use crate::machine::{History, Machine, Outcome, Step, Wait, migration};
use crate::replica::Replica;
use crate::snapshots::replayed::Replayed;
use crate::writes::answers::Unread;
use crate::writes::proposals::Waiter;

/// A snapshot that was received from another member, before the protocol has processed the message that offers it.
pub(super) struct ReceivedSnapshot {
    pub(super) offered: Option<SnapshotMetadata>,
    pub(super) store: Box<dyn StateStore>,
    pub(super) history: History,
    pub(super) bytes: u64,
}

/// How an attempt to apply an entry has ended.
enum Applying {
    Done,
    /// The entry needs a file that cannot be read. The state has not changed.
    Blocked(Fault),
}

impl Replica {
    /// Completes [`Replica::new`] if its state and its protocol start after entries that its snapshot does not include. They are
    /// then like any entries that have left the memory: a member that needs one gets a new snapshot.
    pub fn continue_after(&mut self, replayed: Replayed) {
        if !replayed.is_empty() {
            self.snapshots.replayed(replayed);
            self.protocol.snapshot_saved(self.snapshots.newest().clone(), LogIndex(0));
        }
    }

    /// Returns the disk writes and messages of a follower before it applies entries. An append also commits earlier entries:
    /// this way, the disk works while they are applied. Optional; the next call must be [`Replica::flush`].
    pub fn flush_writes(&mut self, now: Monotonic) -> Vec<Effect> {
        if self.failed
            || self.leadership.role != Role::Follower
            || self.protocol.leadership() != self.leadership
        {
            return Vec::new();
        }
        self.advance_time(now);
        let output = self.protocol.output(self.now);
        if let Err(error) = self.carry_out(output) {
            self.fail(error);
        }
        std::mem::take(&mut self.effects)
    }

    /// Keeps an applied entry for the backup, if there is one.
    fn record(&mut self, entry: &Entry, data: &Bytes, steps: Vec<TransactionStep>) {
        // No replay would give this state. After the gap, the backup takes a new base.
        if std::mem::take(&mut self.repairs.has_diverged_from_log) {
            return;
        }
        // No later release has to replay the entries of a migration.
        if self.machine.needs_migration() || entry.data == migration::ENTRY {
            return;
        }
        if let Some(recorded) = &mut self.recorded {
            recorded.push(self.machine.describe_applied(entry.kind, data.clone(), steps));
        }
    }

    /// Applies committed entries until this flush has done its work. A change of the members never waits, because the
    /// protocol depends on it. Only an entry that needs a damaged file holds up all others.
    pub(super) fn apply_deferred(&mut self) -> Result<(), Error> {
        self.skip_to_replacement()?;
        if self.repairs.blocked.is_some() && self.repairs.retry_at.is_some() {
            return Ok(());
        }
        let changes_members = |entry: &Entry| entry.kind == EntryKind::Membership;
        while (self.step_work < self.options.step_work_max || self.deferred.iter().any(changes_members))
            && let Some(entry) = self.deferred.pop_front()
        {
            let start = self.machine.meter().total();
            if let Applying::Blocked(fault) = self.apply(&entry)? {
                self.deferred.push_front(entry);
                return self.block(fault);
            }
            self.repairs.blocked = None;
            self.step_work += self.machine.meter().since(start);
        }
        Ok(())
    }

    /// Replaces the state with the snapshot that the protocol accepted.
    pub(super) fn restore(&mut self, metadata: SnapshotMetadata) -> Result<(), Error> {
        let is_accepted =
            |offered: &SnapshotMetadata| (offered.index, offered.term) == (metadata.index, metadata.term);
        let received = std::mem::take(&mut self.received)
            .into_iter()
            .find(|received| received.offered.as_ref().is_some_and(is_accepted))
            .ok_or_else(|| Fault::new("the protocol accepted a snapshot that was not received"))?;
        let mut machine = Machine::load(received.store, received.history, self.options.features)?;
        let applied = machine.applied();
        if (applied.log_index, applied.term) != (metadata.index, metadata.term) {
            let message = format!(
                "the snapshot was announced at entry {}, but its state is at entry {}",
                metadata.index, applied.log_index
            );
            return Err(Fault::new(message).into());
        }
        // The neighbors are those of this node, and no part of the snapshot.
        machine.neighbors = self.machine.neighbors;
        self.machine = machine;
        self.repairs.blocked = None;
        self.checks.applied(metadata.index, self.machine.state_hash());
        self.last_timestamp = (self.machine.applied().time, self.clock.now());
        self.watches.rebase();
        self.snapshots.restored(metadata, received.bytes, &mut self.effects);
        self.effects.push(Effect::Members(self.machine.members().iter().cloned().collect()));
        Ok(())
    }

    /// Applies the next committed entry. An error stops the replica.
    fn apply(&mut self, entry: &Entry) -> Result<Applying, Error> {
        match entry.kind {
            EntryKind::Membership => self.apply_membership(entry)?,
            EntryKind::Normal => {
                let mut step = match self.machine.step(entry)? {
                    Ok(step) => step,
                    Err(fault) => return Ok(Applying::Blocked(fault)),
                };
                self.record(entry, &entry.data, std::mem::take(&mut step.effects.steps));
                if entry.data == migration::ENTRY {
                    // The history has new positions, and a snapshot saves the next start from repeating the migration.
                    self.watches.rebase();
                    self.snapshots.request();
                }
                // Set this even if log time did not advance: a TTL that starts with this entry counts from now. The
                // first entry of a leader is empty and has no timestamp.
                if !entry.data.is_empty() {
                    self.last_timestamp = (self.machine.applied().time, self.clock.now());
                }
                if let Some(leading) = &mut self.leading {
                    leading.applied(self.clock.now(), entry.index, &step.effects);
                    self.effects.extend(step.effects.unfinished.drain(..).map(Effect::Unfinished));
                }
                self.answer_writes(entry, step)?;
            }
        }
        self.snapshots.applied(entry.index, entry.data.len());
        self.checks.applied(entry.index, self.machine.state_hash());
        self.protocol.applied(entry.index);
        Ok(Applying::Done)
    }

    fn apply_membership(&mut self, entry: &Entry) -> Result<(), Fault> {
        let (membership, new_member) =
            self.protocol.apply_membership(entry).map_err(|rejected| Fault::new(rejected.to_string()))?;
        self.machine.apply_membership(entry, membership, &new_member)?;
        self.record(entry, &new_member, Vec::new());
        self.effects.push(Effect::Members(self.machine.members().iter().cloned().collect()));
        Ok(())
    }

    /// Answers the writes of an applied entry, and the earlier ones that it has completed. Only the replica that has proposed a
    /// write has a waiter for it.
    fn answer_writes(&mut self, entry: &Entry, step: Step) -> Result<(), Fault> {
        let Step { effects, mut waits, completed } = step;
        let is_connected = |client| self.replies.is_connected(client);
        let waiters = self.proposals.applied(entry.index, entry.term, self.now, is_connected);
        debug_assert!(
            waiters.is_empty() || waiters.len() == effects.outcomes.len(),
            "each write has one outcome"
        );
        for (position, (waiter, outcome)) in waiters.into_iter().zip(effects.outcomes).enumerate() {
            self.answer_or_wait(waiter, outcome, waits.remove(&position))?;
        }
        for Completed { index, result, .. } in completed {
            for waiter in self.answers.ended(index) {
                self.answer(waiter, Outcome { index, result: Ok(result.clone()), is_final: true });
            }
        }
        Ok(())
    }

    fn answer_or_wait(&mut self, waiter: Waiter, outcome: Outcome, wait: Option<Wait>) -> Result<(), Fault> {
        match wait {
            None => self.answer(waiter, outcome),
            Some(Wait::End) => {
                // If too many attempts of the request wait, the oldest one learns that it is still in progress.
                if let Some(earlier) = self.answers.await_end(outcome.index, waiter) {
                    self.answer(earlier, outcome);
                }
            }
            Some(Wait::Payloads(references)) => {
                let is_in_files = references.pieces().any(|piece| piece.value().is_none());
                let unread = Unread { waiter, outcome, references, since: self.now };
                if !is_in_files {
                    return self.answer_with_payloads(unread);
                }
                // A read of a file would delay all other requests, so the driver does it on another thread.
                self.answers.queued.push_back(unread);
            }
        }
        Ok(())
    }

    /// Answers the writes whose payloads the driver has loaded.
    pub(super) fn payloads_loaded(&mut self) {
        for unread in std::mem::take(&mut self.answers.reading) {
            if let Err(fault) = self.answer_with_payloads(unread) {
                return self.fail(fault.into());
            }
        }
    }

    /// Answers a write, or lets it wait for a repair.
    pub(super) fn answer_with_payloads(&mut self, unread: Unread) -> Result<(), Fault> {
        let is_lost = |fault: &Fault| self.repairs.loss(fault).is_some();
        let without_payloads = unread.outcome.result.clone().unwrap_or_default();
        let fault = match unread.references.fill(without_payloads, is_lost) {
            Ok(result) => {
                self.answer(unread.waiter, Outcome { result: Ok(result), ..unread.outcome });
                return Ok(());
            }
            Err(fault) => fault,
        };
        let can_be_repaired = fault.is_of_file() && !is_lost(&fault);
        if can_be_repaired && self.now.since(unread.since) < self.options.read_timeout {
            self.answers.failed.push(unread);
            self.repairs.retry_soon(self.now);
        } else {
            // The write was executed, although its client gets an error.
            let error = self.repairs.error_for(fault)?.with_ambiguity(true);
            self.reply_to_waiter(unread.waiter, &error);
        }
        Ok(())
    }

    /// Passes the outcome of a write to its waiter.
    fn answer(&mut self, waiter: Waiter, Outcome { index, result, is_final }: Outcome) {
        match (waiter, result) {
            (Waiter::Expiry(_) | Waiter::FirstRevision, _) => {}
            (Waiter::Eviction(cache), result) => {
                if let Some(leading) = &mut self.leading {
                    leading.eviction.done(cache, result, self.now);
                }
            }
            // The error is the result of the command, so the client must not retry it.
            (Waiter::Client(client, tag), Err(error)) if is_final => {
                let error = WireError { is_final, ..error.into() };
                self.reply(client, tag, reply::Body::Error(error));
            }
            (waiter, Err(error)) => self.reply_to_waiter(waiter, &error),
            (Waiter::Admin(request), Ok(_)) => {
                self.effects.push(Effect::AdminReply(request, Ok(index.get())));
            }
            (Waiter::Client(client, tag), Ok(result)) if !self.replies.fits(result.len()) => {
                let message = "the write was executed, but there is no memory for its result: too many replies are unread";
                self.reply_error(client, tag, &Error::ambiguous(ErrorCode::Unavailable, message));
            }
            (Waiter::Client(client, tag), Ok(result)) => self.reply(client, tag, reply::Body::Result(result)),
            (Waiter::Opener(client, tag), Ok(_)) => {
                self.reply(client, tag, reply::Body::Opened(Opened { session_id: index.get() }));
            }
        }
    }
}
