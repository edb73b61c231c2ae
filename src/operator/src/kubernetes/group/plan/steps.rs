//! Plans the next step of a partition. Pure.
//!
//! Membership changes take precedence: until they are complete, only pods that are not running are replaced.

use std::fmt::Debug;

use synod_api::UpdateType;
use synod_controller::internal::membership::{
    Action, BootstrapConfiguration, Intent, Node, Observation, Replica, Restart, Step, can_decommission,
    has_quorum, most_up_to_date, plan_recovery, plan_restart, plan_up_to, with_intent,
};
use synod_controller::internal::sets::Placement;
use synod_types::{FeatureLevel, MemberId};

use super::sets;
use crate::kubernetes::group::Scope;
use crate::kubernetes::group::observe::lookup::{PartitionObjects, ReplicaObjects};
use crate::kubernetes::group::observe::pod_state::{PodState, pod_state};
use crate::kubernetes::group::observe::reports::ObservedPartition;

/// The plan for a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    /// The next step for its members.
    pub(crate) step: Step,
    /// The next step of a rolling update.
    pub(crate) rollout: Rollout,
    /// Number of pods that it needs: the desired ones, and those whose members cannot be removed yet.
    pub(crate) pods: u32,
}

/// The next step of a rolling update.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Rollout {
    /// All pods are up to date, or the update policy leaves their replacement to the user.
    Nothing,
    /// The update must wait. The reason is for users.
    Wait(String),
    /// The update waits for the canary of another group. The reason is for users.
    Held(String),
    /// Replace this pod.
    Replace {
        /// Ordinal of the pod.
        ordinal: u32,
        /// Whether the pod is running. Its replacement must then respect the PodDisruptionBudget.
        is_running: bool,
        /// The reason, for users.
        reason: String,
    },
    /// Transfer leadership away from a pod before it is replaced.
    TransferLeadership {
        /// The transfer.
        action: Box<Action>,
        /// The reason, for users.
        reason: String,
    },
}

impl Rollout {
    /// Whether no update is in progress in this group.
    pub(crate) const fn is_idle(&self) -> bool {
        matches!(self, Self::Nothing | Self::Held(_))
    }
}

/// Inputs from the spec and the previous status.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PlanInputs<'a> {
    /// The objects of all sets, if the partitions share them.
    pub(crate) sets: &'a [PartitionObjects],
    pub(crate) update: UpdateType,
    /// Whether the status says that the partition was bootstrapped.
    pub(crate) bootstrapped: bool,
    /// The survivor in `spec.recovery`, for use if the majority is lost.
    pub(crate) survivor: Option<MemberId>,
    /// The highest feature level to which the partition can be raised.
    pub(crate) level_max: Option<FeatureLevel>,
    /// Whether members move to other pods. Otherwise, they leave only for a scale-down.
    pub(crate) is_move: bool,
}

/// How to recover if a majority has lost its data and a survivor is available.
const RECOVER_FROM_SURVIVOR: &str = "Or recover from the survivor and lose the writes that it does not have. For that, set \
                                     spec.recovery with the partition, its survivor and acceptDataLoss: \
                                     AcknowledgedWritesMayBeLost";

/// Plans the next step of a partition.
pub(crate) fn plan(
    scope: &Scope,
    objects: &PartitionObjects,
    observation: &Observation,
    inputs: PlanInputs<'_>,
) -> Plan {
    let PlanInputs { sets, update, bootstrapped, survivor, level_max, is_move } = inputs;
    let bootstrap_configuration = match &objects.bootstrap_configuration {
        Ok(bootstrap_configuration) => bootstrap_configuration.as_ref(),
        Err(problem) => return unreadable(objects, problem),
    };
    let pods: Vec<_> = objects.replicas.iter().map(|replica| pod_state(scope, objects, replica)).collect();
    // The new pods can have an older version.
    let level_max =
        if pods.iter().any(|pod| pod.is_outdated) { Some(FeatureLevel::FIRST) } else { level_max };
    let intent = if is_move { Intent::Move } else { Intent::ScaleDown };
    let mut step =
        with_intent(plan_up_to(observation, bootstrap_configuration, level_max), observation, intent);
    if bootstrap_configuration.is_none() && bootstrapped && matches!(step, Step::Bootstrap { .. }) {
        step = Step::Stuck {
            problem: "the partition was bootstrapped before, but no replica has its data".to_owned(),
            next: "bind the volumes that have its data to the volume claims again, or restore a backup with new claims, in place of this group and all of its claims".to_owned(),
        };
    }
    if matches!(step, Step::Stuck { .. } | Step::Wait(_)) && observation.leader().is_none() {
        let sets = if sets.is_empty() { std::slice::from_ref(objects) } else { sets };
        step = leaderless(scope, sets, observation, survivor, step);
    }
    let rollout = match update {
        UpdateType::Rolling => plan_rollout(observation, &step, &pods),
        UpdateType::OnDelete => Rollout::Nothing,
    };
    Plan { rollout, pods: pods_needed(scope, objects, observation, bootstrap_configuration), step }
}

