//! Tests of the status and its conditions.

use k8s_openapi::api::core::v1::{ContainerState, ContainerStateWaiting, ContainerStatus, PodStatus};
use kube::api::ObjectMeta;
use synod_api::v1alpha1::PartitionGroup;
use synod_api::v1alpha1::manifest::{self, Object};
use synod_controller::membership::{
    BootstrapConfiguration, Member, Node, Observation, Replica, Role, Running, Stall,
};
use synod_types::{Limits, LogIndex, MemberId, PartitionId, StatePressure, Term};

use super::*;
use crate::kubernetes::group::apply::certificates::Certificates;
use crate::kubernetes::group::obstacle::ObstacleKind;
use crate::kubernetes::group::plan::rollout::Rollout;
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

fn group(spec: &str) -> PartitionGroup {
    let text = format!(
        "apiVersion: synod.dev/v1alpha1\nkind: PartitionGroup\nmetadata: {{name: sample}}\nspec: {spec}\n"
    );
    let manifest = manifest::read("test", text.as_bytes()).unwrap().pop().unwrap();
    let Object::PartitionGroup(mut group) = manifest.object else { panic!("not a group") };
    group.metadata.generation = Some(4);
    *group
}

/// A partition with three voters, of which only `available` respond. With `has_leader`, the first of them is the
/// leader.
fn observed(available: &[u32], has_leader: bool, lag: u64) -> Partition {
    let commit = 100_000;
    let name = |ordinal| scope().node(SetId(0), ordinal);
    let members: Vec<_> = (0..3_u32)
        .map(|ordinal| Member {
            id: MemberId(u64::from(ordinal) + 1),
            node: name(ordinal),
            client_address: format!("host-{ordinal}:5678"),
            votes: true,
            matched: LogIndex(commit - lag),
            active: true,
        })
        .collect();
    let running = |ordinal: u32| Running {
        member: MemberId(u64::from(ordinal) + 1),
        role: if has_leader && available.first() == Some(&ordinal) { Role::Leader } else { Role::Follower },
        term: Term(7),
        applied: LogIndex(commit - lag),
        commit: LogIndex(commit),
        members: members.clone(),
        ..Running::default()
    };
    let node = |ordinal: u32| Node {
        name: name(ordinal),
        peer_address: String::new(),
        location: Default::default(),
        client_address: format!("host-{ordinal}:5678"),
        desired: true,
        replica: if available.contains(&ordinal) {
            Replica::Running(running(ordinal))
        } else {
            Replica::Unreachable
        },
    };
    let configuration =
        BootstrapConfiguration::new(Vec::new(), 1, &Limits::default(), 1_700_000_000_123).unwrap();
    Partition {
        observation: Observation { nodes: (0..3).map(node).collect() },
        ..Partition::new(PartitionId(0), Ok(Some(configuration)))
    }
}

fn set() -> NodeSet {
    let replica = |ordinal| ReplicaObjects { ordinal, desired: true, ..Default::default() };
    NodeSet::new(SetId(0), None, (0..3).map(replica).collect())
}

type Plan = (Step, Rollout);

const SETTLED: Plan = (Step::Nothing, Rollout::Nothing);

/// A group with one set and one partition.
fn state<'a>(
    group: &'a PartitionGroup,
    set: &NodeSet,
    partition: &Partition,
    (step, rollout): &Plan,
) -> GroupState<'a> {
    let set = NodeSet { rollout: rollout.clone(), ..set.clone() };
    let partition = Partition { step: step.clone(), ..partition.clone() };
    GroupState { certificates: certificates(), ..GroupState::new(scope(), group, vec![set], vec![partition]) }
}

fn report(state: &GroupState<'_>) -> PartitionGroupStatus {
    let now = Timestamp::from_second(1_800_000_000).unwrap();
    Report { state, surroundings: Surroundings::default(), now }.status()
}

fn status_of(
    group: &PartitionGroup,
    set: &NodeSet,
    partition: &Partition,
    plan: &Plan,
) -> PartitionGroupStatus {
    report(&state(group, set, partition, plan))
}

