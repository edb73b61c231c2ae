//! Moves and changes of the storage class while hosts are drained or lost, and while the group is deleted and applied again from an
//! older manifest. A user acts only when the group is stalled, and only as its status says.

use synod_api::conditions::{DEGRADED, STALLED, reasons};
use synod_api::labels;
use synod_api::v1alpha1::{PartitionGroupStatus, VolumePolicy};
use synod_effort::by_effort;

use super::hosts::{State, ZONES};
use super::world::{Image, MISTYPED, Slot, World};
use super::{Run, has_converged, is_ready, seeds};
use crate::kubernetes::condition::{find, whole_seconds};
use crate::kubernetes::group::node_set::parse_pod;
use crate::kubernetes::group::plan::guard::{Destruction, permit};

const PARTITIONS: u32 = 2;

/// The reason and the message of a condition that is true.
pub(super) fn if_true(status: &PartitionGroupStatus, type_: &str) -> Option<(String, String)> {
    find(&status.conditions, type_)
        .filter(|it| it.status == "True")
        .map(|it| (it.reason.clone(), it.message.clone()))
}

impl Run {
    /// A ready group on one set, with one or two hosts in each zone.
    pub(super) fn in_zones(seed: u64) -> Self {
        let mut world = World::with_hosts(PARTITIONS, 3, true, ZONES * (1 + seed as usize % 2));
        world.group.spec.sets = Some(1);
        world.set_revisions.insert(0, true);
        let mut run = Self { cached: world.clone(), world, secrets: None, ..Self::new(seed, true) };
        assert_eq!(run.follow_advice(), Ok(Vec::new()));
        run
    }

    pub(super) fn turn(&mut self) -> Result<PartitionGroupStatus, String> {
        self.world.advance();
        self.cached = self.world.clone();
        self.reconcile()
    }

    pub(super) fn set_sets(&mut self, sets: Option<u32>) {
        self.world.edit().sets = sets;
        self.trace.push(format!("sets: {sets:?}"));
    }

    pub(super) fn disturb(&mut self) -> Result<(), String> {
        let (kind, host, choice) = (self.below(60), self.below(self.world.hosts.len()), self.below(3));
        let before = self.world.hosts[host].state;
        match (kind, before) {
            (0..3, _) => self.set_sets([None, Some(1), Some(2)][choice]),
            (3..5, _) => {
                self.world.set_class(["a", "b", MISTYPED][choice]);
                self.trace.push(format!("class {}", self.world.class));
            }
            (5, _) if self.seed.is_multiple_of(3) => self.apply_again([None, Some(1), Some(2)][choice])?,
            (6..9, State::Up) => self.world.hosts[host].state = State::Cordoned,
            (9..11, State::Up) => self.world.hosts[host].state = State::Off,
            (11..30, State::Cordoned | State::Off) => self.world.hosts[host].state = State::Up,
            (30..45, State::Off) => self.world.replace_host(host),
            _ => {}
        }
        let after = self.world.hosts[host].state;
        self.trace.extend((before != after).then(|| format!("host {host}: {after:?}")));
        Ok(())
    }

    /// Deletes the group, which keeps its volumes. A group that would delete them, but never starts, comes and goes. The third one has the data.
    fn apply_again(&mut self, sets: Option<u32>) -> Result<(), String> {
        self.trace.push("apply again".to_owned());
        let mut deleted = self.world.group.clone();
        deleted.metadata.deletion_timestamp = Some(whole_seconds(Default::default()));
        let mut other = deleted.clone();
        (other.metadata.uid, other.status) = (Some("other".to_owned()), None);
        (other.spec.storage.when_deleted, other.spec.storage.restore_from) = (VolumePolicy::Delete, None);
        for set in (0..self.world.sets.len()).map(|id| self.world.objects(id)) {
            for claim in set.replicas.iter().filter_map(|replica| replica.claim.as_deref()) {
                let deletes = |group| {
                    permit(Destruction::ClaimOfGroup { group, set: set.id, claim, is_orphaned: false })
                        .is_ok()
                };
                if deletes(&deleted) || deletes(&other) {
                    return Err("deletion: a volume that is to be kept is deleted".to_owned());
                }
            }
        }
        for set in &mut self.world.sets {
            (set.exists, set.pods) = (false, 0);
            set.slots.iter_mut().for_each(Slot::remove_pod);
        }
        (self.world.group.metadata.uid, self.world.group.status) = (Some("next".to_owned()), None);
        self.world.edit().storage.restore_from = Some("uid".to_owned());
        self.set_sets(sets);
        self.cached = self.world.clone();
        Ok(())
    }

