//! Follows the advice in the status until the group is ready. Advice about one topic shares a cluster.

mod backups;
mod capacity;
mod members;
mod objects;
mod pods;
mod volumes;

use crate::test_cluster::TestCluster;

/// The nodes of partition 0.
const NODES: [&str; 3] = ["default/sample-p0-0", "default/sample-p0-1", "default/sample-p0-2"];

fn pod_of(node: &str) -> String {
    node.replace("default/", "pod/")
}

/// Deletes the pod of a node, and waits until the next one runs.
fn restart(cluster: &TestCluster, node: &str) {
    let pod = pod_of(node);
    let uid = cluster.plane.find(&pod).unwrap()["metadata"]["uid"].take();
    cluster.plane.kubectl(&["delete", &pod, "--wait=false"]);
    cluster.plane.wait(&pod, |it| it["metadata"]["uid"] != uid && it["status"]["phase"] == "Running");
}
