//! Executes log entries by the rules of `cd5f0c6`: timers, sessions and the registry.
//!
//! The replay changes the state as that release did. It computes no responses and no events, because no client waits for them.

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message as _;
use synod_proto::log::v1::proposal::Body;
use synod_proto::log::v1::{Batch, OpenSession, Proposal, SessionRecord};
use synod_storage::state::{Fault, KeyRange, Table};
use synod_types::{Application, LogTime, PrimitiveId, PrimitiveKind, PrimitiveName, SessionId};

use super::election::Election;
use super::lock::Lock;
use super::messages::{Command, Create, Description, MapStep, Operation};
use super::records::{
    FORMAT, ITEM, Records, Stop, name_key, require, split_number, split_timer, tagged, unreadable,
};
use crate::machine::Machine;
use crate::machine::meta::{decode, encode};

/// The six types of the release.
pub(super) fn kind_of(number: u32) -> Option<PrimitiveKind> {
    PrimitiveKind::from_number(number).filter(|_| number <= PrimitiveKind::Election.number())
}

impl Machine {
    /// Applies the data of a normal entry that `cd5f0c6` logged.
    pub(super) fn replay(&mut self, data: &Bytes) -> Result<(), Fault> {
        let batch = Batch::decode(data.clone()).map_err(|_| unreadable("log entry"))?;
        let applied = &mut self.context.applied;
        applied.time = applied.time.max(LogTime(batch.time_ms));
        if batch.leader_change {
            applied.leader_since = applied.time;
        }
        while self.replay_timer()? {}
        for proposal in batch.proposals {
            self.context.applied.index = self.context.applied.index.next();
            match self.replay_proposal(proposal) {
                Ok(()) | Err(Stop::Rejected) => {}
                Err(Stop::Fault(fault)) => return Err(fault),
            }
        }
        Ok(())
    }

    pub(super) fn records(&mut self, primitive: u64, session: u64) -> Records<'_> {
        let environment = self.context.environment(self.context.applied.index, SessionId(session));
        Records { store: &mut *self.store, environment, primitive }
    }

    /// Fires the first timer if it is due. A timer runs at its deadline, with the index of the next command.
    fn replay_timer(&mut self) -> Result<bool, Fault> {
        let Some(key) = self.store.keys(Table::Timers, KeyRange::all()).next() else { return Ok(false) };
        let (timer, primitive, subkey) = split_timer(&key)?;
        if timer.deadline_ms > self.context.applied.time.get() {
            return Ok(false);
        }
        self.store.delete(Table::Timers, &key)?;
        let mut records = self.records(primitive, 0);
        records.environment.index = records.environment.index.next();
        records.environment.now = LogTime(timer.deadline_ms);
        match records.kind()? {
            Some(PrimitiveKind::Lock) => Lock::open(records)?.timer_fired(timer, subkey)?,
            Some(kind @ (PrimitiveKind::Value | PrimitiveKind::Map | PrimitiveKind::Set)) => {
                records.expire(kind, timer, subkey)?;
            }
            _ => {}
        }
        Ok(true)
    }

    fn replay_proposal(&mut self, proposal: Proposal) -> Result<(), Stop> {
        let session = proposal.session_id;
        match proposal.body {
            Some(Body::OpenSession(open)) => self.replay_open(open),
            Some(Body::CloseSession(_)) => self.replay_close(session),
            Some(Body::Command(encoded)) => {
                if session != 0 {
                    self.replay_admission(session, proposal.sequence, proposal.acknowledged)?;
                }
                require(encoded.len() as u64 <= self.context.configuration.limits.request_bytes)?;
                let command = Command::decode(encoded).map_err(|_| Stop::Rejected)?;
                self.records(command.primitive, session).execute(command.operation.ok_or(Stop::Rejected)?)
            }
            _ => Err(Stop::Rejected),
        }
    }

    fn replay_open(&mut self, OpenSession { timeout_ms, client }: OpenSession) -> Result<(), Stop> {
        require((1_000..=86_400_000).contains(&timeout_ms) && client.len() <= 255)?;
        require(self.open_sessions.total() < self.context.configuration.limits.sessions)?;
        let record = SessionRecord { timeout_ms, client, ..SessionRecord::default() };
        self.store.put(Table::Sessions, &self.context.applied.index.get().to_be_bytes(), &encode(&record))?;
        self.open_sessions.opened(0);
        Ok(())
    }

    fn replay_close(&mut self, session: u64) -> Result<(), Stop> {
        let key = session.to_be_bytes();
        require(self.store.delete(Table::Sessions, &key)?)?;
        self.open_sessions.closed(0);
        self.delete_range(Table::Results, KeyRange::prefix(key))?;
        let mut primitives = BTreeSet::new();
        for owned in self.store.keys(Table::Ownership, KeyRange::prefix(key)) {
            primitives.insert(split_number(split_number(&owned)?.1)?.0);
        }
        for primitive in primitives {
            let records = self.records(primitive, session);
            let owned = records.owned(session)?;
            match records.kind()? {
                Some(PrimitiveKind::Lock) => Lock::open(records)?.session_ended(&owned)?,
                Some(PrimitiveKind::Election) => Election::open(records)?.session_ended(&owned)?,
                _ => {}
            }
        }
        Ok(self.delete_range(Table::Ownership, KeyRange::prefix(key))?)
    }

    /// Records a request of a session. Rejects it if it was executed before, or must not be executed.
    fn replay_admission(&mut self, session: u64, sequence: u64, acknowledged: u64) -> Result<(), Stop> {
        let result_key = |sequence: u64| [session, sequence].map(u64::to_be_bytes).concat();
        let stored = self.store.get(Table::Sessions, &session.to_be_bytes())?.ok_or(Stop::Rejected)?;
        let mut record: SessionRecord = decode(&stored, "session")?;
        if acknowledged > record.floor {
            let range =
                KeyRange::between(result_key(record.floor + 1), result_key(acknowledged.saturating_add(1)));
            self.delete_range(Table::Results, range)?;
            record.floor = acknowledged;
            self.store.put(Table::Sessions, &session.to_be_bytes(), &encode(&record))?;
        }
        // In `cd5f0c6`, this field of the limits is a number of results.
        let results_max = self.context.configuration.limits.session_result_bytes;
        require(sequence > record.floor && sequence - record.floor <= results_max)?;
        require(!self.store.put(Table::Results, &result_key(sequence), &[])?)
    }

    pub(super) fn delete_range(&mut self, table: Table, range: KeyRange) -> Result<(), Fault> {
        let keys: Vec<_> = self.store.keys(table, range).collect();
        keys.iter().try_for_each(|key| self.store.delete(table, key).map(drop))
    }
}