    /// Runs until the group is ready and not degraded. Returns the reasons for which it was stalled or degraded.
    pub(super) fn follow_advice(&mut self) -> Result<Vec<String>, String> {
        let (mut followed, mut status) = (Vec::new(), PartitionGroupStatus::default());
        for _ in 0..400 {
            self.world.now += 20;
            status = self.turn()?;
            match if_true(&status, if is_ready(&status) { DEGRADED } else { STALLED }) {
                Some((reason, message)) => {
                    self.follow(&message);
                    followed.push(reason);
                    followed.dedup();
                }
                None if !is_ready(&status) => {}
                None if has_converged(&self.world) => return self.check_rest().map(|()| followed),
                None => return Err("status: Ready, although the spec is not in effect".to_owned()),
            }
        }
        Err(format!("convergence: {:#?}", status.conditions))
    }

    fn follow(&mut self, message: &str) {
        let after = |text| message.split_once(text).and_then(|(_, rest)| rest.split([' ', '`', ',']).next());
        let crowded = message
            .split_once(" must run outside")
            .map(|(pod, _)| pod)
            .filter(|_| message.ends_with("its volume claim"));
        if let Some((set, ordinal)) = after("--wait=false pvc/").or(crowded).and_then(parse_pod) {
            self.world.sets[set.get() as usize].slots[ordinal as usize] = Slot::default();
        } else if message.contains("add that node again") {
            self.world.hosts[after("on Kubernetes node ").unwrap().parse::<usize>().unwrap()].state =
                State::Up;
        } else {
            return;
        }
        self.trace.push(format!("user: {message}"));
    }

    /// The reason for which the group becomes stalled, and after how many minutes.
    pub(super) fn until_stalled(&mut self) -> (String, i64) {
        let start = self.world.now;
        let stalled = (0..150).find_map(|_| {
            self.world.now += 5;
            if_true(&self.turn().unwrap(), STALLED)
        });
        (stalled.unwrap().0, (self.world.now - start) / 60)
    }

    fn maintain(&mut self) -> Result<Vec<String>, String> {
        self.world.edit().storage.when_node_lost = (self.seed % 4 < 3).then_some(VolumePolicy::Delete);
        for _ in 0..80 {
            self.disturb()?;
            if self.below(4) == 0 {
                self.reconcile()?;
            } else {
                self.turn()?;
                self.world.drain()?;
            }
        }
        self.world
            .hosts
            .iter_mut()
            .filter(|it| it.state != State::Deleted)
            .for_each(|it| it.state = State::Up);
        self.world.set_class("b");
        self.trace.push("the faults end".to_owned());
        self.follow_advice()
    }

    #[track_caller]
    pub(super) fn expect_advice(&mut self, expected: &[&str]) {
        let followed =
            self.follow_advice().unwrap_or_else(|violation| panic!("{}", self.describe(&violation)));
        assert_eq!(followed, expected, "{}", self.describe(""));
    }
}

#[test]
fn no_step_lowers_the_fault_tolerance_and_the_advice_leads_to_a_ready_group() {
    // In run 22, a set with spare pods loses its majority while its storage class is mistyped.
    let violations = (0..seeds() / 3).chain([22]).filter_map(|seed| {
        let mut run = Run::in_zones(seed);
        run.maintain().err().map(|violation| run.describe(&violation))
    });
    let found: Vec<_> = violations.take(3).collect();
    assert!(found.is_empty(), "{}", found.join("\n\n"));
}

