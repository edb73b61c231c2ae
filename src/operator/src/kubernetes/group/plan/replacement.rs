//! The replacement of pods outside of an update: by the operator, or by a command that a message advises. Pure.

use synod_api::names;
use synod_controller::internal::membership::{has_quorum, tolerated_failures};
use synod_types::PartitionId;

use super::guard::{Destruction, Partition, permit};
use super::sets;
use super::steps::Rollout;
use crate::kubernetes::group::Scope;
use crate::kubernetes::group::observe::pod_state::pod_state;
use crate::kubernetes::group::observe::reports::ObservedPartition;

/// The next replacement of a pod that is of no use as it is, among those that the guard permits.
pub(crate) fn next(set: Partition<'_>) -> Option<Rollout> {
    set.objects.replicas.iter().filter(|replica| !replica.is_pod_going()).find_map(|replica| {
        let (pod, ordinal) = (pod_state(set.scope, set.objects, replica), replica.ordinal);
        let cause = match (&replica.lost_node, replica.gives_up_volume) {
            (Some(lost), true) => format!("gets a new volume, because Kubernetes node {lost} was deleted"),
            (None, true) => "gets a volume of the new storage class".to_owned(),
            _ if set.hides_partition(&pod) => {
                "has the data of a node set, and must restart with its settings".to_owned()
            }
            _ => return None,
        };
        permit(Destruction::Pod(set, ordinal)).ok()?;
        Some(Rollout::Replace { ordinal, is_running: false, reason: format!("{} {cause}", pod.node) })
    })
}

/// The command that replaces a replica by a new member on a new volume. `None` unless the other members of its partitions have all data and
/// can continue without it.
pub(crate) fn command(
    scope: &Scope,
    partition: PartitionId,
    ordinal: u32,
    observed: &[ObservedPartition],
) -> Option<String> {
    let can_continue = |ObservedPartition { observation, .. }: &ObservedPartition| {
        let tolerated = tolerated_failures(observation)?;
        let is_running = observation.node(&scope.node(partition, ordinal))?.running().is_some();
        Some(has_quorum(observation) && (tolerated > 0 || !is_running))
    };
    sets::hosted(observed, partition).all(|it| can_continue(it) == Some(true)).then(|| {
        format!(
            "`kubectl -n {} delete --wait=false pvc/{} pod/{}`",
            scope.namespace,
            names::volume_claim(&scope.name, partition, ordinal),
            names::pod(&scope.name, partition, ordinal)
        )
    })
}
