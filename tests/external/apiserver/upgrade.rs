//! Upgrades of the operator: one partition gets the new image first.

use std::collections::BTreeMap;

use serde_json::Value;
use synod_harness::eventually_blocking;

use crate::control_plane::ControlPlane;
use crate::simulation::Simulation;

/// The objects of a kind.
fn items(plane: &ControlPlane, kind: &str) -> Vec<Value> {
    plane.find(kind).unwrap()["items"].as_array().unwrap().clone()
}

fn name(object: &Value) -> String {
    object["metadata"]["name"].as_str().unwrap().to_owned()
}

fn condition<'a>(group: &'a Value, type_: &str) -> &'a Value {
    let mut conditions = group["status"]["conditions"].as_array().into_iter().flatten();
    conditions.find(|condition| condition["type"] == type_).unwrap_or(&Value::Null)
}

/// The UIDs of the pods with this image, by their names.
fn pods_with(plane: &ControlPlane, image: &str) -> BTreeMap<String, Value> {
    let pods = items(plane, "pods").into_iter().filter(|pod| pod["spec"]["containers"][0]["image"] == image);
    pods.map(|pod| (name(&pod), pod["metadata"]["uid"].clone())).collect()
}

#[test]
fn upgrade_stops_at_its_first_partition_if_that_fails_and_continues_with_a_good_image() {
    let plane = ControlPlane::from_pool();
    let _simulation = Simulation::start(&plane.kubeconfig("admin"));
    let start =
        |image: &str| plane.start_operator_with("first", &["--controller-tls=none", "--image", image]);
    let all_run = |image: &str| {
        let is_ready = |group: &Value| condition(group, "Ready")["status"] == "True";
        pods_with(&plane, image).len() == 12 && items(&plane, "partitiongroups").iter().all(is_ready)
    };
    let operator = start("synod:1");
    for group in ["a", "b"] {
        plane.apply(&format!(
            "apiVersion: synod.dev/v1alpha1\nkind: PartitionGroup\nmetadata: {{name: {group}}}\n\
             spec: {{partitions: 2, security: {{tls: {{type: PlainText}}}}}}"
        ));
    }
    eventually_blocking("both groups are ready", || all_run("synod:1"));
    let mut others = pods_with(&plane, "synod:1");

    drop(operator);
    let operator = start("synod:broken");
    plane.wait("partitiongroup/a", |group| condition(group, "Degraded")["status"] == "True");
    eventually_blocking("a pod has the new image", || !pods_with(&plane, "synod:broken").is_empty());
    plane.wait("partitiongroup/b", |group| condition(group, "Progressing")["reason"] == "WaitingForCanary");
    // A new operator does not try the image on the group that is still healthy.
    drop(operator);
    let operator = start("synod:broken");
    operator.wait_for_reconciliations(10);
    let broken: Vec<_> = pods_with(&plane, "synod:broken").into_keys().collect();
    assert!(broken.len() == 1 && broken[0].starts_with("a-p0-"), "{broken:?}");
    others.remove(&broken[0]);
    assert_eq!(pods_with(&plane, "synod:1"), others);
    let waits = plane.find("partitiongroup/b").unwrap();
    let message = "partition 0: waiting until partition 0 of the group default/a is ready with synod:broken";
    assert_eq!(condition(&waits, "Progressing")["message"], message);
    assert_eq!(condition(&waits, "Ready")["status"], "True");

    drop(operator);
    let _operator = start("synod:2");
    for count in 1..=12 {
        eventually_blocking("one more pod is updated", || pods_with(&plane, "synod:2").len() >= count);
    }
    eventually_blocking("all pods are updated", || all_run("synod:2"));
}