/// Runs a test at the steps of a move, and of a change of the storage class.
fn at_each_step(test: impl Fn(Run, usize)) {
    let changes: [fn(&mut Run); 2] = [|run| run.set_sets(Some(2)), |run| run.world.set_class("b")];
    for change in changes {
        let mut run = Run::in_zones(0);
        run.world.edit().storage.when_node_lost = Some(VolumePolicy::Delete);
        change(&mut run);
        for step in 0.. {
            if is_ready(&run.turn().unwrap()) {
                assert!(step > 5);
                break;
            }
            for host in (0..ZONES).filter(|host| (step * ZONES + host).is_multiple_of(by_effort(16, 1))) {
                test(
                    Run {
                        world: run.world.clone(),
                        secrets: None,
                        trace: run.trace.clone(),
                        ..Run::new(0, true)
                    },
                    host,
                );
            }
        }
    }
}

#[test]
fn bug_group_becomes_whole_by_itself_after_a_host_is_lost_at_any_step() {
    at_each_step(|mut run, host| {
        run.world.hosts[host].state = State::Off;
        (0..5).for_each(|_| assert_eq!(run.turn().unwrap().ready_partitions, PARTITIONS));
        run.world.replace_host(host);
        run.expect_advice(&[]);
    });
}

#[test]
fn bug_drain_is_not_blocked_at_any_step() {
    at_each_step(|mut run, host| {
        run.world.hosts[host].state = State::Cordoned;
        assert!(
            (0..2).any(|_| run.turn().and_then(|_| run.world.drain()).unwrap() == 0),
            "{}",
            run.describe("")
        );
        run.world.hosts[host].state = State::Up;
        run.expect_advice(&[]);
    });
}

#[test]
fn cordoned_hosts_take_turns() {
    let mut run = Run::in_zones(0);
    run.world.hosts.iter_mut().for_each(|host| host.state = State::Cordoned);
    // The spare pods cannot start, which blocks the budget.
    run.world.set_class("b");
    let mut turns = Vec::new();
    for _ in 0..30 {
        run.world.now += 5;
        run.turn().unwrap();
        turns.push(run.world.sets[0].budget.exempt.clone());
    }
    turns.dedup();
    assert!((0..3).all(|pod| turns.iter().any(|exempt| exempt.contains(&pod))), "{turns:?}");
    assert!(turns.windows(2).all(|pair| pair[0].len() + pair[1].len() == 1), "{turns:?}");
}

#[test]
fn change_of_the_spec_at_any_step_keeps_three_voters_and_retained_volumes() {
    at_each_step(|mut run, choice| {
        if choice == 0 {
            run.world.edit().storage.when_scaled = VolumePolicy::Retain;
        } else {
            run.world.edit().replicas = 5;
        }
        let claims = |run: &Run| {
            run.world.sets[0].slots.iter().flat_map(|it| &it.claim).filter(|it| !it.is_deleted).count()
        };
        for _ in 0..10 {
            run.cached = run.world.clone();
            let before = claims(&run);
            run.reconcile().unwrap();
            assert!(choice > 0 || claims(&run) >= before, "{}", run.describe("a claim is deleted"));
            assert!(
                (0..PARTITIONS as usize).all(|id| run.world.serving(id).count() >= 3),
                "{}",
                run.describe("a voter is missing")
            );
        }
    });
}

#[test]
fn lost_host_needs_the_setting_or_the_command_and_a_majority() {
    let mut run = Run::in_zones(0);
    run.world.replace_host(0);
    run.expect_advice(&[reasons::PODS_BLOCKED]);
    run.world.edit().storage.when_node_lost = Some(VolumePolicy::Delete);
    run.world.replace_host(1);
    run.world.replace_host(2);
    assert_eq!(run.until_stalled(), (reasons::NO_QUORUM.to_owned(), 4));
    assert_eq!(run.world.copies(0).count(), 3);
    run.expect_advice(&[reasons::NO_QUORUM, reasons::PODS_BLOCKED]);
}

