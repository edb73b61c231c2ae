//! Sizes of the volumes.
//!
//! A volume that cannot be expanded does not affect the rest of the group: the condition `Degraded` has the cause and the
//! fix, and everything else continues. New claims have the size of the spec, so such volumes grow when their members are
//! replaced.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::jiff::Timestamp;
use kube::api::{DeleteParams, Patch, PatchParams, Preconditions};
use kube::{Api, Client, ResourceExt as _};
use serde_json::json;
use synod_api::names;
use synod_api::v1alpha1::{CommonMetadata, PartitionGroupSpec};

use crate::kubernetes::apply::{ApplyError, api_message};
use crate::kubernetes::common_metadata;
use crate::kubernetes::difference::thousandths;
use crate::kubernetes::group::Scope;
use crate::kubernetes::group::plan::{replacement, storage_class};
use crate::kubernetes::group::state::GroupState;

/// Types of the conditions that Kubernetes sets while it retries a failed expansion.
const EXPANSION_FAILED: [&str; 2] = ["ControllerResizeError", "NodeResizeError"];

/// Annotation of a StatefulSet with the size and class for which it was created. Admission can change them in its claim template.
pub(crate) const REQUESTED: &str = "synod.dev/requested-volumes";

/// The value of [`REQUESTED`] for a new StatefulSet.
pub(crate) fn request(PartitionGroupSpec { storage, .. }: &PartitionGroupSpec) -> String {
    format!("{}/{}", storage.storage_class_name.as_deref().unwrap_or_default(), storage.size)
}

/// `spec.commonMetadata` for claims, with the values that `spec.storage` has for the same keys.
pub(crate) fn common_metadata(spec: &PartitionGroupSpec) -> CommonMetadata {
    let (mut common, storage) = (spec.common_metadata.clone().unwrap_or_default(), &spec.storage);
    for (all, own) in [(&mut common.labels, &storage.labels), (&mut common.annotations, &storage.annotations)]
    {
        all.iter_mut()
            .filter_map(|(key, value)| Some((value, own.get(key)?)))
            .for_each(|(value, own)| value.clone_from(own));
    }
    common
}

/// Whether a StatefulSet creates the claims of the spec. A policy can require their labels from the start.
pub(crate) fn has_current_template(set: &StatefulSet, spec: &PartitionGroupSpec) -> bool {
    let is_equal = creates_claims_of(set, &spec.storage.size)
        && storage_class::of_set(set) == spec.storage.storage_class_name.as_deref();
    let mut templates = set.spec.volume_claim_templates.iter().flatten().take(1);
    (is_equal || set.annotations().get(REQUESTED) == Some(&request(spec)))
        && templates.all(|it| common_metadata::patch(&it.metadata, &common_metadata(spec)).is_none())
}

/// Requests `size` for all volumes that can have it. Returns the first problem, with the fix.
pub(crate) async fn resize(client: &Client, state: &GroupState<'_>) -> Option<String> {
    let GroupState { scope, group, sets, partitions, .. } = state;
    let size = &group.spec.storage.size;
    let api: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), &scope.namespace);
    let mut problem = None;
    for set in sets {
        for replica in &set.replicas {
            // An unbound claim cannot be changed.
            let Some(claim) = replica.claim_in("Bound") else { continue };
            let failure = if needs_request(claim, size) {
                let patch = json!({"spec": {"resources": {"requests": {"storage": size}}}});
                let parameters = PatchParams {
                    field_manager: Some(names::PARTITION_GROUP_FIELD_MANAGER.to_owned()),
                    ..PatchParams::default()
                };
                let patched = api.patch(&claim.name_any(), &parameters, &Patch::Merge(patch)).await;
                patched.err().map(|error| api_message(&error))
            } else {
                expansion_failure(claim, size)
            };
            if problem.is_none()
                && let Some(why) = failure
            {
                let has_size = set.stateful_set.as_deref().is_some_and(|it| creates_claims_of(it, size));
                let replace = replacement::command(scope, set.id, replica.ordinal, partitions);
                problem = Some(describe(claim, size, &why, replace.filter(|_| has_size)));
            }
        }
    }
    problem
}

