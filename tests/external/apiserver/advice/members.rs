//! Advice about replicas that have failed, and about members that must leave.

use serde_json::json;
use synod_harness::eventually_blocking;
use synod_proto::admin::v1::{Phase, Replica};
use synod_tests::running::binary;

use super::{NODES, pod_of, restart};
use crate::documented_fixes::between;
use crate::restore::members;
use crate::simulation::Until;
use crate::test_cluster::TestCluster;

/// A cluster with an account for [`run`].
fn start() -> TestCluster {
    let cluster = TestCluster::start();
    cluster.plane.kubectl(&["create", "serviceaccount", "user"]);
    cluster.plane.kubectl(&[
        "create",
        "rolebinding",
        "user",
        "--clusterrole=cluster-admin",
        "--serviceaccount=default:user",
    ]);
    cluster
}

/// Runs the `synod` command of a message, with more arguments.
fn run(cluster: &TestCluster, message: &str, arguments: &str) {
    let token = cluster.plane.kubectl(&["create", "token", "user", "--audience=synod.dev"]);
    let command = format!(
        "SYNOD_TOKEN={} '{}' {} {arguments} --group=default/sample --controller={}",
        token.trim(),
        binary().display(),
        between(message, "`synod ", "`"),
        cluster.operator.controller.replace("https://localhost", "http://127.0.0.1")
    );
    cluster.plane.shell(&command).unwrap();
}

fn damage(replica: &mut Replica) {
    replica.set_phase(Phase::Failed);
    (replica.problem, replica.is_damaged) = ("wrong checksum".to_owned(), true);
}

fn failed_replica_is_restarted(cluster: &TestCluster) {
    cluster.simulation.members.inject(NODES[2], Until::Restart, |replica| {
        replica.set_phase(Phase::Failed);
        replica.problem = "the disk failed".to_owned();
    });
    let message = cluster.wait_for_text("Ready", "fix the cause, and restart the node").message;
    restart(cluster, between(&message, "partition 0: ", " has failed"));
}

fn outdated_replica_gets_a_newer_version(cluster: &TestCluster) {
    cluster.simulation.members.inject(NODES[2], Until::Restart, |replica| {
        replica.set_phase(Phase::Outdated);
        replica.problem = "unknown feature level".to_owned();
    });
    cluster.wait_for_text("Ready", "run the same or a newer version of Synod");
    cluster.patch_group(json!({"spec": {"pod": {"image": "localhost/synod:next"}}}));
}

fn lost_data_is_given_up(cluster: &TestCluster) {
    cluster
        .simulation
        .members
        .inject(NODES[0], Until::DiscardLost, |it| it.lost = vec!["message 2".to_owned()]);
    run(cluster, &cluster.wait_for_text("Degraded", "give this data up").message, "");
}

fn damage_without_a_majority(cluster: &TestCluster) {
    cluster.simulation.members.stop(NODES[1]);
    cluster.wait_for_text("Ready", "sample-p0-1 does not respond");
    cluster.simulation.members.inject(NODES[2], Until::Replacement, damage);
    cluster.wait_for_text("Ready", "replaces it automatically when a majority of the replicas is healthy");
}

fn majority_returns_for_a_damaged_replica(cluster: &TestCluster) {
    damage_without_a_majority(cluster);
    restart(cluster, NODES[1]);
}

/// The simulated leader continues alone, as a primary does.
fn damaged_majority_is_removed(cluster: &TestCluster) {
    damage_without_a_majority(cluster);
    cluster.simulation.members.inject(NODES[1], Until::Replacement, damage);
    restart(cluster, NODES[1]);
    let message = cluster.wait_for_text("Ready", "too few intact replicas remain").message;
    for pod in [between(&message, "default/", " has failed"), between(&message, "also default/", ":")] {
        run(cluster, &message, &format!("--partition=0 {pod}"));
    }
}