#[test]
fn certificate_that_is_rejected_or_overdue_is_named() {
    let group = group("{partitions: 1}");
    let distrusted = Partition { tls_error: Some("BadSignature".into()), ..observed(&[], false, 0) };
    let status = status_of(&group, &set(), &distrusted, &SETTLED);
    let found = ["Ready", "CertificatesReady", "QuorumLost"].map(|it| status_and_reason(&status, it));
    assert_eq!(found, ["False CertificateRejected", "False CertificateRejected", "False Reconciled"]);

    let validity = crate::kubernetes::certificates::Validity { not_before: 0, not_after: 600 };
    for (now, reason) in [(499, "True Reconciled"), (500, "True CertificateExpiring")] {
        let expiry = crate::kubernetes::group::apply::certificates::expiry("mine", validity, now);
        let certificates = Certificates { expiry, ..certificates() };
        let status = report(&GroupState {
            certificates,
            ..state(&group, &set(), &observed(&[0, 1, 2], true, 0), &SETTLED)
        });
        assert_eq!(status_and_reason(&status, "CertificatesReady"), reason);
        let warning = "the certificate in Secret \"mine\" expires at 1970-01-01T00:10:00Z: renew it";
        assert_eq!(status.partitions[0].members[0].message.as_deref(), (now == 500).then_some(warning));
    }
}

fn certificates() -> Certificates {
    Certificates { ca_pem: Some("CA".into()), ..Certificates::default() }
}

/// Status and reason of a condition, for example "False NoLeader".
fn status_and_reason(status: &PartitionGroupStatus, type_: &str) -> String {
    let condition = status.conditions.iter().find(|condition| condition.type_ == type_).unwrap();
    format!("{} {}", condition.status, condition.reason)
}

fn message(status: &PartitionGroupStatus, type_: &str) -> String {
    status.conditions.iter().find(|condition| condition.type_ == type_).unwrap().message.clone()
}

#[test]
fn status_of_a_settled_group_is_ready_and_stable() {
    let group = group("{partitions: 1}");
    let (objects, observed) = (set(), observed(&[0, 1, 2], true, 0));
    let settled = SETTLED;
    let status = status_of(&group, &objects, &observed, &settled);
    assert_eq!(status_and_reason(&status, "Ready"), "True Reconciled");
    for type_ in ["Progressing", "Degraded", "QuorumLost", "StatePressure", "SpecRejected", "Paused"] {
        assert_eq!(status_and_reason(&status, type_), "False Reconciled");
    }
    assert_eq!((status.observed_generation, status.replicas, status.ready_members), (Some(4), 3, 3));
    assert_eq!(status.summary.members, "3/3");
    assert_eq!(status.fault_tolerance, "the loss of 1 replica of each partition");
    let partition = &status.partitions[0];
    assert_eq!((partition.phase, partition.leader.as_deref()), (PartitionPhase::Serving, Some("1")));
    assert_eq!(partition.members[1].node, "sample-p0-1");
    assert_eq!(partition.members[1].endpoint.as_deref(), Some("host-1:5678"));
    assert_eq!(partition.bootstrapped_at.as_ref().unwrap().0.as_second(), 1_700_000_000);
    let mut later = group.clone();
    later.status = Some(status.clone());
    let same_lag = status_of(&later, &objects, &self::observed(&[0, 1, 2], true, 900), &settled);
    assert_eq!(same_lag, status, "a small lag changes nothing");
    assert!(changed_conditions(Some(&status), &same_lag).is_empty());
}

#[test]
fn group_is_degraded_if_the_leader_reports_different_states() {
    let difference = "members 1 and 2 have different states after log entry 9";
    let mut observed = observed(&[0, 1, 2], true, 0);
    let Replica::Running(leader) = &mut observed.observation.nodes[0].replica else { panic!("no leader") };
    leader.state_difference = difference.to_owned();
    let settled = SETTLED;
    let status = status_of(&group("{partitions: 1}"), &set(), &observed, &settled);
    assert_eq!(status_and_reason(&status, "Degraded"), "True StatesDiffer");
    assert_eq!(status_and_reason(&status, "Ready"), "False StatesDiffer");
    assert_eq!(message(&status, "Ready").matches(difference).count(), 1);
    let message = message(&status, "Degraded");
    assert!(message.contains(difference) && message.contains("which data is right"), "{message}");
    let (precautions, _) = message.split_once("move the data directory").unwrap();
    assert!(precautions.contains("the leader") && precautions.contains("majority"), "{message}");
}

