//! Whether a group is ready, reconciling or stalled. Tools and alerts read only this. Pure.
//!
//! A group that is not ready is stalled when an obstacle has lasted longer than it usually does, or when nothing has advanced for
//! [`PROGRESS_DEADLINE`]. What goes back and forth, such as a container that crashes, is no progress.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::SignedDuration;
use kube::ResourceExt as _;
use synod_api::conditions::{self, reasons};
use synod_api::v1alpha1::{
    MemberRole, PartitionGroupStatus, PartitionPhase, PartitionStatus, ProgressStatus,
};

use super::{Report, truncated};
use crate::kubernetes::condition::{PROGRESS_DEADLINE, Verdict, find, merge, whole_seconds};
use crate::kubernetes::group::plan::spares;

/// Long enough for retries, and for the other objects of the same `kubectl apply`.
const RETRIES: SignedDuration = SignedDuration::from_secs(30);

/// Long enough for most new Kubernetes nodes and certificates, and shorter than the default timeout of Helm.
const PROVISIONING: SignedDuration = SignedDuration::from_mins(4);

/// How long the obstacle behind a reason can last before the group is stalled. `None` if the reason names no obstacle.
pub(crate) fn patience(reason: &str) -> Option<SignedDuration> {
    match reason {
        reasons::INVALID_SPEC | reasons::TOO_FEW_SETS | reasons::STATES_DIFFER | reasons::DATA_LOST => {
            Some(SignedDuration::ZERO)
        }
        reasons::CANNOT_WRITE
        | reasons::NOT_APPLIED
        | reasons::VOLUMES_KEPT
        | reasons::MAJORITY_LOST
        | reasons::BACKUP_FOUND
        | reasons::BACKUP_UNREADABLE
        | reasons::RESTORE_FAILED => Some(RETRIES),
        reasons::PODS_BLOCKED
        | reasons::NO_ROOM
        | reasons::UNKNOWN_STORAGE_CLASS
        | reasons::NO_QUORUM
        | reasons::MEMBERS_FAILED
        | reasons::SNAPSHOTS_FAILED
        | reasons::CERTIFICATE_REJECTED => Some(PROVISIONING),
        _ => None,
    }
}

/// Adds the conditions `Reconciling` and `Stalled`, and `status.progress`.
pub(crate) fn add(report: &Report<'_>, status: &mut PartitionGroupStatus) {
    let (group, empty) = (report.group, PartitionGroupStatus::default());
    let before = group.status.as_ref().unwrap_or(&empty);
    let if_true = |type_| find(&status.conditions, type_).filter(|it| it.status == "True");
    let unready = find(&status.conditions, conditions::READY).filter(|it| it.status != "True");
    let new = match unready.map(|ready| if_true(conditions::SPEC_REJECTED).unwrap_or(ready)) {
        None => Verdict::Ready.conditions(reasons::RECONCILED, ""),
        Some(Condition { reason, message, .. }) => {
            let patience = patience(reason).or(report
                .partitions
                .iter()
                .any(|partition| partition.step.is_stuck())
                .then_some(RETRIES));
            let progress = progress(report, before, status, patience.is_some());
            let age = |time: &Option<Time>| time.as_ref().map(|it| report.now.duration_since(it.0));
            let is_overdue = age(&progress.progressed_at) >= Some(PROGRESS_DEADLINE);
            let new = if patience.is_some_and(|it| age(&progress.blocked_since) >= Some(it)) {
                Verdict::Stalled.conditions(reason, message)
            } else if is_overdue {
                let step = if_true(conditions::PROGRESSING).filter(|it| it.message != *message);
                let step = step.map(|it| format!("; {}", it.message)).unwrap_or_default();
                Verdict::Stalled.conditions(
                    reason,
                    &truncated(&format!("no progress for {PROGRESS_DEADLINE:#}: {message}{step}")),
                )
            } else {
                Verdict::Reconciling.conditions(reason, message)
            };
            status.progress = Some(progress);
            new
        }
    };
    status.conditions.extend(merge(&before.conditions, new, group.metadata.generation, report.now));
}

fn progress(
    report: &Report<'_>,
    before: &PartitionGroupStatus,
    after: &PartitionGroupStatus,
    is_blocked: bool,
) -> ProgressStatus {
    let now = whole_seconds(report.now);
    let same_spec =
        before.progress.clone().filter(|_| before.observed_generation == after.observed_generation);
    let mut progress = same_spec.unwrap_or_default();
    progress.spare_pods = spares::count(report.group, &report.sets);
    let pods = report.sets.iter().flat_map(|set| &set.replicas).filter_map(|replica| replica.pod.as_deref());
    let newest_pod = pods.filter_map(|pod| pod.creation_timestamp()).max();

    progress.replaces_in_place |= report.gives_up_spares;
    if report.gives_up_spares
        || progress.progressed_at.is_none()
        || newest_pod > progress.progressed_at
        || has_advanced(before, after)
    {
        // The clock of the API server can be ahead.
        (progress.progressed_at, progress.blocked_since) = (newest_pod.max(Some(now.clone())), None);
    }
    progress.blocked_since = is_blocked.then(|| progress.blocked_since.take().unwrap_or(now));
    progress
}

fn has_advanced(before: &PartitionGroupStatus, after: &PartitionGroupStatus) -> bool {
    let percent = |status: &PartitionGroupStatus| {
        status.restore.as_ref().filter(|it| it.failure.is_empty()).map(|it| it.percent)
    };
    percent(before).zip(percent(after)).is_some_and(|(before, after)| after > before)
        || before
            .partitions
            .iter()
            .zip(&after.partitions)
            .any(|(before, after)| has_partition_advanced(before, after))
}

fn has_partition_advanced(before: &PartitionStatus, after: &PartitionStatus) -> bool {
    match (before.phase, after.phase) {
        (PartitionPhase::Pending | PartitionPhase::Bootstrapping, phase) => phase != before.phase,
        (PartitionPhase::Serving, PartitionPhase::Serving) => {
            before.members.len() != after.members.len()
                || after.members.iter().any(|new| {
                    before.members.iter().find(|old| old.id == new.id).is_none_or(|old| {
                        (1..old.lag).contains(&new.lag)
                            || (old.role, new.role) == (MemberRole::Learner, MemberRole::Follower)
                    })
                })
        }
        _ => false,
    }
}
