//! A state machine without a replica, for the tests of this crate.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::event::Event;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as QueryOperation;
use synod_proto::primitive::v1::{self as wire, Command, Create, Options, Query};
use synod_storage::state::{KeyRange, MemoryStore, StateHash, StateRead as _, StateStore as _, Table};
use synod_types::{
    Error, ErrorCode, FeatureLevel, Index, Limits, LogTime, PartitionId, Position, PrimitiveId,
    PrimitiveKind, Sequence, SessionId, SlotTable,
};

use crate::records::keys::META_GAPS;
use crate::{
    Change, Completed, Deferred, Environment, Meter, Placement, UnfinishedTransaction, apply, fire_timer,
    leader_changed, query, session_ended,
};

/// Applies commands one by one, each at its own index, as a replica does. After every rejected command it checks that
/// the state did not change.
pub(crate) struct Machine {
    pub(crate) store: MemoryStore,
    pub(crate) level: FeatureLevel,
    pub(crate) meter: &'static Meter,
    pub(crate) limits: Limits,
    pub(crate) placement: Placement,
    pub(crate) index: Index,
    pub(crate) now: LogTime,
    pub(crate) leader_since: LogTime,
    pub(crate) wall_offset_ms: Option<i64>,
    pub(crate) session: SessionId,
    /// The next command was sent when this was the index, and delayed in the network.
    pub(crate) delayed: Option<Index>,
    /// The commands up to this index are acknowledged by their sessions.
    pub(crate) acknowledged: Index,
    /// The user that sends commands; 0 without access control.
    pub(crate) user: u64,
    /// The primitives that commands create on first use.
    first_uses: BTreeMap<PrimitiveId, Create>,
    position: Position,
    changes: Vec<Change>,
    unfinished: Vec<UnfinishedTransaction>,
    last_error: Option<Error>,
    /// Whether the last command continues in timers, and the results of such commands.
    is_in_progress: bool,
    pub(crate) completed: Vec<Completed>,
}

/// The ID of a primitive, and the command that creates it.
pub(crate) fn described(kind: PrimitiveKind, name: &str) -> (PrimitiveId, Create) {
    let create =
        Create { application: "default".into(), kind: kind.number(), name: name.into(), options: None };
    (PrimitiveId::of("default", kind, name), create)
}

impl Machine {
    pub(crate) fn new() -> Self {
        let slots = SlotTable::new(1).unwrap();
        Self {
            store: MemoryStore::default(),
            level: FeatureLevel::LATEST,
            meter: Box::leak(Box::new(Meter::deferring())),
            limits: Limits::default(),
            placement: Placement { partition: PartitionId(0), slots },
            index: Index(0),
            now: LogTime(1_000_000),
            leader_since: LogTime(0),
            wall_offset_ms: None,
            session: SessionId(0),
            delayed: None,
            acknowledged: Index(0),
            user: 0,
            first_uses: BTreeMap::new(),
            position: Position(0),
            changes: Vec::new(),
            unfinished: Vec::new(),
            last_error: None,
            is_in_progress: false,
            completed: Vec::new(),
        }
    }

