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

/// The images of all pods of a group with one partition.
fn pod_images(plane: &ControlPlane, group: &str) -> [Value; 3] {
    [0, 1, 2].map(|ordinal| {
        let pod = plane.find(&format!("pod/{group}-p0-{ordinal}")).unwrap_or_default();
        pod["spec"]["containers"][0]["image"].clone()
    })
}

fn wait_until_ready_with(plane: &ControlPlane, group: &str, image: &str) {
    eventually_blocking("all pods have the image", || pod_images(plane, group) == [image; 3]);
    plane.kubectl(&["wait", &format!("partitiongroup/{group}"), "--for=condition=Ready", "--timeout=120s"]);
}

/// Waits until a group is held for its old members with this advice, and returns the command in the message.
fn wait_for_advice(plane: &ControlPlane, group: &str, advice: &str) -> String {
    eventually_blocking(advice, || {
        let group = plane.find(&format!("partitiongroup/{group}")).unwrap_or_default();
        let warning = warning(&group).filter(|warning| warning["reason"] == "VersionTooOld");
        let message = warning.and_then(|warning| warning["message"].as_str()).unwrap_or_default();
        match message.split('`').nth(1) {
            Some(command) if message.contains(advice) => Ok(command.to_owned()),
            _ => Err(message.to_owned()),
        }
    })
}

#[test]
fn group_before_0_1_3_keeps_its_image_until_it_has_run_that_version_or_restarts_at_once() {
    let plane = ControlPlane::from_pool();
    let _simulation = Simulation::start(&plane.kubeconfig("admin"));
    let start =
        |image: &str| plane.start_operator_with("first", &["--controller-tls=none", "--image", image]);
    let operator = start("synod:0.1.2");
    for name in ["a", "b"] {
        apply(
            &plane,
            "PartitionGroup",
            name,
            &json!({"partitions": 1, "security": {"tls": {"type": "PlainText"}}}),
        );
        wait_until_ready_with(&plane, name, "synod:0.1.2");
    }

    drop(operator);
    let _operator = start("synod:new");
    wait_for_advice(&plane, "a", "upgrade to 0.1.3 first");
    plane.wait("events", |events| events.to_string().contains("upgrade to 0.1.3 first"));
    let uid = || plane.find("pod/a-p0-2").map(|pod| pod["metadata"]["uid"].clone());
    let before = uid();
    plane.kubectl(&["delete", "pod/a-p0-2", "--wait=false"]);
    eventually_blocking("the pod has restarted", || uid().is_some_and(|uid| Some(uid) != before));
    wait_until_ready_with(&plane, "a", "synod:0.1.2");

    for (pinned, expected) in [(Some("synod:0.1.3"), "synod:0.1.3"), (None, "synod:new")] {
        let patch = json!({"spec": {"pod": {"image": pinned}}}).to_string();
        plane.kubectl(&["patch", "partitiongroup/a", "--type=merge", "--patch", &patch]);
        wait_until_ready_with(&plane, "a", expected);
    }

    plane.shell(&wait_for_advice(&plane, "b", "annotate")).unwrap();
    let restart = wait_for_advice(&plane, "b", "replaces no pod");
    assert_eq!(image(&plane, "b"), "synod:new");
    assert_eq!(pod_images(&plane, "b"), ["synod:0.1.2"; 3]);
    plane.shell(&format!("{restart} --wait=false")).unwrap();
    wait_until_ready_with(&plane, "b", "synod:new");
    plane.wait("partitiongroup/b", |group| warning(group).is_none());
}

#[test]
fn feature_level_below_5_gets_a_warning_and_blocks_no_update() {
    let cluster = TestCluster::start();
    cluster.create_group_with(json!({"featureLevel": 3}));
    cluster.wait_until_healthy(3);
    cluster.wait_for("UpgradeWarning", "LevelNotHeld", "spec.featureLevel: level 3 cannot be held");
    cluster.patch_group(json!({"spec": {"pod": {"image": "synod:2"}}}));
    wait_until_ready_with(&cluster.plane, "sample", "synod:2");
    cluster.patch_group(json!({"spec": {"featureLevel": 5}}));
    cluster.plane.wait("partitiongroup/sample", |group| warning(group).is_none());
}
