//! Snapshots of the objects that an operator has written, without values that differ between runs.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, Secret, Service, ServiceAccount};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::{Api, Client, ResourceExt as _};
use serde_json::{Value, json};
use synod_api::v1alpha1::{PartitionGroup, Primitive};

/// The objects of a namespace, by kind and name.
pub(super) type Snapshot = BTreeMap<String, Value>;

/// The resource kinds that the operator creates for a group.
pub(super) fn kinds() -> [ApiResource; 7] {
    [
        ApiResource::erase::<Secret>(&()),
        ApiResource::erase::<ServiceAccount>(&()),
        ApiResource::erase::<Service>(&()),
        ApiResource::erase::<PodDisruptionBudget>(&()),
        ApiResource::erase::<NetworkPolicy>(&()),
        ApiResource::erase::<ConfigMap>(&()),
        ApiResource::erase::<StatefulSet>(&()),
    ]
}

/// Lists the objects of a kind in a namespace.
pub(super) async fn list(client: &Client, namespace: &str, kind: &ApiResource) -> Vec<DynamicObject> {
    let api: Api<DynamicObject> = Api::namespaced_with(client.clone(), namespace, kind);
    api.list(&ListParams::default()).await.unwrap().items
}

/// Takes a snapshot of the group, its primitives and the objects of the operator.
pub(super) async fn take(client: &Client, namespace: &str) -> Snapshot {
    let mut snapshot = Snapshot::new();
    let custom_resources = [ApiResource::erase::<PartitionGroup>(&()), ApiResource::erase::<Primitive>(&())];
    for kind in kinds().iter().chain(&custom_resources) {
        for object in list(client, namespace, kind).await {
            let name = format!("{} {}", kind.kind, object.metadata.name.clone().unwrap_or_default());
            let owner = object.owner_references().first().map_or("NONE", |owner| &owner.uid).to_owned();
            let object = normalize(&kind.kind, serde_json::to_value(object).unwrap());
            let text = object.to_string().replace(namespace, "NAMESPACE").replace(&owner, "OWNER");
            snapshot.insert(name, serde_json::from_str(&text).unwrap());
        }
    }
    snapshot
}

/// Removes values that the API server sets, that are random, or that depend on the time. `kind` is separate, because
/// objects in a list do not have one.
fn normalize(kind: &str, mut object: Value) -> Value {
    let metadata = object["metadata"].take();
    let owners = metadata["ownerReferences"].as_array().into_iter().flatten();
    let owners: Vec<_> =
        owners.map(|owner| json!([owner["kind"], owner["name"], owner["controller"]])).collect();
    let mut annotations = metadata["annotations"].clone();
    if let Some(annotations) = annotations.as_object_mut() {
        // These depend on the UID of the owner, on the time, and on the number of writes.
        annotations.retain(|name, _| {
            ![
                "synod.dev/applied",
                "synod.dev/certificates-since",
                "synod.dev/retried-at",
                "synod.dev/set-generation",
                TRIGGER,
            ]
            .contains(&name.as_str())
        });
    }
    object["metadata"] = json!({
        "labels": metadata["labels"],
        "annotations": annotations,
        "finalizers": metadata["finalizers"],
        "owners": owners,
    });
    match kind {
        "Service" => {
            for field in ["clusterIP", "clusterIPs"] {
                let value = &mut object["spec"][field];
                // Only for headless Services, the operator sets the value.
                let is_headless = value == "None" || value[0] == "None";
                *value = if is_headless { json!("None") } else { Value::Null };
            }
        }
        "Secret" => {
            let data = object["data"].as_object().map(|data| data.keys().cloned().collect::<Vec<_>>());
            object["data"] = json!(data);
        }
        "ConfigMap" => {
            let text = object["data"]["bootstrap.json"].as_str().unwrap();
            let mut configuration: Value = serde_json::from_str(text).unwrap();
            configuration["bootstrappedMs"].take();
            for member in configuration["initialMembers"].as_array_mut().unwrap() {
                member["id"].take();
            }
            object["data"] = configuration;
        }
        "PartitionGroup" | "Primitive" => object["status"] = normalize_status(object["status"].take()),
        _ => drop(object["status"].take()),
    }
    object
}

fn normalize_status(mut status: Value) -> Value {
    status["caPem"].take();
    for time in ["progressedAt", "blockedSince"] {
        status["progress"][time] = json!(status["progress"][time].is_string());
    }
    for condition in status["conditions"].as_array_mut().into_iter().flatten() {
        condition["lastTransitionTime"].take();
    }
    for partition in status["partitions"].as_array_mut().into_iter().flatten().filter(|it| it.is_object()) {
        partition["bootstrappedAt"] = json!(partition["bootstrappedAt"].is_string());
        // The leader and the term depend on elections.
        partition["leader"] = json!(partition["leader"].is_string());
        partition["term"].take();
        for member in partition["members"].as_array_mut().into_iter().flatten() {
            for field in ["id", "role", "endpoint"] {
                member[field].take();
            }
        }
    }
    status
}

/// Annotation that a test changes to trigger a reconciliation.
pub(super) const TRIGGER: &str = "trigger";

/// Describes the differences between two snapshots.
pub(super) fn difference(expected: &Snapshot, found: &Snapshot) -> String {
    let names = expected.keys().chain(found.keys().filter(|name| !expected.contains_key(*name)));
    let differs = names.filter(|name| expected.get(*name) != found.get(*name));
    let describe =
        |name: &String| format!("{name}: expected {:?}\nfound {:?}\n", expected.get(name), found.get(name));
    differs.map(describe).collect()
}
