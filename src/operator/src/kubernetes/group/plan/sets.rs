//! `spec.sets`: partitions that share StatefulSets. Pure.
//!
//! Set N is the StatefulSet that partition N has without the field. So each partition has the [objects](PartitionObjects) of one
//! set, which can be without pods, and the steps for pods and volumes decide over all partitions that the set [hosts](hosted).

use std::collections::BTreeMap;

use synod_api::v1alpha1::{PartitionGroup, SetsStatus};
use synod_api::{PartitionPhase, names};
use synod_controller::internal::membership::Replica;
use synod_controller::internal::sets::{Layout, SetNode, Sets};
use synod_types::PartitionId;

use super::growth;
use crate::kubernetes::group::Scope;
use crate::kubernetes::group::observe::kept_volumes;
use crate::kubernetes::group::observe::lookup::{PartitionObjects, ReplicaObjects};
use crate::kubernetes::group::observe::reports::ObservedPartition;
use crate::kubernetes::group::status::Report;

/// The desired sets, if partitions can share one.
pub(crate) fn of(group: &PartitionGroup) -> Option<Sets> {
    Some(Sets::named(&group.spec, growth::desired_sets(group)?))
}

/// The port for Atomix clients of 2019 serves the partition after which a set is named. The rules of the resource see only the spec.
pub(crate) fn atomix_problem(group: &PartitionGroup) -> Option<String> {
    let problem =
        "spec.atomix2019: partitions still share node sets: remove this field until status.sets is gone";
    (group.spec.atomix_2019.is_some() && of(group).is_some()).then(|| problem.to_owned())
}

/// Whether a partition has never had a leader in this group. Kept volumes of any set can have its data then, so their pods run.
pub(crate) fn is_starting(group: &PartitionGroup) -> bool {
    let partitions = group.status.as_ref().map_or(&[][..], |status| &status.partitions);
    partitions.is_empty()
        || partitions
            .iter()
            .any(|it| matches!(it.phase, PartitionPhase::Pending | PartitionPhase::Bootstrapping))
}

/// The set and the ordinal of a pod or a node.
pub(crate) fn parse_pod(name: &str) -> Option<(PartitionId, u32)> {
    let (set, ordinal) = name.rsplit_once('-')?;
    Some((PartitionId(set.rsplit_once("-p")?.1.parse().ok()?), ordinal.parse().ok()?))
}

/// The objects of a node.
pub(crate) fn replica_of<'a>(
    objects: &'a [PartitionObjects],
    node: &str,
) -> Option<(&'a PartitionObjects, &'a ReplicaObjects)> {
    let (set, ordinal) = parse_pod(node)?;
    let objects = objects.get(set.get() as usize)?;
    Some((objects, objects.replica(ordinal)?))
}

/// Whether a partition has a member on a set, or is about to get one.
pub(crate) fn is_on(partition: PartitionId, observed: &ObservedPartition, set: PartitionId) -> bool {
    observed.placement.as_ref().map_or(partition == set, |placement| placement.hosts.contains(&set.get()))
}

/// The partitions that a set hosts.
pub(crate) fn hosted(
    observed: &[ObservedPartition],
    set: PartitionId,
) -> impl Iterator<Item = &ObservedPartition> + Clone {
    (0..).zip(observed).filter(move |(id, it)| is_on(PartitionId(*id), it, set)).map(|(_, it)| it)
}

/// The replica that says most about the process of a node: it works if any replica runs.
pub(crate) fn typical_replica<'a>(
    hosted: impl Iterator<Item = &'a ObservedPartition>,
    node: &str,
) -> Option<&'a Replica> {
    let replicas = hosted.filter_map(|observed| Some(&observed.observation.node(node)?.replica));
    replicas.min_by_key(|replica| match replica {
        Replica::Running(_) => 0,
        Replica::Stalled { .. } | Replica::Failed { .. } => 1,
        Replica::Unreachable | Replica::Waiting { .. } | Replica::Uninitialized => 2,
    })
}

