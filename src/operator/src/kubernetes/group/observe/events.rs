//! Warning events that explain why a pod is missing or does not start, or why its volume claim is not bound.
//!
//! Kubernetes reports these causes only in events.

use std::collections::HashMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::core::v1::Event;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::api::{ListParams, ObjectMeta};
use kube::{Api, Client, ResourceExt as _};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::warning::Warning;
use crate::kubernetes::group::Scope;
use crate::kubernetes::group::node_set::NodeSet;
use crate::kubernetes::pod::Pod;

/// How long events are cached. A cause such as a quota lasts, and listing events is expensive for the API server.
const CACHE_TTL: Duration = Duration::from_secs(5);

/// Kubernetes repeats a warning whose cause lasts at least every 5 minutes, and keeps the others for an hour.
const OUTDATED_AFTER: SignedDuration = SignedDuration::from_mins(10);

/// Most pods start within this time, some of them after a warning.
const START: SignedDuration = SignedDuration::from_secs(10);

/// The reasons of events that say nothing about an earlier warning: they only announce the next attempt.
const ATTEMPTS: [&str; 2] = ["Provisioning", "ExternalProvisioning"];

/// Page size, and maximum number of events that are read per namespace and kind.
const PAGE: u32 = 500;
const EVENTS_MAX: usize = 20_000;

