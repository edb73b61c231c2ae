//! A group that is deleted and created again, with the volumes or also the objects of the deleted one.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use synod_harness::eventually_blocking;

use crate::test_cluster::TestCluster;

/// The kinds of the objects of a group that Kubernetes deletes with it.
const KINDS: &str =
    "statefulsets,services,serviceaccounts,configmaps,poddisruptionbudgets,networkpolicies,pods";

/// Deletes the group with its objects, except for the volumes.
pub(crate) fn delete_group(cluster: &TestCluster) {
    cluster.plane.kubectl(&["delete", "partitiongroup/sample"]);
    // This cluster has no garbage collector. The StatefulSet must be gone before its pods, which it creates again.
    cluster.plane.kubectl(&["delete", "statefulsets", "--all"]);
    cluster.plane.kubectl(&[
        "delete",
        KINDS,
        "--selector=synod.dev/group=sample",
        "--grace-period=0",
        "--force",
    ]);
    eventually_blocking("all pods are gone", || {
        cluster.plane.find("pods").unwrap()["items"].as_array().unwrap().is_empty()
    });
}

/// Deletes the claims with these labels, which no pod uses.
pub(crate) fn delete_claims(cluster: &TestCluster, selector: &str) {
    let claims = format!("$(kubectl get pvc --output=name --selector={selector})");
    let patch = json!({"metadata": {"finalizers": null}});
    cluster.plane.shell(&format!("kubectl patch {claims} --patch '{patch}'")).unwrap();
    cluster.plane.kubectl(&["delete", "pvc", "--selector", selector]);
}

fn create_group(cluster: &TestCluster, storage: &Value) {
    cluster.create_group_with(json!({"storage": storage}));
}

pub(crate) fn members(cluster: &TestCluster) -> BTreeSet<String> {
    let group = cluster.plane.find("partitiongroup/sample").unwrap();
    let members = group["status"]["partitions"][0]["members"].as_array().unwrap().clone();
    members.iter().map(|member| member["id"].as_str().unwrap().to_owned()).collect()
}

/// The message of the condition `Ready` if the group has found old volumes.
fn found_volumes(cluster: &TestCluster) -> Option<String> {
    let group = cluster.plane.find("partitiongroup/sample")?;
    let conditions = group["status"]["conditions"].as_array()?;
    let ready = conditions.iter().find(|it| it["type"] == "Ready" && it["reason"] == "VolumesKept")?;
    ready["message"].as_str().map(str::to_owned)
}

#[test]
fn deleted_group_comes_back_with_its_data() {
    let cluster = TestCluster::start();
    create_group(&cluster, &json!({}));
    eventually_blocking("the group is ready", || cluster.is_group_ready_with(3));
    let uid = cluster.plane.find("partitiongroup/sample").unwrap()["metadata"]["uid"].clone();
    let before = members(&cluster);
    delete_group(&cluster);

    create_group(&cluster, &json!({}));
    eventually_blocking("the group finds the old volumes", || found_volumes(&cluster).is_some());
    let message = found_volumes(&cluster).unwrap();
    let fix = format!("spec.partitions: 1 and spec.storage.restoreFrom: {}", uid.as_str().unwrap());
    assert!(message.contains(&fix), "{message}");
    assert!(cluster.plane.find("statefulset/sample-p0").is_none(), "no pod starts on the old volumes");

    delete_group(&cluster);
    cluster.create_group_with(json!({"storage": {"restoreFrom": uid}, "protocol": {"type": "Paxos"}}));
    cluster.wait_for("Ready", "VolumesKept", "create it again with spec.protocol.type: Raft");

    delete_group(&cluster);
    create_group(&cluster, &json!({"restoreFrom": uid}));
    eventually_blocking("the group is ready again", || cluster.is_group_ready_with(3));
    assert_eq!(members(&cluster), before, "the members have their data");
    assert_uses_data_of(&cluster, &uid);
}

fn assert_uses_data_of(cluster: &TestCluster, uid: &Value) {
    let set = cluster.plane.find("statefulset/sample-p0").unwrap();
    let environment = set["spec"]["template"]["spec"]["containers"][0]["env"].as_array().unwrap().clone();
    let data_dir = environment.iter().find(|variable| variable["name"] == "SYNOD_DATA_DIR").unwrap();
    assert_eq!(data_dir["value"], format!("/var/lib/synod/{}", uid.as_str().unwrap()));
}

/// The objects of the group as a backup tool restores them, without pods.
fn back_up(cluster: &TestCluster) -> Value {
    let kinds = format!("--selector=synod.dev/group=sample {}", KINDS.trim_end_matches(",pods"));
    let mut list: Value =
        serde_json::from_str(&cluster.plane.shell(&format!("kubectl get -o json {kinds}")).unwrap()).unwrap();
    for object in list["items"].as_array_mut().unwrap() {
        let metadata = object["metadata"].take();
        object["metadata"] = json!({"name": metadata["name"], "labels": metadata["labels"], "annotations": metadata["annotations"]});
        object.as_object_mut().unwrap().remove("status");
    }
    list
}

