//! Plans the next step of each partition.

pub(crate) mod canary;
pub(crate) mod drains;
pub(crate) mod from_backup;
pub(crate) mod growth;
pub(crate) mod guard;
pub(crate) mod limits;
pub(crate) mod replacement;
pub(crate) mod sets;
pub(crate) mod spares;
pub(crate) mod steps;
pub(crate) mod storage_class;

use synod_api::v1alpha1::{CanaryStatus, PartitionGroup};
use synod_controller::internal::membership::{Step, with_limits};
use synod_controller::internal::sets::Placement;
use synod_types::{FeatureLevel, MemberId};

use self::from_backup::FromBackup;
use self::guard::Partition;
use self::steps::{Plan, PlanInputs, plan, plan_sets};
use super::apply::act::Task;
use super::observe::lookup::PartitionObjects;
use super::observe::reports::ObservedPartition;
use super::observe::{kept_volumes, pod_state, unused_data};
use super::stages::{Observed, Planned};
use super::{Context, Scope};

impl Observed<'_> {
    /// Plans the next steps. Only a restore calls the pods here: the same request starts it and returns its progress.
    pub(crate) async fn plan(&self, context: &Context) -> Planned {
        let Self { scope, group, objects, partitions, .. } = self;
        let mut plans = plan_all(scope, group, objects, partitions);
        FromBackup::new(context, scope, group)
            .advance(objects, partitions, &mut plans, self.is_read_only())
            .await;
        let canary = canary::order_updates(context, scope, group, (objects, partitions), &mut plans);
        self.guard(plans, canary)
    }

    /// Removes the steps that the guard refuses, and adds the replacements that it permits. Pure.
    pub(crate) fn guard(&self, mut plans: Vec<Plan>, canary: Option<CanaryStatus>) -> Planned {
        let failing = guard::failing_node(&self.scope, &self.objects, &self.partitions);
        for (partition, plan) in self.each_partition(failing.as_deref()).zip(&mut plans) {
            guard::restrict(partition, plan);
            if let Some(replacement) = replacement::next(partition) {
                plan.rollout = replacement;
            }
        }
        Planned { plans, canary, failing }
    }

    /// Each partition with its plan.
    pub(crate) fn tasks<'a>(&'a self, planned: &'a Planned) -> Vec<Task<'a>> {
        let all = self.each_partition(planned.failing.as_deref()).zip(&planned.plans);
        all.map(|(partition, plan)| Task { partition, plan }).collect()
    }

    fn each_partition<'a>(&'a self, failing: Option<&'a str>) -> impl Iterator<Item = Partition<'a>> {
        let (Self { scope, objects: sets, partitions, .. }, spec) = (self, &self.group.spec);
        sets.iter().zip(partitions).map(move |(objects, observed)| Partition {
            scope,
            spec,
            objects,
            observed,
            sets,
            partitions,
            failing,
        })
    }
}

/// The plans before the order of updates and the guard restrict them. Pure.
pub(crate) fn plan_all(
    scope: &Scope,
    group: &PartitionGroup,
    objects: &[PartitionObjects],
    observed: &[ObservedPartition],
) -> Vec<Plan> {
    let update = group.spec.update_policy.update_type;
    let has_unused_data = unused_data(scope, objects, observed).is_some();
    let unknown_volume = kept_volumes::unknown_volume(scope, objects, observed);
    let known = group.status.as_ref().map_or(&[][..], |status| &status.partitions);
    // A rollback stays possible until all partitions have the new pods.
    let is_updating = objects.iter().any(|objects| {
        objects.replicas.iter().any(|replica| pod_state::pod_state(scope, objects, replica).is_outdated)
    });
    let level_max = if is_updating { Some(FeatureLevel::FIRST) } else { group.spec.feature_level_max() };
    let expects_data =
        scope.data_of != scope.uid && !kept_volumes::backup_stands_in(&group.spec, objects, observed);
    let (all, is_shared) = (objects, observed.iter().any(|it| it.placement.is_some()));
    let has_spares = spares::count(group, objects).is_some();
    let plan_one = |(objects, observed): (&PartitionObjects, &ObservedPartition)| {
        let is_this = |id: u32| id == objects.id.get();
        let bootstrapped = expects_data
            || known.iter().any(|partition| is_this(partition.id) && partition.bootstrapped_at.is_some());
        let recovery = group.spec.recovery.iter().find(|recovery| is_this(recovery.partition));
        let survivor = recovery.and_then(|recovery| recovery.survivor.parse().ok()).map(MemberId);
        let is_move = has_spares || observed.placement.as_ref().is_some_and(Placement::is_moving);
        let inputs = PlanInputs {
            sets: if is_shared { all } else { &[] },
            update,
            bootstrapped,
            survivor,
            level_max,
            is_move,
        };
        let plan = plan(scope, objects, &observed.observation, inputs);
        if has_unused_data && observed.observation.running().next().is_none() {
            return Plan { step: Step::Wait("the volumes have other data".to_owned()), ..plan };
        }
        if let Some(node) = unknown_volume.as_ref().filter(|_| matches!(plan.step, Step::Bootstrap { .. })) {
            return Plan {
                step: Step::Wait(format!("waiting for {node} to report what its volume has")),
                ..plan
            };
        }
        let step = match &observed.placement {
            Some(placement) => placement.adapt(plan.step, &observed.observation),
            None => plan.step,
        };
        let target = limits::target(&group.spec, all, observed);
        Plan { step: with_limits(step, &observed.observation, &target), ..plan }
    };
    let mut plans: Vec<_> = objects.iter().zip(observed).map(plan_one).collect();
    if is_shared {
        plan_sets(scope, (objects, observed), update, &mut plans);
    }
    // Until each partition has had a leader, any kept volume can have its data.
    if scope.data_of != scope.uid && sets::is_starting(group) {
        for (set, plan) in objects.iter().zip(&mut plans) {
            let last = set.replicas.iter().rfind(|replica| !replica.is_empty());
            plan.pods = plan.pods.max(last.map_or(0, |replica| replica.ordinal + 1));
        }
    }
    plans
}
