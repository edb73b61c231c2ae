//! The finalizers of custom resources. An object has one only while its policy deletes data.

use std::fmt::Debug;

use kube::api::{Patch, PatchParams};
use kube::{Api, Resource, ResourceExt as _};
use serde::de::DeserializeOwned;
use serde_json::json;

/// Whether an object has a finalizer.
pub(super) fn has(object: &impl Resource, finalizer: &str) -> bool {
    object.finalizers().iter().any(|own| own == finalizer)
}

/// Adds or removes a finalizer. Returns false if the object was changed or deleted since it was read.
pub(super) async fn set<K: Resource + Clone + DeserializeOwned + Debug + Sync>(
    api: &Api<K>,
    object: &K,
    (field_manager, finalizer): (&str, &str),
    is_present: bool,
) -> Result<bool, kube::Error> {
    let mut finalizers = object.finalizers().to_vec();
    finalizers.retain(|own| own != finalizer);
    finalizers.extend(is_present.then(|| finalizer.to_owned()));
    // A merge patch replaces the whole list, so it must apply to the version that was read.
    let patch = json!({"metadata": {"finalizers": finalizers, "resourceVersion": object.resource_version()}});
    match api.patch(&object.name_any(), &PatchParams::apply(field_manager), &Patch::Merge(patch)).await {
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(false),
        patched => patched.map(|_| true),
    }
}
