//! Finds the objects of a group, and observes its pods. It writes only what that requires: owners and certificates.

pub(crate) mod adoption;
pub(crate) mod events;
pub(crate) mod kept_volumes;
pub(crate) mod lookup;
pub(crate) mod lost_nodes;
pub(crate) mod neighbors;
pub(crate) mod pod_state;
pub(crate) mod reports;
pub(crate) mod stored_layout;

use k8s_openapi::jiff::Timestamp;
use synod_api::VolumePolicy;
use synod_api::v1alpha1::PartitionGroup;
use synod_controller::internal::decide;
use synod_controller::internal::membership::register;

use self::lookup::{PartitionObjects, find_objects};
use self::reports::{ObservedPartition, observe};
use super::apply::certificates::{self, Certificates};
use super::plan::{from_backup, limits, sets, spares};
use super::stages::Observed;
use super::status::backup;
use super::{Context, GroupError, Scope, registers};
use crate::kubernetes::cache::Cache;

/// A group with its objects in the cache.
pub(crate) struct Found<'a> {
    pub(crate) scope: Scope,
    pub(crate) group: &'a PartitionGroup,
    pub(crate) objects: Vec<PartitionObjects>,
    /// Why the spec is invalid.
    pub(crate) invalid: Option<String>,
    /// Why the group must not start with the existing claims.
    pub(crate) kept_volumes: Option<String>,
}

impl<'a> Found<'a> {
    pub(crate) fn new(cache: &Cache, scope: Scope, group: &'a PartitionGroup) -> Self {
        let objects = find_objects(cache, group);
        let adopted_from = adoption::adopted_from(cache, &scope, group)
            .or_else(|| kept_volumes::returning_data(group, &objects));
        let scope = Scope { data_of: adopted_from.unwrap_or(scope.data_of), ..scope };
        let invalid =
            spec_problem(group, &objects).or_else(|| limits::stored_state_problem(&scope, group, &objects));
        let kept_volumes = kept_volumes::kept_volumes(&scope, &objects, group.spec.partitions)
            .or_else(|| kept_volumes::other_protocol(&objects, &group.spec.protocol));
        Self { scope, group, objects, invalid, kept_volumes }
    }

    /// Takes over the objects of an earlier group. Returns whether there were any: the cache is then outdated.
    pub(crate) async fn adopt(&self, context: &Context) -> Result<bool, GroupError> {
        Ok(self.kept_volumes.is_none()
            && self.invalid.is_none()
            && adoption::adopt(context, &self.scope, self.group).await?)
    }

    /// Requests the status of the pods. Also returns whether their certificates could be renewed.
    pub(crate) async fn observe(mut self, context: &Context) -> (Observed<'a>, Result<(), GroupError>) {
        let (scope, group) = (&self.scope, self.group);
        events::add_warnings(&context.client, &context.events, scope, &mut self.objects).await;
        lost_nodes::find(context, &mut self.objects).await;
        let mut certificates = renew_certificates(context, scope, group, self.invalid.is_some()).await;
        let renewed = certificates.error.take().map_or(Ok(()), |error| Err(error.into()));
        let mut partitions =
            observe(scope, context, &self.objects, &certificates, sets::of(group).is_some()).await;
        forget_lost_configurations(context, group, &mut partitions);
        (self.with_reports(partitions, certificates), renewed)
    }

    /// Adds the reports of the pods, and what follows from them. Pure.
    pub(crate) fn with_reports(
        self,
        mut partitions: Vec<ObservedPartition>,
        certificates: Certificates,
    ) -> Observed<'a> {
        let Self { scope, group, mut objects, invalid, kept_volumes } = self;
        for replica in objects.iter_mut().flat_map(|set| &mut set.replicas) {
            replica.gives_up_volume = replica.lost_node.is_some()
                && group.spec.storage.when_node_lost == Some(VolumePolicy::Delete);
        }
        spares::plan(&scope, group, &mut objects, &mut partitions);
        let layout = sets::place(&scope, group, &mut objects, &mut partitions);
        let rejected = invalid.or_else(|| limits::memory_problem(&group.spec, &objects, &partitions));
        let can_create_sets = kept_volumes.is_none();
        let kept_volumes = kept_volumes.or_else(|| unused_data(&scope, &objects, &partitions));
        Observed {
            scope,
            group,
            objects,
            partitions,
            certificates,
            layout,
            rejected,
            kept_volumes,
            can_create_sets,
        }
    }
}

/// Why the spec cannot be applied.
fn spec_problem(group: &PartitionGroup, objects: &[PartitionObjects]) -> Option<String> {
    let problems: Vec<_> = group.validate().iter().map(ToString::to_string).collect();
    let invalid = Some(problems.join("; ")).filter(|problems| !problems.is_empty());
    let (decided, was_requested) =
        (from_backup::decided(objects), from_backup::was_requested(group, objects));
    invalid
        .or_else(|| synod_controller::internal::backup::check(&group.spec).map(|problem| problem.to_string()))
        .or_else(|| backup::missing_claim(&group.spec))
        .or_else(|| sets::atomix_problem(group))
        .or_else(|| Some(decide::bootstrap::problem(&group.spec, decided, was_requested)?.to_string()))
}

/// Certificates also expire while a group is paused or invalid. Such a group only gets no first ones.
async fn renew_certificates(
    context: &Context,
    scope: &Scope,
    group: &PartitionGroup,
    is_invalid: bool,
) -> Certificates {
    let has_certificates = group.status.as_ref().is_some_and(|status| status.ca_pem.is_some());
    let is_read_only = (group.spec.paused || is_invalid) && !has_certificates;
    certificates::reconcile(context, scope, group, is_read_only, Timestamp::now().as_second()).await
}

/// Why the first partition whose volumes have other data must not start.
pub(crate) fn unused_data(
    scope: &Scope,
    objects: &[PartitionObjects],
    observed: &[ObservedPartition],
) -> Option<String> {
    objects
        .iter()
        .zip(observed)
        .find_map(|(objects, observed)| kept_volumes::unused_data(scope, objects, observed))
        .or_else(|| kept_volumes::shared_data(scope, observed))
}

/// A partition without a primary cannot rely on a configuration that the status has lost, or that is not verified.
fn forget_lost_configurations(context: &Context, group: &PartitionGroup, observed: &mut [ObservedPartition]) {
    let verified = context.verified.of(group);
    for (partition, ObservedPartition { observation, .. }) in (0..).zip(observed) {
        let is_stored = registers::configurations(group)
            .iter()
            .any(|stored| stored.partition == partition && !stored.members.is_empty());
        if !(is_stored && verified.contains(partition)) && observation.leader().is_none() {
            register::forget(observation);
        }
    }
}
