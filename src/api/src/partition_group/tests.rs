//! Tests of the spec and of the totals in the status.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

use super::*;

fn member(id: u64, role: MemberRole, ready: bool) -> MemberStatus {
    MemberStatus {
        id: id.to_string(),
        node: format!("sample-with-a-rather-long-name-of-40chars-p1023-{}", id % 10),
        role,
        ready,
        lag: 123_456,
        version: Some("0.1.0".to_owned()),
        endpoint: Some("sample-with-a-rather-long-name-of-40chars-p1023-0.sample-with-a-rather-long-name-of-40chars-p1023-peers.namespace.svc:5678".to_owned()),
        message: None,
    }
}

fn partition(id: u32, phase: PartitionPhase, members: Vec<MemberStatus>) -> PartitionStatus {
    PartitionStatus {
        id,
        phase,
        leader: members.first().map(|member| member.id.clone()),
        term: 42,
        members,
        bootstrapped_at: Some(Time(Timestamp::UNIX_EPOCH)),
        recovered_from: None,
    }
}

#[test]
fn count_sums_up_partitions_and_members() {
    use MemberRole::{Follower, Leader, Unknown};
    let mut status = PartitionGroupStatus {
        partitions: vec![
            partition(
                0,
                PartitionPhase::Serving,
                vec![member(1, Leader, true), member(2, Follower, true), member(3, Unknown, false)],
            ),
            partition(1, PartitionPhase::Electing, vec![member(4, Follower, true)]),
        ],
        ..PartitionGroupStatus::default()
    };
    status.count(3);
    assert_eq!(
        (status.ready_partitions, status.ready_members, status.members, status.replicas),
        (1, 3, 4, 1)
    );
    assert_eq!((status.summary.partitions.as_str(), status.summary.members.as_str()), ("1/3", "3/4"));
    status.partitions.clear();
    status.count(3);
    assert_eq!((status.members, status.replicas, status.summary.partitions.as_str()), (0, 0, "0/3"));
}

/// etcd rejects objects larger than 1.5 MiB.
#[test]
fn status_of_largest_group_fits_size_limit_of_etcd() {
    for replicas in [3, REPLICAS_MAX] {
        let partitions = (MEMBERS_MAX / replicas).min(PARTITIONS_MAX);
        let members =
            || (0..replicas).map(|n| member(u64::MAX - u64::from(n), MemberRole::Follower, true)).collect();
        let status = PartitionGroupStatus {
            partitions: (0..partitions).map(|id| partition(id, PartitionPhase::Serving, members())).collect(),
            ..PartitionGroupStatus::default()
        };
        let bytes = serde_json::to_vec(&status).unwrap().len();
        assert!(bytes < 1_400_000, "{partitions} partitions of {replicas}: {bytes} bytes");
    }
}

#[test]
fn resolve_keeps_defaults_of_limits_that_are_not_set() {
    let spec = LimitsSpec { waiters: Some(7), history_bytes: Some(1_048_576), ..LimitsSpec::default() };
    let expected =
        synod_types::Limits { waiters: 7, history_bytes: 1_048_576, ..synod_types::Limits::default() };
    assert_eq!(spec.resolve(), expected);
}

#[test]
fn validate_reports_invalid_fields_and_changes() {
    let spec = |partitions| {
        serde_json::from_value::<PartitionGroupSpec>(serde_json::json!({"partitions": partitions})).unwrap()
    };
    let old = PartitionGroup::new("sample", spec(3));
    assert_eq!(old.validate(), []);
    assert_eq!(old.validate_update(&old), []);
    let mut new = PartitionGroup::new("sample", spec(4));
    new.spec.replicas = 0;
    let problems = new.validate_update(&old);
    let paths: Vec<_> = problems.iter().map(|problem| problem.path.as_str()).collect();
    assert_eq!(paths, ["spec.partitions", "spec.replicas"]);
    new.metadata.name = None;
    assert!(
        new.validate().iter().any(|problem| problem.to_string() == "metadata.name: required, but missing")
    );
}

#[test]
fn feature_level_below_the_oldest_served_one_is_valid_holds_that_one_and_gets_a_warning() {
    for (written, held, warnings) in [(1, 5, 1), (4, 5, 1), (5, 5, 0), (6, 6, 0)] {
        let text = format!(
            "apiVersion: synod.dev/v1alpha1\nkind: PartitionGroup\nmetadata: {{name: a}}\n\
             spec: {{partitions: 1, featureLevel: {written}, etcd: {{revisionsByClock: true}}}}"
        );
        let mut report = crate::v1alpha1::manifest::check("a.yaml", text.as_bytes());
        assert_eq!(report.diagnostics.len(), warnings, "{report:?}");
        let group = report.manifests.remove(0).object.into_group().unwrap();
        assert_eq!(group.spec.feature_level_max(), Some(synod_types::FeatureLevel(held)));
    }
}

#[test]
fn level_that_selects_the_numbering_of_a_restore_must_be_removed_only_afterward() {
    for (level, advice) in [(3, "when the group is ready"), (4, "or remove it")] {
        let bootstrap = serde_json::json!({"fromBackup": {"source": {"url": "file:///a"}}});
        let spec = serde_json::json!({"partitions": 1, "featureLevel": level, "bootstrap": bootstrap});
        let spec: crate::v1alpha1::PartitionGroupSpec = serde_json::from_value(spec).unwrap();
        assert!(spec.feature_level_warning().unwrap().ends_with(advice), "{level}");
    }
}