/// The size in the claim template of a StatefulSet.
fn template_size(set: &StatefulSet) -> Option<&str> {
    requested(set.spec.volume_claim_templates.as_ref()?.first()?)
}

/// Whether the new claims of a StatefulSet have this size.
pub(crate) fn creates_claims_of(set: &StatefulSet, size: &str) -> bool {
    // The API server can choose another notation, and rounds up fractions of a byte.
    let bytes = |size| thousandths(size).map(|amount| amount.div_ceil(1_000));
    template_size(set).and_then(bytes).zip(bytes(size)).is_none_or(|(template, size)| template == size)
}

/// Deletes a StatefulSet and leaves its pods running, because its claim template is immutable. The next reconciliation
/// creates another one, which adopts the pods.
pub(crate) async fn delete_set(client: &Client, scope: &Scope, set: &StatefulSet) -> Result<(), ApplyError> {
    if set.metadata.deletion_timestamp.is_some() || is_adopting(set, Timestamp::now()) {
        return Ok(());
    }
    let (api, name) = (Api::<StatefulSet>::namespaced(client.clone(), &scope.namespace), set.name_any());
    tracing::info!(group = scope.label(), name, "replacing the StatefulSet to change its claim template");
    let preconditions = Some(Preconditions { uid: set.uid(), resource_version: None });
    match api.delete(&name, &DeleteParams { preconditions, ..DeleteParams::orphan() }).await {
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
        Err(source) => Err(ApplyError::WriteFailed { kind: "StatefulSet".to_owned(), name, source }),
        Ok(_) => Ok(()),
    }
}

/// Whether a new StatefulSet might still adopt pods. Kubernetes deletes those that it adopts during its own deletion.
fn is_adopting(set: &StatefulSet, now: Timestamp) -> bool {
    // A controller that cannot create a pod need not write the status.
    let is_new = set.creation_timestamp().is_some_and(|it| now.duration_since(it.0).as_secs().abs() < 30);
    is_new && set.status.as_ref().is_none_or(|status| status.observed_generation.is_none())
}

/// Whether the claim must request this size: it is larger than the requested one, or replaces a larger request that is
/// not fulfilled. Kubernetes accepts only requests that are larger than the volume.
fn needs_request(claim: &PersistentVolumeClaim, size: &str) -> bool {
    let (requested, capacity) =
        (requested(claim).and_then(thousandths), capacity(claim).and_then(thousandths));
    let Some((requested, size)) = requested.zip(thousandths(size)) else { return false };
    size > requested || (size < requested && capacity.is_some_and(|capacity| size > capacity))
}

/// Whether a volume is still smaller than both its request and `size`.
pub(crate) fn is_growing(claim: &PersistentVolumeClaim, size: &str) -> bool {
    let target = requested(claim).and_then(thousandths).min(thousandths(size));
    capacity(claim).and_then(thousandths).is_some_and(|capacity| Some(capacity) < target)
}

/// Why Kubernetes cannot expand a volume that is smaller than `size`.
fn expansion_failure(claim: &PersistentVolumeClaim, size: &str) -> Option<String> {
    let is_smaller = capacity(claim).and_then(thousandths) < thousandths(size);
    let mut conditions = claim.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let failed = conditions.find(|condition| {
        EXPANSION_FAILED.contains(&condition.type_.as_str()) && condition.status == "True"
    })?;
    is_smaller.then(|| failed.message.clone().unwrap_or_else(|| failed.type_.clone()))
}

fn describe(claim: &PersistentVolumeClaim, size: &str, why: &str, replace: Option<String>) -> String {
    let current = capacity(claim).or_else(|| requested(claim)).unwrap_or("its current size");
    let replace = replace.map(|command| format!("replace its member with {command}, ")).unwrap_or_default();
    format!(
        "cannot expand the volume of {} to {size}: {replace}set spec.storage.size back to {current}, or fix the cause: {why}",
        claim.name_any()
    )
}

fn requested(claim: &PersistentVolumeClaim) -> Option<&str> {
    let resources = claim.spec.as_ref()?.resources.as_ref()?;
    resources.requests.as_ref()?.get("storage").map(|size| size.0.as_str())
}

