//! Groups with sets: their verdict during moves, and manifests that lag behind the volumes or the backup.

use serde_json::{Value, json};
use synod_harness::eventually_blocking;

use crate::backup::bucket;
use crate::readiness::change;
use crate::restore::{delete_claims, delete_group};
use crate::test_cluster::TestCluster;

const MIB: u64 = 1 << 20;

fn pod_with(memory: &str) -> Value {
    json!({"resources": {"limits": {"memory": memory}}})
}

fn set_advised_memory(cluster: &TestCluster) {
    let advice = "set spec.pod.resources.limits.memory to ";
    let message = cluster.wait_for_text("Stalled", advice).message;
    cluster.patch_group(json!({"spec": {"pod": pod_with(message.split_once(advice).unwrap().1)}}));
}

#[test]
fn bug_group_reconciles_during_a_move_and_is_ready_only_after_its_pods_have_left_their_sets() {
    let cluster = TestCluster::start();
    cluster.create_group_with(json!({"partitions": 2, "sets": 1}));
    cluster.wait_until_healthy(6);
    cluster.patch_group(json!({"spec": {"sets": null, "atomix2019": {}}}));
    cluster.wait_for("Stalled", "InvalidSpec", "remove this field until status.sets is gone");
    cluster.patch_group(json!({"spec": {"sets": 1, "atomix2019": null}}));
    cluster.wait_until_healthy(6);
    cluster.simulation.members.set_state_bytes(900 * MIB);
    cluster.wait_for_text("StatePressure", "set spec.sets to 2");
    change(&cluster, &json!({"sets": 2}));
    assert_eq!(cluster.simulation.members.swaps(), 3);
    cluster.wait_for("StatePressure", "Reconciled", "");

    cluster.patch_group(json!({"spec": {"sets": 1}}));
    cluster.wait_for("Stalled", "TooFewSets", "set spec.sets to 2");
    change(&cluster, &json!({"sets": 2}));

    change(&cluster, &json!({"sets": null}));
    let variables = cluster.each("pods", "/spec/containers/0/env");
    assert!(variables.len() == 6 && !json!(variables).to_string().contains("SYNOD_IN_SET"), "{variables:?}");
    assert!(cluster.group().status.unwrap().sets.is_none());
}

#[test]
fn bug_kept_volumes_of_a_set_start_without_the_field_and_with_the_advised_memory() {
    let cluster = TestCluster::start();
    cluster.simulation.members.set_state_bytes(200 * MIB);
    cluster.create_group_with(json!({"partitions": 2, "sets": 1}));
    cluster.wait_until_healthy(6);
    cluster.assert_no_writes();
    let storage = json!({"restoreFrom": cluster.group().metadata.uid});
    delete_group(&cluster);

    cluster.create_group_with(json!({"partitions": 2, "storage": storage, "pod": pod_with("256Mi")}));
    cluster.wait_for("Stalled", "InvalidSpec", "a kept volume has a state of 400Mi");
    assert!(cluster.each("statefulsets", "/metadata/name").is_empty());
    set_advised_memory(&cluster);
    cluster.wait_until_healthy(6);
    assert_eq!(cluster.each("statefulsets", "/spec/replicas"), [3, 3]);
    assert_eq!(cluster.simulation.members.bootstrap_variants("default/sample", 1), 1);
}

#[test]
fn bug_group_without_the_claims_of_one_set_is_stalled_until_it_is_restored() {
    let cluster = TestCluster::start();
    let members = &cluster.simulation.members;
    let backup = json!({"destination": bucket("s3"), "restoreIfExists": true});
    let spec = json!({"partitions": 2, "sets": 2, "replicas": 1, "backup": backup});
    cluster.create_group_with(spec.clone());
    cluster.wait_until_healthy(2);
    members.with_store(|store| (store.partitions, store.percent) = (2, 100));
    delete_group(&cluster);
    delete_claims(&cluster, "synod.dev/partition=1");
    members.lose_volumes(&["default/sample-p1-0"]);

    cluster.create_group_with(spec.clone());
    cluster.wait_for("QuorumLost", "MajorityLost", "no replica has its data");
    assert_eq!(cluster.stall("blockedSince", "restore a backup"), "MajorityLost");
    assert_eq!(members.bootstrap_variants("default/sample", 1), 1);

    delete_group(&cluster);
    delete_claims(&cluster, "synod.dev/group=sample");
    members.forget_group("default/sample");
    cluster.create_group_with(spec);
    cluster.wait_until_healthy(2);
    assert!(cluster.group().status.unwrap().restored_from.is_some());
}

#[test]
fn bug_backup_that_does_not_fit_is_restored_only_after_a_fix() {
    type Fix = fn(&TestCluster);
    let fixes: [(Fix, usize); 3] = [
        (|cluster| cluster.patch_group(json!({"spec": {"sets": 4}})), 4),
        (|cluster| cluster.patch_group(json!({"spec": {"maxSets": 4}})), 4),
        (set_advised_memory, 1),
    ];
    for (fix, pods) in fixes {
        let cluster = TestCluster::start();
        let members = &cluster.simulation.members;
        members.with_store(|store| (store.partitions, store.state_bytes, store.percent) = (4, 48 * MIB, 100));
        cluster.create_group_with(json!({
            "partitions": 4, "sets": 1, "replicas": 1, "pod": pod_with("256Mi"),
            "backup": {"destination": bucket("s3"), "restoreIfExists": true},
        }));
        cluster.wait_for("Stalled", "TooFewSets", "set spec.sets to 4");
        assert!(members.with_store(|store| store.restored.is_empty()));
        fix(&cluster);
        cluster.wait_until_healthy(4);
        assert!(cluster.group().status.unwrap().restored_from.is_some());
        assert_eq!(cluster.each("pods", "/metadata/name").len(), pods);
    }
}

#[test]
fn bug_growth_continues_when_its_limit_is_removed_and_set_again() {
    let cluster = TestCluster::start();
    cluster.create_group_with(json!({"partitions": 2, "sets": 1, "maxSets": 2}));
    cluster.wait_until_healthy(6);
    cluster.simulation.members.set_state_bytes(900 * MIB);
    eventually_blocking("the group grows", || {
        cluster.patch_status(
            "partitiongroup/sample",
            json!({"sets": {"recommendedSince": "2020-01-01T00:00:00Z"}}),
        );
        cluster.trigger_reconciliation();
        cluster.group().status.unwrap().sets.unwrap().grown_to == Some(2)
    });
    eventually_blocking("the group has grown", || {
        cluster.simulation.members.swaps() == 3 && cluster.is_group_ready_with(6)
    });
    cluster.patch_group(json!({"spec": {"maxSets": null}}));
    cluster.wait_for("Stalled", "TooFewSets", "");
    cluster.patch_group(json!({"spec": {"maxSets": 2}}));
    cluster.wait_for("Ready", "Reconciled", "");
}