#[test]
fn bug_group_that_is_restored_with_its_objects_continues_with_its_data() {
    let cluster = TestCluster::start();
    let spec = json!({"pod": {"annotations": {"old": "yes"}}, "storage": {"whenDeleted": "Retain"}});
    cluster.create_group_with(spec.clone());
    cluster.wait_for("Ready", "Reconciled", "");
    let (uid, before, backup) = (json!(cluster.group().metadata.uid), members(&cluster), back_up(&cluster));
    delete_group(&cluster);

    // Backup tools can restore the group before its StatefulSets.
    cluster.create_group_with(spec);
    let message = cluster.wait_for("Ready", "VolumesKept", "restoreFrom").message;
    assert!(!message.contains("kubectl"), "nothing else has this data: {message}");
    for object in backup["items"].as_array().unwrap() {
        let output = cluster.plane.run(&["create", "-f", "-"], Some(&object.to_string()));
        assert!(
            output.status.success() || String::from_utf8_lossy(&output.stderr).contains("AlreadyExists"),
            "{output:?}"
        );
    }
    cluster.wait_for("Ready", "Reconciled", "");
    assert_eq!(members(&cluster), before, "the members have their data");
    assert_uses_data_of(&cluster, &uid);
    let owner = json!(cluster.group().metadata.uid);
    for kind in ["statefulsets", "configmaps"] {
        let owners = cluster.each(kind, "/metadata/ownerReferences/0/uid");
        assert!(!owners.is_empty() && owners.iter().all(|it| *it == owner), "{kind}: {owners:?}");
    }

    cluster.patch_group(json!({"spec": {"pod": {"annotations": null}}}));
    cluster.wait_for("Ready", "Reconciled", "");
    assert_eq!(
        cluster.each("pods", "/metadata/annotations/old"),
        vec![Value::Null; 3],
        "the spec is the operator's"
    );
    cluster.patch_group(json!({"spec": {"storage": {"size": "20Gi"}}}));
    cluster.wait_for("Ready", "Reconciled", "");
    assert_uses_data_of(&cluster, &uid);
    cluster.assert_no_writes();
    cluster.patch_group(json!({"spec": {"storage": {"whenDeleted": "Delete"}}}));
    cluster.wait_for("Ready", "Reconciled", "");
    delete_group(&cluster);
    assert!(deletion_times(&cluster).iter().all(Value::is_string), "the claims were those of the group");
}

#[test]
fn bug_group_begins_an_epoch_if_most_of_its_claims_are_copies() {
    let cluster = TestCluster::start();
    cluster.create_group();
    cluster.wait_for("Ready", "Reconciled", "");
    let claims = "persistentvolumeclaims";
    for (copies, epochs) in [(&["data-sample-p0-0"][..], 0), (&["data-sample-p0-0", "data-sample-p0-2"], 1)] {
        cluster.patch_group(json!({"spec": {"paused": true}}));
        cluster.wait_for("Ready", "Reconciled", "");
        cluster.plane.kubectl(
            &[&["annotate", "--overwrite", claims], copies, &["synod.dev/claim-uid=original"]].concat(),
        );
        cluster.assert_no_writes();
        cluster.patch_group(json!({"spec": {"paused": false}}));
        eventually_blocking("the claims are those of the group", || {
            cluster.each(claims, "/metadata/annotations/synod.dev~1claim-uid")
                == cluster.each(claims, "/metadata/uid")
        });
        assert_eq!(cluster.simulation.members.epochs(), epochs);
    }
}

fn deletion_times(cluster: &TestCluster) -> Vec<Value> {
    cluster.each("persistentvolumeclaims", "/metadata/deletionTimestamp")
}

#[test]
fn bug_group_does_not_start_empty_on_volumes_with_other_data() {
    const UID: &str = "0f8fad5b-d9cb-469f-a165-70867728950e";
    let cluster = TestCluster::start();
    let members = &cluster.simulation.members;
    members.store_other_data("default/sample-p0-1", UID, "default/sample");
    create_group(&cluster, &json!({"whenDeleted": "Delete"}));
    let message = cluster.wait_for("Ready", "VolumesKept", &format!("restoreFrom: {UID};")).message;
    assert!(message.starts_with("data-sample-p0-1 has the data of a deleted group"), "{message}");
    eventually_blocking("the advice to delete the group is safe, and restoreFrom can follow", || {
        let fields = ["/metadata/ownerReferences", "/metadata/annotations/synod.dev~1data-of"];
        fields.iter().all(|field| cluster.each("persistentvolumeclaims", field) == vec![Value::Null; 3])
    });
    cluster.assert_no_writes();
    assert_eq!(members.bootstrap_variants("default/sample", 0), 0);

    delete_group(&cluster);
    members.store_other_data("default/sample-p0-1", UID, "earlier/sample");
    create_group(&cluster, &json!({"restoreFrom": UID, "whenDeleted": "Delete"}));
    let message = cluster
        .wait_for("Ready", "VolumesKept", "has the data of group \"sample\" in namespace \"earlier\"")
        .message;
    delete_group(&cluster);
    assert_eq!(deletion_times(&cluster), vec![Value::Null; 3]);

    assert!(message.ends_with("to start empty, use other volumes"), "{message}");
    members.exchange_volumes("default/sample-p0-1", "unused");
    cluster.create_group();
    cluster.wait_until_healthy(3);
}
