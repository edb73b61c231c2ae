//! The condition `Ready` of a group refers to its current spec, and that of a primitive follows its group.

use axum::http::StatusCode;
use futures::{StreamExt as _, TryStreamExt as _};
use kube::ResourceExt as _;
use kube::api::{WatchEvent, WatchParams};
use serde_json::{Value, json};
use synod_api::v1alpha1::PartitionGroup;
use synod_harness::eventually_blocking;

use crate::proxy::Decision;
use crate::restore::delete_group;
use crate::test_cluster::TestCluster;

/// Changes the spec, and returns the first version of the group whose status refers to the change.
fn first_status_after(cluster: &TestCluster, spec: &Value) -> PartitionGroup {
    let before = cluster.group();
    cluster.patch_group(json!({"spec": spec}));
    eventually_blocking("the operator has seen the change", || {
        cluster.group().status.is_some_and(|status| status.observed_generation > before.metadata.generation)
    });
    cluster.simulation.runtime.block_on(async {
        let version = before.resource_version().unwrap();
        let mut events = cluster.groups().watch(&WatchParams::default(), &version).await.unwrap().boxed();
        loop {
            if let WatchEvent::Modified(group) = events.try_next().await.unwrap().unwrap()
                && group.status.as_ref().unwrap().observed_generation > before.metadata.generation
            {
                return group;
            }
        }
    })
}

fn ready_waits_for_a_change(cluster: &TestCluster) {
    let first = first_status_after(cluster, &json!({"pod": {"image": "localhost/synod:next"}}));
    for (type_, status) in [("Ready", "False"), ("Progressing", "True")] {
        let conditions = &first.status.as_ref().unwrap().conditions;
        let condition = conditions.iter().find(|it| it.type_ == type_).unwrap();
        assert_eq!((condition.status.as_str(), condition.reason.as_str()), (status, "Applying"));
    }
    cluster.plane.kubectl(&["wait", "--for=condition=Ready", "partitiongroup/sample", "--timeout=60s"]);
    assert_eq!(cluster.each("pods", "/spec/containers/0/image"), ["localhost/synod:next"; 3]);
}

fn spec_that_cannot_be_applied_is_not_ready(cluster: &TestCluster) {
    cluster.patch_group(json!({"spec": {"pod": {"labels": {"team": "not a label value"}}}}));
    assert_eq!(cluster.wait_for("Ready", "NotApplied", "cannot write StatefulSet").status, "False");
    cluster.patch_group(json!({"spec": {"paused": true, "pod": {"labels": {"team": "shop"}}}}));
    cluster.wait_for("Ready", "NotApplied", "set spec.paused to false");
    cluster.patch_group(json!({"spec": {"paused": false, "pod": {"labels": null}}}));
    cluster.wait_for("Ready", "Reconciled", "");
}

fn primitives_follow_their_group(cluster: &TestCluster) {
    cluster.create_primitive("jobs");
    eventually_blocking("the primitive exists", || cluster.primitives_have_reason("Reconciled"));
    delete_group(cluster);
    eventually_blocking("the primitive has no group", || cluster.primitives_have_reason("GroupNotFound"));
    cluster.simulation.members.take_created();
    cluster.simulation.members.forget_group("default/sample");
    cluster
        .plane
        .shell("kubectl patch $(kubectl get pvc -o name) -p '{\"metadata\": {\"finalizers\": null}}'")
        .unwrap();
    cluster.plane.kubectl(&["delete", "pvc", "--all"]);
    cluster.create_group();
    eventually_blocking("the primitive exists again", || cluster.primitives_have_reason("Reconciled"));
    assert!(cluster.simulation.members.take_created().contains_key("default/sample jobs"));
}

#[test]
fn bug_ready_is_true_only_for_what_is_applied() {
    let cluster = TestCluster::start();
    cluster.proxy.decide(|request| match request.path.ends_with("/status") {
        true => Decision::Fail(StatusCode::FORBIDDEN),
        false => Decision::Forward,
    });
    cluster.create_group();
    let status = cluster.group().status.unwrap();
    assert_eq!(status.observed_generation, Some(-1), "Helm and Flux wait for an operator");
    cluster.proxy.decide(|_| Decision::Forward);
    cluster.wait_for("Ready", "Reconciled", "");
    ready_waits_for_a_change(&cluster);
    spec_that_cannot_be_applied_is_not_ready(&cluster);
    primitives_follow_their_group(&cluster);
}
