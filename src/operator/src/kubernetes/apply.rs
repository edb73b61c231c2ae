//! Server-side apply of objects that differ from the desired state.
//!
//! Invariants:
//! - An object that matches the desired state is not written, so a settled cluster sees no writes.
//! - An object that belongs to another owner is never modified.

use std::fmt::Debug;
use std::sync::Arc;

use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::{Patch, PatchParams};
use kube::runtime::reflector::{ObjectRef, Store};
use kube::{Api, Client, Resource, ResourceExt as _};
use serde::Serialize;
use serde::de::DeserializeOwned;
use xxhash_rust::xxh3::xxh3_64;

use super::difference::contains;

/// Annotation with the hash of the last applied object.
pub(super) const APPLIED: &str = "synod.dev/applied";

/// An object could not be read, written or created.
#[derive(Debug, thiserror::Error)]
pub(super) enum ApplyError {
    /// An object of that name exists and has another owner.
    #[error(
        "{kind} \"{name}\" exists and does not belong to this group: delete it, or create the group under another name"
    )]
    NotOwned {
        /// Kind of the object.
        kind: String,
        /// Name of the object.
        name: String,
    },
    /// The API server rejected a write or could not be reached.
    #[error("cannot write {kind} \"{name}\": {}", api_message(source))]
    WriteFailed {
        /// Kind of the object.
        kind: String,
        /// Name of the object.
        name: String,
        /// The cause.
        #[source]
        source: kube::Error,
    },
    /// The API server rejected a read or could not be reached.
    #[error("cannot read {kind} \"{name}\": {}", api_message(source))]
    ReadFailed {
        /// Kind of the object.
        kind: String,
        /// Name of the object.
        name: String,
        /// The cause.
        #[source]
        source: kube::Error,
    },
    /// The content of an object cannot be parsed.
    #[error("{kind} \"{name}\" is corrupt: delete it, and the operator creates a new one")]
    Corrupt {
        /// Kind of the object.
        kind: String,
        /// Name of the object.
        name: String,
    },
    /// A certificate could not be created.
    #[error("cannot create a certificate: {0}")]
    Certificate(#[from] rcgen::Error),
    /// An object could not be serialized.
    #[error(transparent)]
    Json(#[from] serde_json::Error),
}

/// The message of the API server, without the rest of its response.
pub(super) fn api_message(error: &kube::Error) -> String {
    match error {
        kube::Error::Api(status) if !status.message.is_empty() => status.message.clone(),
        other => other.to_string(),
    }
}

/// A namespaced object that the operator writes.
pub(super) trait ManagedObject:
    Resource<DynamicType = (), Scope = NamespaceResourceScope>
    + Clone
    + Debug
    + Serialize
    + DeserializeOwned
    + Send
    + Sync
{
}

impl<K> ManagedObject for K where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + Debug
        + Serialize
        + DeserializeOwned
        + Send
        + Sync
{
}

/// Writes the objects of one owner in its namespace.
pub(super) struct Writer {
    pub(super) client: Client,
    pub(super) field_manager: &'static str,
    pub(super) namespace: String,
    pub(super) owner: OwnerReference,
    /// Whether [`Self::apply`] only compares.
    pub(super) is_dry_run: bool,
}

impl Writer {
    /// Applies `desired`, which must have a name, unless the live object matches it. `cache` holds the objects with the
    /// labels of the operator. Returns whether the object differed.
    pub(super) async fn apply<K: ManagedObject + 'static>(
        &self,
        cache: &Store<K>,
        mut desired: K,
    ) -> Result<bool, ApplyError> {
        let name = desired.name_any();
        desired.meta_mut().namespace = Some(self.namespace.clone());
        desired.meta_mut().owner_references = Some(vec![self.owner.clone()]);
        let hash = format!("{:016x}", xxh3_64(serde_json::to_string(&desired)?.as_bytes()));
        desired.annotations_mut().insert(APPLIED.to_owned(), hash.clone());
        let live = cache.get(&ObjectRef::new(&name).within(&self.namespace));
        let api: Api<K> = Api::namespaced(self.client.clone(), &self.namespace);
        let failed =
            |source| ApplyError::WriteFailed { kind: K::kind(&()).into_owned(), name: name.clone(), source };
        let live = match live {
            Some(live) => Some(live),
            // It might exist without the labels that the cache selects.
            None => api.get_opt(&name).await.map_err(failed)?.map(Arc::new),
        };
        if let Some(live) = live {
            if !self.is_owned(&*live) {
                return Err(ApplyError::NotOwned { kind: K::kind(&()).into_owned(), name });
            }
            if live.annotations().get(APPLIED) == Some(&hash)
                && contains(&serde_json::to_value(&*live)?, &serde_json::to_value(&desired)?)
            {
                return Ok(false);
            }
        }
        if self.is_dry_run {
            return Ok(true);
        }
        let parameters = PatchParams::apply(self.field_manager).force();
        api.patch(&name, &parameters, &Patch::Apply(&desired)).await.map_err(failed)?;
        tracing::debug!(kind = %K::kind(&()), namespace = self.namespace, name, "applied");
        Ok(true)
    }

    pub(super) fn is_owned<K: Resource>(&self, object: &K) -> bool {
        object.meta().owner_references.iter().flatten().any(|owner| owner.uid == self.owner.uid)
    }
}
