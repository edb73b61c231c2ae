//! `spec.hibernated`: when the pods of a group can stop. Pure.
//!
//! The operator first applies the rest of the spec, so that the pods stop with settled members. Then it scales each StatefulSet to 0,
//! and records its size in the same write. From then on, these records are the state: nothing is planned until the field is false.

use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use synod_api::v1alpha1::PartitionGroup;
use synod_controller::internal::membership::Step;

use super::layout;
use super::rollout::Rollout;
use crate::kubernetes::group::node_set::{HIBERNATED_PODS, NodeSet};
use crate::kubernetes::group::obstacle::ObstacleKind;
use crate::kubernetes::group::partition::Partition;
use crate::kubernetes::group::state::GroupState;
use crate::kubernetes::group::status::generation;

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
        state.obstacles.add(
            ObstacleKind::Pending,
            pods.next().map(|pod| format!("pod {} has not stopped yet", pod.name_any())),
        );
    }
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
    deleted.or_else(|| generation::pending(state)).or_else(backup)
}

/// Why the backup of a partition might lack a write that was acknowledged before the request. While clients write, the queue of
/// the uploads need never be empty.
fn incomplete_backup(partition: &Partition, requested: Timestamp) -> Option<String> {
    // The time of the request is rounded down.
    let is_later = |until_ms: u64| until_ms.cast_signed() >= requested.as_millisecond() + 1_000;
    let cause = match partition.backup() {
        None => "it has no leader that uploads it",
        Some(backup) if !backup.problem.is_empty() => &backup.problem,
        Some(backup) => match backup.windows.last() {
            None => "it has no base yet",
            Some(window) if backup.queued_bytes == 0 || is_later(window.until_ms) => return None,
            Some(_) => "the last writes wait for their upload",
        },
    };
    Some(format!("the backup of partition {} is not complete: {cause}", partition.id))
}
