//! A seeded simulation of all protocols, without the layers above them. A run takes 1 to 2 ms.
//!
//! `SYNOD_PROTOCOL_SEEDS` sets the number of seeds, and `SYNOD_PROTOCOL_FIRST` the first one.

mod faults;
mod group;
mod history;
pub(crate) mod lockstep;
mod member;
mod quorum_reads;
mod swaps;

use synod_effort::variable_or;

pub(crate) use self::group::{Group, MS};
use crate::ProtocolKind;

/// Number of seeds per protocol at full effort.
const SEEDS: u64 = 1_000;

fn run_seeds(kind: ProtocolKind) {
    let first = variable_or("SYNOD_PROTOCOL_FIRST", 0, 0);
    let seeds = variable_or("SYNOD_PROTOCOL_SEEDS", 50, SEEDS);
    let mut totals = [0; 5];
    for seed in first..first + seeds {
        let Ok(counts) = std::panic::catch_unwind(|| faults::run(kind, seed).history.counts()) else {
            panic!("{kind:?} fails with seed {seed}");
        };
        totals.iter_mut().zip(counts).for_each(|(total, count)| *total += count as u64);
    }
    eprintln!("{kind:?}, {seeds} seeds: entries, leaders, membership changes, snapshots, reads: {totals:?}");
    assert!(seeds < SEEDS || totals.iter().all(|total| *total > seeds / 2), "the runs do too little");
}

#[test]
fn raft_survives_random_faults() {
    run_seeds(ProtocolKind::Raft);
}

#[test]
fn log_survives_random_faults() {
    run_seeds(ProtocolKind::Log);
}

#[test]
fn paxos_survives_random_faults() {
    run_seeds(ProtocolKind::Paxos);
}
