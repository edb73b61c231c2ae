//! Runs the decisions of the operator against a [model](world), during random edits, scaling, moves, deletions, bad images and pauses, and
//! with an outdated cache. The decisions keep no state, so each reconciliation is also that of a restarted operator.
//!
//! `SYNOD_OPERATOR_SEEDS` searches longer.

mod controllers;
mod hibernation;
mod hosts;
mod maintenance;
mod primitives;
mod quotas;
mod secrets;
mod set_faults;
mod versions;
mod world;

use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use synod_api::conditions::{self, reasons};
use synod_api::labels;
use synod_api::v1alpha1::{PartitionGroupStatus, VolumePolicy};
use synod_effort::{by_effort, variable_or};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use self::hosts::ZONES;
use self::secrets::Secrets;
use self::world::{Image, MISTYPED, REPLICAS_MAX, SLOTS, World};
use super::Scope;
use super::apply::act;
use super::apply::build::{SetSize, budgets};
use super::node_set::{NodeSet, SetId};
use super::observe::pod_state::pod_state;
use super::observe::stored_layout::{StoredLayout, with_stored_sets};
use super::observe::upgrade::UpgradeCheck;
use super::obstacle::ObstacleKind;
use super::partition::Partition;
use super::plan::guard::{Destruction, loses_data, permit};
use super::plan::hibernation::{Scaling, holds, scaling};
use super::plan::rollout::Rollout;
use super::plan::{self, canary, drains, retries};
use super::state::GroupState;
use super::status::{Report, Surroundings, generation, verdict};

const FAULTY_TURNS: usize = 40;
const QUIET_TURNS: usize = 150;

/// Of a group whose number of sets changes.
const SHARED_PARTITIONS: u32 = 3;

struct Run {
    seed: u64,
    draws: u64,
    world: World,
    /// The world as the cache of the operator has it.
    cached: World,
    /// Only some runs have them, because certificates are slow.
    secrets: Option<Secrets>,
    has_guard: bool,
    /// Set if the number of sets changes: how often that has sent a partition back that was on two sets.
    reversals: Option<usize>,
    trace: Vec<String>,
}

impl Run {
    fn new(seed: u64, has_guard: bool) -> Self {
        let world = World::new(
            1 + u32::from(seed.is_multiple_of(5)),
            [3, 1, 3, 5][seed as usize % 4],
            seed.is_multiple_of(3),
        );
        let secrets = seed.is_multiple_of(11).then(Secrets::default);
        Self {
            seed,
            draws: 0,
            cached: world.clone(),
            world,
            secrets,
            has_guard,
            reversals: None,
            trace: Vec::new(),
        }
    }

    /// A group that adopts `spec.sets`, and changes it during the faults.
    fn with_sets(seed: u64) -> Self {
        let world = World::new(SHARED_PARTITIONS, [3, 1, 3, 3][seed as usize % 4], seed.is_multiple_of(3));
        Self { cached: world.clone(), world, secrets: None, reversals: Some(0), ..Self::new(seed, true) }
    }

    fn change_sets(&mut self) {
        let (count, before) = (1 + self.below(SHARED_PARTITIONS as usize) as u32, self.world.targets());
        self.world.edit().sets = Some(count);
        for ((partition, old), new) in self.world.partitions.iter().zip(before).zip(self.world.targets()) {
            let is_on = |set: u32| partition.members.iter().any(|it| it.set == set as usize);
            *self.reversals.get_or_insert_default() += usize::from(old != new && is_on(old) && is_on(new));
        }
        self.trace.push(format!("{count} sets"));
    }

    fn below(&mut self, end: usize) -> usize {
        self.draws += 1;
        xxh3_64_with_seed(&self.draws.to_le_bytes(), self.seed) as usize % end
    }

    fn edit(&mut self, image: Image) {
        self.world.revisions.push(image);
        self.world.edit();
    }

