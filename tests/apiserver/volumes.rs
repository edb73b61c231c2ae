//! Expansion of volumes, including those of replicas that are added later.

use serde_json::{Value, json};
use synod_harness::eventually_blocking;

use crate::test_cluster::TestCluster;

const CLASS: &str = r#"{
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
