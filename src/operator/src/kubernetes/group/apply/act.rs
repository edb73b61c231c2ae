//! Executes the planned steps.

use std::fmt::Debug;

use futures::future::join_all;
use synod_controller::membership::{Action, Step, carry_out, is_rejection};
use synod_types::PartitionId;

use super::destroy::Destroyer;
use crate::kubernetes::apply::api_message;
use crate::kubernetes::group::node_set::{NodeSet, SetId};
use crate::kubernetes::group::partition::Partition;
use crate::kubernetes::group::plan::rollout::Rollout;
use crate::kubernetes::group::state::GroupState;

/// A replica or the API server rejected a step for a reason that does not end by itself.
#[derive(Debug, thiserror::Error)]
#[error("partition {partition}: {step} was rejected: {error}")]
pub(crate) struct Rejected {
    partition: PartitionId,
    /// What the step does, for users.
    step: String,
    error: String,
}

/// Executes the steps of all partitions concurrently, because they are independent, and then those of all sets. Returns whether a
/// step was taken.
///
/// # Errors
/// The first step that was rejected. The others were executed.
pub(crate) async fn act(state: &GroupState<'_>, destroyer: Destroyer<'_>) -> Result<bool, Rejected> {
    let mut outcomes = join_all(state.partitions.iter().map(|it| change_members(state, destroyer, it))).await;
    outcomes.extend(join_all(state.sets.iter().map(|set| replace_pod(state, destroyer, set))).await);
    Ok(outcomes.into_iter().collect::<Result<Vec<_>, _>>()?.contains(&true))
}

/// The membership action of a partition, and its reason. The update of its set can need a transfer of leadership.
pub(crate) fn action<'a>(
    state: &'a GroupState<'_>,
    partition: &'a Partition,
) -> Option<(&'a Action, &'a str)> {
    // Only a set that hosts nothing but its own partition plans a transfer.
    let rollout = SetId::home_of(partition.id).find(&state.sets).map(|set| &set.rollout);
    match (&partition.step, rollout) {
        // A member that rejects the limits must not block its own update.
        (
            Step::Act { action: Action::SetLimits { .. }, .. },
            Some(Rollout::TransferLeadership { action, reason }),
        ) => Some((action, reason)),
        (Step::Act { action, reason }, _) => Some((action, reason)),
        (_, Some(Rollout::TransferLeadership { action, reason })) => Some((action, reason)),
        _ => None,
    }
}

async fn change_members(
    state: &GroupState<'_>,
    destroyer: Destroyer<'_>,
    partition: &Partition,
) -> Result<bool, Rejected> {
    let Some((action, reason)) = action(state, partition) else { return Ok(false) };
    if !destroyer.permits(state, partition, action).await {
        return Ok(false);
    }
    let group = state.scope.label();
    tracing::info!(group, partition = %partition.id, reason, ?action, "executing membership action");
    let Err(error) = carry_out(action, &group, partition.id, &partition.nodes).await else { return Ok(true) };
    // The next reconciliation observes the result.
    tracing::info!(group, partition = %partition.id, %error, "membership action failed, will retry");
    if is_rejection(&error) {
        return Err(Rejected { partition: partition.id, step: reason.to_owned(), error: error.to_string() });
    }
    Ok(true)
}

async fn replace_pod(
    state: &GroupState<'_>,
    destroyer: Destroyer<'_>,
    set: &NodeSet,
) -> Result<bool, Rejected> {
    let Rollout::Replace { ordinal, is_running, reason } = &set.rollout else { return Ok(false) };
    let group = state.scope.label();
    let pod = state.scope.node(set.id, *ordinal);
    let partition = set.id.namesake();
    match destroyer.replace_pod(state, set, *ordinal, *is_running).await {
        Ok(false) => Ok(false),
        Ok(true) => {
            tracing::info!(group, %partition, pod, reason, "replacing pod");
            Ok(true)
        }
        Err(error) => {
            tracing::info!(group, %partition, pod, %error, "cannot replace pod yet, will retry");
            // The others are about a changed object, a budget that is used up, or a busy API server.
            if matches!(&error, kube::Error::Api(status) if !matches!(status.code, 404 | 409 | 429 | 503 | 504))
            {
                return Err(Rejected {
                    partition,
                    step: format!("replacing {pod}"),
                    error: api_message(&error),
                });
            }
            Ok(false)
        }
    }
}
