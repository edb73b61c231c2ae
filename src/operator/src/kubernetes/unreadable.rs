//! Custom resources that this version of the operator cannot decode, for example because a newer version of the resource
//! definitions allows more.
//!
//! Such an object must not affect the others, so watches skip it and keep its last readable version, if there is one.
//! The active operator then reports the cause in the status of the object and as an event.

use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ApiResource, DynamicObject, Patch, PatchParams};
use kube::runtime::events::{Event, EventType, Recorder};
use kube::runtime::reflector::{ObjectRef, Store};
use kube::runtime::watcher;
use kube::{Api, Client, Resource, ResourceExt as _};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use synod_api::conditions::{self, reasons};
use synod_api::names;
use synod_api::v1alpha1::PartitionGroup;

use super::condition::{NewCondition, Verdict, merge};
use super::find::Find as _;
use synod_controller::message;

/// An object that cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Unreadable {
    kind: String,
    plural: String,
    namespace: String,
    name: String,
    /// Why it cannot be decoded.
    problem: String,
}

/// Decodes a watch event, and replaces an unreadable object by its last readable version in the store. Returns `None` if
/// the event is about an unreadable object without one. Calls `report` for each unreadable object.
pub(super) fn without_unreadable<K>(
    event: watcher::Event<DynamicObject>,
    store: &Store<K>,
    report: impl FnOnce(Unreadable),
) -> Option<watcher::Event<K>>
where
    K: Resource<DynamicType = ()> + Clone + DeserializeOwned + 'static,
{
    let last_version = |metadata: &kube::api::ObjectMeta| {
        let name = metadata.name.as_deref().unwrap_or_default();
        let object = ObjectRef::new(name).within(metadata.namespace.as_deref().unwrap_or_default());
        store.get(&object).map(|object| (*object).clone())
    };
    let decode = |object: &DynamicObject| -> serde_json::Result<K> {
        synod_api::v1alpha1::manifest::deserialize(serde_json::to_value(object)?)
    };
    let readable = |object: DynamicObject| {
        decode(&object).map_or_else(
            |error| {
                let unreadable = Unreadable {
                    kind: K::kind(&()).into_owned(),
                    plural: K::plural(&()).into_owned(),
                    namespace: object.metadata.namespace.clone().unwrap_or_default(),
                    name: object.metadata.name.clone().unwrap_or_default(),
                    problem: error.to_string(),
                };
                let Unreadable { kind, namespace, name, problem, .. } = &unreadable;
                tracing::warn!(
                    kind,
                    namespace,
                    name,
                    problem,
                    "cannot decode an object, using its last version"
                );
                report(unreadable);
                last_version(&object.metadata)
            },
            Some,
        )
    };
    Some(match event {
        watcher::Event::Init => watcher::Event::Init,
        watcher::Event::InitDone => watcher::Event::InitDone,
        watcher::Event::InitApply(object) => watcher::Event::InitApply(readable(object)?),
        watcher::Event::Apply(object) => watcher::Event::Apply(readable(object)?),
        watcher::Event::Delete(object) => {
            watcher::Event::Delete(decode(&object).ok().or_else(|| last_version(&object.metadata))?)
        }
    })
}

impl Unreadable {
    /// Reports the problem in the status of the object and, if that has changed, as an event.
    pub(super) async fn publish(&self, client: &Client, recorder: &Recorder) {
        match self.write_status(client).await {
            Ok(false) => {}
            // Events are best effort.
            Ok(true) => drop(recorder.publish(&self.event(), &self.reference()).await),
            Err(error) => {
                let Self { kind, namespace, name, .. } = self;
                tracing::warn!(kind, namespace, name, %error, "cannot write the status of an object that cannot be decoded");
            }
        }
    }

