//! Policies of a cluster: the status has their denials, and the spec can meet them.

use serde_json::{Value, json};
use synod_proto::admin::v1::{BackupStatus, BackupWindow};

use crate::admission::{DENIAL, Policy};
use crate::backup::bucket;
use crate::test_cluster::TestCluster;

/// The objects of a group without TLS, in the order of their creation.
const KINDS: [&str; 8] = [
    "serviceaccounts",
    "services",
    "poddisruptionbudgets",
    "networkpolicies",
    "statefulsets",
    "persistentvolumeclaims",
    "pods",
    "configmaps",
];

/// Sets the label and the annotation `team` for all objects, or removes them.
fn set_team(cluster: &TestCluster, team: Option<&str>) {
    let common = team.map(|team| {
        json!({"labels": {"team": team, "app.kubernetes.io/part-of": team}, "annotations": {"team": team}})
    });
    cluster.patch_group(json!({"spec": {"commonMetadata": common}}));
}

fn assert_team(cluster: &TestCluster, kinds: &[&str], team: Option<&str>) {
    for kind in kinds {
        let mut all = cluster.each(kind, "/metadata");
        all.retain(|metadata| metadata["labels"]["synod.dev/group"] == "sample");
        let has_team =
            |it: &Value| [it["labels"]["team"].as_str(), it["annotations"]["team"].as_str()] == [team; 2];
        assert!(!all.is_empty() && all.iter().all(has_team), "{kind}: {all:?}");
    }
}

#[test]
fn bug_denial_of_each_kind_is_reported_and_heals_when_it_is_lifted() {
    let cluster = TestCluster::start();
    let policy = Policy(&cluster.plane);
    for (position, kind) in KINDS.into_iter().enumerate() {
        policy.require_label(&KINDS[position..]);
        if position == 0 {
            cluster.create_group();
        }
        let denial = format!("{DENIAL} [{kind}");
        let ready = cluster.wait_for_text("Ready", &denial);
        let reason =
            if matches!(kind, "persistentvolumeclaims" | "pods") { "PodsBlocked" } else { "CannotWrite" };
        assert_eq!((ready.status.as_str(), ready.reason.as_str()), ("False", reason), "{kind}");
        assert_eq!(cluster.stall("blockedSince", &denial), reason);
    }
    drop(policy);
    cluster.wait_until_healthy(3);
    assert_eq!(cluster.group().status.unwrap().progress, None);
    assert_eq!(cluster.wait_for("Stalled", "Reconciled", "").status, "False");
}

#[test]
fn bug_common_metadata_meets_a_policy_and_can_be_removed() {
    let cluster = TestCluster::start();
    let policy = Policy(&cluster.plane);
    // The first StatefulSet then has a claim template without the label.
    policy.require_label(&["persistentvolumeclaims"]);
    cluster.create_group();
    cluster.wait_for("Ready", "PodsBlocked", DENIAL);
    policy.require_label(&KINDS);
    set_team(&cluster, Some("shop"));
    cluster.wait_until_healthy(3);
    assert_team(&cluster, &KINDS, Some("shop"));
    cluster.assert_no_writes();

    drop(policy);
    let claims = cluster.each("persistentvolumeclaims", "/metadata/uid");
    set_team(&cluster, None);
    cluster.wait_until_healthy(3);
    assert_team(&cluster, &KINDS, None);
    assert_eq!(cluster.each("persistentvolumeclaims", "/metadata/uid"), claims);
}

/// The policy also keeps Kubernetes from changing the owner of a pod without the label.
#[test]
fn running_group_meets_a_new_policy() {
    let cluster = TestCluster::start();
    cluster.create_group();
    cluster.wait_until_healthy(3);
    let policy = Policy(&cluster.plane);
    policy.require_label(&KINDS);
    cluster.patch_group(json!({"spec": {"pod": {"logLevel": "Warn"}}}));
    cluster.wait_for("Ready", "NotApplied", DENIAL);
    set_team(&cluster, Some("shop"));
    cluster.wait_until_healthy(3);
    assert_team(&cluster, &KINDS, Some("shop"));
}

#[test]
fn secrets_follow_the_common_metadata_and_keep_their_keys() {
    let cluster = TestCluster::start();
    let policy = Policy(&cluster.plane);
    policy.require_label(&["secrets"]);
    cluster.create_group_with_tls();
    cluster.wait_for("Ready", "CannotWrite", DENIAL);
    set_team(&cluster, Some("shop"));
    cluster.wait_for("CertificatesReady", "Reconciled", "");
    assert_team(&cluster, &["secrets"], Some("shop"));

    drop(policy);
    let keys = cluster.each("secrets", "/data");
    set_team(&cluster, None);
    cluster.wait_for("Ready", "Bootstrapping", "");
    assert_team(&cluster, &["secrets"], None);
    assert_eq!(cluster.each("secrets", "/data"), keys);
}

#[test]
fn bug_verification_that_cannot_start_is_reported_and_starts_after_the_fix() {
    let cluster = TestCluster::start();
    let _controller = cluster.plane.start_controllers("job");
    let windows = vec![BackupWindow { from_ms: 1_000, until_ms: 5_000 }];
    let status = BackupStatus { windows, ..BackupStatus::default() };
    cluster.simulation.members.with_store(|store| store.status = Some(status));
    cluster.plane.kubectl(&["create", "job", "sample-verify", "--image=localhost/other"]);
    let backup = json!({"destination": bucket("s3"), "verifyInterval": "1d"});
    cluster.create_group_with(json!({"backup": backup}));
    cluster.wait_until_healthy(3);
    cluster.wait_for("BackedUp", "VerificationFailed", "does not belong to this group: delete it");

    let policy = Policy(&cluster.plane);
    policy.require_label(&["jobs"]);
    cluster.plane.kubectl(&["delete", "job/sample-verify"]);
    assert_eq!(cluster.wait_for_text("BackedUp", &format!("{DENIAL} [jobs]")).status, "False");
    policy.require_label(&["pods"]);
    assert_eq!(cluster.wait_for_text("BackedUp", &format!("{DENIAL} [pods]")).status, "False");
    assert!(cluster.is_group_ready_with(3));

    policy.require_label(&["jobs", "pods"]);
    set_team(&cluster, Some("shop"));
    cluster.plane.wait("job/sample-verify", |job| job["status"]["active"] == 1);
    assert_team(&cluster, &["jobs"], Some("shop"));
    cluster.trigger_reconciliation();
    cluster.wait_for("BackedUp", "Current", "");
}

#[test]
fn bug_pod_with_other_user_ids_meets_the_restricted_standard() {
    let cluster = TestCluster::start();
    cluster.create_group_with(
        json!({"replicas": 1, "pod": {"securityContext": {"runAsUser": 1000, "fsGroup": 1000}}}),
    );
    cluster.wait_until_healthy(1);
    assert_eq!(cluster.each("pods", "/spec/securityContext/runAsUser"), [1000]);
    // The API server warns of each existing pod that violates the standard.
    let enforce = "pod-security.kubernetes.io/enforce=restricted";
    cluster.plane.kubectl(&[
        "label",
        "namespace/default",
        enforce,
        "--dry-run=server",
        "--warnings-as-errors",
    ]);
}
