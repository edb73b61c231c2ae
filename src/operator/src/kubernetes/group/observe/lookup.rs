//! Finds the Kubernetes objects of a group in the cache.

use std::sync::Arc;

use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim};
use kube::runtime::reflector::ObjectRef;
use kube::{Resource, ResourceExt as _};
use synod_api::names;
use synod_api::v1alpha1::PartitionGroup;
use synod_types::PartitionId;

use super::stored_layout::StoredLayout;
use super::warning::Warning;
use crate::kubernetes::cache::{Cache, ZONE};
use crate::kubernetes::group::PODS_MAX;
use crate::kubernetes::group::apply::bootstrap::read_configuration;
use crate::kubernetes::group::apply::build;
use crate::kubernetes::group::node_set::{NodeSet, ReplicaObjects, SetId, parse_pod, replica_count};
use crate::kubernetes::group::partition::Partition;
use crate::kubernetes::group::plan::{layout, storage_class};

/// Finds the objects of each node set, in the order of their IDs. Ignores objects of an earlier group with the
/// same name.
pub(crate) fn find_sets(cache: &Cache, group: &PartitionGroup) -> Vec<NodeSet> {
    let namespace = group.namespace().unwrap_or_default();
    let name = group.name_any();
    let uid = group.uid().unwrap_or_default();
    let targets = layout::of(group).map(|sets| sets.targets());
    let find = |id: SetId| {
        let partition = names::partition(&name, id.namesake());
        let set = cache.sets.get(&ObjectRef::new(&partition).within(&namespace));
        let set = set.filter(|set| belongs_to(&**set, &uid));
        let set_uid = set.as_ref().and_then(|set| set.uid()).unwrap_or_default();
        let claim = |ordinal| {
            cache
                .claims
                .get(&ObjectRef::new(&names::volume_claim(&name, id.namesake(), ordinal)).within(&namespace))
        };
        let claims = || (0..PODS_MAX).filter_map(claim);
        let pod = |ordinal| {
            cache.pods.get(&ObjectRef::new(&names::pod(&name, id.namesake(), ordinal)).within(&namespace))
        };
        // The pods that a replaced StatefulSet has left.
        let orphans = || {
            (1..=PODS_MAX).rfind(|count| pod(count - 1).is_some_and(|pod| pod.owner_references().is_empty()))
        };
        let existing = set
            .as_deref()
            .map_or_else(|| pods_of_new_set(group, id, claims()).max(orphans().unwrap_or(0)), replica_count);
        let is_used =
            targets.as_ref().is_none_or(|targets| is_used(group, targets, id, claims().next().is_some()));
        let budget = cache.budgets.get(&ObjectRef::new(&partition).within(&namespace));
        let is_bootstrapped = config_map(cache, group, id.namesake()).is_some();
        let replica = |ordinal| {
            let pod_name = names::pod(&name, id.namesake(), ordinal);
            // The pods of a bootstrapped partition continue while their StatefulSet is replaced.
            let pod = pod(ordinal).filter(|pod| is_bootstrapped || belongs_to(&**pod, &set_uid));
            let node = pod.as_ref().and_then(|pod| cache.node(pod.spec.node_name.as_ref()?));
            ReplicaObjects {
                ordinal,
                unschedulable: pod.as_deref().and_then(Warning::of_scheduler),
                pod,
                claim: claim(ordinal),
                desired: ordinal < group.spec.replicas,
                zone: node.as_ref().and_then(|node| node.labels().get(ZONE).cloned()),
                is_cordoned: node.and_then(|node| node.spec.as_ref()?.unschedulable) == Some(true),
                is_exempt: budget.as_deref().is_some_and(|budget| build::is_exempt(budget, &pod_name)),
                ..ReplicaObjects::default()
            }
        };
        let replicas =
            (0..existing.max(if is_used { group.spec.replicas } else { 0 })).map(replica).collect();
        NodeSet { replaces_in_place: storage_class::is_in_place(group), ..NodeSet::new(id, set, replicas) }
    };
    (0..group.spec.partitions).map(SetId).map(find).collect()
}

/// Finds the bootstrap configuration of each partition, in the order of their IDs.
pub(crate) fn find_partitions(cache: &Cache, group: &PartitionGroup) -> Vec<Partition> {
    let find = |id| {
        let configuration = config_map(cache, group, id).map(|it| read_configuration(&it));
        Partition::new(id, configuration.transpose())
    };
    (0..group.spec.partitions).map(PartitionId).map(find).collect()
}

fn config_map(cache: &Cache, group: &PartitionGroup, partition: PartitionId) -> Option<Arc<ConfigMap>> {
    let name = ObjectRef::new(&names::partition(&group.name_any(), partition)).within(&group.namespace()?);
    cache.configurations.get(&name).filter(|it| belongs_to(&**it, &group.uid().unwrap_or_default()))
}

/// Whether a set might need pods, before any of them is observed. `targets` has the desired set of each partition.
pub(crate) fn is_used(group: &PartitionGroup, targets: &[u32], set: SetId, has_claims: bool) -> bool {
    targets.contains(&set.get())
        || pods_with_members(group, set) > 0
        || (has_claims && layout::is_starting(group))
}

/// The number of pods that a new StatefulSet needs for existing members. Until a group has started, only its claims know them.
pub(crate) fn pods_of_new_set(
    group: &PartitionGroup,
    id: SetId,
    mut claims: impl Iterator<Item = Arc<PersistentVolumeClaim>>,
) -> u32 {
    let stored =
        claims.find_map(|claim| StoredLayout::of_claim(&claim)).filter(|_| layout::is_starting(group));
    pods_with_members(group, id).max(stored.map_or(0, |stored| stored.pods.min(PODS_MAX)))
}

/// The number of pods that the members in the status need.
fn pods_with_members(group: &PartitionGroup, id: SetId) -> u32 {
    let Some(status) = &group.status else { return 0 };
    let partitions = status.partitions.iter().filter(|it| status.sets.is_some() || it.id == id.get());
    let pods =
        partitions.flat_map(|partition| &partition.members).filter_map(|member| parse_pod(&member.node));
    let ordinals = pods.filter(|(set, ordinal)| *set == id && *ordinal < PODS_MAX);
    ordinals.map(|(_, ordinal)| ordinal + 1).max().unwrap_or(0)
}

/// Whether an object has an owner with this UID.
pub(crate) fn belongs_to(object: &impl Resource, uid: &str) -> bool {
    object.meta().owner_references.iter().flatten().any(|owner| owner.uid == uid)
}
