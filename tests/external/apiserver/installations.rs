//! Several installations of Synod in one cluster.

use synod_harness::eventually_blocking;

use crate::control_plane::ControlPlane;

const GROUP: &str = "
apiVersion: synod.dev/v1alpha1
kind: PartitionGroup
metadata: {name: sample}
spec: {partitions: 1}
";

/// The holder of the lease of an installation.
fn holder(plane: &ControlPlane, namespace: &str) -> String {
    let output = "--output=jsonpath={.spec.holderIdentity}";
    let lease = plane.run(&["--namespace", namespace, "get", "lease/synod-operator", output], None);
    String::from_utf8_lossy(&lease.stdout).into_owned()
}

#[test]
fn second_installation_waits_while_another_one_manages_the_same_groups() {
    let plane = ControlPlane::from_pool();
    plane.allow_leases_in_all_namespaces();
    for namespace in ["other", "separate"] {
        plane.kubectl(&["create", "namespace", namespace]);
    }
    let first = plane.start_operator("first");
    eventually_blocking("the first operator is active", || holder(&plane, "synod-system") == "first");
    let kubeconfig = plane.kubeconfig("operator");
    let arguments = ["--namespace=other", "--watched-namespace=default"];
    let _second = plane.start_operator_at(&kubeconfig, "second", &arguments);
    eventually_blocking("the second operator reports the conflict", || {
        plane.log().contains("another installation of Synod manages the same groups")
    });
    plane.apply(GROUP);
    eventually_blocking("the first operator manages the group", || {
        plane.find("statefulset/sample-p0").is_some()
    });
    assert_eq!(holder(&plane, "other"), "");

    drop(first);
    eventually_blocking("the second operator takes over", || holder(&plane, "other") == "second");
    let arguments = ["--namespace=separate", "--watched-namespace=separate"];
    let _third = plane.start_operator_at(&kubeconfig, "third", &arguments);
    eventually_blocking("installations with separate namespaces are both active", || {
        holder(&plane, "separate") == "third"
    });
    assert_eq!(holder(&plane, "other"), "second");
}
