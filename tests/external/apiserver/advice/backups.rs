//! Advice about how a new group starts: empty, or from a backup.

use serde_json::{Value, json};
use synod_proto::admin::v1::{BackupStatus, BackupWindow};

use crate::backup::bucket;
use crate::documented_fixes::between;
use crate::restore::{delete_claims, delete_group};
use crate::test_cluster::TestCluster;

/// Deletes the group and its volumes, and creates it with a backup.
fn create_again(cluster: &TestCluster, mut spec: Value) {
    delete_group(cluster);
    delete_claims(cluster, "synod.dev/group=sample");
    cluster.simulation.members.forget_group("default/sample");
    (spec["replicas"], spec["backup"]) = (json!(1), json!({"destination": bucket("s3")}));
    cluster.create_group_with(spec);
}

fn abandoned_restore_starts_empty(cluster: &TestCluster) {
    cluster.create_group_with(json!({"replicas": 1, "bootstrap": {"fromBackup": {"source": bucket("s3")}}}));
    cluster.wait_for("Ready", "RestoreFailed", "the store is empty");
    cluster.patch_group(json!({"spec": {"bootstrap": null}}));
    cluster.wait_for_text("Stalled", "delete the group and its empty volumes, and create it again");
    create_again(cluster, json!({}));
    cluster.wait_until_healthy(1);
}

fn earlier_backup_is_restored_with_its_partitions(cluster: &TestCluster) {
    let windows = vec![BackupWindow { from_ms: 1_000, until_ms: 5_000 }];
    let status = BackupStatus { windows, earlier_id: "old".to_owned(), ..BackupStatus::default() };
    cluster
        .simulation
        .members
        .with_store(|it| (it.partitions, it.percent, it.status) = (2, 100, Some(status)));
    let message = cluster.wait_for_text("BackedUp", "with spec.bootstrap.fromBackup and this ID").message;
    let bootstrap =
        json!({"fromBackup": {"source": bucket("s3"), "id": between(&message, "the backup ", ",")}});
    create_again(cluster, json!({"bootstrap": bootstrap}));

    let advice = "delete this group and its empty volumes, and create it with partitions: ";
    let message = cluster.wait_for_text("Ready", advice).message;
    let partitions: u32 = between(&message, advice, ",").parse().unwrap();
    create_again(cluster, json!({"partitions": partitions, "bootstrap": bootstrap}));
    cluster.wait_until_healthy(2);
    cluster.wait_for("BackedUp", "Current", "");
}

fn change_of_the_restored_time_is_reverted(cluster: &TestCluster) {
    let set_time =
        |time: &str| cluster.patch_group(json!({"spec": {"bootstrap": {"fromBackup": {"time": time}}}}));
    set_time("2026-03-01T12:00:00Z");
    let message = cluster.wait_for_text("Stalled", "revert the change").message;
    set_time(between(&message, "with time: ", ","));
    cluster.wait_until_healthy(2);
}

fn group_with_another_name_starts_next_to_kept_volumes(cluster: &TestCluster) {
    delete_group(cluster);
    cluster.create_group_with(json!({"replicas": 1}));
    cluster.wait_for_text("Ready", "to start empty, use another name for the group");
    let mut group = cluster.plane.find("partitiongroup/sample").unwrap();
    group["metadata"] = json!({"name": "other"});
    group.as_object_mut().unwrap().remove("status");
    cluster.plane.apply(&group.to_string());
    cluster.plane.kubectl(&["wait", "--for=condition=Ready", "partitiongroup/other", "--timeout=120s"]);
}

#[test]
fn group_is_created_again_with_the_advised_spec() {
    let cluster = TestCluster::start();
    abandoned_restore_starts_empty(&cluster);
    earlier_backup_is_restored_with_its_partitions(&cluster);
    change_of_the_restored_time_is_reverted(&cluster);
    group_with_another_name_starts_next_to_kept_volumes(&cluster);
}
