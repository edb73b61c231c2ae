//! Tests of rolling updates, the number of pods, and recovery.

use std::collections::BTreeMap;
use std::sync::Arc;

use k8s_openapi::api::apps::v1::{StatefulSet, StatefulSetStatus};
use k8s_openapi::api::core::v1::{PodCondition, PodStatus};
use kube::api::ObjectMeta;
use serde_json::{Value, json};
use synod_api::v1alpha1::{PartitionGroup, UpdateType};
use synod_controller::membership::{
    BootstrapConfiguration, Member, Node, Observation, Replica, Role, Running, Stall,
};
use synod_types::{Limits, LogIndex, MemberId, PartitionId, Term};

use super::rollout::{Rollout, plan_rollout};
use super::*;
use crate::kubernetes::group::Scope;
use crate::kubernetes::group::node_set::SetId;
use crate::kubernetes::group::observe::pod_state::{PodState, REVISION};
use crate::kubernetes::pod::Pod;

fn scope() -> Scope {
    Scope {
        namespace: "default".into(),
        name: "sample".into(),
        uid: "uid".into(),
        data_of: "uid".into(),
        ..Scope::default()
    }
}

fn node(ordinal: u32) -> String {
    scope().node(SetId(0), ordinal)
}

/// Voters with these lags and the leader with this ordinal. A voter without a lag is unreachable.
fn observation(lags: &[Option<u64>], leader: u32) -> Observation {
    let commit = 10_000;
    let members: Vec<_> = (0..)
        .zip(lags)
        .map(|(ordinal, lag)| Member {
            id: MemberId(u64::from(ordinal) + 1),
            node: node(ordinal),
            client_address: String::new(),
            votes: true,
            matched: LogIndex(commit - lag.unwrap_or(commit)),
            active: lag.is_some(),
        })
        .collect();
    let running = |member: &Member| Running {
        member: member.id,
        role: if member.node == node(leader) { Role::Leader } else { Role::Follower },
        term: Term(1),
        commit: LogIndex(commit),
        applied: member.matched,
        members: members.clone(),
        ..Running::default()
    };
    let observed = |(member, lag): (&Member, &Option<u64>)| Node {
        name: member.node.clone(),
        peer_address: String::new(),
        location: Default::default(),
        client_address: String::new(),
        desired: true,
        replica: lag.map_or(Replica::Unreachable, |_| Replica::Running(running(member))),
    };
    Observation { nodes: members.iter().zip(lags).map(observed).collect() }
}

/// Pods, one per letter: `n` is new, `o` outdated, an upper case letter not ready, `-` missing.
fn pods(letters: &str) -> Vec<PodState> {
    let pod = |(ordinal, letter): (u32, char)| PodState {
        ordinal,
        node: node(ordinal),
        exists: letter != '-',
        is_ready: letter.is_ascii_lowercase(),
        is_outdated: letter.eq_ignore_ascii_case(&'o'),
        ..PodState::default()
    };
    (0..).zip(letters.chars()).map(pod).collect()
}

const CAUGHT_UP: [Option<u64>; 3] = [Some(0), Some(0), Some(0)];

fn replaced(rollout: &Rollout) -> Option<u32> {
    match rollout {
        Rollout::Replace { ordinal, .. } => Some(*ordinal),
        _ => None,
    }
}

#[test]
fn plan_rollout_replaces_the_slowest_follower_first_and_the_leader_last() {
    let behind = [Some(0), Some(7), Some(0)];
    let rollout = |lags: &[Option<u64>], leader, letters| {
        plan_rollout(&observation(lags, leader), &Step::Nothing, &pods(letters))
    };
    assert_eq!(rollout(&CAUGHT_UP, 0, "nnn"), Rollout::Nothing);
    assert_eq!(replaced(&rollout(&behind, 0, "ooo")), Some(1), "the follower with the largest lag");
    assert_eq!(replaced(&rollout(&CAUGHT_UP, 0, "ono")), Some(2), "not the leader");
    let Rollout::TransferLeadership { action, .. } = rollout(&CAUGHT_UP, 0, "onn") else {
        panic!("no transfer of leadership")
    };
    let Action::TransferLeadership { leader, to } = *action else { panic!("{action:?}") };
    assert_eq!((leader, to), (node(0), MemberId(3)));
    let waits = rollout(&CAUGHT_UP, 2, "nNo");
    assert!(matches!(waits, Rollout::Wait(_)), "the leader waits for pods that are not ready: {waits:?}");
}

