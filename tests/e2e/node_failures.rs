//! Failures of Kubernetes nodes: network partitions and kubelet crashes.

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use serde_json::Value;
use synod_tests::running::protocol;

use crate::SMALL;
use crate::kubectl::{Namespace, condition, is_ready, kubectl, leader, members, wait_until};
use crate::workload::under_load;

/// Disconnects or reconnects the network of a node. Returns false if the cluster is not the local one of
/// `tests/e2e/cluster`.
pub(crate) fn set_disconnected(node: &str, is_disconnected: bool) -> bool {
    let done =
        Command::new("ip").args(["link", "set", node, if is_disconnected { "down" } else { "up" }]).status();
    done.is_ok_and(|done| done.success())
}

/// Cordoned Kubernetes nodes. They are connected and uncordoned on drop.
pub(crate) struct Machines(pub(crate) Vec<String>);

impl Machines {
    pub(crate) fn cordon(nodes: Vec<String>) -> Self {
        for node in &nodes {
            kubectl(&["cordon", node]);
        }
        Self(nodes)
    }

    /// Makes sure that DNS and an operator run on other machines. A failover of protocol `Log` needs both.
    pub(crate) fn keep_failovers_working(&self) {
        self.keep_one_elsewhere("kube-system", "k8s-app=kube-dns");
        self.keep_one_elsewhere("synod-system", "app.kubernetes.io/component=operator");
    }

    /// Moves a pod of a Deployment away, unless one of its pods runs on another machine.
    fn keep_one_elsewhere(&self, namespace: &str, selector: &str) {
        let get = ["--namespace", namespace, "get", "pods", "--selector", selector, "--output=json"];
        let pods =
            || serde_json::from_str::<Value>(&kubectl(&get)).unwrap()["items"].as_array().unwrap().clone();
        let is_elsewhere = |pod: &Value| {
            condition(pod, "Ready").0 == "True" && self.0.iter().all(|node| pod["spec"]["nodeName"] != *node)
        };
        if !pods().iter().any(is_elsewhere) {
            kubectl(&[
                "--namespace",
                namespace,
                "delete",
                "pod",
                pods()[0]["metadata"]["name"].as_str().unwrap(),
            ]);
        }
        wait_until(selector, || {
            if pods().iter().any(is_elsewhere) { Ok(()) } else { Err("no pod on another machine".to_owned()) }
        });
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        for node in &self.0 {
            set_disconnected(node, false);
            kubectl(&["uncordon", node]);
        }
    }
}

#[test]
#[ignore = "needs the local cluster"]
fn disconnected_node_is_reported_and_its_replica_recovers() {
    crate::local::cluster();
    let namespace = Namespace::exclusive("lost");
    namespace.apply(SMALL);
    namespace.wait_ready("small");
    let replicas = namespace.names("pods");
    let node_of =
        |pod: &str| namespace.get(&format!("pod/{pod}"))["spec"]["nodeName"].as_str().unwrap().to_owned();
    let nodes: std::collections::BTreeSet<_> = replicas.iter().map(|pod| node_of(pod)).collect();
    assert_eq!(nodes.len(), 3, "each replica has its own Kubernetes node: {nodes:?}");
    // The Kubernetes node of a follower. It is cordoned before the workload starts.
    let disconnected = (|| {
        let leader = leader(&namespace.get("partitiongroup/small"), 0)?;
        replicas.iter().find(|pod| **pod != leader).map(|pod| node_of(pod))
    })()
    .unwrap();
    let machine = Machines::cordon(vec![disconnected.clone()]);
    if protocol() == "Log" {
        machine.keep_failovers_working();
    }
    under_load(&namespace, "disconnecting a Kubernetes node", || {
        let started = Instant::now();
        assert!(set_disconnected(&disconnected, true));
        namespace.wait("partitiongroup/small", |group: &Value| {
            let (status, _, message) = condition(group, "Degraded");
            status == "True" && message.contains("does not respond")
        });
        println!("reported after {:.1} s", started.elapsed().as_secs_f64());
        assert_eq!(condition(&namespace.get("partitiongroup/small"), "QuorumLost").0, "False");
        drop(machine);
        let back = namespace.wait_ready("small");
        println!("ready again after {:.1} s", back.as_secs_f64());
    });
}

/// A crashed kubelet that is restarted on drop.
struct CrashedKubelet(String);

impl CrashedKubelet {
    /// Kills the kubelet of a node.
    fn kill(node: &str) -> Self {
        let number = node.strip_prefix("node-").unwrap().to_owned();
        let pid =
            std::fs::read_to_string(crate::local::cluster().join(format!("pid/kubelet-{number}"))).unwrap();
        assert!(Command::new("kill").args(["-KILL", pid.trim()]).status().unwrap().success());
        Self(number)
    }
}

impl Drop for CrashedKubelet {
    fn drop(&mut self) {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("e2e/cluster/kubelet");
        assert!(Command::new(script).arg(&self.0).status().is_ok_and(|started| started.success()));
    }
}

fn has_ready_status(node: &Value, status: &str) -> bool {
    condition(node, "Ready").0 == status
}

#[test]
#[ignore = "needs the local cluster"]
fn replica_stays_available_when_its_kubelet_crashes() {
    crate::local::cluster();
    let namespace = Namespace::exclusive("kubelet");
    namespace.apply(SMALL);
    namespace.wait_ready("small");
    let before = namespace.get("partitiongroup/small");
    let leader = leader(&before, 0).unwrap();
    let pod = namespace.names("pods").into_iter().find(|pod| *pod != leader).unwrap();
    let uid = || namespace.get(&format!("pod/{pod}"))["metadata"]["uid"].clone();
    let node = namespace.get(&format!("pod/{pod}"))["spec"]["nodeName"].as_str().unwrap().to_owned();
    let (node, old) = (format!("node/{node}"), uid());
    // The workload must run on another node.
    kubectl(&["cordon", &node]);
    under_load(&namespace, "crashing a kubelet", || {
        let crashed = CrashedKubelet::kill(node.trim_start_matches("node/"));
        let unknown = namespace.wait(&node, |node| has_ready_status(node, "Unknown"));
        println!("the node status is unknown after {:.1} s", unknown.as_secs_f64());
        // The replica on this node continues to run.
        assert!(is_ready(&namespace.get("partitiongroup/small")));
        namespace.kubectl(&["delete", "pod", &pod, "--wait=false"]);
        drop(crashed);
        namespace.wait(&node, |node| has_ready_status(node, "True"));
        kubectl(&["uncordon", &node]);
        let replaced = namespace.wait(&format!("pod/{pod}"), |pod| {
            pod["metadata"]["uid"] != old && condition(pod, "Ready").0 == "True"
        });
        namespace.wait_ready("small");
        println!("the pod was replaced {:.1} s after the restart of the kubelet", replaced.as_secs_f64());
    });
    kubectl(&["uncordon", &node]);
    let ids = |group: &Value| members(group, 0).into_iter().map(|(id, _)| id).collect::<Vec<_>>();
    assert_eq!(ids(&before), ids(&namespace.get("partitiongroup/small")), "the members are the same");
}
