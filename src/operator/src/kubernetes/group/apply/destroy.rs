//! The only place that removes pods and deletes volume claims. It reads the objects again and asks the [guard](crate::kubernetes::group::plan::guard).

use std::sync::Arc;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::api::policy::v1::Eviction;
use k8s_openapi::apimachinery::pkg::apis::meta::v1 as meta;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{DeleteOptions, ObjectMeta};
use kube::api::{DeleteParams, ListParams, PostParams, Preconditions};
use kube::{Api, Client, ResourceExt as _};
use serde_json::Value;
use synod_api::v1alpha1::PartitionGroup;
use synod_api::{labels, names};
use synod_controller::membership::Action;

use super::retention::unless_changed;
use crate::kubernetes::find::Find as _;
use crate::kubernetes::group::node_set::{NodeSet, ReplicaObjects, SetId, has_same_spec};
use crate::kubernetes::group::observe::lookup::belongs_to;
use crate::kubernetes::group::observe::pod_state::pod_state;
use crate::kubernetes::group::partition::Partition;
use crate::kubernetes::group::plan::guard::{Destruction, loses_data, permit};
use crate::kubernetes::group::state::GroupState;
use crate::kubernetes::group::{Context, PODS_MAX};
use crate::kubernetes::pod::Pod;

/// Executes the destructive steps of a group.
#[derive(Clone, Copy)]
pub(crate) struct Destroyer<'a> {
    /// Does not retry: a later attempt would rely on an old answer of the guard, and the whole group would wait for it.
    client: &'a Client,
    group: &'a PartitionGroup,
}

impl<'a> Destroyer<'a> {
    pub(crate) const fn new(context: &'a Context, group: &'a PartitionGroup) -> Self {
        Self { client: &context.client_without_retries, group }
    }

    fn api<K>(self) -> Api<K>
    where
        K: kube::Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>,
    {
        Api::namespaced(self.client.clone(), &self.group.namespace().unwrap_or_default())
    }

    fn of_set(self, set: SetId) -> ListParams {
        let group = self.group.name_any();
        ListParams::default().labels(&format!("{}={group},{}={set}", labels::GROUP, labels::PARTITION))
    }

    /// The set with its current pods and claims. `None` if the spec of the group or of the StatefulSet has changed. The
    /// operator might just have reverted an edit of its template: then the pods are not outdated.
    async fn current(self, set: &NodeSet) -> Result<Option<NodeSet>, kube::Error> {
        let Some(stateful_set) = set.stateful_set.as_deref() else { return Ok(None) };
        let name = self.group.name_any();
        let of_set = self.of_set(set.id);
        let group = self.api::<PartitionGroup>().get_metadata(&name).await?.metadata;
        let is_same =
            (&group.uid, group.generation) == (&self.group.metadata.uid, self.group.metadata.generation);
        if !is_same
            || !has_same_spec(&self.api::<StatefulSet>().get(&stateful_set.name_any()).await?, stateful_set)
        {
            return Ok(None);
        }
        let pods = self.api::<Pod>().list(&of_set).await?.items;
        let claims = self.api::<PersistentVolumeClaim>().list(&of_set).await?.items;
        let mut set = set.clone();
        for ReplicaObjects { ordinal, pod, claim, gives_up_volume, .. } in &mut set.replicas {
            let pod_name = names::pod(&name, set.id.namesake(), *ordinal);
            let claim_name = names::volume_claim(&name, set.id.namesake(), *ordinal);
            *pod = pods.iter().find(|it| it.name_any() == pod_name).cloned().map(Arc::new);
            let current = claims.iter().find(|it| it.name_any() == claim_name);
            *gives_up_volume &= current.and_then(|it| it.uid()) == claim.as_ref().and_then(|it| it.uid());
            *claim = current.cloned().map(Arc::new);
        }
        Ok(Some(set))
    }

    /// All sets of the group, of which those that `is_concerned` selects are [current](Self::current).
    async fn current_sets(
        self,
        state: &GroupState<'_>,
        is_concerned: impl Fn(SetId) -> bool,
    ) -> Result<Option<Vec<NodeSet>>, kube::Error> {
        let mut sets = state.sets.clone();
        for set in sets.iter_mut().filter(|set| is_concerned(set.id)) {
            let Some(current) = self.current(set).await? else { return Ok(None) };
            *set = current;
        }
        Ok(Some(sets))
    }

    /// Whether a membership action can be executed.
    pub(crate) async fn permits(
        self,
        state: &GroupState<'_>,
        partition: &Partition,
        action: &Action,
    ) -> bool {
        let is_safe = |guard| permit(Destruction::Action(guard, partition, action)).is_ok();
        if !loses_data(partition, action) {
            return is_safe(state.guard());
        }
        let Ok(Some(sets)) = self.current_sets(state, |set| partition.is_on(set)).await else { return false };
        is_safe(state.guard_with(&sets))
    }

