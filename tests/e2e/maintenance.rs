//! Moves, drains, lost Kubernetes nodes and new storage classes keep the voters of each partition in three zones.

use std::collections::BTreeSet;
use std::time::Instant;

use serde_json::{Value, json};
use synod_tests::running::protocol;

use crate::history::{History, zone_of_node};
use crate::kubectl::{Namespace, condition, get, items, kubectl, wait};
use crate::local;
use crate::node_failures::{Machines, set_disconnected};
use crate::shortage::{ClusterObjects, storage_class};
use crate::terminal::Terminal;
use crate::workload::{fill, filled_keys, under_load};

const GROUP: &str = "partitiongroup/zoned";
const KEYS: usize = 100;

/// Creates a group with some data, which is spread as in `docs/production.md`.
fn start(namespace: &Namespace, partitions: usize) -> History<'_> {
    namespace.apply(&format!(
        "
apiVersion: synod.dev/v1alpha1
kind: PartitionGroup
metadata: {{name: zoned}}
spec:
  partitions: {partitions}
  sets: 1
  storage: {{whenScaled: Delete, whenNodeLost: Delete}}
  pod:
    resources: {{requests: {{cpu: 100m}}}}
    topologySpreadConstraints:
    - {{maxSkew: 1, minDomains: 3, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: DoNotSchedule}}
"
    ));
    namespace.wait_ready("zoned");
    fill(namespace, KEYS);
    namespace.wait_ready("zoned");
    History::record(namespace, "zoned")
}

fn partitions(group: &Value) -> impl Iterator<Item = &[Value]> {
    items(&group["status"]["partitions"]).iter().map(|partition| items(&partition["members"]))
}

/// Only a voter can be ready.
fn is_ready_voter(member: &&Value) -> bool {
    member["ready"] == true
}

fn zone(member: &Value) -> &str {
    member["zone"].as_str().unwrap_or_else(|| panic!("the zone of this member is unknown: {member}"))
}

fn has_three_ready_voters(group: &Value) -> bool {
    partitions(group).all(|members| members.iter().filter(is_ready_voter).count() >= 3)
}

fn is_on_two_sets(group: &Value) -> bool {
    let set = |member: &Value| member["node"].as_str().unwrap().rsplit_once('-').unwrap().0.to_owned();
    partitions(group).any(|members| members.iter().map(set).collect::<BTreeSet<_>>().len() > 1)
}

fn is_moving(group: &Value) -> bool {
    group["status"]["sets"]["moving"].as_u64() > Some(0)
}

/// A member that was ready once is a voter until it is removed, also while it does not respond.
fn assert_no_zone_had_a_majority(states: &[Value]) {
    let mut promoted = BTreeSet::new();
    for members in states.iter().flat_map(partitions) {
        promoted.extend(members.iter().filter(is_ready_voter).map(|it| it["id"].as_str()));
        let voters: Vec<_> = members.iter().filter(|it| promoted.contains(&it["id"].as_str())).collect();
        for voter in &voters {
            let together = || voters.iter().copied().filter(|other| zone(other) == zone(voter));
            assert!(2 * together().count() <= voters.len(), "a zone has a majority: {}", json!(members));
            // The loss of two of four voters also stops a partition. Log needs no majority.
            let is_alone = together().filter(is_ready_voter).count() <= 1;
            assert!(is_alone || protocol() == "Log", "two voters share a zone: {}", json!(members));
        }
    }
}

/// The operator asks the members at different times. So during a swap or a leader change, a running voter can lack `ready`.
fn assert_three_zones_always_voted(states: &[Value]) {
    let votes = |it: &&Value| {
        is_ready_voter(it) || ["Leader", "Follower", "Candidate"].iter().any(|role| it["role"] == *role)
    };
    for members in states.iter().flat_map(partitions) {
        let zones: BTreeSet<_> = members.iter().filter(votes).map(zone).collect();
        assert_eq!(zones.len(), 3, "a zone has no running voter: {}", json!(members));
    }
}

