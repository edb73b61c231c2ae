//! The limits for the memory and the volumes that the pods have. These can differ from the spec, for example during an update. Pure.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::ResourceRequirements;
use synod_api::Quantity;
use synod_api::v1alpha1::{PartitionGroup, PartitionGroupSpec};
use synod_controller::backup::{Refusal, Restore};
use synod_controller::decide::limits::{self, Resources, volume};
use synod_controller::membership::Observation;
use synod_controller::sets::Sets;
use synod_proto::types::v1::Limits as WireLimits;
use synod_types::Limits;

use super::{growth, layout};
use crate::kubernetes::group::apply::volumes;
use crate::kubernetes::group::node_set::{NodeSet, ReplicaObjects, replica_of};
use crate::kubernetes::group::observe::stored_layout::StoredLayout;
use crate::kubernetes::group::partition::{Partition, hosted};
use crate::kubernetes::group::{CONTAINER, Scope};

/// The replicas of the observed nodes, in their order.
fn replicas<'a>(
    sets: &'a [NodeSet],
    observation: &'a Observation,
) -> impl Iterator<Item = Option<&'a ReplicaObjects>> {
    observation.nodes.iter().map(|node| Some(replica_of(sets, &node.name)?.1))
}

/// The limits with which a partition with these pods starts. `sets` has all sets of the group.
pub(crate) fn limits(spec: &PartitionGroupSpec, sets: &[NodeSet], observation: &Observation) -> Limits {
    let resources: Vec<_> = replicas(sets, observation).map(|replica| resources_of(replica?)).collect();
    limits::of(spec, observation, &resources)
}

/// The limits of a running partition with these pods and volumes.
pub(crate) fn target(spec: &PartitionGroupSpec, sets: &[NodeSet], partition: &Partition) -> WireLimits {
    let Partition { observation, usage, .. } = partition;
    let volumes: Vec<_> = replicas(sets, observation).map(|replica| volume_of(replica?)).collect();
    volume::target(spec, limits(spec, sets, observation), (observation, usage), &volumes)
}

fn volume_of(replica: &ReplicaObjects) -> Option<u64> {
    volumes::bytes(replica.claim.as_deref()?)
}

/// Why the memory limit in the spec must not replace that of the pods: it leaves no room for the current state.
pub(crate) fn memory_problem(
    spec: &PartitionGroupSpec,
    sets: &[NodeSet],
    partitions: &[Partition],
) -> Option<String> {
    let memory = memory_limit(spec.pod.as_ref()?.resources.as_ref()?)?;
    let limit = limits::for_memory(spec, memory)?;
    let has_more = |pod: Resources| pod.memory.is_none_or(|it| it > memory);
    let at_risk = sets.iter().filter(|set| {
        set.state_bytes() > limit
            && hosted(partitions, set.id).any(|it| limits::current(&it.observation) > Some(limit))
            && set.replicas.iter().filter_map(resources_of).any(has_more)
    });
    let set = at_risk.max_by_key(|set| set.state_bytes())?;
    Some(format!(
        "spec.pod.resources.limits.memory: {} allows a state of {limit} bytes, but {} {} has more: use more \
         than {}, or set spec.limits.stateBytes",
        mebibytes(memory),
        if partitions.iter().any(|it| it.placement.is_some()) { "set" } else { "partition" },
        set.id,
        mebibytes(limits::needed_memory(spec, set.state_bytes())),
    ))
}

/// Why no pod must start on kept volumes: the memory limit in the spec is too low for their state.
pub(crate) fn stored_state_problem(
    scope: &Scope,
    group: &PartitionGroup,
    sets: &[NodeSet],
) -> Option<String> {
    let spec = &group.spec;
    let memory =
        memory_limit(spec.pod.as_ref()?.resources.as_ref()?).filter(|_| layout::is_starting(group))?;
    let new = sets.iter().filter(|it| it.stateful_set.is_none());
    let bytes = new.filter_map(|set| Some(StoredLayout::of_set(scope, set)?.state_bytes)).max()?;
    limits::cannot_load(spec, memory, bytes).then(|| {
        format!(
            "a kept volume has a state of {}, which does not fit into a pod with {}: {}",
            mebibytes(bytes),
            mebibytes(memory),
            raise_memory(spec, bytes)
        )
    })
}

