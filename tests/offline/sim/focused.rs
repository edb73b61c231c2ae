//! Runs that concentrate on one subject. Feature level 1 has the behavior of release `2179b389`, whose faults they must find.

use std::ops::Range;

use synod_effort::by_effort;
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
    let seeds = by_effort(1, 2);
    let first = run(Focus::ExpensiveCommand, FeatureLevel::FIRST, 0..seeds);
    assert_eq!(violations(&first, "bounded work") as u64, seeds);
    run(Focus::ExpensiveCommand, FeatureLevel::LATEST, 0..seeds).assert_no_violation();
}

#[test]
fn state_limit_counts_the_effect_only_at_the_latest_level() {
    assert!(
        violations(&run(Focus::FullPartition, FeatureLevel::FIRST, 0..by_effort(2, 10)), "state limit") > 0
    );
    run(Focus::FullPartition, FeatureLevel::LATEST, 0..by_effort(2, 10)).assert_no_violation();
}

#[test]
fn values_that_are_intact_on_any_replica_are_repaired_on_all() {
    const SEEDS_MAX: u64 = 30;
    let seeds = by_effort(3, SEEDS_MAX);
    // At level 2, log entries read payloads.
    for level in [FeatureLevel(2), FeatureLevel::LATEST] {
        let summary = run(Focus::DamagedValues, level, 0..seeds);
        summary.assert_no_violation();
        let (mut repaired, mut further) = (summary.answers, seeds..SEEDS_MAX);
        // The schedule decides whether a run needs a value of another replica.
        while repaired == 0
            && let Some(seed) = further.next()
        {
            let summary = run(Focus::DamagedValues, level, seed..seed + 1);
            summary.assert_no_violation();
            repaired = summary.answers;
        }
        assert!(repaired > by_effort(0, 5 * seeds), "only {repaired} values were repaired");
    }
}

#[test]
fn transactions_over_partitions_are_atomic() {
    let seeds = by_effort(3, 40);
    let summary = run(Focus::Transactions, FeatureLevel::LATEST, 0..seeds);
    summary.assert_no_violation();
    assert!(summary.answers > 3 * seeds, "only {} transactions have committed", summary.answers);
}

#[test]
fn moved_keyspace_equals_its_source_and_does_not_change_while_frozen() {
    let summary = run(Focus::KeyspaceMove, FeatureLevel::LATEST, 0..by_effort(2, 100));
    summary.assert_no_violation();
    assert!(summary.answers > 0, "no replaced run has sent a step");
    assert!(summary.injected.len() >= by_effort(2, 5), "too few types of faults: {:?}", summary.injected);
}
