//! Volumes that a tool has restored. They can be older than what clients have seen, so their partitions begin an epoch.
//!
//! Each claim has its own UID in an annotation. A tool restores the annotation, but not the UID. The operator corrects the annotation
//! only after all partitions have begun the epoch, so a crash in between loses nothing.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;
use serde_json::json;
use synod_api::labels::CLAIM_UID;
use synod_proto::admin::v1::BeginEpochRequest;
use synod_types::fnv1a32;

use super::metadata::merge;
use super::retention::has_data_of;
use crate::kubernetes::apply::ApplyError;
use crate::kubernetes::group::node_set::NodeSet;
use crate::kubernetes::group::state::GroupState;
use crate::kubernetes::group::{Context, Scope};

fn claims<'a>(scope: &'a Scope, set: &'a NodeSet) -> impl Iterator<Item = &'a PersistentVolumeClaim> {
    let claims = set.replicas.iter().filter_map(|replica| replica.claim.as_deref());
    claims.filter(|claim| set.stateful_set.is_some() && has_data_of(claim, scope))
}

/// Whether a claim is the one that the operator has annotated. `None` without the annotation.
fn is_original(claim: &PersistentVolumeClaim) -> Option<bool> {
    claim.annotations().get(CLAIM_UID).map(|uid| Some(uid) == claim.metadata.uid.as_ref())
}

/// Whether the original volumes of a set are no majority. Otherwise they have all acknowledged writes.
fn is_copied(scope: &Scope, set: &NodeSet) -> bool {
    let count = |wanted| claims(scope, set).filter(|claim| is_original(claim) == Some(wanted)).count();
    count(false) > 0 && count(false) >= count(true)
}

impl GroupState<'_> {
    /// Begins an epoch if the volumes are copies, and then records that they are the volumes of this group. Returns why the epoch has
    /// not begun.
    pub(crate) async fn adopt_copies(&self, context: &Context) -> Result<Option<String>, ApplyError> {
        let Self { scope, sets, partitions, .. } = self;
        let all = || sets.iter().flat_map(|set| claims(scope, set));
        // Pods can have claims that they have not used yet.
        if partitions.iter().any(|partition| partition.observation.leader().is_none()) {
            return Ok(None);
        }
        if sets.iter().any(|set| is_copied(scope, set)) {
            let uids: String = all().filter_map(|claim| claim.metadata.uid.as_deref()).collect();
            let epoch =
                u64::from(fnv1a32(scope.uid.as_bytes())) << 32 | u64::from(fnv1a32(uids.as_bytes())) | 1;
            for partition in partitions {
                let Some((leader, _)) = partition.observation.leader() else { continue };
                let request =
                    BeginEpochRequest { group: scope.label(), partition: partition.id.get(), epoch };
                if let Err(error) = partition.nodes.begin_epoch(&leader.name, request).await {
                    let id = partition.id;
                    return Ok(Some(format!(
                        "the volumes are copies, and partition {id} has not begun an epoch yet: {error}"
                    )));
                }
            }
            tracing::info!(group = scope.label(), "the volumes are copies, began an epoch");
        }
        let mut writer = context.writer(scope, self.group, false);
        for claim in all().filter(|claim| is_original(claim) != Some(true)) {
            let patch = claim.uid().map(|uid| json!({"metadata": {"annotations": {CLAIM_UID: uid}}}));
            merge(&mut writer, claim, patch).await?;
        }
        Ok(None)
    }
}
