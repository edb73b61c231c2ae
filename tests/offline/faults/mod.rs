//! One test for each class of faults known from similar systems, F1 to F17 and F20. The tests here use scripted runs of
//! the simulator; those that need real processes are in `tests/system/processes` and `tests/external/hosts`:
//!
//! | class | fault | where |
//! |---|---|---|
//! | F1 | acknowledged before durable | here |
//! | F2 | a disk error or a full disk | `hosts/disks.rs` |
//! | F3 | corrupt data on a minority | here |
//! | F4 | state and applied index do not match | here |
//! | F5 | a crash while a snapshot is taken | here |
//! | F6 | a stale read | `processes/pause.rs` |
//! | F7 | membership changes during snapshots and partitions | here |
//! | F8 | a wiped disk votes twice | `processes/data_loss.rs` |
//! | F9 | a retry is executed twice | here |
//! | F10 | a watch misses or repeats events, or reports progress too early | here |
//! | F11 | a TTL restarts with every new leader | `processes/expiry.rs` |
//! | F12 | two holders of a lock | here |
//! | F13 | configuration changes out of order with data | here |
//! | F14 | files from a newer version | `hosts/versions.rs` |
//! | F15 | a slow node that has not failed | `hosts/disks.rs` |
//! | F16 | one-way links, partial partitions, flapping links | here and `hosts/network.rs` |
//! | F17 | overload | `processes/overload.rs` |
//! | F20 | a faulty checker | here |
//!
//! `SYNOD_TEST_PROTOCOL=log` or `paxos` runs the tests with that protocol instead of Raft.

mod checkers;
mod clients;
mod durability;
mod membership;
mod network;

use std::time::Duration;

use synod_testkit::sim::{Scenario, ScriptedRun, Violation};
use synod_tests::running::protocol_kind;

/// The number of entries committed before and after each fault.
const PROGRESS: u64 = 15;

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// Runs a script to the end, and checks that no guarantee was violated and that clients received replies.
#[track_caller]
fn run_script(scenario: Scenario, script: impl FnOnce(&mut ScriptedRun) -> Result<(), Violation>) {
    let scenario = Scenario { protocol: protocol_kind(), ..scenario };
    let outcome = ScriptedRun::start(scenario).and_then(|mut run| {
        run.progress(PROGRESS)?;
        script(&mut run)?;
        run.finish()
    });
    match outcome {
        Ok(report) => assert!(report.answers > 0, "{scenario:?}: no client received a reply"),
        Err(violation) => panic!("{scenario:?}: {violation}"),
    }
}

/// A scenario with a snapshot after every few entries.
fn with_snapshots(seed: u64) -> Scenario {
    Scenario { seed, snapshot_log_bytes: 1_500, ..Scenario::default() }
}