    /// Sets the conditions for an invalid spec, and leaves the rest of the status as it is. Returns whether it has changed.
    async fn write_status(&self, client: &Client) -> Result<bool, kube::Error> {
        let kind = ApiResource {
            group: PartitionGroup::group(&()).into_owned(),
            version: PartitionGroup::version(&()).into_owned(),
            api_version: synod_api::API_VERSION.to_owned(),
            kind: self.kind.clone(),
            plural: self.plural.clone(),
        };
        let api: Api<DynamicObject> = Api::namespaced_with(client.clone(), &self.namespace, &kind);
        let Some(object) = api.find(&self.name).await? else { return Ok(false) };
        let before = object
            .data
            .pointer("/status/conditions")
            .and_then(|found| found.as_array().cloned())
            .unwrap_or_default();
        let after = self.conditions(&before, object.metadata.generation, Timestamp::now());
        if before == after {
            return Ok(false);
        }
        let metadata = json!({"resourceVersion": object.resource_version()});
        let status = json!({"conditions": after, "observedGeneration": object.metadata.generation});
        let patch = Patch::Merge(json!({"metadata": metadata, "status": status}));
        let parameters = PatchParams::apply(names::PARTITION_GROUP_FIELD_MANAGER);
        api.patch_status(&self.name, &parameters, &patch).await.map(|_| true)
    }

    /// The conditions of the object with the problem.
    fn conditions(&self, before: &[Value], generation: Option<i64>, now: Timestamp) -> Vec<Value> {
        let (type_, is_true) = match self.kind.as_str() {
            "PartitionGroup" => (conditions::SPEC_REJECTED, true),
            _ => (conditions::READY, false),
        };
        let last: Vec<Condition> =
            before.iter().filter_map(|it| serde_json::from_value(it.clone()).ok()).collect();
        let mut new = vec![NewCondition::new(type_, is_true, reasons::INVALID_SPEC, self.message())];
        new.extend(Verdict::Stalled.conditions(reasons::INVALID_SPEC, &self.message()));
        let mut after = before.to_vec();
        for condition in merge(&last, new, generation, now) {
            match after.iter_mut().find(|it| it.get("type").is_some_and(|type_| *type_ == condition.type_)) {
                Some(known) => *known = json!(condition),
                None => after.push(json!(condition)),
            }
        }
        after
    }

    fn message(&self) -> String {
        let problem = message::truncated(&self.problem, message::BYTES_MAX / 2);
        format!(
            "this version of the operator cannot decode the object: {problem}: correct the object, or update the operator"
        )
    }

    fn event(&self) -> Event {
        Event {
            type_: EventType::Warning,
            reason: reasons::INVALID_SPEC.to_owned(),
            note: Some(self.message()),
            action: "Decode".to_owned(),
            secondary: None,
        }
    }

    fn reference(&self) -> ObjectReference {
        ObjectReference {
            api_version: Some(synod_api::API_VERSION.to_owned()),
            kind: Some(self.kind.clone()),
            namespace: Some(self.namespace.clone()),
            name: Some(self.name.clone()),
            ..ObjectReference::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unreadable(kind: &str) -> Unreadable {
        Unreadable {
            kind: kind.into(),
            plural: String::new(),
            namespace: "default".into(),
            name: "a".into(),
            problem: "unknown variant `Paxos2`".into(),
        }
    }

    #[test]
    fn conditions_keep_the_others_and_are_stable() {
        let at = |second| Timestamp::from_second(second).unwrap();
        let ready = json!({"type": "Ready", "status": "True", "extra": 1});
        let rejected = json!({"type": "SpecRejected", "status": "False", "reason": "Reconciled", "message": "",
            "lastTransitionTime": "2026-01-01T00:00:00Z"});
        let before = [rejected, ready.clone()];
        let after = unreadable("PartitionGroup").conditions(&before, Some(3), at(10));
        assert_eq!((after.len(), &after[1]), (4, &ready));
        assert_eq!((&after[3]["type"], &after[3]["status"]), (&json!("Stalled"), &json!("True")));
        assert_eq!((&after[0]["status"], &after[0]["reason"]), (&json!("True"), &json!("InvalidSpec")));
        let message = after[0]["message"].as_str().unwrap();
        assert!(message.contains("unknown variant `Paxos2`: correct the object, or update"), "{message}");
        let again = unreadable("PartitionGroup").conditions(&after, Some(3), at(20));
        assert_eq!(again, after, "an unchanged object causes no write");
        let of_primitive = unreadable("Primitive").conditions(&[], Some(1), at(10));
        assert_eq!(
            (&of_primitive[0]["type"], &of_primitive[0]["status"]),
            (&json!("Ready"), &json!("False"))
        );
    }
}
