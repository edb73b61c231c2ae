//! When a message can advise to delete the volume of a replica. Pure.

use synod_api::names;
use synod_types::PartitionId;

use super::observe::ObservedPartition;
use super::{Scope, sets};
use synod_controller::internal::membership::{has_quorum, tolerated_failures};

/// The command that replaces a replica by a new member on a new volume. `None` unless the other members of its partitions have all data and
/// can continue without it.
pub(super) fn command(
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
