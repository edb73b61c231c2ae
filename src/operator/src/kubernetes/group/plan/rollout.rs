//! Plans the next step of the rolling update of a node set. Pure.
//!
//! Membership changes take precedence: until they are complete, only pods that are not running are replaced.

use std::fmt::Debug;

use synod_api::v1alpha1::UpdateType;
use synod_controller::membership::{Action, Node, Observation, Replica, Restart, Step, plan_restart};

use crate::kubernetes::group::node_set::NodeSet;
use crate::kubernetes::group::observe::pod_state::{PodState, pod_state};
use crate::kubernetes::group::partition::{Partition, typical_replica};
use crate::kubernetes::group::state::GroupState;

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

/// Plans the next step for the pods of a set, after the steps of the partitions and the number of pods.
pub(crate) fn next(state: &GroupState<'_>, set: &NodeSet) -> Rollout {
    let hosted: Vec<_> = state.partitions.iter().filter(|it| it.is_on(set.id)).collect();
    let pods = set.replicas.iter().map(|replica| pod_state(&state.scope, set, replica));
    match hosted.as_slice() {
        _ if state.group.spec.update_policy.update_type == UpdateType::OnDelete => Rollout::Nothing,
        _ if let Some(reason) = &state.upgrade.awaited_restart => Rollout::Wait(reason.clone()),
        _ if state.is_shared() => plan_set_rollout(&hosted, &Vec::from_iter(pods.take(set.pods as usize))),
        [only] if only.configuration.is_ok() => {
            plan_rollout(&only.observation, &only.step, &Vec::from_iter(pods))
        }
        _ => Rollout::Nothing,
    }
}

/// As [`plan_rollout`], for the pods of a set. A node hands over all of its partitions when it stops, so it needs no transfer.
fn plan_set_rollout(hosted: &[&Partition], pods: &[PodState]) -> Rollout {
    let partitions = || hosted.iter().copied();
    let is_settled = hosted.iter().all(|it| it.step == Step::Nothing);
    if let Some(rollout) = before_running_pods(pods, |node| typical_replica(partitions(), node), is_settled) {
        let can_repair = matches!(rollout, Rollout::Wait(_)) && pods.iter().all(|pod| pod.exists);
        let is_moving = partitions().any(Partition::changes_sets);
        let steps: Vec<_> = hosted.iter().map(|it| (&it.observation, &it.step)).collect();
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
fn repair<'a>(hosted: impl Iterator<Item = &'a Partition> + Clone, pods: &[PodState]) -> Option<Rollout> {
    let has_stopped = |it: &Partition, node: &str| {
        let replica = it.observation.node(node).map(|node| &node.replica);
        matches!(replica, Some(Replica::Stalled { .. } | Replica::Failed { .. }))
    };
    // The other set of a partition that moves could replace a pod at the same time.
    let can_spare = |it: &Partition, node: &str| {
        !it.changes_sets() && !matches!(plan_restart(&it.observation, node, |_| false), Restart::NotYet(_))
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
pub(super) fn plan_rollout(observation: &Observation, step: &Step, pods: &[PodState]) -> Rollout {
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
