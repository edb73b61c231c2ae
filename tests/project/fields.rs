//! Checks that a test shows the effect of each field in the spec of a `PartitionGroup`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use serde_json::Value;

use super::{files_below, root};

const LIMITS: &str = "every_limit_applies_from_the_moment_it_changes";
const POD: &str = "pod_settings_of_the_spec_extend_the_template";
const OTHER_POD: &str = "pod_template_contains_all_other_pod_settings_of_the_spec";
const PROTOCOL: &str = "protocol_and_its_options_apply_to_replicas";
const RECOVERY: &str = "partition_recovers_from_a_lost_majority_only_if_the_spec_names_the_survivor";

/// A test for each field. It fails if the field has no effect.
const TESTS: [(&str, &str); 59] = [
    ("atomix2019", "every_partition_serves_atomix_clients"),
    ("etcd.historyHours", "replicas_of_the_keyspace_serve_etcd_clients"),
    ("etcd.keyspace", "replicas_of_the_keyspace_serve_etcd_clients"),
    ("limits.historyBytes", LIMITS),
    ("limits.historyChanges", LIMITS),
    ("limits.keyBytes", LIMITS),
    ("limits.objectBytes", LIMITS),
    ("limits.requestBytes", LIMITS),
    ("limits.sessionResultBytes", LIMITS),
    ("limits.sessions", LIMITS),
    ("limits.stateBytes", LIMITS),
    ("limits.transactionOperations", LIMITS),
    ("limits.valueBytes", LIMITS),
    ("limits.waiters", LIMITS),
    ("partitions", "controller_lists_watches_creates_and_deletes_groups"),
    ("paused", "paused_group_is_not_reconciled"),
    ("pod.affinity", OTHER_POD),
    ("pod.annotations", OTHER_POD),
    ("pod.env", POD),
    ("pod.image", POD),
    ("pod.imagePullSecrets", OTHER_POD),
    ("pod.labels", POD),
    ("pod.nodeSelector", POD),
    ("pod.priorityClassName", OTHER_POD),
    ("pod.resources", OTHER_POD),
    ("pod.securityContext", OTHER_POD),
    ("pod.serviceAccountName", POD),
    ("pod.tolerations", OTHER_POD),
    ("pod.topologySpreadConstraints", "pods_spread_over_nodes_unless_the_spec_has_other_constraints"),
    ("protocol.acceptQuorum", "two_of_five_replicas_acknowledge_writes_with_paxos"),
    ("protocol.log.electionTimeoutMs", PROTOCOL),
    ("protocol.log.heartbeatMs", PROTOCOL),
    ("protocol.log.logTailBytes", PROTOCOL),
    ("protocol.log.snapshotLogBytes", PROTOCOL),
    ("protocol.paxos.electionTimeoutMs", PROTOCOL),
    ("protocol.paxos.heartbeatMs", PROTOCOL),
    ("protocol.paxos.logTailBytes", PROTOCOL),
    ("protocol.paxos.snapshotLogBytes", PROTOCOL),
    ("protocol.raft.electionTimeoutMs", POD),
    ("protocol.raft.heartbeatMs", POD),
    ("protocol.raft.logTailBytes", "sizes_of_the_log_apply_to_a_running_group"),
    ("protocol.raft.snapshotLogBytes", "sizes_of_the_log_apply_to_a_running_group"),
    ("protocol.type", "two_replicas_survive_the_loss_of_either"),
    ("recovery.acceptDataLoss", RECOVERY),
    ("recovery.partition", RECOVERY),
    ("recovery.survivor", RECOVERY),
    ("replicas", "replicas_follow_the_manifest"),
    ("security.access", "storage_class_access_and_audit_of_the_spec_apply_to_replicas"),
    ("security.audit", "audit_log_has_writes_with_result_but_no_values"),
    ("security.clients", "network_policy_restricts_each_port_to_its_users"),
    ("security.networkPolicy", "network_policy_restricts_each_port_to_its_users"),
    ("security.tls.secretName", "certificate_of_the_user_is_used_only_if_it_is_valid"),
    ("security.tls.type", "pods_mount_the_certificate_of_their_partition_and_no_ca_key"),
    ("storage.restoreFrom", "restored_group_uses_the_data_of_the_deleted_one"),
    ("storage.size", "stateful_sets_start_pods_in_parallel_and_replace_none"),
    ("storage.storageClassName", "storage_class_access_and_audit_of_the_spec_apply_to_replicas"),
    ("storage.whenDeleted", "stateful_sets_start_pods_in_parallel_and_replace_none"),
    ("storage.whenScaled", "retained_volume_is_not_used_by_a_new_member"),
    ("updatePolicy.type", "plan_replaces_no_pods_with_update_policy_on_delete"),
];

/// Adds the paths of the fields in a schema. The types of Kubernetes count as one field.
fn add_fields(schema: &Value, path: &str, fields: &mut BTreeSet<String>) {
    let is_from_kubernetes = path.starts_with("pod.") || path == "security.clients";
    let nested = schema["properties"].as_object().or_else(|| schema["items"]["properties"].as_object());
    let Some(nested) = nested.filter(|_| !is_from_kubernetes) else {
        fields.insert(path.to_owned());
        return;
    };
    for (name, schema) in nested {
        let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
        add_fields(schema, &path, fields);
    }
}

/// The names of all tests in the sources.
fn tests() -> BTreeSet<String> {
    let mut tests = BTreeSet::new();
    let files = ["src", "tests"].into_iter().flat_map(|dir| files_below(&root().join(dir)));
    for file in files.filter(|file| file.extension().is_some_and(|extension| extension == "rs")) {
        let text = fs::read_to_string(&file).unwrap();
        let lines: Vec<_> = text.lines().map(str::trim_start).collect();
        for (attribute, function) in lines.iter().zip(lines.iter().skip(1)) {
            let is_test = attribute.starts_with("#[test]") || attribute.starts_with("#[tokio::test");
            let name = function.trim_start_matches("async ").strip_prefix("fn ").filter(|_| is_test);
            tests.extend(name.and_then(|name| name.split('(').next()).map(str::to_owned));
        }
    }
    tests
}

#[test]
fn every_field_of_a_group_has_a_test() {
    let crd = fs::read_to_string(root().join("crds/partitiongroups.yaml")).unwrap();
    let crd: Value = serde_yaml::from_str(&crd).unwrap();
    let schema = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
    let mut fields = BTreeSet::new();
    add_fields(schema, "", &mut fields);
    let listed: BTreeMap<_, _> = TESTS.into_iter().collect();
    assert_eq!(listed.len(), TESTS.len(), "a field is listed twice");
    let listed: BTreeSet<_> = listed.into_keys().map(str::to_owned).collect();
    assert_eq!(fields, listed, "add new fields to tests/project/fields.rs, with a test of their effect");

    let tests = tests();
    let missing: Vec<_> = TESTS.into_iter().filter(|(_, test)| !tests.contains(*test)).collect();
    assert!(missing.is_empty(), "these tests do not exist: {missing:?}");
}