/// Cache of recent events.
///
/// To list the events of one object, the API server scans the whole namespace. So the cache lists the events of all
/// objects of a kind at once, and 1,000 waiting groups cause no more requests than one.
#[derive(Debug, Default)]
pub(crate) struct EventCache(Mutex<HashMap<(String, &'static str), Arc<CachedEvents>>>);

/// The events of a kind in a namespace, by object name. The lock is held during a request, so concurrent readers share
/// its result.
type CachedEvents = tokio::sync::Mutex<Option<(Instant, HashMap<String, Vec<ObjectEvent>>)>>;

/// An event about an object.
#[derive(Clone, Debug, Default)]
struct ObjectEvent {
    /// The UID of the object. An earlier one can have had its name.
    uid: Option<String>,
    reason: String,
    message: String,
    first_at: Option<Timestamp>,
    at: Option<Timestamp>,
    is_warning: bool,
}

impl EventCache {
    fn entry(&self, namespace: &str, kind: &'static str) -> Arc<CachedEvents> {
        let mut all = self.0.lock();
        let is_fresh = |events: &Arc<CachedEvents>| {
            events
                .try_lock()
                .is_ok_and(|events| events.as_ref().is_some_and(|(at, _)| at.elapsed() < CACHE_TTL))
        };
        all.retain(|_, events| Arc::strong_count(events) > 1 || is_fresh(events));
        all.entry((namespace.to_owned(), kind)).or_default().clone()
    }

    /// The message of the latest event of a Job, if it is a warning.
    pub(crate) async fn warning_of_job(
        &self,
        client: &Client,
        namespace: &str,
        name: &str,
    ) -> Option<String> {
        Some(newest(self.of_object(client, namespace, "Job", name).await.into_iter())?.message)
    }

    /// Returns the events of an object.
    async fn of_object(
        &self,
        client: &Client,
        namespace: &str,
        kind: &'static str,
        name: &str,
    ) -> Vec<ObjectEvent> {
        let entry = self.entry(namespace, kind);
        let mut entry = entry.lock().await;
        let events = match entry.take().filter(|(at, _)| at.elapsed() < CACHE_TTL) {
            Some(cached) => entry.insert(cached),
            None => {
                let listed = list(client, namespace, kind).await;
                entry.insert((Instant::now(), listed))
            }
        };
        events.1.get(name).cloned().unwrap_or_default()
    }
}

/// Lists the events of all objects of a kind.
async fn list(client: &Client, namespace: &str, kind: &str) -> HashMap<String, Vec<ObjectEvent>> {
    let api: Api<Event> = Api::namespaced(client.clone(), namespace);
    let mut all: HashMap<String, Vec<ObjectEvent>> = HashMap::new();
    let mut page = ListParams::default().fields(&format!("involvedObject.kind={kind}")).limit(PAGE);
    let mut count = 0;
    loop {
        let events = match api.list(&page).await {
            Ok(events) => events,
            Err(error) => {
                tracing::debug!(namespace, %error, "cannot list events");
                return all;
            }
        };
        count += events.items.len();
        for event in events.items {
            let object_event = ObjectEvent {
                first_at: event
                    .first_timestamp
                    .as_ref()
                    .map(|it| it.0)
                    .or(event.event_time.as_ref().map(|it| it.0)),
                at: time(&event),
                is_warning: event.type_.as_deref() == Some("Warning"),
                uid: event.involved_object.uid,
                reason: event.reason.unwrap_or_default(),
                message: event.message.unwrap_or_default(),
            };
            all.entry(event.involved_object.name.unwrap_or_default()).or_default().push(object_event);
        }
        page.continue_token = events.metadata.continue_.filter(|token| !token.is_empty());
        if page.continue_token.is_none() || count >= EVENTS_MAX {
            return all;
        }
    }
}

/// Adds the current warning to each replica whose pod is missing or does not start. If events cannot be listed, the status is
/// reported without them.
pub(crate) async fn add_warnings(
    client: &Client,
    cache: &EventCache,
    scope: &Scope,
    sets: &mut [NodeSet],
    now: Timestamp,
) {
    let current = async |kind, object: &ObjectMeta| {
        let mut events =
            cache.of_object(client, &scope.namespace, kind, object.name.as_deref().unwrap_or_default()).await;
        events.retain(|event| is_current(event, object, now));
        events.into_iter()
    };
    for set in sets {
        let Some(stateful_set) = &set.stateful_set else { continue };
        for replica in &mut set.replicas {
            let name = scope.pod(set.id, replica.ordinal);
            replica.warning = match (replica.pod.as_deref(), replica.claim_in("Pending")) {
                (None, _) => {
                    let events = current("StatefulSet", &stateful_set.metadata).await;
                    newest_about(events, &name).map(|event| Warning::new(event.message))
                }
                (_, Some(claim)) => newest(current("PersistentVolumeClaim", &claim.metadata).await)
                    .map(|event| Warning::new(format!("{}: {}", claim.name_any(), event.message))),
                (Some(pod), None) if waits_for_kubelet(pod, now) => {
                    let events = current("Pod", &pod.metadata).await;
                    let volume =
                        replica.claim.as_ref().and_then(|it| it.spec.as_ref()?.volume_name.as_deref());
                    newest(events.filter(|event| event.reason != "FailedScheduling")).map(|event| {
                        let message = format!("pod {name}: {}", event.message);
                        let period = event.first_at.zip(event.at).map(|(first, last)| first..=last);
                        Warning { period, ..Warning::of_kubelet(&event.reason, message, volume) }
                    })
                }
                _ => None,
            };
        }
    }
}

/// Whether a pod has a Kubernetes node but no containers, and its status has no cause.
fn waits_for_kubelet(pod: &Pod, now: Timestamp) -> bool {
    let Some(status) = &pod.status else { return false };
    let containers =
        [&status.init_container_statuses, &status.container_statuses].into_iter().flatten().flatten();
    let reasons =
        Vec::from_iter(containers.filter_map(|it| it.state.as_ref()?.waiting.as_ref()?.reason.as_deref()));
    // A pod that has run keeps its phase when its node returns without the containers.
    let is_created = (status.phase.as_deref() == Some("Pending") || reasons.contains(&"ContainerCreating"))
        && reasons.iter().all(|reason| ["ContainerCreating", "PodInitializing"].contains(reason));
    is_created
        && pod.spec.node_name.is_some()
        && pod.metadata.deletion_timestamp.is_none()
        && pod.creation_timestamp().is_none_or(|created| now.duration_since(created.0) >= START)
}

fn is_current(event: &ObjectEvent, object: &ObjectMeta, now: Timestamp) -> bool {
    (event.uid.is_none() || event.uid == object.uid)
        && event.at.is_none_or(|at| now.duration_since(at) < OUTDATED_AFTER)
}

/// The latest event, if it is a warning.
fn newest(events: impl Iterator<Item = ObjectEvent>) -> Option<ObjectEvent> {
    let results = events.filter(|event| !ATTEMPTS.contains(&event.reason.as_str()));
    results.max_by_key(|event| (event.at, event.is_warning)).filter(|event| event.is_warning)
}

/// As [`newest`], among the events of a StatefulSet that mention a pod.
fn newest_about(events: impl Iterator<Item = ObjectEvent>, pod: &str) -> Option<ObjectEvent> {
    newest(events.filter(|event| event.message.split_whitespace().any(|word| word == pod)))
}

fn time(event: &Event) -> Option<Timestamp> {
    let of_series = event.series.as_ref().and_then(|series| series.last_observed_time.as_ref());
    let exact = of_series.or(event.event_time.as_ref()).map(|time| time.0);
    event.last_timestamp.as_ref().map(|time| time.0).max(exact)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;
    use crate::kubernetes::group::node_set::{ReplicaObjects, SetId};
    use crate::kubernetes::group::observe::warning::Cause;

    fn event(second: i64, is_warning: bool, message: &str) -> ObjectEvent {
        ObjectEvent {
            message: message.to_owned(),
            at: Some(Timestamp::from_second(second).unwrap()),
            is_warning,
            ..ObjectEvent::default()
        }
    }

    /// A client of a server that answers each request with `events` after `latency`.
    fn client(events: &[Value], latency: Duration) -> Client {
        let list = json!({"metadata": {}, "items": events}).to_string().into_bytes();
        let server = tower::service_fn(move |_| {
            let body = kube::client::Body::from(list.clone());
            async move {
                tokio::time::sleep(latency).await;
                Ok::<_, std::convert::Infallible>(axum::http::Response::new(body))
            }
        });
        Client::new(server, "default")
    }

    #[tokio::test(start_paused = true)]
    async fn slow_list_is_not_repeated_for_each_object() {
        let (latency, began) = (2 * CACHE_TTL, Instant::now());
        let (client, cache) = (client(&[], latency), EventCache::default());
        for pod in ["a-p0-0", "a-p0-1", "a-p0-2"] {
            cache.of_object(&client, "default", "Pod", pod).await;
        }
        assert_eq!(began.elapsed(), latency);
    }

    #[test]
    fn newest_returns_the_latest_warning_about_the_pod() {
        let quota = "create Pod a-p0-1 in StatefulSet a-p0 failed error: exceeded quota: few";
        let created = "create Pod a-p0-1 in StatefulSet a-p0 successful";
        let other = "create Pod a-p0-10 in StatefulSet a-p0 successful";
        let failed = event(5, true, quota);
        for (events, expected) in [
            (vec![], None),
            (vec![failed.clone(), event(9, false, other)], Some(quota)),
            (vec![event(9, false, created), failed.clone()], None),
            (vec![failed.clone(), event(5, false, created)], Some(quota)),
            (vec![event(9, true, other)], None),
        ] {
            let found = newest_about(events.iter().cloned(), "a-p0-1").map(|event| event.message);
            assert_eq!(found.as_deref(), expected, "{events:?}");
        }
        assert_eq!(newest([failed].into_iter()).unwrap().message, quota);
    }

    #[tokio::test]
    async fn waiting_replica_does_not_hide_the_warnings_of_later_ones() {
        let (mount, quota) = ("cannot mount etcd-tls", "create Pod a-p0-2 failed: exceeded quota");
        let events = [("a-p0-0", mount), ("a-p0-1", mount), ("a-p0", quota)].map(
            |(name, message)| json!({"involvedObject": {"name": name}, "type": "Warning", "reason": "FailedMount", "message": message}),
        );
        let pending = |name: &str, node: Option<&str>| {
            let spec = json!({"nodeName": node});
            let pod = json!({"metadata": {"name": name}, "spec": spec, "status": {"phase": "Pending"}});
            Some(Arc::new(from_value(pod).unwrap()))
        };
        // The first pod is not scheduled, so its event is about an earlier pod with that name.
        let pods = (0..).zip([pending("a-p0-0", None), pending("a-p0-1", Some("m")), None]);
        let stateful_set = Arc::new(from_value(json!({"metadata": {"name": "a-p0"}})).unwrap());
        let replicas = pods.map(|(ordinal, pod)| ReplicaObjects { ordinal, pod, ..Default::default() });
        let mut sets = [NodeSet::new(SetId(0), Some(stateful_set), replicas.collect())];
        let scope = Scope { namespace: "default".into(), name: "a".into(), ..Scope::default() };
        add_warnings(
            &client(&events, Duration::ZERO),
            &EventCache::default(),
            &scope,
            &mut sets,
            Timestamp::UNIX_EPOCH,
        )
        .await;
        let warnings: Vec<_> =
            sets[0].replicas.iter().map(|replica| Some(replica.warning.as_ref()?.message.as_str())).collect();
        let secret = "pod a-p0-1: cannot mount etcd-tls";
        assert_eq!(warnings, [None, Some(secret), Some(quota)]);
        assert_eq!(sets[0].replicas[1].warning.as_ref().unwrap().cause, Cause::EtcdSecret);
    }

    #[test]
    fn bug_warning_is_outdated_after_ten_minutes_or_with_its_object() {
        let object = ObjectMeta { uid: Some("new".into()), ..ObjectMeta::default() };
        for (uid, age, expected) in [("new", 599, true), ("new", 600, false), ("old", 1, false)] {
            let event = ObjectEvent { uid: Some(uid.into()), ..event(0, true, "exceeded quota") };
            assert_eq!(
                is_current(&event, &object, Timestamp::from_second(age).unwrap()),
                expected,
                "{uid} {age}"
            );
        }
    }
}
