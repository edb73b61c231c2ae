//! Rolling updates while other users evict pods.

use std::collections::BTreeSet;

use axum::http::StatusCode;
use serde_json::json;
use synod_harness::eventually_blocking;

use crate::proxy::RecordedRequest;
use crate::test_cluster::TestCluster;

/// The UIDs of all pods.
fn pods(cluster: &TestCluster) -> BTreeSet<String> {
    let pods = cluster.plane.find("pods").unwrap();
    let uid = |pod: &serde_json::Value| pod["metadata"]["uid"].as_str().unwrap().to_owned();
    pods["items"].as_array().unwrap().iter().map(uid).collect()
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
        request.path.ends_with("/eviction") && request.response == Some(StatusCode::TOO_MANY_REQUESTS)
    };
    eventually_blocking("two evictions are rejected", || {
        cluster.proxy.traffic().into_iter().filter(is_rejected).count() >= 2
    });
    assert_eq!(pods(&cluster), before, "no pod is replaced");

    cluster.simulation.members.block_evictions(false);
    touch_stateful_set(&cluster, "2");
    eventually_blocking("all pods are replaced", || {
        pods(&cluster).is_disjoint(&before) && cluster.is_group_ready_with(3)
    });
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
