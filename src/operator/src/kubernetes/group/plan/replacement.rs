//! The replacement of pods outside of an update: by the operator, or by a command that a message advises. Pure.

use synod_controller::membership::{has_quorum, tolerated_failures};

use super::guard::{Destruction, permit};
use super::rollout::Rollout;
use crate::kubernetes::group::Scope;
use crate::kubernetes::group::node_set::{NodeSet, SetId};
use crate::kubernetes::group::observe::pod_state::pod_state;
use crate::kubernetes::group::partition::{Partition, hosted};
use crate::kubernetes::group::state::GroupState;

/// The next replacement of a pod that is of no use as it is, among those that the guard permits.
pub(crate) fn next(state: &GroupState<'_>, set: &NodeSet) -> Option<Rollout> {
    set.replicas.iter().filter(|replica| !replica.is_pod_going()).find_map(|replica| {
        let pod = pod_state(&state.scope, set, replica);
        let ordinal = replica.ordinal;
        let cause = match (&replica.lost_node, replica.gives_up_volume) {
            (Some(lost), true) => format!("gets a new volume, because the old one is on {lost}"),
            (None, true) => "gets a volume of the new storage class".to_owned(),
            _ if state.guard().hides_partition(set, &pod) => {
                "has the data of a node set, and must restart with its settings".to_owned()
            }
            _ => return None,
        };
        permit(Destruction::Pod(state.guard(), set, ordinal)).ok()?;
        Some(Rollout::Replace { ordinal, is_running: false, reason: format!("{} {cause}", pod.node) })
    })
}

/// The command that replaces a replica by a new member on a new volume. `None` unless the other members of its partitions have all data and
/// can continue without it.
pub(crate) fn command(scope: &Scope, set: SetId, ordinal: u32, partitions: &[Partition]) -> Option<String> {
    let can_continue = |Partition { observation, .. }: &Partition| {
        let tolerated = tolerated_failures(observation)?;
        let is_running = observation.node(&scope.node(set, ordinal))?.running().is_some();
        Some(has_quorum(observation) && (tolerated > 0 || !is_running))
    };
    hosted(partitions, set).all(|it| can_continue(it) == Some(true)).then(|| {
        format!(
            "`kubectl -n {} delete --wait=false pvc/{} pod/{}`",
            scope.namespace,
            scope.claim(set, ordinal),
            scope.pod(set, ordinal)
        )
    })
}
