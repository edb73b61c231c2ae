//! Spare pods, with which volumes change their storage class while the fault tolerance stays. Pure.
//!
//! The claim of a pod has a fixed name, and the operator cannot choose the zone of a single pod. So a set doubles: its members move
//! to the spare pods, the others get new claims, and the members move back. One set does this at a time.
//!
//! The step follows from the claims and the members. Only the way back looks like a scale-down, so the status records the spare pods.

use std::fmt::Debug;

use k8s_openapi::jiff::Timestamp;
use synod_api::v1alpha1::PartitionGroup;
use synod_controller::membership::{Node, Observation, can_decommission, keeps_spread};

use super::storage_class;
use crate::kubernetes::condition::PROGRESS_DEADLINE;
use crate::kubernetes::group::Scope;
use crate::kubernetes::group::apply::volumes;
use crate::kubernetes::group::node_set::{NodeSet, ReplicaObjects, parse_pod, replica_count};
use crate::kubernetes::group::observe::pod_state::pod_state;
use crate::kubernetes::group::partition::Partition;
use crate::kubernetes::group::state::GroupState;

/// The state of the spare pods of a set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Spares {
    /// Whether the members are on them, or on their way.
    pub(crate) are_used: bool,
    /// Why the pods to which the members must move next would tolerate fewer failures.
    pub(crate) crowding: Option<String>,
}

/// Adds the spare pods, and selects the nodes that are desired for members.
pub(crate) fn plan(
    scope: &Scope,
    group: &PartitionGroup,
    sets: &mut [NodeSet],
    partitions: &mut [Partition],
) {
    let count = group.spec.replicas;
    let has_grown = |set: &NodeSet| set.stateful_set.as_deref().is_some_and(|set| replica_count(set) > count);
    let is_moving = group.status.as_ref().and_then(|it| it.sets.as_ref()).is_some_and(|sets| sets.moving > 0);
    let mut can_begin = !is_moving && !sets.iter().any(has_grown);
    for set in sets {
        let is_outdated = needs_spares(group, set);
        let begins = is_outdated && can_begin && is_settled(scope, set);
        can_begin &= !begins;
        if !begins && !has_grown(set) {
            continue;
        }
        let Some(spares) = decide(set, partitions, count, is_outdated) else { continue };
        // Until all spare pods are observed, the planner would take the others for a smaller set.
        let are_observed = set.replicas.len() as u32 >= 2 * count;
        let missing = (set.replicas.len() as u32..2 * count)
            .map(|ordinal| ReplicaObjects { ordinal, ..Default::default() });
        set.replicas.extend(missing);
        set.replicas.iter_mut().for_each(|replica| replica.desired = replica.ordinal < 2 * count);
        if spares.are_used && are_observed {
            send_to_spares(set, partitions, count);
            if is_outdated {
                give_up_vacated(scope, set, partitions, count);
            }
        }
        set.spares = Some(spares);
    }
}

/// The number of spare pods of a set, until the group is ready or is scaled down.
pub(crate) fn count(group: &PartitionGroup, sets: &[NodeSet]) -> Option<u32> {
    let recorded = group.status.as_ref().and_then(|status| status.progress.as_ref()?.spare_pods);
    let current = sets.iter().any(|set| set.spares.is_some()).then_some(group.spec.replicas);
    current.or(recorded.filter(|count| *count <= group.spec.replicas))
}

/// What to do about a pod that must run elsewhere.
pub(crate) const RESCHEDULE: &str = "make room for it, then delete its pod and its volume claim";

/// Why the spare pods of a set cannot be used, if new claims would work without them.
pub(crate) fn lack_of_room(state: &GroupState<'_>) -> Option<String> {
    state.sets.iter().find_map(|set| {
        let spares = set.spares.as_ref().filter(|spares| !spares.are_used)?;
        let pods = set.replicas.iter().skip(state.group.spec.replicas as usize);
        let mut warnings = pods.filter_map(|it| it.warning.as_ref().or(it.unschedulable.as_ref()));
        if !warnings.clone().all(|warning| warning.cause.lacks_room()) {
            return None;
        }
        let crowding = spares.crowding.as_ref().map(|crowding| format!("{crowding}: {RESCHEDULE}"));
        crowding.or_else(|| Some(warnings.next()?.message.clone()))
    })
}

