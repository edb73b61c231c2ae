//! Runs loads on three real nodes, so that each run does the same work. `docs/contributing/benchmarks.md` describes the method.
//!
//! The script `run` starts this program under Callgrind. The arguments select loads. For each one, it prints the name, the
//! requests, the allocations and the allocated bytes, and Callgrind writes two profiles: of the setup, and of the requests.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::print_stdout
)]

mod clock;
mod counters;
mod group;
mod loads;
mod scheduler;
mod session;
mod threads;

use crate::clock::Clock;
use crate::group::{Group, NODES};
use crate::loads::{BATCH, Generator, LOADS, Load};
use crate::scheduler::Scheduler;

fn main() {
    let names: Vec<String> = std::env::args().skip(1).collect();
    let all: Vec<&str> = LOADS.iter().map(|load| load.name).collect();
    for name in &names {
        assert!(all.contains(&name.as_str()), "unknown load {name:?}: the loads are {all:?}");
    }
    let mut clock = Clock::new();
    for load in LOADS.iter().filter(|load| names.is_empty() || names.iter().any(|name| name == load.name)) {
        measure(load, &mut clock);
    }
}

fn measure(load: &'static Load, clock: &mut Clock) {
    let scheduler = Scheduler::new(NODES);
    let group = scheduler.run_with_timers(
        clock,
        Group::start(scheduler.node_runtimes(), load.partitions, load.credential.is_some()),
    );
    let mut generator = scheduler.run_with_timers(clock, Generator::connect(&group, load));
    for _ in 0..load.batches {
        scheduler.run(generator.send(load.operation.preparation()));
    }
    // Opens the streams that only this operation uses.
    scheduler.run(generator.send(load.operation));
    let allocated = counters::count(|| {
        for _ in 0..load.batches {
            scheduler.run(generator.send(load.operation));
        }
    });
    let allocations = allocated.allocations + allocated.reallocations;
    println!("{} {} {allocations} {}", load.name, load.batches * BATCH, allocated.bytes_allocated);
}
