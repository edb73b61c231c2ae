//! Conflicts with other writers: concurrent changes before a status update, and changes of fields that the operator
//! manages.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::FutureExt as _;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{ApiResource, DynamicObject, Patch, PatchParams};
use kube::{Api, Client, Resource};
use serde_json::{Value, json};
use synod_api::v1alpha1::{PartitionGroup, Primitive};
use synod_harness::{DEADLINE, eventually_blocking};
use tokio::time::Instant;

use crate::proxy::{Decision, RecordedRequest};
use crate::test_cluster::TestCluster;

const GROUPS: &str = "/partitiongroups/";
const PRIMITIVES: &str = "/primitives/";

/// So many conflicts in a row that periodic reconciliations alone, at least 5 seconds apart, never get through them
/// before the deadline.
const CONFLICTS: usize = DEADLINE.as_secs() as usize / 5;

/// Changes objects between the time when the operator reads them and the time when it writes their status. The counters
/// are the remaining changes for each kind.
#[derive(Default)]
struct Interference {
    groups: AtomicUsize,
    primitives: AtomicUsize,
}

impl Interference {
    fn start(cluster: &TestCluster) -> Arc<Self> {
        let interference = Arc::new(Self::default());
        let (client, shared) = (cluster.simulation.client.clone(), interference.clone());
        cluster.proxy.rule(move |request| {
            let (client, shared) = (client.clone(), shared.clone());
            async move {
                let left = if request.path.contains(GROUPS) { &shared.groups } else { &shared.primitives };
                let take = |left: usize| left.checked_sub(1);
                if is_status(&request)
                    && let Ok(left) = left.try_update(Ordering::Relaxed, Ordering::Relaxed, take)
                {
                    annotate(client, &request, left).await;
                }
                Decision::Forward
            }
            .boxed()
        });
        interference
    }
}

fn is_status(request: &RecordedRequest) -> bool {
    request.writes() && request.path.ends_with("/status")
}

/// Changes an annotation, so that the object has a new resource version and the same meaning.
async fn annotate(client: Client, request: &RecordedRequest, value: usize) {
    let path = request.path.strip_suffix("/status").unwrap();
    let [name, plural] = [0, 1].map(|index| path.rsplit('/').nth(index).unwrap());
    let resource = match plural {
        "partitiongroups" => ApiResource::erase::<PartitionGroup>(&()),
        _ => ApiResource::erase::<Primitive>(&()),
    };
    let api: Api<DynamicObject> = Api::default_namespaced_with(client, &resource);
    let patch = Patch::Merge(json!({"metadata": {"annotations": {"other-writer": value.to_string()}}}));
    api.patch(name, &PatchParams::default(), &patch).await.unwrap();
}

/// The number of status updates for a kind, and how many of them had a conflict.
fn statuses(cluster: &TestCluster, kind: &str, since: Instant) -> (usize, usize) {
    let written =
        cluster.proxy.requests_since(since, |request| is_status(request) && request.path.contains(kind));
    let conflicts =
        written.iter().filter(|request| request.response.is_some_and(|response| response == 409)).count();
    (written.len(), conflicts)
}

