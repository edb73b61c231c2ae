//! Expansion of volumes, including those of replicas that are added later.

use axum::http::Method;
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::Api;
use kube::api::{DeleteParams, Preconditions};
use kube::runtime::wait::{await_condition, conditions};
use serde_json::{Value, json};
use synod_api::labels;
use synod_harness::eventually_blocking;

use crate::obstacles::limit;
use crate::proxy::Decision;
use crate::test_cluster::TestCluster;

pub(crate) const CLASS: &str = r#"{
    "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "none", "allowVolumeExpansion": true,
    "metadata": {"name": "growing", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
}"#;

/// The requested size of each volume claim, in order.
fn requested_sizes(cluster: &TestCluster) -> Vec<Value> {
    let claims = cluster.plane.find("persistentvolumeclaims").unwrap();
    let claims = claims["items"].as_array().unwrap();
    claims.iter().map(|claim| claim["spec"]["resources"]["requests"]["storage"].clone()).collect()
}

/// Binds the claims with these ordinals.
fn bind(cluster: &TestCluster, ordinals: std::ops::Range<u32>) {
    for ordinal in ordinals {
        let claim = format!("data-sample-p0-{ordinal}");
        let bound = ["--subresource=status", "--type=merge", r#"--patch={"status": {"phase": "Bound"}}"#];
        cluster.plane.kubectl(&[&["patch", "pvc", &claim], &bound[..]].concat());
    }
}

/// Whether the group is not degraded.
fn is_not_degraded(cluster: &TestCluster) -> bool {
    let group = cluster.plane.find("partitiongroup/sample").unwrap();
    let conditions = group["status"]["conditions"].as_array().unwrap();
    conditions.iter().any(|it| it["type"] == "Degraded" && it["status"] == "False")
}

#[test]
fn new_replicas_get_the_expanded_volume_size() {
    let cluster = TestCluster::start();
    cluster.plane.apply(CLASS);
    cluster.create_group();
    eventually_blocking("the group is ready", || cluster.is_group_ready_with(3));
    assert_eq!(requested_sizes(&cluster), ["10Gi"; 3]);
    bind(&cluster, 0..3);
    let pods = cluster.each("pods", "/metadata/uid");
    cluster.patch_group(json!({"spec": {"replicas": 5, "storage": {"size": "20Gi"}}}));
    eventually_blocking("the group is ready with more members", || cluster.is_group_ready_with(5));
    assert_eq!(requested_sizes(&cluster), ["20Gi"; 5], "unbound claims cannot be expanded");
    assert_eq!(cluster.each("pods", "/metadata/uid")[..3], pods, "no replica restarts");
    bind(&cluster, 3..5);
    eventually_blocking("the group is ready and not degraded", || {
        is_not_degraded(&cluster) && cluster.is_group_ready_with(5)
    });
    cluster.assert_no_writes();
}

#[test]
fn volumes_that_cannot_grow_do_not_affect_the_rest_of_the_group() {
    let cluster = TestCluster::start();
    cluster.plane.apply(&CLASS.replace("\"allowVolumeExpansion\": true", "\"allowVolumeExpansion\": false"));
    cluster.create_group();
    eventually_blocking("the group is ready", || cluster.is_group_ready_with(3));
    bind(&cluster, 0..3);
    cluster.patch_group(json!({"spec": {"storage": {"size": "20Gi"}}}));
    eventually_blocking("the status has the problem", || !is_not_degraded(&cluster));
    let group = cluster.plane.find("partitiongroup/sample").unwrap();
    let conditions = group["status"]["conditions"].as_array().unwrap();
    let degraded = conditions.iter().find(|it| it["type"] == "Degraded").unwrap();
    assert_eq!(degraded["reason"], "VolumesNotExpanded", "{degraded}");
    cluster.wait_for("Ready", "NotApplied", "delete --wait=false pvc/data-sample-p0-0 pod/sample-p0-0");
    cluster.patch_group(json!({"spec": {"replicas": 5}}));
    eventually_blocking("the group is still managed", || cluster.group().status.unwrap().ready_members == 5);

    cluster.patch_group(json!({"spec": {"storage": {"size": "10Gi"}}}));
    eventually_blocking("the group is not degraded", || {
        is_not_degraded(&cluster) && cluster.is_group_ready_with(5)
    });
    assert_eq!(requested_sizes(&cluster), ["10Gi", "10Gi", "10Gi", "20Gi", "20Gi"]);
    cluster.assert_no_writes();
}

/// The classes of the claims that are not deleted.
fn classes(cluster: &TestCluster) -> Vec<Value> {
    let claims = cluster.each("persistentvolumeclaims", "").into_iter();
    let kept = claims.filter(|claim| claim["metadata"]["deletionTimestamp"].is_null());
    kept.map(|claim| claim["spec"]["storageClassName"].clone()).collect()
}

/// Changes the class. The times of objects have whole seconds, so this waits until the claims are from an earlier one.
pub(crate) fn set_class(cluster: &TestCluster, class: &str) {
    eventually_blocking("the claims are from an earlier second", || {
        let now = json!(format!("{:.0}", k8s_openapi::jiff::Timestamp::now()));
        let created = cluster.each("persistentvolumeclaims", "/metadata/creationTimestamp");
        created.len() == cluster.group().spec.replicas as usize
            && created.iter().all(|created| created.as_str() < now.as_str())
    });
    cluster.patch_group(json!({"spec": {"storage": {"storageClassName": class}}}));
}

#[test]
fn bug_mistyped_class_is_corrected_in_place_and_a_running_group_moves_to_another() {
    let cluster = TestCluster::start();
    cluster.create_group_with(json!({"storage": {"storageClassName": "missing"}}));
    set_class(&cluster, "slow");
    cluster.wait_for("Ready", "Reconciled", "");
    assert_eq!(classes(&cluster), ["slow"; 3]);

    set_class(&cluster, "fast");
    cluster.wait_for("Degraded", "VolumesNotMoved", "delete --wait=false pvc/data-sample-p0-0");
    assert_eq!(classes(&cluster), ["slow"; 3], "the policy keeps volumes");
    crate::readiness::change(&cluster, &json!({"storage": {"whenScaled": "Delete"}}));
    assert_eq!(classes(&cluster), ["fast"; 3]);
    assert_eq!(cluster.simulation.members.swaps(), 6, "each member moves to a spare pod and back");
    assert_eq!(cluster.simulation.members.bootstrap_variants("default/sample", 0), 1);
}

#[test]
fn bug_claims_that_never_had_a_volume_do_not_block_a_new_group() {
    let cluster = TestCluster::start();
    cluster.create_group_with(json!({"storage": {"storageClassName": "missing"}}));
    eventually_blocking("the claims exist", || classes(&cluster) == ["missing"; 3]);
    crate::restore::delete_group(&cluster);
    // Kubernetes does not protect a claim without a pod.
    cluster
        .plane
        .shell("kubectl patch $(kubectl get pvc -o name) -p '{\"metadata\": {\"finalizers\": null}}'")
        .unwrap();
    cluster.create_group_with(json!({"storage": {"storageClassName": "fast"}}));
    cluster.wait_for("Ready", "Reconciled", "");
    assert_eq!(classes(&cluster), ["fast"; 3]);
}

#[test]
fn single_replica_moves_to_another_class_as_the_status_advises() {
    let cluster = TestCluster::start();
    cluster.create_group_with(json!({"replicas": 1, "storage": {"storageClassName": "slow"}}));
    cluster.wait_until_healthy(1);
    set_class(&cluster, "fast");
    cluster.wait_for("Degraded", "VolumesNotMoved", "scale the group to 3 replicas");
    cluster.patch_group(json!({"spec": {"replicas": 3}}));
    assert_eq!(cluster.follow("Degraded", "pvc/data-sample-p0-0"), "VolumesNotMoved");
    cluster.wait_until_healthy(3);
    assert_eq!(classes(&cluster), ["fast"; 3]);
}

#[test]
fn volumes_grow_by_the_replacements_that_the_status_advises() {
    let cluster = TestCluster::start();
    cluster.create_group();
    cluster.wait_until_healthy(3);
    bind(&cluster, 0..3);
    cluster.patch_group(json!({"spec": {"storage": {"size": "20Gi"}}}));
    for ordinal in 0..3 {
        assert_eq!(
            cluster.follow("Degraded", &format!("pvc/data-sample-p0-{ordinal}")),
            "VolumesNotExpanded"
        );
    }
    cluster.wait_until_healthy(3);
    assert_eq!(requested_sizes(&cluster), ["20Gi"; 3]);
}

#[test]
fn bug_volumes_stay_if_a_quota_denies_the_spare_pods_of_a_misspelled_class() {
    let cluster = TestCluster::start();
    cluster.create_group_with(json!({"storage": {"storageClassName": "slow", "whenScaled": "Delete"}}));
    cluster.wait_until_healthy(3);
    let claims = cluster.each("persistentvolumeclaims", "/metadata/uid");
    limit(&cluster, "persistentvolumeclaims", 3);
    set_class(&cluster, "growin");

    let reason = cluster.stall("blockedSince", "the StorageClass \"growin\" does not exist");
    assert_eq!(reason, "UnknownStorageClass");
    cluster.trigger_reconciliation();
    cluster.trigger_reconciliation();
    assert_eq!(cluster.each("persistentvolumeclaims", "/metadata/uid"), claims);

    cluster.plane.apply(CLASS);
    cluster.plane.kubectl(&["delete", "quota/few"]);
    set_class(&cluster, "growing");
    cluster.wait_until_healthy(3);
    assert_eq!(classes(&cluster), ["growing"; 3]);
}

#[test]
fn bug_unbound_claim_of_a_removed_pod_does_not_keep_a_misspelled_class() {
    let cluster = TestCluster::start();
    cluster.create_group_with(json!({"storage": {"storageClassName": "fast"}}));
    cluster.wait_until_healthy(3);
    let data_of = cluster.plane.find("persistentvolumeclaim/data-sample-p0-0").unwrap()["metadata"].clone();
    let leave = |ordinal: u32, class: &str, volume: &str| {
        let metadata = json!({
            "name": format!("data-sample-p0-{ordinal}"),
            "labels": data_of["labels"],
            "annotations": {labels::DATA_OF: data_of["annotations"][labels::DATA_OF]},
        });
        let spec = json!({
            "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Gi"}},
            "storageClassName": class, "volumeName": volume,
        });
        let claim =
            json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec});
        cluster.plane.apply(&claim.to_string());
    };
    leave(3, "fast", "");
    leave(4, "slow", "retained");
    leave(5, "fsat", "");

    let remaining = || {
        let claims = cluster.plane.find("persistentvolumeclaims").unwrap();
        let claims = claims["items"].as_array().unwrap().iter();
        let kept = claims.filter(|claim| claim["metadata"]["deletionTimestamp"].is_null());
        Vec::from_iter(kept.map(|claim| claim["spec"]["storageClassName"].clone()))
    };
    eventually_blocking("only the unusable claim is deleted", || {
        remaining() == ["fast", "fast", "fast", "fast", "slow"]
    });
}

