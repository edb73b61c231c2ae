//! The simulator must produce every input that a replica can get.

use synod_protocol::ProtocolKind;
use synod_testkit::Subject;
use synod_testkit::sim::{Focus, run_focused, run_with};
use synod_types::FeatureLevel;

use crate::cluster;
use crate::runner::run_each;

/// The search ends as soon as all inputs have occurred.
const ROUNDS_MAX: u64 = 50;
const SEEDS_PER_ROUND: u64 = 12;

#[test]
fn inputs_are_counted_and_all_occur_at_full_effort() {
    let mut inputs = cluster::check(Subject::Requests, 1).inputs;
    let missing = inputs.missing();
    assert!(
        missing.contains(&"DiskFailed") && !missing.contains(&"NodeSpace"),
        "without faults: {missing:?}"
    );
    if !synod_effort::is_full() {
        return;
    }
    inputs.include(cluster::check(Subject::SharedLimit, 1).inputs);
    for round in 0..ROUNDS_MAX {
        let seeds = round * SEEDS_PER_ROUND..(round + 1) * SEEDS_PER_ROUND;
        let summary = run_each("this test", seeds, |seed| match seed % 3 {
            0 => run_with(ProtocolKind::Raft, seed / 3, false),
            1 => run_with(ProtocolKind::Log, seed / 3, false),
            // A move between queues reads its payload, so damage can block its entry.
            _ => run_focused(Focus::DamagedValues, FeatureLevel::LATEST, seed / 3),
        });
        summary.assert_no_violation();
        inputs.include(summary.inputs);
        if inputs.missing().is_empty() {
            return;
        }
    }
    panic!("these inputs never occurred: {:?}", inputs.missing());
}
