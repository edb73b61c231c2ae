//! Finds the Kubernetes objects of a group in the cache.

use std::fmt::Debug;
use std::sync::Arc;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::runtime::reflector::ObjectRef;
use kube::{Resource, ResourceExt as _};
use synod_api::names;
use synod_api::v1alpha1::PartitionGroup;
use synod_controller::internal::membership::BootstrapConfiguration;
use synod_types::PartitionId;

use super::stored_layout::StoredLayout;
use crate::kubernetes::cache::{Cache, ZONE};
use crate::kubernetes::group::PODS_MAX;
use crate::kubernetes::group::apply::bootstrap::read_configuration;
use crate::kubernetes::group::apply::build;
use crate::kubernetes::group::plan::spares::Spares;
use crate::kubernetes::group::plan::{sets, storage_class};
use crate::kubernetes::pod::Pod;

/// The Kubernetes objects of one partition: its bootstrap configuration, and the StatefulSet with its number.
#[derive(Clone, Debug)]
pub(crate) struct PartitionObjects {
    pub(crate) id: PartitionId,
    pub(crate) set: Option<Arc<StatefulSet>>,
    /// The desired replicas, and those that still have to be removed.
    pub(crate) replicas: Vec<ReplicaObjects>,
    /// The bootstrap configuration, `None` before the bootstrap, or why it cannot be read.
    pub(crate) bootstrap_configuration: Result<Option<BootstrapConfiguration>, String>,
    /// Whether the operator replaces volumes of another storage class together with their members.
    pub(crate) replaces_in_place: bool,
    /// Set while the members need spare pods.
    pub(crate) spares: Option<Spares>,
}

impl PartitionObjects {
    /// Whether a new StatefulSet must wait until this one has shrunk. It does not if a pod lacks a volume, because that can be what
    /// the members wait for.
    pub(crate) fn shrinks_first(&self, replicas: u32) -> bool {
        self.set.as_deref().is_some_and(|set| replica_count(set) > replicas)
            && !self.replicas.iter().any(|replica| replica.desired && replica.is_empty())
    }

    pub(crate) fn replica(&self, ordinal: u32) -> Option<&ReplicaObjects> {
        self.replicas.iter().find(|replica| replica.ordinal == ordinal)
    }
}

/// The Kubernetes objects of one replica.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReplicaObjects {
    pub(crate) ordinal: u32,
    pub(crate) pod: Option<Arc<Pod>>,
    pub(crate) claim: Option<Arc<PersistentVolumeClaim>>,
    /// Whether the spec asks for it.
    pub(crate) desired: bool,
    /// The warning event that explains a missing pod, volume or Secret.
    pub(crate) warning: Option<String>,
    /// The zone of its Kubernetes node.
    pub(crate) zone: Option<String>,
    /// Whether its Kubernetes node accepts no new pods, as during a drain.
    pub(crate) is_cordoned: bool,
    /// Whether the PodDisruptionBudget leaves its pod out.
    pub(crate) is_exempt: bool,
    /// The deleted Kubernetes node that had its volume.
    pub(crate) lost_node: Option<String>,
    /// Whether the operator must replace its claim: no member can use the volume, and the spec allows that.
    pub(crate) gives_up_volume: bool,
}

impl ReplicaObjects {
    /// The Kubernetes node of its pod.
    pub(crate) fn host(&self) -> Option<&str> {
        self.pod.as_ref()?.spec.node_name.as_deref()
    }

    /// Whether its pod is missing or terminates.
    pub(crate) fn is_pod_going(&self) -> bool {
        self.pod.as_ref().is_none_or(|pod| pod.metadata.deletion_timestamp.is_some())
    }

    /// Whether the replica cannot have data, because no pod has ever run with a volume.
    pub(crate) fn is_empty(&self) -> bool {
        let never_ran = self
            .pod
            .as_ref()
            .is_none_or(|pod| pod.spec.node_name.is_none() && pod.metadata.deletion_timestamp.is_none());
        never_ran && self.claim.as_deref().is_none_or(was_never_bound)
    }

    /// Whether its volume claim was deleted. It exists only as long as the pod.
    pub(crate) fn is_claim_deleted(&self) -> bool {
        self.claim.as_ref().is_some_and(|claim| claim.metadata.deletion_timestamp.is_some())
    }

    /// The volume claim, if it is in this phase.
    pub(crate) fn claim_in(&self, phase: &str) -> Option<&PersistentVolumeClaim> {
        let is_in = |claim: &&PersistentVolumeClaim| {
            claim.status.as_ref().is_some_and(|status| status.phase.as_deref() == Some(phase))
        };
        self.claim.as_deref().filter(is_in)
    }
}

