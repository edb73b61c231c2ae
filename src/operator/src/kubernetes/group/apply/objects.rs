//! Writes the objects of a group, in an order that loses no volume and no pod.

use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use kube::runtime::reflector::ObjectRef;
use serde_json::json;
use synod_api::names;
use synod_api::v1alpha1::PartitionGroup;
use synod_types::PartitionId;

use super::act::{self, Task};
use super::build::{self, PartitionSize, Shared};
use super::certificates::Certificates;
use super::destroy::Destroyer;
use super::{metadata, retention, volumes};
use crate::kubernetes::apply::ApplyError;
use crate::kubernetes::group::observe::kept_volumes;
use crate::kubernetes::group::observe::lookup::{PartitionObjects, has_same_spec, replica_count};
use crate::kubernetes::group::plan::drains;
use crate::kubernetes::group::plan::guard::Partition;
use crate::kubernetes::group::{Context, GroupError, Scope};

/// The writes of one reconciliation.
pub(crate) struct Writes<'a> {
    pub(crate) context: &'a Context,
    pub(crate) scope: &'a Scope,
    pub(crate) group: &'a PartitionGroup,
    pub(crate) tasks: &'a [Task<'a>],
    pub(crate) certificates: &'a Certificates,
    pub(crate) can_create_sets: bool,
}

/// `None` in a group without sets.
pub(crate) fn shared(partition: Partition<'_>) -> Option<Shared> {
    let Partition { objects, observed, .. } = partition;
    Some(Shared {
        serving: PartitionId(observed.placement.as_ref()?.serving),
        exists: objects.set.is_some() || !objects.replicas.is_empty(),
        allows_evictions: drains::allows_one(partition),
    })
}

