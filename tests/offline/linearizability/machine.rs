//! The product's own state machines as the sequential object. Executing requests one by one gives a linearizable
//! history by construction.

use bytes::Bytes;
use synod_primitives::{
    Change, Environment, Meter, Placement, apply, fire_timer, query, scan, session_ended,
};
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::query::Operation as QueryOperation;
use synod_proto::primitive::v1::scan::Operation as ScanOperation;
use synod_proto::primitive::v1::{Command, Create, Query, Scan};
use synod_storage::state::{MemoryStore, StateRead as _, StateStore as _};
use synod_testkit::linearizability::models::primitives::{Input, Output};
use synod_testkit::linearizability::models::{election, lock};
use synod_testkit::linearizability::wire;
use synod_types::{
    Index, Limits, LogTime, Monotonic, PartitionId, Position, PrimitiveId, PrimitiveKind, Sequence,
    SessionId, SlotTable,
};

const PARTITION: PartitionId = PartitionId(0);

/// A request in its wire format.
#[derive(Clone, Debug)]
pub(crate) enum Request {
    Command(SessionId, PrimitiveId, Operation),
    Query(PrimitiveId, QueryOperation),
    Scan(PrimitiveId, ScanOperation),
    EndSession(PrimitiveId, PrimitiveKind, SessionId),
}

impl Request {
    /// Whether the request adds messages to a stream, or items to a sketch.
    pub(crate) fn adds_data(&self) -> bool {
        matches!(
            self,
            Self::Command(
                _,
                _,
                Operation::StreamPublish(_)
                    | Operation::BloomAdd(_)
                    | Operation::CountMinIncrement(_)
                    | Operation::TDigestAdd(_)
            )
        )
    }

    /// Whether the models cover the request.
    pub(crate) fn is_modeled(&self) -> bool {
        self.find_input().is_some()
    }

    /// The request as an input of the models.
    pub(crate) fn input(&self) -> Input {
        self.find_input().unwrap()
    }

    fn find_input(&self) -> Option<Input> {
        Some(match self.clone() {
            Self::Command(session, primitive, operation) => {
                wire::command(session, 0, PARTITION, &command(primitive, operation))?
            }
            Self::Query(primitive, operation) => wire::query(
                PARTITION,
                &Query { primitive: primitive.get(), operation: Some(operation), ..Default::default() },
            )?,
            Self::Scan(primitive, operation) => wire::scan(
                PARTITION,
                &Scan { primitive: primitive.get(), operation: Some(operation), ..Default::default() },
            )?,
            Self::EndSession(primitive, PrimitiveKind::Lock, session) => {
                let action = lock::Action::EndSession(session.get());
                Input::Lock(lock::Input { lock: primitive, action })
            }
            Self::EndSession(primitive, _, session) => {
                let action = election::Action::EndSession(session.get());
                Input::Election(election::Input { election: primitive, action })
            }
        })
    }
}

/// The state machines of one partition, with one primitive of each type. Only the keyed ones are created before their
/// first use. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Machine {
    store: MemoryStore,
    pub(crate) index: Index,
    now: LogTime,
    position: Position,
}

/// The primitive of a type that every [`Machine`] has.
pub(crate) fn primitive(kind: PrimitiveKind) -> PrimitiveId {
    PrimitiveId::of("default", kind, kind.as_str())
}

fn create(kind: PrimitiveKind) -> Create {
    Create { application: "default".into(), kind: kind.number(), name: kind.as_str().into(), options: None }
}

/// A command that creates its primitive on first use, as those of clients do.
fn command(primitive: PrimitiveId, operation: Operation) -> Command {
    let first_use = operation.kind().filter(|kind| !kind.is_keyed()).map(create);
    Command {
        primitive: primitive.get(),
        first_use,
        guard: None,
        expected_options: None,
        expected_version: None,
        operation: Some(operation),
    }
}

