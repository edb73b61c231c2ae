//! A group and an application with the same name.

use serde_json::json;

use crate::readiness::change;
use crate::test_cluster::TestCluster;

const SERVICE: &str = "
apiVersion: v1
kind: Service
metadata: {name: sample}
spec: {selector: {app: shop}, ports: [{name: http, port: 80}]}
";

#[test]
fn bug_group_takes_other_names_than_its_application_and_keeps_them() {
    let cluster = TestCluster::start();
    cluster.plane.apply(SERVICE);
    cluster.plane.kubectl(&["create", "serviceaccount", "sample"]);
    let application = || ["service/sample", "serviceaccount/sample"].map(|it| cluster.plane.find(it));
    let before = application();
    cluster.create_group();
    cluster.wait_until_healthy(3);
    assert_eq!(application(), before);
    assert_eq!(cluster.each("pods", "/spec/serviceAccountName"), ["sample-synod"; 3]);
    assert_eq!(
        cluster.plane.kubectl(&["get", "pgroup/sample", "--output=jsonpath={.status.service}"]),
        "sample-synod"
    );
    let service = cluster.plane.find("service/sample-synod").unwrap();
    assert_eq!(service["spec"]["selector"], json!({"synod.dev/group": "sample"}));

    cluster.plane.kubectl(&["delete", "service/sample", "serviceaccount/sample"]);
    cluster.assert_no_writes();
    assert_eq!(application(), [None, None]);
}

#[test]
fn bug_service_that_is_applied_over_that_of_the_group_is_reported_and_can_be_separated() {
    let cluster = TestCluster::start();
    cluster.create_group();
    cluster.wait_until_healthy(3);
    cluster.plane.apply(SERVICE);
    let message = cluster.wait_for("Degraded", "SharedService", "set spec.service.name").message;
    change(&cluster, &json!({"service": {"name": "state"}}));
    cluster.plane.shell(message.split('`').nth(1).unwrap()).unwrap();
    cluster.plane.apply(SERVICE);
    cluster.patch_group(json!({"spec": {"service": {"name": "sample"}}}));
    cluster.wait_for("Ready", "NotApplied", "this group: set spec.service.name to another name");
    change(&cluster, &json!({"service": {"name": "state"}}));
    cluster.wait_until_healthy(3);
    cluster.assert_no_writes();
    let selectors = ["service/sample", "service/state"]
        .map(|it| cluster.plane.find(it).unwrap()["spec"]["selector"].take());
    assert_eq!(selectors, [json!({"app": "shop"}), json!({"synod.dev/group": "sample"})]);
}
