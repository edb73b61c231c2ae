//! Runs the simulator with many seeds. See `synod_testkit::sim`.
//!
//! - `make sim SEED=42` replays one seed and prints its event log.
//! - `make soak SEEDS=100000` runs many seeds, starting from `SYNOD_SIM_FIRST`.
//! - With `SYNOD_SIM_PROTOCOL=log` or `paxos`, both use that protocol instead of Raft.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::print_stdout,
    reason = "test code: prints results and panics on failures"
)]

mod cluster;
mod focused;
mod inputs;
mod latency;
mod progress;
mod runner;

use std::collections::BTreeMap;
use std::ops::Range;

use runner::{Summary, replay, run_all};
use synod_effort::by_effort;
use synod_protocol::ProtocolKind;
use synod_testkit::sim::{Fault, run_with};

/// The allocator of the `synod` binary. The simulation allocates many small objects.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Number of seeds for each protocol at short effort.
const FEW_SEEDS: u64 = 4;

/// Number of seeds at full effort with Raft.
const SEEDS: u64 = 500;

/// Number of seeds at full effort with a primary and backups.
const LOG_SEEDS: u64 = 420;

/// Number of seeds at full effort with Paxos.
const PAXOS_SEEDS: u64 = 300;

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().filter(|value| !value.is_empty()).map(|value| value.parse().unwrap())
}

/// The protocol of runs that the caller has requested.
fn requested_protocol() -> ProtocolKind {
    match std::env::var("SYNOD_SIM_PROTOCOL").as_deref() {
        Ok("log") => ProtocolKind::Log,
        Ok("paxos") => ProtocolKind::Paxos,
        _ => ProtocolKind::Raft,
    }
}

/// Replays the seed in `SYNOD_SIM_SEED`, or runs many seeds.
#[test]
fn invariants_hold_during_random_faults() {
    if let Some(seed) = number("SYNOD_SIM_SEED") {
        return replay(run_with(requested_protocol(), seed, true));
    }
    let first = number("SYNOD_SIM_FIRST").unwrap_or(0);
    let seeds = number("SYNOD_SIM_SEEDS").unwrap_or(by_effort(FEW_SEEDS, SEEDS));
    search(requested_protocol(), first..first + seeds, SEEDS);
}

#[test]
fn invariants_hold_with_a_primary_and_backups() {
    search(ProtocolKind::Log, by_effort(FEW_SEEDS..2 * FEW_SEEDS, 0..LOG_SEEDS), LOG_SEEDS);
}

#[test]
fn invariants_hold_with_flexible_quorums() {
    search(ProtocolKind::Paxos, by_effort(2 * FEW_SEEDS..3 * FEW_SEEDS, 0..PAXOS_SEEDS), PAXOS_SEEDS);
}

/// Runs the seeds. If they are at least `enough`, every fault must occur.
fn search(protocol: ProtocolKind, seeds: Range<u64>, enough: u64) {
    let summary = run_all(protocol, seeds.clone());
    println!("{summary}");
    summary.assert_no_violation();
    if seeds.end - seeds.start >= enough {
        assert_all_faults_injected(&summary);
    }
}

fn assert_all_faults_injected(summary: &Summary) {
    let injected: &BTreeMap<Fault, u64> = &summary.injected;
    let missing: Vec<_> = Fault::ALL.iter().filter(|fault| !injected.contains_key(fault)).collect();
    assert!(missing.is_empty(), "these faults were never injected: {missing:?}");
}

#[test]
fn same_seed_gives_same_run() {
    let protocols = [ProtocolKind::Raft, ProtocolKind::Log, ProtocolKind::Paxos];
    let runs = [1, 2, 3, 1_000_003, u64::MAX].map(|seed| protocols.map(|protocol| (protocol, seed)));
    for (protocol, seed) in runs.into_iter().flatten().take(by_effort(protocols.len(), usize::MAX)) {
        let (once, again) = (run_with(protocol, seed, true), run_with(protocol, seed, true));
        let (once_text, again_text) = (once.trace.unwrap(), again.trace.unwrap());
        assert!(once_text.lines().count() > 100, "seed {seed} does nothing:\n{once_text}");
        assert!(once_text == again_text, "seed {seed} went differently the second time");
        assert_eq!((once.events, once.injected), (again.events, again.injected), "seed {seed}");
    }
}
