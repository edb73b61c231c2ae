//! Labels and annotations of volume claims: `spec.storage.labels` and `annotations`.
//!
//! The claim template of a StatefulSet is immutable, so the operator applies them to each claim. With a field manager of their
//! own, the API server removes those that the spec no longer has.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::api::{Patch, PatchParams};
use kube::{Api, Client, ResourceExt as _};
use serde_json::{Value, json};
use synod_api::v1alpha1::StorageSpec;
use xxhash_rust::xxh3::xxh3_64;

use super::super::apply::{APPLIED, ApplyError};
use super::Scope;
use super::act::Task;
use super::retention::{has_data_of, unless_changed};

const FIELD_MANAGER: &str = "synod-claim-metadata";

/// Writes the claims that differ, unless `is_dry_run`. Returns whether there were any.
pub(super) async fn apply(
    client: &Client,
    scope: &Scope,
    storage: &StorageSpec,
    tasks: &[Task<'_>],
    is_dry_run: bool,
) -> Result<bool, ApplyError> {
    let api: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), &scope.namespace);
    let mut differed = false;
    for objects in tasks.iter().map(|task| task.partition.objects) {
        for replica in &objects.replicas {
            let claim = replica.claim.as_deref().filter(|it| objects.set.is_some() && has_data_of(it, scope));
            let Some((claim, patch)) = claim.and_then(|claim| Some((claim, patch(claim, storage)?))) else {
                continue;
            };
            differed = true;
            if !is_dry_run {
                let (name, parameters) = (claim.name_any(), PatchParams::apply(FIELD_MANAGER).force());
                let kind = "PersistentVolumeClaim".to_owned();
                let patched = api.patch(&name, &parameters, &Patch::Apply(patch)).await;
                unless_changed(patched).map_err(|source| ApplyError::WriteFailed { kind, name, source })?;
            }
        }
    }
    Ok(differed)
}

/// `None` if the claim matches the spec.
fn patch(
    claim: &PersistentVolumeClaim,
    StorageSpec { labels, annotations, .. }: &StorageSpec,
) -> Option<Value> {
    let mut annotations = annotations.clone();
    if !labels.is_empty() || !annotations.is_empty() {
        let hash = xxh3_64(json!([labels, annotations]).to_string().as_bytes());
        annotations.insert(APPLIED.to_owned(), format!("{hash:016x}"));
    }
    let matches = claim.annotations().get(APPLIED) == annotations.get(APPLIED)
        && labels.iter().all(|(key, value)| claim.labels().get(key) == Some(value))
        && annotations.iter().all(|(key, value)| claim.annotations().get(key) == Some(value));
    // With the UID, the patch cannot create a claim that was deleted.
    let metadata =
        json!({"name": claim.name_any(), "uid": claim.uid(), "labels": labels, "annotations": annotations});
    (!matches).then(|| json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata}))
}