/// Why a backup must not be restored: the partitions of a set would exceed the memory of its pods.
pub(crate) fn restore_problem(group: &PartitionGroup, all: &[NodeSet], restore: &Restore) -> Option<Refusal> {
    let (spec, replicas) = (&group.spec, all.iter().flat_map(|set| &set.replicas).filter(|it| it.desired));
    let memory = replicas.filter_map(|replica| resources_of(replica)?.memory).min()?;
    let sizes = restore.state_sizes(spec.partitions);
    let largest = |count: u32| {
        let mut sums = BTreeMap::<u32, u64>::new();
        Sets::named(spec, count)
            .targets()
            .into_iter()
            .zip(&sizes)
            .for_each(|(set, size)| *sums.entry(set).or_default() += size);
        sums.into_values().max().unwrap_or(0)
    };
    let count = growth::desired_sets(group).unwrap_or(spec.partitions);
    let bytes = Some(largest(count)).filter(|bytes| limits::cannot_load(spec, memory, *bytes))?;
    let limit = limits::for_memory(spec, memory).unwrap_or_else(|| spec.limits().state_bytes);
    let sets = (count + 1..=spec.partitions).find(|count| largest(*count) <= limit);
    let more_sets = sets.map(|sets| format!("set spec.sets to {sets}, or ")).unwrap_or_default();
    let message = format!(
        "the backup needs a state of {} in one pod, but its {} allow {}: {more_sets}{}",
        mebibytes(bytes),
        mebibytes(memory),
        mebibytes(limit),
        raise_memory(spec, bytes)
    );
    Some(Refusal { message, sets })
}

fn raise_memory(spec: &PartitionGroupSpec, state_bytes: u64) -> String {
    format!(
        "set spec.pod.resources.limits.memory to {}",
        mebibytes(limits::needed_memory(spec, state_bytes + state_bytes / 4))
    )
}

/// What to do about a full partition, if the memory of its pods limits its state.
pub(crate) fn advice(spec: &PartitionGroupSpec, set: &NodeSet) -> Option<String> {
    let memory = set.replicas.iter().filter_map(|replica| resources_of(replica)?.memory).min();
    let for_memory = memory.and_then(|memory| limits::for_memory(spec, memory));
    let memory = for_memory.and(memory).map(mebibytes)?;
    Some(format!(
        "delete data, or raise spec.pod.resources.limits.memory: this limit follows the {memory} that the pods have"
    ))
}

/// The resources of the Synod container. While it is resized in place, the smaller ones.
fn resources_of(replica: &ReplicaObjects) -> Option<Resources> {
    let pod = replica.pod.as_deref()?;
    let containers = pod.spec.containers.iter();
    let statuses = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
    let all =
        containers.map(|it| (&it.name, &it.resources)).chain(statuses.map(|it| (&it.name, &it.resources)));
    let own = all.filter(|(name, _)| *name == CONTAINER);
    Some(Resources { memory: own.filter_map(|(_, resources)| memory_limit(resources.as_ref()?)).min() })
}

fn memory_limit(resources: &ResourceRequirements) -> Option<u64> {
    Quantity::of(&resources.limits.as_ref()?.get("memory")?.0).kubernetes_bytes()
}

fn mebibytes(bytes: u64) -> String {
    format!("{}Mi", bytes >> 20)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::json;

    use super::*;

    #[test]
    fn memory_is_the_limit_of_the_synod_container() {
        let container = |name, memory| json!({"name": name, "resources": {"limits": {"memory": memory}}});
        for (memory, bytes) in [("1Gi", 1 << 30), ("100Mi", 100 << 20), ("1e9", 1_000_000_000)] {
            let pod =
                json!({"spec": {"containers": [container("proxy", "1Mi"), container("synod", memory)]}});
            let pod = Some(Arc::new(serde_json::from_value(pod).unwrap()));
            let replica =
                ReplicaObjects { ordinal: 0, pod, claim: None, desired: true, ..Default::default() };
            assert_eq!(resources_of(&replica).unwrap().memory, Some(bytes));
            assert!(resources_of(&ReplicaObjects { pod: None, ..replica }).is_none());
        }
    }
}
