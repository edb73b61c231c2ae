//! One normal entry as a whole: it is applied completely or not at all, and some of its answers must wait.

use std::collections::BTreeMap;

use synod_primitives as primitives;
use synod_primitives::{Completed, References};
use synod_proto::log::v1::Proposal;
use synod_proto::primitive::v1::Command;
use synod_protocol::Entry;
use synod_storage::PieceId;
use synod_storage::state::{Fault, FileTables, StateStore};
use synod_types::{Error, Index, LogTime, Reason, Sequence, SessionId};

use super::chosen_sessions::Name;
use super::feature_level::DecodedBatch;
use super::{Effects, History, Machine, Outcome, migration};

/// What the answer to a proposal waits for.
#[derive(Clone, Debug)]
pub(crate) enum Wait {
    /// The payloads that its result lacks.
    Payloads(References),
    /// The end of the command that began at the index of the outcome.
    End,
}

/// An entry that was applied.
#[derive(Debug, Default)]
pub(crate) struct Step {
    pub(crate) effects: Effects,
    /// The reason why an answer must wait, by the position of its proposal in the entry.
    pub(crate) waits: BTreeMap<usize, Wait>,
    /// The commands of earlier entries that have ended.
    pub(crate) completed: Vec<Completed>,
}

impl Outcome {
    /// The outcome of a command that later entries continue.
    pub(super) fn in_progress(index: Index) -> Self {
        let error = Reason::WriteInProgress.error("the request is still being executed").with_ambiguity(true);
        Self { index, result: Err(error), is_final: false }
    }
}

impl Machine {
    /// Applies a normal entry: fires due timers, advances log time, then executes the proposals in order.
    ///
    /// A command that continues in later entries has an outcome that is not final. A retry in its session gets the result.
    ///
    /// # Errors
    /// If the store fails or this version does not know everything in the entry. The replica must then stop.
    pub fn apply(&mut self, entry: &Entry) -> Result<Effects, Error> {
        let Step { mut effects, waits, .. } = self.step(entry)??;
        for (position, wait) in waits {
            if let (Wait::Payloads(references), Some(Outcome { result, .. })) =
                (wait, effects.outcomes.get_mut(position))
            {
                *result = result.clone().and_then(|result| Ok(references.fill(result, |_| false)?));
            }
        }
        Ok(effects)
    }

    /// As [`Machine::apply`], without reading the payloads of results. The inner error is that of a file which the entry needs.
    /// The state has not changed then.
    pub(crate) fn step(&mut self, entry: &Entry) -> Result<Result<Step, Fault>, Error> {
        let mut effects = Effects::default();
        if self.needs_migration {
            self.migrate(&entry.data)?;
        } else if !entry.data.is_empty() && entry.data != migration::ENTRY {
            let batch = self.features.decode_entry(entry.index, &entry.data)?;
            let before = self.checkpoint(&batch);
            match (self.apply_batch(batch, &mut effects), before) {
                (Err(fault), Some(before)) if fault.is_of_file() => {
                    return self.roll_back(before).map(|()| Err(fault));
                }
                (applied, _) => applied?,
            }
            effects.steps = std::mem::take(&mut self.steps);
        }
        self.finish(entry.index, entry.term)?;
        let (waits, completed) = (std::mem::take(&mut self.waits), std::mem::take(&mut self.completed));
        Ok(Ok(Step { effects, waits, completed }))
    }

    /// The current state, if a batch can read a file. It makes the next writes copy parts of the state.
    fn checkpoint(
        &self,
        DecodedBatch { batch, commands }: &DecodedBatch,
    ) -> Option<(Box<dyn StateStore>, History)> {
        let has_timers = self
            .next_deadline
            .is_some_and(|due| due <= LogTime(batch.time_ms).max(self.context.applied.time));
        let might_read = has_timers
            || commands
                .iter()
                .any(|it| it.as_ref().is_none_or(|it| primitives::might_read_files(&it.command)));
        if !might_read || !self.store.files()?.has_files() {
            return None;
        }
        Some((self.store.fork()?, self.history.clone()))
    }

    fn roll_back(&mut self, (store, history): (Box<dyn StateStore>, History)) -> Result<(), Error> {
        let failed = std::mem::replace(self, Self::load(store, history, self.features)?);
        self.context.meter.charge(failed.context.meter.total());
        self.entry_work_max = failed.entry_work_max;
        Ok(())
    }