#[test]
fn condition_warns_before_a_partition_is_full() {
    let mut observed = observed(&[0, 1, 2], true, 0);
    let settled = SETTLED;
    for (pressure, expected) in [
        (StatePressure::Above70Percent, "True Above70Percent"),
        (StatePressure::Above85Percent, "True Above85Percent"),
        (StatePressure::Full, "True Full"),
    ] {
        let Replica::Running(leader) = &mut observed.observation.nodes[0].replica else {
            panic!("no leader")
        };
        (leader.limits, leader.state_pressure) = (Some(Box::default()), pressure);
        let status = status_of(&group("{partitions: 1}"), &set(), &observed, &settled);
        assert_eq!(status_and_reason(&status, "StatePressure"), expected);
        assert_eq!(status_and_reason(&status, "Ready"), "True Reconciled");
    }
    let status = status_of(&group("{partitions: 1}"), &set(), &observed, &settled);
    let expected = "partition 0: the state has reached the limit of 2147483648 bytes: delete data, or raise \
                    spec.limits.stateBytes";
    assert_eq!(message(&status, "StatePressure"), expected);
    assert_eq!(message(&status, "Ready"), format!("all members are ready; {expected}"));
}

#[test]
fn ready_group_reports_a_filling_volume_and_lost_data() {
    use synod_proto::admin::v1 as admin;
    let mut observed = observed(&[0, 1, 2], true, 0);
    let report = admin::Replica {
        phase: admin::Phase::Running as i32,
        volume: Some(admin::VolumeStatus { total_bytes: 1_200, free_bytes: 300, reserve_bytes: 200 }),
        lost: vec!["object \"logo\"".to_owned()],
        ..Default::default()
    };
    observed.usage.insert("default/sample-p0-2", report);
    let settled = SETTLED;
    let status = status_of(&group("{partitions: 1}"), &set(), &observed, &settled);
    assert_eq!(status_and_reason(&status, "Ready"), "True Reconciled");
    assert_eq!(status_and_reason(&status, "StoragePressure"), "True Above85Percent");
    assert!(message(&status, "StoragePressure").contains("sample-p0-2 is more than 85 % full: delete data"));
    assert_eq!(status_and_reason(&status, "Degraded"), "True DataLost");
    for message in [message(&status, "Degraded"), status.partitions[0].members[0].message.clone().unwrap()] {
        assert!(message.contains("object \"logo\"") && message.contains("member discard-lost"), "{message}");
    }

    for node in &mut observed.observation.nodes {
        let Replica::Running(running) = &mut node.replica else { panic!("{node:?}") };
        (running.is_blocked, running.problem) = (true, "the object is lost".to_owned());
    }
    let status = status_of(&group("{partitions: 1}"), &set(), &observed, &settled);
    assert_eq!((status_and_reason(&status, "Ready").as_str(), status.ready_members), ("False DataLost", 0));
}

