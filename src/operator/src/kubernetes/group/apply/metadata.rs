//! Updates the labels and annotations of the objects that the operator does not apply: volume claims, Secrets and ConfigMaps.
//!
//! `spec.storage.labels` and `annotations` have a field manager of their own, so the API server removes those that the spec no
//! longer has.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::api::{Patch, PatchParams};
use kube::runtime::reflector::{ObjectRef, Store};
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};
use synod_api::names;
use synod_api::v1alpha1::StorageSpec;
use xxhash_rust::xxh3::xxh3_64;

use super::retention::{has_data_of, unless_changed};
use super::volumes;
use crate::kubernetes::apply::{APPLIED, ApplyError, NamespacedObject, Writer};
use crate::kubernetes::cache::Cache;
use crate::kubernetes::common_metadata;
use crate::kubernetes::group::observe::stored_layout::StoredLayout;
use crate::kubernetes::group::state::GroupState;

const FIELD_MANAGER: &str = "synod-claim-metadata";

/// Writes the objects that differ.
pub(crate) async fn apply(
    writer: &mut Writer<'_>,
    cache: &Cache,
    state: &GroupState<'_>,
) -> Result<(), ApplyError> {
    let GroupState { scope, group, sets, partitions, .. } = state;
    let name = group.name_any();
    let of_claims = volumes::common_metadata(&group.spec);
    for secret in [names::ca_secret(&name), names::admin_secret(&name), names::etcd_client_secret(&name)] {
        update(writer, &cache.secrets, &secret).await?;
    }
    for partition in partitions {
        update(writer, &cache.configurations, &names::partition(&name, partition.id)).await?;
    }
    for objects in sets {
        update(writer, &cache.secrets, &names::tls_secret(&name, objects.id.namesake())).await?;
        let layout = StoredLayout::current(group, objects, partitions).filter(|_| !writer.is_dry_run);
        let is_replaced = objects
            .stateful_set
            .as_deref()
            .is_some_and(|set| !volumes::has_current_template(set, &group.spec));
        for replica in &objects.replicas {
            // Kubernetes gives the pods to the next StatefulSet. A policy can deny that update of a pod without the labels.
            if let Some(pod) = replica.pod.as_deref().filter(|_| is_replaced) {
                merge(writer, pod, common_metadata::additions(&pod.metadata, &scope.common)).await?;
            }
            let Some(claim) = replica
                .claim
                .as_deref()
                .filter(|it| objects.stateful_set.is_some() && has_data_of(it, scope))
            else {
                continue;
            };
            merge(writer, claim, common_metadata::patch(&claim.metadata, &of_claims)).await?;
            apply_storage(writer, claim, &group.spec.storage).await?;
            merge(writer, claim, layout.and_then(|layout| layout.patch(claim))).await?;
        }
    }
    Ok(())
}

async fn update<K: NamespacedObject + 'static>(
    writer: &mut Writer<'_>,
    cache: &Store<K>,
    name: &str,
) -> Result<(), ApplyError> {
    let object = cache.get(&ObjectRef::new(name).within(&writer.namespace));
    let Some(object) = object.filter(|it| writer.is_owned(&**it)) else { return Ok(()) };
    let patch = common_metadata::patch(object.meta(), writer.common);
    merge(writer, &*object, patch).await
}

pub(crate) async fn merge<K: NamespacedObject>(
    writer: &mut Writer<'_>,
    object: &K,
    patch: Option<Value>,
) -> Result<(), ApplyError> {
    let Some(patch) = patch else { return Ok(()) };
    let parameters = PatchParams::apply(writer.field_manager);
    send(writer, object, &parameters, &Patch::Merge(&patch)).await.map(drop)
}

async fn apply_storage(
    writer: &mut Writer<'_>,
    claim: &PersistentVolumeClaim,
    storage: &StorageSpec,
) -> Result<(), ApplyError> {
    let Some(request) = patch(claim, storage).filter(|request| !writer.answers.is_answer_to(request, claim))
    else {
        return Ok(());
    };
    let answer =
        send(writer, claim, &PatchParams::apply(FIELD_MANAGER).force(), &Patch::Apply(&request)).await?;
    if let Some(answer) = answer.filter(|answer| patch(answer, storage).is_some()) {
        writer.answers.record(&request, &answer);
    }
    Ok(())
}

/// Returns the answer, unless this is a dry run or the object is gone.
async fn send<K: NamespacedObject>(
    writer: &mut Writer<'_>,
    object: &K,
    parameters: &PatchParams,
    patch: &Patch<&Value>,
) -> Result<Option<K>, ApplyError> {
    writer.note_difference(object);
    if writer.is_dry_run {
        return Ok(None);
    }
    let (kind, name) = (K::kind(&()).into_owned(), object.name_any());
    match Api::<K>::namespaced(writer.client.clone(), &writer.namespace).patch(&name, parameters, patch).await
    {
        Ok(answer) => Ok(Some(answer)),
        failed => unless_changed(failed).map(|()| None).map_err(|source| ApplyError::WriteFailed {
            kind,
            name,
            source,
        }),
    }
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
