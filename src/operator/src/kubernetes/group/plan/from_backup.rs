//! `spec.bootstrap.fromBackup` and `spec.backup.restoreIfExists`: a new group that starts with the data of a backup.

use futures::future::join_all;
use synod_api::conditions::reasons;
use synod_api::v1alpha1::{PartitionGroup, PartitionGroupSpec};
use synod_controller::internal::backup::variables::RESTORE;
use synod_controller::internal::backup::{Refusal, Restore, Restoring};
use synod_controller::internal::decide::bootstrap::needs_decision;
use synod_controller::internal::membership::Step;
use synod_controller::internal::sets::{Advice, Layout, Resource};
use synod_types::{PartitionId, StatePressure};

use super::steps::{Plan, Rollout};
use crate::kubernetes::group::observe::lookup::PartitionObjects;
use crate::kubernetes::group::observe::pod_state::pod_state;
use crate::kubernetes::group::observe::reports::ObservedPartition;
use crate::kubernetes::group::{Context, Scope};

/// The stored decision.
pub(crate) fn decided(objects: &[PartitionObjects]) -> Option<&Restore> {
    objects.iter().find_map(|it| it.bootstrap_configuration.as_ref().ok()?.as_ref()?.restore.as_ref())
}

/// Whether a partition has its bootstrap configuration.
pub(crate) fn has_begun(objects: &[PartitionObjects]) -> bool {
    objects.iter().any(|it| matches!(it.bootstrap_configuration, Ok(Some(_))))
}

/// Whether the pods were created for a restore, and no partition has started. An invalid spec does not change the
/// StatefulSets, so this stays true.
pub(crate) fn was_requested(group: &PartitionGroup, objects: &[PartitionObjects]) -> bool {
    let mut known = group.status.iter().flat_map(|status| &status.partitions);
    let pods = objects.iter().filter_map(|it| it.set.as_ref()?.spec.template.spec.as_ref());
    let mut variables = pods.flat_map(|pod| &pod.containers).flat_map(|it| it.env.iter().flatten());
    known.all(|partition| partition.bootstrapped_at.is_none())
        && objects.iter().all(|it| it.bootstrap_configuration == Ok(None))
        && variables.any(|variable| variable.name.starts_with(RESTORE))
}

/// The reason of the condition `Ready` while partitions have not started, if the group is restored.
pub(crate) fn reason(
    spec: &PartitionGroupSpec,
    objects: &[PartitionObjects],
    plans: &[Plan],
) -> Option<&'static str> {
    let has_failed = plans.iter().any(|plan| plan.step.is_failed_restore());
    let reason = if has_failed { reasons::RESTORE_FAILED } else { reasons::RESTORING };
    (has_failed || spec.bootstrap.is_some() || decided(objects).is_some()).then_some(reason)
}

/// The restore of a group, in one reconciliation.
pub(crate) struct FromBackup<'a> {
    context: &'a Context,
    scope: &'a Scope,
    group: &'a PartitionGroup,
    label: String,
}

impl<'a> FromBackup<'a> {
    pub(crate) fn new(context: &'a Context, scope: &'a Scope, group: &'a PartitionGroup) -> Self {
        Self { context, scope, group, label: scope.label() }
    }

    pub(crate) fn of<'b>(&'b self, partition: PartitionId, observed: &'b ObservedPartition) -> Restoring<'b> {
        let revision = format!("{} {}", self.scope.uid, self.group.metadata.generation.unwrap_or(0));
        self.context.restores.of(&self.label, &revision, partition, &observed.nodes)
    }

    /// Continues the restore, and replaces the plans of its partitions by their progress.
    pub(crate) async fn advance(
        &self,
        objects: &[PartitionObjects],
        observed: &[ObservedPartition],
        plans: &mut [Plan],
        is_read_only: bool,
    ) {
        let (spec, decided) = (&self.group.spec, decided(objects));
        if is_read_only || decided.is_none() && !needs_decision(spec, decided, has_begun(objects)) {
            return;
        }
        let partitions = objects.iter().zip(observed).zip(plans.iter_mut());
        let steps =
            partitions.map(|((objects, observed), plan)| self.advance_partition(objects, observed, plan));
        join_all(steps.collect::<Vec<_>>()).await;
        if plans.iter().any(|plan| plan.step.is_failed_restore()) {
            let waiting =
                objects.iter().zip(plans).filter(|(_, plan)| matches!(plan.rollout, Rollout::Wait(_)));
            waiting.for_each(|(set, plan)| self.update_empty_pod(set, observed, plan));
        }
    }

    async fn advance_partition(
        &self,
        objects: &PartitionObjects,
        observed: &ObservedPartition,
        plan: &mut Plan,
    ) {
        let restoring = self.of(objects.id, observed);
        let step = match &plan.step {
            Step::Bootstrap { .. } => Some(restoring.undecided()),
            step => restoring.advance(step).await,
        };
        if let Some(step) = step {
            plan.step = step;
        }
    }

    /// The new spec might have the right store, Secret or memory. A pod without data serves nothing.
    fn update_empty_pod(&self, set: &PartitionObjects, observed: &[ObservedPartition], plan: &mut Plan) {
        let has_data = |node: &str| {
            observed.iter().any(|it| it.observation.node(node).is_some_and(|node| node.running().is_some()))
        };
        let mut pods = set.replicas.iter().map(|it| pod_state(self.scope, set, it));
        if let Some(pod) = pods.find(|pod| pod.is_outdated && !has_data(&pod.node)) {
            let reason = format!("{} cannot restore and differs from the spec", pod.node);
            plan.rollout = Rollout::Replace { ordinal: pod.ordinal, is_running: false, reason };
        }
    }
}

/// Reports that the backup needs more sets. It is no error if the group can add them.
pub(crate) fn ask_for_sets(
    layout: &mut Layout,
    spec: &PartitionGroupSpec,
    Refusal { message, sets }: Refusal,
) {
    if sets > Some(layout.desired) {
        layout.refusal = (sets > spec.max_sets).then(|| message.clone());
        layout.advice =
            Some(Advice { resource: Resource::Memory, pressure: StatePressure::Full, sets, message });
    }
}
