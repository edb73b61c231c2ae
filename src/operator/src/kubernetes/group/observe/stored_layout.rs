//! The layout of a group, recorded on its volume claims. Pure.
//!
//! A manifest can lag behind the group that has written the volumes. With this record, a new group starts the right pods with
//! the right settings, and then changes to its spec like any other group.

use std::fmt::Debug;

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use synod_api::labels;
use synod_api::v1alpha1::{PartitionGroup, SetsStatus};

use crate::kubernetes::group::Scope;
use crate::kubernetes::group::apply::retention::has_data_of;
use crate::kubernetes::group::node_set::{NodeSet, replica_count};
use crate::kubernetes::group::partition::Partition;
use crate::kubernetes::group::plan::{growth, layout};

/// The size is recorded again after it has changed by this much, and by a tenth.
const STATE_STEP_BYTES: u64 = 16 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct StoredLayout {
    /// The number of sets, if the partitions share them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sets: Option<u32>,
    /// The number of pods of this set.
    pub(crate) pods: u32,
    /// The size of the states in a pod of this set.
    pub(crate) state_bytes: u64,
}

impl StoredLayout {
    pub(crate) fn of_claim(claim: &PersistentVolumeClaim) -> Option<Self> {
        serde_json::from_str(claim.annotations().get(labels::LAYOUT)?).ok()
    }

    /// That of the first claim. Later ones can be left from a larger set.
    pub(crate) fn of_set(scope: &Scope, set: &NodeSet) -> Option<Self> {
        let claims = set.replicas.iter().filter_map(|replica| replica.claim.as_deref());
        claims.filter(|claim| has_data_of(claim, scope)).find_map(Self::of_claim)
    }

    /// The layout to record. `None` unless each partition has a leader: only then is all data found.
    pub(crate) fn current(group: &PartitionGroup, set: &NodeSet, partitions: &[Partition]) -> Option<Self> {
        let is_complete = partitions.iter().all(|it| it.observation.leader().is_some());
        let pods = replica_count(set.stateful_set.as_deref()?);
        is_complete.then(|| Self { sets: growth::desired_sets(group), pods, state_bytes: set.state_bytes() })
    }

    /// The merge patch that records it. `None` if the claim is up to date.
    pub(crate) fn patch(self, claim: &PersistentVolumeClaim) -> Option<Value> {
        let is_recorded = Self::of_claim(claim).is_some_and(|it| {
            (it.sets, it.pods) == (self.sets, self.pods)
                && it.state_bytes.abs_diff(self.state_bytes) < STATE_STEP_BYTES.max(it.state_bytes / 10)
        });
        (!is_recorded)
            .then(|| json!({"metadata": {"annotations": {labels::LAYOUT: json!(self).to_string()}}}))
    }
}

/// A new group with the `status.sets` of its volumes, if they belong to sets.
pub(crate) fn with_stored_sets(
    scope: &Scope,
    group: &PartitionGroup,
    sets: &[NodeSet],
) -> Option<PartitionGroup> {
    let is_known = group.status.as_ref().is_some_and(|it| it.sets.is_some());
    if is_known || !layout::is_starting(group) {
        return None;
    }
    let count = sets.iter().filter_map(|set| StoredLayout::of_set(scope, set)?.sets).max()?;
    let mut group = group.clone();
    let mut status = SetsStatus::default();
    status.grown_to = group.spec.max_sets.map(|_| count);
    group.status.get_or_insert_default().sets = Some(status);
    Some(group)
}
