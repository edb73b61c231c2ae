//! Writes the Kubernetes objects and executes the planned steps.

use std::fmt::Debug;

use futures::future::join_all;
use synod_controller::internal::membership::{Action, Step, carry_out, is_rejection};
use synod_types::PartitionId;

use super::build::DesiredObjects;
use super::destroy::Destroyer;
use crate::kubernetes::apply::{ApplyError, Writer, api_message};
use crate::kubernetes::cache::Cache;
use crate::kubernetes::group::plan::guard::Partition;
use crate::kubernetes::group::plan::steps::{Plan, Rollout};

/// Applies all objects that differ from the desired state, dependencies first.
///
/// # Errors
/// The first failure. The remaining objects are not written.
pub(crate) async fn apply(
    writer: &mut Writer<'_>,
    cache: &Cache,
    desired: DesiredObjects,
) -> Result<(), ApplyError> {
    let DesiredObjects { account, services, budgets, policies, sets } = desired;
    if let Some(account) = account {
        writer.apply(&cache.accounts, account).await?;
    }
    for service in services {
        writer.apply(&cache.services, service).await?;
    }
    for budget in budgets {
        writer.apply(&cache.budgets, budget).await?;
    }
    for policy in policies {
        writer.apply(&cache.policies, policy).await?;
    }
    for set in sets {
        writer.apply(&cache.sets, set).await?;
    }
    Ok(())
}

/// A partition with its observed state and its plan.
pub(crate) struct Task<'a> {
    pub(crate) partition: Partition<'a>,
    pub(crate) plan: &'a Plan,
}

impl Task<'_> {
    pub(crate) fn action(&self) -> Option<(&Action, &str)> {
        match (&self.plan.step, &self.plan.rollout) {
            // A member that rejects the limits must not block its own update.
            (
                Step::Act { action: Action::SetLimits { .. }, .. },
                Rollout::TransferLeadership { action, reason },
            ) => Some((action, reason)),
            (Step::Act { action, reason }, _) => Some((action, reason)),
            (_, Rollout::TransferLeadership { action, reason }) => Some((action, reason)),
            _ => None,
        }
    }

    /// Executes the plan. Returns whether a step was taken, so that the next one can follow soon.
    async fn act(&self, destroyer: Destroyer<'_>) -> Result<bool, Rejected> {
        let Partition { scope, objects, observed, .. } = self.partition;
        let (group, partition) = (scope.label(), objects.id);
        let (mut acted, mut rejected) = (false, None);
        if let Some((action, reason)) = self.action()
            && destroyer.permits(self.partition, action).await
        {
            acted = true;
            tracing::info!(group, %partition, reason, ?action, "executing membership action");
            if let Err(error) = carry_out(action, &group, partition, &observed.nodes).await {
                // The next reconciliation observes the result.
                tracing::info!(group, %partition, %error, "membership action failed, will retry");
                rejected = is_rejection(&error).then(|| (reason.to_owned(), error.to_string()));
            }
        }
        if let Rollout::Replace { ordinal, is_running, reason } = &self.plan.rollout {
            let pod = scope.node(partition, *ordinal);
            match destroyer.replace_pod(self.partition, *ordinal, *is_running).await {
                Ok(true) => {
                    acted = true;
                    tracing::info!(group, %partition, pod, reason, "replacing pod");
                }
                Ok(false) => {}
                Err(error) => {
                    tracing::info!(group, %partition, pod, %error, "cannot replace pod yet, will retry");
                    // The others are about a changed object, a budget that is used up, or a busy API server.
                    if matches!(&error, kube::Error::Api(status) if !matches!(status.code, 404 | 409 | 429 | 503 | 504))
                    {
                        rejected.get_or_insert_with(|| (format!("replacing {pod}"), api_message(&error)));
                    }
                }
            }
        }
        rejected.map_or(Ok(acted), |(step, error)| Err(Rejected { partition, step, error }))
    }
}

/// A replica or the API server rejected a step for a reason that does not end by itself.
#[derive(Debug, thiserror::Error)]
#[error("partition {partition}: {step} was rejected: {error}")]
pub(crate) struct Rejected {
    partition: PartitionId,
    /// What the step does, for users.
    step: String,
    error: String,
}

/// Executes the plans of all partitions concurrently, because partitions are independent. Returns whether a step
/// was taken.
///
/// # Errors
/// The first action that was rejected. The others were executed.
pub(crate) async fn act(destroyer: Destroyer<'_>, tasks: &[Task<'_>]) -> Result<bool, Rejected> {
    let outcomes = join_all(tasks.iter().map(|task| task.act(destroyer))).await;
    Ok(outcomes.into_iter().collect::<Result<Vec<_>, _>>()?.contains(&true))
}
