//! `spec.sets`: partitions that share StatefulSets. Pure.

use std::collections::BTreeMap;

use synod_api::v1alpha1::{MemberStatus, PartitionGroup, PartitionPhase};
use synod_controller::sets::{Layout, SetNode, Sets};
use synod_types::PartitionId;

use super::growth;
use crate::kubernetes::group::Scope;
use crate::kubernetes::group::node_set::{NodeSet, parse_pod};
use crate::kubernetes::group::partition::Partition;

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

/// Places the partitions of a group with sets. Afterward, a set that is no longer needed has no desired replicas.
pub(crate) fn place(
    scope: &Scope,
    group: &PartitionGroup,
    sets: &mut [NodeSet],
    partitions: &mut [Partition],
) -> Option<Layout> {
    let desired = of(group)?;
    let mut nodes = BTreeMap::new();
    for set in sets.iter() {
        for replica in &set.replicas {
            let is_in_set = replica.report.as_ref().map(|report| report.is_in_set);
            nodes.insert(scope.node(set.id, replica.ordinal), SetNode { set: set.id.get(), is_in_set });
        }
    }
    let last: BTreeMap<_, _> = partitions.iter().map(|it| (it.id.get(), last_set(group, it))).collect();
    let mut observed: Vec<_> = partitions.iter_mut().map(|it| (&mut it.observation, &it.usage)).collect();
    let mut layout = desired.plan(&nodes, &mut observed, |id| last.get(&id).copied().flatten(), true);
    for partition in partitions {
        let Some(placement) = layout.placements.get_mut(partition.id.get() as usize) else { continue };
        if partition.observation.running().next().is_none() {
            let members = last_members(group, partition.id);
            placement.hosts.extend(members.filter_map(|it| Some(parse_pod(&it.node)?.0.get())));
        }
        placement.leave_surplus_nodes(&partition.observation);
        partition.placement = Some(placement.clone());
    }
    for set in sets.iter_mut().filter(|set| !layout.needs(set.id.get())) {
        let is_searched = is_starting(group) && set.replicas.iter().any(|replica| replica.claim.is_some());
        set.replicas.iter_mut().for_each(|replica| replica.desired &= is_searched);
    }
    Some(layout)
}

/// The members of a bootstrapped partition in the status.
fn last_members(group: &PartitionGroup, partition: PartitionId) -> impl Iterator<Item = &MemberStatus> {
    let status = group.status.as_ref().and_then(|status| status.partitions.get(partition.get() as usize));
    status.filter(|it| it.bootstrapped_at.is_some()).into_iter().flat_map(|it| &it.members)
}

/// The set on which a partition was last seen, or else bootstrapped.
fn last_set(group: &PartitionGroup, partition: &Partition) -> Option<u32> {
    let member = last_members(group, partition.id).next();
    let sets = group.status.as_ref().and_then(|status| status.sets.as_ref());
    let placement = sets.and_then(|it| it.partitions.get(partition.id.get() as usize));
    if let Some(placement) = placement.filter(|_| member.is_some()) {
        return Some(placement.set);
    }
    let initial = || Some(&partition.stored_configuration()?.initial_members.first()?.node);
    let (set, _) = parse_pod(member.map(|it| &it.node).or_else(initial)?)?;
    Some(set.get())
}
