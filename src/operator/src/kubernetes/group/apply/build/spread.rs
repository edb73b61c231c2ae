//! Spreads the replicas of a partition over Kubernetes nodes and zones.
//!
//! Different nodes are [required](separation), and different zones are preferred. The status reports replicas that share a node or zone.

use k8s_openapi::api::core::v1::{
    Affinity, PodAffinityTerm, TopologySpreadConstraint, WeightedPodAffinityTerm,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement};
use synod_api::labels;
use synod_types::PartitionId;

use super::pod_labels;
use crate::kubernetes::cache::{HOSTNAME, ZONE};

/// Adds to the affinity of the spec that replicas prefer different nodes and zones. Unlike spread constraints, this
/// also works on nodes without a zone.
pub(crate) fn affinity(group: &str, partition: PartitionId, of_spec: Option<Affinity>) -> Affinity {
    let apart = |(topology_key, weight): (&str, i32)| WeightedPodAffinityTerm {
        weight,
        pod_affinity_term: PodAffinityTerm {
            topology_key: topology_key.to_owned(),
            label_selector: Some(LabelSelector {
                match_labels: Some(pod_labels(group, partition)),
                ..LabelSelector::default()
            }),
            ..PodAffinityTerm::default()
        },
    };
    let mut affinity = of_spec.unwrap_or_default();
    let anti_affinity = affinity.pod_anti_affinity.get_or_insert_default();
    let preferred =
        anti_affinity.preferred_during_scheduling_ignored_during_execution.get_or_insert_default();
    preferred.extend([(HOSTNAME, 100), (ZONE, 100)].map(apart));
    affinity
}

/// The rule that a Kubernetes node gets a second replica only if each usable node has one. Unlike anti-affinity, it also works in a
/// cluster with fewer nodes than replicas. [`separation`](crate::kubernetes::group::plan::separation) decides where it applies.
pub(crate) fn separation(group: &str, partition: PartitionId) -> TopologySpreadConstraint {
    let is_counted = LabelSelectorRequirement {
        key: labels::MAY_SHARE_NODE.to_owned(),
        operator: "DoesNotExist".to_owned(),
        values: None,
    };
    TopologySpreadConstraint {
        max_skew: 1,
        topology_key: HOSTNAME.to_owned(),
        when_unsatisfiable: "DoNotSchedule".to_owned(),
        // Otherwise, pods would wait for a control plane, or for a node that is drained.
        node_taints_policy: Some("Honor".to_owned()),
        label_selector: Some(LabelSelector {
            match_labels: Some(pod_labels(group, partition)),
            match_expressions: Some(vec![is_counted]),
        }),
        ..TopologySpreadConstraint::default()
    }
}

/// Restricts the constraints of the spec to the pods of one partition.
pub(crate) fn constraints(
    group: &str,
    partition: PartitionId,
    mut constraints: Vec<TopologySpreadConstraint>,
) -> Vec<TopologySpreadConstraint> {
    let labels = pod_labels(group, partition);
    for constraint in &mut constraints {
        let selector = constraint.label_selector.get_or_insert_default();
        selector.match_labels.get_or_insert_default().extend(labels.clone());
        // The API server rejects a label that is in both places.
        if let Some(keys) = &mut constraint.match_label_keys {
            keys.retain(|key| !labels.contains_key(key));
        }
    }
    constraints
}