impl Machine {
    pub(crate) fn new() -> Self {
        let mut machine =
            Self { store: MemoryStore::default(), index: Index(0), now: LogTime(0), position: Position(0) };
        for kind in PrimitiveKind::ALL.into_iter().filter(|kind| kind.is_keyed()) {
            let command = command(primitive(kind), Operation::Create(create(kind)));
            machine.change(SessionId(0), |store, environment, changes| {
                apply(store, environment, command, changes).unwrap().unwrap()
            });
        }
        machine
    }

    /// Applies a change at the next index.
    fn change<T>(
        &mut self,
        session: SessionId,
        change: impl FnOnce(&mut MemoryStore, Environment<'_>, &mut Vec<Change>) -> T,
    ) -> T {
        let (limits, slots) = (Limits::default(), SlotTable::new(1).unwrap());
        let placement = Placement { partition: PARTITION, slots };
        let meter = Meter::default();
        let environment = self.environment(&limits, &placement, &meter, session, self.index.next());
        let mut changes = Vec::new();
        let result = change(&mut self.store, environment, &mut changes);
        self.index = self.index.next();
        self.position.0 += changes.len() as u64;
        result
    }

    fn environment<'a>(
        &self,
        limits: &'a Limits,
        placement: &'a Placement,
        meter: &'a Meter,
        session: SessionId,
        index: Index,
    ) -> Environment<'a> {
        let Self { now, position, .. } = *self;
        // Commands arrive in the order in which they were sent.
        let (sequence, acknowledged) = (Sequence(index.get()), Sequence(0));
        Environment {
            limits,
            placement,
            index,
            position,
            now,
            leader_since: LogTime(0),
            wall_offset_ms: None,
            level: synod_types::FeatureLevel::LATEST,
            meter,
            session,
            sequence,
            acknowledged,
            user: 0,
        }
    }

    /// Sets log time to the clock of the history, and fires due timers.
    pub(crate) fn advance_to(&mut self, now: Monotonic) {
        let until = LogTime(now.as_nanos() / 1_000_000);
        while self.change(SessionId(0), |store, environment, changes| {
            fire_timer(store, environment, until, changes, &mut Vec::new()).unwrap()
        }) {}
        self.now = until;
    }

    /// Whether the contents differ.
    pub(crate) fn differs_from(&self, other: &Self) -> bool {
        self.store.hash() != other.store.hash()
    }

    /// Executes a request.
    pub(crate) fn execute(&mut self, request: &Request) -> Output {
        let input = request.input();
        match request.clone() {
            Request::Command(session, primitive, operation) => {
                let command = command(primitive, operation);
                let result = self.change(session, |store, environment, changes| {
                    apply(store, environment, command, changes).unwrap()
                });
                wire::answer(&input, result.map_err(|error| error.code())).unwrap()
            }
            Request::Query(primitive, operation) => {
                let wire_request =
                    Query { primitive: primitive.get(), operation: Some(operation), ..Default::default() };
                let result =
                    self.read(|store, environment| query(store, environment, &wire_request).unwrap());
                wire::answer(&input, result.map_err(|error| error.code())).unwrap()
            }
            Request::Scan(primitive, operation) => {
                let wire_request =
                    Scan { primitive: primitive.get(), operation: Some(operation), ..Default::default() };
                let mut chunks: Vec<Bytes> = Vec::new();
                let mut scan = self.read(|store, environment| {
                    scan(store.snapshot(), environment, &wire_request).unwrap().unwrap()
                });
                while let Some(chunk) = scan.next_chunk().unwrap() {
                    chunks.push(chunk);
                }
                wire::listing(&input, &chunks).unwrap()
            }
            Request::EndSession(_, _, session) => {
                self.change(SessionId(0), |store, environment, changes| {
                    session_ended(store, environment, session, changes).unwrap();
                });
                wire::answer(&input, Ok(Bytes::new())).unwrap()
            }
        }
    }

    fn read<T>(&self, read: impl FnOnce(&MemoryStore, Environment<'_>) -> T) -> T {
        let (limits, slots) = (Limits::default(), SlotTable::new(1).unwrap());
        let placement = Placement { partition: PARTITION, slots };
        read(&self.store, self.environment(&limits, &placement, &Meter::default(), SessionId(0), self.index))
    }
}
