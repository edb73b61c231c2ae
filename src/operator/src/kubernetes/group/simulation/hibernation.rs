//! A group hibernates and resumes at any moment of other changes and faults, and its spec changes while it is stopped.

use synod_api::conditions::{self, reasons};
use synod_api::v1alpha1::PartitionGroupStatus;

use super::maintenance::if_true;
use super::world::World;
use super::{Run, is_hibernated, seeds};

impl Run {
    fn set_hibernated(&mut self, is_hibernated: bool) {
        self.world.edit().hibernated = is_hibernated;
        self.trace.push(format!("hibernated: {is_hibernated}"));
    }

    /// One turn, in which a stopped group must keep its members and volumes, and report no outage.
    fn checked_turn(&mut self) -> Result<PartitionGroupStatus, String> {
        let was_stopped =
            self.world.group.spec.hibernated && self.world.sets.iter().any(|set| set.hibernated.is_some());
        let data = |world: &World| {
            let claims = world.sets.iter().flat_map(|set| &set.slots).flat_map(|slot| &slot.claim);
            let claims = claims.filter(|claim| !claim.is_deleted && claim.host.is_some()).count();
            (claims, Vec::from_iter((0..world.partitions.len()).map(|id| world.lasting(id))))
        };
        let before = data(&self.world);
        let status = self.turn()?;
        if was_stopped && (data(&self.world) != before || if_true(&status, conditions::QUORUM_LOST).is_some())
        {
            return Err("hibernation: a stopped group loses something, or reports that".to_owned());
        }
        if is_hibernated(&status)
            && !self.world.sets.iter().flat_map(|set| &set.slots).all(|slot| slot.pod.is_none())
        {
            return Err("hibernation: a pod runs".to_owned());
        }
        let is_resumed = if_true(&status, conditions::READY).is_some_and(|it| it.0 != reasons::HIBERNATED);
        if is_resumed && self.cached.sets.iter().any(|set| set.resumed.is_some()) {
            return Err("hibernation: Ready, although a set has not got the spec".to_owned());
        }
        Ok(status)
    }

    fn hibernate_at_random(&mut self) -> Result<usize, String> {
        let mut stopped = 0;
        for _ in 0..120 {
            match self.below(40) {
                0..3 => self.set_hibernated(true),
                3 => self.set_hibernated(false),
                4 if !self.seed.is_multiple_of(2) => self.world.edit().replicas = [1, 3, 5][self.below(3)],
                5 => {
                    let sets = [None, Some(1), Some(2)][self.below(3)];
                    self.set_sets(sets);
                }
                6 if self.seed.is_multiple_of(2) => self.world.set_class("b"),
                _ => {}
            }
            stopped += usize::from(is_hibernated(&self.checked_turn()?));
        }
        self.set_hibernated(false);
        self.follow_advice().map(|_| stopped)
    }
}

#[test]
fn group_keeps_its_members_and_volumes_through_any_hibernation() {
    let mut stopped = 0;
    for seed in 0..seeds() / 3 {
        let mut run = Run::in_zones(seed);
        stopped +=
            run.hibernate_at_random().unwrap_or_else(|violation| panic!("{}", run.describe(&violation)));
    }
    assert!(stopped > 0);
}

#[test]
fn hibernation_waits_for_a_move_and_resumes_with_the_pods_of_all_members() {
    let mut run = Run::in_zones(0);
    run.set_sets(Some(2));
    run.set_hibernated(true);
    let waiting = run.pass(30).unwrap();
    assert!(if_true(&waiting, conditions::RECONCILING).is_some() && !is_hibernated(&waiting));
    let stopped = (0..200).map(|_| run.checked_turn().unwrap()).find(is_hibernated).unwrap();
    assert_eq!((stopped.sets.as_ref().unwrap().current, stopped.members, stopped.ready_members), (2, 6, 0));
    run.world.edit().replicas = 1;
    run.world.now += 3_600;
    assert_eq!(if_true(&run.pass(30).unwrap(), conditions::READY).unwrap().0, reasons::HIBERNATED);
    run.set_hibernated(false);
    assert_eq!(if_true(&run.turn().unwrap(), conditions::RECONCILING).unwrap().0, reasons::RESUMING);
    run.expect_advice(&[]);
}

/// A group of five replicas that resumes with this many. Its first pod does not become ready.
fn resuming_with(replicas: u32) -> Run {
    let mut run = Run::in_zones(1);
    run.world.edit().replicas = 5;
    run.expect_advice(&[]);
    run.set_hibernated(true);
    assert!((0..20).any(|_| is_hibernated(&run.checked_turn().unwrap())));
    run.world.edit().replicas = replicas;
    run.set_hibernated(false);
    run.turn().unwrap();
    run.world.advance();
    run.world.sets[0].slots[0].pod.as_mut().unwrap().is_paused = true;
    run
}

/// Whether the world reaches a state within some turns, none of which may violate an invariant.
fn reaches(run: &mut Run, turns: usize, is_reached: fn(&World) -> bool) -> bool {
    (0..turns).any(|_| {
        run.turn().unwrap();
        is_reached(&run.world)
    })
}

fn has_no_record(world: &World) -> bool {
    world.sets[0].resumed.is_none()
}

#[test]
fn resume_does_not_wait_for_the_pod_of_a_removed_member() {
    let mut run = resuming_with(3);
    assert!(reaches(&mut run, 20, |world| {
        world.partitions.iter().flat_map(|it| &it.members).all(|it| it.ordinal != 4)
    }));
    assert!(!has_no_record(&run.world));
    run.world.sets[0].slots[0].pod.as_mut().unwrap().is_paused = false;
    assert!(reaches(&mut run, 10, has_no_record), "the set is still held");
}

#[test]
fn resume_waits_four_minutes_for_a_pod() {
    let mut run = resuming_with(5);
    let resumed = run.world.sets[0].resumed.unwrap();
    run.world.now = resumed + 220;
    assert!(!reaches(&mut run, 1, has_no_record));
    run.world.now = resumed + 240;
    assert!(reaches(&mut run, 1, has_no_record));
}