    /// The environment of the last command.
    pub(crate) fn environment(&self) -> Environment<'static> {
        // Leaking is acceptable in short tests and avoids lifetimes in every test.
        Environment {
            level: self.level,
            meter: self.meter,
            limits: Box::leak(Box::new(self.limits.clone())),
            placement: Box::leak(Box::new(self.placement.clone())),
            index: self.index,
            position: self.position,
            now: self.now,
            leader_since: self.leader_since,
            wall_offset_ms: self.wall_offset_ms,
            session: self.session,
            sequence: Sequence(self.delayed.unwrap_or(self.index).get()),
            acknowledged: Sequence(self.acknowledged.get()),
            user: self.user,
        }
    }

    /// Applies one command.
    pub(crate) fn apply<R: Message + Default>(
        &mut self,
        primitive: PrimitiveId,
        operation: Operation,
    ) -> Result<R, ErrorCode> {
        let first_use = self.first_uses.get(&primitive).cloned();
        let command = Command {
            primitive: primitive.get(),
            first_use,
            guard: None,
            expected_options: None,
            expected_version: None,
            operation: Some(operation),
        };
        let encoded = self.apply_encoded(command);
        self.decode(encoded)
    }

    /// Applies one command, and the timers that continue it. Returns its encoded response.
    pub(crate) fn apply_encoded(&mut self, command: Command) -> Result<Bytes, Error> {
        let result = self.begin(command)?;
        let index = self.index;
        while self.is_in_progress {
            assert!(self.fire_timer(self.now), "no timer continues the command");
            if let Some(completed) = self.completed.pop_if(|completed| completed.index == index) {
                return Ok(completed.result);
            }
        }
        Ok(result)
    }

    /// Applies one command, but no timer.
    pub(crate) fn begin(&mut self, command: Command) -> Result<Bytes, Error> {
        self.index = self.index.next();
        let (hash, seen) = (self.store.hash(), self.changes.len());
        let environment = self.environment();
        let result = apply(&mut self.store, environment, command, &mut self.changes).unwrap();
        self.delayed = None;
        let deferred = self.settle(seen);
        self.is_in_progress = deferred.is_in_progress;
        if let Err(error) = &result {
            assert_eq!(self.store.hash(), hash, "a rejected command changed the state: {error}");
            assert_eq!(self.changes.len(), seen, "a rejected command emitted an event: {error}");
        }
        result.map(|result| {
            deferred
                .result
                .iter()
                .fold(result, |result, references| references.fill(result, |_| false).unwrap())
        })
    }

    /// Executes one query.
    pub(crate) fn query<R: Message + Default>(
        &mut self,
        primitive: PrimitiveId,
        operation: QueryOperation,
    ) -> Result<R, ErrorCode> {
        let asked = Query { primitive: primitive.get(), operation: Some(operation), must_exist: false };
        let encoded = query(&self.store, self.environment(), &asked).unwrap();
        self.decode(encoded)
    }

    fn decode<R: Message + Default>(&mut self, encoded: Result<Bytes, Error>) -> Result<R, ErrorCode> {
        encoded.map(|response| R::decode(response).unwrap()).map_err(|error| {
            let code = error.code();
            self.last_error = Some(error);
            code
        })
    }

    /// Ends an operation: counts the changes after the first `seen`, and adds their payloads.
    fn settle(&mut self, seen: usize) -> Deferred {
        self.position.0 += (self.changes.len() - seen) as u64;
        let mut deferred = self.meter.take_deferred().unwrap_or_default();
        for (at, references) in &deferred.events {
            let event = wire::Event { event: Some(self.changes[*at].event.clone()), ..Default::default() };
            let filled = references.fill(event.encode_to_vec().into(), |_| false).unwrap();
            self.changes[*at].event = wire::Event::decode(filled).unwrap().event.unwrap();
        }
        self.completed.append(&mut deferred.completed);
        deferred
    }

    /// Creates a primitive of the application "default".
    pub(crate) fn create(&mut self, kind: PrimitiveKind, name: &str) -> PrimitiveId {
        let (primitive, create) = described(kind, name);
        let _: synod_proto::primitive::v1::CreateResponse =
            self.apply(primitive, Operation::Create(create)).unwrap();
        primitive
    }

    /// Creates a primitive with options.
    pub(crate) fn configure(&mut self, name: &str, options: OfType) -> PrimitiveId {
        let (primitive, create) = described(options.kind().unwrap(), name);
        let options = Some(Options { of_type: Some(options) });
        self.apply::<()>(primitive, Operation::Create(Create { options, ..create })).unwrap();
        primitive
    }

    /// Lets later commands create a primitive on first use.
    pub(crate) fn create_on_first_use(&mut self, kind: PrimitiveKind, name: &str) -> PrimitiveId {
        let (primitive, create) = described(kind, name);
        self.first_uses.insert(primitive, create);
        primitive
    }

    /// Advances log time and fires due timers, as an entry without commands does. Returns how many timers fired.
    pub(crate) fn advance_ms(&mut self, duration_ms: u64) -> u64 {
        let (until, mut fired) = (self.now.plus_ms(duration_ms), 0);
        while self.fire_timer(until) {
            fired += 1;
        }
        self.now = until;
        fired
    }

    /// Fires the next timer that is due at a time. Returns whether there was one.
    pub(crate) fn fire_timer(&mut self, until: LogTime) -> bool {
        let (environment, seen) =
            (Environment { index: self.index.next(), ..self.environment() }, self.changes.len());
        let has_fired =
            fire_timer(&mut self.store, environment, until, &mut self.changes, &mut self.unfinished).unwrap();
        if has_fired {
            self.index = self.index.next();
        }
        self.settle(seen);
        has_fired
    }

    /// Advances log time to the start of a new leader and fires due timers.
    pub(crate) fn change_leader_after_ms(&mut self, duration_ms: u64) -> u64 {
        self.change_leader(duration_ms, false)
    }

    /// As [`Machine::change_leader_after_ms`], for a time that only the wall clocks have counted.
    pub(crate) fn skip_ms(&mut self, duration_ms: u64) -> u64 {
        self.change_leader(duration_ms, true)
    }

    fn change_leader(&mut self, duration_ms: u64, skips: bool) -> u64 {
        let before = self.environment();
        self.leader_since = self.now.plus_ms(duration_ms);
        leader_changed(&mut self.store, &before, self.leader_since, skips).unwrap();
        self.advance_ms(duration_ms)
    }

    /// Ends a session.
    pub(crate) fn end_session(&mut self, session: SessionId) {
        self.index = self.index.next();
        let (environment, seen) = (self.environment(), self.changes.len());
        session_ended(&mut self.store, environment, session, &mut self.changes).unwrap();
        self.settle(seen);
    }

    /// A machine with the same state, loaded pair by pair as from a snapshot.
    pub(crate) fn restored(&self) -> Self {
        let mut store = MemoryStore::default();
        for table in Table::ALL {
            for pair in self.store.scan(table, KeyRange::all()) {
                let (key, value) = pair.unwrap();
                store.put(table, &key, &value).unwrap();
            }
        }
        Self { store, ..self.copy() }
    }

    /// A machine with the same state.
    pub(crate) fn copy(&self) -> Self {
        let store = self.store.clone();
        Self {
            store,
            limits: self.limits.clone(),
            placement: self.placement.clone(),
            first_uses: self.first_uses.clone(),
            changes: Vec::new(),
            unfinished: Vec::new(),
            last_error: None,
            completed: Vec::new(),
            ..*self
        }
    }

    /// Whether the store is empty, except for the record of leader changes.
    pub(crate) fn is_empty(&self) -> bool {
        self.store.len() == u64::from(self.store.get(Table::Meta, META_GAPS).unwrap().is_some())
    }

    /// The changes since the last call.
    pub(crate) fn take_changes(&mut self) -> Vec<Change> {
        std::mem::take(&mut self.changes)
    }

    /// The transactions that the leader must end, since the last call.
    pub(crate) fn take_unfinished(&mut self) -> Vec<UnfinishedTransaction> {
        std::mem::take(&mut self.unfinished)
    }

    /// The events of the changes since the last call.
    pub(crate) fn take_events(&mut self) -> Vec<Event> {
        self.take_changes().into_iter().map(|change| change.event).collect()
    }

    pub(crate) fn hash(&self) -> StateHash {
        self.store.hash()
    }

    /// The text of the last error.
    pub(crate) fn last_error(&self) -> &str {
        self.last_error.as_ref().map_or("", Error::message)
    }
}
