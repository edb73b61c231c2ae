//! The condition `Ready` of a group refers to its current spec, and that of a primitive follows its group.

use axum::http::StatusCode;
use futures::{StreamExt as _, TryStreamExt as _};
use kube::ResourceExt as _;
use kube::api::{WatchEvent, WatchParams};
use serde_json::{Value, json};
use synod_api::v1alpha1::PartitionGroup;
use synod_harness::{eventually_blocking, soon};

use crate::proxy::Decision;
use crate::restore::{delete_claims, delete_group};
use crate::test_cluster::TestCluster;

/// Changes the spec, and returns as soon as the group is ready. Each status until then must be reconciling and nothing else.
/// Returns the first version of the group whose status refers to the change.
pub(crate) fn change(cluster: &TestCluster, spec: &Value) -> PartitionGroup {
    let before = cluster.group();
    cluster.patch_group(json!({"spec": spec}));
    cluster.simulation.runtime.block_on(soon("the change is applied", async {
        let (version, mut first) = (before.resource_version().unwrap(), None);
        let mut events = cluster.groups().watch(&WatchParams::default(), &version).await.unwrap().boxed();
        loop {
            if let WatchEvent::Modified(group) = events.try_next().await.unwrap().unwrap()
                && let Some(status) = group.status.clone()
                && status.observed_generation > before.metadata.generation
            {
                first = first.or(Some(group));
                let is_true =
                    |type_: &str| status.conditions.iter().any(|it| it.type_ == type_ && it.status == "True");
                match ["Ready", "Reconciling", "Stalled"].map(is_true) {
                    [true, false, false] => return first.unwrap(),
                    [false, true, false] => println!("{:?}", status.conditions[0]),
                    _ => panic!("{:#?}", status.conditions),
                }
            }
        }
    }))
}

fn ready_waits_for_a_change(cluster: &TestCluster) {
    let first = change(cluster, &json!({"pod": {"image": "localhost/synod:next"}}));
    for (type_, status) in [("Ready", "False"), ("Progressing", "True"), ("Reconciling", "True")] {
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
    delete_claims(cluster, "synod.dev/group=sample");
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

#[test]
fn group_without_progress_is_stalled() {
    let cluster = TestCluster::start();
    cluster.create_group_with_tls();
    cluster.wait_for("Reconciling", "Bootstrapping", "waiting for");
    assert_eq!(cluster.stall("progressedAt", "no progress for 10m"), "Bootstrapping");
    cluster.patch_group(json!({"spec": {"replicas": 1}}));
    cluster.wait_for("Reconciling", "Bootstrapping", "waiting for");
}