fn assert_is_whole(namespace: &Namespace, history: &History<'_>, sets: usize) {
    assert_no_zone_had_a_majority(&history.states());
    namespace.wait(GROUP, |group| {
        group["status"]["sets"]["current"] == sets
            && has_three_ready_voters(group)
            && condition(group, "Degraded").0 == "False"
    });
    assert_eq!(filled_keys(namespace), KEYS);
}

/// A Kubernetes node that is switched off. On drop, its Node is deleted and one with another name joins its zone, as in a cloud.
struct LostNode {
    name: String,
    zone: String,
    successor: u32,
}

impl LostNode {
    fn switch_off(name: &str) -> Self {
        let (zone, cluster) = (zone_of_node(name).unwrap(), local::cluster());
        let successor = (1..=9).find(|number| !cluster.join(format!("node-{number}")).exists()).unwrap();
        assert!(set_disconnected(name, true));
        let lost = Self { name: name.to_owned(), zone, successor };
        local::script("tests/e2e/cluster/off", &[name.trim_start_matches("node-")]);
        println!("{name} in {} is off", lost.zone);
        lost
    }
}

impl Drop for LostNode {
    fn drop(&mut self) {
        kubectl(&["delete", "node", &self.name, "--wait=false"]);
        local::script("tests/e2e/cluster/node", &[&self.successor.to_string(), &self.zone]);
    }
}

fn wait_for_both_operators() {
    wait(
        "synod-system",
        "pods",
        |pods| matches!(items(&pods["items"]), both @ [_, _] if both.iter().all(|pod| condition(pod, "Ready").0 == "True")),
    );
}

/// Cordons the Kubernetes node of the active operator, and makes that operator the oldest: kubectl then selects it for the Service.
fn cordon_active_operator() -> Machines {
    let holder = || {
        let lease = get("synod-system", "lease/synod-operator");
        lease["spec"]["holderIdentity"].as_str().unwrap_or_default().to_owned()
    };
    let active = holder();
    let pod = get("synod-system", &format!("pod/{active}"));
    let machine = Machines::cordon(vec![pod["spec"]["nodeName"].as_str().unwrap().to_owned()]);
    kubectl(&[
        "--namespace=synod-system",
        "delete",
        "pods",
        &format!("--field-selector=metadata.name!={active}"),
    ]);
    wait_for_both_operators();
    machine.keep_failovers_working();
    assert_eq!(holder(), active);
    machine
}

#[test]
#[ignore = "needs the local cluster"]
fn group_becomes_whole_after_a_node_is_lost_during_a_move() {
    local::cluster();
    let namespace = Namespace::exclusive("lost-node");
    let (history, terminal) = (start(&namespace, 4), Terminal::new(&namespace));
    let use_plugin = || terminal.succeeds("time kubectl synod counter increment visits --timeout=60s");
    // The workload and DNS must run elsewhere.
    let (machine, mut plugin_worked) = (cordon_active_operator(), Vec::new());
    under_load(&namespace, "losing a Kubernetes node during a move", || {
        let node = machine.0[0].clone();
        drop(machine);
        namespace.patch(GROUP, &json!({"spec": {"sets": 2}}));
        let (begun, moved) = (namespace.wait(GROUP, is_on_two_sets), namespace.wait_ready("zoned"));
        println!("figure: a plain move of 2 partitions took {moved:.1?}, after {begun:.1?} for its pods");

        namespace.patch(GROUP, &json!({"spec": {"sets": 1}}));
        namespace.wait(GROUP, is_on_two_sets);
        let lost = LostNode::switch_off(&node);
        plugin_worked.push(use_plugin());
        namespace.wait(GROUP, |group| is_moving(group) && !has_three_ready_voters(group));
        let deleted = Instant::now();
        drop(lost);
        println!("figure: the new Node joined {:.1?} after the deletion of the lost one", deleted.elapsed());
        plugin_worked.push(use_plugin());
        namespace.wait(GROUP, has_three_ready_voters);
        println!("figure: full redundancy {:.1?} after the deletion", deleted.elapsed());
        namespace.wait_ready("zoned");
        println!("figure: ready {:.1?} after the deletion", deleted.elapsed());
    });
    wait_for_both_operators();
    assert_is_whole(&namespace, &history, 1);
    assert_eq!(plugin_worked, [true, true], "kubectl synod, before and after the deletion of the Node");
}

