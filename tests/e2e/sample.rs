//! The sample group from the README, used from a pod without a configured address.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::kubectl::{Namespace, get, is_ready, items, kubectl, members, wait, wait_until};
use crate::{PRIMITIVES, SAMPLE, local};

#[test]
fn sample_is_ready_and_serves_pods_in_its_namespace() {
    let namespace = Namespace::exclusive("sample");
    namespace.apply(SAMPLE);
    namespace.apply(PRIMITIVES);
    let ready = namespace.wait_ready("sample");
    println!("applied to ready: {:.1} s", ready.as_secs_f64());
    for primitive in ["users", "hits", "shop-deploy"] {
        namespace.wait(&format!("primitive/{primitive}"), is_ready);
    }
    let log = namespace.run_pod("tour", "localhost/tour:e2e", &[]);
    println!("{log}");
    assert!(log.contains("100 concurrent increments: 100"), "{log}");
    println!("{}", namespace.kubectl(&["get", "partitiongroups,primitives", "--output=wide"]));
    println!("{}", namespace.kubectl(&["describe", "partitiongroup/sample"]));
    assert_no_writes_without_changes(&namespace);
}

#[test]
#[ignore = "needs the local cluster"]
fn sample_is_ready_under_the_rules_of_admission() {
    local::cluster();
    let namespace = Namespace::exclusive("admission");
    namespace.apply(SAMPLE);
    namespace.wait_ready("sample");
    let set = namespace.get("statefulset/sample-p0");
    let image = set["spec"]["template"]["spec"]["containers"][0]["image"].as_str().unwrap();
    assert!(image.starts_with(local::MIRROR), "the webhook has not changed {image}");
    let (is_removed, output) = namespace.try_kubectl(&["label", "statefulset/sample-p0", "team-"], None);
    assert!(!is_removed && output.contains("the label team is required"), "{output}");
}

/// Checks that the operator writes nothing during two periodic reconciliations of the group.
fn assert_no_writes_without_changes(namespace: &Namespace) {
    wait_until("the deletion of earlier namespaces, whose writes would count", || {
        let left =
            kubectl(&["get", "namespaces", "--field-selector=status.phase=Terminating", "--output=name"]);
        if left.trim().is_empty() { Ok(()) } else { Err(left) }
    });
    namespace.wait("poddisruptionbudgets", |budgets| {
        budgets["items"].as_array().unwrap().iter().all(|budget| budget["status"]["currentHealthy"] == 3)
    });
    let status = || namespace.get("partitiongroup/sample")["status"].take();
    let terms =
        |status: &Value| Vec::from_iter(items(&status["partitions"]).iter().map(|it| it["term"].clone()));
    // A busy host can cause an election, which the status must report.
    wait_until("two reconciliations without an election", || {
        let earlier = status();
        // The first one completes the updates that follow from the previous steps.
        wait_for_reconciliations(1);
        let before = writes();
        wait_for_reconciliations(2);
        let (after, later) = (writes(), status());
        if terms(&earlier) != terms(&later) {
            return Err(format!("{earlier} became {later}"));
        }
        assert_eq!(before, after, "the operator writes to a settled group: {earlier} became {later}");
        Ok(())
    });
}

/// The metrics of the active operator.
fn metrics() -> String {
    let lease = get("synod-system", "lease/synod-operator");
    let pod = lease["spec"]["holderIdentity"].as_str().unwrap();
    kubectl(&["get", "--raw", &format!("/api/v1/namespaces/synod-system/pods/{pod}:9090/proxy/metrics")])
}

/// Waits until the active operator has completed this number of further reconciliations of groups.
fn wait_for_reconciliations(count: u64) {
    const SERIES: &str = "synod_operator_reconcile_seconds_count{controller=\"PartitionGroup\"} ";
    let completed = || -> u64 {
        let page = metrics();
        page.lines().find_map(|line| line.strip_prefix(SERIES)?.parse().ok()).expect(&page)
    };
    let before = completed();
    wait_until("reconciliations", || match completed() - before {
        done if done < count => Err(format!("{done} of {count}")),
        _ => Ok(()),
    });
}

/// The numbers of the operator's write requests, by verb and resource. Those of the API server would include the requests of
/// Kubernetes itself.
fn writes() -> BTreeSet<String> {
    const UNRELATED: [&str; 3] = ["leases", "tokenreviews", "subjectaccessreviews"];
    let page = metrics();
    let counts = page.lines().filter_map(|line| line.strip_prefix("synod_operator_api_writes_total"));
    let related = counts.filter(|count| !UNRELATED.iter().any(|resource| count.contains(resource)));
    let counts = BTreeSet::from_iter(related.map(str::to_owned));
    assert!(counts.iter().any(|count| count.contains("partitiongroups/status")), "{page}");
    counts
}

#[test]
fn kubectl_explains_the_storage_size() {
    let explained = kubectl(&["explain", "partitiongroup.spec.storage.size"]);
    // kubectl wraps the lines.
    let explained = explained.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(explained.contains("cannot shrink"), "{explained}");
}

#[test]
fn two_namespaces_can_have_groups_of_the_same_name() {
    let namespace = Namespace::new("twins");
    let other = "e2e-twins-other";
    kubectl(&["delete", "namespace", other, "--ignore-not-found"]);
    kubectl(&["create", "namespace", other]);
    namespace.apply(crate::SMALL);
    let manifest = crate::SMALL.replace("{name: small}", &format!("{{name: small, namespace: {other}}}"));
    let (applied, output) =
        namespace.try_kubectl(&["--namespace", other, "apply", "-f", "-"], Some(&manifest));
    assert!(applied, "{output}");
    namespace.wait_ready("small");
    wait(other, "partitiongroup/small", is_ready);
    let ids = |namespace: &str| members(&get(namespace, "partitiongroup/small"), 0);
    let (ours, theirs) = (ids(&namespace.name), ids(other));
    assert_eq!((ours.len(), theirs.len()), (3, 3));
    assert!(ours.iter().all(|(id, _)| theirs.iter().all(|(other, _)| other != id)), "{ours:?} {theirs:?}");
    kubectl(&["delete", "namespace", other, "--wait=false"]);
}
