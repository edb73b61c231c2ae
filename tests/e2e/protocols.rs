//! Groups with the protocols `Log` and `Paxos`.

use std::thread::sleep;
use std::time::Duration;

use serde_json::{Value, json};

use crate::SMALL;
use crate::kubectl::{Namespace, condition, is_ready, leader};
use crate::node_failures::{Machines, set_disconnected};
use crate::workload::under_load;

const GROUP: &str = "partitiongroup/small";
const LOG: &str = "  replicas: 2\n  protocol: {type: Log}\n";
const PAXOS: &str = "  protocol: {type: Paxos, acceptQuorum: 2}\n";

/// Longer than the request timeout of the workload, which therefore fails unless the other replica continues alone.
const OUTAGE: Duration = Duration::from_secs(12);

/// Creates a group with one entry.
fn start(namespace: Namespace, spec: &str) -> Namespace {
    namespace.apply(&format!("{SMALL}{spec}"));
    namespace.wait(GROUP, tolerates_a_failure);
    namespace.synod(&["map", "put", "kept", "key", "value"]);
    namespace
}

fn assert_has_entry(namespace: &Namespace) {
    assert!(namespace.synod(&["map", "get", "kept", "key"]).contains("value"));
}

fn tolerates_a_failure(group: &Value) -> bool {
    let tolerance = group["status"]["faultTolerance"].as_str().unwrap_or_default();
    is_ready(group) && tolerance.starts_with("the loss of 1 replica")
}

/// The number of replicas that have all writes.
fn configured(group: &Value) -> usize {
    group["status"]["configurations"][0]["members"].as_array().map_or(0, Vec::len)
}

/// Runs kubectl, and waits until the group is complete again in a later term.
fn survive(namespace: &Namespace, arguments: &[&str]) {
    let term = |group: &Value| group["status"]["partitions"][0]["term"].as_u64();
    let before = term(&namespace.get(GROUP));
    namespace.kubectl(arguments);
    namespace.wait(GROUP, |group| term(group) > before && tolerates_a_failure(group));
    assert_has_entry(namespace);
}

fn node_of(namespace: &Namespace, pod: &str) -> String {
    namespace.get(&format!("pod/{pod}"))["spec"]["nodeName"].as_str().unwrap().to_owned()
}

/// The pods of the backup and of the primary.
fn backup_and_primary(namespace: &Namespace) -> [&'static str; 2] {
    let primary = leader(&namespace.get(GROUP), 0).unwrap();
    let mut pods = ["small-p0-0", "small-p0-1"];
    pods.sort_by_key(|pod| *pod == primary);
    pods
}

#[test]
fn log_and_paxos_groups_replace_their_leader() {
    for (name, spec) in [("log", LOG), ("paxos", PAXOS)] {
        let namespace = start(Namespace::new(name), spec);
        let pod = leader(&namespace.get(GROUP), 0).unwrap();
        survive(&namespace, &["delete", "pod", &pod]);
        if spec == LOG {
            let lose = r#"--patch={"status": {"configurations": null}}"#;
            survive(&namespace, &["patch", GROUP, "--subresource=status", "--type=merge", lose]);
        }
    }
}

#[test]
#[ignore = "needs the local cluster"]
fn log_group_of_two_replicas_loses_each_machine_in_turn() {
    crate::local::cluster();
    let namespace = start(Namespace::exclusive("machines"), LOG);
    let machines =
        Machines::cordon(backup_and_primary(&namespace).map(|pod| node_of(&namespace, pod)).to_vec());
    assert_ne!(machines.0[0], machines.0[1]);
    machines.keep_failovers_working();
    under_load(&namespace, "losing each machine", || {
        for node in &machines.0 {
            assert!(set_disconnected(node, true));
            let took = namespace.wait(GROUP, |group| configured(group) == 1);
            println!("continued without {node} after {:.1} s", took.as_secs_f64());
            // The length of the outage is what this tests.
            sleep(OUTAGE.saturating_sub(took));
            assert!(set_disconnected(node, false));
            namespace.wait(GROUP, |group| configured(group) == 2);
        }
    });
    namespace.wait(GROUP, tolerates_a_failure);
}

#[test]
fn log_group_continues_with_an_excluded_replica_only_on_request() {
    let namespace = start(Namespace::exclusive("excluded"), LOG);
    let [backup, primary] = backup_and_primary(&namespace);
    let group = namespace.get(GROUP);
    let members = group["status"]["partitions"][0]["members"].as_array().unwrap();
    let survivor = &members.iter().find(|member| member["node"] == backup).unwrap()["id"];
    // The volume is bound to the machine, so the new pod waits.
    let machine = Machines::cordon(vec![node_of(&namespace, backup)]);
    namespace.kubectl(&["delete", "pod", backup]);
    namespace.wait(GROUP, |group| configured(group) == 1);
    namespace.kubectl(&["delete", "persistentvolumeclaim", &format!("data-{primary}"), "--wait=false"]);
    namespace.kubectl(&["delete", "pod", primary]);
    // Otherwise the scheduler can give it the machine that the other pod waits for.
    namespace.wait(&format!("pod/{primary}"), |pod| pod["spec"]["nodeName"].is_string());
    drop(machine);
    namespace.wait(GROUP, |group| condition(group, "QuorumLost").2.contains("set spec.recovery"));
    let recovery =
        json!({"partition": 0, "survivor": survivor, "acceptDataLoss": "AcknowledgedWritesMayBeLost"});
    namespace.patch(GROUP, &json!({"spec": {"recovery": [recovery]}}));
    namespace.wait(GROUP, tolerates_a_failure);
    assert_has_entry(&namespace);
}