/// Whether the spare pods have lacked room for so long that the volumes change their class without them.
pub(crate) fn are_given_up(state: &GroupState<'_>, now: Timestamp) -> bool {
    let PartitionGroup { metadata, status, .. } = state.group;
    let status = status.as_ref().filter(|it| it.observed_generation == metadata.generation);
    let blocked_since = status.and_then(|it| it.progress.as_ref()?.blocked_since.as_ref());
    blocked_since.is_some_and(|since| now.duration_since(since.0) >= PROGRESS_DEADLINE)
        && lack_of_room(state).is_some()
        && storage_class::unknown(&state.sets).is_none()
}

/// Whether a volume with data must move, and the StatefulSet creates the right claims.
fn needs_spares(group: &PartitionGroup, set: &NodeSet) -> bool {
    storage_class::is_automatic(&group.spec)
        && !set.replaces_in_place
        && set.replicas.iter().any(|it| storage_class::differs(set, it) && !it.is_empty())
        && set.stateful_set.as_deref().is_some_and(|set| volumes::has_current_template(set, &group.spec))
}

/// Updates and repairs go first.
fn is_settled(scope: &Scope, set: &NodeSet) -> bool {
    set.replicas.iter().map(|it| pod_state(scope, set, it)).all(|pod| pod.is_ready && !pod.is_outdated)
}

/// Whether a node is among the spare pods of a set, or else among its permanent ones.
fn is_among(set: &NodeSet, count: u32, is_spare: bool, node: &str) -> bool {
    parse_pod(node)
        .is_some_and(|(id, ordinal)| id == set.id && ordinal.checked_div(count) == Some(is_spare.into()))
}

/// Members leave only for pods that all respond, and that are as well spread. `None` when they belong on the permanent pods again.
fn decide(set: &NodeSet, partitions: &[Partition], count: u32, to_spares: bool) -> Option<Spares> {
    let partitions_on = |is_spare| {
        partitions.iter().map(|it| &it.observation).filter(move |observation| {
            let mut members = observation.leader_or_newest().into_iter().flat_map(|it| &it.members);
            members.any(|member| is_among(set, count, is_spare, &member.node))
        })
    };
    let has_members = |is_spare| partitions_on(is_spare).next().is_some();

    let mut targets = (count * u32::from(to_spares)..).take(count as usize);
    let all_respond = targets.all(|ordinal| set.report(ordinal).is_some());
    let is_target = |node: &Node| is_among(set, count, to_spares, &node.name);
    let crowding =
        partitions_on(!to_spares).filter(|_| all_respond).find_map(|it| keeps_spread(it, is_target).err());
    // After `replicas` was lowered, the surplus members are on spare pods, although none has moved there.
    let has_left = |observation: &Observation| {
        let members = observation.leader_or_newest().into_iter().flat_map(|it| &it.members);
        members.filter(|it| it.votes && is_among(set, count, false, &it.node)).count() < count as usize
    };
    let has_begun = if to_spares { partitions_on(true).any(has_left) } else { has_members(false) };
    if has_begun || all_respond && crowding.is_none() {
        return to_spares.then_some(Spares { are_used: true, crowding: None });
    }
    (to_spares || has_members(true)).then_some(Spares { are_used: !to_spares, crowding })
}

fn send_to_spares(set: &NodeSet, partitions: &mut [Partition], count: u32) {
    for node in partitions.iter_mut().flat_map(|it| &mut it.observation.nodes) {
        node.desired = is_among(set, count, true, &node.name)
            || node.desired && !is_among(set, count, false, &node.name);
    }
}

/// Gives up the outdated volumes that all members have left.
fn give_up_vacated(scope: &Scope, set: &mut NodeSet, partitions: &[Partition], count: u32) {
    let is_vacated = |replica: &ReplicaObjects| {
        let node = scope.node(set.id, replica.ordinal);
        let mut concerned = partitions.iter().map(|it| &it.observation).filter(|it| it.node(&node).is_some());
        replica.ordinal < count
            && storage_class::differs(set, replica)
            && concerned.all(|it| it.leader().is_some() && can_decommission(it, None, &node))
    };
    let vacated: Vec<_> = set.replicas.iter().map(is_vacated).collect();
    set.replicas
        .iter_mut()
        .zip(vacated)
        .for_each(|(replica, is_vacated)| replica.gives_up_volume |= is_vacated);
}
