//! A node set: one StatefulSet with its pods and volume claims.
//!
//! Without `spec.sets`, each set hosts the [partition](super::partition) with its number. With that field, a set can host any
//! partitions, or none. So the two have different types of IDs.

use std::fmt::{self, Debug};
use std::sync::Arc;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;
use synod_proto::admin::v1::StoredReplica;
use synod_types::PartitionId;

use super::PODS_MAX;
use super::observe::lost_nodes::LostNode;
use super::observe::warning::Warning;
use super::plan::rollout::Rollout;
use super::plan::spares::Spares;
use crate::kubernetes::pod::Pod;

/// The number of a node set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SetId(pub(crate) u32);

impl SetId {
    /// The set that hosts a partition unless partitions share sets.
    pub(crate) const fn home_of(partition: PartitionId) -> Self {
        Self(partition.get())
    }

    /// The partition in the names and labels of its objects. The set need not host it.
    pub(crate) const fn namesake(self) -> PartitionId {
        PartitionId(self.0)
    }

    pub(crate) const fn get(self) -> u32 {
        self.0
    }

    /// This set among all sets of a group, which are in the order of their IDs.
    pub(crate) fn find(self, sets: &[NodeSet]) -> Option<&NodeSet> {
        sets.get(self.0 as usize).filter(|set| set.id == self)
    }
}

impl fmt::Display for SetId {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(to, "{}", self.0)
    }
}

/// The objects of a node set, and its plan. A set that hosts no partition can be without objects.
#[derive(Clone, Debug)]
pub(crate) struct NodeSet {
    pub(crate) id: SetId,
    pub(crate) stateful_set: Option<Arc<StatefulSet>>,
    /// The desired replicas, and those that still have to be removed.
    pub(crate) replicas: Vec<ReplicaObjects>,
    /// Whether the operator replaces volumes of another storage class together with their members.
    pub(crate) replaces_in_place: bool,
    /// Set while the members need spare pods.
    pub(crate) spares: Option<Spares>,
    /// Why a claim that replaces one of its volumes might never get a volume, with the fix.
    pub(crate) unknown_class: Option<String>,
    /// The planned number of pods: the desired ones, and those whose members cannot be removed yet.
    pub(crate) pods: u32,
    /// The planned step of a rolling update.
    pub(crate) rollout: Rollout,
}

impl NodeSet {
    /// A set with the plan to stay as it is.
    pub(crate) fn new(
        id: SetId,
        stateful_set: Option<Arc<StatefulSet>>,
        replicas: Vec<ReplicaObjects>,
    ) -> Self {
        let pods = u32::try_from(replicas.len()).unwrap_or(u32::MAX);
        Self {
            id,
            stateful_set,
            replicas,
            replaces_in_place: false,
            spares: None,
            unknown_class: None,
            pods,
            rollout: Rollout::Nothing,
        }
    }

    /// The generation of its StatefulSet that the controllers of Kubernetes have seen.
    pub(crate) fn observed_generation(&self) -> Option<i64> {
        self.stateful_set.as_deref()?.status.as_ref()?.observed_generation
    }

    /// Whether its StatefulSet has a record of a hibernation. Then its template can be older than the spec.
    pub(crate) fn has_not_resumed(&self) -> bool {
        let mut annotations = self.stateful_set.iter().flat_map(|it| it.annotations().keys());
        annotations.any(|key| key == HIBERNATED_PODS || key == RESUMED_AT)
    }

    /// The largest size of the states in one of its pods.
    pub(crate) fn state_bytes(&self) -> u64 {
        self.replicas.iter().filter_map(|it| Some(it.report.as_ref()?.state_bytes)).max().unwrap_or(0)
    }

    /// The replicas that its pods have found on their volumes, with the ordinal of the pod.
    pub(crate) fn stored(&self) -> impl Iterator<Item = (u32, &StoredReplica)> + Clone {
        let reports = self.replicas.iter().filter_map(|it| Some((it.ordinal, it.report.as_ref()?)));
        reports.flat_map(|(ordinal, report)| report.stored.iter().map(move |stored| (ordinal, stored)))
    }

