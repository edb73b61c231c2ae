//! Tests of the count-min sketch.

use synod_effort::by_effort;
use synod_proto::count_min::v1 as wire;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_types::{ErrorCode, PrimitiveId, PrimitiveKind};

use crate::features::sketch::tests::items;
use crate::testing::Machine;

struct CountMin {
    machine: Machine,
    id: PrimitiveId,
}

impl CountMin {
    fn new() -> Self {
        let mut machine = Machine::new();
        let id = machine.create(PrimitiveKind::CountMin, "c");
        Self { machine, id }
    }

    fn increment(&mut self, numbers: &[u64], count: impl Into<Option<u32>>) -> Vec<u32> {
        let count = count.into();
        let increments = items(numbers.iter().copied()).into_iter();
        let increments = increments.map(|item| wire::Increment { item, count }).collect();
        let request = Operation::CountMinIncrement(wire::IncrementRequest { primitive: None, increments });
        self.machine.apply::<wire::IncrementResponse>(self.id, request).unwrap().counts
    }

    fn query(&mut self, numbers: &[u64]) -> wire::QueryResponse {
        let items = items(numbers.iter().copied());
        self.machine
            .query(self.id, Query::CountMinQuery(wire::QueryRequest { primitive: None, items }))
            .unwrap()
    }

    fn export(&mut self) -> Option<wire::Sketch> {
        let export = Query::CountMinExport(wire::ExportRequest::default());
        self.machine.query::<wire::ExportResponse>(self.id, export).unwrap().sketch
    }

    fn merge(&mut self, sketch: wire::Sketch) -> Result<(), ErrorCode> {
        let merge = Operation::CountMinMerge(wire::MergeRequest { primitive: None, sketch: Some(sketch) });
        self.machine.apply::<wire::MergeResponse>(self.id, merge).map(drop)
    }
}

#[test]
fn estimates_are_never_too_low_and_rarely_too_high() {
    let mut sketch = CountMin::new();
    // Item n is added 20,000 / n times.
    let counts: Vec<_> = (1..=by_effort(2_000, 10_000_u64))
        .map(|number| (number, u32::try_from(20_000 / number).unwrap()))
        .collect();
    for (number, count) in &counts {
        sketch.increment(&[*number], *count);
    }
    let total: u64 = counts.iter().map(|(_, count)| u64::from(*count)).sum();
    let mut too_high = 0;
    for some in counts.chunks(1_000) {
        let found = sketch.query(&some.iter().map(|(number, _)| *number).collect::<Vec<_>>());
        assert_eq!(found.total, total);
        for ((_, count), estimate) in some.iter().zip(found.counts) {
            assert!(estimate >= *count);
            too_high += usize::from(u64::from(estimate - count) > 2 * total / 2_000);
        }
    }
    assert!(too_high <= counts.len() / 128, "{too_high} estimates are too high");
}

#[test]
fn increment_returns_the_new_counts_and_fails_beyond_the_maximum_from_level_6_on() {
    let mut sketch = CountMin::new();
    assert_eq!(sketch.query(&[1]), wire::QueryResponse { counts: vec![0], total: 0 });
    assert_eq!(sketch.increment(&[1, 2, 1], None), [1, 1, 2]);
    assert_eq!(sketch.increment(&[2], 0), [1]);
    assert_eq!(sketch.increment(&[1], u32::MAX - 2), [u32::MAX]);
    let increments = items([2, 1]).into_iter().map(|item| wire::Increment { item, count: None }).collect();
    let beyond = Operation::CountMinIncrement(wire::IncrementRequest { primitive: None, increments });
    assert_eq!(sketch.machine.apply::<()>(sketch.id, beyond), Err(synod_types::ErrorCode::Invalid));
    sketch.machine.level = synod_types::FeatureLevel(5);
    assert_eq!(sketch.increment(&[1], 9), [u32::MAX]);
    assert_eq!(sketch.query(&[2, 1]).counts, [1, u32::MAX]);
    let export = sketch.export().unwrap();
    CountMin::new().merge(export).unwrap();
}

#[test]
fn merge_equals_a_sketch_with_all_items() {
    let (mut all, mut merged) = (CountMin::new(), CountMin::new());
    assert_eq!(merged.export(), None);
    for start in [0, 300, 100] {
        let numbers: Vec<_> = (start..start + 400).collect();
        let mut part = CountMin::new();
        part.increment(&numbers, 5);
        all.increment(&numbers, 5);
        merged.merge(part.export().unwrap()).unwrap();
    }
    assert_eq!(merged.export(), all.export());
}

#[test]
fn merge_rejects_other_size_and_invalid_cells() {
    let mut sketch = CountMin::new();
    let small = wire::Sketch { width: 2, depth: 1, total: 3, cells: vec![1, 0, 0, 0, 2, 0, 0, 0].into() };
    for invalid in [
        wire::Sketch::default(),
        wire::Sketch { total: 4, ..small.clone() },
        wire::Sketch { total: 2, ..small.clone() },
        wire::Sketch { cells: vec![3, 0, 0, 0].into(), ..small.clone() },
        wire::Sketch { cells: vec![0; 9].into(), ..small.clone() },
        wire::Sketch { depth: 33, ..small.clone() },
    ] {
        assert_eq!(sketch.merge(invalid.clone()), Err(ErrorCode::Invalid), "{invalid:?}");
    }
    sketch.merge(small.clone()).unwrap();
    assert_eq!(sketch.export(), Some(small.clone()));
    sketch.merge(small.clone()).unwrap();
    let mut other = CountMin::new();
    other.increment(&[1], 1);
    assert_eq!(other.merge(small), Err(ErrorCode::Invalid));
    assert_eq!(
        other.machine.last_error(),
        "the other sketch has width 2 and depth 1: use one with width 2000 and depth 7"
    );
}
