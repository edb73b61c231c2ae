//! Manifests that do not fit the stored data or the policies of the cluster. Each test follows the status until the group is ready.

use serde_json::{Value, json};

use crate::SINGLE;
use crate::backup::{STORE, claim_shared_volume};
use crate::history::History;
use crate::kubectl::{Namespace, condition, is_ready, items};
use crate::workload::{fill, filled_keys};

const GROUP: &str = "partitiongroup/orders";

fn group(fields: &[&str]) -> String {
    let fields = fields.join("\n  ");
    format!(
        "apiVersion: synod.dev/v1alpha1\nkind: PartitionGroup\nmetadata: {{name: orders}}\nspec:\n  {fields}\n"
    )
}

/// Waits until the group is stalled, and returns the message.
fn advice(namespace: &Namespace, reason: &str) -> String {
    namespace.wait(GROUP, |group| is_ready(group) || condition(group, "Stalled").0 == "True");
    let (_, found, message) = condition(&namespace.get(GROUP), "Stalled");
    println!("{found}: {message}");
    assert_eq!(found, reason, "{message}");
    message
}

fn word_after<'a>(message: &'a str, start: &str) -> &'a str {
    message.split_once(start).and_then(|(_, rest)| rest.split([' ', ',', ';']).next()).expect(message)
}

#[test]
fn kept_volumes_of_a_set_start_with_a_manifest_without_sets() {
    let namespace = Namespace::new("kept-sets");
    namespace.apply(&group(&["partitions: 2", "sets: 1"]));
    namespace.wait_ready("orders");
    fill(&namespace, 20);
    namespace.kubectl(&["delete", GROUP]);
    namespace.apply(&group(&["partitions: 2"]));

    let message = advice(&namespace, "VolumesKept");
    namespace.kubectl(&["delete", GROUP]);
    namespace.apply(&group(&[
        &format!("partitions: {}", word_after(&message, "spec.partitions: ")),
        &format!("storage: {{restoreFrom: {}}}", word_after(&message, "spec.storage.restoreFrom: ")),
    ]));
    let _history = History::record(&namespace, "orders");
    // The move and the restarts of both sets together can exceed one timeout.
    namespace.wait("statefulset/orders-p1", |set| set["status"]["readyReplicas"] == 3);
    namespace.wait_ready("orders");
    assert_eq!(namespace.get(GROUP)["status"]["sets"], Value::Null);
    assert_eq!(filled_keys(&namespace), 20);
}

#[test]
fn restore_into_too_few_sets_is_refused_and_works_with_the_advised_number() {
    // 114 MiB, which a pod with this memory cannot load. It allows 24 MiB, so one partition fits.
    const KEYS: usize = 1_200;
    const MEMORY: &str = "pod: {resources: {limits: {memory: 176Mi}}}";
    let namespace = Namespace::exclusive("few-sets");
    let _volume = claim_shared_volume(&namespace, false);
    let backup = format!("backup: {{destination: {STORE}, restoreIfExists: true, verifyInterval: Never}}");
    let manifest = group(&["partitions: 6", "sets: 1", "replicas: 1", &backup]);
    namespace.apply(&manifest);
    namespace.wait_ready("orders");
    fill(&namespace, KEYS);
    namespace.synod(&["backup", "create", "--timeout=180s"]);
    namespace.kubectl(&["delete", GROUP]);
    namespace.kubectl(&["delete", "persistentvolumeclaims", "--selector=synod.dev/group=orders"]);
    namespace.apply(&format!("{manifest}  {MEMORY}\n"));
    let _history = History::record(&namespace, "orders");

    let sets: u32 = word_after(&advice(&namespace, "TooFewSets"), "set spec.sets to ").parse().unwrap();
    for partition in items(&namespace.get(GROUP)["status"]["partitions"]) {
        assert_eq!(partition["phase"], "Pending", "no partition must be restored yet: {partition}");
    }
    namespace.patch(GROUP, &json!({"spec": {"sets": sets}}));
    namespace.wait_ready("orders");
    assert_eq!(filled_keys(&namespace), KEYS);
    for pod in items(&namespace.get("pods")["items"]) {
        assert_eq!(pod["status"]["containerStatuses"][0]["restartCount"], 0, "{}", pod["status"]);
    }
}

#[test]
fn other_user_ids_work_in_a_restricted_namespace() {
    let namespace = Namespace::new("user-ids");
    namespace.apply(SINGLE);
    namespace.wait_ready("single");
    fill(&namespace, 1);
    let pod = json!({"securityContext": {"runAsUser": 1000, "fsGroup": 1000}});
    namespace.patch("partitiongroup/single", &json!({"spec": {"pod": pod}}));
    namespace.wait_ready("single");
    assert_eq!(namespace.get("pod/single-p0-0")["spec"]["securityContext"]["runAsUser"], 1000);
    assert_eq!(filled_keys(&namespace), 1);
}

#[test]
fn verification_that_exceeds_the_quota_is_reported_and_runs_with_a_larger_one() {
    let namespace = Namespace::new("verify-quota");
    let _volume = claim_shared_volume(&namespace, false);
    namespace.kubectl(&["create", "quota", "memory", "--hard=requests.memory=300Mi"]);
    namespace.wait("resourcequota/memory", |quota| !quota["status"]["used"].is_null());
    let backup = format!("backup: {{destination: {STORE}, verifyInterval: 1d}}");
    namespace.apply(&group(&[
        "partitions: 1",
        "replicas: 1",
        "pod: {resources: {requests: {memory: 256Mi}}}",
        &backup,
    ]));
    namespace.wait(GROUP, |group| {
        let (status, _, message) = condition(group, "BackedUp");
        status == "False" && message.contains("exceeded quota: memory, requested: requests.memory=256Mi")
    });
    namespace.patch("resourcequota/memory", &json!({"spec": {"hard": {"requests.memory": "512Mi"}}}));
    namespace.wait(GROUP, |group| {
        let is_verified = group["status"]["backup"]["lastVerification"]["succeeded"] == true;
        is_ready(group) && is_verified && condition(group, "BackedUp").0 == "True"
    });
}
