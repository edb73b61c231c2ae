//! Guarantees to clients: exactly-once execution, ordered watches, and exclusive locks.

use synod_effort::by_effort;
use synod_testkit::sim::Scenario;

use super::{PROGRESS, ms, run_script, with_snapshots};

/// Clients do not receive the leader's replies. They repeat the requests on other nodes, which must know that the
/// requests were already executed.
#[test]
fn f09_repeated_requests_are_executed_once() {
    for seed in 1..by_effort(2, 8) {
        run_script(with_snapshots(seed), |run| {
            let leader = run.leader()?;
            let before = run.committed();
            run.drop_replies(leader);
            run.run(ms(700))?;
            assert!(run.committed() > before, "the leader executes requests, but the replies are lost");
            run.isolate(leader);
            run.run(ms(3_000))?;
            run.heal();
            run.progress(PROGRESS)
        });
    }
}

/// Watches continue while leaders are killed, paused and replaced. Their events are compared with the history of the
/// partition: every change once, in order, and no progress ahead of them.
#[test]
fn f10_watches_miss_no_events_across_leader_changes() {
    for seed in 1..by_effort(2, 6) {
        run_script(with_snapshots(seed), |run| {
            for round in 0..6 {
                let leader = run.leader()?;
                match round % 3 {
                    0 => run.kill_after(leader, 0),
                    1 => run.transfer(),
                    _ => run.pause(leader, ms(2_500)),
                }
                run.run(ms(600))?;
                run.progress(PROGRESS)?;
            }
            Ok(())
        });
    }
}

/// Clients are paused for longer than their session timeout. When they resume, other clients hold their locks, and
/// their places in the queues are gone.
#[test]
fn f12_paused_client_never_shares_a_lock() {
    for seed in 1..by_effort(2, 8) {
        run_script(Scenario { seed, ..Scenario::default() }, |run| {
            for client in 0..4 {
                run.pause_client(client, ms(6_000));
                run.run(ms(1_500))?;
                let leader = run.leader()?;
                run.kill_after(leader, 0);
                run.run(ms(1_500))?;
            }
            run.run(ms(6_000))?;
            run.progress(PROGRESS)
        });
    }
}