fn leader_with_a_wrong_state_gives_up_its_data(cluster: &TestCluster) {
    let members = &cluster.simulation.members;
    members.inject(NODES[0], Until::Replacement, |it| it.state_difference = "two states differ".to_owned());
    assert_eq!(cluster.wait_for_text("Stalled", "move the data directory").reason, "StatesDiffer");
    members.stop(NODES[0]);
    members.lose_volumes(&[NODES[0]]);
    restart(cluster, NODES[0]);
}

#[test]
fn failed_replicas_return_or_are_replaced() {
    let cluster = start();
    cluster.create_group();
    cluster.wait_until_healthy(3);
    type Case = (fn(&TestCluster), usize);
    let cases: [Case; 6] = [
        (failed_replica_is_restarted, 0),
        (lost_data_is_given_up, 0),
        (outdated_replica_gets_a_newer_version, 0),
        (majority_returns_for_a_damaged_replica, 1),
        (damaged_majority_is_removed, 2),
        (leader_with_a_wrong_state_gives_up_its_data, 1),
    ];
    for (case, (follow, replaced)) in cases.into_iter().enumerate() {
        let before = members(&cluster);
        cluster.simulation.members.elect(NODES[0]);
        follow(&cluster);
        cluster.wait_until_healthy(3);
        assert_eq!(members(&cluster).difference(&before).count(), replaced, "case {case}");
    }
}

#[test]
fn recovery_continues_without_the_lost_volume_and_with_the_advised_survivor() {
    const LOST: &str = "default/sample-p0-4";
    let cluster = TestCluster::start();
    let members = &cluster.simulation.members;
    let recover = |survivor: &str| {
        let recovery =
            json!({"partition": 0, "survivor": survivor, "acceptDataLoss": "AcknowledgedWritesMayBeLost"});
        cluster.patch_group(json!({"spec": {"recovery": [recovery]}}));
    };
    let partition = || cluster.group().status.unwrap().partitions.remove(0);
    cluster.create_group_with(json!({"replicas": 5}));
    cluster.wait_until_healthy(5);
    let behind = partition().members.into_iter().find(|it| it.node == "sample-p0-0").unwrap().id;
    members.inject(NODES[1], Until::Replacement, |it| it.last_log_index = 5);
    members.stop(LOST);
    members.lose_volumes(&[NODES[2], "default/sample-p0-3", LOST]);

    recover(&behind);
    cluster.wait_for_text("QuorumLost", "first delete its PersistentVolumeClaim and pod");
    cluster.plane.kubectl(&["delete", "--wait=false", "pvc/data-sample-p0-4", &pod_of(LOST)]);
    let message = cluster.wait_for_text("QuorumLost", "is less up-to-date").message;
    let survivor = between(&message, "select member ", " ");
    recover(survivor);
    cluster.wait_until_healthy(5);
    assert_eq!(partition().recovered_from.as_deref(), Some(survivor));
}

#[test]
fn removal_of_the_last_member_of_a_set_makes_room_for_its_successor() {
    let cluster = start();
    let members = &cluster.simulation.members;
    members.set_state_bytes(1 << 20);
    cluster.create_group_with(json!({"partitions": 2, "sets": 2}));
    cluster.wait_until_healthy(6);
    members.elect("default/sample-p1-0");
    members.stop_at_next_learner(NODES[2]);
    cluster.patch_group(json!({"spec": {"sets": 1}}));
    let message = eventually_blocking("the move needs room", || {
        let message = cluster.group().status.unwrap().sets.unwrap().partitions.remove(1).message;
        if message.contains("`synod member remove`") { Ok(message) } else { Err(message) }
    });
    let predecessor = pod_of(between(&message, "only after ", " is gone"));
    assert!(cluster.plane.find(&predecessor).is_some(), "{message}");

    run(&cluster, &message, &format!("--partition=1 {}", between(&message, "` for member ", ",")));
    eventually_blocking("the resources are free", || cluster.plane.find(&predecessor).is_none());
    restart(&cluster, between(&message, "; start ", ","));
    cluster.wait_until_healthy(6);
}
