//! Kubernetes nodes that are drained, deleted or rebuilt.

use axum::http::StatusCode;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};
use synod_harness::eventually_blocking;

use crate::control_plane::ControlPlane;
use crate::proxy::Decision;
use crate::test_cluster::TestCluster;

const LOCAL: (&str, &str) = ("kubernetes.io/hostname", "worker-2");
const ZONAL: (&str, &str) = ("topology.kubernetes.io/zone", "c");

fn claims(cluster: &TestCluster) -> Vec<Value> {
    cluster.each("persistentvolumeclaims", "/metadata/uid")
}

/// Gives the last pod a volume for the nodes with a label.
fn bind_volume(cluster: &TestCluster, (label, value): (&str, &str)) {
    cluster.create_node(2);
    let term = json!({"matchExpressions": [{"key": label, "operator": "In", "values": [value]}]});
    let volume = json!({
        "apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "data-sample-p0-2"},
        "spec": {
            "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "10Gi"},
            "csi": {"driver": "disks.example.com", "volumeHandle": "2"},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
        },
    });
    cluster.plane.apply(&volume.to_string());
    cluster.plane.kubectl(&[
        "annotate",
        "pvc/data-sample-p0-2",
        "volume.kubernetes.io/selected-node=worker-2",
    ]);
    cluster.patch_status("pvc/data-sample-p0-2", json!({"phase": "Bound"}));
}

/// Deletes the node of the last pod, which has such a volume. Kubernetes then removes the pod.
fn lose_node(cluster: &TestCluster, affinity: (&str, &str)) {
    bind_volume(cluster, affinity);
    cluster.simulation.members.power_off("default/sample-p0-2");
    cluster.plane.kubectl(&["delete", "node/worker-2", "pod/sample-p0-2", "--force", "--wait=false"]);
}

fn assert_nothing_is_deleted(cluster: &TestCluster) {
    cluster.assert_no_writes();
    let traffic = cluster.proxy.traffic();
    assert!(traffic.iter().any(|it| it.path.contains("/persistentvolumes/") && it.succeeded()));
    assert!(traffic.iter().all(|it| it.method != "DELETE"));
}

#[test]
fn bug_member_on_a_deleted_node_is_replaced_by_the_command_or_the_setting() {
    let cluster = TestCluster::start();
    cluster.create_group();
    cluster.wait_until_healthy(3);
    let before = claims(&cluster);
    lose_node(&cluster, LOCAL);
    let problem = "is on Kubernetes node worker-2, which was deleted";
    cluster.wait_for("Reconciling", "PodsBlocked", problem);
    assert_eq!(cluster.stall("blockedSince", problem), "PodsBlocked");
    assert_nothing_is_deleted(&cluster);
    cluster.follow("Stalled", problem);
    cluster.wait_until_healthy(3);

    lose_node(&cluster, LOCAL);
    cluster.wait_for("Ready", "PodsBlocked", "set spec.storage.whenNodeLost to Delete");
    cluster.patch_group(json!({"spec": {"storage": {"whenNodeLost": "Delete"}}}));
    cluster.wait_until_healthy(3);
    assert_eq!(claims(&cluster)[..2], before[..2]);
}

#[test]
fn zonal_volume_is_kept_when_its_node_is_deleted() {
    let cluster = TestCluster::start();
    cluster.create_group_with(json!({"storage": {"whenNodeLost": "Delete"}}));
    cluster.wait_until_healthy(3);
    lose_node(&cluster, ZONAL);
    cluster.wait_for("Ready", "PodsBlocked", "cannot be scheduled");
    assert_nothing_is_deleted(&cluster);
}

#[test]
fn local_volume_is_kept_until_the_api_server_confirms_that_its_node_is_gone() {
    let cluster = TestCluster::start();
    cluster.create_group_with(json!({"storage": {"whenNodeLost": "Delete"}}));
    cluster.wait_until_healthy(3);
    let before = claims(&cluster);
    cluster.proxy.decide(|request| match request.path.ends_with("/nodes") {
        true => Decision::Fail(StatusCode::FORBIDDEN),
        false => Decision::Forward,
    });
    lose_node(&cluster, LOCAL);
    cluster.wait_for("Ready", "PodsBlocked", "cannot be scheduled");
    assert_nothing_is_deleted(&cluster);

    cluster.proxy.decide(|_| Decision::Forward);
    cluster.wait_until_healthy(3);
    assert_ne!(claims(&cluster)[2], before[2]);
}

