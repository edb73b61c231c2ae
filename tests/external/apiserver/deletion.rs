//! Data is destroyed only when a user has asked for exactly that.

use axum::http::StatusCode;
use serde_json::{Value, json};
use synod_harness::eventually_blocking;

use crate::proxy::Decision;
use crate::test_cluster::TestCluster;

/// The kinds of the owners of each volume claim that is not being deleted. Kubernetes deletes a claim with its owners.
fn owners_of_claims(cluster: &TestCluster) -> Vec<Vec<Value>> {
    let claims = cluster.plane.find("persistentvolumeclaims").unwrap();
    let kept = claims["items"].as_array().unwrap().iter().map(|claim| &claim["metadata"]);
    let owners = |metadata: &Value| {
        let owners = metadata["ownerReferences"].as_array().into_iter().flatten();
        owners.map(|owner| owner["kind"].clone()).collect()
    };
    kept.filter(|metadata| metadata["deletionTimestamp"].is_null()).map(owners).collect()
}

fn scale(cluster: &TestCluster, replicas: usize) {
    cluster.patch_group(json!({"spec": {"replicas": replicas}}));
    eventually_blocking("the group is scaled", || {
        let set = cluster.plane.find("statefulset/sample-p0");
        cluster.is_group_ready_with(replicas) && set.is_some_and(|set| set["spec"]["replicas"] == replicas)
    });
}

#[test]
fn bug_volumes_go_with_their_group_and_never_with_a_stateful_set() {
    let cluster = TestCluster::start();
    cluster.create_group();
    scale(&cluster, 5);
    scale(&cluster, 3);
    // As Kubernetes leaves a claim of a StatefulSet of an earlier release.
    let uid = &cluster.plane.find("statefulset/sample-p0").unwrap()["metadata"]["uid"];
    let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "sample-p0", "uid": uid});
    let patch = json!({"metadata": {"ownerReferences": [owner]}}).to_string();
    cluster.plane.kubectl(&["patch", "pvc", "data-sample-p0-4", "--type=merge", "--patch", &patch]);

    cluster.patch_group(json!({"spec": {"storage": {"whenDeleted": "Delete", "whenScaled": "Delete"}}}));
    eventually_blocking("the operator has seen the policies", || cluster.is_group_ready_with(3));
    let set = cluster.plane.find("statefulset/sample-p0").unwrap();
    let policy = &set["spec"]["persistentVolumeClaimRetentionPolicy"];
    assert_eq!(policy, &json!({"whenDeleted": "Retain", "whenScaled": "Retain"}));
    eventually_blocking("no claim has an owner", || owners_of_claims(&cluster) == [[""; 0]; 5]);
    cluster.assert_no_writes();

    cluster.plane.kubectl(&["delete", "partitiongroup/sample"]);
    assert!(owners_of_claims(&cluster).is_empty(), "also the claims that were retained are deleted");
}

/// The operator sees the deletion only afterward.
fn delete_while_the_operator_is_cut_off(cluster: &TestCluster, before: &Value, arguments: &[&str]) {
    cluster.create_group_with(json!({"storage": {"whenDeleted": "Delete"}}));
    cluster.wait_for("Ready", "Reconciled", "");
    cluster.proxy.decide(|_| Decision::Fail(StatusCode::SERVICE_UNAVAILABLE));
    cluster.plane.kubectl(&[
        "patch",
        "partitiongroup/sample",
        "--type=merge",
        "--patch",
        &before.to_string(),
    ]);
    cluster.plane.kubectl(&[&["delete", "partitiongroup/sample", "--wait=false"], arguments].concat());
    cluster.proxy.decide(|_| Decision::Forward);
    eventually_blocking("the operator has finalized the group", || {
        cluster
            .plane
            .find("partitiongroup/sample")
            .is_none_or(|it| !it["metadata"]["finalizers"].to_string().contains("synod"))
    });
}

