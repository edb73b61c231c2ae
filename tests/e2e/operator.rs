//! Crashes of the operator during bootstrap and scaling, and the silent loss of its connections.

use std::process::{Command, Stdio};

use crate::kubectl::{Namespace, get, is_ready, items, kubectl, members};
use crate::workload::under_load;
use crate::{SINGLE, SMALL, local};

const OPERATORS: [&str; 4] = [
    "--namespace=synod-system",
    "--selector=app.kubernetes.io/component=operator",
    "--grace-period=0",
    "--force",
];

pub(crate) fn kill_all() {
    kubectl(&[&["delete", "pods"][..], &OPERATORS].concat());
}

#[test]
fn bootstrap_completes_after_the_operator_was_killed() {
    let namespace = Namespace::exclusive("bootstrap");
    for _ in 0..3 {
        namespace.apply(SMALL);
        namespace.wait("statefulset/small-p0", |set| set["spec"]["replicas"] == 3);
        kill_all();
        namespace.wait_ready("small");
        assert_eq!(members(&namespace.get("partitiongroup/small"), 0).len(), 3);
        namespace.kubectl(&["delete", "partitiongroup", "small"]);
        namespace.kubectl(&["delete", "persistentvolumeclaims", "--all"]);
    }
}

#[test]
fn scaling_completes_after_the_operator_was_killed() {
    let namespace = Namespace::exclusive("takeover");
    namespace.apply(SMALL);
    namespace.wait_ready("small");
    under_load(&namespace, "killing operators while scaling", || {
        for replicas in [5, 3] {
            namespace.kubectl(&["scale", "partitiongroup/small", &format!("--replicas={replicas}")]);
            kill_all();
            namespace
                .wait("partitiongroup/small", |group| is_ready(group) && members(group, 0).len() == replicas);
        }
    });
}

/// Drops the packets of the connections that the operators have to the API server now, and allows new ones. It holds the names
/// of the Kubernetes nodes that have the rules.
struct DeadConnections(Vec<String>);

impl DeadConnections {
    fn start() -> Self {
        let mut dead = Self(Vec::new());
        for pod in items(&get("synod-system", "pods")["items"]) {
            let address = pod["status"]["podIP"].as_str().unwrap();
            let list = ["-Htn", "state", "established", "sport", "=", ":6443", "dst", address];
            let sockets = String::from_utf8(Command::new("ss").args(list).output().unwrap().stdout).unwrap();
            let ports = Vec::from_iter(sockets.lines().map(|it| it.rsplit(':').next().unwrap().trim()));
            assert!(!ports.is_empty(), "the operator at {address} has no connection to the API server");
            let ports = ports.join(",");
            let node = pod["spec"]["nodeName"].as_str().unwrap();
            let rules = format!(
                "add table ip dead; add chain ip dead forward {{ type filter hook forward priority 0; }}; \
                 add rule ip dead forward ip saddr {address} tcp sport {{ {ports} }} counter drop; \
                 add rule ip dead forward ip daddr {address} tcp dport {{ {ports} }} counter drop"
            );
            nft(node, &rules).unwrap();
            dead.0.push(node.to_owned());
        }
        assert!(!dead.0.is_empty(), "no operator runs");
        dead
    }

    fn have_dropped_packets(&self) -> bool {
        self.0.iter().all(|node| {
            let rules = nft(node, "list table ip dead").unwrap();
            rules.lines().any(|rule| rule.contains("counter") && !rule.contains("packets 0 "))
        })
    }
}

impl Drop for DeadConnections {
    fn drop(&mut self) {
        for node in &self.0 {
            // Two operators can share a node.
            assert!(
                nft(node, "add table ip dead; delete table ip dead").is_some() || std::thread::panicking()
            );
        }
    }
}

/// The output of the commands, if they succeed.
fn nft(node: &str, commands: &str) -> Option<String> {
    let mut command = Command::new("ip");
    let output =
        command.args(["netns", "exec", node, "nft", commands]).stderr(Stdio::inherit()).output().unwrap();
    output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
}

#[test]
#[ignore = "needs the local cluster"]
fn bug_operator_sees_a_new_group_after_its_connections_have_died() {
    local::cluster();
    let namespace = Namespace::exclusive("dead-connections");
    let dead = DeadConnections::start();
    namespace.apply(SINGLE);
    let seen = namespace.wait("statefulset/single-p0", serde_json::Value::is_object);
    println!("figure: the operator acted {seen:.1?} after its connections had died");
    assert!(dead.have_dropped_packets());
    namespace.wait_ready("single");
}
