//! Adoption of the objects of an earlier group that have no owner: after a restore of the namespace from a backup, or after
//! `kubectl delete --cascade=orphan`. The group then continues with the data that their StatefulSets use.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{FieldsV1, ManagedFieldsEntry, OwnerReference};
use kube::api::{Patch, PatchParams};
use kube::runtime::reflector::{ObjectRef, Store};
use kube::{Api, Client, Resource, ResourceExt as _};
use serde_json::{Map, Value, json};
use synod_api::v1alpha1::PartitionGroup;
use synod_api::{labels, names};
use synod_types::PartitionId;

use super::lookup::belongs_to;
use crate::kubernetes::apply::{ApplyError, ManagedObject};
use crate::kubernetes::cache::Cache;
use crate::kubernetes::find::Find as _;
use crate::kubernetes::group::{Context, Scope};

/// The UID of the earlier group whose data this group has adopted, or is about to adopt.
pub(crate) fn adopted_from(cache: &Cache, scope: &Scope, group: &PartitionGroup) -> Option<String> {
    if group.spec.storage.restore_from.is_some() {
        return None;
    }
    let of_sets = (0..group.spec.partitions).find_map(|id| {
        let name = names::partition(&scope.name, PartitionId(id));
        let set = cache.sets.get(&ObjectRef::new(&name).within(&scope.namespace))?;
        (belongs_to(&*set, &scope.uid) || is_orphan(&*set, &scope.name)).then(|| data_of(&set))?
    });
    of_sets.or_else(|| group.status.as_ref()?.adopted_from.clone()).filter(|uid| *uid != scope.uid)
}

/// The UID of the group whose data the pods of a StatefulSet use. Those of release `cd5f0c6` lack the annotation.
fn data_of(set: &StatefulSet) -> Option<String> {
    let claim = set.spec.volume_claim_templates.as_ref()?.first()?;
    claim.annotations().get(labels::DATA_OF).cloned().or_else(|| {
        let containers = &set.spec.template.spec.as_ref()?.containers;
        let mut variables = containers.iter().flat_map(|container| container.env.iter().flatten());
        let directory = variables.find(|variable| variable.name == "SYNOD_DATA_DIR")?.value.as_ref()?;
        directory.rsplit('/').next().map(str::to_owned)
    })
}

/// Whether an operator has created an object for a group of this name, and the object has no owner.
fn is_orphan(object: &impl Resource, group: &str) -> bool {
    object.owner_references().is_empty()
        && object.meta().deletion_timestamp.is_none()
        && labels::of_group(group).iter().all(|(key, value)| object.labels().get(key) == Some(value))
}

/// Makes the group the owner of its orphans. Returns whether there were any: the cache is then out of date.
pub(crate) async fn adopt(
    context: &Context,
    scope: &Scope,
    group: &PartitionGroup,
) -> Result<bool, ApplyError> {
    let Context { client, cache, .. } = context;
    let adopter = Adopter { client, scope, owner: crate::kubernetes::group::owner(group) };
    let name = &scope.name;
    let mut found = adopter.adopt(&cache.accounts, scope.account()).await?;
    found |= adopter.adopt(&cache.services, scope.service()).await?;
    found |= adopter.adopt(&cache.secrets, &names::ca_secret(name)).await?;
    found |= adopter.adopt(&cache.secrets, &names::admin_secret(name)).await?;
    found |= adopter.adopt(&cache.secrets, &names::etcd_client_secret(name)).await?;
    for id in (0..group.spec.partitions).map(PartitionId) {
        let partition = names::partition(name, id);
        found |= adopter.adopt(&cache.secrets, &names::tls_secret(name, id)).await?;
        found |= adopter.adopt(&cache.services, &names::headless_service(name, id)).await?;
        found |= adopter.adopt(&cache.services, &partition).await?;
        found |= adopter.adopt(&cache.budgets, &partition).await?;
        found |= adopter.adopt(&cache.policies, &partition).await?;
        found |= adopter.adopt(&cache.configurations, &partition).await?;
        found |= adopter.adopt(&cache.sets, &partition).await?;
    }
    Ok(found)
}

struct Adopter<'a> {
    client: &'a Client,
    scope: &'a Scope,
    owner: OwnerReference,
}

impl Adopter<'_> {
    async fn adopt<K: ManagedObject + 'static>(
        &self,
        cache: &Store<K>,
        name: &str,
    ) -> Result<bool, ApplyError> {
        let Scope { namespace, name: group, uid, .. } = self.scope;
        if !cache.get(&ObjectRef::new(name).within(namespace)).is_some_and(|it| is_orphan(&*it, group)) {
            return Ok(false);
        }
        let failed = |source| ApplyError::WriteFailed {
            kind: K::kind(&()).into_owned(),
            name: name.to_owned(),
            source,
        };
        // While Kubernetes orphans the objects of a deleted group, the cache might still have that group.
        let groups: Api<PartitionGroup> = Api::namespaced(self.client.clone(), namespace);
        let current = groups.find_metadata(group).await.map_err(failed)?;
        if !current
            .is_some_and(|it| it.uid().as_ref() == Some(uid) && it.metadata.deletion_timestamp.is_none())
        {
            return Ok(true);
        }
        let api: Api<K> = Api::namespaced(self.client.clone(), namespace);
        let Some(object) = api.find(name).await.map_err(failed)?.filter(|it| is_orphan(it, group)) else {
            return Ok(true);
        };
        tracing::info!(group = self.scope.label(), kind = %K::kind(&()), name, "adopting an object without an owner");
        let patch = json!({"metadata": {
            "ownerReferences": [self.owner],
            "managedFields": with_own_spec(object.managed_fields().to_vec()),
            "resourceVersion": object.resource_version(),
        }});
        let parameters = PatchParams::apply(names::PARTITION_GROUP_FIELD_MANAGER);
        match api.patch(name, &parameters, &Patch::Merge(patch)).await {
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(true),
            patched => patched.map(|_| true).map_err(failed),
        }
    }
}

/// Transfers the spec from the program that has restored an object to the operator. Otherwise, the operator could never
/// remove one of its fields.
fn with_own_spec(mut entries: Vec<ManagedFieldsEntry>) -> Vec<ManagedFieldsEntry> {
    const SPEC: &str = "f:spec";
    let manager = Some(names::PARTITION_GROUP_FIELD_MANAGER.to_owned());
    if entries.iter().any(|entry| entry.manager == manager) {
        return entries;
    }
    let of_restore = entries.iter_mut().filter(|entry| entry.subresource.is_none()).find_map(|entry| {
        let spec = entry.fields_v1.as_mut()?.0.as_object_mut()?.remove(SPEC)?;
        Some(ManagedFieldsEntry {
            manager: manager.clone(),
            operation: Some("Apply".to_owned()),
            fields_v1: Some(FieldsV1(Value::Object(Map::from_iter([(SPEC.to_owned(), spec)])))),
            ..entry.clone()
        })
    });
    entries.extend(of_restore);
    entries
}
