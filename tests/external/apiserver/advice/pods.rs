//! Advice about pods that do not start, do not terminate, or are kept from an update.

use serde_json::{Value, json};

use super::{NODES, pod_of, restart};
use crate::documented_fixes::between;
use crate::restore::members;
use crate::test_cluster::TestCluster;

fn spread(rule: &str) -> Value {
    let constraint =
        json!({"maxSkew": 1, "topologyKey": "topology.kubernetes.io/zone", "whenUnsatisfiable": rule});
    json!({"pod": {"topologySpreadConstraints": [constraint]}})
}

/// Reports the result of the readiness probe of a running container.
fn set_ready(cluster: &TestCluster, node: &str, is_ready: bool) {
    let container = json!({
        "name": "synod", "image": "i", "imageID": "", "ready": is_ready, "restartCount": 0, "state": {"running": {}},
    });
    let status = if is_ready { "True" } else { "False" };
    let conditions = json!([{"type": "Ready", "status": status}]);
    cluster.patch_status(&pod_of(node), json!({"containerStatuses": [container], "conditions": conditions}));
}

fn hang(cluster: &TestCluster, node: &str) {
    cluster.simulation.members.stop(node);
    set_ready(cluster, node, false);
}

fn update(cluster: &TestCluster, policy: &str, revision: &str) {
    let spec = json!({"updatePolicy": {"type": policy}, "pod": {"annotations": {"revision": revision}}});
    cluster.patch_group(json!({"spec": spec}));
}

fn spread_constraint_is_relaxed(cluster: &TestCluster) {
    cluster.create_node(1);
    cluster.plane.kubectl(&["label", "node/worker-1", "crowded=true"]);
    cluster.patch_status("pvc/data-sample-p0-1", json!({"phase": "Bound"}));
    cluster.plane.kubectl(&["delete", "pod/sample-p0-1", "--wait=false"]);
    let message = cluster.wait_for_text("Ready", "in spec.pod.topologySpreadConstraints").message;
    cluster.patch_group(json!({"spec": spread(between(&message, "its volume is, use ", " "))}));
}

fn needed_pod_is_deleted(cluster: &TestCluster) {
    hang(cluster, NODES[1]);
    hang(cluster, NODES[2]);
    update(cluster, "Rolling", "a");
    let message = cluster.wait_for_text("Progressing", "to update it now, delete its pod").message;
    restart(cluster, between(&message, "waiting until ", " responds"));
}

fn pod_with_the_earlier_spec_is_deleted(cluster: &TestCluster) {
    update(cluster, "OnDelete", "b");
    cluster.wait_until_healthy(3);
    restart(cluster, NODES[1]);
    set_ready(cluster, NODES[1], false);
    hang(cluster, NODES[2]);
    update(cluster, "Rolling", "b");
    let message = cluster.wait_for_text("Progressing", "to update it anyway, delete its pod").message;
    restart(cluster, between(&message, "keeping ", " with"));
    assert_eq!(cluster.each("pods", "/metadata/annotations/revision"), ["a", "b", "b"]);
    set_ready(cluster, NODES[1], true);
}

fn node_is_taken_out_of_service(cluster: &TestCluster) {
    const POD: &str = "pod/sample-p0-2";
    cluster.create_node(2);
    cluster.simulation.members.power_off(NODES[2]);
    cluster.patch_status(
        POD,
        json!({"reason": "NodeLost", "conditions": [{"type": "Ready", "status": "False"}]}),
    );
    // As Kubernetes evicts the pods of a silent node.
    cluster.plane.kubectl(&["delete", POD, "--wait=false"]);
    cluster.follow("Ready", "run `kubectl taint ");
    // It runs at its start, and then only every 20 seconds.
    let _collector = cluster.plane.start_controllers("pod-garbage-collector-controller");
    cluster.plane.wait(POD, |pod| pod["metadata"]["deletionTimestamp"].is_null());
}

#[test]
fn blocked_pods_return_with_their_members() {
    let cluster = TestCluster::start();
    cluster.create_group_with(spread("DoNotSchedule"));
    cluster.wait_until_healthy(3);
    let before = members(&cluster);
    let cases: [fn(&TestCluster); 4] = [
        spread_constraint_is_relaxed,
        needed_pod_is_deleted,
        pod_with_the_earlier_spec_is_deleted,
        node_is_taken_out_of_service,
    ];
    for (case, follow) in cases.into_iter().enumerate() {
        follow(&cluster);
        cluster.wait_until_healthy(3);
        assert_eq!(members(&cluster), before, "case {case}");
    }
}
