//! The field `status.sets`. Pure.

use k8s_openapi::jiff::Timestamp;
use synod_api::v1alpha1::SetsStatus;
use synod_controller::membership::Replica;

use crate::kubernetes::group::node_set::SetId;
use crate::kubernetes::group::observe::kept_volumes;
use crate::kubernetes::group::partition::Partition;
use crate::kubernetes::group::plan::{growth, layout};
use crate::kubernetes::group::state::GroupState;

/// A group without `spec.sets` has the field while a node has anything of another partition.
pub(crate) fn status(state: &GroupState<'_>, now: Timestamp) -> Option<SetsStatus> {
    let GroupState { scope, group, sets, partitions, layout, .. } = state;
    if kept_volumes::shared_data(scope, sets, partitions).is_some() {
        return Some(SetsStatus::default());
    }
    let is_at_home = |partition: &Partition| {
        let prefix = format!("{}/{}-", scope.namespace, scope.set(SetId::home_of(partition.id)));
        let mut nodes = partition.observation.nodes.iter();
        partition.placement.as_ref().is_some_and(|placement| placement.has_arrived())
            && !layout::is_starting(group)
            && nodes.all(|node| node.name.starts_with(&prefix) && node.replica != Replica::Unreachable)
    };
    let layout =
        layout.as_ref().filter(|_| group.spec.sets.is_some() || !partitions.iter().all(is_at_home))?;
    let before = group.status.as_ref().and_then(|status| status.sets.as_ref());
    let mut status =
        layout.status(partitions.iter().map(|it| &it.step), before, now.as_millisecond().cast_unsigned());
    growth::follow(group, &mut status, now);
    Some(status)
}
