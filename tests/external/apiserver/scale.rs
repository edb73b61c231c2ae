//! A cluster with many groups and ten times as many primitives: memory of the operator, reaction times, and absence of
//! needless writes.
//!
//! ```text
//!   create all ──► all ready ──► no writes ──► timed changes ──► kill operator, more changes ──► start another one
//! ```
//!
//! `SYNOD_SCALE_GROUPS` is the number of groups [default: 50]. `make scale` uses 1,000. The test prints the times,
//! and does not limit them.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures::{StreamExt as _, TryStreamExt as _};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::Service;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams};
use kube::runtime::watcher;
use kube::runtime::watcher::Event;
use kube::{Api, Resource, ResourceExt as _};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use synod_api::v1alpha1::{PartitionGroup, Primitive};
use synod_harness::{DEADLINE, check, eventually, eventually_blocking_within, soon};
use tokio::time::sleep;

use crate::control_plane::{ControlPlane, Operator, Process};
use crate::simulation::Simulation;

/// Limits that the operator must meet.
const MEMORY_MAX_KIB: u64 = 256 << 10;
const CONNECTIONS_MAX: usize = 1_024;

const PRIMITIVES_PER_GROUP: usize = 10;

/// Number of timed changes, and the interval between them.
const CHANGES: usize = 200;
const CHANGE_INTERVAL: Duration = Duration::from_millis(50);

/// Maximum number of concurrent requests of the test.
const CONCURRENCY: usize = 16;

fn group(number: usize) -> Value {
    json!({
        "apiVersion": synod_api::API_VERSION,
        "kind": "PartitionGroup",
        "metadata": {"name": format!("group-{number}"), "namespace": "default"},
        // The simulated members do not support TLS.
        "spec": {"partitions": 1, "replicas": 3, "security": {"tls": {"type": "PlainText"}}},
    })
}

fn primitive(group: usize, number: usize) -> Value {
    json!({
        "apiVersion": synod_api::API_VERSION,
        "kind": "Primitive",
        "metadata": {"name": format!("primitive-{group}-{number}"), "namespace": "default"},
        "spec": {"group": format!("group-{group}"), "kind": "Map"},
    })
}

/// The reported status of an object, and when the test observed it.
#[derive(Clone, Debug)]
struct Observed {
    generation: i64,
    is_ready: bool,
    at: Instant,
}

/// The reported status of all objects of a kind, from a watch.
#[derive(Clone, Default)]
struct Statuses(Arc<Mutex<HashMap<String, Observed>>>);

impl Statuses {
    /// Starts a watch that never ends.
    fn watch<K>(simulation: &Simulation) -> Self
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
        K: Clone + std::fmt::Debug + DeserializeOwned + serde::Serialize + Send + Sync + 'static,
    {
        let statuses = Self::default();
        let watched = statuses.clone();
        let api: Api<K> = Api::all(simulation.client.clone());
        simulation.runtime.spawn(async move {
            let mut events = std::pin::pin!(watcher(api, watcher::Config::default()));
            while let Some(event) = events.next().await {
                if let Ok(Event::Apply(object) | Event::InitApply(object)) = event {
                    watched.update(&object.name_any(), &serde_json::to_value(&object).unwrap()["status"]);
                }
            }
        });
        statuses
    }

    fn update(&self, name: &str, status: &Value) {
        let Some(generation) = status["observedGeneration"].as_i64() else { return };
        let conditions = status["conditions"].as_array();
        let ready = conditions.into_iter().flatten().find(|condition| condition["type"] == "Ready");
        let is_ready = ready.is_some_and(|ready| ready["status"] == "True");
        let mut statuses = self.0.lock().unwrap();
        let is_known =
            |last: &Observed| last.generation == generation && (last.is_ready == is_ready || !is_ready);
        if !statuses.get(name).is_some_and(is_known) {
            statuses.insert(name.to_owned(), Observed { generation, is_ready, at: Instant::now() });
        }
    }

    fn of(&self, name: &str) -> Option<Observed> {
        self.0.lock().unwrap().get(name).cloned()
    }

    /// Waits until an object is ready with a generation. Returns when the test observed that.
    async fn wait(&self, name: &str, generation: i64) -> Instant {
        let is_current = |it: &Observed| it.generation >= generation && it.is_ready;
        eventually(name, async || check(self.of(name).ok_or("no status")?, is_current)).await.at
    }

    fn ready(&self) -> usize {
        self.0.lock().unwrap().values().filter(|observed| observed.is_ready).count()
    }
}

