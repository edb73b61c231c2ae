//! Crash tests: kills an operator at each of its steps. Another operator must then reach the same state.
//!
//! ```text
//!   create ──► ready ──► 3 to 5 members ──► new image ──► delete a primitive and the group
//!      └────────┴───────────────┴───────────────┴──── kill the operator before or after a step ──► start another one
//! ```
//!
//! A baseline run without a crash records the expected state at the end of each stage. Each further run kills the
//! operator at a later step, until a run completes in fewer steps. The operator dies once before each step and once after
//! it. The API server has the same state after one step and before the next, so the two cases differ only in the requests
//! to replicas in between.
//!
//! Each run has its own namespace, lease and proxy. All runs share the API server and the simulated replicas.

mod run;
mod snapshot;

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use futures::StreamExt as _;

use self::run::{Run, Scenario};
use crate::control_plane::ControlPlane;
use crate::kill_switch::Moment;
use crate::simulation::Simulation;

/// Maximum number of concurrent runs of a sweep. With more, the operators on a busy host cannot renew their leases.
const CONCURRENCY: usize = 4;

/// The crashes to test, from the first step on.
fn crashes() -> impl Iterator<Item = (usize, Moment)> {
    (1..).flat_map(|step| [(step, Moment::Before), (step, Moment::After)])
}

/// Tests a crash at each step of a scenario, which must have at least `steps_min` steps.
fn sweep(scenario: Scenario, steps_min: usize) {
    static RUNNING: Mutex<()> = Mutex::new(());
    let _turn = RUNNING.lock();
    let plane = ControlPlane::from_pool();
    plane.allow_leases_in_all_namespaces();
    let simulation = Simulation::start(&plane.kubeconfig("admin"));
    let started = Instant::now();
    let baseline = simulation.runtime.block_on(Run::new(&plane, &simulation, scenario, None).baseline());
    let steps = baseline.steps.len();
    println!("{steps} steps in {:.1} s: {:#?}", started.elapsed().as_secs_f64(), baseline.steps);
    assert!(steps >= steps_min, "expected at least {steps_min} steps: {:#?}", baseline.steps);
    let is_complete = AtomicBool::new(false);
    let each = crashes().take_while(|_| !is_complete.load(Ordering::Relaxed)).map(async |crash| {
        let crashed = Run::new(&plane, &simulation, scenario, Some(crash)).with_crash(&baseline.stages).await;
        if !crashed {
            is_complete.store(true, Ordering::Relaxed);
        }
        usize::from(crashed)
    });
    let count = futures::stream::iter(each).buffer_unordered(CONCURRENCY);
    let crashed: usize = simulation.runtime.block_on(count.fold(0, async |sum, crashed| sum + crashed));
    println!("{crashed} operators killed in {:.1} s", started.elapsed().as_secs_f64());
    // The number of steps depends on timing: two status changes can be written at once.
    let planned = crashes().take_while(|(step, _)| *step <= steps).count();
    assert!(crashed * 2 >= planned, "{crashed} of {planned}");
    let (_, forbidden) = plane.counts();
    assert!(forbidden < 0.5, "an operator lacks permissions: {}", plane.log());
}

#[test]
fn next_operator_completes_the_lifecycle_of_a_group_after_a_crash_at_any_step() {
    sweep(Scenario::Lifecycle, 60);
}

#[test]
fn next_operator_completes_the_certificates_after_a_crash_at_any_step() {
    sweep(Scenario::Certificates, 15);
}