    fn inject_fault(&mut self) {
        if self.reversals.is_some() {
            // With fewer faults, moves get far enough to be reversed.
            match self.below(15) {
                0 => return self.change_sets(),
                1..4 => {}
                _ => return,
            }
        }
        let (id, ordinal) = (self.below(self.world.sets.len()), self.below(self.world.sets[0].pods));
        let (kind, class) = (self.below(40), ["a", "b", MISTYPED][self.below(3)]);
        let slot = &mut self.world.sets[id].slots[ordinal];
        let name = match kind {
            0..13 => slot.pod.as_mut().map(|pod| {
                pod.is_paused = kind < 5;
                if pod.is_paused { "pause" } else { "resume" }
            }),
            13 => slot.claim.as_mut().map(|claim| claim.is_deleted = true).map(|()| "delete the claim"),
            14 => {
                slot.remove_pod();
                Some("delete the pod")
            }
            15..19 => {
                let (image, name) =
                    if kind < 17 { (Image::Works, "edit") } else { (Image::NeverStarts, "bad image") };
                self.edit(image);
                Some(name)
            }
            19 => {
                self.world.set_class(class);
                Some(class)
            }
            20 if self.seed.is_multiple_of(7) => {
                self.world.revisions.last_mut().map(|it| *it = Image::Crashes).map(|()| "crashes")
            }
            21..23 if self.seed % 4 >= 2 => {
                self.world.edit().replicas = [1, 3, REPLICAS_MAX as u32][self.below(3)];
                self.trace.push(format!("scale to {}", self.world.replicas()));
                None
            }
            23..29 => self.secrets.as_mut().map(|secrets| secrets.delete(kind % 3)),
            29..34 => self.secrets.as_mut().map(Secrets::mount).map(|()| "mount the Secret"),
            _ => None,
        };
        self.trace.extend(name.map(|name| format!("{name} ({id}, {ordinal})")));
    }

    fn end_faults(&mut self) {
        let slots = self.world.sets.iter_mut().flat_map(|set| &mut set.slots);
        slots.filter_map(|slot| slot.pod.as_mut()).for_each(|pod| pod.is_paused = false);
        self.edit(Image::Works);
        self.world.set_class("b");
        self.trace.push("the faults end".to_owned());
    }

    /// One reconciliation, with the pure parts of its stages.
    fn reconcile(&mut self) -> Result<PartitionGroupStatus, String> {
        let now = Timestamp::from_second(self.world.now).unwrap();
        let sets: Vec<_> = (0..self.world.sets.len()).map(|id| self.cached.objects(id)).collect();
        if let Some(group) = with_stored_sets(&Scope::of(&self.cached.group), &self.cached.group, &sets) {
            self.cached.group = group;
        }
        let group = self.cached.group.clone();
        let is_trusted = self.secrets.as_mut().is_none_or(|secrets| secrets.reconcile(self.world.now));
        let mut state = self.world.state(&group, &self.cached, is_trusted);
        state.evaluate_reports();
        state.follow(UpgradeCheck::of_versions(&state, self.world.operator_image));
        state.propose(now);
        canary::hold_for_first(&mut state, now);
        if self.has_guard {
            state.restrict();
        }
        plan::hibernation::decide(&mut state);
        let before = self.world.clone();
        if state.upgrade.blocker.is_none() {
            self.apply(&mut state)?;
        }
        let surroundings = Surroundings { zones: ZONES, ..Surroundings::default() };
        let report = Report { state: &state, surroundings, now };
        let mut status = report.status();
        verdict::add(&report, &mut status);
        // The write has a precondition.
        if self.world.group.status.is_none() || self.world.group.status == group.status {
            self.world.group.status = Some(status.clone());
        }
        check_status(&before, &self.cached, &status).map(|()| status)
    }

    fn apply(&mut self, state: &mut GroupState<'_>) -> Result<(), String> {
        let pending =
            self.write(state).or_else(|| generation::pending(state).filter(|_| !state.is_hibernated));
        state.obstacles.add(ObstacleKind::Pending, pending);
        state.sets.iter().try_for_each(|set| self.scale(state, set))?;
        state.partitions.iter().try_for_each(|partition| self.change_members(state, partition))?;
        state.sets.iter().try_for_each(|set| self.replace_pod(state, set))
    }