fn status_updates_are_retried_after_conflicts(cluster: &TestCluster) {
    let interference = Interference::start(cluster);
    cluster.create_primitive("users");
    eventually_blocking("the primitive waits for its group", || {
        cluster.primitives_have_reason("GroupNotFound")
    });
    let began = Instant::now();
    interference.groups.store(5, Ordering::Relaxed);
    interference.primitives.store(usize::MAX, Ordering::Relaxed);
    cluster.create_group();
    eventually_blocking("the group is ready", || {
        cluster.is_group_ready_with(3) && statuses(cluster, GROUPS, began).1 >= 5
    });
    let (written, conflicts) = statuses(cluster, GROUPS, began);
    assert!(written < 40, "{written} updates, {conflicts} conflicts");

    // Once the primitive exists, only its status has to be written.
    eventually_blocking("the primitive is created", || !cluster.simulation.members.take_created().is_empty());
    let created = Instant::now();
    eventually_blocking("a status update has a conflict", || statuses(cluster, PRIMITIVES, created).1 > 0);
    interference.primitives.store(0, Ordering::Relaxed);
    // Only a retry can do this: periodic reconciliations of a primitive are at least 30 minutes apart.
    eventually_blocking("the primitive exists", || cluster.primitives_have_reason("Reconciled"));
    let (written, _) = statuses(cluster, PRIMITIVES, began);
    // Retries are at least a second apart.
    assert!(written < 20.max(10 + began.elapsed().as_secs() as usize), "{written}");

    // This change of a settled group affects only its status.
    let changed = Instant::now();
    interference.groups.store(CONFLICTS, Ordering::Relaxed);
    cluster.patch_group(json!({"spec": {"updatePolicy": {"type": "OnDelete"}}}));
    eventually_blocking("the status of the group follows", || cluster.is_group_ready_with(3));
    assert!(statuses(cluster, GROUPS, changed).1 >= CONFLICTS);
    cluster.assert_no_writes();
}

/// Applies fields as another field manager, with force.
fn force_apply<K>(cluster: &TestCluster, name: &str, round: usize, spec: &Value)
where
    K: Resource<DynamicType = ()>,
{
    let kind = ApiResource::erase::<K>(&());
    let object = json!({
        "apiVersion": kind.api_version,
        "kind": kind.kind,
        "metadata": {"annotations": {"other-writer": round.to_string()}},
        "spec": spec,
    });
    let client = cluster.simulation.client.clone();
    let api: Api<DynamicObject> = Api::default_namespaced_with(client, &kind);
    let parameters = PatchParams::apply("other-writer").force();
    cluster.simulation.runtime.block_on(api.patch(name, &parameters, &Patch::Apply(&object))).unwrap();
}

/// Another field manager overwrites fields of the operator and adds its own.
fn operator_restores_its_fields(cluster: &TestCluster) {
    let began = Instant::now();
    let rounds = 5;
    for round in 0..rounds {
        force_apply::<StatefulSet>(cluster, "sample-p0", round, &json!({"replicas": 1}));
        force_apply::<PodDisruptionBudget>(cluster, "sample-p0", round, &json!({"maxUnavailable": 0}));
        let other = json!({"selector": {"app.kubernetes.io/name": "other"}});
        force_apply::<Service>(cluster, "sample", round, &other);
        eventually_blocking("the objects match the spec again", || {
            let set = cluster.plane.find("statefulset/sample-p0").unwrap();
            let budget = cluster.plane.find("poddisruptionbudget/sample-p0").unwrap();
            let service = cluster.plane.find("service/sample").unwrap();
            assert_eq!(
                service["metadata"]["annotations"]["other-writer"],
                format!("{round}"),
                "the operator must keep fields of other managers"
            );
            set["spec"]["replicas"] == 3
                && set["status"]["observedGeneration"] == set["metadata"]["generation"]
                && budget["spec"]["maxUnavailable"] == 1
                && service["spec"]["selector"]["app.kubernetes.io/name"] != "other"
        });
    }
    // The status might be older than the restarts of the pods.
    cluster.trigger_reconciliation();
    cluster.trigger_reconciliation();
    eventually_blocking("the group is ready", || cluster.is_group_ready_with(3));
    cluster.assert_no_writes();
    let objects = ["statefulsets", "poddisruptionbudgets", "services"];
    let is_object = |request: &RecordedRequest| {
        request.writes() && objects.iter().any(|kind| request.path.contains(kind))
    };
    let written = cluster.proxy.requests_since(began, is_object);
    // One write for each change; two if the change was observed before the response to the previous write.
    assert!(
        written.len() <= objects.len() * rounds * 2,
        "{:#?}",
        written.iter().map(RecordedRequest::summary).collect::<Vec<_>>()
    );
}

#[test]
fn operator_converges_with_few_writes_despite_conflicts() {
    let cluster = TestCluster::start();
    status_updates_are_retried_after_conflicts(&cluster);
    cluster.proxy.decide(|_| Decision::Forward);
    operator_restores_its_fields(&cluster);
}
