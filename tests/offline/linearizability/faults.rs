//! Injects faults into the product's state machines and verifies that the checker detects them.

use synod_effort::by_effort;
use synod_testkit::linearizability::models::ClockBound;
use synod_testkit::linearizability::models::primitives::PrimitivesModel;
use synod_testkit::linearizability::{Budget, check};
use synod_testkit::sim::kinds::modeled;
use synod_types::PrimitiveKind;

use crate::recorder::{Fault, Plan, record};
use crate::requests::Mix;

const SEEDS: u64 = 60;

/// Number of runs with a detected fault, up to `enough`. In some runs no operation observes it.
fn detected(kind: PrimitiveKind, fault: Fault, enough: u64) -> u64 {
    let model = PrimitivesModel::new(ClockBound::default());
    let mix = Mix { ends: false, joins: false, keys: 2, ..Mix::default() };
    let plan = Plan { kind, clients: 4, operations: 60, mix, unanswered_one_in: 0, fault: Some(fault) };
    let runs = (0..SEEDS).map(|seed| check(&model, &record(plan, seed), Budget::default()).unwrap());
    let runs = runs.inspect(|report| assert_eq!(report.unknown, []));
    runs.filter(|report| !report.is_linearizable()).take(enough as usize).count() as u64
}

#[test]
fn every_injected_fault_is_detected_for_every_primitive_type() {
    for fault in Fault::ALL {
        let mut line = format!("{fault:?}:");
        for kind in modeled() {
            let least = match (fault, kind) {
                // Adding an item again changes nothing.
                (Fault::DoubleEffect, PrimitiveKind::Bloom) => 0,
                // Locks remember request IDs, so a repeated request rarely has an effect. Estimates hide many faults.
                (Fault::DoubleEffect, PrimitiveKind::Lock)
                | (_, PrimitiveKind::Bloom | PrimitiveKind::CountMin | PrimitiveKind::TDigest) => SEEDS / 30,
                _ => SEEDS / 10,
            };
            let detected = detected(kind, fault, by_effort(least, SEEDS));
            line += &format!(" {kind} {detected}");
            assert!(detected >= least, "{fault:?} in {kind}: {detected} of {SEEDS} runs detected");
        }
        println!("{line} (of {SEEDS})");
    }
}
