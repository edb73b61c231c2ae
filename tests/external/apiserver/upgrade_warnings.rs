//! The status says what must change before the pods get a version that admits fewer callers.

use serde_json::{Value, json};
use synod_harness::eventually_blocking;

use crate::control_plane::ControlPlane;
use crate::simulation::Simulation;
use crate::test_cluster::TestCluster;

const RELEASE: Option<&str> = Some("0.1.3");

fn warning(group: &Value) -> Option<&Value> {
    group["status"]["conditions"].as_array()?.iter().find(|condition| condition["type"] == "UpgradeWarning")
}

fn image(plane: &ControlPlane, group: &str) -> Value {
    let set = plane.find(&format!("statefulset/{group}-p0")).unwrap_or_default();
    set["spec"]["template"]["spec"]["containers"][0]["image"].clone()
}

fn apply(plane: &ControlPlane, kind: &str, name: &str, spec: &Value) {
    let object =
        json!({"apiVersion": synod_api::API_VERSION, "kind": kind, "metadata": {"name": name}, "spec": spec});
    plane.apply(&object.to_string());
}

#[test]
fn only_a_group_of_an_earlier_release_is_warned() {
    let cluster = TestCluster::start();
    cluster.create_group_with(json!({"etcd": {}}));
    cluster.wait_until_healthy(3);
    assert_eq!(warning(&json!(cluster.group())), None);

    cluster.simulation.members.report_version(RELEASE);
    cluster.patch_group(json!({"spec": {"paused": true, "pod": {"image": "synod:2"}}}));
    let message = cluster.wait_for("UpgradeWarning", "AccessChanges", "synod.dev/metrics=true").message;
    assert!(message.contains("spec.etcd.allowedOrigins") && !message.contains("Auth"), "{message}");

    cluster.patch_group(json!({"spec": {"paused": false}}));
    eventually_blocking("the warnings hold nothing", || image(&cluster.plane, "sample") == "synod:2");
    cluster.simulation.members.report_version(None);
    cluster.trigger_reconciliation();
    cluster.plane.wait("partitiongroup/sample", |group| warning(group).is_none());
}

#[test]
fn open_group_with_etcd_auth_keeps_its_image_until_the_user_confirms_and_holds_no_other_group() {
    let plane = ControlPlane::from_pool();
    let simulation = Simulation::start(&plane.kubeconfig("admin"));
    simulation.members.report_version(RELEASE);
    simulation.members.set_etcd_auth(true);
    let start =
        |image: &str| plane.start_operator_with("first", &["--controller-tls=none", "--image", image]);
    let operator = start("synod:1");
    for (name, etcd) in [("a", json!({})), ("b", Value::Null)] {
        let spec = json!({"partitions": 1, "etcd": etcd, "security": {"tls": {"type": "PlainText"}}});
        apply(&plane, "PartitionGroup", name, &spec);
        plane.kubectl(&[
            "wait",
            &format!("partitiongroup/{name}"),
            "--for=condition=Ready",
            "--timeout=120s",
        ]);
    }

    drop(operator);
    let _operator = start("synod:2");
    plane.wait("pod/b-p0-1", |pod| pod["spec"]["containers"][0]["image"] == "synod:2");
    let is_held = |warning: &Value| {
        warning["reason"] == "UpgradeHeld" && warning.to_string().contains("has etcd's Auth")
    };
    plane.wait("partitiongroup/a", |group| warning(group).is_some_and(is_held));
    assert_eq!(image(&plane, "a"), "synod:1");

    let group = plane.find("partitiongroup/a").unwrap();
    plane.shell(warning(&group).unwrap()["message"].as_str().unwrap().split('`').nth(1).unwrap()).unwrap();
    eventually_blocking("the group gets the image", || image(&plane, "a") == "synod:2");
}

#[test]
fn group_keeps_its_image_while_a_new_pod_would_not_start_with_the_revocation_list() {
    let plane = ControlPlane::from_pool();
    let _operator = plane.start_operator_with("first", &["--controller-tls=none"]);
    plane.kubectl(&[
        "create",
        "secret",
        "generic",
        "etcd",
        "--from-literal=ca.crl=-----BEGIN X509 CRL-----\nMIIB",
    ]);
    let spec =
        |image: &str| json!({"partitions": 1, "etcd": {"tlsSecretName": "etcd"}, "pod": {"image": image}});
    apply(&plane, "PartitionGroup", "sample", &spec("synod:1"));
    eventually_blocking("the group has a StatefulSet", || image(&plane, "sample") == "synod:1");

    apply(&plane, "PartitionGroup", "sample", &spec("synod:2"));
    plane.wait("partitiongroup/sample", |group| {
        let message = warning(group).and_then(|warning| warning["message"].as_str()).unwrap_or_default();
        message.contains("Secret \"etcd\"") && message.contains("ca.crl")
    });
    assert_eq!(image(&plane, "sample"), "synod:1");

    plane.kubectl(&["patch", "secret/etcd", "--patch", r#"{"data": {"ca.crl": null}}"#]);
    eventually_blocking("the group gets the image", || image(&plane, "sample") == "synod:2");
    plane.wait("partitiongroup/sample", |group| warning(group).is_none());
}