impl Records<'_> {
    fn kind(&self) -> Result<Option<PrimitiveKind>, Fault> {
        Ok(self.description()?.and_then(|description| kind_of(description.kind)))
    }

    fn execute(mut self, operation: Operation) -> Result<(), Stop> {
        use Operation as O;
        use PrimitiveKind::{Counter, Map, Set, Value};
        match (self.kind()?, operation) {
            (None, O::Create(create)) => self.create(create),
            (Some(kind), O::Delete(())) => Ok(self.delete_primitive(kind)?),
            (Some(Counter), O::CounterSet(set)) => self.count(|_| Some(set.value)),
            (Some(Counter), O::CounterUpdate(it)) => {
                self.count(|found| (found == it.expected).then_some(it.value))
            }
            (Some(Counter), O::CounterIncrement(by)) => {
                self.count(|found| Some(found.wrapping_add(by.value)))
            }
            (Some(Counter), O::CounterDecrement(by)) => {
                self.count(|found| Some(found.wrapping_sub(by.value)))
            }
            (Some(Value), operation) => self.change_value(operation),
            (Some(Map), O::MapPut(put)) => self.transact(vec![Some(MapStep::Put(put))]),
            (Some(Map), O::MapInsert(insert)) => self.transact(vec![Some(MapStep::Insert(insert))]),
            (Some(Map), O::MapUpdate(update)) => self.transact(vec![Some(MapStep::Update(update))]),
            (Some(Map), O::MapRemove(remove)) => self.transact(vec![Some(MapStep::Remove(remove))]),
            (Some(Map), O::MapTransact(all)) => {
                require(all.steps.len() as u64 <= self.environment.limits.transaction_operations)?;
                self.transact(all.steps.into_iter().map(|step| step.step).collect())
            }
            (Some(Map), O::MapClear(_)) | (Some(Set), O::SetClear(_)) => Ok(self.clear()?),
            (Some(Set), O::SetAdd(add)) => self.add_element(&add.element, add.ttl_ms),
            (Some(Set), O::SetRemove(element)) => self.remove_element(&element.name),
            (Some(PrimitiveKind::Lock), operation) => Lock::open(self)?.execute(operation),
            (Some(PrimitiveKind::Election), operation) => Election::open(self)?.execute(operation),
            _ => Err(Stop::Rejected),
        }
    }

    fn create(self, Create { application, kind, name }: Create) -> Result<(), Stop> {
        require(Application::new(&*application).is_ok() && PrimitiveName::new(&*name).is_ok())?;
        let known = kind_of(kind).ok_or(Stop::Rejected)?;
        require(PrimitiveId::legacy(&application, known, &name).get() == self.primitive)?;
        let name_key = name_key(&application, &name);
        require(self.store.get(Table::Registry, &name_key)?.is_none())?;
        let (primitive, created_index) = (self.primitive, self.environment.index.get());
        let description = Description { application, kind, name, primitive, created_index };
        let stored = [&[FORMAT, known as u8][..], &description.encode_to_vec()].concat();
        self.store.put(Table::Registry, &self.registry_key(), &stored)?;
        self.store.put(Table::Registry, &name_key, &tagged(FORMAT, &primitive.to_be_bytes()))?;
        Ok(())
    }

    fn delete_primitive(mut self, kind: PrimitiveKind) -> Result<(), Fault> {
        if let Some(Description { application, name, .. }) = self.description()? {
            self.store.delete(Table::Registry, &name_key(&application, &name))?;
        }
        self.store.delete(Table::Registry, &self.registry_key())?;
        match kind {
            PrimitiveKind::Counter => self.delete(ITEM, b""),
            PrimitiveKind::Lock => Lock::open(self)?.delete(),
            PrimitiveKind::Election => Election::open(self)?.delete(),
            _ => self.clear(),
        }
    }
}
