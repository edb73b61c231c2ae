//! When volumes are deleted: `spec.storage.whenDeleted` and `whenScaled`.
//!
//! No StatefulSet or pod owns a volume claim, so deleting or scaling those takes no data. With `whenDeleted: Delete`, the
//! group owns its claims. With `whenScaled: Delete`, the operator deletes the claim of a member that has left.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::{DeleteParams, Patch, PatchParams, Preconditions};
use kube::runtime::reflector::ObjectRef;
use kube::{Api, Resource as _, ResourceExt as _};
use serde_json::json;
use synod_api::{PartitionGroup, REPLICAS_MAX, VolumePolicy, labels, names};

use super::act::Task;
use super::lookup::belongs_to;
use super::{Context, Scope};

/// Sets the owners of all claims of the group, also of those that were retained without a pod. A group that is paused or
/// invalid only gives up claims.
///
/// `has_other_data`: the volumes have the data of another group. The status then advises to delete this group, so it gives
/// up its claims, and no longer marks them as its own.
pub(super) async fn set_owners(
    context: &Context,
    scope: &Scope,
    group: &PartitionGroup,
    tasks: &[Task<'_>],
    is_read_only: bool,
    has_other_data: bool,
) -> Result<(), kube::Error> {
    let deletes = group.spec.storage.when_deleted == VolumePolicy::Delete && !has_other_data;
    if deletes && is_read_only {
        return Ok(());
    }
    for Task { objects, observed, .. } in tasks {
        // Without a StatefulSet, the user might still have to decide about the claims of a deleted group.
        let Some(set) = objects.set.as_deref() else { continue };
        // Until the operator has changed the policy of a StatefulSet from an earlier release, Kubernetes adds it again.
        let is_unwanted = |it: &OwnerReference| {
            it.uid == scope.uid || (!is_read_only && Some(&it.uid) == set.meta().uid.as_ref())
        };
        for ordinal in 0..REPLICAS_MAX {
            let name = names::volume_claim(&scope.name, objects.id, ordinal);
            let claim = context.cache.claims.get(&ObjectRef::new(&name).within(&scope.namespace));
            let Some(claim) = claim.filter(|claim| has_data_of(claim, scope)) else { continue };
            let is_owned = belongs_to(&*claim, &scope.uid);
            let is_marked = claim.annotations().get(labels::DATA_OF) == Some(&scope.uid);
            // Only a leader shows that a claim which this group has not created is in its use.
            let owns = deletes && (is_owned || is_marked || observed.observation.leader().is_some());
            let is_mismarked = is_marked && has_other_data && objects.bootstrap_configuration == Ok(None);
            let mut owners = claim.owner_references().to_vec();
            owners.retain(|it| !is_unwanted(it));
            owners.extend(group.owner_ref(&()).filter(|_| owns));
            if owners.len() == claim.owner_references().len() && owns == is_owned && !is_mismarked {
                continue;
            }
            let removed = if is_mismarked { json!({labels::DATA_OF: null}) } else { json!({}) };
            // A merge patch replaces the whole list, so it must apply to the version that was read.
            let patch = json!({"metadata": {
                "ownerReferences": owners, "annotations": removed, "resourceVersion": claim.resource_version(),
            }});
            let parameters = PatchParams::apply(names::PARTITION_GROUP_FIELD_MANAGER);
            unless_changed(api(context, scope).patch(&name, &parameters, &Patch::Merge(patch)).await)?;
        }
    }
    Ok(())
}

/// Deletes the claims of the pods that a plan no longer needs. Call it before the StatefulSet shrinks: afterward, they look
/// like claims that were retained earlier. Kubernetes keeps a claim until its pod is gone.
pub(super) async fn delete_unneeded(
    context: &Context,
    scope: &Scope,
    tasks: &[Task<'_>],
) -> Result<(), kube::Error> {
    // Only a leader shows that a member has left, and that others have the data.
    for task in tasks.iter().filter(|task| task.observed.observation.leader().is_some()) {
        let unneeded = task.objects.replicas.iter().filter(|replica| replica.ordinal >= task.plan.pods);
        for claim in unneeded.filter_map(|replica| replica.claim.as_deref()) {
            if has_data_of(claim, scope) && claim.metadata.deletion_timestamp.is_none() {
                tracing::info!(
                    group = scope.label(),
                    claim = claim.name_any(),
                    "deleting the volume of a removed member"
                );
                let preconditions = Some(Preconditions { uid: claim.uid(), resource_version: None });
                let parameters = DeleteParams { preconditions, ..DeleteParams::default() };
                unless_changed(api(context, scope).delete(&claim.name_any(), &parameters).await)?;
            }
        }
    }
    Ok(())
}

/// Whether a claim is not one of another group with the same name. Claims without the annotation were created by the user.
pub(super) fn has_data_of(claim: &PersistentVolumeClaim, scope: &Scope) -> bool {
    claim.annotations().get(labels::DATA_OF).is_none_or(|group| *group == scope.data_of)
}

/// A claim that has changed or is gone causes another reconciliation.
pub(super) fn unless_changed<T>(result: Result<T, kube::Error>) -> Result<(), kube::Error> {
    match result {
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
        result => result.map(drop),
    }
}

fn api(context: &Context, scope: &Scope) -> Api<PersistentVolumeClaim> {
    Api::namespaced(context.client.clone(), &scope.namespace)
}
