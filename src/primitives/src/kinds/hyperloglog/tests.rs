//! Tests of the HyperLogLog.

use bytes::Bytes;
use synod_proto::hyperloglog::v1 as wire;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_types::{ErrorCode, PrimitiveId, PrimitiveKind};

use crate::features::sketch::tests::items;
use crate::testing::Machine;

const REGISTERS: usize = 16_384;

struct HyperLogLog {
    machine: Machine,
    id: PrimitiveId,
}

impl HyperLogLog {
    fn new() -> Self {
        let mut machine = Machine::new();
        let id = machine.create(PrimitiveKind::HyperLogLog, "h");
        Self { machine, id }
    }

    /// With these items.
    fn of(numbers: std::ops::Range<u64>) -> Self {
        let mut new = Self::new();
        new.add(numbers);
        new
    }

    fn add(&mut self, numbers: std::ops::Range<u64>) -> bool {
        let mut changed = false;
        for start in numbers.clone().step_by(1_000) {
            let items = items(start..numbers.end.min(start + 1_000));
            let add = Operation::HyperloglogAdd(wire::AddRequest { primitive: None, items });
            changed |= self.machine.apply::<wire::AddResponse>(self.id, add).unwrap().changed;
        }
        changed
    }

    fn count(&mut self) -> u64 {
        let count = Query::HyperloglogCount(wire::CountRequest::default());
        self.machine.query::<wire::CountResponse>(self.id, count).unwrap().count
    }

    fn export(&mut self) -> Bytes {
        let export = Query::HyperloglogExport(wire::ExportRequest::default());
        self.machine.query::<wire::ExportResponse>(self.id, export).unwrap().registers
    }

    fn merge(&mut self, registers: Bytes) -> Result<bool, ErrorCode> {
        let merge = Operation::HyperloglogMerge(wire::MergeRequest { primitive: None, registers });
        self.machine.apply::<wire::MergeResponse>(self.id, merge).map(|response| response.changed)
    }
}

#[test]
fn estimate_is_within_three_standard_errors() {
    let mut sketch = HyperLogLog::new();
    assert_eq!(sketch.count(), 0);
    let mut added = 0;
    for count in [1, 10, 100, 1_000, 10_000, 100_000, 1_000_000] {
        sketch.add(added..count);
        added = count;
        let error = sketch.count().abs_diff(count);
        assert!(error as f64 <= count as f64 * 0.0244, "{} instead of {count}", sketch.count());
    }
}

#[test]
fn adding_an_item_again_changes_nothing() {
    let mut sketch = HyperLogLog::of(0..1_000);
    let hash = sketch.machine.hash();
    sketch.machine.take_events();
    assert!(!sketch.add(0..1_000));
    assert_eq!((sketch.machine.hash(), sketch.machine.take_events().len()), (hash, 0));
}

#[test]
fn merge_is_the_union_in_any_order() {
    let parts = [0..5_000, 3_000..20_000, 18_000..18_500];
    let exports = parts.map(|part| HyperLogLog::of(part).export());
    let expected = HyperLogLog::of(0..20_000).export();
    for order in [[0, 1, 2], [2, 1, 0], [1, 0, 2]] {
        let mut union = HyperLogLog::new();
        for part in order {
            assert!(union.merge(exports[part].clone()).is_ok());
        }
        assert_eq!(union.export(), expected);
        assert_eq!(union.merge(exports[0].clone()), Ok(false), "a merge is idempotent");
    }
}

#[test]
fn merge_rejects_invalid_registers() {
    let mut sketch = HyperLogLog::new();
    let mut registers = vec![0; REGISTERS];
    assert_eq!(sketch.merge(registers.clone().into()), Ok(false));
    registers[7] = 51;
    assert_eq!(sketch.merge(registers.clone().into()), Ok(true));
    registers[7] = 52;
    assert_eq!(sketch.merge(registers.into()), Err(ErrorCode::Invalid));
    assert_eq!(sketch.merge(vec![0; REGISTERS - 1].into()), Err(ErrorCode::Invalid));
}

#[test]
fn precision_sets_the_size_and_the_error() {
    for (precision, error_max) in [(10, 2_600), (16, 330)] {
        let mut sketch = HyperLogLog::new();
        sketch.machine.configure("h", OfType::Hyperloglog(wire::Options { precision }));
        sketch.add(0..20_000);
        assert!(sketch.count().abs_diff(20_000) <= error_max, "four standard errors");
        let registers = sketch.export();
        assert_eq!(registers.len(), 1_usize << precision);
        assert_eq!(sketch.merge(registers.clone()), Ok(false));
        assert_eq!(HyperLogLog::of(0..1).merge(registers), Err(ErrorCode::Invalid));
    }
}

#[test]
fn merge_sets_the_precision_only_without_options_and_items() {
    for precision in [10, 16] {
        let mut source = HyperLogLog::new();
        source.machine.configure("h", OfType::Hyperloglog(wire::Options { precision }));
        let mut copy = HyperLogLog::new();
        assert_eq!(copy.merge(source.export()), Ok(false));
        assert_eq!(copy.export().len(), REGISTERS, "a merge without items changes nothing");
        source.add(0..1_000);
        assert_eq!(copy.merge(source.export()), Ok(true));
        source.add(1_000..2_000);
        copy.add(1_000..2_000);
        assert_eq!(copy.export(), source.export());

        let mut configured = HyperLogLog::new();
        configured.machine.configure("h", OfType::Hyperloglog(wire::Options { precision: 14 }));
        assert_eq!(configured.merge(source.export()), Err(ErrorCode::Invalid));
    }
    for len in [0, 1 << 9, 1 << 17] {
        assert_eq!(HyperLogLog::new().merge(vec![1; len].into()), Err(ErrorCode::Invalid));
    }
}