/// Handles a partition without a leader. If the spec names a survivor, this plans a recovery. Otherwise it adds the
/// best survivor and the way to recover from it to the message.
fn leaderless(
    scope: &Scope,
    sets: &[PartitionObjects],
    observation: &Observation,
    survivor: Option<MemberId>,
    step: Step,
) -> Step {
    if observation.running().next().is_none() || has_quorum(observation) {
        return step;
    }
    if let Some(survivor) = survivor {
        let replica_of = |node: &Node| {
            sets.iter()
                .find_map(|set| set.replicas.iter().find(|it| scope.node(set.id, it.ordinal) == node.name))
        };
        return plan_recovery(observation, survivor, |node| {
            replica_of(node).is_some_and(ReplicaObjects::is_empty)
        });
    }
    match (step, most_up_to_date(observation)) {
        (Step::Stuck { problem, next }, Some((node, survivor))) => {
            let survivor = format!(
                "The survivor \"{}\" on {} has log entries up to {} of term {}, committed at least up to {}",
                survivor.member, node.name, survivor.last, survivor.last_term, survivor.commit
            );
            Step::Stuck {
                problem: format!("{problem}. {survivor}"),
                next: format!("To continue, {next}. {RECOVER_FROM_SURVIVOR}"),
            }
        }
        (step, _) => step,
    }
}

/// The plan for a partition whose bootstrap configuration cannot be read.
fn unreadable(objects: &PartitionObjects, problem: &str) -> Plan {
    let step = Step::Stuck {
        problem: problem.to_owned(),
        next: "delete the ConfigMap while the partition has a leader, and the operator creates it again; until then, \
               the operator does not change the members"
            .to_owned(),
    };
    Plan { step, rollout: Rollout::Nothing, pods: count(&objects.replicas) }
}

fn count(replicas: &[ReplicaObjects]) -> u32 {
    u32::try_from(replicas.len()).unwrap_or(u32::MAX)
}

/// The number of pods to keep. A StatefulSet removes the highest ordinals first, so a needed pod also keeps all pods
/// below it.
fn pods_needed(
    scope: &Scope,
    objects: &PartitionObjects,
    observation: &Observation,
    bootstrap_configuration: Option<&BootstrapConfiguration>,
) -> u32 {
    let is_needed = |replica: &&ReplicaObjects| {
        replica.desired
            || !can_decommission(
                observation,
                bootstrap_configuration,
                &scope.node(objects.id, replica.ordinal),
            )
    };
    objects.replicas.iter().rev().find(is_needed).map_or(0, |replica| replica.ordinal + 1)
}

/// Replaces the rollout and the number of pods in the plans of partitions that share sets by those of the sets.
pub(crate) fn plan_sets(
    scope: &Scope,
    (objects, observed): (&[PartitionObjects], &[ObservedPartition]),
    update: UpdateType,
    plans: &mut [Plan],
) {
    let steps: Vec<_> = plans.iter().map(|plan| plan.step.clone()).collect();
    for (set, plan) in objects.iter().zip(plans) {
        let partitions = || objects.iter().zip(observed).zip(&steps);
        let is_needed = |replica: &&ReplicaObjects| {
            let node = scope.node(set.id, replica.ordinal);
            replica.desired || partitions().any(|((objects, observed), step)| {
                let replica = observed.observation.node(&node).map(|it| &it.replica);
                let is_discarded = matches!(step, Step::Act { action: Action::Discard { node: it, .. }, .. } if *it == node)
                    || *step != Step::Nothing && matches!(replica, Some(Replica::Running(_)));
                let can_go =
                    |stored: &Option<_>| can_decommission(&observed.observation, stored.as_ref(), &node);
                is_discarded || !objects.bootstrap_configuration.as_ref().is_ok_and(can_go)
            })
        };
        plan.pods = set.replicas.iter().rev().find(is_needed).map_or(0, |replica| replica.ordinal + 1);
        let hosted =
            partitions().filter(|((objects, observed), _)| sets::is_on(objects.id, observed, set.id));
        let hosted: Vec<_> = hosted.map(|((_, observed), step)| (observed, step)).collect();
        let pods: Vec<_> =
            set.replicas.iter().take(plan.pods as usize).map(|it| pod_state(scope, set, it)).collect();
        plan.rollout = match update {
            UpdateType::Rolling => plan_set_rollout(&hosted, &pods),
            UpdateType::OnDelete => Rollout::Nothing,
        };
    }
}

