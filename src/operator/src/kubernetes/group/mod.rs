//! Reconciliation of `PartitionGroup` resources.
//!
//! ```text
//!   lookup ──► certificates ──► observe ──► plan ──► build ──► act ──► status
//!   (cache,    (Secrets)        (pods)      (pure)   (pure)    (API    (pure)
//!    events)                                                   server, pods)
//! ```
//!
//! Invariants:
//! - Decisions are pure functions. Each reconciliation takes at most one step per partition.
//! - The only state between reconciliations are connections, events, failed restores and the times of full disks. So another
//!   operator can continue from the state of the cluster at any time.
//! - The bootstrap configuration of a partition is stored before any replica receives it.
//! - Every step that removes a pod or destroys data passes the [guard].
//! - An invalid spec changes nothing: the group stays available with its previous configuration.

mod access;
mod act;
mod adoption;
mod backup;
mod bootstrap;
mod build;
mod canary;
mod certificates;
mod claim_metadata;
mod destroy;
mod events;
mod fault_tolerance;
mod from_backup;
mod generation;
pub(super) mod guard;
mod limits;
mod lookup;
mod observe;
mod placement;
mod plan;
mod pod_problem;
mod pod_state;
pub(super) mod registers;
mod replacement;
mod restore;
mod retention;
mod sets;
#[cfg(test)]
mod simulation;
mod status;
mod storage_class;
mod verification;
mod volumes;
mod write;

use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, OwnerReference};
use k8s_openapi::jiff::Timestamp;
use kube::api::{Patch, PatchParams};
use kube::runtime::controller::Action as Next;
use kube::runtime::events::{Event, EventType, Recorder};
use kube::{Api, Client, Resource as _, ResourceExt as _};
use serde_json::{Value, json};
use synod_api::conditions::{self, reasons};
use synod_api::names;
use synod_api::v1alpha1::{PartitionGroup, PartitionGroupSpec, PartitionGroupStatus};
use synod_types::{FeatureLevel, MemberId, PartitionId};

use self::act::{Rejected, Task};
use self::bootstrap::{BootstrapError, BootstrapStore};
use self::certificates::Certificates;
pub(super) use self::events::EventCache;
use self::from_backup::FromBackup;
use self::guard::Partition;
use self::lookup::{PartitionObjects, find_objects};
pub(super) use self::observe::{Connections, GroupStalls};
use self::observe::{ObservedPartition, observe};
use self::plan::{Plan, PlanInputs, plan, plan_sets};
use self::status::Report;
use self::write::Writes;
use super::ClusterSettings;
use super::apply::ApplyError;
use super::backoff::jittered;
use super::cache::Cache;
use synod_controller::internal::backup::Restores;
use synod_controller::internal::decide;
use synod_controller::internal::membership::{Step, register, with_limits};

/// Name of the container that runs Synod. Admission can add others.
const CONTAINER: &str = "synod";

/// Port of a replica for clients.
const CLIENT_PORT: u16 = 5678;
/// Port of a replica for other replicas.
const PEER_PORT: u16 = 5680;
/// Port of a replica for administrators and the operator.
pub(super) const ADMIN_PORT: u16 = 5681;
/// Port of a replica for metrics and health checks.
pub(super) const METRICS_PORT: u16 = 9090;
/// The port for etcd clients.
const ETCD_PORT: u16 = 2379;
/// The port for Atomix clients of 2019.
pub(super) const ATOMIX_2019_PORT: u16 = 5677;

/// Delay until the next reconciliation after a step was taken.
const AFTER_STEP: Duration = Duration::from_millis(50);
/// Delay while the group is not settled yet.
const UNSETTLED: Duration = Duration::from_millis(500);
/// Delay if the group matches its spec. Replicas do not notify the operator when their leader changes.
const SETTLED: Duration = Duration::from_secs(10);

/// Shared by the reconciliations of all groups.
pub(super) struct Context {
    pub(super) client: Client,
    /// For [`destroy`].
    pub(super) client_without_retries: Client,
    pub(super) cache: Arc<Cache>,
    pub(super) connections: Connections,
    pub(super) stalls: GroupStalls,
    pub(super) events: EventCache,
    pub(super) verified: Arc<registers::VerifiedGroups>,
    pub(super) restores: Restores,
    pub(super) recorder: Recorder,
    /// Image of replicas. `spec.pod.image` of a group overrides it.
    pub(super) image: String,
    pub(super) cluster: ClusterSettings,
    /// Namespace of the operator, from which it connects to replicas.
    pub(super) operator_namespace: String,
}