struct Scale<'a> {
    plane: &'a ControlPlane,
    simulation: &'a Simulation,
    groups: Statuses,
    primitives: Statuses,
    count: usize,
}

impl Scale<'_> {
    fn api<K: Resource<DynamicType = (), Scope = NamespaceResourceScope>>(&self) -> Api<K> {
        Api::default_namespaced(self.simulation.client.clone())
    }

    /// Runs an action for each item, with limited concurrency.
    fn each<T, F: Future<Output = Result<(), kube::Error>>>(
        &self,
        items: impl IntoIterator<Item = T>,
        action: impl Fn(T) -> F,
    ) {
        let actions = futures::stream::iter(items).map(|item| Ok(action(item)));
        let done = actions.try_buffer_unordered(CONCURRENCY).try_collect::<Vec<_>>();
        self.simulation.runtime.block_on(done).unwrap();
    }

    fn create<K>(&self, objects: impl Iterator<Item = Value>)
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
        K: Clone + std::fmt::Debug + DeserializeOwned + serde::Serialize,
    {
        let api = self.api::<K>();
        self.each(objects, async |object| {
            let object: K = serde_json::from_value(object).unwrap();
            api.create(&PostParams::default(), &object).await.map(drop)
        });
    }

    /// Waits until a condition holds. Prints and returns the time since `since`.
    fn timed(&self, what: &str, since: Instant, condition: impl Fn() -> bool) -> Duration {
        eventually_blocking_within(DEADLINE + Duration::from_secs(self.count as u64), what, condition);
        let took = since.elapsed();
        println!("{what}: {:.1} s", took.as_secs_f64());
        took
    }

    fn all_are_ready(&self) -> bool {
        self.groups.ready() == self.count && self.primitives.ready() == self.count * PRIMITIVES_PER_GROUP
    }

    /// Changes one group so often in a row that periodic reconciliations alone, at least 5 seconds apart, miss the deadline.
    async fn assert_changes_trigger_reconciliations(&self) {
        let changes = async {
            for _ in 0..DEADLINE.as_secs() / 5 + 2 {
                self.groups.wait("group-0", self.toggle("group-0").await.0).await;
            }
        };
        soon("each change triggers a reconciliation", changes).await;
    }

    /// Checks that waiting groups share lists of events. For the API server, a list for one object costs as much as a
    /// list of all events.
    fn assert_few_event_lists(&self, took: Duration) {
        let (rounds, pages) = (took.as_secs() / 5 + 2, self.count as u64 * 4 / 500 + 1);
        let lists = self.plane.lists("events");
        println!("lists of events: {lists}");
        assert!(lists <= (2 * rounds * pages) as f64, "{lists} in {rounds} rounds of {pages} pages");
    }

    /// Changes groups and creates primitives at a steady rate. Returns the time until each change was visible in a
    /// status.
    fn spec_to_status(&self) -> Vec<Duration> {
        let change = async |number: usize| {
            let (name, statuses, generation, since) = if number.is_multiple_of(2) {
                let name = format!("group-{}", number % self.count);
                let (generation, since) = self.toggle(&name).await;
                (name, &self.groups, generation, since)
            } else {
                let name = format!("extra-{number}");
                (name.clone(), &self.primitives, 1, self.create_primitive(&name, number % self.count).await)
            };
            statuses.wait(&name, generation).await.saturating_duration_since(since)
        };
        let paced = futures::stream::iter(0..CHANGES).map(async |number| {
            sleep(CHANGE_INTERVAL * u32::try_from(number).unwrap()).await;
            change(number).await
        });
        self.simulation.runtime.block_on(paced.buffer_unordered(CHANGES).collect())
    }

    /// Changes the spec of a group in a way that affects only its status. Returns the new generation and the time of
    /// the request.
    async fn toggle(&self, name: &str) -> (i64, Instant) {
        let api = self.api::<PartitionGroup>();
        let before = api.get(name).await.unwrap();
        let update = format!("{:?}", before.spec.update_policy.update_type);
        let next = if update == "OnDelete" { "Rolling" } else { "OnDelete" };
        let patch = Patch::Merge(json!({"spec": {"updatePolicy": {"type": next}}}));
        let since = Instant::now();
        let after = api.patch(name, &PatchParams::default(), &patch).await.unwrap();
        (after.metadata.generation.unwrap(), since)
    }

    /// Creates a primitive. Returns the time of the request.
    async fn create_primitive(&self, name: &str, group: usize) -> Instant {
        let mut object = primitive(group, 0);
        object["metadata"]["name"] = json!(name);
        let object: Primitive = serde_json::from_value(object).unwrap();
        let since = Instant::now();
        self.api::<Primitive>().create(&PostParams::default(), &object).await.unwrap();
        since
    }

    /// Changes every tenth group and deletes one of its Services, while no operator is running.
    fn change_without_operator(&self) -> Vec<(String, i64)> {
        let changed = Mutex::new(Vec::new());
        self.each((0..self.count).step_by(10), async |number| {
            let name = format!("group-{number}");
            let (generation, _) = self.toggle(&name).await;
            self.api::<Service>().delete(&format!("{name}-p0"), &DeleteParams::default()).await?;
            changed.lock().unwrap().push((name, generation));
            Ok(())
        });
        changed.into_inner().unwrap()
    }

    /// Starts another operator after the first one was killed, and measures until it has caught up.
    fn cold_start(&self) -> Operator {
        let changed = self.change_without_operator();
        self.simulation.members.take_polled_nodes();
        self.simulation.members.take_created();
        let started = Instant::now();
        let operator = self.plane.start_operator("second");
        let has_reacted = |(name, generation): &(String, i64)| {
            self.groups.of(name).is_some_and(|observed| observed.generation >= *generation)
        };
        let (polled, confirmed) = (Mutex::new(Vec::new()), Mutex::new(Vec::new()));
        let count = |all: &Mutex<Vec<String>>, more: Vec<String>| {
            let mut all = all.lock().unwrap();
            all.extend(more);
            all.sort_unstable();
            all.dedup();
            all.len()
        };
        self.timed("every group was reconciled", started, || {
            count(&polled, self.simulation.members.take_polled_nodes().into_iter().collect())
                == self.count * 3
        });
        self.timed("every change is visible in a status", started, || changed.iter().all(has_reacted));
        self.timed("cold start to settled", started, || {
            let created = self.simulation.members.take_created().into_keys().collect();
            count(&confirmed, created) >= self.count * PRIMITIVES_PER_GROUP
        });
        let services = self.plane.kubectl(&["get", "services", "--output=name"]);
        let of_partitions = services.lines().filter(|name| name.ends_with("-p0")).count();
        assert_eq!(of_partitions, self.count, "deleted Services are recreated");
        operator
    }

    fn assert_bounded_memory(&self, operator: &Process) {
        let peak = operator.peak_memory_kib();
        println!("peak memory: {} MiB", peak >> 10);
        assert!(peak <= MEMORY_MAX_KIB, "{peak} KiB");
        // One connection per member up to the limit, and none left over from the creation of primitives.
        let (open, limit) = (operator.open_files(), (self.count * 3).min(CONNECTIONS_MAX) + 200);
        println!("open files: {open}");
        assert!(open <= limit, "{open} open files, expected at most {limit}");
    }
}

