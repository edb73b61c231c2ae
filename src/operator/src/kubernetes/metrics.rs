//! Prometheus metrics of the operator. Their names begin with `synod_operator_`.
//!
//! Every operator serves them. A standby operator does not reconcile, and writes nothing except the lease.

use std::collections::HashMap;
use std::time::Duration;

use axum::http::Method;
use kube::runtime::reflector::Store;
use parking_lot::Mutex;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};
use synod_api::conditions;
use synod_api::v1alpha1::PartitionGroup;
use tokio::time::Instant;

use super::group_metrics::GroupMetrics;
use super::watch::{Freshness, Subject};

/// Content type of [`Metrics::page`].
pub(super) const CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// Conditions by severity, the most severe first. A group counts for the first one that is true.
const STATES: [&str; 7] = [
    conditions::QUORUM_LOST,
    conditions::SPEC_REJECTED,
    conditions::DEGRADED,
    conditions::PROGRESSING,
    conditions::PAUSED,
    conditions::HIBERNATED,
    conditions::READY,
];

/// State of a group without conditions.
const UNKNOWN: &str = "Unknown";

type Label = [(&'static str, &'static str); 1];

/// Label with the kind of the reconciled objects.
type Kind = [(&'static str, String); 1];

/// Labels with the verb and the resource of a write request.
type Write = [(&'static str, String); 2];

/// Labels with the namespace and the resource of a watch.
type Watch = [(&'static str, String); 2];

/// The metrics of one operator.
pub(super) struct Metrics {
    registry: Mutex<Registry>,
    leader: Gauge,
    groups: Family<Label, Gauge>,
    of_each_group: GroupMetrics,
    writes: Family<Write, Counter>,
    reconcile_seconds: Family<Kind, Histogram>,
    queue_seconds: Family<Kind, Histogram>,
    errors: Family<Kind, Counter>,
    waiting: Family<Kind, Gauge>,
    stale: Family<Watch, Gauge>,
}

/// A histogram with buckets from 1 ms to 32.8 s.
fn duration_histogram() -> Histogram {
    Histogram::new(exponential_buckets(0.001, 2.0, 16))
}

impl Metrics {
    pub(super) fn new() -> Self {
        let metrics = Self {
            registry: Mutex::new(Registry::with_prefix("synod_operator")),
            leader: Gauge::default(),
            groups: Family::default(),
            of_each_group: GroupMetrics::default(),
            writes: Family::default(),
            reconcile_seconds: Family::new_with_constructor(duration_histogram),
            queue_seconds: Family::new_with_constructor(duration_histogram),
            errors: Family::default(),
            waiting: Family::default(),
            stale: Family::default(),
        };
        metrics.register();
        metrics
    }

    fn register(&self) {
        let mut registry = self.registry.lock();
        let build: Family<Label, Gauge> = Family::default();
        build.get_or_create(&[("version", env!("CARGO_PKG_VERSION"))]).set(1);
        registry.register("build", "Version of this operator", build);
        let help = "1 if this operator holds the lease and is active, otherwise 0";
        registry.register("leader", help, self.leader.clone());
        let help = "Groups by their most severe condition";
        registry.register("groups", help, self.groups.clone());
        self.of_each_group.register(&mut registry);
        let help = "Write requests to the API server by verb and resource";
        registry.register("api_writes", help, self.writes.clone());
        let help = "Duration of a reconciliation";
        registry.register_with_unit("reconcile", help, Unit::Seconds, self.reconcile_seconds.clone());
        let help = "Time from the change of an object to the start of its reconciliation";
        registry.register_with_unit("queue", help, Unit::Seconds, self.queue_seconds.clone());
        let help = "Failed reconciliations, which are retried";
        registry.register("reconcile_errors", help, self.errors.clone());
        let help = "Changed objects that wait for their reconciliation";
        registry.register("queue_objects", help, self.waiting.clone());
        let help = "1 if the operator might miss changes of a resource, and so destroys nothing there; the namespace is empty for all";
        registry.register("watch_stale", help, self.stale.clone());
    }

    /// Records whether this operator is active.
    pub(super) fn set_leader(&self, is_leader: bool) {
        self.leader.set(is_leader.into());
        // The queues of an earlier term are gone.
        self.waiting.clear();
    }

    /// Counts a request to the API server if it is a write.
    pub(super) fn request(&self, method: &Method, path: &str) {
        if let Some((verb, resource)) = verb(method).zip(resource(path)) {
            let write = [("verb", verb.to_owned()), ("resource", resource)];
            self.writes.get_or_create(&write).inc();
        }
    }

    /// Metrics for the reconciliation of one kind.
    pub(super) fn controller(&self, kind: &str) -> ControllerMetrics {
        let label = [("controller", kind.to_owned())];
        ControllerMetrics {
            changed: Mutex::default(),
            waiting: self.waiting.get_or_create(&label).clone(),
            queue_seconds: self.queue_seconds.get_or_create(&label).clone(),
            reconcile_seconds: self.reconcile_seconds.get_or_create(&label).clone(),
            errors: self.errors.get_or_create(&label).clone(),
        }
    }

    /// The metrics in the text format for Prometheus.
    pub(super) fn page(&self, groups: &Store<PartitionGroup>, freshness: &Freshness) -> String {
        freshness.all().into_iter().for_each(|(subject, is_stale)| self.set_watch(subject, is_stale));
        let groups = groups.state();
        for state in STATES.into_iter().chain([UNKNOWN]) {
            let count = groups.iter().filter(|group| state_of(group) == state).count();
            self.groups.get_or_create(&[("state", state)]).set(i64::try_from(count).unwrap_or(i64::MAX));
        }
        // Without an active operator, the status of a group is out of date.
        self.of_each_group.set(if self.leader.get() == 1 { &groups } else { &[] });
        self.encode()
    }

    fn set_watch(&self, Subject { namespace, resource }: Subject, is_stale: bool) {
        // Prometheus gives the label `namespace` to the pod of the operator.
        let labels = [("watched_namespace", namespace.unwrap_or_default()), ("resource", resource)];
        self.stale.get_or_create(&labels).set(is_stale.into());
    }

    fn encode(&self) -> String {
        let registry = self.registry.lock();
        let mut page = String::new();
        match encode(&mut page, &registry) {
            Ok(()) => page,
            Err(_) => String::new(),
        }
    }
}

/// A page of `/metrics` with at least one series of every metric of an operator. Only the names, types and labels have a
/// meaning.
pub fn sample_metrics() -> String {
    let metrics = Metrics::new();
    metrics.request(&Method::POST, "/api/v1/namespaces/default/pods");
    metrics.controller("PartitionGroup");
    metrics.page(&kube::runtime::reflector::store().0, &Freshness::default());
    metrics.set_watch(Subject { namespace: None, resource: "pods".to_owned() }, false);
    metrics.of_each_group.add_condition("group", "Ready", "True", "Reconciled");
    metrics.of_each_group.add_partition("group", 0, true);
    metrics.of_each_group.add_move("group", 0, false);
    metrics.encode()
}

fn state_of(group: &PartitionGroup) -> &'static str {
    let known = group.status.as_ref().map_or(&[][..], |status| &status.conditions);
    let is_true =
        |state: &&str| known.iter().any(|condition| condition.type_ == *state && condition.status == "True");
    STATES.into_iter().find(is_true).unwrap_or(UNKNOWN)
}

/// The RBAC verb of a write request. `None` for a read.
fn verb(method: &Method) -> Option<&'static str> {
    match *method {
        Method::POST => Some("create"),
        Method::PUT => Some("update"),
        Method::PATCH => Some("patch"),
        Method::DELETE => Some("delete"),
        _ => None,
    }
}

/// The RBAC resource of a request, for example `statefulsets` or `partitiongroups/status`.
fn resource(path: &str) -> Option<String> {
    let mut parts = path.split('/').filter(|part| !part.is_empty());
    match parts.next()? {
        "api" => parts.next().map(drop)?,
        "apis" => parts.next().zip(parts.next()).map(drop)?,
        _ => return None,
    }
    let parts: Vec<_> = parts.collect();
    match parts.as_slice() {
        ["namespaces", _, resource] | ["namespaces", _, resource, _] => Some((*resource).to_owned()),
        ["namespaces", _, resource, _, part] => Some(format!("{resource}/{part}")),
        [resource] | [resource, _] => Some((*resource).to_owned()),
        _ => None,
    }
}

/// The namespace and name of an object.
pub(super) type ObjectKey = (Option<String>, String);

/// Metrics for the reconciliation of one kind.
pub(super) struct ControllerMetrics {
    /// The waiting objects, and since when they wait.
    changed: Mutex<HashMap<ObjectKey, Instant>>,
    waiting: Gauge,
    queue_seconds: Histogram,
    reconcile_seconds: Histogram,
    errors: Counter,
}

impl ControllerMetrics {
    /// Records that an object was added to the queue.
    pub(super) fn queued(&self, object: ObjectKey) {
        let mut changed = self.changed.lock();
        changed.entry(object).or_insert_with(Instant::now);
        self.waiting.set(i64::try_from(changed.len()).unwrap_or(i64::MAX));
    }

    /// Removes an object from the queue. Returns how long it has waited, if it was there.
    fn remove(&self, object: &ObjectKey) -> Option<Duration> {
        let mut changed = self.changed.lock();
        let since = changed.remove(object)?;
        self.waiting.set(i64::try_from(changed.len()).unwrap_or(i64::MAX));
        Some(since.elapsed())
    }

    /// Records that an object in the queue was deleted.
    pub(super) fn deleted(&self, object: &ObjectKey) {
        let _ = self.remove(object);
    }

    /// Runs the reconciliation of an object and records its duration and result.
    pub(super) async fn measure<T, E>(
        &self,
        object: ObjectKey,
        reconcile: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        if let Some(waited) = self.remove(&object) {
            self.queue_seconds.observe(waited.as_secs_f64());
        }
        let started = Instant::now();
        let outcome = reconcile.await;
        self.reconcile_seconds.observe(started.elapsed().as_secs_f64());
        if outcome.is_err() {
            self.errors.inc();
        }
        outcome
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use kube::runtime::reflector::store;
    use kube::runtime::watcher::Event;
    use serde_json::{Value, json};

    use super::*;

    fn page(metrics: &Metrics, groups: &[Value]) -> String {
        let (reader, mut writer) = store();
        writer.apply_watcher_event(&Event::Init);
        for group in groups {
            writer.apply_watcher_event(&Event::InitApply(serde_json::from_value(group.clone()).unwrap()));
        }
        writer.apply_watcher_event(&Event::InitDone);
        metrics.page(&reader, &Freshness::default())
    }

    fn group(name: &str, conditions: &[(&str, &str)]) -> Value {
        let condition = |(kind, status): &(&str, &str)| {
            json!({
                "type": kind, "status": status, "reason": "Any", "message": "",
                "lastTransitionTime": "2026-01-01T00:00:00Z",
            })
        };
        json!({
            "apiVersion": "synod.dev/v1alpha1",
            "kind": "PartitionGroup",
            "metadata": {"name": name, "namespace": "default"},
            "spec": {"partitions": 1},
            "status": {"conditions": conditions.iter().map(condition).collect::<Vec<_>>()},
        })
    }

    fn assert_line(page: &str, line: &str) {
        assert!(page.lines().any(|found| found == line), "no {line} in:\n{page}");
    }

    #[test]
    fn page_counts_each_group_once_by_its_most_severe_condition() {
        let groups = [
            group("a", &[("Ready", "True"), ("Progressing", "False")]),
            group("b", &[("Ready", "True"), ("Progressing", "True")]),
            group("c", &[("Ready", "False"), ("Progressing", "True"), ("QuorumLost", "True")]),
            group("d", &[]),
        ];
        let page = page(&Metrics::new(), &groups);
        for (state, count) in
            [("Ready", 1), ("Progressing", 1), ("QuorumLost", 1), ("Unknown", 1), ("Degraded", 0)]
        {
            assert_line(&page, &format!("synod_operator_groups{{state=\"{state}\"}} {count}"));
        }
    }

    #[test]
    fn active_operator_shows_the_current_conditions_and_leaders_of_each_group() {
        let (metrics, mut lost) = (Metrics::new(), group("a", &[("QuorumLost", "True")]));
        let phases = ["Serving", "QuorumLost", "Bootstrapping"];
        let partitions = (0..).zip(phases).map(|(id, phase)| json!({"id": id, "phase": phase, "term": 1}));
        lost["status"]["partitions"] = partitions.collect();
        assert!(!page(&metrics, &[lost.clone()]).contains("default/a"));
        metrics.set_leader(true);
        let shown = page(&metrics, &[lost]);
        for line in [
            r#"group_condition{group="default/a",condition="QuorumLost",status="True",reason="Any"} 1"#,
            r#"partition_has_leader{group="default/a",partition="0"} 1"#,
            r#"partition_has_leader{group="default/a",partition="1"} 0"#,
        ] {
            assert_line(&shown, &format!("synod_operator_{line}"));
        }
        assert!(!shown.contains("partition=\"2\""), "{shown}");
        assert!(!page(&metrics, &[]).contains("default/a"), "a deleted group");
    }

    #[test]
    fn request_counts_writes_by_verb_and_resource_and_ignores_reads() {
        let cases = [
            (
                Method::PATCH,
                "/apis/apps/v1/namespaces/shop/statefulsets/a-p0",
                Some(("patch", "statefulsets")),
            ),
            (
                Method::PATCH,
                "/apis/synod.dev/v1alpha1/namespaces/shop/partitiongroups/a/status",
                Some(("patch", "partitiongroups/status")),
            ),
            (Method::DELETE, "/api/v1/namespaces/shop/pods/a-p0-0", Some(("delete", "pods"))),
            (Method::POST, "/apis/authentication.k8s.io/v1/tokenreviews", Some(("create", "tokenreviews"))),
            (
                Method::PUT,
                "/apis/coordination.k8s.io/v1/namespaces/synod-system/leases/synod-operator",
                Some(("update", "leases")),
            ),
            (Method::GET, "/api/v1/pods", None),
            (Method::POST, "/version", None),
        ];
        for (method, path, expected) in cases {
            let metrics = Metrics::new();
            metrics.request(&method, path);
            let page = page(&metrics, &[]);
            match expected {
                Some((verb, resource)) => {
                    let labels = format!("{{verb=\"{verb}\",resource=\"{resource}\"}}");
                    assert_line(&page, &format!("synod_operator_api_writes_total{labels} 1"));
                }
                None => assert!(!page.contains("synod_operator_api_writes_total"), "{path}"),
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn measure_records_queue_time_duration_and_errors() {
        let metrics = Metrics::new();
        let controller = metrics.controller("PartitionGroup");
        let key = |name: &str| (Some("shop".to_owned()), name.to_owned());
        for name in ["a", "b", "a"] {
            controller.queued(key(name));
        }
        assert_line(&page(&metrics, &[]), "synod_operator_queue_objects{controller=\"PartitionGroup\"} 2");
        tokio::time::advance(Duration::from_secs(2)).await;
        let reconcile = async {
            tokio::time::sleep(Duration::from_secs(3)).await;
            Err::<(), _>("no")
        };
        assert_eq!(controller.measure(key("a"), reconcile).await, Err("no"));
        controller.deleted(&key("b"));
        controller.measure(key("a"), async { Ok::<_, ()>(()) }).await.unwrap();
        let page = page(&metrics, &[]);
        for line in [
            "queue_seconds_count{controller=\"PartitionGroup\"} 1",
            "queue_seconds_sum{controller=\"PartitionGroup\"} 2.0",
            "reconcile_seconds_count{controller=\"PartitionGroup\"} 2",
            "reconcile_seconds_sum{controller=\"PartitionGroup\"} 3.0",
            "reconcile_errors_total{controller=\"PartitionGroup\"} 1",
            "queue_objects{controller=\"PartitionGroup\"} 0",
        ] {
            assert_line(&page, &format!("synod_operator_{line}"));
        }
    }

    #[test]
    fn dashboard_uses_only_metrics_that_exist() {
        let dashboard = include_str!("../../../../charts/synod/files/dashboard.json");
        let page = sample_metrics();
        let used: BTreeSet<_> = dashboard
            .split(|c: char| !c.is_ascii_alphanumeric() && c != '_')
            .filter(|word| word.starts_with("synod_operator_"))
            .collect();
        assert!(used.len() > 5, "{used:?}");
        for name in used {
            let is_metric =
                |line: &str| line.strip_prefix(name).is_some_and(|rest| rest.starts_with(['{', ' ']));
            assert!(page.lines().any(is_metric), "the dashboard uses {name}, which does not exist");
        }
    }
}
