//! Replicas that share a Kubernetes node or a zone, and the rules that keep them apart.

use serde_json::json;
use synod_harness::eventually_blocking;

use crate::test_cluster::TestCluster;

const ZONE: &str = "topology.kubernetes.io/zone";

fn wait_for_tolerance(cluster: &TestCluster, expected: &str) {
    eventually_blocking(expected, || cluster.group().status.is_some_and(|it| it.fault_tolerance == expected));
}

#[test]
fn bug_replicas_that_share_a_node_or_zone_are_reported() {
    let cluster = TestCluster::start();
    let nodes = ["a", "a", "b"].into_iter().enumerate().map(|(number, zone)| {
        let metadata = json!({"name": format!("worker-{number}"), "labels": {ZONE: zone}});
        json!({"apiVersion": "v1", "kind": "Node", "metadata": metadata})
    });
    cluster
        .plane
        .apply(&json!({"apiVersion": "v1", "kind": "List", "items": Vec::from_iter(nodes)}).to_string());
    let constraint = json!({
        "maxSkew": 1, "topologyKey": ZONE, "whenUnsatisfiable": "DoNotSchedule",
        "labelSelector": {"matchLabels": {"synod.dev/group": "sample"}}, "matchLabelKeys": ["synod.dev/partition"],
    });
    cluster.create_group_with(json!({"pod": {"topologySpreadConstraints": [constraint]}}));
    wait_for_tolerance(
        &cluster,
        "the loss of 1 replica of each partition; not the loss of a zone: zone a has 2 replicas of partition 0",
    );
    assert_eq!(cluster.wait_for("Degraded", "Reconciled", "").status, "False");
    let of_partition = json!({"matchLabels": {"synod.dev/group": "sample", "synod.dev/partition": "0"}});
    let selectors = cluster.each("pods", "/spec/topologySpreadConstraints/0/labelSelector");
    assert_eq!(selectors, vec![of_partition; 3]);

    let selector = json!({"kubernetes.io/hostname": "worker-1"});
    cluster
        .patch_group(json!({"spec": {"pod": {"nodeSelector": selector, "topologySpreadConstraints": null}}}));
    cluster.wait_for("Ready", "Reconciled", "");
    let shared = "Kubernetes node worker-1 has 3 replicas of partition 0";
    wait_for_tolerance(&cluster, &format!("none: {shared}"));
    let message = cluster.wait_for("Degraded", "SharedNode", shared).message;
    let command = message.split('`').nth(1).unwrap();
    cluster.plane.shell(&format!("{command} --dry-run=server")).unwrap();
    let rules =
        cluster.each("pods", "/spec/affinity/podAntiAffinity/requiredDuringSchedulingIgnoredDuringExecution");
    assert!(rules.iter().all(serde_json::Value::is_null), "no rule keeps a pod from its volume: {rules:?}");
}

#[test]
fn replicas_leave_a_shared_node_with_the_command_of_the_status() {
    let cluster = TestCluster::start();
    (1..3).for_each(|ordinal| cluster.create_node(ordinal));
    cluster.plane.kubectl(&["cordon", "worker-1", "worker-2"]);
    cluster.create_group();
    cluster.wait_for("Degraded", "SharedNode", "when another node can run a replica");
    cluster.plane.kubectl(&["uncordon", "worker-2"]);
    cluster.follow("Degraded", "pvc/data-sample-p0-2");
    cluster.wait_until_healthy(3);
    assert_eq!(cluster.each("pods", "/spec/nodeName"), ["worker-0", "reserve", "worker-2"]);
}