/// As [`plan_rollout`], for the pods of a set. A node hands over all of its partitions when it stops, so it needs no transfer.
fn plan_set_rollout(hosted: &[(&ObservedPartition, &Step)], pods: &[PodState]) -> Rollout {
    let partitions = || hosted.iter().map(|(observed, _)| *observed);
    let is_settled = hosted.iter().all(|(_, step)| **step == Step::Nothing);
    if let Some(rollout) =
        before_running_pods(pods, |node| sets::typical_replica(partitions(), node), is_settled)
    {
        let can_repair = matches!(rollout, Rollout::Wait(_)) && pods.iter().all(|pod| pod.exists);
        let is_moving = partitions().any(|it| it.placement.as_ref().is_some_and(Placement::is_moving));
        let steps: Vec<_> = hosted.iter().map(|(it, step)| (&it.observation, *step)).collect();
        let unfit = replace_unfit(&steps, pods).filter(|_| !is_moving);
        return repair(partitions(), pods).or(unfit).filter(|_| can_repair).unwrap_or(rollout);
    }
    let leads = |node: &str| {
        partitions().filter(|it| it.observation.leader().is_some_and(|(it, _)| it.name == node)).count()
    };
    let Some(next) = pods.iter().filter(|pod| pod.is_outdated).min_by_key(|pod| leads(&pod.node)) else {
        return Rollout::Nothing;
    };
    let obstacle = partitions().find_map(|it| match plan_restart(&it.observation, &next.node, |_| false) {
        Restart::Now | Restart::TransferFirst(_) => None,
        Restart::NotYet(why) => Some(why),
    });
    let reason = format!("{} differs from the spec", next.node);
    obstacle.map_or(Rollout::Replace { ordinal: next.ordinal, is_running: true, reason }, Rollout::Wait)
}

/// Replaces an outdated pod on which one replica has stopped, if its neighbors can spare theirs. The new version can be what it
/// needs. The budget allows no eviction meanwhile.
fn repair<'a>(
    hosted: impl Iterator<Item = &'a ObservedPartition> + Clone,
    pods: &[PodState],
) -> Option<Rollout> {
    let has_stopped = |it: &ObservedPartition, node: &str| {
        let replica = it.observation.node(node).map(|node| &node.replica);
        matches!(replica, Some(Replica::Stalled { .. } | Replica::Failed { .. }))
    };
    // The other set of a partition that moves could replace a pod at the same time.
    let can_spare = |it: &ObservedPartition, node: &str| {
        !it.placement.as_ref().is_some_and(Placement::is_moving)
            && !matches!(plan_restart(&it.observation, node, |_| false), Restart::NotYet(_))
    };
    let pod = pods.iter().filter(|pod| pod.is_outdated).find(|PodState { node, .. }| {
        hosted.clone().any(|it| has_stopped(it, node))
            && hosted.clone().all(|it| has_stopped(it, node) || can_spare(it, node))
    })?;
    let reason = format!("{} has a replica that has stopped, and differs from the spec", pod.node);
    Some(Rollout::Replace { ordinal: pod.ordinal, is_running: false, reason })
}

