//! A change of `spec.storage.storageClassName`. Pure.
//!
//! The operator replaces the StatefulSet, so that new claims have the class. A rolling update then replaces each claim that never
//! had a volume. With `whenScaled: Delete`, the others move through [spare pods](super::spares). If the cluster has no room for those,
//! the rolling update replaces these claims, too. Their members start empty, and catch up. No volume is replaced for a class that
//! is not [known to exist](crate::kubernetes::group::observe::classes).

use std::cmp::Ordering;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;
use synod_api::labels;
use synod_api::v1alpha1::{PartitionGroup, PartitionGroupSpec, UpdateType, VolumePolicy};

use super::replacement;
use crate::kubernetes::group::Scope;
use crate::kubernetes::group::node_set::{NodeSet, ReplicaObjects};
use crate::kubernetes::group::partition::Partition;

/// Whether the operator moves existing volumes to the class of the spec.
pub(crate) fn is_automatic(spec: &PartitionGroupSpec) -> bool {
    spec.storage.when_scaled == VolumePolicy::Delete
        && spec.replicas > 1
        && spec.update_policy.update_type == UpdateType::Rolling
}

/// Whether it does so without spare pods. Each new spec tries them first.
pub(crate) fn is_in_place(group: &PartitionGroup) -> bool {
    let status = group.status.as_ref().filter(|it| it.observed_generation == group.metadata.generation);
    is_automatic(&group.spec)
        && status.and_then(|it| it.progress.as_ref()).is_some_and(|it| it.replaces_in_place)
}

pub(crate) fn of_claim(claim: &PersistentVolumeClaim) -> Option<&str> {
    claim.spec.as_ref()?.storage_class_name.as_deref()
}

/// The class of the new claims of a StatefulSet. `None` is the default of the cluster.
pub(crate) fn of_set(set: &StatefulSet) -> Option<&str> {
    of_claim(set.spec.volume_claim_templates.as_ref()?.first()?)
}

/// Whether an earlier StatefulSet has created the claim of a replica with another class.
///
/// Admission can change the class of a new claim, and fills in the default. So a claim that is newer than the StatefulSet never differs,
/// and none with a volume differs from the default.
pub(crate) fn differs(set: &NodeSet, replica: &ReplicaObjects) -> bool {
    let Some((stateful_set, claim)) = set.stateful_set.as_deref().zip(replica.claim.as_deref()) else {
        return false;
    };
    let is_earlier = match claim.creation_timestamp().cmp(&stateful_set.creation_timestamp()) {
        // These times have only seconds, and the earlier StatefulSet creates claims until it is deleted.
        Ordering::Equal => replica.is_empty() && of_set(stateful_set).is_some(),
        order => order.is_lt(),
    };
    replica.desired
        && of_claim(claim) != of_set(stateful_set)
        && (of_set(stateful_set).is_some() || replica.is_empty())
        && claim.annotations().contains_key(labels::DATA_OF)
        && is_earlier
}

/// Why no volume is replaced by one of the new class, with the fix.
pub(crate) fn unknown(sets: &[NodeSet]) -> Option<&str> {
    sets.iter().find_map(|set| set.unknown_class.as_deref())
}

/// The first volume of another class that the operator does not move, with the fix.
pub(crate) fn problem(
    scope: &Scope,
    spec: &PartitionGroupSpec,
    sets: &[NodeSet],
    partitions: &[Partition],
) -> Option<String> {
    sets.iter().find_map(|set| {
        let replica = set.replicas.iter().find(|it| differs(set, it) && !it.is_empty())?;
        let fix = match replacement::command(scope, set.id, replica.ordinal, partitions) {
            _ if spec.replicas == 1 => "scale the group to 3 replicas".to_owned(),
            _ if is_automatic(spec) => return None,
            Some(command) => format!("replace its member with {command}"),
            None => "wait until all members are ready".to_owned(),
        };
        let claim = replica.claim.as_deref()?.name_any();
        let class = of_set(set.stateful_set.as_deref()?)?;
        Some(match &set.unknown_class {
            Some(problem) => {
                format!("{problem}; only if volumes of this class are available, move {claim} there: {fix}")
            }
            None => format!("{claim} does not have the storage class \"{class}\": to move it, {fix}"),
        })
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::{from_value, json};

    use super::*;
    use crate::kubernetes::group::node_set::SetId;

    #[test]
    fn bug_unbound_claim_differs_if_it_is_from_the_second_of_the_stateful_set() {
        let created = json!("2026-01-01T00:00:00Z");
        for (class, phase, expected) in
            [(Some("fast"), "Pending", true), (Some("fast"), "Bound", false), (None, "Pending", false)]
        {
            let templates = json!([{"spec": {"storageClassName": class}}]);
            let stateful_set = json!({
                "metadata": {"creationTimestamp": created},
                "spec": {"selector": {}, "template": {}, "volumeClaimTemplates": templates},
            });
            let claim = json!({
                "metadata": {"creationTimestamp": created, "annotations": {labels::DATA_OF: "uid"}},
                "spec": {"storageClassName": "fsat"},
                "status": {"phase": phase},
            });
            let set = NodeSet::new(SetId(0), Some(Arc::new(from_value(stateful_set).unwrap())), Vec::new());
            let claim = Some(Arc::new(from_value(claim).unwrap()));
            let replica = ReplicaObjects { desired: true, claim, ..ReplicaObjects::default() };
            assert_eq!(differs(&set, &replica), expected, "{class:?} {phase}");
        }
    }
}
