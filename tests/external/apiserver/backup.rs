//! `spec.backup` and `spec.bootstrap`: the status, scheduled verifications, and restores that fail.

use serde_json::{Value, json};
use synod_harness::eventually_blocking;
use synod_proto::admin::v1::{BackupStatus, BackupWindow};

use crate::restore::delete_group;
use crate::test_cluster::TestCluster;

pub(crate) fn bucket(secret: &str) -> Value {
    json!({"url": "s3://backups/shop", "endpoint": "http://127.0.0.1:1", "credentials": {"secretName": secret}})
}

#[test]
fn restore_reports_its_failures_and_no_partition_starts_before_it_is_whole() {
    let cluster = TestCluster::start();
    let members = &cluster.simulation.members;
    let from = |from: Value| json!({"spec": {"bootstrap": {"fromBackup": from}}});
    let mut spec = from(json!({"source": bucket("wrong")}))["spec"].take();
    spec["partitions"] = json!(2);
    cluster.create_group_with(spec);
    cluster.wait_for("Ready", "RestoreFailed", "the store is empty");
    members.with_store(|store| store.partitions = 3);
    cluster.wait_for("Ready", "RestoreFailed", "spec.partitions is 2, but the backup has 3");
    assert_eq!(cluster.plane.find("configmap/sample-p0"), None);

    members.with_store(|store| (store.partitions, store.damage) = (2, Some("wrong key")));
    cluster.patch_group(from(json!({"source": bucket("right")})));
    cluster.wait_for("Ready", "RestoreFailed", "wrong key");
    let restore = || cluster.group().status.unwrap().restore;
    eventually_blocking("the status has the failure", || {
        restore().is_some_and(|it| it.failure.contains("wrong key"))
    });
    eventually_blocking("all pods have the corrected spec", || {
        let revisions = cluster.each("statefulsets", "/status/updateRevision");
        let expected: Vec<_> = revisions.into_iter().flat_map(|revision| vec![revision; 3]).collect();
        let secrets = cluster.each("statefulsets", "/spec/template/spec/volumes/0/secret/secretName");
        secrets == ["right", "right"]
            && cluster.each("pods", "/metadata/labels/controller-revision-hash") == expected
    });

    members.with_store(|store| (store.percent, store.damage) = (40, None));
    cluster.patch_group(from(json!({"time": "2026-03-01T12:00:00Z"})));
    cluster.wait_for("SpecRejected", "InvalidSpec", "a restore never overwrites a group");
    // The stored decision applies even without the field.
    cluster.patch_group(json!({"spec": {"bootstrap": null}}));
    cluster.wait_for("Ready", "Restoring", "partition 1: restoring the backup: 40%");
    eventually_blocking("the status has the progress", || {
        restore().is_some_and(|it| it.percent == 40 && it.failure.is_empty())
    });
    assert_eq!([0, 1].map(|partition| members.bootstrap_variants("default/sample", partition)), [0, 0]);

    members.with_store(|store| store.percent = 100);
    eventually_blocking("the group is ready", || cluster.is_group_ready_with(6));
    assert_eq!(restore(), None);
    let times = members.with_store(|store| Vec::from_iter(store.restored.clone()));
    let [time_ms] = times[..] else { panic!("the partitions got several plans: {times:?}") };
    let restored = cluster.group().status.unwrap().restored_from.unwrap();
    assert_eq!(
        (restored.id.as_str(), restored.time),
        ("old", format!("1970-01-01T00:00:{:02}Z", time_ms / 1_000))
    );
}

#[test]
fn bug_same_manifest_starts_empty_or_from_kept_volumes_or_from_the_backup() {
    let cluster = TestCluster::start();
    let members = &cluster.simulation.members;
    let spec = json!({"partitions": 2, "backup": {"destination": bucket("s3"), "restoreIfExists": true}});
    let origin = || {
        eventually_blocking("the group is ready", || cluster.is_group_ready_with(6));
        let status = cluster.group().status.unwrap();
        (status.adopted_from, status.restored_from.map(|it| it.id))
    };
    members.with_store(|store| store.damage = Some("the store is down"));
    cluster.create_group_with(spec.clone());
    cluster.wait_for("Ready", "RestoreFailed", "the store is down");
    assert_eq!(["configmap/sample-p0", "configmap/sample-p1"].map(|it| cluster.plane.find(it)), [None, None]);
    members.with_store(|store| store.damage = None);
    assert_eq!(origin(), (None, None));

    let first = cluster.group().metadata.uid;
    members.with_store(|store| (store.partitions, store.percent) = (2, 100));
    for _ in 0..2 {
        delete_group(&cluster);
        cluster.create_group_with(spec.clone());
        assert_eq!(origin(), (first.clone(), None));
    }

    delete_group(&cluster);
    // The claims stay, as after a loss during a restore.
    members.forget_group("default/sample");
    cluster.create_group_with(spec);
    assert_eq!(origin(), (first, Some("old".to_owned())));
    assert_eq!(members.with_store(|store| store.restored.len()), 1, "all partitions get the same plan");
}

