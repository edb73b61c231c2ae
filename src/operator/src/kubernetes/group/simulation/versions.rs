//! A new operator takes over a group whose members are too old for a rolling update to its image.

use std::collections::BTreeSet;

use kube::ResourceExt as _;
use synod_api::conditions::{self, reasons};
use synod_api::labels;
use synod_api::v1alpha1::{PartitionGroupStatus, PodSpec};

use super::world::{Pod, Slot, World};
use super::{QUIET_TURNS, Run, is_ready};
use crate::kubernetes::condition::find;

/// The image whose members support only feature level 4.
pub(super) const OLD: &str = "synod:0.1.2";
const BRIDGE: &str = "synod:0.1.3";
pub(super) const NEW: &str = "synod:0.2.0";

/// With 3 and 5 replicas, and with 1 and 2 partitions.
const SEEDS: [u64; 3] = [2, 3, 10];

fn slots(world: &mut World) -> impl Iterator<Item = &mut Slot> {
    world.sets.iter_mut().flat_map(|set| &mut set.slots)
}

fn pods(world: &mut World) -> impl Iterator<Item = &mut Pod> {
    slots(world).filter_map(|slot| slot.pod.as_mut())
}

fn images(world: &World) -> BTreeSet<Option<&str>> {
    let pods = world.sets.iter().flat_map(|set| &set.slots).filter_map(|slot| slot.pod.as_ref());
    pods.map(|pod| world.image(pod.revision)).collect()
}

fn turn(run: &mut Run) -> PartitionGroupStatus {
    run.world.now += 10;
    run.world.advance();
    let running = images(&run.world);
    let is_mixed = running.contains(&Some(OLD)) && running.contains(&Some(NEW));
    assert!(!is_mixed, "{}", run.describe("a new leader could stop the old members"));
    run.cached = run.world.clone();
    run.reconcile().unwrap_or_else(|violation| panic!("{}", run.describe(&violation)))
}

/// Returns the status when the group is ready with this image.
fn settle(run: &mut Run, image: &str) -> PartitionGroupStatus {
    for _ in 0..QUIET_TURNS {
        let has_image = images(&run.world) == BTreeSet::from([Some(image)]);
        let status = turn(run);
        if has_image && is_ready(&status) {
            return status;
        }
    }
    panic!("{}", run.describe(&format!("the group is not ready with {image}")));
}

fn advice(status: &PartitionGroupStatus) -> &str {
    let warning = find(&status.conditions, conditions::UPGRADE_WARNING).unwrap();
    assert_eq!(warning.reason, reasons::VERSION_TOO_OLD);
    &warning.message
}

fn taken_over(seed: u64) -> Run {
    let mut run = Run::new(seed, true);
    run.world.images.insert(0, OLD.to_owned());
    run.world.operator_image = OLD;
    settle(&mut run, OLD);
    run.world.operator_image = NEW;
    assert!(advice(&turn(&mut run)).contains("upgrade to 0.1.3 first"));
    run
}

#[test]
fn old_group_keeps_its_image_during_restarts_and_silence_and_then_rolls_in_two_steps() {
    for seed in SEEDS {
        let mut run = taken_over(seed);
        for _ in 0..10 {
            let is_silent = run.below(2) == 0;
            pods(&mut run.world).for_each(|pod| pod.is_paused = is_silent);
            let set = run.below(run.world.sets.len());
            let ordinal = run.below(run.world.replicas());
            if !is_silent {
                run.world.sets[set].slots[ordinal].remove_pod();
            }
            let status = turn(&mut run);
            assert_eq!(advice(&status).contains("does not respond"), is_silent);
            assert_eq!(is_ready(&status), !is_silent);
        }
        pods(&mut run.world).for_each(|pod| pod.is_paused = false);
        settle(&mut run, OLD);

        let mut pinned = PodSpec::default();
        pinned.image = Some(BRIDGE.to_owned());
        run.world.edit().pod = Some(pinned);
        settle(&mut run, BRIDGE);
        run.world.edit().pod = None;
        assert_eq!(find(&settle(&mut run, NEW).conditions, conditions::UPGRADE_WARNING), None);
    }
}

#[test]
fn operator_replaces_no_pod_of_an_old_group_that_the_user_restarts_at_once() {
    for seed in SEEDS {
        let mut run = taken_over(seed);
        run.world.group.annotations_mut().insert(labels::RESTART_ALL.to_owned(), "true".to_owned());
        turn(&mut run);
        for _ in 0..5 {
            assert!(advice(&turn(&mut run)).contains("delete pods"));
            assert_eq!(pods(&mut run.world).count(), run.world.sets.len() * run.world.replicas());
        }
        slots(&mut run.world).for_each(Slot::remove_pod);
        assert_eq!(find(&settle(&mut run, NEW).conditions, conditions::UPGRADE_WARNING), None);
    }
}