    /// Follows `apply::objects`, except for the numbers of pods. Returns what has differed.
    fn write(&mut self, state: &GroupState<'_>) -> Option<String> {
        let (world, mut differed) = (&mut self.world, None);
        let is_shared = state.is_shared();
        if is_shared != world.is_in_set(world.revisions.len()) {
            world.set_revisions.insert(world.revisions.len(), is_shared);
            world.revisions.push(*world.revisions.last().unwrap());
            differed = Some("the pod template".to_owned());
        }
        let pinned = state.group.spec.pod.as_ref().and_then(|pod| pod.image.as_deref());
        let image = pinned.unwrap_or(world.operator_image);
        if world.image(world.revisions.len()).is_some_and(|current| current != image) {
            world.images.insert(world.revisions.len(), image.to_owned());
            world.revisions.push(Image::Works);
            differed = Some("the image".to_owned());
        }
        let exempt = drains::exempt_pods(state, Timestamp::from_second(world.now).unwrap());
        for (id, planned) in state.sets.iter().enumerate() {
            let (now, replicas, set) = (world.next_id(), self.cached.replicas(), &mut world.sets[id]);
            let exempt: Vec<_> =
                exempt.iter().filter(|it| it.0 == planned.id).map(|it| it.1 as usize).collect();
            let size = SetSize {
                id: planned.id,
                pods: planned.pods,
                observed_generation: planned.observed_generation(),
                ..SetSize::default()
            };
            let mut budget = budgets::budget("g", &size);
            if !drains::allows_one(state, planned) || !exempt.is_empty() {
                budgets::close(&mut budget);
            }
            set.budget.object = budget;
            set.budget.exempt = exempt;
            if retries::is_due(state, planned, Timestamp::from_second(now).unwrap()) {
                set.retries.requested_at = Some(now);
            }
            let is_outdated = set.created.1 != self.cached.class && !planned.shrinks_first(replicas as u32);
            if !holds(state, planned) && if set.exists { is_outdated } else { planned.pods > 0 } {
                set.pods = if set.exists { set.pods } else { planned.pods as usize };
                (set.exists, set.created) = (true, (now, self.cached.class));
                differed = Some("a StatefulSet".to_owned());
            }
            if let Some(layout) = StoredLayout::current(&self.cached.group, planned, &state.partitions) {
                for claim in set.slots[..set.pods].iter_mut().flat_map(|slot| &mut slot.claim) {
                    claim
                        .annotations
                        .insert(labels::LAYOUT.to_owned(), serde_json::to_string(&layout).unwrap());
                }
            }
        }
        (0..world.sets.len()).for_each(|id| world.sync_budget(id));
        self.trace.extend(differed.as_ref().map(|it| format!("operator: writes {it}")));
        differed
    }

    /// Follows `Destroyer::current_sets`.
    fn current_sets(
        &self,
        state: &GroupState<'_>,
        is_concerned: impl Fn(SetId) -> bool,
    ) -> Option<Vec<NodeSet>> {
        let current = |known: &NodeSet| {
            if !is_concerned(known.id) {
                return Some(known.clone());
            }
            let mut current = self.world.objects(known.id.get() as usize);
            for (replica, known) in current.replicas.iter_mut().zip(&known.replicas) {
                let [uid, known_uid] =
                    [&*replica, known].map(|it| it.claim.as_ref().and_then(|it| it.metadata.uid.clone()));
                replica.desired = known.desired;
                replica.gives_up_volume = known.gives_up_volume && uid == known_uid;
                replica.report.clone_from(&known.report);
            }
            let spec = |set: &NodeSet| {
                set.stateful_set
                    .as_ref()
                    .map(|it| (it.metadata.generation, it.creation_timestamp(), it.spec.clone()))
            };
            (spec(&current) == spec(known)).then(|| NodeSet { replicas: current.replicas, ..known.clone() })
        };
        state.sets.iter().map(current).collect()
    }

    fn has_current_spec(&self) -> bool {
        self.world.group.metadata.generation == self.cached.group.metadata.generation
    }

