//! Applies committed entries to the state machine in order, and installs snapshots received from other members.

use bytes::Bytes;
use synod_primitives::{Completed, TransactionStep};
use synod_proto::session::v1::{Opened, reply};
use synod_proto::types::v1::Error as WireError;
use synod_protocol::{EntryKind, Role, SnapshotMetadata};
use synod_storage::state::{Fault, StateStore};
use synod_types::{Error, ErrorCode, LogIndex, Monotonic};

use crate::event::Effect;
use crate::machine::{History, Machine, Outcome, Step, Wait};
use crate::replica::Replica;
use crate::replica::upgrade::raise_entry;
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

    fn record(&mut self, entry: &synod_protocol::Entry, data: &Bytes, steps: Vec<TransactionStep>) {
        // No replay would give this state. After the gap, the backup takes a new base.
        if std::mem::take(&mut self.repairs.has_diverged_from_log) {
            return;
        }
        // No later release has to replay the entries of a migration.
        if let Some(recorded) = self.recorded.as_mut().filter(|_| !self.machine.needs_migration())
            && entry.data != crate::machine::migration::ENTRY
        {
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
        let changes_members = |entry: &synod_protocol::Entry| entry.kind == EntryKind::Membership;
        while (self.step_work < self.options.step_work_max || self.deferred.iter().any(changes_members))
            && let Some(entry) = self.deferred.pop_front()
        {
            let start = self.machine.meter().total();
            if let Err(fault) = self.apply(&entry)? {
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
            .ok_or_else(|| Fault::new("the protocol accepted a snapshot that was not received".into()))?;
        let machine = Machine::load(received.store, received.history, self.options.features)?;
        let applied = machine.applied();
        if (applied.log_index, applied.term) != (metadata.index, metadata.term) {
            let (found, offered) = (applied.log_index, metadata.index);
            let message =
                format!("the snapshot was announced at entry {offered}, but its state is at entry {found}");
            return Err(Fault::new(message).into());
        }
        self.machine.neighbors = std::mem::replace(&mut self.machine, machine).neighbors;
        self.repairs.blocked = None;
        self.checks.applied(metadata.index, self.machine.state_hash());
        self.last_timestamp = (self.machine.applied().time, self.clock.now());
        self.watches.rebase();
        self.snapshots.restored(metadata, received.bytes, &mut self.effects);
        self.effects.push(Effect::Members(self.machine.members().iter().cloned().collect()));
        Ok(())
    }

    /// The inner error is that of a file which the entry needs. The state has not changed then.
    fn apply(&mut self, entry: &synod_protocol::Entry) -> Result<Result<(), Fault>, Error> {
        match entry.kind {
            EntryKind::Membership => {
                let (membership, about) = self
                    .protocol
                    .apply_membership(entry)
                    .map_err(|rejected| Fault::new(rejected.to_string()))?;
                self.machine.apply_membership(entry, membership, &about)?;
                self.record(entry, &about, Vec::new());
                self.effects.push(Effect::Members(self.machine.members().iter().cloned().collect()));
            }
            EntryKind::Normal => {
                // The first entry of a leader is empty. Neither it nor the raise has a timestamp.
                let is_raise = !self.machine.is_served() && entry.data == raise_entry();
                let Step { mut effects, mut waits, completed } = match self.machine.step(entry)? {
                    Ok(step) => step,
                    Err(fault) => return Ok(Err(fault)),
                };
                self.record(entry, &entry.data, std::mem::take(&mut effects.steps));
                if entry.data == crate::machine::migration::ENTRY {
                    self.watches.rebase();
                    self.snapshots.request();
                }
                // Set this even if log time did not advance: a TTL that starts with this entry counts from now.
                if !entry.data.is_empty() && !is_raise {
                    self.last_timestamp = (self.machine.applied().time, self.clock.now());
                }
                if let Some(leading) = &mut self.leading {
                    leading.applied(self.clock.now(), entry.index, &effects);
                    self.effects.extend(effects.unfinished.into_iter().map(Effect::Unfinished));
                }
                let is_connected = |client| self.replies.is_connected(client);
                let waiters = self.proposals.applied(entry.index, entry.term, self.now, is_connected);
                for (position, (waiter, outcome)) in waiters.into_iter().zip(effects.outcomes).enumerate() {
                    self.answer_or_wait(waiter, outcome, waits.remove(&position))?;
                }
                for Completed { index, result, .. } in completed {
                    for waiter in self.answers.ended(index) {
                        self.answer(waiter, Outcome { index, result: Ok(result.clone()), is_final: true });
                    }
                }
            }
        }
        self.snapshots.applied(entry.index, entry.data.len());
        self.checks.applied(entry.index, self.machine.state_hash());
        self.protocol.applied(entry.index);
        Ok(Ok(()))
    }

    fn answer_or_wait(&mut self, waiter: Waiter, outcome: Outcome, wait: Option<Wait>) -> Result<(), Fault> {
        match wait {
            None => self.answer(waiter, outcome),
            Some(Wait::End) => {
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
                self.answers.queued.push_back(unread);
            }
        }
        Ok(())
    }

    /// Answers the writes whose payloads the driver has loaded.
    pub(super) fn payloads_loaded(&mut self) {
        if let Err(fault) = std::mem::take(&mut self.answers.reading)
            .into_iter()
            .try_for_each(|it| self.answer_with_payloads(it))
        {
            self.fail(fault.into());
        }
    }

    /// Answers a write, or lets it wait for a repair.
    pub(super) fn answer_with_payloads(&mut self, unread: Unread) -> Result<(), Fault> {
        let is_lost = |fault: &Fault| self.repairs.loss(fault).is_some();
        match unread.references.fill(unread.outcome.result.clone().unwrap_or_default(), is_lost) {
            Ok(result) => self.answer(unread.waiter, Outcome { result: Ok(result), ..unread.outcome }),
            Err(fault)
                if fault.is_of_file()
                    && !is_lost(&fault)
                    && self.now.since(unread.since) < self.options.read_timeout =>
            {
                self.answers.failed.push(unread);
                self.repairs.retry_soon(self.now);
            }
            Err(fault) => {
                let error = self.repairs.error_for(fault)?;
                self.reply_to_waiter(unread.waiter, &error.with_ambiguity(true));
            }
        }
        Ok(())
    }

    fn answer(&mut self, waiter: Waiter, Outcome { index, result, is_final }: Outcome) {
        match (waiter, result) {
            (Waiter::Expiry(_) | Waiter::FirstRevision, _) => {}
            (Waiter::Eviction(cache), result) => {
                if let Some(leading) = &mut self.leading {
                    leading.eviction.done(cache, result, self.now);
                }
            }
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
