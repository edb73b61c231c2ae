//! `spec.maxSets`: a group that adds sets by itself. The status has the number, so the spec stays as its owner wrote it. Pure.

use k8s_openapi::jiff::{SignedDuration, Timestamp};
use synod_api::v1alpha1::{PartitionGroup, SetsStatus};

use super::layout;

/// How long more sets must be recommended. A short peak moves no partition.
const DELAY: SignedDuration = SignedDuration::from_mins(5);

fn last(group: &PartitionGroup) -> Option<&SetsStatus> {
    group.status.as_ref()?.sets.as_ref()
}

fn grown_to(group: &PartitionGroup) -> Option<u32> {
    last(group)?.grown_to.min(group.spec.max_sets).filter(|count| Some(*count) > group.spec.sets)
}

/// The number of sets, if partitions can share one. After `spec.sets` was removed, they do until each is back on its own.
pub(crate) fn desired_sets(group: &PartitionGroup) -> Option<u32> {
    grown_to(group).or(group.spec.sets).or(last(group).map(|_| group.spec.partitions))
}

/// Adds the growth to the next status. A group that has not started has nothing to move, so it grows at once.
pub(crate) fn follow(group: &PartitionGroup, status: &mut SetsStatus, now: Timestamp) {
    // While the partitions are still on the added sets, a `maxSets` that returns continues there.
    let unmoved = last(group).and_then(|it| it.grown_to).filter(|_| status.current > status.desired);
    status.grown_to = unmoved.or(grown_to(group));
    let wanted = status.recommended.min(group.spec.max_sets);
    if wanted <= Some(status.desired) || status.moving > 0 || group.spec.paused {
        return;
    }
    let since = last(group).and_then(|it| it.recommended_since.as_ref()?.parse().ok()).unwrap_or(now);
    if now.duration_since(since) >= DELAY || layout::is_starting(group) {
        status.grown_to = wanted;
    } else {
        status.recommended_since = Some(format!("{since:.0}"));
    }
}
