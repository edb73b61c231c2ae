//! Durability when a process is killed, the power fails, or the disk returns damaged data.

use synod_effort::by_effort;
use synod_testkit::sim::Scenario;

use super::{PROGRESS, ms, run_script, with_snapshots};

/// One, two or all nodes lose power after an increasing number of disk changes. Data that was not synced is lost.
#[test]
fn f01_power_failure_loses_no_acknowledged_write() {
    for changes in (0..36).step_by(by_effort(11, 1)) {
        let affected = 1 + changes as usize % 3;
        run_script(Scenario { seed: 1 + changes, ..Scenario::default() }, |run| {
            (0..affected).for_each(|node| run.cut_power_after(node, changes));
            run.wait("a node loses power", |run| (0..affected).any(|node| run.status(node).is_none()))?;
            run.progress(PROGRESS)
        });
    }
}

/// A bit flips in a file of a node. The node must detect this before it participates, and another member must replace
/// it.
#[test]
fn f03_damaged_replica_does_not_participate() {
    for (seed, part) in [(1, "/log/"), (2, "/log/"), (3, "identity")].into_iter().skip(by_effort(1, 0)) {
        run_script(Scenario { seed, ..Scenario::default() }, |run| {
            let node = run.leader()?;
            let before = run.status(node).unwrap().member;
            assert!(run.damage(node, |file| file.contains(part))? > 0, "no file was damaged");
            let mut took_part = false;
            run.wait("the damage is detected", |run| {
                took_part |= run.status(node).is_some_and(|status| status.member == before);
                run.has_failed(node)
            })?;
            assert!(!took_part, "the replica participates with damaged files: {part}");
            run.wait("another member takes its place", |run| {
                run.status(node).is_some_and(|status| run.voters().contains(&status.member))
            })?;
            assert_ne!(run.status(node).unwrap().member, before);
            run.progress(PROGRESS)
        });
    }
}

/// The leader's process is killed after an increasing number of effects. After the restart, its log, its state and its
/// earlier replies must be consistent. The invariant checker compares the state hash at every index.
#[test]
fn f04_state_and_log_match_after_any_crash() {
    for effects in (1..30).step_by(by_effort(11, 1)) {
        run_script(with_snapshots(effects), |run| {
            let leader = run.leader()?;
            run.kill_after(leader, effects);
            run.wait("the process is killed", |run| run.status(leader).is_none())?;
            run.progress(PROGRESS)
        });
    }
}

/// A node loses power after an increasing number of disk changes, while snapshots are written and the log is truncated.
#[test]
fn f05_snapshots_can_be_interrupted_anywhere() {
    for changes in (1..40).step_by(by_effort(11, 1)) {
        run_script(with_snapshots(changes), |run| {
            run.wait("all nodes have snapshots", |run| {
                (0..3).all(|node| run.status(node).is_some_and(|status| status.snapshot > 0))
            })?;
            let node = changes as usize % 3;
            run.cut_power_after(node, 2 * changes);
            run.wait("the node loses power", |run| run.status(node).is_none())?;
            run.progress(PROGRESS)?;
            run.run(ms(500))
        });
    }
}
