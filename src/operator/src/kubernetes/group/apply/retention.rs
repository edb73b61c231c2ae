//! When volumes are deleted: `spec.storage.whenDeleted` and `whenScaled`.
//!
//! Nothing owns a volume claim, so Kubernetes never deletes one. With `whenDeleted: Delete`, the group has a finalizer, and the
//! operator deletes the claims if that is still the policy. With `whenScaled: Delete`, it deletes the claim of a member that has
//! left.

use std::sync::Arc;

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::{Patch, PatchParams};
use kube::runtime::reflector::ObjectRef;
use kube::{Api, Resource as _, ResourceExt as _};
use serde_json::json;
use synod_api::v1alpha1::{PartitionGroup, VolumePolicy};
use synod_api::{labels, names};

use super::destroy::Destroyer;
use crate::kubernetes::finalizer;
use crate::kubernetes::find::Find as _;
use crate::kubernetes::group::node_set::NodeSet;
use crate::kubernetes::group::plan::storage_class;
use crate::kubernetes::group::state::GroupState;
use crate::kubernetes::group::{Context, PODS_MAX, Scope};

const FINALIZER: &str = "synod.dev/delete-volumes";

/// Adds or removes the finalizer, as the policy says. Returns whether the group was changed, also by another writer.
pub(crate) async fn follow_policy(context: &Context, group: &PartitionGroup) -> Result<bool, kube::Error> {
    let deletes = group.spec.storage.when_deleted == VolumePolicy::Delete;
    if deletes == finalizer::has(group, FINALIZER) {
        return Ok(false);
    }
    set_finalizer(context, group, deletes).await.map(|_| true)
}

/// Applies the policy to a group that is being deleted. Returns whether that is done.
pub(crate) async fn finalize(
    context: &Context,
    scope: &Scope,
    cached: &PartitionGroup,
) -> Result<bool, kube::Error> {
    if !finalizer::has(cached, FINALIZER) {
        return Ok(true);
    }
    let current = groups(context, cached).find(&scope.name).await?;
    let Some(group) = &current.filter(|current| current.uid() == cached.uid()) else { return Ok(true) };
    Destroyer::new(context, group).delete_all_claims().await?;
    set_finalizer(context, group, false).await
}

async fn set_finalizer(
    context: &Context,
    group: &PartitionGroup,
    is_present: bool,
) -> Result<bool, kube::Error> {
    finalizer::set(
        &groups(context, group),
        group,
        (names::PARTITION_GROUP_FIELD_MANAGER, FINALIZER),
        is_present,
    )
    .await
}

fn groups(context: &Context, group: &PartitionGroup) -> Api<PartitionGroup> {
    Api::namespaced(context.client.clone(), &group.namespace().unwrap_or_default())
}

/// Removes the owners that earlier releases have given the claims of the group, also to those that were retained without a pod.
///
/// If the volumes have the data of another group, the status advises to delete this group. So it no longer marks them as its own.
pub(crate) async fn release_claims(context: &Context, state: &GroupState<'_>) -> Result<(), kube::Error> {
    let scope = &state.scope;
    let api: Api<PersistentVolumeClaim> = Api::namespaced(context.client.clone(), &scope.namespace);
    for set in &state.sets {
        // Without a StatefulSet, the user might still have to decide about the claims of a deleted group.
        let Some(stateful_set) = set.stateful_set.as_deref() else { continue };
        // Until the operator has changed the policy of a StatefulSet from an earlier release, Kubernetes adds it again.
        let is_unwanted = |it: &OwnerReference| {
            it.uid == scope.uid
                || (!state.is_read_only() && Some(&it.uid) == stateful_set.meta().uid.as_ref())
        };
        let has_other_data = state.obstacles.kept_volumes().is_some()
            && state.partitions.iter().any(|it| it.id == set.id.namesake() && it.configuration == Ok(None));
        for ordinal in 0..PODS_MAX {
            let name = scope.claim(set.id, ordinal);
            let claim = context.cache.claims.get(&ObjectRef::new(&name).within(&scope.namespace));
            let Some(claim) = claim.filter(|claim| has_data_of(claim, scope)) else { continue };
            let is_marked = claim.annotations().get(labels::DATA_OF) == Some(&scope.uid);
            let is_mismarked = is_marked && has_other_data;
            let mut owners = claim.owner_references().to_vec();
            owners.retain(|it| !is_unwanted(it));
            if owners.len() == claim.owner_references().len() && !is_mismarked {
                continue;
            }
            let removed = if is_mismarked { json!({labels::DATA_OF: null}) } else { json!({}) };
            // A merge patch replaces the whole list, so it must apply to the version that was read.
            let patch = json!({"metadata": {
                "ownerReferences": owners, "annotations": removed, "resourceVersion": claim.resource_version(),
            }});
            let parameters = PatchParams::apply(names::PARTITION_GROUP_FIELD_MANAGER);
            unless_changed(api.patch(&name, &parameters, &Patch::Merge(patch)).await)?;
        }
    }
    Ok(())
}

/// Deletes the claims that a pod could not use, if they never had a volume: those of an earlier group with the same name, and
/// those of removed pods with an earlier storage class.
pub(crate) async fn delete_leftovers(context: &Context, state: &GroupState<'_>) -> Result<(), kube::Error> {
    let destroyer = Destroyer::new(context, state.group);
    for set in &state.sets {
        for claim in leftovers(context, &state.scope, set) {
            destroyer.delete_leftover(&claim).await?;
        }
    }
    Ok(())
}

fn leftovers(context: &Context, scope: &Scope, set: &NodeSet) -> Vec<Arc<PersistentVolumeClaim>> {
    let Some(stateful_set) = set.stateful_set.as_deref() else {
        let claims = set.replicas.iter().filter_map(|replica| replica.claim.clone());
        return claims.filter(|claim| !has_data_of(claim, scope)).collect();
    };
    let unused = (0..PODS_MAX).filter(|ordinal| set.replica(*ordinal).is_none());
    let names = unused.map(|ordinal| ObjectRef::new(&scope.claim(set.id, ordinal)).within(&scope.namespace));
    let claims = names.filter_map(|name| context.cache.claims.get(&name));
    claims
        .filter(|claim| claim.annotations().get(labels::DATA_OF) == Some(&scope.data_of))
        .filter(|claim| storage_class::of_claim(claim) != storage_class::of_set(stateful_set))
        .collect()
}

/// Whether a claim is not one of another group with the same name. Claims without the annotation were created by the user.
pub(crate) fn has_data_of(claim: &PersistentVolumeClaim, scope: &Scope) -> bool {
    claim.annotations().get(labels::DATA_OF).is_none_or(|group| *group == scope.data_of)
}

/// A claim that has changed or is gone causes another reconciliation.
pub(crate) fn unless_changed<T>(result: Result<T, kube::Error>) -> Result<(), kube::Error> {
    match result {
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
        result => result.map(drop),
    }
}