/// Places the partitions of a group with sets. Afterward, a set that is no longer needed has no desired replicas.
pub(crate) fn place(
    scope: &Scope,
    group: &PartitionGroup,
    objects: &mut [PartitionObjects],
    observed: &mut [ObservedPartition],
) -> Option<Layout> {
    let (sets, mut nodes) = (of(group)?, BTreeMap::new());
    for (objects, observed) in objects.iter().zip(observed.iter()) {
        for name in objects.replicas.iter().map(|replica| scope.node(objects.id, replica.ordinal)) {
            let is_in_set = observed.in_set.get(&name).copied();
            nodes.insert(name, SetNode { set: objects.id.get(), is_in_set });
        }
    }
    let last_members = |id: u32| {
        let status = group.status.as_ref().and_then(|status| status.partitions.get(id as usize));
        status.filter(|it| it.bootstrapped_at.is_some()).into_iter().flat_map(|it| &it.members)
    };
    let last = |id: u32| {
        let placements =
            group.status.as_ref().and_then(|status| status.sets.as_ref()).map(|it| &it.partitions);
        let has_members = last_members(id).next().is_some();
        if let Some(placement) = placements.and_then(|it| it.get(id as usize)).filter(|_| has_members) {
            return Some(placement.set);
        }
        let of_status = last_members(id).next().map(|it| &it.node);
        let configuration =
            objects.get(id as usize)?.bootstrap_configuration.as_ref().ok().and_then(Option::as_ref);
        let node = of_status.or_else(|| Some(&configuration?.initial_members.first()?.node))?;
        Some(parse_pod(node)?.0.get())
    };
    let mut partitions: Vec<_> = observed.iter_mut().map(|it| (&mut it.observation, &it.usage)).collect();
    let mut layout = sets.plan(&nodes, &mut partitions, last, true);
    for ((id, observed), placement) in (0..).zip(observed.iter_mut()).zip(&mut layout.placements) {
        if observed.observation.running().next().is_none() {
            placement.hosts.extend(last_members(id).filter_map(|it| Some(parse_pod(&it.node)?.0.get())));
        }
        placement.leave_surplus_nodes(&observed.observation);
        observed.placement = Some(placement.clone());
    }
    for objects in objects.iter_mut().filter(|objects| !layout.needs(objects.id.get())) {
        let is_searched =
            is_starting(group) && objects.replicas.iter().any(|replica| replica.claim.is_some());
        objects.replicas.iter_mut().for_each(|replica| replica.desired &= is_searched);
    }
    Some(layout)
}

/// The field `status.sets`. A group without `spec.sets` has it while a node has anything of another partition.
pub(crate) fn status(report: &Report<'_>) -> Option<SetsStatus> {
    let Report { scope, group, observed, plans, layout, now, .. } = *report;
    if kept_volumes::shared_data(scope, observed).is_some() {
        return Some(SetsStatus::default());
    }
    let is_at_home = |(id, observed): (u32, &ObservedPartition)| {
        let prefix = format!("{}/{}-", scope.namespace, names::partition(&scope.name, PartitionId(id)));
        let mut nodes = observed.observation.nodes.iter();
        observed.placement.as_ref().is_some_and(|placement| placement.has_arrived())
            && !is_starting(group)
            && nodes.all(|node| node.name.starts_with(&prefix) && node.replica != Replica::Unreachable)
    };
    let layout = layout.filter(|_| group.spec.sets.is_some() || !(0..).zip(observed).all(is_at_home))?;
    let before = group.status.as_ref().and_then(|status| status.sets.as_ref());
    let mut status =
        layout.status(plans.iter().map(|plan| &plan.step), before, now.as_millisecond().cast_unsigned());
    growth::follow(group, &mut status, now);
    Some(status)
}