#[test]
fn plan_rollout_replaces_a_pod_with_an_unfit_disk_if_the_others_can_spare_it() {
    let next = |lags: &[Option<u64>], letters| {
        let mut seen = observation(lags, 0);
        let Replica::Running(running) = &mut seen.nodes[1].replica else { panic!("not running") };
        running.unfit_cause = synod_proto::admin::v1::UnfitCause::HangingDisk;
        replaced(&plan_rollout(&seen, &Step::Nothing, &pods(letters)))
    };
    assert_eq!(next(&CAUGHT_UP, "oOo"), Some(1));
    for letters in ["oNo", "oOO", "oO-", "ooO"] {
        assert_eq!(next(&CAUGHT_UP, letters), None, "{letters}");
    }
    assert_eq!(next(&[Some(0), Some(0), Some(5_000)], "oOo"), None);
}

#[test]
fn plan_rollout_waits_while_another_replica_is_missing() {
    let wait = |lags: &[Option<u64>], step: Step, letters| {
        let rollout = plan_rollout(&observation(lags, 0), &step, &pods(letters));
        assert!(matches!(rollout, Rollout::Wait(_)), "{letters}: {rollout:?}");
    };
    wait(&CAUGHT_UP, Step::Nothing, "o-o");
    wait(&CAUGHT_UP, Step::Nothing, "oNo");
    wait(&CAUGHT_UP, Step::Wait("a member is missing".into()), "onn");
    wait(&[Some(0), Some(0), None], Step::Nothing, "oon");
    wait(&[Some(0), Some(0), Some(5_000)], Step::Nothing, "oon");
}

#[test]
fn plan_rollout_replaces_a_pod_at_once_if_it_is_not_running() {
    let broken = Step::Wait("no majority".into());
    let rollout =
        |lags: &[Option<u64>], letters| plan_rollout(&observation(lags, 0), &broken, &pods(letters));
    assert_eq!(replaced(&rollout(&[Some(0), None, Some(0)], "nOn")), Some(1));
    assert_eq!(replaced(&rollout(&[None, None, None], "OOO")), Some(0), "even without a leader");
    assert_eq!(replaced(&rollout(&[Some(0), None, Some(0)], "non")), None, "Kubernetes reports it as ready");
    assert_eq!(replaced(&rollout(&CAUGHT_UP, "nOn")), None, "it is running, only not ready");
    assert_eq!(replaced(&rollout(&[None, None, None], "-OO")), None, "one at a time");

    // A newer version can be what a stopped replica needs.
    let mut stopped = observation(&CAUGHT_UP, 0);
    let (member, problem) = (Some(MemberId(3)), "the version is too old".to_owned());
    stopped.nodes[2].replica = Replica::Stalled { member, problem, cause: Stall::Outdated };
    assert_eq!(replaced(&plan_rollout(&stopped, &broken, &pods("ooO"))), Some(2));
}

fn set(replicas: &[(bool, Option<Pod>)]) -> NodeSet {
    let replica = |(ordinal, (desired, pod)): (u32, &(bool, Option<Pod>))| ReplicaObjects {
        ordinal,
        pod: pod.clone().map(Arc::new),
        claim: None,
        desired: *desired,
        ..Default::default()
    };
    let set = StatefulSet {
        metadata: ObjectMeta { generation: Some(4), ..ObjectMeta::default() },
        status: Some(StatefulSetStatus {
            observed_generation: Some(4),
            update_revision: Some("new".into()),
            ..StatefulSetStatus::default()
        }),
        ..StatefulSet::default()
    };
    NodeSet::new(SetId(0), Some(Arc::new(set)), (0..).zip(replicas).map(replica).collect())
}

fn partition(observation: Observation, is_bootstrapped: bool) -> Partition {
    let configuration = BootstrapConfiguration::new(Vec::new(), 1, &Limits::default(), 1).unwrap();
    Partition { observation, ..Partition::new(PartitionId(0), Ok(is_bootstrapped.then_some(configuration))) }
}

/// The set and the bootstrapped partition of a group with this spec, with their plans.
fn planned(mut spec: Value, set: NodeSet, observation: Observation) -> (NodeSet, Partition) {
    spec["partitions"] = json!(1);
    let group = PartitionGroup::new("sample", serde_json::from_value(spec).unwrap());
    let mut state = GroupState::new(scope(), &group, vec![set], vec![partition(observation, true)]);
    state.propose(Timestamp::UNIX_EPOCH);
    (state.sets.remove(0), state.partitions.remove(0))
}

