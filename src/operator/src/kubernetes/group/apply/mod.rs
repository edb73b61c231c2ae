//! The stage `apply`: stores the bootstrap configurations, writes the objects and the claims, and executes the planned steps.

pub(crate) mod act;
pub(crate) mod bootstrap;
pub(crate) mod build;
pub(crate) mod certificates;
mod copies;
pub(crate) mod destroy;
pub(crate) mod metadata;
pub(crate) mod objects;
pub(crate) mod retention;
pub(crate) mod revocations;
pub(crate) mod verification;
pub(crate) mod volumes;

use k8s_openapi::jiff::Timestamp;
use synod_controller::backup::Restore;
use synod_controller::decide;
use synod_controller::membership::Step;

use self::bootstrap::BootstrapStore;
use self::destroy::Destroyer;
use self::objects::Writes;
use super::observe::pod_state;
use super::obstacle::ObstacleKind;
use super::plan::from_backup::{self, FromBackup};
use super::plan::limits;
use super::state::GroupState;
use super::status::generation;
use super::{Context, GroupError, owner};

/// The result of writing the objects and executing the steps.
pub(crate) struct Applied {
    /// Whether a step was taken.
    pub(crate) has_acted: bool,
    pub(crate) outcome: Result<(), GroupError>,
}

impl GroupState<'_> {
    /// Decides on the bootstrap configuration of new partitions and stores it. If the configuration of a running partition
    /// was deleted, this stores one without initial members, so that the partition is never bootstrapped again.
    pub(crate) async fn bootstrap(&mut self, context: &Context) -> Result<(), GroupError> {
        if self.is_read_only() || self.is_hibernated {
            return Ok(());
        }
        self.plan_members();
        let Self { scope, group, sets, partitions, layout, .. } = self;
        let owner = owner(group);
        let store = BootstrapStore {
            client: &context.client,
            namespace: &scope.namespace,
            group: &scope.name,
            owner: &owner,
            common: &scope.common,
        };
        let spec = &group.spec;
        let restores = FromBackup::new(context, scope, group);
        let mut restore = from_backup::decided(partitions).cloned();
        let mut has_begun = from_backup::has_begun(partitions);
        let holds_level = sets.iter().any(pod_state::changes_image);
        for partition in partitions {
            let has_leader = partition.observation.leader().is_some();
            let members = match &partition.step {
                Step::Bootstrap { initial_members } => initial_members.clone(),
                _ if partition.configuration == Ok(None) && has_leader => Vec::new(),
                _ => continue,
            };
            let decides = !has_leader && decide::bootstrap::needs_decision(spec, restore.as_ref(), has_begun);
            if decides {
                let restoring = restores.of(partition);
                let check = |restore: &Restore| limits::restore_problem(group, sets, restore);
                let Some(start) = restoring.decide_checked(spec, &members, check).await else {
                    if let Some((layout, refusal)) = layout.as_mut().zip(restoring.refusal()) {
                        from_backup::ask_for_sets(layout, spec, refusal);
                    }
                    continue;
                };
                restore = start.restore;
            }
            let now_ms = u64::try_from(Timestamp::now().as_millisecond()).unwrap_or(0);
            let limits = limits::limits(spec, sets, &partition.observation);

            let new = decide::bootstrap::configuration(spec, &members, &limits, restore.as_ref(), now_ms)?;
            let new = if holds_level { new } else { new.with_first_level(spec, &partition.observation) };
            let stored = store.create_or_read(partition.id, &new).await?;
            // Another operator might have decided first.
            restore = stored.restore.clone().or(restore.filter(|_| !decides));
            has_begun = true;
            partition.configuration = Ok(Some(stored));
        }
        Ok(())
    }

    /// Writes the objects that differ, then executes the steps. For a paused or rejected spec, it only finds out what is pending.
    pub(crate) async fn apply(&mut self, context: &Context) -> Applied {
        let writes = Writes { context, state: self };
        let unknown = || Some("an object".to_owned());
        let (differed, acted) = if self.is_read_only() {
            // An object that cannot be compared does not match.
            let compared =
                if generation::was_applied(self.group) { Ok(None) } else { writes.compare().await };
            let ended = writes.end_exemptions().await.and(writes.end_resumes().await);
            // A pod that restarts must return to its volume, whatever the spec is.
            let ended = ended.and(writes.lift_separation().await).map_err(GroupError::from);
            (ended.map(|()| compared.unwrap_or_else(|_| unknown())), Ok(false))
        } else {
            // Execute the plans even if an object could not be written.
            (writes.write().await, act::act(self, Destroyer::new(context, self.group)).await)
        };
        let pending = match differed.as_ref().map_or_else(|_| unknown(), Clone::clone) {
            Some(object) => Some(format!("{object} does not match the spec yet")),
            None if self.is_hibernated => None,
            None => generation::pending(self),
        };
        self.obstacles.add(ObstacleKind::Pending, pending);
        Applied {
            has_acted: matches!(acted, Ok(true)),
            outcome: differed.and(acted.map(drop).map_err(GroupError::from)),
        }
    }

    /// Deletes, releases and expands claims, as `spec.storage` requires.
    pub(crate) async fn apply_volumes(&mut self, context: &Context) -> Result<(), GroupError> {
        let retention = async {
            if !self.is_read_only() && !self.obstacles.has(ObstacleKind::StaleCache) {
                retention::delete_leftovers(context, self).await?;
            }
            retention::release_claims(context, self).await
        };
        let outcome = retention.await.map_err(GroupError::Claim);
        // An expansion cannot be undone.
        if !self.is_read_only() && self.obstacles.kept_volumes().is_none() {
            let problem = volumes::resize(&context.client, self).await;
            self.obstacles.add(ObstacleKind::VolumeNotExpanded, problem);
            let pending = self.adopt_copies(context).await?;
            self.obstacles.add(ObstacleKind::Pending, pending);
        }
        outcome
    }
}
