//! Runs that concentrate on one subject. Feature level 1 has the behavior of release `2179b389`, whose faults they must find.

use std::ops::Range;

use synod_testkit::sim::{Focus, run_focused};
use synod_types::FeatureLevel;

use crate::runner::{Summary, run_each};

fn run(focus: Focus, level: FeatureLevel, seeds: Range<u64>) -> Summary {
    let summary = run_each("this test", seeds, |seed| run_focused(focus, level, seed));
    println!("{summary}");
    summary
}

/// The number of seeds that violate this invariant. No seed violates another one.
#[track_caller]
fn violations(summary: &Summary, invariant: &str) -> usize {
    for (seed, why) in &summary.failures {
        println!("seed {seed}: {why}");
        assert!(why.starts_with(invariant), "seed {seed}: {why}");
    }
    summary.failures.len()
}

#[test]
fn work_of_an_entry_is_bounded_only_at_the_latest_level() {
    assert_eq!(violations(&run(Focus::ExpensiveCommand, FeatureLevel::FIRST, 0..2), "bounded work"), 2);
    run(Focus::ExpensiveCommand, FeatureLevel::LATEST, 0..2).assert_no_violation();
}

#[test]
fn state_limit_counts_the_effect_only_at_the_latest_level() {
    assert!(violations(&run(Focus::FullPartition, FeatureLevel::FIRST, 0..10), "state limit") > 0);
    run(Focus::FullPartition, FeatureLevel::LATEST, 0..10).assert_no_violation();
}

#[test]
fn values_that_are_intact_on_any_replica_are_repaired_on_all() {
    const SEEDS: u64 = 30;
    // At level 2, log entries read payloads.
    for level in [FeatureLevel(2), FeatureLevel::LATEST] {
        let summary = run(Focus::DamagedValues, level, 0..SEEDS);
        summary.assert_no_violation();
        assert!(summary.answers > 5 * SEEDS, "only {} values were repaired", summary.answers);
    }
}

#[test]
fn transactions_over_partitions_are_atomic() {
    const SEEDS: u64 = 40;
    let summary = run(Focus::Transactions, FeatureLevel::LATEST, 0..SEEDS);
    summary.assert_no_violation();
    assert!(summary.answers > 3 * SEEDS, "only {} transactions have committed", summary.answers);
}
