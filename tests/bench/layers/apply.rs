//! Cost of commands and queries, by primitive type, on a large state.

use std::hint::black_box;

use std::sync::LazyLock;

use bytes::Bytes;
use criterion::Criterion;
use synod_primitives::{Environment, Placement, apply, query};
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::query::Operation as QueryOperation;
use synod_proto::primitive::v1::{Command, Create, Query};
use synod_proto::samples::typical::{KEYS, commands, read, writes_before_reads};
use synod_storage::state::{MemoryStore, StateStore as _};
use synod_types::{
    Index, Limits, LogTime, PartitionId, Position, PrimitiveId, PrimitiveKind, Sequence, SessionId, SlotTable,
};

/// The distance between the numbers of consecutive reads. It has no factor in common with `KEYS`, so reads visit all numbers.
const READ_STRIDE: u64 = 61_803;

static METER: LazyLock<synod_primitives::Meter> = LazyLock::new(Default::default);

fn environment<'a>(limits: &'a Limits, placement: &'a Placement, index: Index) -> Environment<'a> {
    Environment {
        limits,
        placement,
        index,
        position: Position(index.get()),
        now: LogTime(1_000_000),
        leader_since: LogTime(0),
        wall_offset_ms: None,
        level: synod_types::FeatureLevel::LATEST,
        meter: &METER,
        session: SessionId(1),
        sequence: Sequence(index.get()),
        acknowledged: Sequence(index.get() - 1),
        user: 0,
    }
}

/// A state and the index of its last command.
struct Machine {
    store: MemoryStore,
    limits: Limits,
    placement: Placement,
    index: Index,
    changes: Vec<synod_primitives::Change>,
}

impl Machine {
    fn new() -> Self {
        let slots = SlotTable::new(1).unwrap();
        let placement = Placement { partition: PartitionId(0), slots };
        let (store, limits) = (MemoryStore::default(), Limits::default());
        Self { store, limits, placement, index: Index(0), changes: Vec::new() }
    }

    fn apply(&mut self, primitive: PrimitiveId, operation: Operation) -> Bytes {
        self.index = self.index.next();
        let environment = environment(&self.limits, &self.placement, self.index);
        let command =
            Command { primitive: primitive.get(), operation: Some(operation), ..Default::default() };
        let answer = apply(&mut self.store, environment, command, &mut self.changes).unwrap();
        self.changes.clear();
        self.store.commit().unwrap();
        answer.unwrap()
    }

    fn query(&self, primitive: PrimitiveId, operation: QueryOperation) -> Bytes {
        let asked = Query { primitive: primitive.get(), must_exist: false, operation: Some(operation) };
        query(&self.store, environment(&self.limits, &self.placement, self.index), &asked).unwrap().unwrap()
    }

    fn create(&mut self, kind: PrimitiveKind) -> PrimitiveId {
        let name = kind.as_str();
        let primitive = PrimitiveId::of("default", kind, name);
        let create =
            Create { application: "default".into(), kind: kind.number(), name: name.into(), options: None };
        self.apply(primitive, Operation::Create(create));
        primitive
    }
}

pub(crate) fn benchmarks(criterion: &mut Criterion) {
    writes(criterion);
    reads(criterion);
}

fn writes(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("apply");
    for kind in PrimitiveKind::ALL {
        let mut machine = Machine::new();
        let (primitive, mut number) = (machine.create(kind), 0);
        let mut step = || {
            let (write, removal) = commands(kind, number);
            for operation in std::iter::once(write).chain(removal) {
                black_box(machine.apply(primitive, operation));
            }
            number += 1;
        };
        let what = if commands(kind, KEYS).1.is_some() { "write and remove" } else { "write" };
        // Only a benchmark that runs fills its primitive, and only once.
        let mut missing = 0..KEYS;
        group.bench_function(format!("{kind} {what}"), |bencher| {
            missing.by_ref().for_each(|_| step());
            bencher.iter(&mut step);
        });
    }
    group.finish();
}

fn reads(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("query");
    for kind in PrimitiveKind::ALL {
        let mut machine = Machine::new();
        let (primitive, mut number) = (machine.create(kind), 0);
        // Only a benchmark that runs fills its primitive, and only once.
        let mut missing = writes_before_reads(kind, KEYS);
        group.bench_function(format!("{kind} read"), |bencher| {
            for write in missing.by_ref() {
                machine.apply(primitive, write);
            }
            bencher.iter(|| {
                number = (number + READ_STRIDE) % KEYS;
                machine.query(primitive, read(kind, number))
            });
        });
    }
    group.finish();
}