    /// Reads the files that a command will need, unless it was executed already. It must not be able to need a `lost` piece, which
    /// comes with the fault of its reads.
    pub(crate) fn read_ahead(
        &self,
        proposal: &Proposal,
        command: Option<&Command>,
        lost: &BTreeMap<Fault, (PieceId, String)>,
    ) -> Result<(), Fault> {
        let Some(command) = command else { return Ok(()) };
        if !self.store.files().is_some_and(FileTables::has_files) {
            return Ok(());
        }
        let (store, environment) = (&*self.store, self.query_environment());
        let stored = lost.values().map(|(id, _)| id).filter(|id| self.has_piece(id));
        let needed = primitives::might_need(store, environment, command, stored);
        let loss = needed.and_then(|needed| lost.iter().find(|(_, (id, _))| id == needed));
        match loss.map_or_else(
            || primitives::read_ahead(store, environment, command),
            |(fault, _)| Err(fault.clone()),
        ) {
            Err(fault) if !self.has_result_of(proposal)? => Err(fault),
            _ => Ok(()),
        }
    }

    /// Whether the state has a piece.
    pub(crate) fn has_piece(&self, id: &PieceId) -> bool {
        self.store.piece(id.table, &id.key).is_ok_and(|own| own.is_some_and(|own| own.id() == id))
    }

    /// Whether the session of a proposal has its result.
    pub(crate) fn has_result_of(&self, proposal: &Proposal) -> Result<bool, Fault> {
        let session = match proposal
            .chosen_session
            .as_ref()
            .and_then(|chosen| Name::new(&chosen.uuid, proposal.user).ok())
        {
            Some(name) => self.chosen_session(name)?.unwrap_or_default(),
            None => SessionId(proposal.session_id),
        };
        Ok(self.stored_outcome(session, Sequence(proposal.sequence))?.is_some())
    }

    /// Removes lost pieces, and whatever needs them.
    pub(crate) fn discard_lost(&mut self, pieces: &[PieceId]) -> Result<(), Fault> {
        let applied = &mut self.context.applied;
        applied.index = applied.index.next();
        let environment = self.context.environment(self.context.applied.index, SessionId::default());
        primitives::discard_lost(&mut *self.store, environment, pieces, &mut self.changes)?;
        self.record_changes()?;
        // Outside of an entry, the state must be complete by itself.
        self.next_deadline = primitives::next_deadline(&*self.store)?;
        self.context.applied.save(&mut *self.store)
    }

    /// The tables with files, for changes of their layout.
    pub(crate) fn files_mut(&mut self) -> Option<&mut FileTables> {
        self.store.files_mut()
    }

    /// What a snapshot contains in addition to the state, in bytes.
    pub(crate) fn bytes_beside_state(&self) -> u64 {
        self.history.recent_bytes() + self.results.referenced_bytes
    }

    /// Takes over what the last operation has left. Returns what the answer to a command waits for.
    pub(super) fn settle(&mut self) -> Result<Option<Wait>, Fault> {
        let Some(deferred) = self.context.meter.take_deferred() else { return Ok(None) };
        self.event_references.extend(deferred.events);
        for completed in deferred.completed {
            self.results.complete(&mut *self.store, &completed)?;
            self.completed.push(completed);
        }
        Ok(if deferred.is_in_progress { Some(Wait::End) } else { deferred.result.map(Wait::Payloads) })
    }

    /// Adds the changes since the last call to the history.
    pub(super) fn record_changes(&mut self) -> Result<(), Fault> {
        self.settle()?;
        for (at, change) in self.changes.drain(..).enumerate() {
            let position = self.context.applied.position.next();
            self.context.applied.position = position;
            self.history.push(position, self.context.applied.time, change, self.event_references.remove(&at));
        }
        for (session, sequence) in self.results.unreferenced.drain(..) {
            self.history.set_result(session, sequence, None);
        }
        self.history.trim(&self.context.configuration.limits, self.context.applied.time, self.neighbors);
        self.history.sweep(|primitive| primitives::might_exist(&*self.store, primitive));
        Ok(())
    }

    /// Forgets the changes since the last call, because no watch continues.
    pub(super) fn drop_changes(&mut self) -> Result<(), Fault> {
        self.settle()?;
        self.changes.clear();
        self.event_references.clear();
        self.completed.clear();
        self.record_changes()
    }
}
