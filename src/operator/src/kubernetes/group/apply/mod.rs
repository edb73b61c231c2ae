//! Stores the bootstrap configurations, writes the objects and the claims, and executes the planned steps.

pub(crate) mod act;
pub(crate) mod bootstrap;
pub(crate) mod build;
pub(crate) mod certificates;
pub(crate) mod destroy;
pub(crate) mod metadata;
pub(crate) mod objects;
pub(crate) mod retention;
pub(crate) mod verification;
pub(crate) mod volumes;

use k8s_openapi::jiff::Timestamp;
use synod_controller::internal::backup::Restore;
use synod_controller::internal::decide;
use synod_controller::internal::membership::Step;

use self::bootstrap::BootstrapStore;
use self::destroy::Destroyer;
use self::objects::Writes;
use super::observe::pod_state;
use super::plan::from_backup::{self, FromBackup};
use super::plan::{limits, plan_all};
use super::stages::{Observed, Planned, Written, WrittenVolumes};
use super::status::generation;
use super::{Context, GroupError, owner};

impl Observed<'_> {
    /// Decides on the bootstrap configuration of new partitions and stores it. If the configuration of a running partition
    /// was deleted, this stores one without initial members, so that the partition is never bootstrapped again.
    pub(crate) async fn bootstrap(&mut self, context: &Context) -> Result<(), GroupError> {
        if self.is_read_only() {
            return Ok(());
        }
        let (scope, group, objects, observed) =
            (&self.scope, self.group, &mut self.objects, &self.partitions);
        let plans = plan_all(scope, group, objects, observed);
        let owner = owner(group);
        let store = BootstrapStore {
            client: &context.client,
            namespace: &scope.namespace,
            group: &scope.name,
            owner: &owner,
            common: &scope.common,
        };
        let (spec, restores) = (&group.spec, FromBackup::new(context, scope, group));
        let (mut restore, mut has_begun) =
            (from_backup::decided(objects).cloned(), from_backup::has_begun(objects));
        let limits: Vec<_> =
            observed.iter().map(|it| limits::limits(spec, objects, &it.observation)).collect();
        let holds_level = objects.iter().any(pod_state::changes_image);
        let unchanged = if has_begun { Vec::new() } else { objects.clone() };
        for (((partition, plan), observed), limits) in objects.iter_mut().zip(plans).zip(observed).zip(limits)
        {
            let has_leader = observed.observation.leader().is_some();
            let members = match plan.step {
                Step::Bootstrap { initial_members } => initial_members,
                _ if partition.bootstrap_configuration == Ok(None) && has_leader => Vec::new(),
                _ => continue,
            };
            let decides = !has_leader && decide::bootstrap::needs_decision(spec, restore.as_ref(), has_begun);
            if decides {
                let restoring = restores.of(partition.id, observed);
                let check = |restore: &Restore| limits::restore_problem(group, &unchanged, restore);
                let Some(start) = restoring.decide_checked(spec, &members, check).await else {
                    if let Some((layout, refusal)) = self.layout.as_mut().zip(restoring.refusal()) {
                        from_backup::ask_for_sets(layout, spec, refusal);
                    }
                    continue;
                };
                restore = start.restore;
            }
            let now_ms = u64::try_from(Timestamp::now().as_millisecond()).unwrap_or(0);

            let new = decide::bootstrap::configuration(spec, &members, &limits, restore.as_ref(), now_ms)?;
            let new = if holds_level { new } else { new.with_first_level(spec, &observed.observation) };
            let stored = store.create_or_read(partition.id, &new).await?;
            // Another operator might have decided first.
            (restore, has_begun) = (stored.restore.clone().or(restore.filter(|_| !decides)), true);
            partition.bootstrap_configuration = Ok(Some(stored));
        }
        Ok(())
    }

    /// Writes the objects that differ, then executes the steps. For a paused or rejected spec, it only finds out what is pending.
    pub(crate) async fn write(&self, context: &Context, planned: &Planned) -> Written {
        let Self { ref scope, group, ref certificates, can_create_sets, .. } = *self;
        let tasks = &self.tasks(planned);
        let writes = Writes { context, scope, group, tasks, certificates, can_create_sets };
        let unknown = || Some("an object".to_owned());
        let (differed, acted) = if self.is_read_only() {
            // An object that cannot be compared does not match.
            let compared = if generation::was_applied(group) { Ok(None) } else { writes.compare().await };
            let ended = writes.end_exemptions().await.map_err(GroupError::from);
            (ended.map(|()| compared.unwrap_or_else(|_| unknown())), Ok(false))
        } else {
            // Execute the plans even if an object could not be written.
            (writes.write().await, act::act(writes.destroyer(), tasks).await)
        };
        let pending = match differed.as_ref().map_or_else(|_| unknown(), Clone::clone) {
            Some(object) => Some(format!("{object} does not match the spec yet")),
            None => generation::pending(scope, group, tasks),
        };
        Written {
            has_acted: matches!(acted, Ok(true)),
            pending,
            outcome: differed.and(acted.map(drop).map_err(GroupError::from)),
        }
    }

    /// Deletes, releases and expands claims, as `spec.storage` requires.
    pub(crate) async fn write_volumes(&self, context: &Context) -> WrittenVolumes {
        let (Self { scope, group, objects, partitions, .. }, is_read_only) = (self, self.is_read_only());
        let released = async {
            if !is_read_only {
                retention::delete_leftovers(Destroyer::new(context, group), scope, objects).await?;
            }
            retention::release_claims(context, scope, objects, is_read_only, self.kept_volumes.is_some())
                .await
        };
        let outcome = released.await.map_err(GroupError::Claim);
        let resize = volumes::resize(&context.client, scope, objects, partitions, &group.spec.storage.size);
        WrittenVolumes { problem: if is_read_only { None } else { resize.await }, outcome }
    }
}
