//! Warning events that explain why a pod is missing, a volume claim is not bound, or a Secret is not mounted.
//!
//! Kubernetes reports these causes only in events.

use std::collections::HashMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::core::v1::Event;
use k8s_openapi::jiff::Timestamp;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::warning::Warning;
use crate::kubernetes::group::node_set::NodeSet;
use crate::kubernetes::group::{ETCD_TLS_VOLUME, Scope};
use crate::kubernetes::pod::Pod;

/// How long events are cached. A cause such as a quota lasts, and listing events is expensive for the API server.
const CACHE_TTL: Duration = Duration::from_secs(5);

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
#[derive(Clone, Debug)]
struct ObjectEvent {
    message: String,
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
        newest(&self.of_object(client, namespace, "Job", name).await, None).map(str::to_owned)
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
            let (at, is_warning) = (time(&event), event.type_.as_deref() == Some("Warning"));
            let object_event = ObjectEvent { message: event.message.unwrap_or_default(), at, is_warning };
            all.entry(event.involved_object.name.unwrap_or_default()).or_default().push(object_event);
        }
        page.continue_token = events.metadata.continue_.filter(|token| !token.is_empty());
        if page.continue_token.is_none() || count >= EVENTS_MAX {
            return all;
        }
    }
}

/// The object whose events have the cause.
#[derive(Debug, PartialEq, Eq)]
enum Subject {
    /// A StatefulSet that does not create this pod.
    Pod { set: String, pod: String },
    /// A volume claim that is not bound.
    Claim(String),
    /// A pod that might wait for the Secret of its etcd port.
    EtcdSecret(String),
}

/// Adds the warning event to each replica that waits for its pod, its volume or a Secret. If events cannot be
/// listed, the status is reported without them.
pub(crate) async fn add_warnings(client: &Client, events: &EventCache, scope: &Scope, sets: &mut [NodeSet]) {
    for set in sets {
        let Some(stateful_set) = &set.stateful_set else { continue };
        for replica in &mut set.replicas {
            let name = scope.pod(set.id, replica.ordinal);
            let subject = match (&replica.pod, replica.claim_in("Pending")) {
                (None, _) => Subject::Pod { set: stateful_set.name_any(), pod: name },
                (_, Some(claim)) => Subject::Claim(claim.name_any()),
                (Some(pod), None) if can_wait_for_etcd_secret(pod) => Subject::EtcdSecret(name),
                _ => continue,
            };
            replica.warning = newest_warning(client, events, scope, &subject).await.map(Warning::new);
        }
    }
}

fn can_wait_for_etcd_secret(pod: &Pod) -> bool {
    pod.status.as_ref().is_some_and(|status| status.phase.as_deref() == Some("Pending"))
        && pod.spec.node_name.is_some()
        && pod.spec.volumes.iter().any(|volume| volume.name == ETCD_TLS_VOLUME)
}

/// The latest event of an object, if it is a warning.
async fn newest_warning(
    client: &Client,
    events: &EventCache,
    scope: &Scope,
    subject: &Subject,
) -> Option<String> {
    let (kind, about, pod) = match subject {
        Subject::Pod { set, pod } => ("StatefulSet", set, Some(pod)),
        Subject::Claim(claim) => ("PersistentVolumeClaim", claim, None),
        Subject::EtcdSecret(pod) => ("Pod", pod, None),
    };
    let events = events.of_object(client, &scope.namespace, kind, about).await;
    newest(&events, pod.map(String::as_str)).and_then(|message| match subject {
        Subject::Pod { .. } => Some(message.to_owned()),
        Subject::Claim(claim) => Some(format!("{claim}: {message}")),
        Subject::EtcdSecret(pod) => message
            .contains(ETCD_TLS_VOLUME)
            .then(|| format!("pod {pod}: {message}: check spec.etcd.tlsSecretName")),
    })
}

/// The message of the latest event, if it is a warning. With `pod`, only events that mention this pod count.
fn newest<'a>(events: &'a [ObjectEvent], pod: Option<&str>) -> Option<&'a str> {
    let is_about =
        |event: &&ObjectEvent| pod.is_none_or(|pod| event.message.split_whitespace().any(|word| word == pod));
    let last = events.iter().filter(is_about).max_by_key(|event| (event.at, event.is_warning))?;
    last.is_warning.then_some(last.message.as_str())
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

    fn event(second: i64, is_warning: bool, message: &str) -> ObjectEvent {
        ObjectEvent {
            message: message.to_owned(),
            at: Some(Timestamp::from_second(second).unwrap()),
            is_warning,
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
            assert_eq!(newest(&events, Some("a-p0-1")), expected, "{events:?}");
        }
        assert_eq!(newest(&[failed], None), Some(quota));
    }

    #[tokio::test]
    async fn waiting_replica_does_not_hide_the_warnings_of_later_ones() {
        let (mount, quota) = ("cannot mount etcd-tls", "create Pod a-p0-2 failed: exceeded quota");
        let events = [("a-p0-0", mount), ("a-p0-1", mount), ("a-p0", quota)].map(
            |(name, message)| json!({"involvedObject": {"name": name}, "type": "Warning", "message": message}),
        );
        let pending = |name: &str, node: Option<&str>| {
            let spec = json!({"nodeName": node, "volumes": [{"name": ETCD_TLS_VOLUME}]});
            let pod = json!({"metadata": {"name": name}, "spec": spec, "status": {"phase": "Pending"}});
            Some(Arc::new(from_value(pod).unwrap()))
        };
        // The first pod is not scheduled, so its event is about an earlier pod with that name.
        let pods = (0..).zip([pending("a-p0-0", None), pending("a-p0-1", Some("m")), None]);
        let stateful_set = Arc::new(from_value(json!({"metadata": {"name": "a-p0"}})).unwrap());
        let replicas = pods.map(|(ordinal, pod)| ReplicaObjects { ordinal, pod, ..Default::default() });
        let mut sets = [NodeSet::new(SetId(0), Some(stateful_set), replicas.collect())];
        let scope = Scope { namespace: "default".into(), name: "a".into(), ..Scope::default() };
        add_warnings(&client(&events, Duration::ZERO), &EventCache::default(), &scope, &mut sets).await;
        let warnings: Vec<_> =
            sets[0].replicas.iter().map(|replica| Some(replica.warning.as_ref()?.message.as_str())).collect();
        let secret = "pod a-p0-1: cannot mount etcd-tls: check spec.etcd.tlsSecretName";
        assert_eq!(warnings, [None, Some(secret), Some(quota)]);
    }
}
