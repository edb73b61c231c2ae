//! `spec.hibernated`: when the pods of a group can stop. Pure.
//!
//! The operator first applies the rest of the spec, so that the pods stop with settled members. Then it scales each StatefulSet to 0,
//! and records its size in the same write. From then on, these records are the state: nothing is planned until the field is false.
//!
//! The StatefulSets keep their pod templates until the pods are ready again. So a new image or spec arrives as a rolling update, with its
//! canary and its checks.

use std::fmt::Debug;

use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use synod_api::v1alpha1::PartitionGroup;
use synod_controller::membership::Step;

use super::rollout::Rollout;
use super::{layout, storage_class};
use crate::kubernetes::group::node_set::{HIBERNATED_PODS, NodeSet, RESUMED_AT, replica_count};
use crate::kubernetes::group::observe::pod_state::pod_state;
use crate::kubernetes::group::obstacle::ObstacleKind;
use crate::kubernetes::group::partition::Partition;
use crate::kubernetes::group::state::GroupState;
use crate::kubernetes::group::status::generation;

/// After this time, pods that have not resumed count as an outage, and a new spec can repair a template that no longer starts.
const RESUME_TIME: SignedDuration = SignedDuration::from_mins(4);

/// Whether the pods were stopped, and must stay so. A paused group starts none.
pub(crate) fn has_begun(group: &PartitionGroup, sets: &[NodeSet]) -> bool {
    let mut stateful_sets = sets.iter().filter_map(|set| set.stateful_set.as_deref());
    (group.spec.hibernated || group.spec.paused)
        && stateful_sets.any(|it| it.annotations().contains_key(HIBERNATED_PODS))
}

/// Lets the pods stop if the spec asks for that and nothing is in progress. Adds what is pending until they are gone.
pub(crate) fn decide(state: &mut GroupState<'_>) {
    if state.group.spec.hibernated && !state.is_hibernated {
        let obstacle = obstacle(state);
        state.is_hibernated = obstacle.is_none();
        state.obstacles.add(ObstacleKind::Pending, obstacle.map(|it| format!("waiting to hibernate: {it}")));
    }
    if state.is_hibernated {
        state.partitions.iter_mut().for_each(|partition| partition.step = Step::Nothing);
        state.sets.iter_mut().for_each(|set| set.rollout = Rollout::Nothing);
        let mut pods = state.sets.iter().flat_map(|set| &set.replicas).filter_map(|it| it.pod.as_deref());
        let running = pods.next().map(|pod| format!("pod {} has not stopped yet", pod.name_any()));
        let paused = (!state.group.spec.hibernated).then(|| "the group is still hibernated".to_owned());
        state.obstacles.add(ObstacleKind::Pending, paused.or(running));
    }
}

/// What happens to a StatefulSet, instead of the usual write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scaling {
    /// It gets no pods, and records that it had this many.
    Stop(u32),
    /// It gets this many pods again, and records the time.
    Resume(u32),
    /// It stays as it is, or missing.
    Keep,
    /// It loses the record of the time, which ends its hibernation.
    Release,
}

/// Whether hibernation determines a StatefulSet, instead of the spec.
pub(crate) fn holds(state: &GroupState<'_>, set: &NodeSet) -> bool {
    state.is_hibernated || set.has_not_resumed()
}

/// `None` unless hibernation [`holds`] a set.
pub(crate) fn scaling(state: &GroupState<'_>, set: &NodeSet, now: Timestamp) -> Option<Scaling> {
    let Some(stateful_set) = set.stateful_set.as_deref() else {
        return state.is_hibernated.then_some(Scaling::Keep);
    };
    let is_recorded = stateful_set.annotations().contains_key(HIBERNATED_PODS);
    let pods = replica_count(stateful_set);
    match (state.is_hibernated, is_recorded) {
        (true, true) if stateful_set.spec.replicas == Some(0) => Some(Scaling::Keep),
        (true, _) => Some(Scaling::Stop(pods)),
        (false, true) => Some(Scaling::Resume(pods)),
        (false, false) => {
            let resumed = stateful_set.annotations().get(RESUMED_AT)?.parse();
            // The clock of another operator can have been ahead.
            let is_recent = resumed.is_ok_and(|time| now.duration_since(time).abs() < RESUME_TIME);
            Some(if is_recent && !has_started(state, set, pods) { Scaling::Keep } else { Scaling::Release })
        }
    }
}

/// Whether pods of a hibernated group still have time to start.
pub(crate) fn is_resuming(state: &GroupState<'_>, now: Timestamp) -> bool {
    let starts = |set| matches!(scaling(state, set, now), Some(Scaling::Resume(_) | Scaling::Keep));
    !state.is_hibernated && state.sets.iter().any(starts)
}

/// An update replaces pods that have never been ready without its checks.
fn has_started(state: &GroupState<'_>, set: &NodeSet, pods: u32) -> bool {
    // The pod of a member that was removed meanwhile never becomes ready.
    let pods = pods.min(set.pods);
    let ready =
        set.replicas.iter().filter(|it| it.ordinal < pods && pod_state(&state.scope, set, it).is_ready);
    ready.count() == pods as usize
}

/// Why the pods must not stop yet.
fn obstacle(state: &GroupState<'_>) -> Option<String> {
    let GroupState { scope, group, sets, partitions, obstacles, .. } = state;
    let status = group.status.as_ref().filter(|it| it.observed_generation == group.metadata.generation);
    // The group is not ready since the request, and this time only moves forward.
    let requested = status.and_then(|it| it.progress.as_ref()?.progressed_at.as_ref());
    let Some(requested) = requested.filter(|_| !state.is_read_only()) else {
        return Some("the spec is not applied yet".to_owned());
    };
    if let Some(stale) = obstacles.get(ObstacleKind::StaleCache) {
        return Some(stale.to_owned());
    }
    if layout::is_starting(group) {
        return Some("not all partitions have been bootstrapped or restored".to_owned());
    }
    let deleted = sets.iter().find_map(|set| {
        let replica = set.replicas.iter().find(|it| it.desired && it.is_claim_deleted())?;
        Some(format!("{} was deleted, and would go with its pod", scope.claim(set.id, replica.ordinal)))
    });
    let backup = || {
        partitions
            .iter()
            .filter(|_| group.spec.backup.is_some())
            .find_map(|it| incomplete_backup(it, requested.0))
    };
    let class = storage_class::unknown(sets).map(|problem| format!("; {problem}")).unwrap_or_default();
    let pending = || generation::pending(state).map(|cause| cause + &class);
    deleted.or_else(pending).or_else(backup)
}

/// Why the backup of a partition might lack a write that was acknowledged before the request. While clients write, the queue of
/// the uploads need never be empty.
fn incomplete_backup(partition: &Partition, requested: Timestamp) -> Option<String> {
    // The time of the request is rounded down.
    let is_later = |until_ms: u64| until_ms.cast_signed() >= requested.as_millisecond() + 1_000;
    let cause = match partition.backup().map(|backup| (backup, backup.windows.last())) {
        None => "it has no leader that uploads it",
        // Then a problem only concerns later writes, or the deletion of old files.
        Some((_, Some(window))) if is_later(window.until_ms) => return None,
        Some((backup, _)) if !backup.problem.is_empty() => &backup.problem,
        Some((_, None)) => "it has no base yet",
        Some((backup, _)) if backup.queued_bytes == 0 => return None,
        Some(_) => "the last writes wait for their upload",
    };
    Some(format!("the backup of partition {} is not complete: {cause}", partition.id))
}