/// The size of the volume in bytes: what it has, not what it grows to. Before it exists, what the claim requests.
pub(crate) fn bytes(claim: &PersistentVolumeClaim) -> Option<u64> {
    u64::try_from(thousandths(capacity(claim).or_else(|| requested(claim))?)? / 1_000).ok()
}

/// The size of the volume.
fn capacity(claim: &PersistentVolumeClaim) -> Option<&str> {
    claim.status.as_ref()?.capacity.as_ref()?.get("storage").map(|size| size.0.as_str())
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn claim(requested: &str, capacity: &str, condition: &str) -> PersistentVolumeClaim {
        let conditions = match condition {
            "" => Value::Null,
            type_ => json!([{"type": type_, "status": "True", "message": "no space in the pool"}]),
        };
        serde_json::from_value(json!({
            "metadata": {"name": "data-sample-p0-0"},
            "spec": {"resources": {"requests": {"storage": requested}}},
            "status": {"phase": "Bound", "capacity": {"storage": capacity}, "conditions": conditions},
        }))
        .unwrap()
    }

    #[test]
    fn claims_request_the_size_of_the_spec_unless_their_volume_is_larger() {
        for (requested, capacity, size, expected) in [
            ("10Gi", "10Gi", "20Gi", true),
            ("10Gi", "10Gi", "10Gi", false),
            ("10Gi", "10Gi", "10240Mi", false),
            // The volume was expanded. It cannot shrink.
            ("20Gi", "20Gi", "10Gi", false),
            // The expansion is not possible.
            ("20Gi", "10Gi", "15Gi", true),
            ("20Gi", "10Gi", "10Gi", false),
            // Storage classes can round up.
            ("10Gi", "12Gi", "10Gi", false),
        ] {
            let claim = claim(requested, capacity, "");
            assert_eq!(needs_request(&claim, size), expected, "{requested}, {capacity}: {size}");
        }
    }

    #[test]
    fn stateful_set_adopts_until_it_is_observed_or_old() {
        let is_adopting = |status: Value, now: &str| {
            let set = json!({
                "metadata": {"creationTimestamp": "2026-01-01T00:00:00Z"},
                "spec": {"selector": {}, "template": {}}, "status": status,
            });
            is_adopting(&serde_json::from_value(set).unwrap(), now.parse().unwrap())
        };
        assert!(is_adopting(json!({"replicas": 0}), "2026-01-01T00:00:29Z"));
        assert!(!is_adopting(json!({"replicas": 0}), "2026-01-01T00:00:30Z"));
        assert!(!is_adopting(json!({"replicas": 0, "observedGeneration": 1}), "2026-01-01T00:00:01Z"));
    }

    #[test]
    fn volume_has_its_new_size_only_after_its_expansion() {
        assert_eq!(bytes(&claim("20Gi", "10Gi", "Resizing")), Some(10 << 30));
        let unbound = PersistentVolumeClaim { status: None, ..claim("20Gi", "10Gi", "") };
        assert_eq!(bytes(&unbound), Some(20 << 30));
    }

    #[test]
    fn failed_expansion_is_a_problem_until_the_size_is_set_back() {
        let failed = claim("20Gi", "10Gi", "ControllerResizeError");
        assert_eq!(expansion_failure(&failed, "20Gi").as_deref(), Some("no space in the pool"));
        assert_eq!(expansion_failure(&failed, "10Gi"), None);
        assert_eq!(expansion_failure(&claim("20Gi", "10Gi", "Resizing"), "20Gi"), None);
        assert_eq!(
            describe(&failed, "20Gi", "no space in the pool", None),
            "cannot expand the volume of data-sample-p0-0 to 20Gi: set spec.storage.size back to 10Gi, or fix the \
             cause: no space in the pool"
        );
    }

    #[test]
    fn volume_grows_until_it_has_the_size_of_its_request_or_of_the_spec() {
        let cases =
            [("2Gi", "1Gi", "2Gi"), ("2Gi", "2Gi", "2Gi"), ("2Gi", "1Gi", "1Gi"), ("1Gi", "1Gi", "2Gi")];
        let growing =
            cases.map(|(requested, capacity, size)| is_growing(&claim(requested, capacity, ""), size));
        assert_eq!(growing, [true, false, false, false]);
    }
}
