//! Runs with several partitions on the same nodes. `SYNOD_SIM_CLUSTER_SEED` replays one seed, and prints its event logs.

use synod_effort::by_effort;
use synod_testkit::{Subject, run_cluster};

use crate::number;
use crate::runner::{Summary, run_each};

#[track_caller]
pub(crate) fn check(subject: Subject, seeds: u64) -> Summary {
    let only = number("SYNOD_SIM_CLUSTER_SEED");
    let seeds = only.map_or(0..seeds, |seed| seed..seed + 1);
    let summary = run_each("SYNOD_SIM_CLUSTER_SEED=N for this test", seeds, |seed| {
        let report = run_cluster(subject, seed, only.is_some());
        print!("{}", report.trace.as_deref().unwrap_or_default());
        report
    });
    println!("{summary}");
    summary.assert_no_violation();
    summary
}

#[test]
fn invariants_hold_with_a_journal_and_disks_that_fail_hang_or_fill() {
    let copies = check(Subject::Faults, by_effort(1, 120)).answers;
    assert!(copies > 20, "the journals have taken only {copies} writes");
}

#[test]
fn unfit_node_leads_nothing_unless_all_are_alike() {
    check(Subject::Fitness, by_effort(2, 30));
}

#[test]
fn full_volume_frees_its_logs_and_accepts_writes_after_a_deletion() {
    check(Subject::Volume, by_effort(1, 20));
}

#[test]
fn partitions_of_a_set_stop_at_their_common_limit() {
    check(Subject::SharedLimit, by_effort(1, 10));
}

#[test]
fn application_stops_at_its_limit_and_stops_no_other() {
    check(Subject::ApplicationLimit, by_effort(3, 10));
}

/// Six successive seeds have all kinds of floods.
#[test]
fn bystander_loses_nothing_while_another_application_floods() {
    check(Subject::Flood, number("SYNOD_SIM_FLOOD_SEEDS").unwrap_or(by_effort(6, 240)));
}

#[test]
fn leases_end_in_time_and_nothing_piles_up_under_new_leaders() {
    check(Subject::Ends, by_effort(1, 40));
    // It needs more than 5,000 writes.
    if synod_effort::is_full() {
        check(Subject::Fences, 2);
    }
}

#[test]
fn readers_old_clients_and_administrators_change_only_what_they_should() {
    check(Subject::Requests, 1);
}

#[test]
fn interrupted_undo_can_be_repeated_harms_nothing_and_leaves_nothing() {
    check(Subject::Undo, by_effort(3, 60));
}

#[test]
fn same_seed_gives_same_cluster_run() {
    let run = || run_cluster(by_effort(Subject::Requests, Subject::Faults), 1, true).trace.unwrap();
    let (once, again) = (run(), run());
    assert!(once.lines().count() > 20, "the run does nothing:\n{once}");
    assert!(once == again, "the run went differently the second time");
}
