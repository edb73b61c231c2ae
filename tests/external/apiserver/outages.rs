//! Outages of the API server. The operator retries with backoff and recovers, and it stops reconciling when it cannot renew
//! its lease.
//!
//! No pods run in these tests. They observe the Services that the operator writes.

use std::time::Duration;

use axum::http::StatusCode;
use k8s_openapi::api::core::v1::{Namespace, Service};
use kube::api::{ApiResource, DeleteParams, DynamicObject, ObjectMeta, PostParams};
use kube::{Api, Client};
use serde_json::json;
use synod_proto::controller::v1::ListGroupsRequest;
use synod_proto::controller::v1::controller_client::ControllerClient;
use tokio::time::{Instant, sleep};

use crate::control_plane::{ControlPlane, Operator};
use crate::proxy::{Decision, Proxy, RecordedRequest};
use crate::simulation::client;

/// Duration of an outage.
const OUTAGE: Duration = Duration::from_secs(12);

/// Maximum average rate of requests per second during an outage. Without backoff it would be hundreds.
const RATE_MAX: f64 = 15.0;

/// Time until a lease expires that is not renewed.
const LEASE: Duration = Duration::from_secs(15);

/// A namespace with a group and its own operators.
struct TestNamespace<'a> {
    plane: &'a ControlPlane,
    client: Client,
    namespace: String,
}

impl<'a> TestNamespace<'a> {
    async fn prepare(plane: &'a ControlPlane, namespace: &str) -> Self {
        let client = client(&plane.kubeconfig("admin")).await;
        let metadata = ObjectMeta { name: Some(namespace.to_owned()), ..ObjectMeta::default() };
        let object = Namespace { metadata, ..Namespace::default() };
        Api::all(client.clone()).create(&PostParams::default(), &object).await.unwrap();
        let scope = Self { plane, client, namespace: namespace.to_owned() };
        let kind = ApiResource::erase::<synod_api::v1alpha1::PartitionGroup>(&());
        let group = DynamicObject::new("sample", &kind).data(json!({"spec": {"partitions": 1}}));
        let groups: Api<DynamicObject> = Api::namespaced_with(scope.client.clone(), namespace, &kind);
        groups.create(&PostParams::default(), &group).await.unwrap();
        scope
    }

    async fn start(&self, name: &str) -> (Proxy, Operator) {
        let name = format!("{}-{name}", self.namespace);
        let proxy = Proxy::start(self.plane, &name).await;
        let arguments = ["namespace", "watched-namespace"].map(|it| format!("--{it}={}", self.namespace));
        let mut arguments: Vec<_> = arguments.iter().map(String::as_str).collect();
        // The test counts only requests for groups.
        arguments.extend(["--controller-tls=none", "--access=none"]);
        let operator = self.plane.start_operator_at(&proxy.kubeconfig, &name, &arguments);
        (proxy, operator)
    }

    fn services(&self) -> Api<Service> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    async fn has_service(&self, service: &str) -> bool {
        self.services().get_opt(service).await.unwrap().is_some()
    }

    async fn delete(&self, service: &str) {
        match self.services().delete(service, &DeleteParams::default()).await {
            Err(kube::Error::Api(status)) if status.code == 404 => {}
            deleted => drop(deleted.unwrap()),
        }
    }

    async fn eventually(&self, what: &str, condition: impl AsyncFnMut() -> bool) {
        synod_harness::eventually(&format!("{}: {what}", self.namespace), condition).await;
    }
}

/// Lets all requests fail for a while, except those for the lease.
async fn operator_recovers_from_outage(plane: &ControlPlane, namespace: &str, decision: fn() -> Decision) {
    let scope = TestNamespace::prepare(plane, namespace).await;
    let (proxy, mut operator) = scope.start("first").await;
    scope.eventually("all Services exist", async || scope.has_service("sample-p0").await).await;
    let began = Instant::now();
    proxy.decide(move |request| if request.is_about_lease() { Decision::Forward } else { decision() });
    // The operator must create these Services again after the outage.
    for service in ["sample", "sample-p0"] {
        scope.delete(service).await;
    }
    proxy.cut_watches();
    sleep(OUTAGE).await;
    let requests = proxy.requests_since(began, |request| !request.is_about_lease());
    let rate = requests.len() as f64 / began.elapsed().as_secs_f64();
    println!("{namespace}: {rate:.1} requests/s");
    assert!(!requests.is_empty() && rate < RATE_MAX, "{namespace}: {rate} requests/s");
    proxy.decide(|_| Decision::Forward);
    let recovered = Instant::now();
    scope
        .eventually("the operator creates the Services again", async || {
            scope.has_service("sample").await && scope.has_service("sample-p0").await
        })
        .await;
    println!("{namespace}: recovered after {:.1} s", recovered.elapsed().as_secs_f64());
    assert_eq!(
        operator.process.exit_success(),
        None,
        "{namespace}: the operator must still be running\n{}",
        plane.log()
    );
}

