//! Invalid specs, foreign objects and manual changes: what the operator rejects, reports and restores.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use synod_tests::running::protocol;

use crate::SMALL;
use crate::kubectl::{Namespace, condition, is_ready};
use crate::workload::under_load;

#[test]
fn invalid_spec_is_rejected_with_the_fix() {
    let namespace = Namespace::new("rejected");
    for (from, to, error) in [
        ("partitions: 1", "partitions: 1, replicas: 2", "use 1 or 3"),
        ("{name: small}", "{name: small-p0}", "use a name that does not end in -p<number>"),
        ("partitions: 1", "partitions: 1, protocol: {acceptQuorum: 2}", "use type Paxos"),
        ("whenDeleted: Retain", "size: 10Mi", "use at least 1Gi"),
    ] {
        let manifest = SMALL.replace(
            "spec:\n  partitions: 1\n  storage: {whenDeleted: Retain}",
            "spec: {partitions: 1, storage: {whenDeleted: Retain}}",
        );
        let manifest = manifest.replace(from, to);
        let (applied, output) = namespace.try_kubectl(&["apply", "-f", "-"], Some(&manifest));
        assert!(!applied && output.contains(error), "{to}: {output}");
    }
    namespace.apply_unchanged(SMALL);
    let (patched, text) = namespace.try_kubectl(
        &["patch", "partitiongroup/small", "--type=merge", "--patch", r#"{"spec": {"partitions": 2}}"#],
        None,
    );
    assert!(!patched && text.contains("cannot be changed: leave it at 1"), "{text}");
    namespace.wait_ready("small");
}

#[test]
fn invalid_edit_is_rejected_and_the_group_stays_available() {
    let namespace = Namespace::new("edits");
    namespace.apply(SMALL);
    namespace.wait_ready("small");
    let generation = || namespace.get("partitiongroup/small")["metadata"]["generation"].clone();
    let before = generation();
    let other = if protocol() == "Log" { "Raft" } else { "Log" };
    let is_immutable = format!("the protocol cannot be changed: leave it at {}", protocol());
    let (replicas, allowed) =
        if protocol() == "Log" { (8, "less than or equal to 7") } else { (4, "use 3 or 5") };
    under_load(&namespace, "rejected edits", || {
        for (spec, error) in [
            (json!({"storage": {"size": "10Mi"}}), "use at least 1Gi"),
            (json!({"protocol": {"type": other}}), is_immutable.as_str()),
            (json!({"partitions": 2}), "the number of partitions cannot be changed: leave it at 1"),
            (json!({"replicas": replicas}), allowed),
            (json!({"security": {"tls": {"type": "PlainText"}}}), "the TLS settings cannot be changed"),
        ] {
            let patch = json!({"spec": spec}).to_string();
            let arguments = ["patch", "partitiongroup/small", "--type=merge", "--patch", &patch];
            let (patched, text) = namespace.try_kubectl(&arguments, None);
            assert!(!patched && text.contains(error), "{patch}: {text}");
        }
    });
    assert_eq!(generation(), before, "nothing was changed");
    assert!(is_ready(&namespace.get("partitiongroup/small")));

    // A smaller size is valid, because it withdraws an expansion. The volumes keep their size.
    namespace.patch("partitiongroup/small", &json!({"spec": {"storage": {"size": "5Gi"}}}));
    namespace.wait("partitiongroup/small", |group| {
        group["status"]["observedGeneration"] == group["metadata"]["generation"]
            && is_ready(group)
            && condition(group, "Degraded").0 == "False"
    });
    let claim = namespace.get("persistentvolumeclaim/data-small-p0-0");
    assert_eq!(claim["spec"]["resources"]["requests"]["storage"], "10Gi");
}

#[test]
fn missing_image_is_reported_and_can_be_corrected() {
    let namespace = Namespace::new("image");
    namespace.apply(SMALL);
    namespace.wait_ready("small");
    let image = |image: &str| {
        let patch = format!(r#"{{"spec": {{"pod": {{"image": {image}}}}}}}"#);
        namespace.kubectl(&["patch", "partitiongroup/small", "--type=merge", "--patch", &patch]);
    };
    image("\"localhost/nothing:1\"");
    namespace.wait_for_message("small", "Ready", "False", "localhost/nothing:1");
    assert_eq!(
        condition(&namespace.get("partitiongroup/small"), "QuorumLost").0,
        "False",
        "only one pod is affected"
    );
    image("null");
    let recovered = namespace.wait("partitiongroup/small", |group| {
        is_ready(group) && condition(group, "Progressing").0 == "False"
    });
    println!("recovered after {:.1} s", recovered.as_secs_f64());
}

#[test]
fn existing_service_of_another_owner_is_not_modified() {
    let namespace = Namespace::new("foreign");
    namespace.kubectl(&["create", "service", "clusterip", "small-p0", "--tcp=80"]);
    namespace.apply(SMALL);
    namespace.wait("partitiongroup/small", |group| {
        let (status, reason, message) = condition(group, "Degraded");
        status == "True" && reason == "CannotWrite" && message.contains("Service \"small-p0\" exists")
    });
    namespace.kubectl(&["delete", "service", "small-p0"]);
    namespace.wait_ready("small");
    assert_eq!(condition(&namespace.get("partitiongroup/small"), "Degraded").0, "False");
}

#[test]
fn deleted_and_scaled_objects_are_restored() {
    let namespace = Namespace::new("drift");
    namespace.apply(SMALL);
    namespace.wait_ready("small");
    namespace.kubectl(&["delete", "service/small", "statefulset/small-p0", "--cascade=orphan"]);
    namespace.wait("service/small", |service| service["spec"]["ports"][0]["port"] == 5678);
    namespace.wait("statefulset/small-p0", |set| set["spec"]["replicas"] == 3);
    namespace.kubectl(&["scale", "statefulset/small-p0", "--replicas=5"]);
    namespace.wait("statefulset/small-p0", |set| set["spec"]["replicas"] == 3);
    namespace.wait_ready("small");
}

fn uid(object: &Value) -> String {
    object["metadata"]["uid"].as_str().unwrap_or_default().to_owned()
}

#[test]
fn operator_restores_every_deleted_or_edited_object_under_load() {
    let namespace = Namespace::new("children");
    namespace.apply(SMALL);
    namespace.wait_ready("small");
    let pods = || -> BTreeMap<_, _> {
        ["small-p0-0", "small-p0-1", "small-p0-2"]
            .map(|pod| (pod, uid(&namespace.get(&format!("pod/{pod}")))))
            .into()
    };
    let before = pods();
    under_load(&namespace, "deleting and editing objects of a group", || {
        for what in [
            "service/small-p0",
            "service/small-p0-peers",
            "poddisruptionbudget/small-p0",
            "networkpolicy/small-p0",
            "serviceaccount/small",
            "configmap/small-p0",
        ] {
            let old = uid(&namespace.get(what));
            namespace.kubectl(&["delete", what]);
            let back = namespace.wait(what, |object| uid(object) != old);
            println!("{what}: recreated after {:.1} s", back.as_secs_f64());
        }
        for (what, path, spec) in [
            ("service/small", "/spec/selector", json!({"selector": {"synod.dev/group": "other"}})),
            ("poddisruptionbudget/small-p0", "/spec/maxUnavailable", json!({"maxUnavailable": 3})),
            ("networkpolicy/small-p0", "/spec/ingress", json!({"ingress": []})),
            (
                "statefulset/small-p0",
                "/spec/template/spec/terminationGracePeriodSeconds",
                json!({"template": {"spec": {"terminationGracePeriodSeconds": 1}}}),
            ),
        ] {
            let old = namespace.get(what).pointer(path).cloned();
            namespace.patch(what, &json!({"spec": spec}));
            let back = namespace.wait(what, |object| object.pointer(path) == old.as_ref());
            println!("{what}: restored after {:.1} s", back.as_secs_f64());
        }
        namespace.kubectl(&["label", "service", "small-p0", "synod.dev/group-"]);
        namespace
            .wait("service/small-p0", |service| service["metadata"]["labels"]["synod.dev/group"] == "small");
    });
    namespace.wait_ready("small");
    assert_eq!(pods(), before, "no replica must restart");
}

#[test]
fn paused_group_is_not_reconciled() {
    let namespace = Namespace::new("paused");
    namespace.apply(SMALL);
    namespace.wait_ready("small");
    let pause = |paused: bool| {
        let patch = format!(r#"{{"spec": {{"paused": {paused}}}}}"#);
        namespace.kubectl(&["patch", "partitiongroup/small", "--type=merge", "--patch", &patch]);
    };
    pause(true);
    namespace.wait("partitiongroup/small", |group| condition(group, "Paused").0 == "True");
    namespace.kubectl(&["delete", "service", "small"]);
    namespace.kubectl(&["delete", "pod", "small-p0-2"]);
    namespace.wait("partitiongroup/small", is_ready);
    let (found, _) = namespace.try_kubectl(&["get", "service", "small"], None);
    assert!(!found, "a paused group must not be reconciled");
    pause(false);
    namespace.wait("service/small", |service| service["metadata"]["name"] == "small");
}
