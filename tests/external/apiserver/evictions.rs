//! Rolling updates while other users evict pods.

use std::collections::BTreeSet;
use std::sync::Once;

use axum::http::StatusCode;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, Patch, PatchParams};
use serde_json::json;
use synod_harness::eventually_blocking;

use crate::objects::complete;
use crate::proxy::{Decision, RecordedRequest};
use crate::test_cluster::TestCluster;

/// The UIDs of all pods.
fn pods(cluster: &TestCluster) -> BTreeSet<String> {
    let pods = cluster.plane.find("pods").unwrap();
    let uid = |pod: &serde_json::Value| pod["metadata"]["uid"].as_str().unwrap().to_owned();
    pods["items"].as_array().unwrap().iter().map(uid).collect()
}

fn is_eviction(request: &RecordedRequest) -> bool {
    request.path.ends_with("/eviction")
}

/// Whether the operator reads the pods of a partition, to check a destructive step.
fn is_check(request: &RecordedRequest) -> bool {
    request.path.ends_with("/namespaces/default/pods") && request.query.contains("partition")
}

fn assert_each_eviction_is_checked(cluster: &TestCluster) {
    let steps: Vec<_> =
        cluster.proxy.traffic().into_iter().filter(|it| is_eviction(it) || is_check(it)).collect();
    let is_repeated = steps.windows(2).any(|pair| pair.iter().all(is_eviction));
    assert!(!is_repeated, "an eviction was repeated without a new check: {steps:#?}");
}

/// Lets the simulation update the PodDisruptionBudget.
fn touch_stateful_set(cluster: &TestCluster, value: &str) {
    cluster.plane.kubectl(&["annotate", "--overwrite", "statefulset/sample-p0", &format!("touched={value}")]);
}

#[test]
fn rolling_update_waits_for_evictions_of_other_users() {
    let cluster = TestCluster::start();
    cluster.create_group();
    eventually_blocking("the group is ready", || cluster.is_group_ready_with(3));
    let before = pods(&cluster);
    cluster.simulation.members.block_evictions(true);
    touch_stateful_set(&cluster, "1");
    eventually_blocking("the budget is used up", || {
        cluster.plane.find("poddisruptionbudget/sample-p0").unwrap()["status"]["disruptionsAllowed"] == 0
    });

    cluster.patch_group(json!({"spec": {"pod": {"annotations": {"changed": "yes"}}}}));
    let is_rejected = |request: &RecordedRequest| {
        is_eviction(request) && request.response == Some(StatusCode::TOO_MANY_REQUESTS)
    };
    eventually_blocking("two evictions are rejected", || {
        cluster.proxy.traffic().into_iter().filter(is_rejected).count() >= 2
    });
    assert_eq!(pods(&cluster), before, "no pod is replaced");
    assert_each_eviction_is_checked(&cluster);

    cluster.simulation.members.block_evictions(false);
    touch_stateful_set(&cluster, "2");
    eventually_blocking("all pods are replaced", || {
        pods(&cluster).is_disjoint(&before) && cluster.is_group_ready_with(3)
    });
}

#[test]
fn rolling_update_waits_for_a_busy_api_server_without_reporting_a_rejection() {
    let cluster = TestCluster::start();
    cluster.create_group();
    eventually_blocking("the group is ready", || cluster.is_group_ready_with(3));
    let before = pods(&cluster);

    for code in [StatusCode::SERVICE_UNAVAILABLE, StatusCode::GATEWAY_TIMEOUT] {
        cluster
            .proxy
            .decide(move |it| if is_eviction(it) { Decision::Fail(code) } else { Decision::Forward });
        cluster.patch_group(json!({"spec": {"pod": {"annotations": {"changed": "yes"}}}}));
        // The status of a reconciliation is written before the next one starts.
        eventually_blocking("two evictions fail", || {
            cluster.proxy.traffic().iter().filter(|it| is_eviction(it) && it.response == Some(code)).count()
                >= 2
        });
        let conditions = cluster.group().status.unwrap().conditions;
        assert!(conditions.iter().all(|it| it.reason != "NotApplied"), "{conditions:#?}");
    }
    assert_each_eviction_is_checked(&cluster);

    cluster.proxy.decide(|_| Decision::Forward);
    eventually_blocking("all pods are replaced", || {
        pods(&cluster).is_disjoint(&before) && cluster.is_group_ready_with(3)
    });
}