    /// Removes a pod if it has not changed since it was observed, and returns whether it has. Its StatefulSet creates a new one.
    ///
    /// A running pod is evicted: the API server counts this eviction and those of other users together, and rejects it if
    /// the PodDisruptionBudget allows no more. A pod that is not running is deleted, because its replacement interrupts
    /// nothing, and the budget would keep a partition without ready pods as it is.
    pub(crate) async fn replace_pod(
        self,
        state: &GroupState<'_>,
        known: &NodeSet,
        ordinal: u32,
        is_running: bool,
    ) -> Result<bool, kube::Error> {
        let Some(sets) = &self.current_sets(state, |set| set == known.id).await? else { return Ok(false) };
        let Some(set) = known.id.find(sets) else { return Ok(false) };
        let pod = known.replica(ordinal).and_then(|replica| replica.pod.as_deref());
        let Some((pod, replica)) = pod.zip(set.replica(ordinal)) else { return Ok(false) };
        // An eviction that fails its precondition would still use up the budget, for two minutes.
        let has_changed = replica.pod.as_deref().and_then(Pod::resource_version) != pod.resource_version();
        if has_changed || permit(Destruction::Pod(state.guard_with(sets), set, ordinal)).is_err() {
            return Ok(false);
        }
        if let Some(claim) = replica.claim.as_deref()
            && pod_state(&state.scope, set, replica).needs_new_claim
        {
            // The claim goes first, or the next pod would use it. So make sure that the pod can follow.
            self.remove_pod(pod, is_running, true).await?;
            self.delete_claim(claim).await?;
        }
        self.remove_pod(pod, is_running, false).await.map(|()| true)
    }

    async fn remove_pod(self, pod: &Pod, is_running: bool, dry_run: bool) -> Result<(), kube::Error> {
        let (api, name, uid, resource_version) =
            (self.api::<Pod>(), pod.name_any(), pod.uid(), pod.resource_version());
        if !is_running {
            let preconditions = Some(Preconditions { uid, resource_version });
            let parameters = DeleteParams { preconditions, dry_run, ..DeleteParams::default() };
            return api.delete(&name, &parameters).await.map(drop);
        }
        // `Api::evict` sends preconditions under a name that the API server ignores.
        let eviction = Eviction {
            metadata: ObjectMeta { name: Some(name.clone()), ..ObjectMeta::default() },
            delete_options: Some(DeleteOptions {
                preconditions: Some(meta::Preconditions { uid, resource_version }),
                ..DeleteOptions::default()
            }),
        };
        let parameters = PostParams { dry_run, ..PostParams::default() };
        api.create_subresource("eviction", &name, &parameters, &eviction).await.map(|_: Value| ())
    }

    /// Deletes the claims of the pods that a set no longer needs, as far as the guard permits. Kubernetes keeps a claim until its pod
    /// is gone. Returns false if the spec has changed.
    pub(crate) async fn delete_unneeded_claims(
        self,
        state: &GroupState<'_>,
        known: &NodeSet,
    ) -> Result<bool, kube::Error> {
        let permitted = |sets: &[NodeSet]| -> Vec<_> {
            let Some(set) = known.id.find(sets) else { return Vec::new() };
            let unneeded = set.replicas.iter().filter(|it| it.ordinal >= set.pods && !it.is_claim_deleted());
            let permitted = unneeded
                .filter(|it| permit(Destruction::Claim(state.guard_with(sets), set, it.ordinal)).is_ok());
            permitted.filter_map(|replica| replica.claim.clone()).collect()
        };
        if permitted(&state.sets).is_empty() {
            return Ok(true);
        }
        let Some(sets) = self.current_sets(state, |set| set == known.id).await? else { return Ok(false) };
        for claim in permitted(&sets) {
            self.delete_claim(&claim).await?;
        }
        Ok(true)
    }

    /// Deletes a claim that no pod can use, if it never had a volume.
    pub(crate) async fn delete_leftover(self, claim: &PersistentVolumeClaim) -> Result<(), kube::Error> {
        match permit(Destruction::Leftover(claim)) {
            Ok(()) => unless_changed(self.delete_claim(claim).await),
            Err(_) => Ok(()),
        }
    }

    /// Deletes the claims of a group that is being deleted, as far as the guard permits. The group must have just been read.
    pub(crate) async fn delete_all_claims(self) -> Result<(), kube::Error> {
        let Self { group, .. } = self;
        let name = group.name_any();
        let uid = group.uid().unwrap_or_default();
        for set in (0..group.spec.partitions).map(SetId) {
            // Kubernetes removes the finalizer `orphan` after the owner references.
            let found =
                self.api::<StatefulSet>().find_metadata(&names::partition(&name, set.namesake())).await?;
            let is_orphaned = crate::kubernetes::finalizer::has(group, "orphan")
                || found.is_some_and(|found| !belongs_to(&found, &uid));
            let is_own = |claim: &PersistentVolumeClaim| {
                (0..PODS_MAX)
                    .any(|ordinal| claim.name_any() == names::volume_claim(&name, set.namesake(), ordinal))
            };
            for claim in &self.api().list(&self.of_set(set)).await?.items {
                if is_own(claim)
                    && permit(Destruction::ClaimOfGroup { group, set, claim, is_orphaned }).is_ok()
                {
                    self.delete_claim(claim).await?;
                }
            }
        }
        Ok(())
    }

    /// Fails if the claim has changed since it was read: it might have got a volume.
    async fn delete_claim(self, claim: &PersistentVolumeClaim) -> Result<(), kube::Error> {
        if claim.metadata.deletion_timestamp.is_some() {
            return Ok(());
        }
        let (namespace, name) = (claim.namespace(), claim.name_any());
        tracing::info!(namespace, claim = name, "deleting volume claim");
        let preconditions =
            Some(Preconditions { uid: claim.uid(), resource_version: claim.resource_version() });
        let parameters = DeleteParams { preconditions, ..DeleteParams::default() };
        self.api::<PersistentVolumeClaim>().delete(&name, &parameters).await.map(drop)
    }
}