#[test]
#[ignore = "needs the local cluster"]
fn bug_group_becomes_whole_after_a_node_is_rebuilt_under_its_name() {
    local::cluster();
    let namespace = Namespace::exclusive("rebuilt-node");
    let history = start(&namespace, 1);
    let node = namespace.get("pod/zoned-p0-0")["spec"]["nodeName"].as_str().unwrap().to_owned();
    let volume = namespace.get("persistentvolumeclaim/data-zoned-p0-0")["spec"]["volumeName"].clone();
    let volume = namespace.get(&format!("persistentvolume/{}", volume.as_str().unwrap()));
    Machines::cordon(vec![node.clone()]).keep_failovers_working();
    // Otherwise, the operator could see the moment without a Node.
    namespace.patch(GROUP, &json!({"spec": {"storage": {"whenNodeLost": "Retain"}}}));
    let mut lost = LostNode::switch_off(&node);
    lost.successor = node.trim_start_matches("node-").parse().unwrap();
    std::fs::remove_dir_all(volume["spec"]["local"]["path"].as_str().unwrap()).unwrap();
    drop(lost);
    let rebuilt = Instant::now();
    namespace.wait(GROUP, |group| condition(group, "Ready").2.contains("does not exist"));
    namespace.patch(GROUP, &json!({"spec": {"storage": {"whenNodeLost": "Delete"}}}));
    namespace.wait_ready("zoned");
    println!("figure: ready {:.1?} after the node was rebuilt", rebuilt.elapsed());
    wait_for_both_operators();
    assert_is_whole(&namespace, &history, 1);
}

#[test]
#[ignore = "needs the local cluster"]
fn drain_does_not_wait_for_the_end_of_a_move() {
    local::cluster();
    let namespace = Namespace::exclusive("drained-move");
    let history = start(&namespace, 6);
    under_load(&namespace, "draining a Kubernetes node during a move", || {
        namespace.patch(GROUP, &json!({"spec": {"sets": 2}}));
        namespace.wait("pod/zoned-p1-0", |pod| pod["spec"]["nodeName"].is_string());
        let node = namespace.get("pod/zoned-p1-0")["spec"]["nodeName"].as_str().unwrap().to_owned();
        // kubectl repeats a denied eviction only after 5 seconds, in which a small move can end.
        let machine = Machines::cordon(vec![node.clone()]);
        namespace.wait(GROUP, is_on_two_sets);
        let started = Instant::now();
        println!(
            "{}",
            namespace.kubectl(&["drain", &node, "--pod-selector=synod.dev/group=zoned", "--timeout=180s"])
        );
        println!("figure: drained in {:.1?}", started.elapsed());
        // The move needs the evicted pod of the new set, whose volume is on this node.
        assert!(is_moving(&namespace.get(GROUP)), "the move has ended before the drain");
        drop(machine);
        namespace.wait_ready("zoned");
    });
    assert_is_whole(&namespace, &history, 2);
}

#[test]
#[ignore = "needs the local cluster"]
fn change_of_the_storage_class_keeps_voters_in_three_zones() {
    local::cluster();
    let namespace = Namespace::exclusive("new-class");
    let _class = ClusterObjects::apply(&namespace, &[storage_class("e2e-faster", "cluster/local-storage")]);
    let history = start(&namespace, 2);
    under_load(&namespace, "changing the storage class", || {
        namespace.patch(GROUP, &json!({"spec": {"storage": {"storageClassName": "e2e-faster"}}}));
        println!("figure: the storage class changed in {:.1?}", namespace.wait_ready("zoned"));
        for claim in items(&namespace.get("persistentvolumeclaims")["items"]) {
            assert_eq!(
                claim["spec"]["storageClassName"], "e2e-faster",
                "the group is ready too early: {claim}"
            );
        }
    });
    assert_three_zones_always_voted(&history.states());
    assert_is_whole(&namespace, &history, 1);
    for kind in ["pods", "persistentvolumeclaims"] {
        namespace.wait(kind, |all| items(&all["items"]).len() == 3);
    }
}
