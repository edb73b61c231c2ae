//! `spec.hibernated`: the pods stop, and the members and volumes stay.

use axum::http::StatusCode;
use serde_json::json;
use synod_harness::eventually_blocking;
use synod_proto::admin::v1::{BackupStatus, BackupWindow};

use crate::backup::bucket;
use crate::proxy::Decision;
use crate::readiness::change;
use crate::restore::members;
use crate::test_cluster::TestCluster;

fn pods(cluster: &TestCluster) -> usize {
    cluster.each("pods", "").len()
}

fn set_queued_bytes(cluster: &TestCluster, queued_bytes: u64) {
    let windows = vec![BackupWindow { from_ms: 1_000, until_ms: 5_000 }];
    let status = BackupStatus { windows, queued_bytes, ..BackupStatus::default() };
    cluster.simulation.members.with_store(|store| store.status = Some(status));
}

#[test]
fn group_stops_and_resumes_with_its_members_and_is_never_stalled() {
    let cluster = TestCluster::start();
    cluster.create_group_with(json!({"storage": {"whenScaled": "Delete"}}));
    cluster.create_primitive("jobs");
    cluster.wait_until_healthy(3);
    eventually_blocking("the primitive exists", || cluster.primitives_have_reason("Reconciled"));
    let kept = || (members(&cluster), cluster.each("persistentvolumeclaims", "/metadata/uid"));
    let before = kept();
    let error = cluster.plane.shell("kubectl scale pgroup/sample --replicas=0").unwrap_err();
    assert!(error.contains("set spec.hibernated to true"), "{error}");

    change(&cluster, &json!({"hibernated": true}));
    cluster.wait_for("Ready", "Hibernated", "set spec.hibernated to false");
    assert_eq!((pods(&cluster), kept()), (0, before.clone()));
    for type_ in ["QuorumLost", "Degraded", "Progressing"] {
        assert_eq!(cluster.wait_for_text(type_, "").status, "False", "{type_}");
    }
    assert!(cluster.primitives_have_reason("Reconciled"));
    let series = cluster.operator.metrics();
    assert!(series.keys().all(|it| !it.starts_with("synod_operator_partition_has_leader")), "{series:#?}");

    // A tool starts the pods, and the spec asks for other members.
    cluster.plane.kubectl(&["scale", "statefulset/sample-p0", "--replicas=1"]);
    cluster.plane.wait("statefulset/sample-p0", |set| set["spec"]["replicas"] == 0);
    for replicas in [1, 7] {
        cluster.patch_group(json!({"spec": {"replicas": replicas}}));
        cluster.wait_for("Ready", "Hibernated", "");
    }
    assert_eq!(kept(), before);

    change(&cluster, &json!({"hibernated": false, "replicas": 3}));
    assert_eq!((pods(&cluster), kept()), (3, before));
    cluster.assert_no_writes();
}

#[test]
fn pods_stop_only_after_the_restore_and_the_backup() {
    let cluster = TestCluster::start();
    cluster.simulation.members.with_store(|store| (store.partitions, store.percent) = (1, 50));
    set_queued_bytes(&cluster, 100);
    let (backup, bootstrap) =
        (json!({"destination": bucket("s3")}), json!({"fromBackup": {"source": bucket("s3")}}));
    cluster.create_group_with(json!({"backup": backup, "bootstrap": bootstrap, "hibernated": true}));
    cluster.wait_for("Ready", "Restoring", "");
    cluster.wait_for("Hibernated", "Hibernating", "not all partitions have been bootstrapped or restored");

    cluster.simulation.members.with_store(|store| store.percent = 100);
    cluster.wait_for("Reconciling", "Hibernating", "the last writes wait for their upload");
    cluster.assert_no_writes();
    assert_eq!(pods(&cluster), 3);

    set_queued_bytes(&cluster, 0);
    cluster.wait_for("Ready", "Hibernated", "");
    cluster.wait_for("BackedUp", "Current", "");
    assert_eq!(pods(&cluster), 0);
}