#[test]
fn reason_names_the_most_severe_problem() {
    let wait = || (Step::Wait("waiting".into()), Rollout::Nothing);
    let cases = [
        (
            observed(&[], false, 0),
            false,
            wait(),
            PartitionPhase::Pending,
            "False Bootstrapping",
            "False Reconciled",
        ),
        (
            observed(&[0, 1], true, 0),
            true,
            wait(),
            PartitionPhase::Serving,
            "False MembersMissing",
            "False Reconciled",
        ),
        (
            observed(&[0, 1], true, 0),
            true,
            (Step::Nothing, Rollout::Wait("x".into())),
            PartitionPhase::Serving,
            "False Rolling",
            "False Reconciled",
        ),
        (
            observed(&[1, 2], false, 0),
            true,
            wait(),
            PartitionPhase::Electing,
            "False NoLeader",
            "False Reconciled",
        ),
        (
            observed(&[2], false, 0),
            true,
            wait(),
            PartitionPhase::QuorumLost,
            "False NoQuorum",
            "True NoQuorum",
        ),
        (
            observed(&[], false, 0),
            true,
            wait(),
            PartitionPhase::QuorumLost,
            "False NoQuorum",
            "True NoQuorum",
        ),
        (
            observed(&[2], false, 0),
            true,
            (Step::Stuck { problem: "lost".into(), next: "recover".into() }, Rollout::Nothing),
            PartitionPhase::QuorumLost,
            "False MajorityLost",
            "True MajorityLost",
        ),
    ];
    for (observed, is_bootstrapped, plan, phase, ready, quorum_lost) in cases {
        let mut group = group("{partitions: 1}");
        if is_bootstrapped {
            let serving = self::observed(&[0, 1, 2], true, 0);
            let settled = SETTLED;
            group.status = Some(status_of(&group, &set(), &serving, &settled));
        }
        let configuration = observed.configuration.clone().map(|it| it.filter(|_| is_bootstrapped));
        let status = status_of(&group, &set(), &Partition { configuration, ..observed }, &plan);
        assert_eq!(status.partitions[0].phase, phase);
        assert_eq!(status_and_reason(&status, "Ready"), ready, "{phase:?}");
        assert_eq!(status_and_reason(&status, "QuorumLost"), quorum_lost, "{phase:?}");
    }
}

#[test]
fn bootstrapping_partition_has_not_lost_its_quorum() {
    let group = group("{partitions: 1}");
    let status = status_of(&group, &set(), &observed(&[], false, 0), &SETTLED);
    assert_eq!(status.partitions[0].phase, PartitionPhase::Bootstrapping);
    assert_eq!(status_and_reason(&status, "QuorumLost"), "False Reconciled");
    assert_eq!(status_and_reason(&status, "Progressing"), "True Bootstrapping");
}

#[test]
fn message_contains_the_pod_problem() {
    let waiting = ContainerStateWaiting {
        reason: Some("ImagePullBackOff".into()),
        message: Some("no such image: mine:2".into()),
    };
    let container = ContainerStatus {
        name: "synod".into(),
        state: Some(ContainerState { waiting: Some(waiting), ..ContainerState::default() }),
        ..ContainerStatus::default()
    };
    let pod = Pod {
        metadata: ObjectMeta { name: Some("sample-p0-2".into()), ..ObjectMeta::default() },
        status: Some(PodStatus { container_statuses: Some(vec![container]), ..PodStatus::default() }),
        ..Pod::default()
    };
    let mut objects = set();
    objects.replicas[2].pod = Some(std::sync::Arc::new(pod));
    let wait = (Step::Wait("sample-p0-2 does not respond".into()), Rollout::Nothing);
    let status = status_of(&group("{partitions: 1}"), &objects, &observed(&[0, 1], true, 0), &wait);
    let expected = "pod sample-p0-2: ImagePullBackOff: no such image: mine:2";
    assert_eq!(status.partitions[0].members[2].message.as_deref(), Some(expected));
    assert!(message(&status, "Ready").starts_with(expected), "{}", message(&status, "Ready"));
    assert_eq!(
        status_and_reason(&status, "Ready"),
        "False PodsBlocked",
        "a new reason, so that an event is published"
    );
}

