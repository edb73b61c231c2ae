//! Quotas and policies that deny pods or disruption budgets.

use serde_json::json;
use synod_harness::eventually_blocking;

use crate::admission::Policy;
use crate::test_cluster::TestCluster;

/// Creates the quota `few`, which the existing objects of a resource use up.
pub(crate) fn limit(cluster: &TestCluster, resource: &str, count: u32) {
    cluster.plane.kubectl(&["create", "quota", "few", &format!("--hard={resource}={count}")]);
    let amounts = json!({resource: count.to_string()});
    cluster.patch_status("resourcequota/few", json!({"hard": amounts, "used": amounts}));
    let probe = json!({
        "apiVersion": "v1", "kind": "List", "items": [
            {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "probe"}, "spec": {"containers": [{"name": "a", "image": "a"}]}},
            {
                "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "probe"},
                "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
            },
        ],
    });
    eventually_blocking("the API server enforces the quota", || {
        let output = cluster.plane.run(&["create", "--dry-run=server", "-f", "-"], Some(&probe.to_string()));
        String::from_utf8_lossy(&output.stderr).contains("exceeded quota")
    });
}

#[test]
fn bug_denied_pod_is_retried_and_the_budget_follows_the_members() {
    let cluster = TestCluster::start();
    cluster.create_group();
    cluster.wait_until_healthy(3);
    limit(&cluster, "persistentvolumeclaims", 3);
    cluster.patch_group(json!({"spec": {"replicas": 5}}));
    cluster.wait_for_text("Ready", "exceeded quota");
    let version = || cluster.plane.find("statefulset/sample-p0").unwrap()["metadata"]["annotations"].clone();
    let before = version();
    eventually_blocking("a change of the StatefulSet ends the backoff of its controller", || {
        version() != before
    });
    cluster.wait_for_text("Ready", "raise the quota");

    // Kubernetes computes the status of a budget again only if the budget or a pod changes.
    let budget = "poddisruptionbudget/sample-p0";
    let before = cluster.plane.find(budget).unwrap()["metadata"]["annotations"].clone();
    cluster.patch_group(json!({"spec": {"replicas": 3}}));
    cluster.wait_until_healthy(3);
    cluster.plane.wait(budget, |budget| budget["metadata"]["annotations"] != before);
    cluster.assert_no_writes();
}

#[test]
fn bug_group_starts_without_budgets_where_they_are_forbidden() {
    let cluster = TestCluster::start();
    let set = |has_budgets: bool| cluster.patch_group(json!({"spec": {"disruptionBudgets": has_budgets}}));
    let policy = Policy(&cluster.plane);
    policy.require_label(&["poddisruptionbudgets"]);
    cluster.create_group();
    cluster.wait_for("Ready", "CannotWrite", "set spec.disruptionBudgets to false");
    set(false);
    cluster.wait_until_healthy(3);
    crate::readiness::change(&cluster, &json!({"pod": {"logLevel": "Warn"}}));

    drop(policy);
    for (has_budgets, count) in [(true, 1), (false, 0)] {
        set(has_budgets);
        cluster.wait_until_healthy(3);
        assert_eq!(cluster.each("poddisruptionbudgets", "").len(), count);
    }
    cluster.assert_no_writes();
}