/// A reconciliation failed and must be retried.
#[derive(Debug, thiserror::Error)]
pub(super) enum GroupError {
    /// The bootstrap configuration of a partition could not be saved or read.
    #[error(transparent)]
    BootstrapStore(#[from] BootstrapError),
    /// An object could not be written.
    #[error(transparent)]
    Apply(#[from] ApplyError),
    /// A replica rejected an action.
    #[error(transparent)]
    Rejected(#[from] Rejected),
    /// The bootstrap configuration is invalid.
    #[error(transparent)]
    BootstrapConfiguration(#[from] synod_types::Error),
    /// A volume claim could not be changed or deleted.
    #[error("cannot apply spec.storage.whenDeleted and whenScaled to a volume claim: {0}")]
    Claim(#[source] kube::Error),
    /// The finalizer could not be written.
    #[error("cannot write the finalizer for spec.storage.whenDeleted: {0}")]
    Finalizer(#[source] kube::Error),
    /// The status could not be written.
    #[error("cannot write the status: {0}")]
    Status(#[source] kube::Error),
}

/// Identity of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Scope {
    namespace: String,
    name: String,
    uid: String,
    /// UID of the group whose data it has: its own, or that of a deleted or restored group.
    data_of: String,
}

impl Scope {
    fn of(group: &PartitionGroup) -> Self {
        let uid = group.uid().unwrap_or_default();
        Self {
            namespace: group.namespace().unwrap_or_default(),
            name: group.name_any(),
            data_of: group.spec.storage.restore_from.clone().unwrap_or_else(|| uid.clone()),
            uid,
        }
    }

    /// Name of the group in requests to replicas.
    fn label(&self) -> String {
        format!("{}/{}", self.namespace, self.name)
    }

    /// Name of a Synod node. It includes the namespace, so it is unique in the cluster.
    fn node(&self, partition: PartitionId, ordinal: u32) -> String {
        format!("{}/{}", self.namespace, names::pod(&self.name, partition, ordinal))
    }
}

/// Reconciles a group once.
///
/// # Errors
/// [`GroupError`] if the reconciliation must be retried. The status then has the error, too.
pub(super) async fn reconcile(group: Arc<PartitionGroup>, context: Arc<Context>) -> Result<Next, GroupError> {
    let scope = Scope::of(&group);
    if group.metadata.deletion_timestamp.is_some() {
        // Kubernetes deletes the other objects of the group.
        context.connections.forget(&scope.namespace, &scope.name);
        context.stalls.forget(&scope);
        let is_done = retention::finalize(&context, &scope, &group).await.map_err(GroupError::Claim)?;
        return Ok(if is_done { Next::await_change() } else { Next::requeue(AFTER_STEP) });
    }
    match retention::follow_policy(&context, &group).await {
        Ok(true) => Ok(Next::requeue(AFTER_STEP)),
        followed => {
            reconcile_objects(scope, &group, &context, followed.err().map(GroupError::Finalizer)).await
        }
    }
}

/// Reconciles a group that is not being deleted. The status also gets `earlier_error`.
async fn reconcile_objects(
    scope: Scope,
    group: &PartitionGroup,
    context: &Context,
    earlier_error: Option<GroupError>,
) -> Result<Next, GroupError> {
    let mut objects = find_objects(&context.cache, group);
    let adopted_from = adoption::adopted_from(&context.cache, &scope, group)
        .or_else(|| restore::returning_data(group, &objects));
    let scope = Scope { data_of: adopted_from.unwrap_or(scope.data_of), ..scope };
    let invalid = spec_problem(group, &objects);
    let kept_volumes = restore::kept_volumes(&scope, &objects, group.spec.partitions)
        .or_else(|| restore::other_protocol(&objects, &group.spec.protocol));
    let mut error = None;
    if kept_volumes.is_none() && invalid.is_none() {
        match adoption::adopt(context, &scope, group).await {
            Ok(true) => return Ok(Next::requeue(AFTER_STEP)),
            adopted => error = adopted.err().map(GroupError::from),
        }
    }
    events::add_warnings(&context.client, &context.events, &scope, &mut objects).await;
    let mut certificates = renew_certificates(context, &scope, group, invalid.is_some()).await;
    let certificate_error = certificates.error.take().map(GroupError::from);
    let mut observed = observe(&scope, context, &objects, &certificates, sets::of(group).is_some()).await;
    forget_lost_configurations(context, group, &mut observed);
    let layout = sets::place(&scope, group, &mut objects, &mut observed);
    let rejected = invalid.or_else(|| limits::memory_problem(&group.spec, &objects, &observed));
    let is_read_only = group.spec.paused || rejected.is_some();
    let can_create_sets = kept_volumes.is_none();
    let kept_volumes = kept_volumes.or_else(|| unused_data(&scope, &objects, &observed));
    if !is_read_only && error.is_none() {
        error = bootstrap(context, &scope, group, &mut objects, &observed).await.err();
    }
    let mut plans = plan_all(&scope, group, &objects, &observed);
    FromBackup::new(context, &scope, group).advance(&objects, &observed, &mut plans, is_read_only).await;
    let canary = canary::order_updates(context, &scope, group, (&objects, &observed), &mut plans);
    let failing = guard::failing_node(&scope, &objects, &observed);
    let tasks = guarded_tasks((&scope, &group.spec, failing.as_deref()), &objects, &observed, &mut plans);
    let writes =
        Writes { context, scope: &scope, group, tasks: &tasks, certificates: &certificates, can_create_sets };
    let mut changes = match error {
        Some(error) => Changes { error: Some(error), ..Changes::default() },
        None => change(&writes, is_read_only).await,
    };
    let released = async {
        if !is_read_only {
            retention::delete_leftovers(writes.destroyer(), &scope, &objects).await?;
        }
        retention::release_claims(context, &scope, &objects, is_read_only, kept_volumes.is_some()).await
    };
    let claim_error = released.await.err().map(GroupError::Claim);
    let error = changes.error.take().or(certificate_error).or(earlier_error).or(claim_error);
    let resize = volumes::resize(&context.client, &scope, &objects, &observed, &group.spec.storage.size);
    let volume_problem = if is_read_only { None } else { resize.await };
    let report = Report {
        scope: &scope,
        group,
        objects: &objects,
        observed: &observed,
        plans: &plans,
        certificates: &certificates,
        layout: layout.as_ref(),
        rejected,
        kept_volumes,
        volume_problem,
        write_error: error.as_ref().map(ToString::to_string),
        pending: changes.pending,
        now: Timestamp::now(),
    };
    let mut status = backup::status(context, &report).await;
    status.canary = canary;
    let is_moving = status.sets.as_ref().is_some_and(|sets| sets.moving > 0);
    let is_written = write_status(context, group, status).await?;
    // After a conflict, retry soon: a change that does not affect the spec triggers no reconciliation.
    let delay = if is_written { delay(changes.acted, is_moving, &plans) } else { jittered(UNSETTLED) };
    error.map_or(Ok(Next::requeue(delay)), Err)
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

/// The result of the changes of one reconciliation.
#[derive(Default)]
struct Changes {
    /// Whether a step was taken.
    acted: bool,
    /// What must still happen until the spec is applied.
    pending: Option<String>,
    error: Option<GroupError>,
}

/// Writes the objects that differ, then executes the planned steps. If `is_read_only`, it only finds out what is pending.
async fn change(writes: &Writes<'_>, is_read_only: bool) -> Changes {
    let Writes { scope, group, tasks, .. } = *writes;
    let (differed, acted) = if is_read_only {
        // An object that cannot be compared does not match.
        (Ok(!generation::was_applied(group) && writes.compare().await.unwrap_or(true)), Ok(false))
    } else {
        // Execute the plans even if an object could not be written.
        (writes.write().await, act::act(writes.destroyer(), tasks).await)
    };
    let pending = match differed {
        Ok(false) => generation::pending(scope, group, tasks),
        _ => Some("the objects of the group do not match the spec yet".to_owned()),
    };
    Changes {
        acted: matches!(acted, Ok(true)),
        pending,
        error: differed.err().or(acted.err().map(GroupError::from)),
    }
}

/// The tasks of the partitions, without the steps that the guard refuses.
fn guarded_tasks<'a>(
    (scope, spec, failing): (&'a Scope, &'a PartitionGroupSpec, Option<&'a str>),
    objects: &'a [PartitionObjects],
    observed: &'a [ObservedPartition],
    plans: &'a mut [Plan],
) -> Vec<Task<'a>> {
    let (sets, partitions) = (objects, observed);
    let tasks = sets.iter().zip(partitions).zip(plans).map(|((objects, observed), plan)| {
        let partition = Partition { scope, spec, objects, observed, sets, partitions, failing };
        guard::restrict(partition, plan);
        Task { partition, plan }
    });
    tasks.collect()
}

/// Why the first partition whose volumes have other data must not start.
fn unused_data(
    scope: &Scope,
    objects: &[PartitionObjects],
    observed: &[ObservedPartition],
) -> Option<String> {
    objects
        .iter()
        .zip(observed)
        .find_map(|(objects, observed)| restore::unused_data(scope, objects, observed))
        .or_else(|| restore::shared_data(scope, observed))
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

fn delay(acted: bool, is_moving: bool, plans: &[Plan]) -> Duration {
    let is_settled = |plan: &Plan| plan.step == Step::Nothing && plan.rollout.is_idle();
    match (acted, !is_moving && plans.iter().all(is_settled)) {
        (true, _) => AFTER_STEP,
        (false, false) => jittered(UNSETTLED),
        (false, true) => jittered(SETTLED),
    }
}

fn plan_all(
    scope: &Scope,
    group: &PartitionGroup,
    objects: &[PartitionObjects],
    observed: &[ObservedPartition],
) -> Vec<Plan> {
    let update = group.spec.update_policy.update_type;
    let has_unused_data = unused_data(scope, objects, observed).is_some();
    let unknown_volume = restore::unknown_volume(scope, objects, observed);
    let known = group.status.as_ref().map_or(&[][..], |status| &status.partitions);
    // A rollback stays possible until all partitions have the new pods.
    let is_updating = objects.iter().any(|objects| {
        objects.replicas.iter().any(|replica| pod_state::pod_state(scope, objects, replica).is_outdated)
    });
    let level_max = if is_updating { Some(FeatureLevel::FIRST) } else { group.spec.feature_level_max() };
    let expects_data =
        scope.data_of != scope.uid && !restore::backup_stands_in(&group.spec, objects, observed);
    let (all, is_shared) = (objects, observed.iter().any(|it| it.placement.is_some()));
    let plan_one = |(objects, observed): (&PartitionObjects, &ObservedPartition)| {
        let is_this = |id: u32| id == objects.id.get();
        let bootstrapped = expects_data
            || known.iter().any(|partition| is_this(partition.id) && partition.bootstrapped_at.is_some());
        let recovery = group.spec.recovery.iter().find(|recovery| is_this(recovery.partition));
        let survivor = recovery.and_then(|recovery| recovery.survivor.parse().ok()).map(MemberId);
        let inputs =
            PlanInputs { sets: if is_shared { all } else { &[] }, update, bootstrapped, survivor, level_max };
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
    plans
}

/// Decides on the bootstrap configuration of new partitions and stores it. If the configuration of a running partition
/// was deleted, this stores one without initial members, so that the partition is never bootstrapped again.
async fn bootstrap(
    context: &Context,
    scope: &Scope,
    group: &PartitionGroup,
    objects: &mut [PartitionObjects],
    observed: &[ObservedPartition],
) -> Result<(), GroupError> {
    let plans = plan_all(scope, group, objects, observed);
    let owner = owner(group);
    let store = BootstrapStore {
        client: &context.client,
        namespace: &scope.namespace,
        group: &scope.name,
        owner: &owner,
    };
    let (spec, restores) = (&group.spec, FromBackup::new(context, scope, group));
    let (mut restore, mut has_begun) =
        (from_backup::decided(objects).cloned(), from_backup::has_begun(objects));
    let limits: Vec<_> = observed.iter().map(|it| limits::limits(spec, objects, &it.observation)).collect();
    for (((partition, plan), observed), limits) in objects.iter_mut().zip(plans).zip(observed).zip(limits) {
        let has_leader = observed.observation.leader().is_some();
        let members = match plan.step {
            Step::Bootstrap { initial_members } => initial_members,
            _ if partition.bootstrap_configuration == Ok(None) && has_leader => Vec::new(),
            _ => continue,
        };
        let decides = !has_leader && decide::bootstrap::needs_decision(spec, restore.as_ref(), has_begun);
        if decides {
            let Some(start) = restores.of(partition.id, observed).decide_start(spec, &members).await else {
                continue;
            };
            restore = start.restore;
        }
        let now_ms = u64::try_from(Timestamp::now().as_millisecond()).unwrap_or(0);

        let new = decide::bootstrap::configuration(spec, &members, &limits, restore.as_ref(), now_ms)?;
        let stored = store.create_or_read(partition.id, &new).await?;
        // Another operator might have decided first.
        (restore, has_begun) = (stored.restore.clone().or(restore.filter(|_| !decides)), true);
        partition.bootstrap_configuration = Ok(Some(stored));
    }
    Ok(())
}

fn owner(group: &PartitionGroup) -> OwnerReference {
    group.controller_owner_ref(&()).unwrap_or_default()
}

/// Writes the status if it has changed, and publishes an event for each changed condition. Returns false, without
/// writing, if the group was changed or deleted since it was read.
async fn write_status(
    context: &Context,
    group: &PartitionGroup,
    mut status: PartitionGroupStatus,
) -> Result<bool, GroupError> {
    if group.status.as_ref() == Some(&status) {
        return Ok(true);
    }
    // Only `registers` writes this field.
    status.configurations.clear();
    let changed = status::changed_conditions(group.status.as_ref(), &status);
    let api: Api<PartitionGroup> =
        Api::namespaced(context.client.clone(), &group.namespace().unwrap_or_default());
    // With the version that was read, so that a status from old data does not replace a newer one.
    let apply = async |status: Value| {
        let patch = json!({
            "apiVersion": synod_api::API_VERSION,
            "kind": PartitionGroup::kind(&()),
            "metadata": {"resourceVersion": group.resource_version()},
            "status": status,
        });
        let parameters = PatchParams::apply(names::PARTITION_GROUP_FIELD_MANAGER).force();
        api.patch_status(&group.name_any(), &parameters, &Patch::Apply(&patch)).await
    };
    let mut written = apply(json!(status)).await;
    // With an older definition, the API server rejects the whole status because of this field. `Ready` has the same facts.
    if matches!(&written, Err(kube::Error::Api(response)) if matches!(response.code, 400 | 422 | 500))
        && status.restore.take().is_some()
    {
        written = apply(json!(status)).await;
    }
    match written {
        Ok(_) => {}
        Err(kube::Error::Api(response)) if matches!(response.code, 404 | 409) => return Ok(false),
        Err(error) => return Err(GroupError::Status(error)),
    }
    let recovered = status::recoveries(group.status.as_ref(), &status);
    let recovered = recovered.into_iter().map(|(partition, survivor)| Event {
        type_: EventType::Warning,
        reason: "Recovered".to_owned(),
        note: Some(format!(
            "partition {partition} was recovered from member {survivor}, as requested in spec.recovery: writes that \
             this member did not have are lost"
        )),
        action: "Recover".to_owned(),
        secondary: None,
    });
    for event in changed.into_iter().map(event_of).chain(recovered) {
        // Events are best effort.
        if let Err(error) = context.recorder.publish(&event, &group.object_ref(&())).await {
            tracing::debug!(%error, "cannot publish event");
        }
    }
    Ok(true)
}

/// The event for a changed condition.
fn event_of(condition: Condition) -> Event {
    let should_be_true = matches!(
        condition.type_.as_str(),
        conditions::READY
            | conditions::CERTIFICATES_READY
            | conditions::ACCESS_CONTROLLED
            | conditions::BACKED_UP
    );
    let is_problem =
        should_be_true != (condition.status == "True") || condition.reason == reasons::EARLIER_BACKUP;
    let is_neutral = matches!(condition.type_.as_str(), conditions::PROGRESSING | conditions::PAUSED)
        || matches!(
            condition.reason.as_str(),
            reasons::APPLYING | reasons::MOVING | reasons::RESTORING | reasons::STARTING
        );
    Event {
        type_: if is_problem && !is_neutral { EventType::Warning } else { EventType::Normal },
        reason: condition.reason,
        note: Some(status::truncated(&format!(
            "{} is {}: {}",
            condition.type_, condition.status, condition.message
        ))),
        // Kubernetes merges events that differ only in their note, so the action must differ between conditions.
        action: format!("Update{}", condition.type_),
        secondary: None,
    }
}
