//! Sequences of faults in a group with sets that the random search does not reach.

use synod_controller::membership::{Replica, Step};
use synod_types::MemberId;

use super::world::{Image, World};
use super::{QUIET_TURNS, Run, has_converged, is_ready};
use crate::kubernetes::group::plan::{drains, layout};

/// Three partitions that are about to move to one set.
fn adopting(replicas: usize) -> Run {
    let mut world = World::new(3, replicas, false);
    (world.group.spec.sets, world.set_revisions) = (Some(1), [(0, true)].into());
    Run { cached: world.clone(), world, ..Run::with_sets(0) }
}

fn on_one_set(replicas: usize) -> Run {
    let mut run = adopting(replicas);
    assert!(converges(&mut run));
    run
}

fn converges(run: &mut Run) -> bool {
    (0..QUIET_TURNS).any(|_| {
        run.world.advance();
        run.cached = run.world.clone();
        is_ready(&run.reconcile().unwrap()) && has_converged(&run.world)
    })
}

#[test]
fn silent_pod_keeps_its_deleted_claim_while_a_partition_is_not_found() {
    let mut run = adopting(1);
    let slot = &mut run.world.sets[2].slots[0];
    (slot.pod.as_mut().unwrap().is_paused, slot.claim.as_mut().unwrap().is_deleted) = (true, true);
    run.edit(Image::Works);
    assert!(!converges(&mut run));
    assert_eq!(run.world.copies(2).count(), 1);
}

#[test]
fn partition_stays_on_its_set_while_its_only_voter_is_silent_during_a_move() {
    let mut run = adopting(1);
    let has_learner = |run: &Run| run.world.partitions[1].members.len() == 2;
    while !has_learner(&run) {
        run.cached = run.world.clone();
        run.reconcile().unwrap();
    }
    run.reconcile().unwrap();
    run.world.sets[1].slots[0].pod.as_mut().unwrap().is_paused = true;
    run.world.group.status.as_mut().unwrap().partitions[1].members.sort_by_key(|it| it.node.clone());
    run.cached = run.world.clone();
    run.reconcile().unwrap();
    let placement = &run.world.group.status.as_ref().unwrap().sets.as_ref().unwrap().partitions[1];
    assert_eq!((placement.set, placement.moving_to), (1, Some(0)));
}

#[test]
fn update_repairs_a_failed_replica_whose_neighbors_run() {
    let mut run = on_one_set(3);
    run.world.failed = Some((1, 2, 0));
    run.edit(Image::Works);
    assert!(converges(&mut run));
}

#[test]
fn kept_volumes_of_fewer_replicas_have_nothing_of_other_partitions() {
    let mut run = on_one_set(5);
    run.world.group.spec.replicas = 3;
    assert!(converges(&mut run));
    let slots = run.world.sets.iter().flat_map(|set| &set.slots[set.pods..]);
    let kept: Vec<_> = slots.filter_map(|slot| slot.claim.as_ref()).collect();
    assert!(kept.len() >= 2 && kept.iter().all(|claim| claim.replicas.is_empty()), "{kept:?}");
}

#[test]
fn port_for_atomix_2019_is_rejected_until_each_partition_is_back_on_its_own_set() {
    let mut run = on_one_set(1);
    (run.world.group.spec.sets, run.world.group.spec.atomix_2019) =
        (None, Some(serde_json::from_str("{}").unwrap()));
    assert!(layout::atomix_problem(&run.world.group).is_some());
    assert!((0..10).any(|_| converges(&mut run) && layout::atomix_problem(&run.world.group).is_none()));
}

#[test]
fn budget_allows_evictions_unless_a_ready_pod_could_take_the_majority_with_it() {
    let allows_evictions = |world: &World| {
        let mut state = world.state(&world.group, world, true);
        state.evaluate_reports();
        drains::allows_one(&state, &state.sets[0])
    };
    let mut world = on_one_set(3).world;
    assert!(allows_evictions(&world));
    world.sets[0].slots[0].pod.as_mut().unwrap().is_paused = true;
    assert!(allows_evictions(&world), "the pod that is not ready uses the budget up");
    world.sets[0].slots[0].pod.as_mut().unwrap().is_paused = false;
    world.failed = Some((1, 2, 0));
    assert!(!allows_evictions(&world));
}

#[test]
fn no_partition_is_bootstrapped_until_the_pods_on_unmarked_volumes_have_responded() {
    let mut world = World::new(2, 1, false);
    world.sets[0].slots[0].pod.as_mut().unwrap().is_paused = true;
    let bootstraps = |is_marked: bool| {
        let mut state = world.state(&world.group, &world, true);
        state.partitions[1].observation.nodes[0].replica = Replica::Waiting {
            member: MemberId(1),
            problem: String::new(),
            supported_level: Default::default(),
        };
        state.partitions[1].configuration = Ok(None);
        let claim = std::sync::Arc::make_mut(state.sets[0].replicas[0].claim.as_mut().unwrap());
        claim.metadata.annotations.take_if(|_| !is_marked);
        state.plan_members();
        matches!(state.partitions[1].step, Step::Bootstrap { .. })
    };
    assert_eq!((bootstraps(true), bootstraps(false)), (true, false));
}
