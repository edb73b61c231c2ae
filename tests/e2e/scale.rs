//! Scaling of a group under load.

use std::time::Instant;

use serde_json::Value;

use crate::kubectl::{Namespace, condition, is_ready, members};
use crate::workload::under_load;

const ONE: &str = "
apiVersion: synod.dev/v1alpha1
kind: PartitionGroup
metadata: {name: one}
spec:
  partitions: 1
  replicas: 1
  storage: {whenDeleted: Delete, whenScaled: Delete}
";

fn is_settled(group: &Value, replicas: usize) -> bool {
    let voters =
        members(group, 0).iter().filter(|(_, role)| ["Leader", "Follower"].contains(&role.as_str())).count();
    is_ready(group) && voters == replicas && members(group, 0).len() == replicas
}

#[test]
fn scaling_loses_no_writes() {
    let namespace = Namespace::new("scale");
    namespace.apply(ONE);
    namespace.wait_ready("one");
    under_load(&namespace, "scaling 1, 3, 5, 3", || {
        for replicas in [3, 5, 3] {
            let started = Instant::now();
            let count = format!("--replicas={replicas}");
            namespace.kubectl(&["scale", "partitiongroup/one", &count]);
            namespace.wait("partitiongroup/one", |group| is_settled(group, replicas));
            println!("{replicas} replicas after {:.1} s", started.elapsed().as_secs_f64());
        }
        namespace.wait("statefulset/one-p0", |set| set["spec"]["replicas"] == 3);
    });
    namespace.wait("pods", |pods| {
        let names = pods["items"].as_array().unwrap().iter();
        names.filter(|pod| pod["metadata"]["labels"]["synod.dev/group"] == "one").count() == 3
    });
}

#[test]
fn retained_volume_is_not_used_by_a_new_member() {
    let namespace = Namespace::new("retained");
    namespace.apply(&ONE.replace("whenScaled: Delete", "whenScaled: Retain"));
    namespace.wait_ready("one");
    for replicas in [3, 1] {
        namespace.kubectl(&["scale", "partitiongroup/one", &format!("--replicas={replicas}")]);
        namespace.wait("partitiongroup/one", |group| is_settled(group, replicas));
    }
    namespace.wait("statefulset/one-p0", |set| set["status"]["replicas"] == 1);
    assert_eq!(namespace.names("persistentvolumeclaims").len(), 3);
    namespace.kubectl(&["scale", "partitiongroup/one", "--replicas=3"]);
    namespace.wait("partitiongroup/one", |group| is_settled(group, 3));
    assert_eq!(condition(&namespace.get("partitiongroup/one"), "Degraded").0, "False");
}

#[test]
fn bug_volumes_outlive_their_stateful_set_and_go_with_their_group() {
    let namespace = Namespace::new("owners");
    namespace.apply(ONE);
    namespace.wait_ready("one");
    let uid = |object: &Value| object["metadata"]["uid"].clone();
    let claim = "persistentvolumeclaim/data-one-p0-0";
    namespace
        .wait("partitiongroup/one", |group| group["metadata"]["finalizers"][0] == "synod.dev/delete-volumes");
    let (volume, pod) = (uid(&namespace.get(claim)), uid(&namespace.get("pod/one-p0-0")));
    namespace.kubectl(&["delete", "statefulset/one-p0"]);
    namespace.wait("pods", |pods| {
        let pods = pods["items"].as_array().unwrap();
        pods.iter().any(|new| uid(new) != pod && condition(new, "Ready").0 == "True")
    });
    assert_eq!(uid(&namespace.get(claim)), volume);
    namespace.kubectl(&["delete", "partitiongroup/one"]);
    namespace.wait("persistentvolumeclaims", |claims| claims["items"].as_array().unwrap().is_empty());
}
