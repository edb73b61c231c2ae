//! The compare-and-swap of `status.configurations`. The test acts as a second operator.

use axum::http::StatusCode;
use futures::FutureExt as _;
use serde_json::{Value, json};
use synod_harness::eventually_blocking;
use tokio::sync::watch;

use crate::proxy::{Decision, RecordedRequest};
use crate::test_cluster::TestCluster;

const GROUP: &str = "partitiongroup/sample";

fn content(epoch: u64, term: u64, members: &[u64]) -> Value {
    json!([{"partition": 0, "epoch": epoch, "term": term, "primary": 1, "members": members}])
}

fn store(cluster: &TestCluster, content: &Value) {
    let patch = json!({"status": {"configurations": content}}).to_string();
    cluster.plane.kubectl(&["patch", GROUP, "--subresource=status", "--type=merge", "--patch", &patch]);
}

fn stored(cluster: &TestCluster) -> Value {
    cluster.plane.find(GROUP).unwrap()["status"]["configurations"].clone()
}

fn is_swap(request: &RecordedRequest) -> bool {
    request.query.contains("fieldManager=synod-configurations")
}

#[test]
fn racing_writes_have_one_winner_and_a_rollback_is_revoked() {
    let cluster = TestCluster::start();
    let group = json!({
        "apiVersion": synod_api::API_VERSION, "kind": "PartitionGroup", "metadata": {"name": "sample"},
        "spec": {"partitions": 1, "protocol": {"type": "Log"}, "security": {"tls": {"type": "PlainText"}}},
    });
    cluster.plane.apply(&group.to_string());
    eventually_blocking("the group is ready", || cluster.is_group_ready_with(3));
    let (release, released) = watch::channel(false);
    cluster.proxy.rule(move |request| {
        let mut released = released.clone();
        async move {
            if is_swap(&request) {
                let _ = released.wait_for(|is_released| *is_released).await;
            }
            Decision::Forward
        }
        .boxed()
    });
    let swap = || cluster.proxy.traffic().into_iter().find(is_swap);

    // The replicas are in a later term, so the operator replaces this.
    store(&cluster, &content(1, 0, &[1, 2]));
    eventually_blocking("the operator starts to write", || swap().is_some());
    let winner = content(5, 100, &[1]);
    store(&cluster, &winner);
    release.send(true).unwrap();
    eventually_blocking("the write has a response", || swap().unwrap().response.is_some());
    let lost = swap().unwrap();
    assert_eq!(lost.response, Some(StatusCode::CONFLICT));
    eventually_blocking("the operator reads the winner", || {
        let reads = |it: &RecordedRequest| it.path.ends_with("/partitiongroups/sample") && it.succeeded();
        !cluster.proxy.requests_since(lost.at, reads).is_empty()
    });
    cluster.patch_group(json!({"spec": {"replicas": 4}}));
    eventually_blocking("the rest of the status changes", || cluster.is_group_ready_with(4));
    assert_eq!(stored(&cluster), winner);

    store(&cluster, &content(4, 100, &[1, 2]));
    eventually_blocking("the old content is revoked", || stored(&cluster) == content(5, 100, &[]));
}