fn pod(revision: &str) -> Pod {
    let ready = PodCondition { type_: "Ready".into(), status: "True".into(), ..PodCondition::default() };
    Pod {
        metadata: ObjectMeta {
            labels: Some(BTreeMap::from([(REVISION.to_owned(), revision.to_owned())])),
            ..ObjectMeta::default()
        },
        status: Some(PodStatus { conditions: Some(vec![ready]), ..PodStatus::default() }),
        ..Pod::default()
    }
}

#[test]
fn pod_is_outdated_only_if_its_set_has_observed_the_current_template() {
    let mut objects = set(&[(true, Some(pod("old"))), (true, Some(pod("new"))), (true, None)]);
    let states: Vec<_> =
        objects.replicas.iter().map(|replica| pod_state(&scope(), &objects, replica)).collect();
    let outdated: Vec<_> = states.iter().map(|state| state.is_outdated).collect();
    assert_eq!(outdated, [true, false, false]);
    assert_eq!(states.iter().map(|state| state.exists).collect::<Vec<_>>(), [true, true, false]);
    let set = Arc::make_mut(objects.stateful_set.as_mut().unwrap());
    set.metadata.generation = Some(5);
    let state = pod_state(&scope(), &objects, &objects.replicas[0]);
    assert!(!state.is_outdated, "the StatefulSet controller has not observed the current template yet");
}

#[test]
fn plan_replaces_no_pods_with_update_policy_on_delete() {
    let rollout = |update| {
        let outdated = set(&["old"; 3].map(|it| (true, Some(pod(it)))));
        planned(json!({"updatePolicy": {"type": update}}), outdated, observation(&CAUGHT_UP, 0)).0.rollout
    };
    assert_eq!(rollout(UpdateType::OnDelete), Rollout::Nothing);
    assert_ne!(rollout(UpdateType::Rolling), Rollout::Nothing);
}

#[test]
fn plan_raises_the_feature_level_unless_the_spec_holds_it_or_pods_are_outdated() {
    let mut observation = observation(&CAUGHT_UP, 0);
    for node in &mut observation.nodes {
        if let Replica::Running(running) = &mut node.replica {
            (running.feature_level, running.supported_feature_level) = (FeatureLevel(5), FeatureLevel(6));
        }
    }
    let raises = |revision, level_max: Option<u32>| {
        let set = set(&["new", "new", revision].map(|it| (true, Some(pod(it)))));
        let step = planned(json!({"featureLevel": level_max}), set, observation.clone()).1.step;
        matches!(step, Step::Act { action: Action::RaiseFeatureLevel { .. }, .. })
    };
    assert!(raises("new", None) && raises("new", Some(6)));
    assert!(!raises("new", Some(5)) && !raises("new", Some(1)) && !raises("old", None));
}

#[test]
fn plan_raises_to_the_oldest_served_level_before_an_update_if_all_members_support_it() {
    let raised_to = |supported, spec: Value| {
        let mut observation = observation(&CAUGHT_UP, 0);
        for node in &mut observation.nodes {
            if let Replica::Running(running) = &mut node.replica {
                running.feature_level = FeatureLevel(3);
                running.supported_feature_level = FeatureLevel(supported);
            }
        }
        let set = set(&["old"; 3].map(|revision| (true, Some(pod(revision)))));
        match planned(spec, set, observation).1.step {
            Step::Act { action: Action::RaiseFeatureLevel { level, .. }, .. } => Some(level),
            _ => None,
        }
    };
    assert_eq!(raised_to(6, json!({"featureLevel": 3})), Some(FeatureLevel::OLDEST_SERVED));
    assert_eq!(raised_to(4, json!({})), None);
    assert_eq!(raised_to(5, json!({"paused": true})), None);
}

#[test]
fn plan_keeps_pods_whose_members_cannot_be_removed() {
    let new = || Some(pod("new"));
    let replicas = [(true, new()), (true, new()), (true, new()), (false, new()), (false, new())];
    let pods = |lags: &[Option<u64>]| planned(json!({}), set(&replicas), observation(lags, 0)).0.pods;
    assert_eq!(pods(&[Some(0); 5]), 5, "all pods host members");
    assert_eq!(pods(&[Some(0); 4]), 4, "the last pod hosts no member");
    assert_eq!(pods(&[Some(0); 3]), 3);
    assert_eq!(pods(&[None; 5]), 5, "all replicas are unreachable");
}