#[test]
fn bug_kept_volumes_start_with_any_number_of_sets_and_replicas() {
    for (has_layout, sets, replicas) in
        [(true, None, 3), (false, None, 3), (false, Some(2), 3), (true, Some(1), 1)]
    {
        let mut run = Run::in_zones(0);
        let claims =
            run.world.sets.iter_mut().flat_map(|set| &mut set.slots).flat_map(|slot| &mut slot.claim);
        claims.for_each(|claim| claim.annotations.retain(|key, _| has_layout || key != labels::LAYOUT));
        run.world.edit().replicas = replicas;
        run.apply_again(sets).unwrap();
        run.expect_advice(&[]);
        assert_eq!(run.trace.iter().any(|it| it.contains("must restart")), !has_layout && sets.is_none());
    }
}

#[test]
fn move_waits_for_pods_that_are_as_well_spread() {
    let mut run = Run::in_zones(1);
    run.world.is_spread_strictly = false;
    run.world.hosts.iter_mut().filter(|it| it.zone == 0).for_each(|it| it.state = State::Cordoned);
    run.set_sets(Some(2));
    assert_eq!(run.until_stalled(), (reasons::NO_ROOM.to_owned(), 4));
    run.world.hosts.iter_mut().for_each(|it| it.state = State::Up);
    run.expect_advice(&[reasons::NO_ROOM]);
}

#[test]
fn bug_majority_in_one_zone_is_degraded_until_the_advice_is_followed() {
    let mut run = Run::in_zones(1);
    run.world.sets[0].slots[1].claim.as_mut().unwrap().host = Some(ZONES);
    run.expect_advice(&[reasons::SHARED_ZONE]);
}

#[test]
fn class_changes_through_spare_pods_when_they_get_room() {
    let mut run = Run::in_zones(0);
    let room = std::mem::replace(&mut run.world.room, 3);
    run.world.set_class("b");
    assert_eq!(run.until_stalled(), (reasons::NO_ROOM.to_owned(), 4));
    run.world.room = room;
    run.trace.clear();
    run.follow_advice().unwrap();
    assert!(run.trace.iter().any(|it| it.contains("Swap")), "{}", run.describe(""));
}

#[test]
fn class_changes_in_place_only_if_spare_pods_have_no_room() {
    let mut run = Run::in_zones(0);
    run.world.set_class(MISTYPED);
    assert_eq!(run.until_stalled(), (reasons::PODS_BLOCKED.to_owned(), 4));
    run.world.now += 3_600;
    (0..10).for_each(|_| assert_eq!(run.turn().unwrap().ready_members, 3 * PARTITIONS));
    run.world.room = 3;
    run.world.set_class("b");
    run.expect_advice(&[reasons::NO_ROOM]);
}

#[test]
fn change_without_progress_is_stalled_until_it_continues() {
    let mut run = Run::in_zones(0);
    run.world.sets[0].slots[0].pod.as_mut().unwrap().is_paused = true;
    run.world.now += 3_600;
    assert_eq!(run.until_stalled(), (reasons::MEMBERS_MISSING.to_owned(), 10));
    run.edit(Image::NeverStarts);
    assert_eq!(run.until_stalled(), (reasons::PODS_BLOCKED.to_owned(), 4));
    run.edit(Image::Works);
    run.expect_advice(&[]);
}

#[test]
fn group_grows_after_a_lasting_recommendation_and_never_shrinks_by_itself() {
    let mut run = Run::in_zones(0);
    let sets_after = |run: &mut Run, percent, minutes| {
        run.world.state_percent = percent;
        for _ in 0..minutes {
            run.world.now += 60;
            run.turn().unwrap();
        }
        run.expect_advice(&[]);
        run.world.sets.iter().filter(|set| set.pods > 0).count()
    };
    assert_eq!(sets_after(&mut run, 40, 8), 1, "without a maximum");
    run.world.edit().max_sets = Some(2);
    assert_eq!([40, 10, 40].map(|percent| sets_after(&mut run, percent, 3)), [1; 3], "short peaks");
    assert_eq!([40, 10].map(|percent| sets_after(&mut run, percent, 8)), [2; 2]);
    run.apply_again(Some(1)).unwrap();
    assert_eq!(sets_after(&mut run, 10, 1), 2, "the volumes have the number");
    run.world.edit().max_sets = None;
    assert_eq!(sets_after(&mut run, 10, 1), 1);
}
