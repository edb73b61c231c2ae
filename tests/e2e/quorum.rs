//! Permanent loss of a majority: the partition stays unavailable until the spec names a survivor.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use synod_tests::running::protocol;

use crate::SMALL;
use crate::kubectl::{Namespace, condition, is_ready, members};
use crate::node_failures::Machines;
use crate::workload::under_load;

const KEYS: usize = 20;

fn ids(group: &Value) -> BTreeSet<String> {
    members(group, 0).into_iter().map(|(id, _)| id).collect()
}

/// Creates a group that needs a majority. `Log` needs none, so Raft replaces it. `protocols.rs` tests its recovery.
fn create_group(namespace: &Namespace) {
    if protocol() == "Log" {
        println!("this test uses Raft instead of Log, because it needs a protocol with majorities");
        namespace.apply_unchanged(&format!("{SMALL}  protocol: {{type: Raft}}\n"));
    } else {
        namespace.apply(SMALL);
    }
}

/// Deletes the volumes and pods of members.
fn lose_members(namespace: &Namespace, ordinals: [u32; 2]) {
    for ordinal in ordinals {
        let claim = format!("data-small-p0-{ordinal}");
        namespace.kubectl(&["delete", "persistentvolumeclaim", &claim, "--wait=false"]);
    }
    let pods = ordinals.map(|ordinal| format!("small-p0-{ordinal}"));
    namespace.kubectl(&["delete", "pod", &pods[0], &pods[1], "--grace-period=0", "--force"]);
}

fn recover(namespace: &Namespace, survivor: &str) {
    let recovery = json!({
        "partition": 0, "survivor": survivor, "acceptDataLoss": "AcknowledgedWritesMayBeLost",
    });
    namespace.patch("partitiongroup/small", &json!({"spec": {"recovery": [recovery]}}));
}

#[test]
fn partition_recovers_from_a_lost_majority_only_if_the_spec_names_the_survivor() {
    let namespace = Namespace::new("recovery");
    create_group(&namespace);
    namespace.wait_ready("small");
    for key in 0..KEYS {
        namespace.synod(&["map", "put", "kept", &key.to_string(), &format!("value {key}")]);
    }
    let before = ids(&namespace.get("partitiongroup/small"));
    lose_members(&namespace, [1, 2]);
    // The message names the survivor and its log position.
    namespace.wait_for_message(
        "small",
        "QuorumLost",
        "True",
        "set spec.recovery with the partition, its survivor",
    );
    println!("{}", namespace.kubectl(&["describe", "partitiongroup/small"]));
    let (_, reason, message) = condition(&namespace.get("partitiongroup/small"), "QuorumLost");
    assert_eq!(reason, "MajorityLost");
    let survivor = message.split("survivor \"").nth(1).and_then(|rest| rest.split('"').next()).unwrap();
    assert!(before.contains(survivor), "{message}");
    assert!(message.contains("/small-p0-0 has"), "the message must name the pod: {message}");

    // An unknown member is rejected as the survivor.
    recover(&namespace, "1");
    namespace.wait("partitiongroup/small", |group| {
        let message = condition(group, "QuorumLost").2;
        message.contains("the selected survivor, member 1, does not respond: select a member that responds")
    });
    recover(&namespace, survivor);
    let took = namespace.wait_ready("small");
    println!("three members again {:.1} s after the recovery was requested", took.as_secs_f64());
    namespace.wait_for_event("small", &format!("recovered from member {survivor}"));

    let group = namespace.get("partitiongroup/small");
    assert_eq!(group["status"]["partitions"][0]["recoveredFrom"], *survivor);
    assert_eq!(condition(&group, "QuorumLost").0, "False");
    let after = ids(&group);
    assert!(
        after.len() == 3 && after.is_disjoint(&before),
        "all members must have new IDs: {before:?} {after:?}"
    );
    for key in 0..KEYS {
        let value = namespace.synod(&["map", "get", "kept", &key.to_string()]);
        assert!(value.contains(&format!("value {key}")), "{key}: {value}");
    }
    // The old recovery request in the spec has no further effect: the loss of another member is handled as usual.
    under_load(&namespace, "losing a member after a recovery", || {
        namespace.kubectl(&["delete", "persistentvolumeclaim", "data-small-p0-0", "--wait=false"]);
        namespace.kubectl(&["delete", "pod", "small-p0-0"]);
        namespace.wait("partitiongroup/small", |group| is_ready(group) && ids(group) != after);
    });
    let last = namespace.get("partitiongroup/small");
    assert_eq!(ids(&last).intersection(&after).count(), 2, "the other two members stay");
}

#[test]
fn recovery_request_is_ignored_while_a_majority_might_come_back() {
    let namespace = Namespace::exclusive("no-recovery");
    create_group(&namespace);
    namespace.wait_ready("small");
    namespace.synod(&["map", "put", "kept", "key", "value"]);
    let before = namespace.get("partitiongroup/small");
    let survivor = members(&before, 0)[0].0.clone();
    // The volumes stay, but no Kubernetes node accepts the pods. So the members might come back.
    let cordoned = Machines::cordon(namespace.names("nodes"));
    namespace.kubectl(&["delete", "pod", "small-p0-1", "small-p0-2", "--grace-period=0", "--force"]);
    namespace.wait_for_message("small", "QuorumLost", "True", "waiting for");
    recover(&namespace, &survivor);
    namespace.wait_for_message(
        "small",
        "QuorumLost",
        "True",
        "might have acknowledged writes, but is not available",
    );
    drop(cordoned);
    namespace.wait_ready("small");
    let after = namespace.get("partitiongroup/small");
    assert_eq!(ids(&before), ids(&after), "the members are the same");
    assert!(after["status"]["partitions"][0]["recoveredFrom"].is_null());
    assert!(namespace.synod(&["map", "get", "kept", "key"]).contains("value"));
}
