//! Whether the current spec of a group is applied. Pure.
//!
//! A generation that was applied once stays applied. So `Ready` does not change while the operator repairs an object, or
//! updates the pods to its own version. Only a move ends that.

use kube::ResourceExt as _;
use synod_api::v1alpha1::PartitionGroup;
use synod_api::{UpdateType, conditions};
use synod_controller::internal::membership::Step;

use crate::kubernetes::group::Scope;
use crate::kubernetes::group::apply::act::Task;
use crate::kubernetes::group::apply::volumes;
use crate::kubernetes::group::observe::lookup::replica_count;
use crate::kubernetes::group::observe::pod_state::pod_state;
use crate::kubernetes::group::plan::{sets, storage_class};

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
pub(crate) fn pending(scope: &Scope, group: &PartitionGroup, tasks: &[Task<'_>]) -> Option<String> {
    let is_rolling = group.spec.update_policy.update_type == UpdateType::Rolling;
    let of_sets = tasks.iter().find_map(|Task { partition, plan }| {
        let objects = partition.objects;
        if let Step::Act { reason, .. } = &plan.step {
            return Some(format!("partition {}: {reason}", objects.id));
        }
        if let Step::Stuck { problem, next } = &plan.step {
            return Some(format!("partition {}: {problem}: {next}", objects.id));
        }
        if let Some(placement) = &partition.observed.placement
            && let Some(activity) = placement.activity(&plan.step)
        {
            return Some(format!(
                "partition {} moves to node set {}: {activity}",
                objects.id, placement.target
            ));
        }
        // The leader hears from a new pod at once, but a DNS cache can delay the other direction.
        let mut running = partition.observed.observation.running();
        if let Some((node, _)) = running.find(|(node, replica)| node.desired && replica.leader.is_none()) {
            return Some(format!("partition {}: no leader has reached {} yet", objects.id, node.name));
        }
        let Some(set) = objects.set.as_deref() else {
            objects.replicas.iter().find(|replica| replica.desired)?;
            return Some(format!("partition {} has no StatefulSet yet", objects.id));
        };
        if set.status.as_ref().and_then(|status| status.observed_generation) != set.metadata.generation {
            return Some(format!(
                "Kubernetes has not observed the change of StatefulSet {} yet",
                set.name_any()
            ));
        }
        let desired = objects.replicas.iter().filter(|replica| replica.desired);
        if let Some(replica) = desired
            .clone()
            .find(|it| storage_class::is_automatic(&group.spec) && storage_class::differs(objects, it))
        {
            return Some(format!(
                "{} does not have a volume of the new storage class yet",
                scope.node(objects.id, replica.ordinal)
            ));
        }
        let mut claims = desired.clone().filter_map(|replica| replica.claim.as_deref());
        if let Some(claim) = claims.find(|claim| volumes::is_growing(claim, &group.spec.storage.size)) {
            return Some(format!("Kubernetes has not expanded the volume of {} yet", claim.name_any()));
        }
        if objects.spares.is_some() || replica_count(set) as usize > desired.clone().count() {
            return Some(format!("StatefulSet {} has more pods than the spec needs", set.name_any()));
        }
        let mut pods = desired.map(|replica| pod_state(scope, objects, replica));
        let pod = pods.find(|pod| !pod.exists || (is_rolling && pod.is_outdated))?;
        Some(format!("{} does not run with the current spec yet", pod.node))
    });
    let leaves_sets = group.spec.sets.is_none() && sets::of(group).is_some();
    of_sets.or_else(|| leaves_sets.then(|| "the pods still run as those of node sets".to_owned()))
}
