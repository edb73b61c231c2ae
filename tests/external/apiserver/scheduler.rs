//! Where the real scheduler puts replicas with local volumes. No kubelet runs, so pods get a Kubernetes node, but never start.

use serde_json::{Value, json};
use synod_harness::{check, eventually_blocking};

use crate::control_plane::{ControlPlane, Operator, Process};
use crate::pool::Pooled;

const HOSTNAME: &str = "kubernetes.io/hostname";

struct Cluster {
    // Fields are dropped in this order, dependents first.
    operator: Option<Operator>,
    _controllers: [Process; 2],
    plane: Pooled,
}

impl Cluster {
    fn start() -> Self {
        let plane = ControlPlane::from_pool();
        let class = json!({
            "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "local"},
            "provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": "WaitForFirstConsumer",
        });
        plane.apply(&class.to_string());
        let controllers = plane.start_controllers("statefulset,persistentvolume-binder,pvc-protection");
        let mut cluster =
            Self { operator: None, _controllers: [controllers, plane.start_scheduler()], plane };
        cluster.run_operator("synod:1");
        cluster
    }

    fn run_operator(&mut self, image: &str) {
        self.operator = None;
        self.operator =
            Some(self.plane.start_operator_with("first", &["--controller-tls=none", "--image", image]));
    }

    /// Adds a Kubernetes node with 3 volumes, and with space for this number of pods.
    fn add_node(&self, name: &str, pods: u32, taints: &Value) {
        let mut objects = Vec::from_iter((0..3).map(|number| {
            let is_here = json!({"key": HOSTNAME, "operator": "In", "values": [name]});
            json!({
                "apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": format!("{name}-{number}")},
                "spec": {
                    "storageClassName": "local", "capacity": {"storage": "10Gi"}, "accessModes": ["ReadWriteOnce"],
                    "local": {"path": format!("/disks/{number}")},
                    "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [is_here]}]}},
                },
            })
        }));
        objects.push(json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "labels": {HOSTNAME: name}}}));
        self.plane.apply(&json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string());
        self.set_room(name, pods);
        // This also removes the taint of a node that is not ready yet.
        let patch = json!({"spec": {"taints": taints}}).to_string();
        self.plane.kubectl(&["patch", "node", name, "--type=merge", "--patch", &patch]);
    }

    fn set_room(&self, node: &str, pods: u32) {
        let room = json!({"cpu": "8", "memory": "32Gi", "pods": pods.to_string()});
        let patch = json!({"status": {"capacity": room, "allocatable": room}}).to_string();
        self.plane.kubectl(&[
            "patch",
            "node",
            node,
            "--subresource=status",
            "--type=merge",
            "--patch",
            &patch,
        ]);
    }

    fn apply_group(&self, pod: &Value) {
        let spec = json!({"partitions": 1, "storage": {"storageClassName": "local"}, "pod": pod});
        let group = json!({
            "apiVersion": synod_api::API_VERSION, "kind": "PartitionGroup", "metadata": {"name": "sample"}, "spec": spec,
        });
        self.plane.apply(&group.to_string());
    }

    /// Waits until the 3 pods are on these nodes, and are counted by the rule. An empty name stands for a pod that the scheduler has refused.
    #[track_caller]
    fn wait_for_nodes(&self, expected: [&str; 3]) {
        eventually_blocking("the pods have their nodes", || {
            let pods = self.plane.find("pods").unwrap();
            let pods = pods["items"].as_array().unwrap().iter();
            let counted = pods.filter(|pod| pod["metadata"]["labels"]["synod.dev/may-share-node"].is_null());
            let decided = counted.filter(|pod| pod["status"]["conditions"].is_array());
            let mut nodes =
                Vec::from_iter(decided.map(|pod| pod["spec"]["nodeName"].as_str().unwrap_or("").to_owned()));
            nodes.sort();
            check(nodes, |nodes| *nodes == expected)
        });
    }

    fn restart_pods(&self) {
        self.plane.kubectl(&["delete", "pods", "--all", "--force", "--wait=false"]);
    }

    fn rules(&self) -> Value {
        self.plane.find("statefulset/sample-p0").unwrap()["spec"]["template"]["spec"]["topologySpreadConstraints"].take()
    }
}

#[test]
fn bug_replica_waits_for_a_node_of_its_own() {
    let cluster = Cluster::start();
    for (name, pods) in [("a", 10), ("b", 10), ("c", 0)] {
        cluster.add_node(name, pods, &Value::Null);
    }
    cluster.apply_group(&json!({}));
    cluster.wait_for_nodes(["", "a", "b"]);
    cluster.plane.wait("partitiongroup/sample", |group| {
        group["status"]["conditions"].to_string().contains("Make room on another Kubernetes node")
    });
    cluster.set_room("c", 10);
    cluster.wait_for_nodes(["a", "b", "c"]);
}

#[test]
fn replicas_share_the_only_usable_node_and_return_to_it_after_the_cluster_has_grown() {
    let cluster = Cluster::start();
    cluster.add_node("a", 10, &Value::Null);
    let taint = json!({"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"});
    cluster.add_node("control-plane", 10, &json!([taint]));
    cluster.apply_group(&json!({}));
    cluster.wait_for_nodes(["a"; 3]);

    cluster.add_node("b", 10, &Value::Null);
    cluster.restart_pods();
    cluster.wait_for_nodes(["a"; 3]);

    // A replaced member has no volume that keeps it there.
    cluster.plane.kubectl(&["delete", "--wait=false", "--force", "pvc/data-sample-p0-2", "pod/sample-p0-2"]);
    cluster.wait_for_nodes(["a", "a", "b"]);
}

#[test]
fn set_without_the_rule_gets_it_with_a_new_image_unless_it_shares_a_node() {
    for (nodes, gets_rule) in [(["a", "a", "a"], false), (["a", "b", "c"], true)] {
        let mut cluster = Cluster::start();
        nodes.iter().for_each(|name| cluster.add_node(name, 10, &Value::Null));
        cluster.apply_group(&json!({}));
        cluster.wait_for_nodes(nodes);
        // As the last release has written it.
        let remove = json!([{"op": "remove", "path": "/spec/template/spec/topologySpreadConstraints"}]);
        cluster.operator = None;
        cluster.plane.kubectl(&[
            "patch",
            "statefulset/sample-p0",
            "--type=json",
            "--patch",
            &remove.to_string(),
        ]);
        cluster.run_operator("synod:1");
        cluster.operator.as_ref().unwrap().wait_for_reconciliations(2);
        assert_eq!(cluster.rules(), Value::Null, "the operator alone restarts no pod");

        cluster.run_operator("synod:2");
        cluster.plane.wait("statefulset/sample-p0", |set| set["spec"].to_string().contains("synod:2"));
        assert_eq!(cluster.rules().is_array(), gets_rule);
    }
}

#[test]
fn rule_of_the_spec_lets_replicas_share_a_node() {
    let cluster = Cluster::start();
    cluster.add_node("a", 10, &Value::Null);
    cluster.add_node("full", 0, &Value::Null);
    let rule = json!({"maxSkew": 1, "topologyKey": HOSTNAME, "whenUnsatisfiable": "ScheduleAnyway"});
    cluster.apply_group(&json!({"topologySpreadConstraints": [rule]}));
    cluster.wait_for_nodes(["a"; 3]);
}
