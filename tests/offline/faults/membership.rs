//! Membership changes during other faults.

use synod_effort::by_effort;
use synod_testkit::sim::{Scenario, ScriptedRun};

use super::{PROGRESS, ms, run_script, with_snapshots};

/// A member is replaced, and the new one receives its state as a snapshot. The leader is isolated at different moments
/// of this. The simulator checks that any two quorums intersect.
#[test]
fn f07_membership_changes_survive_an_isolated_leader() {
    for moment in (0..12).step_by(by_effort(5, 1)) {
        run_script(Scenario { spares: 1, ..with_snapshots(1 + moment) }, |run| {
            let leader = run.leader()?;
            let leaves = if moment % 2 == 0 { leader } else { (leader + 1) % 3 };
            run.replace(leaves, 3);
            run.run(ms(120 * moment))?;
            let leader = run.leader()?;
            run.isolate(leader);
            run.run(ms(2_500))?;
            run.heal();
            run.wait("the new member is a voter, and the old one is not", |run| {
                let votes =
                    |node| run.status(node).is_some_and(|status| run.voters().contains(&status.member));
                votes(3) && !votes(leaves) && run.voters().len() == 3
            })?;
            run.progress(PROGRESS)
        });
    }
}

/// All members move to other nodes. Each zone has an old and a new node, and one zone is cut off after some steps.
#[test]
fn f07_move_survives_the_loss_of_a_zone_at_each_step() {
    const ZONES: [usize; 6] = [0, 1, 2, 2, 0, 1];
    for case in (0..60).skip(by_effort(13, 0)).step_by(by_effort(25, 1)) {
        let (steps, lost) = (case / 3, case % 3);
        run_script(Scenario { spares: 3, ..with_snapshots(1) }, |run| {
            let has_moved = |run: &ScriptedRun| {
                run.voters() == (3..6).filter_map(|node| Some(run.status(node)?.member)).collect()
            };
            run.set_zones(&ZONES);
            run.wait("the partition has swaps", ScriptedRun::is_upgraded)?;
            // Makes each step last long enough to be seen.
            (0..6).for_each(|node| run.slow_disk(node, ms(15)));
            (0..3).for_each(|node| run.replace(node, node + 3));
            for _ in 0..steps {
                let before = run.membership_step();
                run.wait("the next step", |run| run.membership_step() != before || has_moved(run))?;
            }
            (0..6).filter(|node| ZONES[*node] == lost).for_each(|node| run.isolate(node));
            run.progress(PROGRESS)?;
            run.heal();
            run.wait("all members have moved", has_moved)
        });
    }
}

/// The membership is part of the replicated state: at the same index it is the same on all replicas, regardless of
/// writes and leader changes in between.
#[test]
fn f13_membership_changes_are_ordered_with_writes() {
    run_script(Scenario { spares: 1, seed: 5, ..Scenario::default() }, |run| {
        let (mut out, mut changes) = (3, 0);
        while changes < 6 {
            let leaves = (out + 1) % 4;
            let before = run.voters();
            run.replace(leaves, out);
            run.transfer();
            run.wait("the members have changed", |run| {
                run.voters() != before
                    && run.voters().len() == 3
                    && run.status(out).is_some_and(|status| run.voters().contains(&status.member))
            })?;
            run.progress(PROGRESS)?;
            (out, changes) = (leaves, changes + 1);
        }
        Ok(())
    });
}

/// A voter fails, and then an outdated request arrives to remove another one. The two that remain could not commit
/// anything.
#[test]
fn f07_removal_is_rejected_if_it_leaves_no_majority() {
    run_script(Scenario::default(), |run| {
        let leader = run.leader()?;
        run.isolate((leader + 1) % 3);
        run.run(ms(3_000))?;
        run.remove((leader + 2) % 3);
        run.run(ms(1_000))?;
        run.progress(PROGRESS)
    });
}
