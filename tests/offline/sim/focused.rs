//! Runs that concentrate on one subject.

use std::ops::Range;

use synod_effort::by_effort;
use synod_testkit::sim::{Focus, run_focused};
use synod_types::FeatureLevel;

use crate::runner::{Summary, run_each};

const SERVED_LEVELS: [FeatureLevel; 2] = [FeatureLevel::OLDEST_SERVED, FeatureLevel::LATEST];

fn run(focus: Focus, level: FeatureLevel, seeds: Range<u64>) -> Summary {
    let summary = run_each("this test", seeds, |seed| run_focused(focus, level, seed));
    println!("{summary}");
    summary
}

#[test]
fn work_of_an_entry_is_bounded() {
    for level in SERVED_LEVELS {
        run(Focus::ExpensiveCommand, level, 0..by_effort(1, 2)).assert_no_violation();
    }
}

#[test]
fn state_limit_counts_the_effect_of_a_command() {
    for level in SERVED_LEVELS {
        run(Focus::FullPartition, level, 0..by_effort(2, 10)).assert_no_violation();
    }
}

#[test]
fn old_level_is_raised_before_any_request_despite_crashes_and_leader_changes() {
    let seeds = by_effort(6, 60);
    let mut interruptions = 0;
    for (level, seeds) in SERVED_LEVELS.into_iter().zip([0..seeds, seeds..2 * seeds]) {
        let summary = run(Focus::Raise, level, seeds);
        summary.assert_no_violation();
        interruptions += summary.answers;
    }
    assert!(interruptions >= seeds / 2, "only {interruptions} raises were interrupted");
}

#[test]
fn values_that_are_intact_on_any_replica_are_repaired_on_all() {
    const SEEDS_MAX: u64 = 200;
    let seeds = by_effort(3, SEEDS_MAX);
    for level in SERVED_LEVELS {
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
        assert!(repaired > by_effort(0, 4 * seeds), "only {repaired} values were repaired");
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