#[test]
fn bug_kept_volumes_of_a_deleted_group_are_not_expanded() {
    let cluster = TestCluster::start();
    cluster.plane.apply(CLASS);
    cluster.create_group();
    cluster.wait_until_healthy(3);
    bind(&cluster, 0..3);
    crate::restore::delete_group(&cluster);
    cluster.create_group_with(json!({"storage": {"size": "20Gi"}}));
    cluster.wait_for("Ready", "VolumesKept", "");
    assert_eq!(requested_sizes(&cluster), ["10Gi"; 3]);
}

#[test]
fn bug_stateful_set_does_not_return_with_its_earlier_claim_template() {
    let cluster = TestCluster::start();
    cluster.plane.apply(CLASS);
    cluster.create_group();
    cluster.wait_until_healthy(3);
    let sets = Api::<StatefulSet>::default_namespaced(cluster.simulation.client.clone());
    let uid =
        cluster.plane.find("statefulset/sample-p0").unwrap()["metadata"]["uid"].as_str().map(str::to_owned);
    // The StatefulSet disappears while the operator writes it.
    cluster.proxy.rule(move |request| {
        let (sets, uid) = (sets.clone(), uid.clone());
        Box::pin(async move {
            if request.method == Method::PATCH && request.path.contains("/statefulsets/") {
                let preconditions = Some(Preconditions { uid: uid.clone(), resource_version: None });
                drop(
                    sets.delete("sample-p0", &DeleteParams { preconditions, ..DeleteParams::orphan() }).await,
                );
                await_condition(sets, "sample-p0", conditions::is_deleted(&uid.unwrap())).await.unwrap();
            }
            Decision::Forward
        })
    });
    let change = json!({"storage": {"size": "20Gi"}, "pod": {"annotations": {"changed": "true"}}});
    crate::readiness::change(&cluster, &change);
    let deletions =
        cluster.proxy.traffic().into_iter().filter(|it| it.method == Method::DELETE && it.succeeded());
    assert_eq!(deletions.filter(|it| it.path.contains("/statefulsets/")).count(), 0);
}
