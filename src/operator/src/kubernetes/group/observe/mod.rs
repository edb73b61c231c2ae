//! The stage `observe`: finds the objects of a group, and observes its pods. It writes only what that requires: owners and certificates.

pub(crate) mod adoption;
pub(crate) mod classes;
pub(crate) mod events;
pub(crate) mod kept_volumes;
pub(crate) mod lookup;
pub(crate) mod lost_nodes;
pub(crate) mod neighbors;
mod old_members;
pub(crate) mod pod_state;
pub(crate) mod reports;
pub(crate) mod stored_layout;
pub(crate) mod upgrade;
pub(crate) mod warning;

use k8s_openapi::jiff::Timestamp;
use synod_api::v1alpha1::{PartitionGroup, VolumePolicy};
use synod_controller::decide;
use synod_controller::membership::register;

use self::lookup::{find_partitions, find_sets};
use self::upgrade::UpgradeCheck;
use super::apply::certificates::{self, Certificates};
use super::node_set::NodeSet;
use super::obstacle::ObstacleKind;
use super::partition::Partition;
use super::plan::{from_backup, layout, limits, spares};
use super::state::GroupState;
use super::status::backup;
use super::{Context, GroupError, Scope, registers};
use crate::kubernetes::cache::Cache;

impl<'a> GroupState<'a> {
    /// Finds the objects of a group in the cache, and the obstacles that they show.
    pub(crate) fn find(cache: &Cache, scope: Scope, group: &'a PartitionGroup) -> Self {
        let sets = find_sets(cache, group);
        let partitions = find_partitions(cache, group);
        let adopted_from = adoption::adopted_from(cache, &scope, group)
            .or_else(|| kept_volumes::returning_data(group, &sets, &partitions));
        let scope = Scope { data_of: adopted_from.unwrap_or(scope.data_of), ..scope };
        let invalid = spec_problem(group, &sets, &partitions)
            .or_else(|| limits::stored_state_problem(&scope, group, &sets));
        let kept_claims = kept_volumes::kept_volumes(&scope, &sets, group.spec.partitions)
            .or_else(|| kept_volumes::other_protocol(&sets, &group.spec.protocol));
        let mut state = Self::new(scope, group, sets, partitions);
        state.obstacles.add(ObstacleKind::InvalidSpec, invalid);
        state.obstacles.add(ObstacleKind::KeptClaims, kept_claims);
        let stale = cache.freshness.stale(&state.scope.namespace);
        state.obstacles.add(ObstacleKind::StaleCache, stale.map(|stale| stale.message));
        state
    }

    /// Takes over the objects of an earlier group. Returns whether there were any: the cache is then outdated.
    pub(crate) async fn adopt(&self, context: &Context) -> Result<bool, GroupError> {
        Ok(!self.obstacles.has(ObstacleKind::KeptClaims)
            && !self.obstacles.has(ObstacleKind::InvalidSpec)
            && adoption::adopt(context, &self.scope, self.group).await?)
    }

    /// Adds the warnings about the pods, and their reports. Returns whether their certificates could be renewed.
    pub(crate) async fn observe(&mut self, context: &Context) -> Result<(), GroupError> {
        if !self.is_hibernated {
            events::add_warnings(
                &context.client,
                &context.events,
                &self.scope,
                &mut self.sets,
                Timestamp::now(),
            )
            .await;
            lost_nodes::find(context, &mut self.sets).await;
            classes::check(&context.client, &mut self.sets).await;
        }
        let is_invalid = self.obstacles.has(ObstacleKind::InvalidSpec);
        self.certificates = renew_certificates(context, &self.scope, self.group, is_invalid).await;
        reports::request(self, context).await;
        forget_lost_configurations(context, self.group, &mut self.partitions);
        self.evaluate_reports();
        let upgrade = UpgradeCheck::of(self, context).await;
        self.follow(upgrade);
        self.certificates.error.take().map_or(Ok(()), |error| Err(error.into()))
    }

    /// Stores the findings about the next image. One that holds the group makes its spec count as rejected.
    pub(crate) fn follow(&mut self, upgrade: UpgradeCheck) {
        self.obstacles.add(ObstacleKind::InvalidSpec, upgrade.blocker.clone());
        self.upgrade = upgrade;
    }

    /// Adds what follows from the reports: the nodes on which members belong, and further obstacles. Pure.
    pub(crate) fn evaluate_reports(&mut self) {
        let Self { scope, group, sets, partitions, obstacles, .. } = self;
        for replica in sets.iter_mut().flat_map(|set| &mut set.replicas) {
            replica.gives_up_volume = replica.lost_node.is_some()
                && group.spec.storage.when_node_lost == Some(VolumePolicy::Delete);
        }
        spares::plan(scope, group, sets, partitions);
        self.layout = layout::place(scope, group, sets, partitions);
        obstacles.add(ObstacleKind::InvalidSpec, limits::memory_problem(&group.spec, sets, partitions));
        obstacles.add(ObstacleKind::OtherData, kept_volumes::other_data(scope, sets, partitions));
    }
}

/// Why the spec cannot be applied.
fn spec_problem(group: &PartitionGroup, sets: &[NodeSet], partitions: &[Partition]) -> Option<String> {
    let problems: Vec<_> = group.validate().iter().map(ToString::to_string).collect();
    let invalid = Some(problems.join("; ")).filter(|problems| !problems.is_empty());
    let decided = from_backup::decided(partitions);
    let was_requested = from_backup::was_requested(group, sets, partitions);
    invalid
        .or_else(|| synod_controller::backup::check(&group.spec).map(|problem| problem.to_string()))
        .or_else(|| backup::missing_claim(&group.spec))
        .or_else(|| layout::atomix_problem(group))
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

/// A partition without a primary cannot rely on a configuration that the status has lost, or that is not verified.
fn forget_lost_configurations(context: &Context, group: &PartitionGroup, partitions: &mut [Partition]) {
    let verified = context.verified.of(group);
    for Partition { id, observation, .. } in partitions {
        let is_stored = registers::configurations(group)
            .iter()
            .any(|stored| stored.partition == id.get() && !stored.members.is_empty());
        if !(is_stored && verified.contains(id.get())) && observation.leader().is_none() {
            register::forget(observation);
        }
    }
}