#[test]
fn message_advises_to_delete_a_volume_only_if_a_majority_has_the_data() {
    let deleted = serde_json::json!({"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}});
    let lost = serde_json::json!({"status": {"phase": "Lost"}});
    for claim in [deleted, lost] {
        for (available, has_leader, advises) in
            [(&[0, 1][..], true, true), (&[0, 2], true, false), (&[0], false, false)]
        {
            let mut objects = set();
            objects.replicas[2].pod = Some(std::sync::Arc::default());
            objects.replicas[2].claim =
                Some(std::sync::Arc::new(serde_json::from_value(claim.clone()).unwrap()));
            let wait = (Step::Wait("waiting".into()), Rollout::Nothing);
            let status =
                status_of(&group("{partitions: 1}"), &objects, &observed(available, has_leader, 0), &wait);
            let text = message(&status, "Ready");
            assert_eq!(text.contains("kubectl"), advises, "{available:?}: {text}");
            assert_eq!(text.contains("might need"), !advises, "{available:?}: {text}");
        }
    }
}

#[test]
fn conditions_report_rejected_specs_write_errors_and_pauses_of_a_ready_group() {
    let group = group("{partitions: 1, paused: true}");
    let (objects, observed) = (set(), observed(&[0, 1, 2], true, 0));
    let settled = SETTLED;
    let status_with_errors = |group| {
        let mut state = state(group, &objects, &observed, &settled);
        state.obstacles.add(ObstacleKind::InvalidSpec, Some("spec.replicas: use 3".into()));
        state.obstacles.add(ObstacleKind::WriteFailed, Some("Service \"sample\" exists".into()));
        report(&state)
    };
    let status = status_with_errors(&group);
    assert_eq!(status_and_reason(&status, "Ready"), "False NotApplied");
    assert_eq!(status_and_reason(&status, "SpecRejected"), "True InvalidSpec");
    assert_eq!(status_and_reason(&status, "Degraded"), "True CannotWrite");
    assert_eq!(status_and_reason(&status, "Paused"), "True PausedBySpec");
    let changed: Vec<_> =
        changed_conditions(None, &status).into_iter().map(|condition| condition.type_).collect();
    assert_eq!(changed, ["Degraded", "CertificatesReady", "AccessControlled", "SpecRejected", "Paused"]);

    let mut applied = group.clone();
    applied.status.insert(status).applied_generation = Some(4);
    let status = status_with_errors(&applied);
    assert_eq!(status_and_reason(&status, "Ready"), "True Reconciled", "this generation was applied before");
}

#[test]
fn conditions_report_kept_volumes_and_volumes_that_cannot_grow() {
    let group = group("{partitions: 1}");
    let (objects, settled) = (set(), SETTLED);
    let status = |observed: Partition, kept: Option<&str>, problem: Option<&str>| {
        let mut state = state(&group, &objects, &observed, &settled);
        state.obstacles.add(ObstacleKind::KeptClaims, kept.map(str::to_owned));
        state.obstacles.add(ObstacleKind::VolumeNotExpanded, problem.map(str::to_owned));
        report(&state)
    };
    let blocked = status(observed(&[], false, 0), Some("restore or delete them"), None);
    assert_eq!(status_and_reason(&blocked, "Ready"), "False VolumesKept");
    assert_eq!(message(&blocked, "Ready"), "restore or delete them");
    let full = status(observed(&[0, 1, 2], true, 0), None, Some("set the size back"));
    assert_eq!(status_and_reason(&full, "Ready"), "False NotApplied");
    assert_eq!(status_and_reason(&full, "Degraded"), "True VolumesNotExpanded");
    assert_eq!(message(&full, "Degraded"), "set the size back");
}

#[test]
fn certificates_ready_is_false_with_the_fix_for_a_rejected_certificate() {
    let (objects, observed, settled) = (set(), observed(&[0, 1, 2], true, 0), SETTLED);
    let answers = |text: &str, certificates: Certificates| {
        let group = group(text);
        let status = report(&GroupState { certificates, ..state(&group, &objects, &observed, &settled) });
        (
            status_and_reason(&status, "CertificatesReady"),
            status_and_reason(&status, "Ready"),
            message(&status, "CertificatesReady"),
            status.ca_pem,
        )
    };
    let (certified, ready, _, ca_pem) = answers("{partitions: 1}", certificates());
    assert_eq!((certified.as_str(), ready.as_str()), ("True Reconciled", "True Reconciled"));
    assert_eq!(ca_pem.as_deref(), Some("CA"));

    let expired = || Certificates { problem: Some("Secret \"a\": renew it".into()), ..certificates() };
    let (certified, ready, message, _) = answers("{partitions: 1}", expired());
    assert_eq!((certified.as_str(), ready.as_str()), ("False CertificateRejected", "True Reconciled"));
    assert_eq!(message, "Secret \"a\": renew it; replicas keep the last valid certificate");

    let none = Certificates { without_certificate: [PartitionId(0)].into(), ca_pem: None, ..expired() };
    let (certified, ready, message, _) = answers("{partitions: 1}", none);
    assert_eq!(
        (certified.as_str(), ready.as_str()),
        ("False CertificateRejected", "False CertificateRejected")
    );
    assert_eq!(message, "Secret \"a\": renew it");

    let plain = "{partitions: 1, security: {tls: {type: PlainText}}}";
    assert_eq!(answers(plain, Certificates::default()).0, "True PlainText");
}

#[test]
fn recovered_from_is_reported_once_and_kept() {
    let (objects, settled) = (set(), SETTLED);
    let recovery = "{partition: 0, survivor: \"3\", acceptDataLoss: AcknowledgedWritesMayBeLost}";
    let mut group = group(&format!("{{partitions: 1, recovery: [{recovery}]}}"));
    group.status = Some(status_of(&group, &objects, &observed(&[0, 1, 2], true, 0), &settled));
    let lost =
        status_of(&group, &objects, &observed(&[2], false, 0), &(Step::Wait("why".into()), Rollout::Nothing));
    assert_eq!(lost.partitions[0].recovered_from, None);
    assert!(message(&lost, "QuorumLost").contains("why"));

    // The recovery is done, and no leader is elected yet.
    let mut alone = observed(&[2], false, 0);
    let Replica::Running(running) = &mut alone.observation.nodes[2].replica else { panic!("it runs") };
    running.member = MemberId(77);
    running.members.retain(|member| member.id == MemberId(3));
    running.members[0].id = MemberId(77);
    group.status = Some(lost);
    let done = status_of(&group, &objects, &alone, &settled);
    assert_eq!(done.partitions[0].recovered_from.as_deref(), Some("3"));
    assert_eq!(recoveries(group.status.as_ref(), &done), [(0, "3".to_owned())]);

    group.spec.recovery.clear();
    group.status = Some(done.clone());
    let later = status_of(&group, &objects, &alone, &settled);
    assert_eq!(later.partitions[0].recovered_from.as_deref(), Some("3"));
    assert_eq!(recoveries(Some(&done), &later), []);
}

#[test]
fn recovered_from_stays_empty_if_the_survivor_was_only_replaced() {
    let (objects, settled) = (set(), SETTLED);
    let recovery = "{partition: 0, survivor: \"3\", acceptDataLoss: AcknowledgedWritesMayBeLost}";
    let mut group = group(&format!("{{partitions: 1, recovery: [{recovery}]}}"));
    group.status = Some(status_of(&group, &objects, &observed(&[0, 1, 2], true, 0), &settled));
    let mut replaced = observed(&[0, 1, 2], true, 0);
    for node in &mut replaced.observation.nodes {
        let Replica::Running(running) = &mut node.replica else { panic!("it runs") };
        running.members[2].id = MemberId(77);
    }
    let status = status_of(&group, &objects, &replaced, &settled);
    assert_eq!(status.partitions[0].recovered_from, None);
}

#[test]
fn message_contains_the_fix_for_stopped_members_exactly_once() {
    let problem = format!("the disk failed: sync of \"{}\": Input/output error", "deep/".repeat(60));
    let failed = &Replica::Failed { member: Some(MemberId(1)), problem: problem.clone(), is_damaged: false };
    let stalled =
        &Replica::Stalled { member: Some(MemberId(1)), problem: problem.clone(), cause: Stall::DiskFull };
    let stopped = |replica: &Replica, stopped: &[usize], observed: Partition| {
        let mut observed = observed;
        stopped.iter().for_each(|ordinal| observed.observation.nodes[*ordinal].replica = replica.clone());
        observed
    };
    let cases = [
        (1, &[2][..], failed, "Degraded", "keep its data, fix the cause, and restart the node"),
        (1, &[1, 2], failed, "QuorumLost", "make the original data directories of enough members"),
        (1, &[0, 1, 2], failed, "QuorumLost", "make the original data directories of enough members"),
        (8, &[0, 1, 2], failed, "QuorumLost", "make the original data directories of enough members"),
        (8, &[2], stalled, "Degraded", "raise spec.storage.size"),
        (1, &[1, 2], stalled, "QuorumLost", "raise spec.storage.size"),
    ];
    for (partitions, stopped_ordinals, replica, type_, fix) in cases {
        let available: Vec<_> =
            (0..3).filter(|ordinal| !stopped_ordinals.contains(&(*ordinal as usize))).collect();
        let statuses = |group: &PartitionGroup, one: &dyn Fn() -> Partition| {
            let sets = (0..partitions).map(|id| NodeSet { id: SetId(id), ..set() });
            let planned = (0..partitions).map(|id| {
                let partition = one();
                let step = synod_controller::membership::plan(
                    &partition.observation,
                    partition.stored_configuration(),
                );
                Partition { id: PartitionId(id), step, ..partition }
            });
            report(&GroupState::new(scope(), group, sets.collect(), planned.collect()))
        };
        let mut group = group(&format!("{{partitions: {partitions}}}"));
        group.status = Some(statuses(&group, &|| observed(&[0, 1, 2], true, 0)));
        let status = statuses(&group, &|| {
            stopped(replica, stopped_ordinals, observed(&available, available.len() > 1, 0))
        });
        let text = message(&status, type_);
        assert!(text.len() <= 1_000, "{} bytes: {text}", text.len());
        assert_eq!(text.matches(fix).count(), 1, "{text}");
    }
}

#[test]
fn degraded_reports_a_member_that_cannot_receive_a_snapshot() {
    let problem = "cannot receive a snapshot: the disk is full";
    let behind = |replica: &mut Replica| {
        let Replica::Running(running) = replica else { panic!("it runs") };
        running.problem = problem.to_owned();
    };
    let new_member = |replica: &mut Replica| {
        let Replica::Running(running) = replica else { panic!("it runs") };
        *replica = Replica::Waiting {
            member: running.member,
            problem: problem.to_owned(),
            supported_level: Default::default(),
        };
    };
    for set_problem in [&behind as &dyn Fn(&mut Replica), &new_member] {
        let (objects, mut observed) = (set(), observed(&[0, 1, 2], true, 5_000));
        set_problem(&mut observed.observation.nodes[1].replica);
        let wait = (Step::Wait("it catches up".into()), Rollout::Nothing);
        let status = status_of(&group("{partitions: 1}"), &objects, &observed, &wait);
        assert_eq!(status_and_reason(&status, "Ready"), "False SnapshotsFailed");
        assert_eq!(status_and_reason(&status, "Degraded"), "True SnapshotsFailed");
        let text = message(&status, "Degraded");
        assert!(text.contains(&format!("sample-p0-1: {problem}: it retries automatically")), "{text}");
        assert!(text.contains("raise spec.storage.size"), "{text}");
        let member = &status.partitions[0].members[1];
        assert_eq!((member.ready, member.message.as_deref()), (false, Some(problem)));
    }
}

#[test]
fn degraded_reports_a_ready_member_that_cannot_save_a_snapshot() {
    let (objects, mut observed) = (set(), observed(&[0, 1, 2], true, 0));
    let Replica::Running(running) = &mut observed.observation.nodes[1].replica else { panic!("it runs") };
    running.problem = "the snapshot could not be saved: the disk is full".into();
    let settled = SETTLED;
    let status = status_of(&group("{partitions: 1}"), &objects, &observed, &settled);
    assert_eq!(status_and_reason(&status, "Ready"), "True Reconciled");
    assert_eq!(status_and_reason(&status, "Degraded"), "True SnapshotsFailed");
    let text = message(&status, "Degraded");
    assert!(text.contains("sample-p0-1: the snapshot could not be saved"), "{text}");
    assert!(text.ends_with("or free disk space on the volume"), "{text}");
    let member = &status.partitions[0].members[1];
    assert_eq!(
        (member.ready, member.message.as_deref()),
        (true, Some("the snapshot could not be saved: the disk is full"))
    );
}

#[test]
fn oldest_version_is_compared_by_number() {
    let oldest = |versions: &[&str]| {
        let versions: Vec<_> = versions.iter().map(|version| (*version).to_owned()).collect();
        super::oldest(versions.iter()).cloned()
    };
    assert_eq!(oldest(&["0.10.0", "0.9.1"]).as_deref(), Some("0.9.1"));
    assert_eq!(oldest(&["1.0.0", "1.0.0-rc.10", "1.0.0-rc.9"]).as_deref(), Some("1.0.0-rc.9"));
    assert_eq!(oldest(&[]), None);
}
