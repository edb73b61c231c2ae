//! Objects that the operator writes, and the absence of other writes.

use serde_json::{Value, json};
use synod_harness::eventually_blocking;

use crate::control_plane::{ControlPlane, Operator};

const GROUP: &str = "
apiVersion: synod.dev/v1alpha1
kind: PartitionGroup
metadata: {name: sample}
spec: {partitions: 2}
";

/// The objects of the group in the order of their creation.
const CHILDREN: [&str; 16] = [
    "secret/sample-ca",
    "secret/sample-admin-tls",
    "secret/sample-p0-tls",
    "secret/sample-p1-tls",
    "serviceaccount/sample",
    "service/sample",
    "service/sample-p0",
    "service/sample-p0-peers",
    "service/sample-p1",
    "service/sample-p1-peers",
    "poddisruptionbudget/sample-p0",
    "poddisruptionbudget/sample-p1",
    "networkpolicy/sample-p0",
    "networkpolicy/sample-p1",
    "statefulset/sample-p0",
    "statefulset/sample-p1",
];

fn is_complete(plane: &ControlPlane) -> bool {
    let observed = |group: &Value| group["status"]["observedGeneration"] == group["metadata"]["generation"];
    CHILDREN.iter().all(|child| plane.find(child).is_some())
        && plane.find("partitiongroup/sample").is_some_and(|group| observed(&group))
}

#[test]
fn operator_creates_objects_once_and_restores_them_after_changes() {
    let plane = ControlPlane::from_pool();
    let first = plane.start_operator("first");
    plane.apply(GROUP);
    eventually_blocking("all objects exist", || is_complete(&plane));
    assert_ownership(&plane);
    plane.assert_no_writes(&first, 12);
    assert_write_metrics(&plane, &first);

    plane.kubectl(&["scale", "statefulset/sample-p1", "--replicas=5"]);
    let deleted = ["service/sample-p0", "poddisruptionbudget/sample-p1", "networkpolicy/sample-p0"];
    plane.kubectl(&[&["delete"], &deleted[..]].concat());
    plane.wait("statefulset/sample-p1", |set| set["spec"]["replicas"] == 3);
    eventually_blocking("deleted objects are recreated", || is_complete(&plane));

    drop(first);
    plane.kubectl(&["scale", "partitiongroup/sample", "--replicas=5"]);
    plane.kubectl(&["delete", "service/sample-p1"]);
    let second = plane.start_operator("second");
    plane.wait("statefulset/sample-p0", |set| set["spec"]["replicas"] == 5);
    eventually_blocking("the next operator restores all objects", || is_complete(&plane));
    plane.assert_no_writes(&second, 12);
}

/// Compares the write metrics of the operator with those of the API server. Only the operator writes these objects.
fn assert_write_metrics(plane: &ControlPlane, operator: &Operator) {
    let (by_server, metrics) = (plane.counts().0, operator.metrics());
    for (resource, objects) in
        [("statefulsets", 2.0), ("services", 5.0), ("networkpolicies", 2.0), ("poddisruptionbudgets", 2.0)]
    {
        let series = format!("synod_operator_api_writes_total{{verb=\"patch\",resource=\"{resource}\"}}");
        let value = metrics.get(&series).copied().unwrap_or_default();
        assert!(value >= objects, "{series} is {value}");
        assert_eq!(Some(&value), by_server.get(&format!("APPLY {resource}")), "{resource}");
    }
    let metric = |series: &str| metrics.get(&format!("synod_operator_{series}")).copied();
    assert_eq!(metric("leader"), Some(1.0));
    let states: f64 =
        metrics.iter().filter(|(name, _)| name.starts_with("synod_operator_groups{")).map(|it| it.1).sum();
    assert_eq!(states, 1.0, "the group counts for one state: {metrics:?}");
    assert!(metric("reconcile_seconds_count{controller=\"PartitionGroup\"}") >= Some(2.0), "{metrics:?}");
    assert_eq!(metric("reconcile_errors_total{controller=\"PartitionGroup\"}"), Some(0.0));
}

/// Checks the owner and the field manager of each object.
fn assert_ownership(plane: &ControlPlane) {
    let group = plane.find("partitiongroup/sample").unwrap();
    for name in CHILDREN {
        let child = plane.find(name).unwrap();
        let metadata = &child["metadata"];
        assert_eq!(metadata["ownerReferences"][0]["uid"], group["metadata"]["uid"], "{name}");
        assert_eq!(metadata["ownerReferences"][0]["controller"], json!(true), "{name}");
        let managers = metadata["managedFields"].as_array().unwrap();
        let own: Vec<_> = managers.iter().filter(|it| it["manager"] == "synod-partition-group").collect();
        // Secrets with random content are created and replaced, not applied.
        let operation = if name.starts_with("secret/") { "Update" } else { "Apply" };
        assert_eq!((own.len(), &own[0]["operation"]), (1, &json!(operation)), "{name}");
    }
}

#[test]
fn standby_operator_takes_over_when_the_active_one_dies() {
    let plane = ControlPlane::from_pool();
    let active = || {
        let lease = plane.run(
            &[
                "--namespace=synod-system",
                "get",
                "lease/synod-operator",
                "--output=jsonpath={.spec.holderIdentity}",
            ],
            None,
        );
        String::from_utf8_lossy(&lease.stdout).into_owned()
    };
    let first = plane.start_operator("first");
    eventually_blocking("the first operator is active", || active() == "first");
    let _second = plane.start_operator("second");
    plane.apply(GROUP);
    eventually_blocking("all objects exist", || is_complete(&plane));
    assert_eq!(active(), "first");
    drop(first);
    plane.kubectl(&["delete", "service/sample"]);
    eventually_blocking("the second operator is active", || active() == "second");
    eventually_blocking("it restores all objects", || is_complete(&plane));
}