#[test]
fn bug_policy_at_the_time_of_the_deletion_decides() {
    let cluster = TestCluster::start();
    delete_while_the_operator_is_cut_off(
        &cluster,
        &json!({"spec": {"storage": {"whenDeleted": "Retain"}}}),
        &[],
    );
    assert_eq!(owners_of_claims(&cluster), [[""; 0]; 3]);
}

#[test]
fn deletion_that_orphans_the_objects_keeps_the_volumes() {
    let cluster = TestCluster::start();
    delete_while_the_operator_is_cut_off(&cluster, &json!({}), &["--cascade=orphan"]);
    assert_eq!(owners_of_claims(&cluster), [[""; 0]; 3]);
}

#[test]
fn bug_deleted_claim_is_reported_at_once_and_an_update_keeps_its_pod() {
    let cluster = TestCluster::start();
    cluster.create_group_with(json!({"replicas": 1}));
    cluster.wait_for("Ready", "Reconciled", "");
    let pods = cluster.each("pods", "/metadata/uid");
    cluster.plane.kubectl(&["delete", "pvc/data-sample-p0-0", "--wait=false"]);
    cluster.wait_for("Degraded", "VolumesDeleted", "set the reclaim policy of the volume to Retain");
    cluster.patch_group(json!({"spec": {"pod": {"logLevel": "Warn"}}}));
    cluster.wait_for("Progressing", "Rolling", "its volume would be deleted");
    cluster.assert_no_writes();
    assert_eq!(cluster.each("pods", "/metadata/uid"), pods);

    cluster.wait_for("Degraded", "VolumesDeleted", "raise spec.replicas");
    cluster.patch_group(json!({"spec": {"replicas": 3}}));
    cluster.wait_until_healthy(3);
    assert_eq!(owners_of_claims(&cluster).len(), 3);
    assert_eq!(cluster.simulation.members.bootstrap_variants("default/sample", 0), 1);
}

#[test]
fn only_volumes_of_members_that_have_left_are_deleted() {
    let cluster = TestCluster::start();
    cluster.create_group();
    cluster.patch_group(json!({"spec": {"storage": {"whenScaled": "Delete"}}}));
    scale(&cluster, 5);
    cluster.plane.kubectl(&["scale", "statefulset/sample-p0", "--replicas=4"]);
    scale(&cluster, 5);
    assert_eq!(owners_of_claims(&cluster).len(), 5);

    cluster.proxy.decide(|request| match request.method == "DELETE" {
        true => Decision::Fail(StatusCode::FORBIDDEN),
        false => Decision::Forward,
    });
    cluster.patch_group(json!({"spec": {"replicas": 3}}));
    cluster.wait_for("Degraded", "CannotWrite", "whenScaled");
    cluster.proxy.decide(|_| Decision::Forward);
    scale(&cluster, 3);
    assert_eq!(owners_of_claims(&cluster).len(), 3, "a deletion that has failed is repeated");
    let kept = cluster.plane.find("persistentvolumeclaim/data-sample-p0-2").unwrap();
    assert!(kept["metadata"]["deletionTimestamp"].is_null(), "{kept}");
}

/// Applies an object that declares the map `orders`.
fn declare(cluster: &TestCluster, object: &str, policy: &str) {
    let spec = json!({"group": "sample", "kind": "Map", "name": "orders", "deletionPolicy": policy});
    let manifest = json!({
        "apiVersion": synod_api::API_VERSION, "kind": "Primitive", "metadata": {"name": object}, "spec": spec,
    });
    cluster.plane.apply(&manifest.to_string());
}

/// Waits until this is the only true condition of a Primitive.
fn wait_for_verdict(cluster: &TestCluster, object: &str, type_: &str) {
    cluster.plane.wait(&format!("primitive/{object}"), |primitive| {
        let conditions = primitive["status"]["conditions"].as_array();
        conditions.is_some_and(|all| all.iter().all(|it| (it["type"] == type_) == (it["status"] == "True")))
    });
}

