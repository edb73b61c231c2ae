//! Spare pods, with which volumes change their storage class while the fault tolerance stays. Pure.
//!
//! The claim of a pod has a fixed name, and the operator cannot choose the zone of a single pod. So a set doubles: its members move
//! to the spare pods, the others get new claims, and the members move back. One set does this at a time.
//!
//! The step follows from the claims and the members. Only the way back looks like a scale-down, so the status records the spare pods.

use std::fmt::Debug;

use synod_api::v1alpha1::PartitionGroup;
use synod_controller::internal::membership::{Node, can_decommission, keeps_spread};

use super::{sets, storage_class};
use crate::kubernetes::group::Scope;
use crate::kubernetes::group::apply::volumes;
use crate::kubernetes::group::observe::lookup::{PartitionObjects, ReplicaObjects, replica_count};
use crate::kubernetes::group::observe::pod_state::pod_state;
use crate::kubernetes::group::observe::reports::ObservedPartition;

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
    objects: &mut [PartitionObjects],
    observed: &mut [ObservedPartition],
) {
    let count = group.spec.replicas;
    let has_grown = |set: &PartitionObjects| set.set.as_deref().is_some_and(|set| replica_count(set) > count);
    let is_moving = group.status.as_ref().and_then(|it| it.sets.as_ref()).is_some_and(|sets| sets.moving > 0);
    let mut can_begin = !is_moving && !objects.iter().any(has_grown);
    for set in objects {
        let is_outdated = needs_spares(group, set);
        let begins = is_outdated && can_begin && is_settled(scope, set);
        can_begin &= !begins;
        if !begins && !has_grown(set) {
            continue;
        }
        let Some(spares) = decide(scope, set, observed, count, is_outdated) else { continue };
        // Until all spare pods are observed, the planner would take the others for a smaller set.
        let are_observed = set.replicas.len() as u32 >= 2 * count;
        let missing = (set.replicas.len() as u32..2 * count)
            .map(|ordinal| ReplicaObjects { ordinal, ..Default::default() });
        set.replicas.extend(missing);
        set.replicas.iter_mut().for_each(|replica| replica.desired = replica.ordinal < 2 * count);
        if spares.are_used && are_observed {
            send_to_spares(set, observed, count);
            if is_outdated {
                give_up_vacated(scope, set, observed, count);
            }
        }
        set.spares = Some(spares);
    }
}

/// The number of spare pods of a set, until the group is ready or is scaled down.
pub(crate) fn count(group: &PartitionGroup, objects: &[PartitionObjects]) -> Option<u32> {
    let recorded = group.status.as_ref().and_then(|status| status.progress.as_ref()?.spare_pods);
    let current = objects.iter().any(|set| set.spares.is_some()).then_some(group.spec.replicas);
    current.or(recorded.filter(|count| *count <= group.spec.replicas))
}

/// Whether a volume with data must move, and the StatefulSet creates the right claims.
fn needs_spares(group: &PartitionGroup, set: &PartitionObjects) -> bool {
    storage_class::is_automatic(&group.spec)
        && !set.replaces_in_place
        && set.replicas.iter().any(|it| storage_class::differs(set, it) && !it.is_empty())
        && set.set.as_deref().is_some_and(|set| volumes::has_current_template(set, &group.spec))
}

/// Updates and repairs go first.
fn is_settled(scope: &Scope, set: &PartitionObjects) -> bool {
    set.replicas.iter().map(|it| pod_state(scope, set, it)).all(|pod| pod.is_ready && !pod.is_outdated)
}

/// Whether a node is among the spare pods of a set, or else among its permanent ones.
fn is_among(set: &PartitionObjects, count: u32, is_spare: bool, node: &str) -> bool {
    sets::parse_pod(node)
        .is_some_and(|(id, ordinal)| id == set.id && ordinal.checked_div(count) == Some(is_spare.into()))
}

/// Members leave only for pods that all respond, and that are as well spread. `None` when they belong on the permanent pods again.
fn decide(
    scope: &Scope,
    set: &PartitionObjects,
    observed: &[ObservedPartition],
    count: u32,
    to_spares: bool,
) -> Option<Spares> {
    let partitions_on = |is_spare| {
        observed.iter().map(|it| &it.observation).filter(move |observation| {
            let mut members = observation.leader_or_newest().into_iter().flat_map(|it| &it.members);
            members.any(|member| is_among(set, count, is_spare, &member.node))
        })
    };
    let has_members = |is_spare| partitions_on(is_spare).next().is_some();
    let responding = &observed.get(set.id.get() as usize)?.in_set;
    let mut targets = (count * u32::from(to_spares)..).take(count as usize);
    let all_respond = targets.all(|ordinal| responding.contains_key(&scope.node(set.id, ordinal)));
    let is_target = |node: &Node| is_among(set, count, to_spares, &node.name);
    let crowding =
        partitions_on(!to_spares).filter(|_| all_respond).find_map(|it| keeps_spread(it, is_target).err());
    if has_members(to_spares) || all_respond && crowding.is_none() {
        return to_spares.then_some(Spares { are_used: true, crowding: None });
    }
    (to_spares || has_members(true)).then_some(Spares { are_used: !to_spares, crowding })
}

fn send_to_spares(set: &PartitionObjects, observed: &mut [ObservedPartition], count: u32) {
    for node in observed.iter_mut().flat_map(|it| &mut it.observation.nodes) {
        node.desired = is_among(set, count, true, &node.name)
            || node.desired && !is_among(set, count, false, &node.name);
    }
}

/// Gives up the outdated volumes that all members have left.
fn give_up_vacated(scope: &Scope, set: &mut PartitionObjects, observed: &[ObservedPartition], count: u32) {
    let is_vacated = |replica: &ReplicaObjects| {
        let node = scope.node(set.id, replica.ordinal);
        let mut concerned = observed.iter().map(|it| &it.observation).filter(|it| it.node(&node).is_some());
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
