//! Server-side apply of objects that differ from the desired state.
//!
//! Invariants:
//! - An object that matches the desired state, or the [answer](super::answers) to its last write, is not written. So a settled
//!   cluster sees no writes.
//! - An object that belongs to another owner is never modified.

use std::fmt::Debug;
use std::sync::Arc;

use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::{DeleteParams, Patch, PatchParams, Preconditions};
use kube::runtime::reflector::{ObjectRef, Store};
use kube::{Api, Client, Resource, ResourceExt as _};
use serde::Serialize;
use serde::de::DeserializeOwned;
use synod_api::v1alpha1::CommonMetadata;
use xxhash_rust::xxh3::xxh3_64;

use super::answers::Answers;
use super::common_metadata;
use super::difference::contains;
use super::find::Find as _;

/// Annotation with the hash of the last applied object.
pub(crate) const APPLIED: &str = "synod.dev/applied";

/// An object could not be read, written or created.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ApplyError {
    /// As [`Self::NotOwned`], for the Service whose name the spec can choose.
    #[error(
        "Service \"{0}\" exists and does not belong to this group: set spec.service.name to another name"
    )]
    ServiceTaken(String),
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
    /// As [`Self::WriteFailed`], for a PodDisruptionBudget that the cluster denies.
    #[error("{0}; if the cluster forbids PodDisruptionBudgets, set spec.disruptionBudgets to false")]
    BudgetDenied(#[source] Box<Self>),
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
pub(crate) fn api_message(error: &kube::Error) -> String {
    match error {
        kube::Error::Api(status) if !status.message.is_empty() => status.message.clone(),
        other => other.to_string(),
    }
}

/// A namespaced object that the operator reads and patches.
pub(crate) trait NamespacedObject:
    Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned + Send + Sync
{
}

impl<K> NamespacedObject for K where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + Debug
        + DeserializeOwned
        + Send
        + Sync
{
}

/// An object that the operator writes as a whole.
pub(crate) trait ManagedObject: NamespacedObject + Serialize {}

impl<K: NamespacedObject + Serialize> ManagedObject for K {}

/// Writes the objects of one owner in its namespace.
pub(crate) struct Writer<'a> {
    pub(crate) client: Client,
    pub(crate) field_manager: &'static str,
    pub(crate) namespace: String,
    pub(crate) owner: OwnerReference,
    /// Whether [`Self::apply`] only compares.
    pub(crate) is_dry_run: bool,
    pub(crate) common: &'a CommonMetadata,
    pub(crate) answers: &'a Answers,
    /// The kind and the name of the first object that has differed.
    pub(crate) differed: Option<String>,
}

impl Writer<'_> {
    /// Applies `desired`, which must have a name, unless the live object matches it. `cache` holds the objects with the
    /// labels of the operator. If `desired` has a UID, it only changes that object, and never creates it again.
    pub(crate) async fn apply<K: ManagedObject + 'static>(
        &mut self,
        cache: &Store<K>,
        mut desired: K,
    ) -> Result<(), ApplyError> {
        let name = desired.name_any();
        let uid = desired.meta_mut().uid.take();
        desired.meta_mut().namespace = Some(self.namespace.clone());
        desired.meta_mut().owner_references = Some(vec![self.owner.clone()]);
        common_metadata::add(desired.meta_mut(), self.common);
        let hash = format!("{:016x}", xxh3_64(serde_json::to_string(&desired)?.as_bytes()));
        desired.annotations_mut().insert(APPLIED.to_owned(), hash.clone());
        let request = serde_json::to_value(&desired)?;
        let matches = |stored: &K| {
            stored.annotations().get(APPLIED) == Some(&hash) && contains(&serde_json::json!(stored), &request)
        };
        let live = cache.get(&ObjectRef::new(&name).within(&self.namespace));
        let api: Api<K> = Api::namespaced(self.client.clone(), &self.namespace);
        let failed =
            |source| ApplyError::WriteFailed { kind: K::kind(&()).into_owned(), name: name.clone(), source };
        let live = match live {
            Some(live) => Some(live),
            // It might exist without the labels that the cache selects.
            None => api.find(&name).await.map_err(failed)?.map(Arc::new),
        };
        let is_gone = uid.is_some() && uid != live.as_ref().and_then(|live| live.uid());
        if let Some(live) = live {
            if !self.is_owned(&*live) {
                return Err(ApplyError::NotOwned { kind: K::kind(&()).into_owned(), name });
            }
            if matches(&live) || self.answers.is_answer_to(&hash, &*live) {
                return Ok(());
            }
        }
        self.note_difference(&desired);
        if self.is_dry_run || is_gone {
            return Ok(());
        }
        desired.meta_mut().uid = uid;
        let parameters = PatchParams::apply(self.field_manager).force();
        let answer = match api.patch(&name, &parameters, &Patch::Apply(&desired)).await {
            // The cache still had the object.
            Err(kube::Error::Api(status)) if status.code == 409 && desired.uid().is_some() => return Ok(()),
            answer => answer.map_err(failed)?,
        };
        tracing::debug!(kind = %K::kind(&()), namespace = self.namespace, name, "applied");
        if !matches(&answer) {
            self.answers.record(&hash, &answer);
        }
        Ok(())
    }

    /// Deletes an object of the owner, if the cache has it.
    pub(crate) async fn delete<K: NamespacedObject + 'static>(
        &mut self,
        cache: &Store<K>,
        name: &str,
    ) -> Result<(), ApplyError> {
        let live = cache.get(&ObjectRef::new(name).within(&self.namespace));
        let Some(live) = live.filter(|it| self.is_owned(&**it) && it.meta().deletion_timestamp.is_none())
        else {
            return Ok(());
        };
        self.note_difference(&*live);
        if self.is_dry_run {
            return Ok(());
        }
        let preconditions = Some(Preconditions { uid: live.uid(), resource_version: None });
        let api: Api<K> = Api::namespaced(self.client.clone(), &self.namespace);
        match api.delete(name, &DeleteParams { preconditions, ..DeleteParams::default() }).await {
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
            Err(source) => Err(ApplyError::WriteFailed {
                kind: K::kind(&()).into_owned(),
                name: name.to_owned(),
                source,
            }),
            Ok(_) => Ok(()),
        }
    }

    pub(crate) fn note_difference<K: NamespacedObject>(&mut self, object: &K) {
        self.differed.get_or_insert_with(|| format!("{} {}", K::kind(&()), object.name_any()));
    }

    pub(crate) fn is_owned<K: Resource>(&self, object: &K) -> bool {
        object.meta().owner_references.iter().flatten().any(|owner| owner.uid == self.owner.uid)
    }
}