impl Writes<'_> {
    /// Writes the objects that differ from the spec. Returns the first of them.
    pub(crate) async fn write(&self) -> Result<Option<String>, GroupError> {
        let Self { context, scope, tasks, .. } = *self;
        let deleted = self.delete_unneeded_claims().await;
        let applied = self.apply(false, matches!(deleted, Ok(true))).await;
        retention::unless_changed(deleted).map_err(GroupError::Claim)?;
        let differed = applied?;
        // The API server has accepted the rest of the spec, so it also accepts the next StatefulSet.
        let outdated = tasks.iter().filter(|task| self.needs_new_set(task.partition.objects));
        for set in outdated.filter_map(|task| task.partition.objects.set.as_deref()).collect::<Vec<_>>() {
            volumes::delete_set(&context.client, scope, set).await?;
        }
        Ok(differed)
    }

    pub(crate) const fn destroyer(&self) -> Destroyer<'_> {
        Destroyer::new(self.context, self.group)
    }

    /// Returns whether the StatefulSets can shrink. Afterward, such claims look like those that were retained earlier.
    async fn delete_unneeded_claims(&self) -> Result<bool, kube::Error> {
        let mut can_shrink = true;
        for Task { partition, plan } in self.tasks {
            can_shrink &= self.destroyer().delete_claims_from(*partition, plan.pods).await?;
        }
        Ok(can_shrink)
    }

    /// Lets the budgets cover all pods again. An exemption is safe only while the operator follows the members.
    pub(crate) async fn end_exemptions(&self) -> Result<(), ApplyError> {
        let Self { context, scope, group, tasks, .. } = *self;
        for set in tasks
            .iter()
            .map(|task| task.partition)
            .filter(|set| set.objects.replicas.iter().any(|it| it.is_exempt))
        {
            let name =
                ObjectRef::new(&names::partition(&scope.name, set.objects.id)).within(&scope.namespace);
            let Some(budget) = context.cache.budgets.get(&name) else { continue };
            let spec = json!({"selector": {"matchExpressions": null}, "maxUnavailable": u8::from(drains::allows_one(set))});
            metadata::merge(&mut context.writer(scope, group, false), &*budget, Some(json!({"spec": spec})))
                .await?;
        }
        Ok(())
    }

    /// Returns the first object that differs from the spec.
    pub(crate) async fn compare(&self) -> Result<Option<String>, GroupError> {
        Ok(self.apply(true, true).await?)
    }

    async fn apply(&self, is_dry_run: bool, can_shrink: bool) -> Result<Option<String>, ApplyError> {
        let Self { context, scope, group, tasks, certificates, can_create_sets } = *self;
        let cache = &context.cache;
        let ranges = cache.limit_ranges.state_filter(|it| it.metadata.namespace == group.metadata.namespace);
        let spec = build::with_default_requests(&group.spec, &ranges);
        let spec = build::with_operator_defaults(spec, &context.image, &context.cluster);
        let sizes: Vec<_> = tasks.iter().map(|task| self.size(task, can_shrink)).collect();
        let mut desired = build::build(scope, &spec, &context.image, &context.operator_namespace, &sizes);
        if let Some(shared) = tasks.iter().map(|task| shared(task.partition)).collect::<Option<Vec<_>>>() {
            build::share(&mut desired, scope, &group.spec, &shared);
        }
        build::exempt(
            &mut desired.budgets,
            &scope.name,
            &drains::exempt_pods(tasks.iter().map(|task| task.partition), Timestamp::now()),
        );
        // Pods without a certificate Secret could not start, and the kubelet would retry them with increasing delays.
        let is_startable = |task: &Task<'_>| {
            let objects = task.partition.objects;
            !certificates.without_certificate.contains(&objects.id)
                && ((can_create_sets && !objects.replicas.is_empty()) || objects.set.is_some())
        };
        desired.sets = desired
            .sets
            .into_iter()
            .zip(tasks)
            .filter_map(|(set, task)| is_startable(task).then_some(set))
            .collect();
        let mut writer = context.writer(scope, group, is_dry_run);
        act::apply(&mut writer, cache, desired).await.map_err(|error| match error {
            ApplyError::NotOwned { kind, name }
                if kind == "Service" && Some(&name) == scope.service.as_ref() =>
            {
                ApplyError::ServiceTaken(name)
            }
            error => error,
        })?;
        metadata::apply(&mut writer, cache, group, tasks).await?;
        for objects in tasks.iter().map(|task| task.partition.objects) {
            let Some(set) = objects.set.as_deref() else { continue };
            // The plans are based on earlier versions of the StatefulSets than this comparison.
            let is_latest =
                cache.sets.get(&ObjectRef::from_obj(set)).is_some_and(|latest| has_same_spec(&latest, set));
            if !is_latest || self.needs_new_set(objects) {
                writer.note_difference(set);
            }
        }
        Ok(writer.differed)
    }

    /// Whether a StatefulSet creates other claims than the spec has, and a new one would continue with all of its pods and their data.
    fn needs_new_set(&self, objects: &PartitionObjects) -> bool {
        let Self { scope, group, .. } = *self;
        let Some(set) = objects.set.as_deref() else { return false };
        let adopted_from = group.status.as_ref().and_then(|status| status.adopted_from.as_ref());
        let recorded = group.spec.storage.restore_from.as_ref().or(adopted_from).unwrap_or(&scope.uid);
        !volumes::has_current_template(set, &group.spec)
            && objects.replicas.iter().any(|replica| replica.desired)
            && !objects.shrinks_first(group.spec.replicas)
            && *recorded == scope.data_of
            && self.can_create_sets
            && !self.certificates.without_certificate.contains(&objects.id)
            && kept_volumes::has_own_claims(scope, objects, &group.spec)
    }

    fn size(&self, task: &Task<'_>, can_shrink: bool) -> PartitionSize {
        let (objects, plan) = (task.partition.objects, task.plan);
        let set = objects.set.as_deref();
        let existing = set.map_or(0, replica_count);
        let pods = if self.needs_new_set(task.partition.objects) {
            // The next StatefulSet creates the claims of further pods.
            existing
        } else if can_shrink {
            plan.pods
        } else {
            plan.pods.max(existing)
        };
        let template = set.and_then(|set| set.spec.volume_claim_templates.as_ref()?.first());
        let requested = set.map_or_else(
            || Some(volumes::request(&self.group.spec)),
            |set| set.annotations().get(volumes::REQUESTED).cloned(),
        );
        PartitionSize { id: objects.id, pods, claim: template.cloned(), requested }
    }
}
