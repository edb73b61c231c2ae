//! Whether the current spec of a group is applied. Pure.
//!
//! A generation that was applied once stays applied. So `Ready` does not change while the operator repairs an object, or
//! updates the pods to its own version. Only a move ends that.

use kube::ResourceExt as _;
use synod_api::conditions;
use synod_api::v1alpha1::{PartitionGroup, UpdateType};
use synod_controller::membership::Step;

use crate::kubernetes::group::apply::volumes;
use crate::kubernetes::group::node_set::{NodeSet, replica_count};
use crate::kubernetes::group::observe::pod_state::pod_state;
use crate::kubernetes::group::partition::Partition;
use crate::kubernetes::group::plan::{hibernation, layout, storage_class};
use crate::kubernetes::group::state::GroupState;

/// Whether the status says that the current generation was applied. Earlier releases say so only with `Ready`.
pub(crate) fn was_applied(group: &PartitionGroup) -> bool {
    let Some((status, generation)) = group.status.as_ref().zip(group.metadata.generation) else {
        return false;
    };
    let mut ready =
        status.conditions.iter().filter(|it| it.type_ == conditions::READY && it.status == "True");
    let is_moving = status.sets.as_ref().is_some_and(|it| it.moving > 0 || it.grown_to > Some(it.desired));
    let is_applied = status.applied_generation == Some(generation)
        || ready.any(|it| it.observed_generation == Some(generation));
    is_applied && !is_moving
}

/// The next thing that must happen until the members and pods match the objects of the group.
pub(crate) fn pending(state: &GroupState<'_>) -> Option<String> {
    let GroupState { group, sets, partitions, .. } = state;
    let leaves_sets = group.spec.sets.is_none() && layout::of(group).is_some();
    let of_members = partitions.iter().find_map(of_partition);
    of_members
        .or_else(|| sets.iter().find_map(|set| of_set(state, set)))
        .or_else(|| leaves_sets.then(|| "the pods still run as those of node sets".to_owned()))
}

fn of_partition(Partition { id, observation, placement, step, .. }: &Partition) -> Option<String> {
    match step {
        Step::Act { reason, .. } => return Some(format!("partition {id}: {reason}")),
        Step::Stuck { problem, next } => return Some(format!("partition {id}: {problem}: {next}")),
        _ => {}
    }
    if let Some(placement) = placement
        && let Some(activity) = placement.activity(step)
    {
        return Some(format!("partition {id} moves to node set {}: {activity}", placement.target));
    }
    // The leader hears from a new pod at once, but a DNS cache can delay the other direction.
    let (node, _) = observation.running().find(|(node, replica)| node.desired && replica.leader.is_none())?;
    Some(format!("partition {id}: no leader has reached {} yet", node.name))
}

fn of_set(state @ GroupState { scope, group, .. }: &GroupState<'_>, set: &NodeSet) -> Option<String> {
    let is_rolling = group.spec.update_policy.update_type == UpdateType::Rolling;
    let Some(stateful_set) = set.stateful_set.as_deref() else {
        set.replicas.iter().find(|replica| replica.desired)?;
        return Some(format!("partition {} has no StatefulSet yet", set.id));
    };
    if hibernation::holds(state, set) {
        return Some(format!("the pods of StatefulSet {} have not resumed yet", stateful_set.name_any()));
    }
    if stateful_set.status.as_ref().and_then(|status| status.observed_generation)
        != stateful_set.metadata.generation
    {
        return Some(format!(
            "Kubernetes has not observed the change of StatefulSet {} yet",
            stateful_set.name_any()
        ));
    }
    let desired = set.replicas.iter().filter(|replica| replica.desired);
    if let Some(replica) =
        desired.clone().find(|it| storage_class::is_automatic(&group.spec) && storage_class::differs(set, it))
    {
        return Some(format!(
            "{} does not have a volume of the new storage class yet",
            scope.node(set.id, replica.ordinal)
        ));
    }
    let mut claims = desired.clone().filter_map(|replica| replica.claim.as_deref());
    if let Some(claim) = claims.find(|claim| volumes::is_growing(claim, &group.spec.storage.size)) {
        return Some(format!("Kubernetes has not expanded the volume of {} yet", claim.name_any()));
    }
    if set.spares.is_some() || replica_count(stateful_set) as usize > desired.clone().count() {
        return Some(format!("StatefulSet {} has more pods than the spec needs", stateful_set.name_any()));
    }
    let mut pods = desired.map(|replica| pod_state(scope, set, replica));
    let pod = pods.find(|pod| !pod.exists || (is_rolling && pod.is_outdated))?;
    Some(format!("{} does not run with the current spec yet", pod.node))
}
