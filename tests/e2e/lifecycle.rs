//! Lifecycle of replicas and groups: killed pods, lost volumes, rolling updates, drained nodes and recreated groups.

use std::collections::BTreeSet;
use std::time::Instant;

use serde_json::Value;

use crate::kubectl::{Namespace, condition, is_ready, leader, members, timeout_with_evictions};
use crate::workload::under_load;
use crate::{SAMPLE, SMALL};

fn uids(namespace: &Namespace) -> BTreeSet<String> {
    let selector = ["get", "pods", "--selector=synod.dev/group", "--output=json"];
    let pods: Value = serde_json::from_str(&namespace.kubectl(&selector)).unwrap();
    let uid = |pod: &Value| pod["metadata"]["uid"].as_str().unwrap_or_default().to_owned();
    pods["items"].as_array().unwrap().iter().map(uid).collect()
}

#[test]
fn killing_a_leader_loses_no_writes() {
    let namespace = Namespace::new("kill");
    namespace.apply(SAMPLE);
    namespace.wait_ready("sample");
    let before = members(&namespace.get("partitiongroup/sample"), 0);
    under_load(&namespace, "killing a leader", || {
        let pod = leader(&namespace.get("partitiongroup/sample"), 0).unwrap();
        namespace.kubectl(&["delete", "pod", &pod, "--grace-period=0", "--force"]);
        namespace.wait("partitiongroup/sample", |group| !is_ready(group));
        let back = namespace.wait_ready("sample");
        println!("ready again after {:.1} s", back.as_secs_f64());
    });
    let after = members(&namespace.get("partitiongroup/sample"), 0);
    let ids = |members: &[(String, String)]| members.iter().map(|(id, _)| id.clone()).collect::<Vec<_>>();
    assert_eq!(ids(&before), ids(&after), "the members keep their volumes and IDs");
}

#[test]
fn member_without_its_volume_is_replaced_by_a_new_member() {
    let namespace = Namespace::new("wipe");
    namespace.apply(SMALL);
    namespace.wait_ready("small");
    let before = members(&namespace.get("partitiongroup/small"), 0);
    under_load(&namespace, "wiping a volume", || {
        namespace.kubectl(&["delete", "persistentvolumeclaim", "data-small-p0-1", "--wait=false"]);
        namespace.kubectl(&["delete", "pod", "small-p0-1"]);
        let is_replaced = |group: &Value| {
            let now = members(group, 0);
            is_ready(group)
                && now.len() == 3
                && now.get(1).map(|member| &member.0) != before.get(1).map(|it| &it.0)
        };
        let took = namespace.wait("partitiongroup/small", is_replaced);
        println!("replaced after {:.1} s", took.as_secs_f64());
    });
    let after = members(&namespace.get("partitiongroup/small"), 0);
    assert_eq!((&before[0].0, &before[2].0), (&after[0].0, &after[2].0), "the other members stay");
}

#[test]
fn rolling_update_replaces_all_pods_and_loses_no_writes() {
    let namespace = Namespace::new("roll");
    // With the cache of DNS, the further partitions take another 100 seconds.
    let partitions: usize = synod_effort::by_effort(1, 3);
    namespace.apply(&SAMPLE.replace("partitions: 3", &format!("partitions: {partitions}")));
    namespace.wait_ready("sample");
    let before = uids(&namespace);
    under_load(&namespace, "updating all pods", || {
        let started = Instant::now();
        let patch = r#"{"spec": {"pod": {"annotations": {"changed": "yes"}}}}"#;
        namespace.kubectl(&["patch", "partitiongroup/sample", "--type=merge", "--patch", patch]);
        // Each pod has its own timeout: the whole update can take longer on a busy host.
        let is_old = |pod: &&Value| before.contains(pod["metadata"]["uid"].as_str().unwrap());
        for left in (0..before.len()).rev() {
            namespace
                .wait("pods", |pods| pods["items"].as_array().unwrap().iter().filter(is_old).count() <= left);
        }
        namespace.wait("partitiongroup/sample", |group| {
            is_ready(group) && condition(group, "Progressing").0 == "False"
        });
        println!("updated in {:.1} s", started.elapsed().as_secs_f64());
    });
    assert_eq!(uids(&namespace).len(), 3 * partitions);
}

#[test]
fn drain_evicts_one_replica_of_a_partition_at_a_time() {
    let namespace = Namespace::exclusive("drain");
    namespace.apply(SAMPLE);
    namespace.wait_ready("sample");
    let pods = |node: &str| {
        let selector = format!("--field-selector=spec.nodeName={node}");
        let listed =
            namespace.kubectl(&["get", "pods", "--selector=synod.dev/group", &selector, "--output=name"]);
        listed.lines().count()
    };
    under_load(&namespace, "draining a Kubernetes node", || {
        let pod = leader(&namespace.get("partitiongroup/sample"), 0).unwrap();
        let node = namespace.get(&format!("pod/{pod}"))["spec"]["nodeName"].as_str().unwrap().to_owned();
        assert!(pods(&node) > 0);
        // Drain only the replicas, because the workload must continue. Their volumes are bound to the node, so the new
        // pods wait.
        let timeout = format!("--timeout={}s", timeout_with_evictions().as_secs());
        let (drained, output) = namespace.try_kubectl(
            &["drain", &node, "--pod-selector=synod.dev/group", "--delete-emptydir-data", &timeout],
            None,
        );
        namespace.kubectl(&["uncordon", &node]);
        assert!(drained, "{output}");
        namespace.wait_ready("sample");
    });
}

#[test]
fn deleted_group_comes_back_with_its_data_or_empty() {
    let namespace = Namespace::new("again");
    namespace.apply(SMALL);
    namespace.wait_ready("small");
    let before = members(&namespace.get("partitiongroup/small"), 0);
    let delete = || namespace.kubectl(&["delete", "partitiongroup", "small"]);
    let finds_volumes = |group: &Value| {
        let (_, reason, message) = condition(group, "Ready");
        reason == "VolumesKept" && message.contains("restoreFrom")
    };
    delete();
    namespace.apply(SMALL);
    namespace.wait("partitiongroup/small", finds_volumes);
    let (.., message) = condition(&namespace.get("partitiongroup/small"), "Ready");
    let uid = message.split("restoreFrom: ").nth(1).and_then(|rest| rest.split(';').next()).unwrap();
    delete();
    namespace.apply(&SMALL.replace("storage: {", &format!("storage: {{restoreFrom: {uid}, ")));
    namespace.wait_ready("small");
    let ids = |members: &[(String, String)]| members.iter().map(|(id, _)| id.clone()).collect::<Vec<_>>();
    assert_eq!(ids(&members(&namespace.get("partitiongroup/small"), 0)), ids(&before));

    delete();
    namespace.apply(SMALL);
    namespace.wait("partitiongroup/small", finds_volumes);
    namespace.kubectl(&["delete", "pvc", "--selector", "synod.dev/group=small"]);
    namespace.wait_ready("small");
    let after = members(&namespace.get("partitiongroup/small"), 0);
    let is_new = |(id, _): &(String, String)| before.iter().all(|(old, _)| old != id);
    assert!(after.len() == 3 && after.iter().all(is_new), "all members must be new: {before:?} {after:?}");
}
