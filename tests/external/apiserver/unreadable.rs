//! Objects that this version of the operator cannot decode.

use serde_json::{Value, json};
use synod_harness::eventually_blocking;

use crate::test_cluster::TestCluster;

/// Makes the API server accept any PartitionGroup, as newer resource definitions would.
fn accept_all_groups(cluster: &TestCluster) {
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let path = "/spec/versions/0/schema/openAPIV3Schema";
    let patch = json!([{"op": "replace", "path": path, "value": schema}]).to_string();
    let definition = "customresourcedefinition/partitiongroups.synod.dev";
    cluster.plane.kubectl(&["patch", definition, "--type=json", "--patch", &patch]);
}

#[test]
fn group_that_cannot_be_decoded_does_not_affect_the_others() {
    let cluster = TestCluster::start();
    accept_all_groups(&cluster);
    let group = json!({
        "apiVersion": synod_api::API_VERSION, "kind": "PartitionGroup", "metadata": {"name": "newer"},
        "spec": {"partitions": "automatic"},
    });
    eventually_blocking("the API server accepts the group", || {
        cluster.plane.run(&["apply", "-f", "-"], Some(&group.to_string())).status.success()
    });
    let rejected = || {
        let group = cluster.plane.find("partitiongroup/newer")?;
        let conditions = group["status"]["conditions"].as_array()?.clone();
        conditions.into_iter().find(|it| it["type"] == "SpecRejected" && it["status"] == "True")
    };
    eventually_blocking("the status has the problem", || rejected().is_some());
    let message = rejected().map(|condition| condition["message"].clone()).unwrap_or(Value::Null);
    assert!(message.as_str().is_some_and(|message| message.contains("automatic")), "{message}");

    cluster.create_group();
    eventually_blocking("the other group is ready", || cluster.is_group_ready_with(3));
    // A new list contains the unreadable group, too.
    cluster.proxy.cut_watches();
    cluster.patch_group(json!({"spec": {"replicas": 5}}));
    eventually_blocking("the other group is still managed", || cluster.is_group_ready_with(5));
    cluster.assert_no_writes();
}
