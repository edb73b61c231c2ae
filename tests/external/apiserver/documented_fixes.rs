//! Runs the fixes from condition messages and from `docs/troubleshooting.md` as they are written there.

use serde_json::{Value, json};
use synod_harness::eventually_blocking;

use crate::test_cluster::TestCluster;

const PAGE: &str = include_str!("../../../docs/troubleshooting.md");

/// The text between two markers.
pub(crate) fn between<'a>(text: &'a str, before: &str, after: &str) -> &'a str {
    let (_, rest) = text.split_once(before).unwrap_or_else(|| panic!("no {before:?} in {text:?}"));
    rest.split_once(after).map_or(rest, |(between, _)| between)
}

/// Replaces every number by `#`.
fn without_numbers(text: &str) -> String {
    let parts = text.split(|character: char| character.is_ascii_digit());
    parts.filter(|part| !part.is_empty()).collect::<Vec<_>>().join("#")
}

/// Waits until a condition is true with this reason and a message with this beginning. Returns the message.
fn wait_for_message(cluster: &TestCluster, type_: &str, reason: &str, beginning: &str) -> String {
    let find = || {
        let group = cluster.plane.find("partitiongroup/sample")?;
        let is_expected =
            |it: &&Value| it["type"] == type_ && it["status"] == "True" && it["reason"] == reason;
        let condition = group["status"]["conditions"].as_array()?.iter().find(is_expected)?;
        let message = condition["message"].as_str().filter(|message| message.starts_with(beginning));
        message.map(str::to_owned)
    };
    eventually_blocking(beginning, || find().is_some());
    find().unwrap()
}

/// The command that the message describes.
fn recovery_command(message: &str) -> String {
    let recovery = json!({
        "partition": between(message, "; partition ", ":").parse::<u32>().unwrap(),
        "survivor": between(message, "survivor \"", "\""),
        "acceptDataLoss": between(message, "acceptDataLoss: ", ";"),
    });
    assert!(
        message.contains("set spec.recovery with the partition, its survivor and acceptDataLoss: "),
        "{message}"
    );
    let patch = json!({"spec": {"recovery": [recovery]}});
    format!("kubectl patch partitiongroup sample --type=merge --patch '{patch}'")
}

#[test]
fn group_recovers_from_a_lost_majority_with_the_documented_command() {
    let cluster = TestCluster::start();
    cluster.create_group();
    eventually_blocking("the group is ready", || cluster.is_group_ready_with(3));
    cluster.simulation.members.lose_volumes(&["default/sample-p0-1", "default/sample-p0-2"]);
    let message = wait_for_message(&cluster, "QuorumLost", "MajorityLost", "partitions without quorum: 0; ");
    let documented = PAGE.lines().find_map(|line| line.trim_start().strip_prefix("Message:")).unwrap().trim();
    assert_eq!(without_numbers(documented), without_numbers(&message));

    let command = PAGE.lines().find(|line| line.starts_with("kubectl patch ")).unwrap();
    let dry_run = |command: &str| cluster.plane.shell(&format!("{command} --dry-run=server"));
    dry_run(command).unwrap();
    dry_run(&recovery_command(&message)).unwrap();
    let invalid = dry_run(&command.replace("\"AcknowledgedWritesMayBeLost\"", "true"));
    assert!(invalid.is_err_and(|error| error.contains("acceptDataLoss")), "{command}");

    let survivor = between(&message, "survivor \"", "\"");
    let command = command.replace(between(command, "\"survivor\": \"", "\""), survivor);
    cluster.plane.shell(&command).unwrap();
    eventually_blocking("the group is ready with new members", || cluster.is_group_ready_with(3));
    let group = cluster.plane.find("partitiongroup/sample").unwrap();
    assert_eq!(group["status"]["partitions"][0]["recoveredFrom"], survivor);
}

#[test]
fn pods_of_a_failed_kubernetes_node_are_replaced_with_the_documented_commands() {
    let cluster = TestCluster::start();
    cluster.create_group();
    eventually_blocking("the group is ready", || cluster.is_group_ready_with(3));
    cluster.simulation.members.power_off("default/sample-p0-2");
    // The conditions that Kubernetes sets when a kubelet stops reporting.
    let conditions =
        json!([{"type": "Ready", "status": "False"}, {"type": "ContainersReady", "status": "True"}]);
    let patch = json!({"status": {"conditions": conditions}}).to_string();
    cluster.plane.kubectl(&["patch", "pod", "sample-p0-2", "--subresource=status", "--patch", &patch]);
    let message = wait_for_message(
        &cluster,
        "Degraded",
        "PodsBlocked",
        "pod sample-p0-2 is on Kubernetes node worker-2, which is not responding: ",
    );
    assert!(
        message.contains("only if the node is powered off (two pods must never write to one volume)"),
        "{message}"
    );
    let command = PAGE.lines().find(|line| line.starts_with("kubectl taint ")).unwrap();
    assert_eq!(command, format!("kubectl taint {}", between(&message, "`kubectl taint ", "`")));
    eventually_blocking("an event has the command, too", || {
        cluster.plane.kubectl(&["get", "events"]).contains(command)
    });
    cluster.plane.apply(r#"{"apiVersion": "v1", "kind": "Node", "metadata": {"name": "worker-2"}}"#);
    cluster.plane.shell(command).unwrap();
    let node = cluster.plane.find("node/worker-2").unwrap();
    let mut taints = node["spec"]["taints"].as_array().unwrap().iter();
    let is_documented =
        |it: &Value| it["key"] == "node.kubernetes.io/out-of-service" && it["effect"] == "NoExecute";
    assert!(taints.any(is_documented), "{node}");

    // This cluster has no controller that evicts pods because of the taint, and no kubelet that terminates them.
    cluster.plane.kubectl(&["delete", "pod/sample-p0-2", "--grace-period=1", "--wait=false"]);
    let message = wait_for_message(
        &cluster,
        "Degraded",
        "PodsBlocked",
        "pod sample-p0-2 cannot terminate, because Kubernetes node worker-2 is not responding: ",
    );
    cluster.plane.shell(between(&message, "or `", "`")).unwrap();
    eventually_blocking("the pod is replaced and the group is ready", || cluster.is_group_ready_with(3));
}