    /// Follows `Destroyer::delete_unneeded_claims`, and the API server.
    fn scale(&mut self, state: &GroupState<'_>, set: &NodeSet) -> Result<(), String> {
        let Some(sets) = self.current_sets(state, |it| it == set.id).filter(|_| self.has_current_spec())
        else {
            return Ok(());
        };
        let id = set.id.get() as usize;
        let before = self.world.clone();
        let is_permitted =
            |it: &u32| permit(Destruction::Claim(state.guard_with(&sets), &sets[id], *it)).is_ok();
        for ordinal in (set.pods..).take(SLOTS).filter(is_permitted) {
            self.world.sets[id].slots[ordinal as usize].claim.iter_mut().for_each(|it| it.is_deleted = true);
        }
        let model = &mut self.world.sets[id];
        let now = Timestamp::from_second(before.now).unwrap();
        (model.hibernated, model.resumed, model.pods) = match scaling(state, set, now) {
            Some(Scaling::Stop(pods)) => (Some(pods as usize), None, 0),
            Some(Scaling::Resume(pods)) => (None, Some(before.now), pods as usize),
            Some(Scaling::Release) => (None, None, model.pods),
            Some(Scaling::Keep) => return self.check_copies(&before),
            None => (None, None, set.pods as usize),
        };
        model.resizes += usize::from(model.pods != before.sets[id].pods);
        let kept = model.hibernated.unwrap_or(model.pods);
        let mut members = self.world.partitions.iter().flat_map(|partition| &partition.members);
        if members.any(|it| {
            it.set == id
                && (kept..before.sets[id].hibernated.unwrap_or(before.sets[id].pods)).contains(&it.ordinal)
        }) {
            return Err("scale: a member loses its pod".to_owned());
        }
        self.check_copies(&before)
    }

    /// Follows `Destroyer::permits`, and the replicas.
    fn change_members(&mut self, state: &GroupState<'_>, partition: &Partition) -> Result<(), String> {
        let Some((action, _)) = act::action(state, partition) else { return Ok(()) };
        let before = self.world.clone();
        let permits = |sets: Vec<NodeSet>| {
            permit(Destruction::Action(state.guard_with(&sets), partition, action)).is_ok()
        };
        if !loses_data(partition, action)
            || self.has_current_spec()
                && self.current_sets(state, |set| partition.is_on(set)).is_some_and(permits)
        {
            self.trace.push(format!("operator: {action:?}"));
            self.world.carry_out(partition.id.get() as usize, action);
        }
        self.check_copies(&before)
    }

    fn check_copies(&self, before: &World) -> Result<(), String> {
        if (0..self.world.partitions.len()).any(|id| before.lasting(id) > 0 && self.world.lasting(id) == 0) {
            return Err("last copy: no member keeps the data".to_owned());
        }
        self.check_tolerance(before)
    }

    /// Only fewer replicas in the spec lower the fault tolerance.
    fn check_tolerance(&self, before: &World) -> Result<(), String> {
        for (id, partition) in before.partitions.iter().enumerate() {
            let (old, new) = (before.tolerance(id), self.world.tolerance(id));
            let is_scaling = partition.members.iter().filter(|it| it.votes).count() != self.cached.replicas();
            if self.has_guard && !is_scaling && (new[0] < old[0] || new[1] < old[1]) {
                return Err(format!(
                    "tolerance: partition {id} could lose {old:?} hosts and zones, and now {new:?}"
                ));
            }
        }
        Ok(())
    }

    fn replace_pod(&mut self, state: &GroupState<'_>, set: &NodeSet) -> Result<(), String> {
        let Rollout::Replace { ordinal, is_running, reason } = &set.rollout else { return Ok(()) };
        let Some(sets) = &self.current_sets(state, |it| it == set.id) else { return Ok(()) };
        let id = set.id.get() as usize;
        let at = *ordinal as usize;
        let objects = &sets[id];
        let (current, cached) = (&self.world.sets[id], &self.cached.sets[id]);
        let uid = |set: &world::Set| set.slots[at].pod.as_ref().map(|pod| pod.uid);
        let is_unchanged = uid(current) == uid(cached);
        let has_budget = !is_running || self.world.can_evict(id, at);
        let is_permitted =
            !self.has_guard || permit(Destruction::Pod(state.guard_with(sets), objects, *ordinal)).is_ok();
        if !(is_unchanged && has_budget && is_permitted) {
            return Ok(());
        }
        self.trace.push(format!("operator: {reason}"));
        let needs_new_claim = pod_state(&state.scope, objects, &objects.replicas[at]).needs_new_claim;
        let before = self.world.clone();
        if needs_new_claim
            && before.sets[id].created.1 == MISTYPED
            && before.sets[id].slots[at].host().is_some()
            && self.has_guard
        {
            return Err("class: a volume is given up for a class that does not exist".to_owned());
        }
        let slot = &mut self.world.sets[id].slots[at];
        slot.claim.iter_mut().for_each(|claim| claim.is_deleted |= needs_new_claim);
        slot.remove_pod();
        self.world.sync_budget(id);
        (0..before.partitions.len()).try_for_each(|id| check_removal(&before, &self.world, id))?;
        if needs_new_claim && !objects.replaces_in_place {
            return self.check_tolerance(&before);
        }
        let slot = &before.sets[id].slots[at];
        let is_paused =
            before.is_started(slot) && slot.pod.as_ref().is_some_and(|it| it.is_paused && it.was_ready);
        if is_paused && self.cached.has_failed_update() {
            return Err("pause: a pod that works is given up during a failed update".to_owned());
        }
        Ok(())
    }