fn last(writes: &[RecordedRequest]) -> Instant {
    writes.iter().map(|request| request.at).max().unwrap()
}

fn is_active(operator: &Operator) -> bool {
    operator.metrics()["synod_operator_leader"] > 0.5
}

/// Requests of the active operator for its lease hang. All its other requests succeed.
async fn operator_without_lease_stops_before_the_next_one_is_active(plane: &ControlPlane) {
    let scope = TestNamespace::prepare(plane, "lease").await;
    let (first, mut operator) = scope.start("first").await;
    scope.eventually("all Services exist", async || scope.has_service("sample-p0").await).await;
    let (second, standby) = scope.start("second").await;
    let is_write = |request: &RecordedRequest| request.writes() && !request.is_about_lease();
    let renews =
        |request: &RecordedRequest| request.is_about_lease() && request.writes() && request.succeeded();
    scope.eventually("the operator renews its lease", async || first.traffic().iter().any(renews)).await;

    // Delete a Service repeatedly, so that the operator always has something to write.
    let began = Instant::now();
    let deletions = async {
        loop {
            scope.delete("sample").await;
            sleep(Duration::from_millis(100)).await;
        }
    };
    let succession = async {
        first.decide(|request| if request.is_about_lease() { Decision::Hang } else { Decision::Forward });
        scope.eventually("the first operator is no longer active", async || !is_active(&operator)).await;
        let stopped = Instant::now();
        scope
            .eventually("the second operator is active", async || {
                !second.requests_since(began, is_write).is_empty()
            })
            .await;
        stopped
    };
    let stopped = tokio::select! {
        () = deletions => unreachable!("this loop never ends"),
        stopped = succession => stopped,
    };
    let renewed = last(&first.traffic().into_iter().filter(renews).collect::<Vec<_>>());
    let written = first.requests_since(began, is_write);
    let taken_over = second.traffic().into_iter().find(renews).unwrap().at;
    assert!(
        last(&written) > renewed + Duration::from_secs(2),
        "the operator stays active until its deadline"
    );
    assert!(last(&written) < taken_over, "two operators are active at once");
    assert!(stopped < taken_over, "the second operator is active {:?} too early", stopped - taken_over);
    assert!(taken_over >= renewed + LEASE, "the second operator waits until the lease expires");
    let seconds = |at: Instant| (at - renewed).as_secs_f64();
    println!(
        "seconds after the last renewal: last write {:.1}, inactive {:.1}, next operator {:.1}",
        seconds(last(&written)),
        seconds(stopped),
        seconds(taken_over)
    );
    assert_eq!(operator.process.exit_success(), None);
    let mut controller =
        ControllerClient::connect(operator.controller.replace("https", "http")).await.unwrap();
    controller.list_groups(ListGroupsRequest::default()).await.expect("it still serves clients");

    drop(standby);
    scope.delete("sample").await;
    first.decide(|_| Decision::Forward);
    scope.eventually("the first operator is active again", async || is_active(&operator)).await;
    scope.delete("sample-p0").await;
    scope
        .eventually("it reconciles", async || {
            scope.has_service("sample").await && scope.has_service("sample-p0").await
        })
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn operator_recovers_from_outages_and_only_serves_clients_without_a_lease() {
    let plane = ControlPlane::from_pool();
    plane.allow_leases_in_all_namespaces();
    tokio::join!(
        operator_recovers_from_outage(&plane, "too-many-requests", || Decision::Fail(
            StatusCode::TOO_MANY_REQUESTS
        )),
        operator_recovers_from_outage(&plane, "internal-error", || Decision::Fail(
            StatusCode::INTERNAL_SERVER_ERROR
        )),
        operator_recovers_from_outage(&plane, "unavailable", || Decision::Fail(
            StatusCode::SERVICE_UNAVAILABLE
        )),
        operator_recovers_from_outage(&plane, "silence", || Decision::Hang),
        operator_without_lease_stops_before_the_next_one_is_active(&plane),
    );
}
