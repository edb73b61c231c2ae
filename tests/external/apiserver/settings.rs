//! Limits, IP families, probes and versions of a running group.

use serde_json::json;
use synod_harness::eventually_blocking;
use synod_proto::admin::v1::StatusRequest;
use synod_proto::admin::v1::admin_client::AdminClient;

use crate::test_cluster::TestCluster;

#[test]
fn settings_reach_replicas_services_and_status() {
    let cluster = TestCluster::start();
    cluster.create_group();
    eventually_blocking("the group is ready", || cluster.is_group_ready_with(3));
    let find = |what: &str| cluster.plane.find(what).unwrap();
    assert_eq!(find("partitiongroup/sample")["status"]["version"], "0.9.0", "the others have 0.10.0");
    assert_eq!(find("service/sample-p0-peers")["spec"]["ipFamilies"], json!(["IPv4", "IPv6"]));
    // Only `/livez` succeeds while a replica loads its state.
    let set = find("statefulset/sample-p0");
    let container = &set["spec"]["template"]["spec"]["containers"][0];
    assert_eq!(container["livenessProbe"]["httpGet"]["path"], "/livez");
    assert_eq!(container["readinessProbe"]["httpGet"]["path"], "/readyz");

    let too_large = json!({"spec": {"limits": {"requestBytes": 6_291_457}}}).to_string();
    let output =
        cluster.plane.run(&["patch", "partitiongroup/sample", "--type=merge", "--patch", &too_large], None);
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains("6291456"), "{error}");

    let address = format!("http://{}:5681", find("pod/sample-p0-0")["status"]["podIP"].as_str().unwrap());
    cluster.patch_group(json!({"spec": {"limits": {"requestBytes": 6_291_456}}}));
    eventually_blocking("the same pod has the new limit", || {
        cluster.simulation.runtime.block_on(async {
            let mut admin = AdminClient::connect(address.clone()).await.unwrap();
            let status = admin.status(StatusRequest {}).await.unwrap().into_inner();
            status.replicas[0].limits.is_some_and(|limits| limits.request_bytes == 6_291_456)
        })
    });
}

#[test]
fn limit_of_messages_is_that_of_the_spec_and_otherwise_follows_the_volume() {
    let cluster = TestCluster::start();
    let limit = || cluster.simulation.members.message_limit("default/sample");
    cluster.create_group_with(json!({"limits": {"messageBytes": "5Mi"}}));
    eventually_blocking("the group is ready", || cluster.is_group_ready_with(3));
    assert_eq!(limit(), Some(5 << 20));
    cluster.patch_group(json!({"spec": {"limits": null}}));
    eventually_blocking("the limit follows the volume", || limit() == Some(2_150 << 20));
}