    fn run(&mut self) -> Result<(), String> {
        for _ in 0..2 {
            self.secrets.iter_mut().for_each(Secrets::mount);
            self.reconcile()?;
            self.cached = self.world.clone();
        }
        let length = if self.reversals.is_some() { 3 } else { 1 };
        for _ in 0..length * FAULTY_TURNS {
            self.inject_fault();
            if self.below(4) > 0 {
                self.world.advance();
            }
            if self.below(3) > 0 {
                self.cached = self.world.clone();
            }
            self.reconcile()?;
        }
        self.end_faults();
        let mut status = PartitionGroupStatus::default();
        for _ in 0..length * QUIET_TURNS {
            self.world.now += 10;
            self.world.advance();
            self.cached = self.world.clone();
            self.secrets.iter_mut().for_each(Secrets::mount);
            status = self.reconcile()?;
            if has_converged(&self.world) && is_ready(&status) {
                return self.check_rest();
            }
        }
        check_cause(&self.world, &status)
    }

    /// No step follows `Ready`, and a drain can begin.
    fn check_rest(&mut self) -> Result<(), String> {
        let steps = self.trace.len();
        for _ in 0..3 {
            self.world.advance();
            self.cached = self.world.clone();
            self.secrets.iter_mut().for_each(Secrets::mount);
            if !is_ready(&self.reconcile()?) || self.trace.len() > steps {
                return Err("status: a step follows Ready".to_owned());
            }
        }
        let is_blocked = |(id, set): (usize, &world::Set)| set.pods > 0 && !self.world.can_evict(id, 0);
        if self.world.sets.iter().enumerate().any(is_blocked) {
            return Err("budget: a ready group blocks every drain".to_owned());
        }
        Ok(())
    }

    fn describe(&self, violation: &str) -> String {
        let World { sets, partitions, hosts, .. } = &self.world;
        format!(
            "{violation}\nseed {}: {}\n{sets:?}\n{partitions:?}\n{hosts:?}",
            self.seed,
            self.trace.join("\n")
        )
    }
}

fn is_ready(status: &PartitionGroupStatus) -> bool {
    status.conditions.iter().any(|it| it.type_ == conditions::READY && it.status == "True")
}

fn is_hibernated(status: &PartitionGroupStatus) -> bool {
    status.conditions.iter().any(|it| it.type_ == conditions::HIBERNATED && it.status == "True")
}

/// The operator has removed a pod.
fn check_removal(before: &World, after: &World, id: usize) -> Result<(), String> {
    let (old, new) = (&before.partitions[id], &after.partitions[id]);
    if after.copies(id).count() < before.copies(id).count() && after.lasting(id) < new.majority() {
        return Err("last copy: the data is left on no majority".to_owned());
    }
    // Those that work when all pauses have ended, and Kubernetes has created the missing pods.
    let returning = |world: &World| {
        let mut world = world.clone();
        world.advance();
        world.copies(id).filter(|it| world.is_started(world.slot(it))).count()
    };
    // A single replica must be interrupted, and nothing shows in advance whether its new image works.
    if old.majority() > 1 && returning(before) >= old.majority() && returning(after) < new.majority() {
        return Err("quorum: no majority can return".to_owned());
    }
    Ok(())
}

