//! Tests of undo, with a copy of a machine as the backup.

mod all_types;
mod current_data;
mod rules;

use prost::Message as _;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::undo::{Add, Begin, Commit, Finish, Record, Step};
use synod_proto::primitive::v1::{Command, Create, Delete, Undo, UndoResponse};
use synod_types::{Error, PrimitiveId, PrimitiveKind, SessionId};

use super::extract::{Portion, Settled};
use super::tokens::token_record;
use crate::testing::{Machine, described};

const SESSION: SessionId = SessionId(77);

/// The primitive "p" of a type in a backup.
#[derive(Clone)]
struct Backup {
    primitive: PrimitiveId,
    create: Create,
    begin: Begin,
    length: Option<u64>,
    records: Vec<Record>,
    index: u64,
}

impl Backup {
    fn of(machine: &Machine, kind: PrimitiveKind) -> Option<Self> {
        Self::shifted(machine, kind, 0)
    }

    /// The backup for a partition whose log time is further ahead.
    fn shifted(machine: &Machine, kind: PrimitiveKind, shift_ms: i64) -> Option<Self> {
        let portion = Portion { shift_ms, ..Portion::ALL };
        let state = Settled::new(Box::new(machine.store.clone()), machine.environment(), &[]).unwrap();
        let (primitive, create) = described(kind, "p");
        let found =
            state.primitives().unwrap().into_iter().find(|(_, it)| it.primitive == primitive.get())?;
        let (begin, length) = state.measure(&found, portion).unwrap();
        let mut records = Vec::new();
        let mut keep = |record| {
            records.push(record);
            Ok(())
        };
        state.records(&found, portion, &mut keep).unwrap();
        records.extend(state.tokens(&found.1).unwrap().into_iter().map(token_record));
        let create = Create { options: found.1.options, ..create };
        Some(Self { primitive, create, begin, length, records, index: state.index().get() })
    }

    fn step(&self, machine: &mut Machine, id: u64, step: Step) -> Result<UndoResponse, Error> {
        let operation = Some(Operation::Undo(Undo { id, step: Some(step) }));
        let first_use = Some(self.create.clone());
        let command = Command { primitive: self.primitive.get(), first_use, operation, ..Command::default() };
        let session = std::mem::replace(&mut machine.session, SESSION);
        let response = machine.apply_encoded(command);
        machine.session = session;
        response.map(|response| UndoResponse::decode(response).unwrap())
    }

    /// Sends all records, and returns the response to `begin`.
    fn stage(&self, machine: &mut Machine, replace: bool) -> Result<UndoResponse, Error> {
        let begun = self.step(machine, 0, Step::Begin(Begin { replace, ..self.begin }))?;
        for records in self.records.chunks(7).filter(|_| !begun.is_kept) {
            self.step(machine, begun.id, Step::Add(Add { records: records.to_vec() }))?;
        }
        machine.index.0 = machine.index.get().max(self.index);
        Ok(begun)
    }

    /// Stages and commits. Returns the ID, and fires no timer.
    fn commit(&self, machine: &mut Machine, replace: bool) -> u64 {
        let id = self.stage(machine, replace).unwrap().id;
        self.step(machine, id, Step::Commit(Commit::default())).unwrap();
        id
    }

    fn undo(&self, machine: &mut Machine, replace: bool) -> Result<UndoResponse, Error> {
        let begun = self.stage(machine, replace)?;
        let id = begun.id;
        let response =
            if begun.is_kept { begun } else { self.step(machine, id, Step::Commit(Commit::default()))? };
        machine.advance_ms(0);
        if response.is_kept || response.has_ended {
            return Ok(response);
        }
        self.finish(machine, id)
    }

    fn finish(&self, machine: &mut Machine, id: u64) -> Result<UndoResponse, Error> {
        self.step(machine, id, Step::Finish(Finish {}))
    }
}

fn delete(machine: &mut Machine, primitive: PrimitiveId) {
    machine.apply::<()>(primitive, Operation::Delete(Delete {})).unwrap();
}
