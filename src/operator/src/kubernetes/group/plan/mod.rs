//! The stage `plan`: decides the next step of each partition, and then of each node set.

pub(crate) mod canary;
pub(crate) mod drains;
pub(crate) mod from_backup;
pub(crate) mod growth;
pub(crate) mod guard;
pub(crate) mod hibernation;
pub(crate) mod layout;
pub(crate) mod limits;
pub(crate) mod members;
pub(crate) mod replacement;
pub(crate) mod retries;
pub(crate) mod rollout;
pub(crate) mod separation;
pub(crate) mod spares;
pub(crate) mod storage_class;

use std::collections::BTreeMap;

use k8s_openapi::jiff::Timestamp;
use synod_controller::membership::{Action, Step, can_decommission, with_limits};
use synod_types::{FeatureLevel, MemberId};

use self::members::PlanInputs;
use super::Context;
use super::node_set::{NodeSet, ReplicaObjects};
use super::observe::kept_volumes;
use super::observe::pod_state::pod_state;
use super::obstacle::ObstacleKind;
use super::partition::Partition;
use super::state::GroupState;

impl GroupState<'_> {
    /// Plans the next steps. Only a restore calls the pods here: the same request starts it and returns its progress.
    pub(crate) async fn plan(&mut self, context: &Context) {
        let now = Timestamp::now();
        self.propose(now);
        from_backup::advance(self, context).await;
        self.canary = canary::order_updates(self, context, now);
        self.restrict();
        hibernation::decide(self);
    }

    /// Plans the steps that the order of updates and the guard then restrict. Pure.
    pub(crate) fn propose(&mut self, now: Timestamp) {
        if self.is_hibernated {
            return;
        }
        self.plan_members();
        self.update_sets(Self::pods_needed, |set, pods| set.pods = pods);
        self.update_sets(rollout::next, |set, rollout| set.rollout = rollout);
        self.gives_up_spares = spares::are_given_up(self, now);
    }

    /// Removes the steps that the guard refuses, and adds the replacements that it permits. Pure.
    pub(crate) fn restrict(&mut self) {
        self.failing = guard::failing_node(&self.scope, &self.sets, &self.partitions);
        self.update_partitions(|state, partition| state.guard().restrict_step(partition));
        let next = |state: &Self, set: &NodeSet| {
            replacement::next(state, set).unwrap_or_else(|| state.guard().restrict_rollout(set))
        };
        self.update_sets(next, |set, rollout| set.rollout = rollout);
    }

    /// Decides about each set with the whole group in view, and then stores the decisions.
    fn update_sets<T>(&mut self, decide: impl Fn(&Self, &NodeSet) -> T, store: impl Fn(&mut NodeSet, T)) {
        let mut decided: BTreeMap<_, _> = self.sets.iter().map(|set| (set.id, decide(self, set))).collect();
        for set in &mut self.sets {
            if let Some(decision) = decided.remove(&set.id) {
                store(set, decision);
            }
        }
    }

    /// As [`Self::update_sets`], for the steps of the partitions.
    fn update_partitions(&mut self, decide: impl Fn(&Self, &Partition) -> Step) {
        let mut decided: BTreeMap<_, _> =
            self.partitions.iter().map(|it| (it.id, decide(self, it))).collect();
        for partition in &mut self.partitions {
            partition.step = decided.remove(&partition.id).unwrap_or(Step::Nothing);
        }
    }

    /// Plans the step of each partition. Pure.
    pub(crate) fn plan_members(&mut self) {
        let Self { scope, group, sets, partitions, .. } = &*self;
        let spec = &self.group.spec;
        let known = self.group.status.as_ref().map_or(&[][..], |status| &status.partitions);
        let has_other_data = self.obstacles.has(ObstacleKind::OtherData);
        let unknown_volume = kept_volumes::unknown_volume(scope, sets);
        let is_updating =
            sets.iter().any(|set| set.replicas.iter().any(|it| pod_state(scope, set, it).is_outdated));
        let level_max = if self.is_read_only() {
            // A raise that is never executed would keep the group from being ready.
            Some(FeatureLevel::FIRST)
        } else if is_updating {
            // A rollback stays possible until all partitions have the new pods. Below this level, the new pods would serve no reads.
            Some(FeatureLevel::OLDEST_SERVED)
        } else {
            spec.feature_level_max()
        };
        let expects_data = scope.data_of != scope.uid && !kept_volumes::backup_stands_in(spec, partitions);
        let has_spares = spares::count(group, sets).is_some();
        self.update_partitions(|Self { sets, .. }, partition| {
            let Partition { id, observation, placement, .. } = partition;
            let recovery = spec.recovery.iter().find(|recovery| recovery.partition == id.get());
            let inputs = PlanInputs {
                bootstrapped: expects_data
                    || known.iter().any(|it| it.id == id.get() && it.bootstrapped_at.is_some()),
                survivor: recovery.and_then(|recovery| recovery.survivor.parse().ok()).map(MemberId),
                level_max,
                is_move: has_spares || partition.changes_sets(),
            };
            let step = members::next_step(sets, partition, inputs);
            if has_other_data && observation.running().next().is_none() {
                return Step::Wait("the volumes have other data".to_owned());
            }
            if let Some(node) = unknown_volume.as_ref().filter(|_| matches!(step, Step::Bootstrap { .. })) {
                return Step::Wait(format!("waiting for {node} to report what its volume has"));
            }
            let step = match placement {
                Some(placement) => placement.adapt(step, observation),
                None => step,
            };
            with_limits(step, observation, &limits::target(spec, sets, partition))
        });
    }

    /// The number of pods that a set keeps. A StatefulSet removes the highest ordinals first, so a needed pod also keeps all pods
    /// below it.
    fn pods_needed(&self, set: &NodeSet) -> u32 {
        let Self { scope, group, partitions, .. } = self;
        // Until each partition has had a leader, any kept volume can have its data.
        let is_searched = scope.data_of != scope.uid && layout::is_starting(group);
        let is_needed = |replica: &&ReplicaObjects| {
            let node = scope.node(set.id, replica.ordinal);
            let mut concerned = partitions.iter().filter(|it| self.is_shared() || it.is_on(set.id));
            replica.desired || is_searched && !replica.is_empty() || concerned.any(|it| needs_node(it, &node))
        };
        set.replicas.iter().rfind(is_needed).map_or(0, |replica| replica.ordinal + 1)
    }
}

/// Whether a partition might have a member on a node. On a shared set, the node also stays until its data is discarded.
fn needs_node(Partition { configuration, observation, placement, step, .. }: &Partition, node: &str) -> bool {
    let is_discarded = matches!(step, Step::Act { action: Action::Discard { node: it, .. }, .. } if it == node)
        || *step != Step::Nothing && observation.node(node).is_some_and(|it| it.running().is_some());
    placement.is_some() && is_discarded
        || !configuration.as_ref().is_ok_and(|it| can_decommission(observation, it.as_ref(), node))
}

#[cfg(test)]
mod tests;
