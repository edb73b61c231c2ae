//! Placement of replicas and operators while Kubernetes nodes are cordoned.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::SMALL;
use crate::kubectl::{Namespace, condition, kubectl, wait_until};
use crate::node_failures::Machines;

const OPERATORS: [&str; 2] = ["--namespace=synod-system", "--selector=app.kubernetes.io/component=operator"];

fn cordon_all_but_one() -> Machines {
    let nodes = kubectl(&["get", "nodes", "--output=jsonpath={.items[*].metadata.name}"]);
    Machines::cordon(nodes.split_whitespace().skip(1).map(str::to_owned).collect())
}

#[test]
fn replicas_that_share_a_node_are_reported_and_start_again() {
    let namespace = Namespace::exclusive("shared");
    let cordoned = cordon_all_but_one();
    namespace.apply(SMALL);
    namespace.wait_ready("small");
    drop(cordoned);
    namespace.wait_for_message("small", "Degraded", "True", "has 3 replicas of partition 0");
    namespace.kubectl(&["delete", "pods", "--selector=synod.dev/group=small"]);
    namespace.wait("statefulset/small-p0", |set| set["status"]["readyReplicas"] == 3);
    namespace.wait_ready("small");
}

#[test]
fn operators_wait_for_different_nodes() {
    let _turn = Namespace::exclusive("operators");
    let operators = || {
        let list = kubectl(&[&["get", "pods", "--output=json"], &OPERATORS[..]].concat());
        serde_json::from_str::<Value>(&list).unwrap()["items"].as_array().unwrap().clone()
    };
    let cordoned = cordon_all_but_one();
    kubectl(&[&["delete", "pods"], &OPERATORS[..]].concat());
    wait_until("an operator that waits", || {
        let waits = |pod: &Value| condition(pod, "PodScheduled").2.contains("topology spread constraints");
        if operators().iter().any(waits) { Ok(()) } else { Err("none waits".to_owned()) }
    });
    drop(cordoned);
    kubectl(&[&["wait", "pods", "--for=condition=Ready", "--timeout=180s"], &OPERATORS[..]].concat());
    let nodes: BTreeSet<_> = operators().iter().map(|pod| pod["spec"]["nodeName"].to_string()).collect();
    assert_eq!(nodes.len(), 2, "{nodes:?}");
    let allowed = "--for=jsonpath={.status.disruptionsAllowed}=1";
    kubectl(&[OPERATORS[0], "wait", "poddisruptionbudget/synod-operator", allowed, "--timeout=180s"]);
}
