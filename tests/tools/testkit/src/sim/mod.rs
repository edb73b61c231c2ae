//! Deterministic simulator, similar to FoundationDB's: a whole partition in one thread, with faults of all kinds.
//!
//! ```text
//!   seed ──▶ plan ──▶ world ─────────────────────────────────────────────▶ report
//!                      │  nodes: replica, log, snapshots on a simulated disk and clock
//!                      │  network, clients, operator, nemesis
//!                      │  invariant checker: after every step
//!                      │  history checker: recovery and client histories, when the faults have ended
//!                      └─ progress: writes succeed during further faults, which never end
//! ```
//!
//! The core of the replica, the protocol, the log and the replica directory are those of the product. This module
//! replaces the surrounding parts of the server (threads, tokio, tonic) and uses simulated time: `drive` is the driver,
//! `disk_work` the log writer, `streams` the session service. `cluster` puts several partitions on the same nodes.
//!
//! Invariants:
//! - A run is fully determined by its seed: the same seed gives the same events, byte for byte.
//! - All faults are within the assumptions of the product: at most a minority of the voters loses its data at a time,
//!   and clock drift stays within the bounds of leases. Runs with clock jumps have no leases and no checks of time.
//! - Single values are damaged on all replicas at once, but each has an intact copy on one of them.
//! - Only the last step of a run, `lost_majority`, loses more. Nothing but the recovered state machine runs after it.
//! - A log is damaged only while it is sealed. Damage to the last records of an open log cannot be distinguished from
//!   an incomplete write (see `synod_storage::wal`).
//! - With a primary and backups, a replica restarts when its disk is damaged. It could otherwise exclude the others, and
//!   write the only copy of new entries to that disk.
//!
//! Not in this module: the semantics of primitives, and the checks of histories
//! ([`linearizability`](crate::linearizability), [`oracle`](crate::oracle)).

#![allow(
    clippy::indexing_slicing,
    clippy::cast_possible_truncation,
    reason = "test code: a bug in the simulator must stop the run"
)]

mod caches;
mod client;
mod clock;
pub(crate) mod cluster;
mod committed_log;
mod damage;
mod direct;
mod disk_work;
mod drive;
mod expensive;
mod focus;
mod history;
mod history_checker;
pub(crate) mod inputs;
mod invariant_checker;
mod invariants;
pub mod kinds;
pub(crate) mod latency;
mod library_client;
mod lifecycle;
mod lost_majority;
mod moves;
mod nemesis;
mod network;
mod node;
mod operations;
mod operator;
mod oracles;
mod plan;
pub(crate) mod progress;
mod quiet;
mod reader;
mod register;
mod repair;
mod schedule;
mod scripted;
mod shadow;
mod streams;
mod trace;
mod transactions;
mod versions;
mod watcher;
mod workload;
mod world;

pub use focus::{Focus, run_focused};
pub use invariants::Violation;
pub use plan::Fault;
pub use random::SeededRandom;
pub use scripted::{ReplicaStatus, Scenario, ScriptedRun, StepResult};

use std::collections::BTreeMap;
use std::time::Duration;

use synod_proto::samples::random;
use synod_protocol::ProtocolKind;
use world::World;

/// Maximum time until the partition is available at the start, before any faults.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(20);

/// The result of a run.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The seed of the run.
    pub seed: u64,
    /// The first violation, if any.
    pub violation: Option<Violation>,
    /// Simulated time.
    pub simulated: Duration,
    /// Number of events.
    pub events: u64,
    /// Number of committed entries.
    pub entries: u64,
    /// Number of recorded replies.
    pub answers: u64,
    /// Number of injected faults, by type.
    pub injected: BTreeMap<Fault, u64>,
    /// Number of completed membership changes.
    pub membership_changes: u64,
    /// Number of partitions of the history that could not be decided within the budget.
    pub undecided: u64,
    /// The event log, if requested.
    pub trace: Option<String>,
}

/// Runs the simulation with this seed, optionally with an event log.
pub fn run(seed: u64, trace: bool) -> Report {
    run_with(ProtocolKind::Raft, seed, trace)
}

/// Like [`run`], with this replication protocol.
pub fn run_with(protocol: ProtocolKind, seed: u64, trace: bool) -> Report {
    report_of(seed, World::new(protocol, seed, trace), World::run_to_end)
}

/// Carries out a run. `run` returns the number of undecided partitions of the history.
fn report_of(
    seed: u64,
    world: Result<World, Violation>,
    run: impl FnOnce(&mut World) -> Result<usize, Violation>,
) -> Report {
    let mut world = match world {
        Ok(world) => world,
        Err(violation) => return Report { seed, violation: Some(violation), ..Report::default() },
    };
    let (violation, undecided) = match run(&mut world) {
        Ok(undecided) => (None, undecided as u64),
        Err(violation) => (Some(violation), 0),
    };
    if let Some(violation) = &violation {
        world.trace.line(world.now, "checker", format_args!("{violation}"));
    }
    let report = world.report();
    Report { seed, violation, undecided, trace: world.trace.into_text(), ..report }
}

impl World {
    /// Runs the whole simulation. Returns the number of undecided partitions of the history.
    fn run_to_end(&mut self) -> Result<usize, Violation> {
        let plan = format!("{:?}", self.plan);
        self.trace.line(self.now, "world", format_args!("{plan}"));
        self.run_until_set_up()?;
        let end = self.now + self.plan.fault_duration;
        self.run_until(end)?;
        self.recover()?;
        self.answers = self.recorder.answers() as u64;
        let undecided = self.check_history()?;
        if self.plan.has(Fault::LostMajority) {
            self.lose_majority()?;
        } else {
            self.check_progress()?;
        }
        Ok(undecided)
    }

    /// Starts a run, and waits until every primitive exists.
    fn run_until_set_up(&mut self) -> Result<(), Violation> {
        self.begin()?;
        if self.plan.old_level.is_some() {
            self.interrupt_raise()?;
        }
        let deadline = self.now + STARTUP_TIMEOUT;
        while !self.is_set_up {
            if self.now > deadline {
                return Err(Violation::new("liveness", "the partition did not become available"));
            }
            self.run_until(self.now + Duration::from_millis(50))?;
        }
        Ok(())
    }

    /// The report of a run that has ended.
    fn report(&self) -> Report {
        let mut injected = self.injected.clone();
        injected.extend((self.checker.evicted > 0).then_some((Fault::Eviction, self.checker.evicted)));
        Report {
            seed: 0,
            violation: None,
            simulated: self.now.since(synod_types::Monotonic::default()),
            events: self.events,
            entries: self.checker.committed_log.last().get(),
            answers: self.answers,
            injected,
            membership_changes: self.operator.changes,
            undecided: 0,
            trace: None,
        }
    }
}