#[test]
fn bug_new_group_waits_for_its_store_and_for_a_decision_but_a_running_one_does_not() {
    let cluster = TestCluster::start();
    let members = &cluster.simulation.members;
    let set = |backup: Value| cluster.patch_group(json!({"spec": {"backup": backup}}));
    members.with_store(|store| (store.partitions, store.damage) = (2, Some("the store is down")));
    cluster
        .create_group_with(json!({"partitions": 2, "replicas": 1, "backup": {"destination": bucket("s3")}}));
    cluster.wait_for("Ready", "BackupUnreadable", "the store is down");
    members.with_store(|store| store.damage = None);
    set(json!({"skipRestore": "older"}));
    cluster.wait_for("Ready", "BackupFound", "has left the backup old,");
    assert_eq!(["configmap/sample-p0", "configmap/sample-p1"].map(|it| cluster.plane.find(it)), [None, None]);

    set(json!({"skipRestore": "old"}));
    cluster.wait_until_healthy(2);
    assert_eq!(cluster.group().status.unwrap().restored_from, None);
    members.with_store(|store| store.damage = Some("the store is down"));
    set(json!({"skipRestore": null}));
    cluster.wait_until_healthy(2);
}

#[test]
fn group_does_not_start_empty_when_its_backup_is_removed_from_the_spec() {
    let cluster = TestCluster::start();
    cluster.create_group_with(json!({"bootstrap": {"fromBackup": {"source": bucket("s3")}}}));
    cluster.wait_for("Ready", "RestoreFailed", "the store is empty");
    cluster.patch_group(json!({"spec": {"bootstrap": null}}));
    cluster.wait_for("SpecRejected", "InvalidSpec", "does not start empty");
    cluster.trigger_reconciliation();
    cluster.trigger_reconciliation();
    assert_eq!(cluster.plane.find("configmap/sample-p0"), None);
    assert_eq!(cluster.simulation.members.bootstrap_variants("default/sample", 0), 0);
}

#[test]
fn status_has_the_window_and_the_result_of_the_scheduled_verification() {
    let cluster = TestCluster::start();
    let started = tokio::time::Instant::now();
    let report = |problem: &str| {
        let windows = vec![BackupWindow { from_ms: 1_000, until_ms: 5_000 }];
        let status = BackupStatus { windows, problem: problem.to_owned(), ..BackupStatus::default() };
        cluster.simulation.members.with_store(|store| store.status = Some(status));
        cluster.trigger_reconciliation();
    };
    cluster.create_group_with(json!({"backup": {"destination": {"url": "file:///backups"}}}));
    cluster.wait_for("SpecRejected", "InvalidSpec", "spec.backup.destination.volumeClaimName: required");
    cluster.patch_group(json!({"spec": {"backup": {"destination": bucket("s3")}}}));
    eventually_blocking("the group is ready", || cluster.is_group_ready_with(3));
    cluster.wait_for("BackedUp", "Starting", "first base: 0");
    assert_eq!(cluster.plane.find("job/sample-verify"), None);

    report("the bucket is full");
    cluster.wait_for("BackedUp", "UploadFailed", "partition 0: the bucket is full");
    assert!(cluster.is_group_ready_with(3));
    report("");
    assert_eq!(cluster.wait_for("BackedUp", "Current", "").status, "True");
    assert_eq!(
        cluster.group().status.unwrap().backup.unwrap().restorable_until.unwrap(),
        "1970-01-01T00:00:05Z"
    );
    cluster.assert_no_writes();
    let first = cluster.plane.find("job/sample-verify").unwrap()["metadata"].take();
    assert_eq!(first["ownerReferences"][0]["name"], "sample");

    let condition = |type_| json!({"type": type_, "status": "True", "reason": "BackoffLimitExceeded", "message": "killed"});
    let status = json!({"startTime": first["creationTimestamp"], "conditions": [condition("FailureTarget"), condition("Failed")]});
    let patch = json!({"status": status}).to_string();
    let arguments = ["patch", "job/sample-verify", "--subresource=status", "--type=merge", "--patch", &patch];
    let output = cluster.plane.run(&arguments, None);
    assert!(output.status.success(), "{output:?}");
    cluster.trigger_reconciliation();
    cluster.wait_for("BackedUp", "VerificationFailed", "kubectl logs job/sample-verify");
    cluster.patch_group(json!({"spec": {"backup": {"verifyInterval": "1s"}}}));
    eventually_blocking("there is a new Job", || {
        cluster.trigger_reconciliation();
        cluster.plane.find("job/sample-verify").is_some_and(|job| job["metadata"]["uid"] != first["uid"])
    });
    cluster.wait_for("BackedUp", "VerificationFailed", "killed");

    let about_secrets = cluster.proxy.requests_since(started, |it| it.summary().contains("secrets/s3"));
    assert!(about_secrets.is_empty(), "the operator has read the credentials");
}
