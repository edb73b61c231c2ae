//! Pods that differ from their template, because admission has changed them or they cannot run.

use serde_json::{Value, json};
use synod_harness::eventually_blocking;

use crate::test_cluster::TestCluster;

const LIMIT_RANGE: &str = "
apiVersion: v1
kind: LimitRange
metadata: {name: defaults}
spec: {limits: [{type: Container, default: {memory: 256Mi}, defaultRequest: {memory: 200Mi}}]}
";

const MIB: u64 = 1 << 20;

fn set_memory(cluster: &TestCluster, memory: &str) {
    cluster.patch_group(json!({"spec": {"pod": {"resources": {"limits": {"memory": memory}}}}}));
}

fn state_limit(cluster: &TestCluster) -> Option<u64> {
    cluster.simulation.members.state_limit("default/sample")
}

fn resources(cluster: &TestCluster) -> Vec<Value> {
    cluster.each("pods", "/spec/containers/0/resources")
}

fn state_limit_follows_a_limit_range(cluster: &TestCluster) {
    cluster.create_group();
    eventually_blocking("the group is ready", || cluster.is_group_ready_with(3));
    assert_eq!(resources(cluster), vec![json!({"requests": {"cpu": "50m", "memory": "128Mi"}}); 3]);
    assert_eq!(state_limit(cluster), Some(2_048 * MIB));

    cluster.plane.apply(LIMIT_RANGE);
    cluster.trigger_reconciliation();
    let admitted = json!({"limits": {"memory": "256Mi"}, "requests": {"cpu": "50m", "memory": "200Mi"}});
    eventually_blocking("the pods have the defaults of the namespace", || {
        resources(cluster) == vec![admitted.clone(); 3] && cluster.is_group_ready_with(3)
    });
    eventually_blocking("the state fits into the pods", || state_limit(cluster) == Some(64 * MIB));
    cluster.simulation.members.set_state_bytes(60 * MIB);
    cluster.trigger_reconciliation();
    cluster.wait_for("StatePressure", "Above85Percent", "the 256Mi that the pods have");
}

fn memory_limit_below_the_state_is_rejected(cluster: &TestCluster) {
    let before = cluster.each("pods", "/metadata/uid");
    set_memory(cluster, "8Mi");
    cluster.wait_for(
        "SpecRejected",
        "InvalidSpec",
        "spec.pod.resources.limits.memory: 8Mi allows a state of",
    );
    assert_eq!(cluster.wait_for("Ready", "NotApplied", "use more than 256Mi").status, "False");
    cluster.assert_no_writes();
    assert_eq!((cluster.each("pods", "/metadata/uid"), state_limit(cluster)), (before, Some(64 * MIB)));

    set_memory(cluster, "1Gi");
    cluster.wait_for("Ready", "Reconciled", "");
    assert_eq!(state_limit(cluster), Some(448 * MIB));
    cluster.wait_for("StatePressure", "Reconciled", "");
}

fn crash_next_to_a_sidecar_is_reported(cluster: &TestCluster) {
    cluster.simulation.members.stop("default/sample-p0-2");
    let status = |name: &str, state: Value, last: Value| json!({"name": name, "image": "i", "imageID": "", "ready": false, "restartCount": 1, "state": state, "lastState": last});
    let killed = json!({"terminated": {"exitCode": 137, "reason": "OOMKilled"}});
    let statuses = [
        status("istio-proxy", json!({"running": {}}), json!({})),
        status("synod", json!({"waiting": {"reason": "CrashLoopBackOff"}}), killed),
    ];
    let conditions = json!([{"type": "Ready", "status": "False"}]);
    cluster.patch_status("pod/sample-p0-2", json!({"containerStatuses": statuses, "conditions": conditions}));
    let message = cluster.wait_for("Ready", "PodsBlocked", "pod sample-p0-2: OOMKilled").message;
    assert!(message.contains("raise spec.pod.resources.limits.memory"), "{message}");
    set_memory(cluster, "2Gi");
    cluster.wait_until_healthy(3);
}

#[test]
fn bug_limits_and_status_follow_the_pods_as_they_are() {
    let cluster = TestCluster::start();
    state_limit_follows_a_limit_range(&cluster);
    memory_limit_below_the_state_is_rejected(&cluster);
    crash_next_to_a_sidecar_is_reported(&cluster);
}