/// Whether a claim has no volume, and would get an empty one.
pub(crate) fn was_never_bound(claim: &PersistentVolumeClaim) -> bool {
    let names_data = claim.spec.as_ref().is_some_and(|spec| {
        spec.volume_name.is_some()
            || spec.selector.is_some()
            || spec.data_source.is_some()
            || spec.data_source_ref.is_some()
    });
    !names_data && claim.status.as_ref().is_some_and(|status| status.phase.as_deref() == Some("Pending"))
}

/// Finds the objects of each partition, in the order of the partition IDs. Ignores objects of an earlier group with the
/// same name.
pub(crate) fn find_objects(cache: &Cache, group: &PartitionGroup) -> Vec<PartitionObjects> {
    let namespace = group.namespace().unwrap_or_default();
    let name = group.name_any();
    let uid = group.uid().unwrap_or_default();
    let targets = sets::of(group).map(|sets| sets.targets());
    let find = |id: PartitionId| {
        let partition = names::partition(&name, id);
        let set = cache.sets.get(&ObjectRef::new(&partition).within(&namespace));
        let set = set.filter(|set| belongs_to(&**set, &uid));
        let set_uid = set.as_ref().and_then(|set| set.uid()).unwrap_or_default();
        let claim = |ordinal| {
            cache.claims.get(&ObjectRef::new(&names::volume_claim(&name, id, ordinal)).within(&namespace))
        };
        let claims = || (0..PODS_MAX).filter_map(claim);
        let pod =
            |ordinal| cache.pods.get(&ObjectRef::new(&names::pod(&name, id, ordinal)).within(&namespace));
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
        let config_map = cache.configurations.get(&ObjectRef::new(&partition).within(&namespace));
        let config_map = config_map.filter(|config_map| belongs_to(&**config_map, &uid));
        let replica = |ordinal| {
            let pod_name = names::pod(&name, id, ordinal);
            // The pods of a bootstrapped partition continue while their StatefulSet is replaced.
            let pod = pod(ordinal).filter(|pod| config_map.is_some() || belongs_to(&**pod, &set_uid));
            let node = pod.as_ref().and_then(|pod| cache.node(pod.spec.node_name.as_ref()?));
            ReplicaObjects {
                ordinal,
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
        PartitionObjects {
            id,
            replicas,
            bootstrap_configuration: config_map.map(|config_map| read_configuration(&config_map)).transpose(),
            set,
            replaces_in_place: storage_class::is_in_place(group),
            spares: None,
        }
    };
    (0..group.spec.partitions).map(PartitionId).map(find).collect()
}

/// Whether a set might need pods, before any of them is observed. `targets` has the desired set of each partition.
pub(crate) fn is_used(group: &PartitionGroup, targets: &[u32], set: PartitionId, has_claims: bool) -> bool {
    targets.contains(&set.get())
        || pods_with_members(group, set) > 0
        || (has_claims && sets::is_starting(group))
}

/// The number of pods that a new StatefulSet needs for existing members. Until a group has started, only its claims know them.
pub(crate) fn pods_of_new_set(
    group: &PartitionGroup,
    id: PartitionId,
    mut claims: impl Iterator<Item = Arc<PersistentVolumeClaim>>,
) -> u32 {
    let stored = claims.find_map(|claim| StoredLayout::of_claim(&claim)).filter(|_| sets::is_starting(group));
    pods_with_members(group, id).max(stored.map_or(0, |stored| stored.pods.min(PODS_MAX)))
}

/// The number of pods that the members in the status need.
fn pods_with_members(group: &PartitionGroup, id: PartitionId) -> u32 {
    let Some(status) = &group.status else { return 0 };
    let partitions = status.partitions.iter().filter(|it| status.sets.is_some() || it.id == id.get());
    let pods = partitions
        .flat_map(|partition| &partition.members)
        .filter_map(|member| sets::parse_pod(&member.node));
    let ordinals = pods.filter(|(set, ordinal)| *set == id && *ordinal < PODS_MAX);
    ordinals.map(|(_, ordinal)| ordinal + 1).max().unwrap_or(0)
}

/// Whether these are versions of one StatefulSet with the same spec.
pub(crate) fn has_same_spec(a: &StatefulSet, b: &StatefulSet) -> bool {
    (&a.metadata.uid, a.metadata.generation) == (&b.metadata.uid, b.metadata.generation)
}

/// The number of replicas in the spec of a StatefulSet.
pub(crate) fn replica_count(set: &StatefulSet) -> u32 {
    set.spec.replicas.and_then(|replicas| u32::try_from(replicas).ok()).unwrap_or(0)
}

/// Whether an object has an owner with this UID.
pub(crate) fn belongs_to(object: &impl Resource, uid: &str) -> bool {
    object.meta().owner_references.iter().flatten().any(|owner| owner.uid == uid)
}