/// The API server takes an eviction from the budget before it checks the preconditions. Kubernetes returns it after two minutes.
#[test]
fn bug_pod_that_has_changed_is_observed_again_before_its_eviction() {
    let cluster = TestCluster::start();
    cluster.create_group();
    eventually_blocking("the group is ready", || cluster.is_group_ready_with(3));
    let (api, once) = (Api::<Pod>::default_namespaced(cluster.simulation.client.clone()), Once::new());
    let change_pods = move || {
        let api = api.clone();
        complete(async move {
            let patch = Patch::Merge(json!({"metadata": {"annotations": {"touched": "yes"}}}));
            for pod in ["sample-p0-0", "sample-p0-1", "sample-p0-2"] {
                api.patch(pod, &PatchParams::default(), &patch).await.unwrap();
            }
        });
    };
    cluster.proxy.decide(move |request| {
        if is_check(request) {
            once.call_once(&change_pods);
        }
        Decision::Forward
    });

    cluster.patch_group(json!({"spec": {"pod": {"annotations": {"changed": "yes"}}}}));
    let response = eventually_blocking("the budget admits an eviction", || {
        let mut responses =
            cluster.proxy.traffic().into_iter().filter(is_eviction).filter_map(|it| it.response);
        responses.find(|response| *response != StatusCode::TOO_MANY_REQUESTS)
    });
    assert!(cluster.proxy.traffic().iter().any(is_check), "the pods were not changed");
    assert_eq!(response, StatusCode::CREATED);
}

#[test]
fn bug_edit_of_the_stateful_set_is_reverted_without_an_eviction() {
    let cluster = TestCluster::start();
    cluster.create_group();
    eventually_blocking("the group is ready", || cluster.is_group_ready_with(3));
    let before = pods(&cluster);

    // During the pause, the StatefulSet controller observes the edit before the operator reverts it.
    cluster.patch_group(json!({"spec": {"paused": true}}));
    eventually_blocking("the group is paused", || {
        let group = cluster.plane.find("partitiongroup/sample").unwrap();
        group["status"]["observedGeneration"] == group["metadata"]["generation"]
    });
    let edit = json!({"spec": {"template": {"spec": {"terminationGracePeriodSeconds": 1}}}}).to_string();
    cluster.plane.kubectl(&["patch", "statefulset/sample-p0", "--type=merge", "--patch", &edit]);
    eventually_blocking("the pods differ from the template", || !cluster.is_group_ready_with(3));

    cluster.patch_group(json!({"spec": {"paused": false}}));
    eventually_blocking("the group is ready again", || cluster.is_group_ready_with(3));
    assert_eq!(pods(&cluster), before, "no pod is replaced");
}

#[test]
fn bug_eviction_that_the_api_server_refuses_is_named() {
    let cluster = TestCluster::start();
    cluster.create_group();
    cluster.wait_for("Ready", "Reconciled", "");
    cluster.plane.kubectl(&[
        "create",
        "pdb",
        "team",
        "--selector=synod.dev/group=sample",
        "--max-unavailable=1",
    ]);
    cluster.patch_group(json!({"spec": {"pod": {"logLevel": "Warn"}}}));
    cluster.wait_for("Ready", "NotApplied", "more than one PodDisruptionBudget");
    cluster.plane.kubectl(&["delete", "pdb/team"]);
    cluster.wait_for("Ready", "Reconciled", "");
}
