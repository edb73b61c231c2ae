//! Advice about volumes that have the only copy of a partition, and are missing or in the wrong place.

use serde_json::json;

use super::restart;
use crate::documented_fixes::between;
use crate::restore::delete_group;
use crate::test_cluster::TestCluster;

const FIRST: &str = "default/sample-p0-0";
const SECOND: &str = "default/sample-p1-0";

/// Exchanges volumes while no pod runs.
fn rebind(cluster: &TestCluster, pairs: &[(&str, &str)]) {
    let members = &cluster.simulation.members;
    members.stop(FIRST);
    members.stop(SECOND);
    pairs.iter().for_each(|(a, b)| members.exchange_volumes(a, b));
    restart(cluster, FIRST);
    restart(cluster, SECOND);
}

fn original_data_returns(cluster: &TestCluster) {
    rebind(cluster, &[(FIRST, "unused")]);
    cluster
        .wait_for_text("QuorumLost", "make the original data directories of enough members available again");
    rebind(cluster, &[(FIRST, "unused")]);
}

fn lost_volume_returns(cluster: &TestCluster) {
    cluster.simulation.members.stop(FIRST);
    cluster.patch_status("pvc/data-sample-p0-0", json!({"phase": "Lost"}));
    cluster.wait_for_text("Ready", "create its PersistentVolume again");
    // What Kubernetes does when the volume exists again.
    cluster.patch_status("pvc/data-sample-p0-0", json!({"phase": "Bound"}));
    restart(cluster, FIRST);
}

fn kept_volumes_return_after_several_mistakes(cluster: &TestCluster) {
    let (members, uid) = (&cluster.simulation.members, cluster.group().metadata.uid.unwrap());
    delete_group(cluster);
    cluster.plane.kubectl(&["annotate", "pvc", "--all", "synod.dev/data-of-"]);
    // A group with another UID uses other directories.
    members.exchange_volumes(FIRST, "first");
    members.exchange_volumes(SECOND, "second");
    for volume in [FIRST, "first"] {
        members.store_other_data(volume, &uid, "default/sample");
    }
    cluster.create_group_with(json!({"partitions": 2, "replicas": 1}));
    let message = cluster.wait_for_text("Ready", "create it again with the earlier spec.partitions").message;

    delete_group(cluster);
    members.exchange_volumes(FIRST, "first");
    let storage = json!({"restoreFrom": between(&message, "spec.storage.restoreFrom: ", ";")});
    cluster.create_group_with(json!({"partitions": 2, "replicas": 1, "storage": storage}));
    cluster.wait_for_text("Ready", "bind the volumes that have its data to the volume claims again");
    cluster.plane.wait("pod/sample-p0-0", |pod| pod["status"]["phase"] == "Running");

    rebind(cluster, &[(SECOND, "second"), (FIRST, SECOND)]);
    cluster.wait_for_text(
        "Ready",
        "data-sample-p1-0 has the data of partition 0: bind each volume to the claim",
    );
    rebind(cluster, &[(FIRST, SECOND)]);
}

#[test]
fn partitions_continue_when_their_volumes_are_back() {
    let cluster = TestCluster::start();
    let leaders =
        || Vec::from_iter(cluster.group().status.unwrap().partitions.into_iter().map(|it| it.leader));
    cluster.create_group_with(json!({"partitions": 2, "replicas": 1}));
    cluster.wait_until_healthy(2);
    let before = leaders();
    let cases: [fn(&TestCluster); 3] =
        [original_data_returns, lost_volume_returns, kept_volumes_return_after_several_mistakes];
    for (case, follow) in cases.into_iter().enumerate() {
        follow(&cluster);
        cluster.wait_until_healthy(2);
        assert_eq!(leaders(), before, "case {case}");
    }
}