#[test]
fn plan_never_bootstraps_a_partition_twice() {
    let waiting = |ordinal| Node {
        name: node(ordinal),
        peer_address: String::new(),
        location: Default::default(),
        client_address: String::new(),
        desired: true,
        replica: Replica::Waiting {
            member: MemberId(u64::from(ordinal) + 7),
            problem: String::new(),
            supported_level: Default::default(),
        },
    };
    let observation = Observation { nodes: (0..3).map(waiting).collect() };
    let replicas = [(true, Some(pod("new"))), (true, Some(pod("new"))), (true, Some(pod("new")))];
    let step = |bootstrapped| {
        let inputs = PlanInputs { bootstrapped, ..PlanInputs::default() };
        members::next_step(&[set(&replicas)], &partition(observation.clone(), false), inputs)
    };
    assert!(matches!(step(false), Step::Bootstrap { .. }));
    assert!(matches!(step(true), Step::Stuck { .. }), "the data is lost");
}

/// A replica whose pod is assigned to a node or not, with a claim in this phase.
fn replica(ordinal: u32, is_scheduled: Option<bool>, claim: Option<&str>) -> ReplicaObjects {
    let pod = |is_on: bool| {
        let node = is_on.then_some("m");
        serde_json::from_value(json!({"metadata": {}, "spec": {"containers": [], "nodeName": node}})).unwrap()
    };
    let claim = claim
        .map(|phase| serde_json::from_value(json!({"metadata": {}, "status": {"phase": phase}})).unwrap());
    ReplicaObjects {
        ordinal,
        pod: is_scheduled.map(pod).map(Arc::new),
        claim: claim.map(Arc::new),
        desired: true,
        ..Default::default()
    }
}

#[test]
fn is_empty_requires_that_no_pod_ever_ran_with_a_volume() {
    for (is_scheduled, claim, expected) in [
        (None, None, true),
        (Some(false), None, true),
        (Some(false), Some("Pending"), true),
        (Some(false), Some("Bound"), false),
        (None, Some("Bound"), false),
        (None, Some("Lost"), false),
        (Some(true), None, false),
        (Some(true), Some("Pending"), false),
    ] {
        let replica = replica(0, is_scheduled, claim);
        assert_eq!(replica.is_empty(), expected, "{is_scheduled:?}, {claim:?}");
    }
}

#[test]
fn plan_recovers_only_from_the_survivor_in_the_spec_and_only_without_a_majority() {
    let step = |replicas: [Option<Replica>; 2], claims: &str, survivor: Option<u64>| {
        let mut observation = observation(&[None, None, Some(0)], 9);
        for (node, replica) in observation.nodes.iter_mut().zip(replicas) {
            node.replica = replica.unwrap_or(Replica::Unreachable);
        }
        let mut set = set(&[]);
        set.replicas = (0..3).map(|ordinal| replica(ordinal, None, Some(claims))).collect();
        let inputs = PlanInputs { survivor: survivor.map(MemberId), ..PlanInputs::default() };
        members::next_step(&[set], &partition(observation, true), inputs)
    };
    let uninitialized = || [Some(Replica::Uninitialized), Some(Replica::Uninitialized)];
    let Step::Stuck { problem, next } = step(uninitialized(), "Bound", None) else {
        panic!("no survivor is in the spec")
    };
    assert!(problem.contains("survivor \"3\" on "), "{problem}");
    assert!(
        next.contains(
            "set spec.recovery with the partition, its survivor and acceptDataLoss: AcknowledgedWritesMayBeLost"
        ),
        "{next}"
    );
    let recovers =
        |step| matches!(step, Step::Act { action: Action::Recover { member: MemberId(3), .. }, .. });
    assert!(recovers(step(uninitialized(), "Bound", Some(3))));
    assert!(recovers(step([None, None], "Pending", Some(3))), "the others never had a volume");
    assert!(!recovers(step([None, None], "Bound", Some(3))), "the others might come back");
    assert!(!recovers(step(uninitialized(), "Bound", Some(2))), "the survivor in the spec is not available");
    assert!(matches!(step([None, None], "Bound", None), Step::Wait(_)));
}