/// Replaces the only pod that is not ready, if it is outdated and its disk is the cause. The update can be the remedy.
fn replace_unfit(hosted: &[(&Observation, &Step)], pods: &[PodState]) -> Option<Rollout> {
    let mut unready = pods.iter().filter(|pod| !pod.exists || !pod.is_ready);
    let pod = unready.next().filter(|pod| pod.exists && pod.is_outdated)?;
    let is_unfit = hosted
        .iter()
        .any(|(it, _)| it.node(&pod.node).and_then(Node::running).is_some_and(|it| it.has_unfit_disk()));
    let can_spare = hosted.iter().all(|(it, step)| {
        matches!(step, Step::Nothing | Step::Wait(_))
            && !matches!(plan_restart(it, &pod.node, |_| false), Restart::NotYet(_))
    });
    let reason = format!("{} is unfit and differs from the spec", pod.node);
    (is_unfit && can_spare && unready.next().is_none()).then_some(Rollout::Replace {
        ordinal: pod.ordinal,
        is_running: true,
        reason,
    })
}

/// The step of an update, unless it is the turn of a pod that runs. `is_settled`: no member must change.
fn before_running_pods<'a>(
    pods: &[PodState],
    replica_on: impl Fn(&str) -> Option<&'a Replica>,
    is_settled: bool,
) -> Option<Rollout> {
    let outdated: Vec<_> = pods.iter().filter(|pod| pod.is_outdated).collect();
    if outdated.is_empty() {
        return Some(Rollout::Nothing);
    }
    if let Some(missing) = pods.iter().find(|pod| !pod.exists) {
        return Some(Rollout::Wait(format!("{} is being replaced", missing.node)));
    }
    let is_running = |pod: &PodState| match replica_on(&pod.node) {
        // The new version can be what it needs.
        Some(Replica::Stalled { .. } | Replica::Failed { .. }) => false,
        Some(Replica::Unreachable) | None => pod.is_ready,
        Some(_) => true,
    };
    // Those that might return by themselves are late, and those whose data would go with them are last.
    let stopped = outdated.iter().filter(|pod| !is_running(pod));
    let is_silent = |pod: &PodState| replica_on(&pod.node).is_none_or(|it| *it == Replica::Unreachable);
    if let Some(pod) = stopped.min_by_key(|pod| {
        (pod.is_claim_deleted || pod.needs_new_claim, pod.has_worked, pod.is_started && is_silent(pod))
    }) {
        let reason = format!("{} is not running and differs from the spec", pod.node);
        return Some(Rollout::Replace { ordinal: pod.ordinal, is_running: false, reason });
    }
    if !is_settled {
        return Some(Rollout::Wait("waiting for membership changes".to_owned()));
    }
    pods.iter().find(|pod| !pod.is_ready).map(|pod| Rollout::Wait(format!("{} is not ready", pod.node)))
}

/// Plans the next replacement of an outdated pod: first pods that are not running, then followers by increasing log
/// position, then the leader. Pods are replaced one at a time, and a running one only if all others are ready.
fn plan_rollout(observation: &Observation, step: &Step, pods: &[PodState]) -> Rollout {
    let replica_on = |node: &str| observation.node(node).map(|node| &node.replica);
    if let Some(rollout) = before_running_pods(pods, replica_on, *step == Step::Nothing) {
        let waits = matches!(rollout, Rollout::Wait(_));
        return replace_unfit(&[(observation, step)], pods).filter(|_| waits).unwrap_or(rollout);
    }
    let leader = observation.leader();
    let order = |pod: &&PodState| {
        let member =
            leader.and_then(|(_, leader)| leader.members.iter().find(|member| member.node == pod.node));
        let is_leader = member.map(|member| member.id) == leader.map(|(_, leader)| leader.member);
        (is_leader, member.map(|member| (member.matched, member.id)))
    };
    let Some(next) = pods.iter().filter(|pod| pod.is_outdated).min_by_key(order) else {
        return Rollout::Nothing;
    };
    let is_current = |node: &str| pods.iter().any(|pod| pod.node == node && !pod.is_outdated);
    match plan_restart(observation, &next.node, is_current) {
        Restart::Now => {
            let reason = format!("{} differs from the spec", next.node);
            Rollout::Replace { ordinal: next.ordinal, is_running: true, reason }
        }
        Restart::TransferFirst(action) => Rollout::TransferLeadership {
            action: Box::new(action),
            reason: format!("{} is the leader and differs from the spec", next.node),
        },
        Restart::NotYet(why) => Rollout::Wait(why),
    }
}

#[cfg(test)]
mod tests;
