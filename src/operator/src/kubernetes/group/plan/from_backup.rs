//! A new group that starts with the data of a backup, or finds that of its predecessor.

use futures::future::join_all;
use synod_api::conditions::reasons;
use synod_api::v1alpha1::{PartitionGroup, PartitionGroupSpec};
use synod_controller::backup::variables::RESTORE;
use synod_controller::backup::{Refusal, Restore, Restoring};
use synod_controller::decide::bootstrap::needs_decision;
use synod_controller::membership::Step;
use synod_controller::sets::{Advice, Layout, Resource};
use synod_types::StatePressure;

use super::rollout::Rollout;
use crate::kubernetes::group::node_set::NodeSet;
use crate::kubernetes::group::observe::pod_state::pod_state;
use crate::kubernetes::group::partition::Partition;
use crate::kubernetes::group::state::GroupState;
use crate::kubernetes::group::{Context, Scope};

/// The stored decision.
pub(crate) fn decided(partitions: &[Partition]) -> Option<&Restore> {
    partitions.iter().find_map(|it| it.stored_configuration()?.restore.as_ref())
}

/// Whether a partition has its bootstrap configuration.
pub(crate) fn has_begun(partitions: &[Partition]) -> bool {
    partitions.iter().any(|it| matches!(it.configuration, Ok(Some(_))))
}

/// Whether the pods were created for a restore, and no partition has started. An invalid spec does not change the
/// StatefulSets, so this stays true.
pub(crate) fn was_requested(group: &PartitionGroup, sets: &[NodeSet], partitions: &[Partition]) -> bool {
    let mut known = group.status.iter().flat_map(|status| &status.partitions);
    let pods = sets.iter().filter_map(|it| it.stateful_set.as_ref()?.spec.template.spec.as_ref());
    let mut variables = pods.flat_map(|pod| &pod.containers).flat_map(|it| it.env.iter().flatten());
    known.all(|partition| partition.bootstrapped_at.is_none())
        && partitions.iter().all(|it| it.configuration == Ok(None))
        && variables.any(|variable| variable.name.starts_with(RESTORE))
}

/// The reason of the condition `Ready` while partitions have not started, if the group is restored or waits for a backup.
pub(crate) fn reason(spec: &PartitionGroupSpec, partitions: &[Partition]) -> Option<&'static str> {
    let is_restored = spec.bootstrap.is_some() || decided(partitions).is_some();
    partitions.iter().find_map(|it| it.step.restore_obstacle()).or(is_restored.then_some(reasons::RESTORING))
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

    pub(crate) fn of<'b>(&'b self, partition: &'b Partition) -> Restoring<'b> {
        let revision = format!("{} {}", self.scope.uid, self.group.metadata.generation.unwrap_or(0));
        self.context.restores.of(&self.label, &revision, partition.id, &partition.nodes)
    }

    async fn advance(&self, partition: &mut Partition) {
        let restoring = self.of(partition);
        let step = match &partition.step {
            Step::Bootstrap { .. } => Some(restoring.undecided()),
            step => restoring.advance(step).await,
        };
        if let Some(step) = step {
            partition.step = step;
        }
    }
}

/// Continues the restore, and replaces the steps of its partitions by their progress.
pub(crate) async fn advance(state: &mut GroupState<'_>, context: &Context) {
    let decided = decided(&state.partitions);
    let is_restoring =
        decided.is_some() || needs_decision(&state.group.spec, decided, has_begun(&state.partitions));
    if state.is_read_only() || state.is_hibernated || !is_restoring {
        return;
    }
    let GroupState { scope, group, sets, partitions, .. } = state;
    let restore = FromBackup::new(context, scope, group);
    join_all(Vec::from_iter(partitions.iter_mut().map(|partition| restore.advance(partition)))).await;
    if partitions.iter().any(|partition| partition.step.is_failed_restore()) {
        let waiting = sets.iter_mut().filter(|set| matches!(set.rollout, Rollout::Wait(_)));
        waiting.for_each(|set| update_empty_pod(scope, set, partitions));
    }
}

/// The new spec might have the right store, Secret or memory. A pod without data serves nothing.
fn update_empty_pod(scope: &Scope, set: &mut NodeSet, partitions: &[Partition]) {
    let has_data = |node: &str| {
        partitions.iter().any(|it| it.observation.node(node).is_some_and(|node| node.running().is_some()))
    };
    let mut pods = set.replicas.iter().map(|it| pod_state(scope, set, it));
    if let Some(pod) = pods.find(|pod| pod.is_outdated && !has_data(&pod.node)) {
        let reason = format!("{} cannot restore and differs from the spec", pod.node);
        set.rollout = Rollout::Replace { ordinal: pod.ordinal, is_running: false, reason };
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