#[test]
fn bug_primitive_that_was_never_in_effect_deletes_nothing() {
    let cluster = TestCluster::start();
    cluster.create_group();
    let exists = || cluster.simulation.members.primitives_exist("default/sample", 0);
    let declare_both = || {
        declare(&cluster, "orders", "Retain");
        wait_for_verdict(&cluster, "orders", "Ready");
        declare(&cluster, "orders-old", "Delete");
        wait_for_verdict(&cluster, "orders-old", "Stalled");
        assert!(cluster.each("primitives", "/metadata/finalizers").iter().all(Value::is_null));
    };
    declare_both();
    // Earlier releases gave such an object the finalizer.
    let finalizer = r#"--patch={"metadata": {"finalizers": ["synod.dev/delete-primitive"]}}"#;
    cluster.plane.kubectl(&["patch", "primitive/orders-old", "--type=merge", finalizer]);
    cluster.plane.kubectl(&["delete", "primitives", "--all"]);
    assert!(exists());

    declare_both();
    cluster.plane.kubectl(&["delete", "primitive/orders"]);
    wait_for_verdict(&cluster, "orders-old", "Reconciling");
    cluster.plane.kubectl(&["delete", "primitive/orders-old"]);
    assert!(exists(), "the operator was faster than the second deletion");

    declare_both();
    declare(&cluster, "orders-old", "Retain");
    wait_for_verdict(&cluster, "orders-old", "Ready");
}

#[test]
fn bug_primitive_that_another_object_declares_is_not_deleted() {
    let cluster = TestCluster::start();
    cluster.create_group();
    let declare = |object: &str, policy: &str| declare(&cluster, object, policy);
    let wait_for_reason = |object: &str, reason: &str| {
        eventually_blocking(reason, || {
            cluster.plane.find(object).unwrap()["status"]["conditions"][0]["reason"] == reason
        });
    };
    let exists = || cluster.simulation.members.primitives_exist("default/sample", 0);
    declare("first", "Retain");
    wait_for_reason("primitive/first", "Reconciled");
    declare("second", "Delete");
    cluster.plane.wait("primitive/second", |second| second["status"]["conditions"].is_array());
    cluster.plane.kubectl(&["delete", "primitive/second"]);
    assert!(exists(), "the first object retains it");

    declare("same", "Retain");
    wait_for_reason("primitive/same", "Reconciled");
    cluster.plane.kubectl(&["delete", "primitive/same"]);

    declare("third", "Delete");
    wait_for_reason("primitive/third", "AlreadyDeclared");
    cluster.plane.kubectl(&["delete", "primitive/first"]);
    wait_for_verdict(&cluster, "third", "Reconciling");
    let path = "/status/conditions/1/lastTransitionTime";
    let age = json!([{"op": "replace", "path": path, "value": "2020-01-01T00:00:00Z"}]).to_string();
    cluster.plane.kubectl(&[
        "patch",
        "primitive/third",
        "--subresource=status",
        "--type=json",
        "--patch",
        &age,
    ]);
    wait_for_reason("primitive/third", "Reconciled");
    cluster.plane.kubectl(&["delete", "primitive/third"]);
    assert!(!exists(), "the only object has deleted it");
}

#[test]
fn bug_retain_of_the_younger_primitive_wins() {
    let cluster = TestCluster::start();
    cluster.create_group();
    for object in ["first", "second"] {
        declare(&cluster, object, "Delete");
        wait_for_verdict(&cluster, object, "Ready");
    }
    declare(&cluster, "second", "Retain");
    for object in ["primitive/second", "primitive/first"] {
        cluster.plane.kubectl(&["delete", object, "--timeout=120s"]);
    }
    assert!(
        cluster.simulation.members.primitives_exist("default/sample", 0),
        "an object has retained the data"
    );
}