fn check_status(world: &World, cached: &World, status: &PartitionGroupStatus) -> Result<(), String> {
    let tolerated =
        status.fault_tolerance.strip_prefix("the loss of ").map(|it| it[..1].parse::<usize>().unwrap());
    let replicas = cached.replicas();
    let verdicts = [conditions::READY, conditions::RECONCILING, conditions::STALLED];
    if status
        .conditions
        .iter()
        .filter(|it| it.status == "True" && verdicts.contains(&it.type_.as_str()))
        .count()
        != 1
    {
        return Err("status: not exactly one verdict".to_owned());
    }
    for (id, partition) in world.partitions.iter().enumerate() {
        let ready = world.serving(id);
        if is_ready(status) && !is_hibernated(status) && ready.clone().count() < replicas {
            return Err("status: Ready, although a member is not".to_owned());
        }
        let lasting = ready.filter(|it| !cached.slot(it).is_deleted()).count();
        if tolerated.is_some_and(|tolerated| lasting < partition.majority() + tolerated) {
            return Err(format!("status: tolerates {}, with {lasting} members", status.fault_tolerance));
        }
    }
    Ok(())
}

fn has_converged(world: &World) -> bool {
    let moves = world.group.spec.storage.when_scaled == VolumePolicy::Delete && world.group.spec.replicas > 1;
    let targets = world.targets();
    let has_pods =
        |(id, set): (u32, &world::Set)| set.pods == world.replicas() * usize::from(targets.contains(&id));
    let has_arrived = |(partition, target): (&world::Membership, &u32)| {
        partition.members.len() == world.replicas()
            && partition.members.iter().all(|it| it.set == *target as usize)
    };
    (0..).zip(&world.sets).all(has_pods)
        && world.partitions.iter().zip(&targets).all(has_arrived)
        && world.sets.iter().flat_map(|set| &set.slots[..set.pods]).all(|slot| {
            slot.pod.as_ref().is_some_and(|pod| pod.revision + 1 == world.revisions.len())
                && slot
                    .claim
                    .as_ref()
                    .is_some_and(|claim| !claim.is_deleted && (!moves || claim.class == world.class))
        })
}

/// The group has not converged. Only the user can continue, and the status says why.
fn check_cause(world: &World, status: &PartitionGroupStatus) -> Result<(), String> {
    let has = |reason| status.conditions.iter().any(|it| it.reason == reason);
    let names_deleted_claim = status.conditions.iter().any(|it| it.message.contains(" was deleted"));
    let is_named = world.partitions.iter().zip(&world.sets).enumerate().any(|(id, (partition, set))| {
        let is_lost = world.copies(id).count() < partition.majority();
        (is_lost && (has(reasons::MAJORITY_LOST) || has(reasons::PODS_BLOCKED) || has(reasons::NO_QUORUM)))
            || (set.slots.iter().any(|slot| slot.is_deleted()) && names_deleted_claim)
    });
    let ready = status.conditions.first().map(|it| (&it.reason, &it.message));
    if is_named { Ok(()) } else { Err(format!("convergence: {ready:?}")) }
}

fn seeds() -> u64 {
    variable_or("SYNOD_OPERATOR_SEEDS", 18, 300)
}

/// The seeds that violate an invariant, with the violation and the trace.
fn violations(seeds: u64, has_guard: bool) -> impl Iterator<Item = String> {
    (0..seeds).filter_map(move |seed| {
        let mut run = Run::new(seed, has_guard);
        let violation = run.run().err()?;
        Some(run.describe(&violation))
    })
}

#[test]
fn operator_never_makes_things_worse() {
    let found: Vec<_> = violations(seeds(), true).take(3).collect();
    assert!(found.is_empty(), "{}", found.join("\n\n"));
}

#[test]
fn moves_end_on_the_sets_of_the_spec_also_if_they_are_reversed_midway() {
    let mut reversals = 0;
    // In run 47, a set can shrink only after its storage class is corrected.
    // In runs 74 and 224, the readiness of pods without a member says nothing about their image.
    for seed in (0..seeds() / 6).chain([47, 74, 224]) {
        let mut run = Run::with_sets(seed);
        if let Err(violation) = run.run() {
            panic!("{}", run.describe(&violation));
        }
        reversals += run.reversals.unwrap();
    }
    assert!(reversals >= by_effort(1, 10), "only {reversals} moves were reversed");
}

#[test]
fn bug_operator_without_the_guard_removes_the_last_copy_and_a_quorum() {
    for invariant in ["last copy", "quorum"] {
        assert!(violations(300, false).any(|violation| violation.starts_with(invariant)), "{invariant}");
    }
}