#[test]
fn group_resumes_with_its_earlier_pods_and_a_bad_image_stops_at_one() {
    let cluster = TestCluster::start();
    cluster.create_group_with(json!({"hibernated": true}));
    cluster.wait_for("Ready", "Hibernated", "");
    // As after a restore of the namespace, another field manager has the record.
    let record = json!({
        "apiVersion": "apps/v1", "kind": "StatefulSet",
        "metadata": {"name": "sample-p0", "annotations": {"synod.dev/hibernated-pods": "3"}},
    });
    cluster.plane.shell(&format!("echo '{record}' | kubectl apply --server-side -f -")).unwrap();
    cluster.patch_group(json!({"spec": {"pod": {"image": "localhost/synod:broken"}}}));
    cluster.wait_for("Ready", "Hibernated", "");

    // The volumes take a while to attach.
    cluster.plane.kubectl(&["label", "pvc", "--all", "wiped=true"]);
    cluster.patch_group(json!({"spec": {"hibernated": false}}));
    let broken = || {
        cluster
            .each("pods", "/spec/containers/0/image")
            .iter()
            .filter(|it| *it == "localhost/synod:broken")
            .count()
    };
    eventually_blocking("the pods exist", || pods(&cluster) == 3);
    for is_hibernated in [false, true, false] {
        cluster.patch_group(json!({"spec": {"hibernated": is_hibernated}}));
        cluster.wait_for("Hibernated", if is_hibernated { "Hibernating" } else { "Resuming" }, "");
        cluster.operator.wait_for_reconciliations(5);
        assert_eq!(broken(), 0, "a pod was replaced before it could start");
    }
    cluster.plane.kubectl(&["label", "pvc", "--all", "wiped-"]);
    cluster.plane.kubectl(&["annotate", "statefulset/sample-p0", "attached=true"]);
    eventually_blocking("one pod is updated", || broken() > 0);
    cluster.operator.wait_for_reconciliations(5);
    assert_eq!((broken(), cluster.group().status.unwrap().ready_partitions), (1, 1));
    for record in ["hibernated-pods", "resumed-at"] {
        assert_eq!(
            cluster.each("statefulsets", &format!("/metadata/annotations/synod.dev~1{record}")),
            [json!(null)]
        );
    }
}

#[test]
fn group_that_is_paused_while_it_resumes_becomes_ready() {
    let cluster = TestCluster::start();
    cluster.create_group_with(json!({"hibernated": true}));
    cluster.wait_for("Ready", "Hibernated", "");
    // The volumes take a while to attach.
    cluster.plane.kubectl(&["label", "pvc", "--all", "wiped=true"]);
    cluster.patch_group(json!({"spec": {"hibernated": false}}));
    eventually_blocking("the pods exist", || pods(&cluster) == 3);
    cluster.patch_group(json!({"spec": {"paused": true}}));
    cluster.wait_for("Hibernated", "Resuming", "");
    cluster.plane.kubectl(&["label", "pvc", "--all", "wiped-"]);
    cluster.plane.kubectl(&["annotate", "statefulset/sample-p0", "attached=true"]);
    cluster.wait_for("Ready", "Reconciled", "");
}

#[test]
fn hibernation_names_the_misspelled_class_that_it_waits_for() {
    let cluster = TestCluster::start();
    cluster.create_group_with(json!({"storage": {"storageClassName": "slow", "whenScaled": "Delete"}}));
    cluster.wait_until_healthy(3);
    crate::obstacles::limit(&cluster, "persistentvolumeclaims", 3);
    crate::volumes::set_class(&cluster, "fsat");
    cluster.patch_group(json!({"spec": {"hibernated": true}}));
    cluster.wait_for("Hibernated", "Hibernating", "the StorageClass \"fsat\" does not exist");
    assert_eq!(cluster.group().status.unwrap().ready_members, 3);
}

#[test]
fn group_keeps_serving_while_its_pods_cannot_be_stopped() {
    let cluster = TestCluster::start();
    cluster.create_group();
    cluster.wait_until_healthy(3);
    cluster.proxy.decide(|request| match request.writes() && request.path.contains("/statefulsets/") {
        true => Decision::Fail(StatusCode::FORBIDDEN),
        false => Decision::Forward,
    });
    cluster.patch_group(json!({"spec": {"hibernated": true}}));
    cluster.wait_for("Ready", "NotApplied", "cannot write StatefulSet");
    assert_eq!(cluster.group().status.unwrap().ready_members, 3);
    cluster.proxy.decide(|_| Decision::Forward);
    cluster.wait_for_text("Ready", "the group is hibernated");
}
