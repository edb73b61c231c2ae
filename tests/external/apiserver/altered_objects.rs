//! Objects that the API server stores differently than the operator has sent them.

use serde_json::json;

use crate::admission::Policy;
use crate::readiness::change;
use crate::test_cluster::TestCluster;

#[test]
fn bug_group_with_a_rewritten_image_is_ready_and_edits_are_still_reverted() {
    let cluster = TestCluster::start();
    let policy = Policy(&cluster.plane);
    let image = ("/spec/template/spec/containers/0/image", "'localhost/mirror:1'");
    policy.alter_stateful_sets(&["CREATE", "UPDATE"], &[image]);
    cluster.create_group();
    cluster.wait_until_healthy(3);
    assert_eq!(cluster.each("pods", "/spec/containers/0/image"), ["localhost/mirror:1"; 3]);
    cluster.assert_no_writes();

    cluster.plane.kubectl(&[
        "patch",
        "statefulset/sample-p0",
        r#"--patch={"spec": {"revisionHistoryLimit": 9}}"#,
    ]);
    cluster.plane.wait("statefulset/sample-p0", |set| set["spec"]["revisionHistoryLimit"] == 3);
    change(&cluster, &json!({"pod": {"annotations": {"changed": "yes"}}}));
    assert_eq!(cluster.each("pods", "/metadata/annotations/changed"), ["yes"; 3]);
    cluster.assert_no_writes();
}

#[test]
fn bug_group_with_dropped_values_or_an_added_port_is_ready() {
    let cluster = TestCluster::start();
    let toleration = json!({"key": "dedicated", "operator": "Equal", "value": "", "effect": "NoSchedule"});
    cluster.create_group_with(json!({"pod": {"tolerations": [toleration]}}));
    cluster.wait_until_healthy(3);
    cluster.assert_no_writes();

    change(&cluster, &json!({"pod": {"tolerations": null, "env": [{"name": "NO_PROXY", "value": ""}]}}));
    cluster.assert_no_writes();

    cluster.plane.apply("apiVersion: v1\nkind: Service\nmetadata: {name: sample}\nspec: {ports: [{name: metrics, port: 9090}]}");
    change(&cluster, &json!({"service": {"labels": {"team": "shop"}}}));
    cluster.wait_until_healthy(3);
    cluster.assert_no_writes();
    assert_eq!(cluster.plane.find("service/sample").unwrap()["spec"]["ports"].as_array().unwrap().len(), 2);
}

/// A claim template is immutable, so admission changes it only in a new StatefulSet.
#[test]
fn stateful_set_with_an_altered_claim_template_is_kept_and_updated() {
    let cluster = TestCluster::start();
    let policy = Policy(&cluster.plane);
    let fields = [
        ("/spec/volumeClaimTemplates/0/metadata/labels", "{'backup': 'daily'}"),
        ("/spec/volumeClaimTemplates/0/spec/storageClassName", "'encrypted'"),
        ("/spec/volumeClaimTemplates/0/spec/resources/requests/storage", "'16Gi'"),
        ("/spec/volumeClaimTemplates/0/spec/accessModes", "['ReadWriteOncePod']"),
    ];
    policy.alter_stateful_sets(&["CREATE"], &fields);
    cluster.create_group_with(json!({"storage": {"storageClassName": "fast", "whenScaled": "Delete"}}));
    cluster.wait_until_healthy(3);
    change(&cluster, &json!({"replicas": 5}));
    cluster.assert_no_writes();
    assert_eq!(cluster.each("persistentvolumeclaims", "/spec/storageClassName"), ["encrypted"; 5]);
    assert!(cluster.proxy.traffic().iter().all(|request| request.method != "DELETE"));
}
