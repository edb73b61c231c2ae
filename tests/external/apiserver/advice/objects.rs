//! Follows the advice about damaged and foreign objects until the group is ready.

use serde_json::json;

use crate::readiness::change;
use crate::test_cluster::TestCluster;

#[test]
fn member_with_a_deleted_claim_or_a_lost_volume_is_replaced_by_the_command() {
    let cluster = TestCluster::start();
    cluster.create_group();
    cluster.wait_until_healthy(3);
    cluster.plane.kubectl(&["delete", "pvc/data-sample-p0-1", "--wait=false"]);
    assert_eq!(cluster.follow("Degraded", "data-sample-p0-1 was deleted"), "VolumesDeleted");
    cluster
        .plane
        .wait("persistentvolumeclaim/data-sample-p0-1", |it| it["metadata"]["deletionTimestamp"].is_null());
    // The status might be older than the new claim.
    cluster.trigger_reconciliation();
    cluster.trigger_reconciliation();
    cluster.wait_until_healthy(3);

    cluster.simulation.members.stop("default/sample-p0-2");
    cluster.patch_status("pvc/data-sample-p0-2", json!({"phase": "Lost"}));
    assert_eq!(cluster.follow("Ready", "the volume of data-sample-p0-2 is lost"), "PodsBlocked");
    cluster.wait_until_healthy(3);
}

#[test]
fn group_is_ready_after_a_foreign_or_unreadable_config_map_is_deleted() {
    const OBJECT: &str = "configmap/sample-p0";
    let cluster = TestCluster::start();
    cluster.plane.kubectl(&["create", "configmap", "sample-p0"]);
    cluster.create_group();
    cluster.wait_for("Ready", "CannotWrite", "does not belong to this group: delete it");
    cluster.plane.kubectl(&["delete", OBJECT, "--wait=false"]);
    cluster.wait_until_healthy(3);

    change(&cluster, &json!({"paused": true}));
    let own = cluster.plane.find(OBJECT).unwrap()["metadata"].take();
    let metadata =
        json!({"name": own["name"], "labels": own["labels"], "ownerReferences": own["ownerReferences"]});
    cluster.plane.kubectl(&["delete", OBJECT]);
    cluster.plane.apply(&json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}).to_string());
    cluster.patch_group(json!({"spec": {"paused": false}}));
    assert_eq!(cluster.wait_for_text("Ready", "delete the ConfigMap").status, "False");
    cluster.plane.kubectl(&["delete", OBJECT, "--wait=false"]);
    cluster.wait_until_healthy(3);
    assert_eq!(cluster.simulation.members.bootstrap_variants("default/sample", 0), 1);
}

/// The group does not become ready, because simulated replicas have no TLS.
#[test]
fn corrupt_secret_is_created_again_after_its_deletion() {
    const SECRET: &str = "secret/sample-ca";
    let cluster = TestCluster::start();
    cluster.create_group_with_tls();
    cluster.wait_for("CertificatesReady", "Reconciled", "");
    // With the labels, the operator would find the Secret and replace it.
    let patch = json!({"metadata": {"labels": null}, "data": {"ca.crt": "YWJj"}}).to_string();
    cluster.plane.kubectl(&["patch", SECRET, "--type=merge", "--patch", &patch]);
    cluster.wait_for_text("Ready", "Secret \"sample-ca\" is corrupt: delete it");
    cluster.plane.kubectl(&["delete", SECRET, "--wait=false"]);
    cluster.wait_for_text("Ready", "waiting for");
    cluster.wait_for("Degraded", "Reconciled", "");
    assert_ne!(cluster.plane.find(SECRET).unwrap()["data"]["ca.crt"], "YWJj");
}
