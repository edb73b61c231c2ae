//! The budget for the syncs that a put waits for.

use synod_effort::by_effort;
use synod_testkit::Arrivals::{self, Clients, PerSecond};
use synod_testkit::measure_latency;

/// The partitions, the load, and the budgets: the mean latency of a put in syncs, and the syncs of a node for each put. The
/// messages and steps of a lone put take a fifth of a sync. Among other puts, it usually also waits for the rest of a running sync.
const BUDGETS: [(usize, Arrivals, f64, f64); 10] = [
    (1, Clients(1), 1.25, 1.01),
    (1, Clients(8), 2.1, 0.26),
    (1, Clients(64), 2.1, 0.035),
    (1, PerSecond(400), 1.65, 0.95),
    (1, PerSecond(4_000), 1.85, 0.14),
    (4, Clients(1), 1.25, 1.01),
    (4, Clients(8), 2.0, 0.25),
    (4, Clients(64), 2.0, 0.035),
    (4, PerSecond(400), 1.65, 0.95),
    (4, PerSecond(4_000), 1.85, 0.14),
];

#[test]
fn put_waits_for_no_more_syncs_than_its_budget() {
    let mut excess = Vec::new();
    for (partitions, arrivals, waited_max, syncs_max) in BUDGETS {
        for seed in 0..by_effort(1, 3) {
            let latency = measure_latency(partitions, arrivals, seed).unwrap();
            let line = format!("{partitions} partitions, {arrivals:?}, seed {seed}: {latency:.3?}");
            println!("{line}");
            // A run without answers has no mean, and is not within the budget either.
            let is_within = latency.syncs_waited <= waited_max && latency.syncs_per_put <= syncs_max;
            excess.extend((!is_within).then_some(line));
        }
    }
    assert!(excess.is_empty(), "above the budget:\n{}", excess.join("\n"));
}