/// Reports that the kubelet does not find the volume of the last pod, first and last so many seconds after the creation of its node.
fn miss_volume(cluster: &TestCluster, first: i64, last: i64) {
    let (node, pod) =
        (cluster.plane.find("node/worker-2").unwrap(), cluster.plane.find("pod/sample-p0-2").unwrap());
    let created: Timestamp = node["metadata"]["creationTimestamp"].as_str().unwrap().parse().unwrap();
    let event = json!({
        "apiVersion": "v1", "kind": "Event", "type": "Warning", "reason": "FailedMount", "metadata": {"name": "mount"},
        "involvedObject": {"kind": "Pod", "namespace": "default", "name": "sample-p0-2", "uid": pod["metadata"]["uid"]},
        "firstTimestamp": created + SignedDuration::from_secs(first), "lastTimestamp": created + SignedDuration::from_secs(last),
        "message": format!(r#"MountVolume.NewMounter initialization failed for volume "data-sample-p0-2" : path "/{last}" does not exist"#),
    });
    cluster.plane.apply(&event.to_string());
}

#[test]
fn bug_member_on_a_rebuilt_node_is_replaced_once_its_volume_stays_missing() {
    let cluster = TestCluster::start();
    cluster.create_group_with(json!({"storage": {"whenNodeLost": "Delete"}}));
    cluster.wait_until_healthy(3);
    let before = claims(&cluster);
    bind_volume(&cluster, LOCAL);
    // The times of objects have whole seconds.
    eventually_blocking("the node is newer than the volume", || {
        cluster.plane.kubectl(&["delete", "node/worker-2"]);
        cluster.create_node(2);
        let [node, volume] =
            ["nodes", "persistentvolumes"].map(|kind| cluster.each(kind, "/metadata/creationTimestamp"));
        node != volume
    });
    let uid = || cluster.plane.find("pod/sample-p0-2").map(|pod| pod["metadata"]["uid"].clone());
    let old = uid();
    cluster.plane.kubectl(&["label", "pvc/data-sample-p0-2", "wiped=true"]);
    cluster.plane.kubectl(&["delete", "pod/sample-p0-2", "--wait=false"]);
    eventually_blocking("the pod is created again", || uid().is_some_and(|new| Some(new) != old));

    // The disks might not be mounted yet: on a new node, and after the reboot of one that has had the volume.
    for (first, last) in [(5, 50), (3_600, 3_700)] {
        miss_volume(&cluster, first, last);
        cluster.wait_for_text(
            "Ready",
            &format!(
                "{last}\" does not exist: if the volume does not return, replace the member with `kubectl"
            ),
        );
        assert_nothing_is_deleted(&cluster);
    }
    miss_volume(&cluster, 5, 70);
    cluster.wait_until_healthy(3);
    assert!(claims(&cluster)[..2] == before[..2] && claims(&cluster)[2] != before[2]);
}

/// Whether the API server would evict a pod now.
fn can_evict(cluster: &TestCluster, ordinal: u32) -> bool {
    let name = format!("sample-p0-{ordinal}");
    let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}});
    let path = format!("/api/v1/namespaces/default/pods/{name}/eviction?dryRun=All");
    let output = cluster.plane.run(&["create", "--raw", &path, "-f", "-"], Some(&eviction.to_string()));
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() || error.contains("disruption budget"), "{error}");
    output.status.success()
}

fn wait_for_exemptions(cluster: &TestCluster, pods: &Value) {
    eventually_blocking(&format!("the budget blocks all pods except {pods}"), || {
        cluster.trigger_reconciliation();
        let budget = cluster.plane.find("poddisruptionbudget/sample-p0").unwrap();
        budget["spec"]["selector"]["matchExpressions"][0]["values"] == *pods
            && budget["status"]["observedGeneration"] == budget["metadata"]["generation"]
            && budget["status"]["disruptionsAllowed"] == 0
    });
}

#[test]
fn drain_passes_a_blocked_budget_only_while_the_partition_can_spare_the_pod() {
    let cluster = TestCluster::start();
    (1..3).for_each(|ordinal| cluster.create_node(ordinal));
    cluster.create_group_with(json!({"replicas": 5}));
    cluster.wait_until_healthy(5);
    let fail = |pod: &str| {
        cluster.simulation.members.power_off(&format!("default/{pod}"));
        cluster.patch_status(
            &format!("pod/{pod}"),
            json!({"conditions": [{"type": "Ready", "status": "False"}]}),
        );
    };
    fail("sample-p0-4");
    wait_for_exemptions(&cluster, &Value::Null);
    assert!(!can_evict(&cluster, 1));

    cluster.plane.kubectl(&["cordon", "worker-1"]);
    wait_for_exemptions(&cluster, &json!(["sample-p0-1"]));
    assert_eq!([0, 1, 2].map(|ordinal| can_evict(&cluster, ordinal)), [false, true, false]);
    cluster.plane.kubectl(&["drain", "worker-1", "--timeout=120s"]);
    cluster.plane.kubectl(&["uncordon", "worker-1"]);
    cluster.plane.kubectl(&["cordon", "worker-2"]);
    wait_for_exemptions(&cluster, &json!(["sample-p0-2"]));
    for (paused, exempt) in [(true, Value::Null), (false, json!(["sample-p0-2"]))] {
        let patch = json!({"spec": {"paused": paused}}).to_string();
        cluster.plane.kubectl(&["patch", "partitiongroup/sample", "--type=merge", "--patch", &patch]);
        wait_for_exemptions(&cluster, &exempt);
        assert_eq!(cluster.each("poddisruptionbudgets", "/spec/maxUnavailable"), [json!(u8::from(paused))]);
    }

    fail("sample-p0-3");
    wait_for_exemptions(&cluster, &Value::Null);
    assert!(!can_evict(&cluster, 2), "only a majority is left");
}

#[test]
fn operator_works_without_permission_to_read_nodes() {
    let plane = ControlPlane::from_pool();
    let role = plane.kubectl(&["get", "clusterrole/synod-operator-installations", "--output=json"]);
    let mut role: Value = serde_json::from_str(&role).unwrap();
    role["rules"].as_array_mut().unwrap().retain(|rule| rule["resources"][0] == "leases");
    plane.apply(&role.to_string());
    let _operator = plane.start_operator("only");
    plane.apply(include_str!("../../../config/samples/partitiongroup.yaml"));
    plane.wait("statefulset/sample-p0", |set| set["spec"]["replicas"] == 3);
}