#[test]
fn many_groups_need_little_memory_and_no_needless_writes() {
    let count = std::env::var("SYNOD_SCALE_GROUPS").map_or(50, |count| count.parse().unwrap());
    let plane = ControlPlane::start();
    let simulation = Simulation::start(&plane.kubeconfig("admin"));
    let scale = Scale {
        plane: &plane,
        simulation: &simulation,
        groups: Statuses::watch::<PartitionGroup>(&simulation),
        primitives: Statuses::watch::<Primitive>(&simulation),
        count,
    };
    println!("{count} groups, {} primitives", count * PRIMITIVES_PER_GROUP);
    scale.create::<PartitionGroup>((0..count).map(group));
    let of_group = |group| (0..PRIMITIVES_PER_GROUP).map(move |number| primitive(group, number));
    scale.create::<Primitive>((0..count).flat_map(of_group));

    let started = Instant::now();
    let operator = plane.start_operator("first");
    let took = scale.timed("from nothing to ready", started, || scale.all_are_ready());
    scale.assert_few_event_lists(took);
    plane.assert_no_writes(&operator, 3 * count);

    let mut took = scale.spec_to_status();
    took.sort_unstable();
    let (median, slow) = (took[took.len() / 2], took[took.len() * 99 / 100]);
    println!("spec to status: median {} ms, p99 {} ms", median.as_millis(), slow.as_millis());
    simulation.runtime.block_on(scale.assert_changes_trigger_reconciliations());

    scale.assert_bounded_memory(&operator.process);
    drop(operator);
    let operator = scale.cold_start();
    plane.assert_no_writes(&operator, 3 * count);
    scale.assert_bounded_memory(&operator.process);
}
