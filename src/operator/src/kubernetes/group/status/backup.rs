//! `spec.backup`: the state of the backup in the status.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use synod_api::conditions::BACKED_UP;
use synod_api::v1alpha1::{PartitionGroupSpec, PartitionGroupStatus, RestoredFrom, StoreSpec, Verification};
use synod_controller::backup::status;
use synod_controller::decide::verification::can_start;

use super::Report;
use crate::kubernetes::condition::{NewCondition, find, merge};
use crate::kubernetes::group::Context;
use crate::kubernetes::group::apply::verification;
use crate::kubernetes::group::obstacle::ObstacleKind;
use crate::kubernetes::group::partition::Partition;
use crate::kubernetes::group::plan::from_backup;
use crate::kubernetes::group::state::GroupState;

/// Why a store that is a directory cannot be used on Kubernetes.
pub(crate) fn missing_claim(spec: &PartitionGroupSpec) -> Option<String> {
    let check = |path: &str, store: &StoreSpec| {
        (store.directory().is_some() && store.volume_claim_name.is_none()).then(|| {
            format!(
                "{path}.volumeClaimName: required for a directory on Kubernetes: name the claim that has it"
            )
        })
    };
    let of_backup = spec.backup.as_ref().and_then(|it| check("spec.backup.destination", &it.destination));
    of_backup.or_else(|| check("spec.bootstrap.fromBackup.source", &spec.backup_to_restore()?.source))
}

/// The status of a group with its backup. Starts a verification if one is due.
pub(crate) async fn status(context: &Context, report: &Report<'_>) -> PartitionGroupStatus {
    let Report { state: GroupState { scope, group, .. }, now, .. } = *report;
    let (mut status, before) = (report.status(), group.status.as_ref());
    let restored = from_backup::decided(&report.partitions);
    let restored = restored.map(|restore| {
        let mut from = RestoredFrom::new(restore.id.clone(), restore.time());
        from.group = restore.group();
        from
    });
    status.restored_from = restored.or_else(|| before?.restored_from.clone());
    let Some(settings) = &group.spec.backup else { return status };
    if report.is_hibernated {
        // Nothing is written, so the last state still holds.
        status.backup = before.and_then(|before| before.backup.clone());
        let last = before.and_then(|before| find(&before.conditions, BACKED_UP));
        status.conditions.extend(
            last.map(|it| Condition { observed_generation: group.metadata.generation, ..it.clone() }),
        );
        return status;
    }
    let leaders: Vec<_> = report.partitions.iter().map(Partition::backup).collect();
    // The Job could take the quota or the memory that a restarting replica has just freed.
    let is_settled = report.sets.iter().all(|set| set.rollout.is_idle());
    let can_start =
        is_settled && !report.obstacles.has(ObstacleKind::InvalidSpec) && can_start(&group.spec, &leaders);
    let job = verification::schedule(context, scope, group, can_start, now).await;
    let earlier = before.and_then(|before| before.backup.as_ref());
    // A Job that is killed, or cannot reach the store, records nothing there.
    let of_job = job.as_ref().ok().and_then(Option::as_ref);
    let of_job = of_job.map(|job| Verification::new(job.started.to_string(), job.problem.clone()));
    let backup = status::of(&scope.uid, &leaders, of_job, earlier);
    let decided = status.restored_from.as_ref().map(|it| it.id.as_str()).or(settings.skip_restore.as_deref());
    let (is_true, reason, message) = status::condition(&leaders, &backup, job.err(), decided);
    let condition = NewCondition::new(BACKED_UP, is_true, reason, message);
    let conditions = before.map_or(&[][..], |before| &before.conditions);
    status.conditions.extend(merge(conditions, vec![condition], group.metadata.generation, now));
    status.backup = Some(backup);
    status
}
