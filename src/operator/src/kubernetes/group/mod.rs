//! Reconciliation of `PartitionGroup` resources.
//!
//! ```text
//!   observe ──────────► plan ────────────► apply ──────────► status
//!   objects, events,    the next step of   objects, steps,   conditions,
//!   reports of pods     each set and       claims            verdict
//!                       partition
//! ```
//!
//! Each stage is a folder, and adds to one [`GroupState`]: its [node sets](node_set), [partitions](partition) and
//! [obstacles](obstacle).
//!
//! Invariants:
//! - Decisions are pure functions. Each reconciliation takes at most one step per partition.
//! - The only state between reconciliations are connections, events, answers, failed restores and the times of full disks. So another
//!   operator can continue from the state of the cluster at any time.
//! - The bootstrap configuration of a partition is stored before any replica receives it.
//! - Every step that removes a pod or destroys data passes the [guard].
//! - An invalid spec changes nothing: the group stays available with its previous configuration.

mod apply;
mod node_set;
mod observe;
mod obstacle;
mod partition;
mod plan;
pub(crate) mod registers;
#[cfg(test)]
mod simulation;
mod state;
mod status;

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::runtime::controller::Action as Next;
use kube::runtime::events::Recorder;
use kube::{Client, Resource as _, ResourceExt as _};
use synod_api::names;
use synod_api::v1alpha1::{CommonMetadata, PartitionGroup, REPLICAS_MAX};
use synod_controller::backup::Restores;

use self::apply::act::Rejected;
use self::apply::bootstrap::BootstrapError;
use self::apply::{Applied, retention};
use self::node_set::SetId;
use self::observe::{neighbors, stored_layout};
use self::obstacle::ObstacleKind;
use self::state::GroupState;
use super::ClusterSettings;
use super::answers::Answers;
use super::apply::{ApplyError, Writer, api_message};
use super::cache::Cache;
use super::directory::ClusterDirectory;

pub(crate) use self::observe::events::EventCache;
pub(crate) use self::observe::lookup::belongs_to;
pub(crate) use self::observe::reports::{Connections, GroupStalls};
pub(crate) use self::plan::guard;
pub(crate) use self::status::hibernation::HIBERNATION_MESSAGE;

/// Name of the container that runs Synod. Admission can add others.
const CONTAINER: &str = "synod";

/// Port of a replica for clients.
pub(crate) const CLIENT_PORT: u16 = 5678;
/// Port of a replica for other replicas.
const PEER_PORT: u16 = 5680;
/// Port of a replica for administrators and the operator.
pub(crate) const ADMIN_PORT: u16 = 5681;
/// Port of a replica for metrics and health checks.
pub(crate) const METRICS_PORT: u16 = 9090;
/// The port for etcd clients.
const ETCD_PORT: u16 = 2379;

/// The volume with the Secret `spec.etcd.tlsSecretName`.
const ETCD_TLS_VOLUME: &str = "etcd-tls";
/// The port for Atomix clients of 2019.
pub(crate) const ATOMIX_2019_PORT: u16 = 5677;
/// All ports of a replica, with their names.
const PORTS: [(&str, u16); 6] = [
    ("client", CLIENT_PORT),
    ("peer", PEER_PORT),
    ("admin", ADMIN_PORT),
    ("metrics", METRICS_PORT),
    ("etcd", ETCD_PORT),
    ("atomix-2019", ATOMIX_2019_PORT),
];

/// Maximum number of pods of a StatefulSet, with its [spares].
const PODS_MAX: u32 = 2 * REPLICAS_MAX;

/// Delay until the next reconciliation after a step was taken.
const AFTER_STEP: Duration = Duration::from_millis(50);
/// Delay while the group is not settled yet.
const UNSETTLED: Duration = Duration::from_millis(500);
/// Delay if the group matches its spec. Replicas do not notify the operator when their leader changes.
const SETTLED: Duration = Duration::from_secs(10);

/// Shared by the reconciliations of all groups.
pub(crate) struct Context {
    pub(crate) client: Client,
    /// For [`destroy`].
    pub(crate) client_without_retries: Client,
    pub(crate) cache: Arc<Cache>,
    pub(crate) directory: Arc<ClusterDirectory>,
    pub(crate) answers: Answers,
    pub(crate) connections: Connections,
    pub(crate) stalls: GroupStalls,
    pub(crate) events: EventCache,
    pub(crate) verified: Arc<registers::VerifiedGroups>,
    pub(crate) restores: Restores,
    pub(crate) recorder: Recorder,
    /// Image of replicas. `spec.pod.image` of a group overrides it.
    pub(crate) image: String,
    pub(crate) cluster: ClusterSettings,
    /// Namespace of the operator, from which it connects to replicas.
    pub(crate) operator_namespace: String,
}

impl Context {
    fn writer<'a>(&'a self, scope: &'a Scope, group: &PartitionGroup, is_dry_run: bool) -> Writer<'a> {
        Writer {
            client: self.client.clone(),
            field_manager: names::PARTITION_GROUP_FIELD_MANAGER,
            namespace: scope.namespace.clone(),
            owner: owner(group),
            is_dry_run,
            common: &scope.common,
            answers: &self.answers,
            differed: None,
        }
    }
}

