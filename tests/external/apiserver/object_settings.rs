//! Settings of the Services and volume claims of a running group.

use serde_json::{Value, json};
use synod_harness::eventually_blocking;

use crate::test_cluster::TestCluster;

#[test]
fn services_and_claims_follow_the_spec_without_a_restart() {
    let cluster = TestCluster::start();
    cluster.create_group();
    eventually_blocking("the group is ready", || cluster.is_group_ready_with(3));
    let pods = cluster.each("pods", "/metadata/uid");
    let services = |pointer| json!(cluster.each("services", pointer)[1..]);
    let claims = |pointer| json!(cluster.each("persistentvolumeclaims", pointer));

    cluster.patch_group(json!({"spec": {
        "service": {"type": "LoadBalancer", "labels": {"team": "a"}, "annotations": {"x": "1"}, "partitionAnnotations": {"x": "2"}},
        "storage": {"labels": {"team": "b"}, "annotations": {"x": "3"}},
    }}));
    cluster.wait_for("Ready", "Reconciled", "");
    assert_eq!(services("/spec/type"), json!(["LoadBalancer", "ClusterIP", "ClusterIP"]));
    assert_eq!(services("/metadata/labels/team"), json!(["a", "a", "a"]));
    assert_eq!(services("/metadata/annotations/x"), json!(["1", "2", "2"]));
    assert_eq!(claims("/metadata/labels/team"), json!(["b", "b", "b"]));
    assert_eq!(claims("/metadata/annotations/x"), json!(["3", "3", "3"]));
    cluster.assert_no_writes();

    cluster.patch_group(json!({"spec": {"service": null, "storage": {"labels": null, "annotations": null}}}));
    cluster.wait_for("Ready", "Reconciled", "");
    assert_eq!(services("/spec/type"), json!(["ClusterIP", "ClusterIP", "ClusterIP"]));
    for pointer in ["/metadata/labels/team", "/metadata/annotations/x"] {
        assert_eq!(
            [services(pointer), claims(pointer)],
            [json!([null, null, null]), json!([null, null, null])]
        );
    }
    assert!(
        !cluster
            .each("persistentvolumeclaims", "/metadata/annotations/synod.dev~1data-of")
            .contains(&Value::Null)
    );
    assert_eq!(cluster.each("pods", "/metadata/uid"), pods);
}
