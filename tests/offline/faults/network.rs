//! Networks with one-way links and partial partitions.

use synod_effort::by_effort;
use synod_testkit::sim::{Scenario, ScriptedRun};
use synod_tests::running::protocol;

use super::{PROGRESS, ms, run_script};

fn highest_term(run: &ScriptedRun) -> u64 {
    (0..run.nodes()).filter_map(|node| run.status(node)).map(|status| status.term).max().unwrap_or(0)
}

/// A follower that is isolated repeatedly does not depose the leader when it returns: its term has not increased.
#[test]
fn f16_flapping_link_does_not_depose_the_leader() {
    run_script(Scenario { seed: 3, ..Scenario::default() }, |run| {
        let leader = run.leader()?;
        let term = highest_term(run);
        let follower = (leader + 1) % 3;
        // With `Log`, either side can continue alone after the election timeout.
        let unit_ms = if protocol() == "Log" { 200 } else { 400 };
        for flap in 0..by_effort(4, 12) {
            run.isolate(follower);
            run.run(ms(unit_ms * (1 + flap % 4)))?;
            assert_eq!(highest_term(run), term, "an isolated follower must not increase its term");
            run.heal();
            run.progress(PROGRESS)?;
        }
        assert_eq!((run.leader()?, highest_term(run)), (leader, term));
        Ok(())
    });
}

/// The leader and one follower cannot reach each other, but the other follower reaches both. The partition ends up with
/// one stable leader.
#[test]
fn f16_partial_partition_has_one_stable_leader() {
    run_script(Scenario { seed: 4, ..Scenario::default() }, |run| {
        let leader = run.leader()?;
        let other = (leader + 1) % 3;
        run.cut(leader, other);
        run.cut(other, leader);
        run.run(ms(3_000))?;
        run.progress(PROGRESS)?;
        let settled = highest_term(run);
        run.run(ms(10_000))?;
        assert_eq!(highest_term(run), settled, "the leader must be stable");
        run.progress(PROGRESS)
    });
}

/// A leader that can send but not receive must be replaced: it must not keep the followers from electing another one.
#[test]
fn f16_leader_that_cannot_receive_is_replaced() {
    run_script(Scenario { seed: 5, ..Scenario::default() }, |run| {
        let leader = run.leader()?;
        (0..3).filter(|other| *other != leader).for_each(|other| run.cut(other, leader));
        if protocol() == "Log" {
            // A primary excludes its backups instead.
            return run.progress(PROGRESS);
        }
        run.wait("another node is leader", |run| {
            (0..3).any(|node| node != leader && run.status(node).is_some_and(|status| status.leads))
        })?;
        run.progress(PROGRESS)
    });
}