/// A reconciliation failed and must be retried.
#[derive(Debug, thiserror::Error)]
pub(crate) enum GroupError {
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
    #[error("cannot apply spec.storage.whenDeleted and whenScaled to a volume claim: {}", api_message(.0))]
    Claim(#[source] kube::Error),
    /// The finalizer could not be written.
    #[error("cannot write the finalizer for spec.storage.whenDeleted: {}", api_message(.0))]
    Finalizer(#[source] kube::Error),
    /// The status could not be written.
    #[error("cannot write the status: {0}")]
    Status(#[source] kube::Error),
}

/// Identity of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Scope {
    namespace: String,
    name: String,
    uid: String,
    /// UID of the group whose data it has: its own, or that of a deleted or restored group.
    data_of: String,
    /// The names of its Service and its ServiceAccount, if they are not [its own](neighbors).
    service: Option<String>,
    account: Option<String>,
    common: CommonMetadata,
}

impl Scope {
    fn of(group: &PartitionGroup) -> Self {
        let uid = group.uid().unwrap_or_default();
        Self {
            namespace: group.namespace().unwrap_or_default(),
            name: group.name_any(),
            data_of: group.spec.storage.restore_from.clone().unwrap_or_else(|| uid.clone()),
            uid,
            common: group.spec.common_metadata.clone().unwrap_or_default(),
            ..Self::default()
        }
    }

    fn service(&self) -> &str {
        self.service.as_ref().unwrap_or(&self.name)
    }

    fn account(&self) -> &str {
        self.account.as_ref().unwrap_or(&self.name)
    }

    /// Name of the group in requests to replicas.
    fn label(&self) -> String {
        format!("{}/{}", self.namespace, self.name)
    }

    /// Name of the StatefulSet and the budget of a set.
    fn set(&self, set: SetId) -> String {
        names::partition(&self.name, set.namesake())
    }

    fn pod(&self, set: SetId, ordinal: u32) -> String {
        names::pod(&self.name, set.namesake(), ordinal)
    }

    fn claim(&self, set: SetId, ordinal: u32) -> String {
        names::volume_claim(&self.name, set.namesake(), ordinal)
    }

    /// Name of a Synod node. It includes the namespace, so it is unique in the cluster.
    fn node(&self, set: SetId, ordinal: u32) -> String {
        format!("{}/{}", self.namespace, self.pod(set, ordinal))
    }
}

/// Reconciles a group once.
///
/// # Errors
/// [`GroupError`] if the reconciliation must be retried. The status then has the error, too.
pub(crate) async fn reconcile(group: Arc<PartitionGroup>, context: Arc<Context>) -> Result<Next, GroupError> {
    let scope = Scope::of(&group);
    let freshness = &context.cache.freshness;
    let is_deleted = group.metadata.deletion_timestamp.is_some();
    if !freshness.is_listed(&scope.namespace) || is_deleted && freshness.stale(&scope.namespace).is_some() {
        return Ok(Next::requeue(UNSETTLED));
    }
    if is_deleted {
        // Kubernetes deletes the other objects of the group.
        context.connections.forget(&scope.namespace, &scope.name);
        context.stalls.forget(&scope);
        let is_done = retention::finalize(&context, &scope, &group).await.map_err(GroupError::Claim)?;
        return Ok(if is_done { Next::await_change() } else { Next::requeue(AFTER_STEP) });
    }
    let finalizer = retention::follow_policy(&context, &group).await.map_err(GroupError::Finalizer);
    if matches!(finalizer, Ok(true)) {
        return Ok(Next::requeue(AFTER_STEP));
    }
    let scope = neighbors::with_names(&context, &group, scope).await;
    let mut state = GroupState::find(&context.cache, scope, &group);
    let with_sets = stored_layout::with_stored_sets(&state.scope, &group, &state.sets);
    if let Some(group) = &with_sets {
        state = GroupState::find(&context.cache, state.scope, group);
    }
    let adopted = state.adopt(&context).await;
    if matches!(adopted, Ok(true)) {
        return Ok(Next::requeue(AFTER_STEP));
    }
    let renewed = state.observe(&context).await;
    let revoked = state.revoke(&context).await.map_err(GroupError::from);

    let bootstrapped = match adopted {
        Ok(_) => state.bootstrap(&context).await,
        Err(error) => Err(error),
    };
    state.plan(&context).await;

    let applied = match bootstrapped {
        Ok(()) => state.apply(&context).await,
        Err(error) => Applied { has_acted: false, outcome: Err(error) },
    };
    let volumes = state.apply_volumes(&context).await;

    // No failure prevents the status. It gets the first error in this order.
    let outcome = applied.outcome.and(renewed).and(revoked).and(finalizer).and(volumes);
    state.obstacles.add(ObstacleKind::WriteFailed, outcome.as_ref().err().map(ToString::to_string));
    let delay = state.publish(&context, applied.has_acted).await?;
    outcome.map(|()| Next::requeue(delay))
}

fn owner(group: &PartitionGroup) -> OwnerReference {
    group.controller_owner_ref(&()).unwrap_or_default()
}