    /// What the pod with an ordinal reports, if it responds.
    pub(crate) fn report(&self, ordinal: u32) -> Option<&NodeReport> {
        self.replica(ordinal)?.report.as_ref()
    }

    /// Whether a new StatefulSet must wait until this one has shrunk. It does not if a pod lacks a volume or cannot get a new one,
    /// because that can be what the members wait for.
    pub(crate) fn shrinks_first(&self, replicas: u32) -> bool {
        self.stateful_set.as_deref().is_some_and(|set| replica_count(set) > replicas)
            && self.unknown_class.is_none()
            && !self.replicas.iter().any(|replica| replica.desired && replica.is_empty())
    }

    pub(crate) fn replica(&self, ordinal: u32) -> Option<&ReplicaObjects> {
        self.replicas.iter().find(|replica| replica.ordinal == ordinal)
    }
}

/// What a pod reports about itself.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeReport {
    /// Whether it has started with the settings of a set that partitions share.
    pub(crate) is_in_set: bool,
    /// The replicas that it has found on its volume.
    pub(crate) stored: Vec<StoredReplica>,
    /// The size of the states of all its replicas.
    pub(crate) state_bytes: u64,
}

/// The Kubernetes objects of one replica.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReplicaObjects {
    pub(crate) ordinal: u32,
    pub(crate) pod: Option<Arc<Pod>>,
    pub(crate) claim: Option<Arc<PersistentVolumeClaim>>,
    /// Whether the spec asks for it.
    pub(crate) desired: bool,
    /// The warning event that explains why its pod is missing or does not start.
    pub(crate) warning: Option<Warning>,
    /// Why the scheduler finds no Kubernetes node for its pod.
    pub(crate) unschedulable: Option<Warning>,
    /// Set if its pod responds.
    pub(crate) report: Option<NodeReport>,
    /// The zone of its Kubernetes node.
    pub(crate) zone: Option<String>,
    /// Whether its Kubernetes node accepts no new pods, as during a drain.
    pub(crate) is_cordoned: bool,
    /// Whether the PodDisruptionBudget leaves its pod out.
    pub(crate) is_exempt: bool,
    /// The Kubernetes node with which its volume is gone.
    pub(crate) lost_node: Option<LostNode>,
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

/// Whether these are versions of one StatefulSet with the same spec.
pub(crate) fn has_same_spec(a: &StatefulSet, b: &StatefulSet) -> bool {
    (&a.metadata.uid, a.metadata.generation) == (&b.metadata.uid, b.metadata.generation)
}

/// Annotation of the StatefulSet of a hibernated group: the number of pods that its members need when they start again.
pub(crate) const HIBERNATED_PODS: &str = "synod.dev/hibernated-pods";

/// Annotation of a StatefulSet after its hibernation, until its pods are ready: when it got them again.
pub(crate) const RESUMED_AT: &str = "synod.dev/resumed-at";

/// The number of pods that a StatefulSet has, or has again after its hibernation.
pub(crate) fn replica_count(set: &StatefulSet) -> u32 {
    let hibernated = set.annotations().get(HIBERNATED_PODS).and_then(|pods| pods.parse().ok());
    let current = set.spec.replicas.and_then(|pods| u32::try_from(pods).ok());
    hibernated.filter(|pods| *pods <= PODS_MAX).max(current).unwrap_or(0)
}

/// The set and the ordinal of a pod or a node.
pub(crate) fn parse_pod(name: &str) -> Option<(SetId, u32)> {
    let (set, ordinal) = name.rsplit_once('-')?;
    Some((SetId(set.rsplit_once("-p")?.1.parse().ok()?), ordinal.parse().ok()?))
}

/// The objects of a node.
pub(crate) fn replica_of<'a>(sets: &'a [NodeSet], node: &str) -> Option<(&'a NodeSet, &'a ReplicaObjects)> {
    let (set, ordinal) = parse_pod(node)?;
    let set = set.find(sets)?;
    Some((set, set.replica(ordinal)?))
}
