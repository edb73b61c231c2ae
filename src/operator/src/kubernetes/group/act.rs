//! Stage 6: writes the Kubernetes objects and executes the planned steps.

use futures::future::join_all;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::policy::v1::Eviction;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{self as meta, DeleteOptions, ObjectMeta};
use kube::api::{DeleteParams, PostParams, Preconditions};
use kube::{Api, Client, ResourceExt as _};
use serde_json::Value;
use synod_types::PartitionId;

use super::super::apply::{ApplyError, Writer};
use super::super::cache::Cache;
use super::Scope;
use super::build::DesiredObjects;
use super::lookup::{PartitionObjects, has_same_spec};
use super::observe::ObservedPartition;
use super::plan::{Plan, Rollout};
use synod_controller::membership::{Action, Step, carry_out_with, is_rejection};

/// Applies all objects that differ from the desired state, dependencies first. Returns whether any differed.
///
/// # Errors
/// The first failure. The remaining objects are not written.
pub(super) async fn apply(
    writer: &Writer,
    cache: &Cache,
    desired: DesiredObjects,
) -> Result<bool, ApplyError> {
    let DesiredObjects { account, services, budgets, policies, sets } = desired;
    let mut differed = false;
    if let Some(account) = account {
        differed |= writer.apply(&cache.accounts, account).await?;
    }
    for service in services {
        differed |= writer.apply(&cache.services, service).await?;
    }
    for budget in budgets {
        differed |= writer.apply(&cache.budgets, budget).await?;
    }
    for policy in policies {
        differed |= writer.apply(&cache.policies, policy).await?;
    }
    for set in sets {
        differed |= writer.apply(&cache.sets, set).await?;
    }
    Ok(differed)
}

/// A partition with its observed state and its plan.
pub(super) struct Task<'a> {
    pub(super) objects: &'a PartitionObjects,
    pub(super) observed: &'a ObservedPartition,
    pub(super) plan: &'a Plan,
}

impl Task<'_> {
    fn action(&self) -> Option<(&Action, &str)> {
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

    /// Whether the StatefulSet is known to have the spec that the plan is based on. The operator might just have reverted an edit
    /// of its template: then the pods are not outdated.
    async fn is_set_unchanged(&self, client: &Client, scope: &Scope) -> bool {
        let Some(observed) = self.objects.set.as_deref() else { return false };
        let api: Api<StatefulSet> = Api::namespaced(client.clone(), &scope.namespace);
        let current = api.get(&observed.name_any()).await;
        current.is_ok_and(|current| has_same_spec(&current, observed))
    }

    /// Executes the plan. Returns whether a step was taken, so that the next one can follow soon.
    async fn act(&self, client: &Client, scope: &Scope) -> Result<bool, Rejected> {
        let (mut acted, mut rejected) = (false, None);
        if let Some((action, reason)) = self.action() {
            acted = true;
            let (group, partition) = (scope.label(), self.objects.id);
            tracing::info!(group, %partition, reason, ?action, "executing membership action");
            let done =
                carry_out_with(action, self.plan.message_bytes, &group, partition, &self.observed.nodes);
            if let Err(error) = done.await {
                // The next reconciliation observes the result.
                tracing::info!(group, %partition, %error, "membership action failed, will retry");
                rejected =
                    is_rejection(&error).then(|| Rejected { partition, reason: reason.to_owned(), error });
            }
        }
        if let Rollout::Replace { ordinal, is_running, reason } = &self.plan.rollout
            && let Some(pod) = self.objects.replicas.iter().find(|replica| replica.ordinal == *ordinal)
            && let Some(pod) = pod.pod.as_deref()
            && self.is_set_unchanged(client, scope).await
        {
            let (group, partition) = (scope.label(), self.objects.id);
            match replace(client, scope, pod, *is_running).await {
                Ok(()) => {
                    acted = true;
                    tracing::info!(group, %partition, pod = pod.name_any(), reason, "replacing pod");
                }
                Err(error) => {
                    tracing::info!(group, %partition, pod = pod.name_any(), %error, "cannot replace pod yet, will retry");
                }
            }
        }
        rejected.map_or(Ok(acted), Err)
    }
}

/// A replica rejected an action for a reason that does not end by itself.
#[derive(Debug, thiserror::Error)]
#[error("partition {partition}: {reason} was rejected: {error}")]
pub(in super::super) struct Rejected {
    partition: PartitionId,
    /// What the action does, for users.
    reason: String,
    error: synod_types::Error,
}

/// Removes a pod if it has not changed since it was observed. Its StatefulSet creates a new one.
///
/// A running pod is evicted: the API server counts this eviction and those of other users together, and rejects it if
/// the PodDisruptionBudget allows no more. A pod that is not running is deleted, because its replacement interrupts
/// nothing, and the budget would keep a partition without ready pods as it is.
async fn replace(client: &Client, scope: &Scope, pod: &Pod, is_running: bool) -> Result<(), kube::Error> {
    let api: Api<Pod> = Api::namespaced(client.clone(), &scope.namespace);
    let (name, uid, resource_version) = (pod.name_any(), pod.uid(), pod.resource_version());
    if !is_running {
        let preconditions = Some(Preconditions { uid, resource_version });
        let parameters = DeleteParams { preconditions, ..DeleteParams::default() };
        return api.delete(&name, &parameters).await.map(drop);
    }
    // `Api::evict` sends preconditions under a name that the API server ignores.
    let eviction = Eviction {
        metadata: ObjectMeta { name: Some(name.clone()), ..ObjectMeta::default() },
        delete_options: Some(DeleteOptions {
            preconditions: Some(meta::Preconditions { uid, resource_version }),
            ..DeleteOptions::default()
        }),
    };
    let created = api.create_subresource("eviction", &name, &PostParams::default(), &eviction).await;
    created.map(|_: Value| ())
}

/// Executes the plans of all partitions concurrently, because partitions are independent. Returns whether a step
/// was taken.
///
/// # Errors
/// The first action that was rejected. The others were executed.
pub(super) async fn act(client: &Client, scope: &Scope, tasks: &[Task<'_>]) -> Result<bool, Rejected> {
    let outcomes = join_all(tasks.iter().map(|task| task.act(client, scope))).await;
    Ok(outcomes.into_iter().collect::<Result<Vec<_>, _>>()?.contains(&true))
}
