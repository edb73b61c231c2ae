//! Writes the objects of a group, in an order that loses no volume and no pod.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use kube::runtime::reflector::ObjectRef;
use serde_json::json;
use synod_api::labels;

use super::build::{self, DesiredObjects, SetSize, Shared};
use super::destroy::Destroyer;
use super::{metadata, retention, volumes};
use crate::kubernetes::apply::{ApplyError, Writer};
use crate::kubernetes::cache::Cache;
use crate::kubernetes::group::node_set::{
    HIBERNATED_PODS, NodeSet, RESUMED_AT, has_same_spec, replica_count,
};
use crate::kubernetes::group::observe::kept_volumes;
use crate::kubernetes::group::obstacle::ObstacleKind;
use crate::kubernetes::group::plan::hibernation::{self, Scaling};
use crate::kubernetes::group::plan::{drains, retries, separation};
use crate::kubernetes::group::state::GroupState;
use crate::kubernetes::group::{Context, GroupError};

/// The writes of one reconciliation.
pub(crate) struct Writes<'a> {
    pub(crate) context: &'a Context,
    pub(crate) state: &'a GroupState<'a>,
}

/// `None` in a group without sets.
fn shared(state: &GroupState<'_>) -> Option<Shared> {
    let existing = state.sets.iter().filter(|set| set.stateful_set.is_some() || !set.replicas.is_empty());
    state.is_shared().then(|| Shared {
        serving: state.partitions.iter().map(|it| (it.id, it.serving_set())).collect(),
        allows_evictions: existing.map(|set| (set.id, drains::allows_one(state, set))).collect(),
    })
}

impl Writes<'_> {
    /// Writes the objects that differ from the spec. Returns the first of them.
    pub(crate) async fn write(&self) -> Result<Option<String>, GroupError> {
        let Self { context, state } = *self;
        let deleted = self.delete_unneeded_claims().await;
        let applied = self.apply(false, matches!(deleted, Ok(true))).await;
        let lifted = self.lift_separation().await;
        retention::unless_changed(deleted).map_err(GroupError::Claim)?;
        let differed = applied?;
        lifted?;
        self.retry_denied_pods().await?;
        // The API server has accepted the rest of the spec, so it also accepts the next StatefulSet.
        for set in &state.sets {
            if let Some(outdated) = set.stateful_set.as_deref().filter(|_| self.needs_new_set(set)) {
                volumes::delete_set(&context.client, &state.scope, outdated).await?;
            }
        }
        Ok(differed)
    }

    /// Labels the pods of the sets whose [separation] is lifted, and removes the label from all others.
    pub(crate) async fn lift_separation(&self) -> Result<(), ApplyError> {
        let Self { context, state } = *self;
        let mut writer = context.writer(&state.scope, state.group, false);
        for set in &state.sets {
            let is_lifted = separation::is_lifted(set);
            for pod in set.replicas.iter().filter_map(|replica| replica.pod.as_deref()) {
                let differs = pod.labels().contains_key(labels::MAY_SHARE_NODE) != is_lifted;
                let label = json!({labels::MAY_SHARE_NODE: is_lifted.then_some("true")});
                metadata::merge(&mut writer, pod, differs.then(|| json!({"metadata": {"labels": label}})))
                    .await?;
            }
        }
        Ok(())
    }

    /// Any change of a StatefulSet ends the backoff of its controller.
    async fn retry_denied_pods(&self) -> Result<(), ApplyError> {
        let Self { context, state } = *self;
        let now = Timestamp::now();
        let due = state.sets.iter().filter(|set| retries::is_due(state, set, now));
        for stateful_set in Vec::from_iter(due.filter_map(|set| set.stateful_set.as_deref())) {
            let patch = json!({"metadata": {"annotations": {retries::RETRIED_AT: format!("{now:.0}")}}});
            metadata::merge(&mut context.writer(&state.scope, state.group, false), stateful_set, Some(patch))
                .await?;
        }
        Ok(())
    }

    /// Returns whether the StatefulSets can shrink. Afterward, such claims look like those that were retained earlier.
    async fn delete_unneeded_claims(&self) -> Result<bool, kube::Error> {
        let mut can_shrink = !self.state.obstacles.has(ObstacleKind::StaleCache);
        let destroyer = Destroyer::new(self.context, self.state.group);
        for set in &self.state.sets {
            can_shrink &= destroyer.delete_unneeded_claims(self.state, set).await?;
        }
        Ok(can_shrink)
    }

    /// Lets the budgets cover all pods again. An exemption is safe only while the operator follows the members.
    pub(crate) async fn end_exemptions(&self) -> Result<(), ApplyError> {
        let Self { context, state: state @ GroupState { scope, group, .. } } = *self;
        for set in state.sets.iter().filter(|set| set.replicas.iter().any(|it| it.is_exempt)) {
            let name = ObjectRef::new(&scope.set(set.id)).within(&scope.namespace);
            let Some(budget) = context.cache.budgets.get(&name) else { continue };
            let allowed = u8::from(drains::allows_one(state, set));
            let patch = json!({"spec": {"selector": {"matchExpressions": null}, "maxUnavailable": allowed}});
            metadata::merge(&mut context.writer(scope, group, false), &*budget, Some(patch)).await?;
        }
        Ok(())
    }

    /// Removes the records of the sets that have resumed. In a paused group, they would count as a difference from the spec.
    pub(crate) async fn end_resumes(&self) -> Result<(), ApplyError> {
        let Self { context, state } = *self;
        let mut writer = context.writer(&state.scope, state.group, false);
        stop_or_resume(&mut writer, state, |scaling| *scaling == Scaling::Release).await
    }

    /// Returns the first object that differs from the spec.
    pub(crate) async fn compare(&self) -> Result<Option<String>, GroupError> {
        Ok(self.apply(true, true).await?)
    }

    async fn apply(&self, is_dry_run: bool, can_shrink: bool) -> Result<Option<String>, ApplyError> {
        let Self { context, state: state @ GroupState { scope, group, .. } } = *self;
        let cache = &context.cache;
        let ranges = cache.limit_ranges.state_filter(|it| it.metadata.namespace == group.metadata.namespace);
        let spec = build::with_default_requests(&group.spec, &ranges);
        let spec = build::with_operator_defaults(spec, &context.image, &context.cluster);
        let mut sizes: Vec<_> = state.sets.iter().map(|set| self.size(set, can_shrink)).collect();
        if is_dry_run {
            // This record is no part of the spec, so it must not count as a difference.
            for size in &mut sizes {
                let budget = cache.budgets.get(&ObjectRef::new(&scope.set(size.id)).within(&scope.namespace));
                size.observed_generation = budget.and_then(|budget| build::budgets::set_generation(&budget));
            }
        }
        let mut desired = build::build(
            scope,
            &spec,
            &context.image,
            &context.operator_namespace,
            &context.cluster.metrics_clients,
            &sizes,
        );
        if let Some(shared) = shared(state) {
            build::share(&mut desired, scope, &group.spec, &shared);
        }
        build::exempt(&mut desired.budgets, &scope.name, &drains::exempt_pods(state, Timestamp::now()));
        let startable =
            state.sets.iter().filter(|set| self.is_startable(set) && !hibernation::holds(state, set));
        let startable: BTreeMap<_, _> = startable.map(|set| (scope.set(set.id), set)).collect();
        desired.sets.retain_mut(|set| {
            let Some(observed) = startable.get(&set.name_any()) else { return false };
            // It has the claim template of the observed StatefulSet, with which no other one may be created.
            set.metadata.uid = observed.stateful_set.as_deref().and_then(StatefulSet::uid);
            true
        });
        let mut writer = context.writer(scope, group, is_dry_run);
        apply_all(&mut writer, cache, desired).await.map_err(|error| match error {
            ApplyError::NotOwned { kind, name }
                if kind == "Service" && Some(&name) == scope.service.as_ref() =>
            {
                ApplyError::ServiceTaken(name)
            }
            error => error,
        })?;
        stop_or_resume(&mut writer, state, |_| true).await?;
        metadata::apply(&mut writer, cache, state).await?;
        if group.spec.disruption_budgets == Some(false) {
            for set in &state.sets {
                writer.delete(&cache.budgets, &scope.set(set.id)).await?;
            }
        }
        for set in &state.sets {
            let Some(known) = set.stateful_set.as_deref() else { continue };
            // The plans are based on earlier versions of the StatefulSets than this comparison.
            let is_latest = cache
                .sets
                .get(&ObjectRef::from_obj(known))
                .is_some_and(|latest| has_same_spec(&latest, known));
            if !is_latest || self.needs_new_set(set) {
                writer.note_difference(known);
            }
        }
        Ok(writer.differed)
    }

    /// Pods without a certificate Secret could not start, and the kubelet would retry them with increasing delays.
    fn is_startable(&self, set: &NodeSet) -> bool {
        let GroupState { certificates, obstacles, .. } = self.state;
        let can_create = !obstacles.has(ObstacleKind::KeptClaims) && !set.replicas.is_empty();
        !certificates.without_certificate.contains(&set.id.namesake())
            && (can_create || set.stateful_set.is_some())
    }

    /// Whether a StatefulSet creates other claims than the spec has, and a new one would continue with all of its pods and their data.
    fn needs_new_set(&self, set: &NodeSet) -> bool {
        let GroupState { scope, group, obstacles, .. } = self.state;
        let Some(stateful_set) = set.stateful_set.as_deref() else { return false };
        let adopted_from = group.status.as_ref().and_then(|status| status.adopted_from.as_ref());
        let recorded = group.spec.storage.restore_from.as_ref().or(adopted_from).unwrap_or(&scope.uid);
        !hibernation::holds(self.state, set)
            && !volumes::has_current_template(stateful_set, &group.spec)
            && set.replicas.iter().any(|replica| replica.desired)
            && !set.shrinks_first(group.spec.replicas)
            && *recorded == scope.data_of
            && !obstacles.has(ObstacleKind::KeptClaims)
            && self.is_startable(set)
            && kept_volumes::has_own_claims(scope, set, &group.spec)
    }

    fn size(&self, set: &NodeSet, can_shrink: bool) -> SetSize {
        let stateful_set = set.stateful_set.as_deref();
        let existing = stateful_set.map_or(0, replica_count);
        let pods = if self.needs_new_set(set) {
            // The next StatefulSet creates the claims of further pods.
            existing
        } else if can_shrink {
            set.pods
        } else {
            set.pods.max(existing)
        };
        let template = stateful_set.and_then(|it| it.spec.volume_claim_templates.as_ref()?.first());
        let requested = stateful_set.map_or_else(
            || Some(volumes::request(&self.state.group.spec)),
            |it| it.annotations().get(volumes::REQUESTED).cloned(),
        );
        let observed_generation = set.observed_generation();
        let is_separated = separation::is_required(&self.state.group.spec, set, &self.context.image);
        SetSize { id: set.id, pods, observed_generation, claim: template.cloned(), requested, is_separated }
    }
}

/// A merge patch changes no template, and also removes a record that another field manager has restored.
async fn stop_or_resume(
    writer: &mut Writer<'_>,
    state: &GroupState<'_>,
    is_selected: fn(&Scaling) -> bool,
) -> Result<(), ApplyError> {
    let now = Timestamp::now();
    for set in &state.sets {
        let Some(stateful_set) = set.stateful_set.as_deref() else { continue };
        let (recorded, resumed, replicas) = match hibernation::scaling(state, set, now).filter(is_selected) {
            Some(Scaling::Stop(pods)) => (Some(pods.to_string()), None, 0),
            Some(Scaling::Resume(pods)) => (None, Some(format!("{now:.0}")), pods),
            Some(Scaling::Release) => (None, None, replica_count(stateful_set)),
            Some(Scaling::Keep) | None => continue,
        };
        let annotations = json!({HIBERNATED_PODS: recorded, RESUMED_AT: resumed});
        let metadata =
            json!({"annotations": annotations, "resourceVersion": stateful_set.resource_version()});
        metadata::merge(
            writer,
            stateful_set,
            Some(json!({"metadata": metadata, "spec": {"replicas": replicas}})),
        )
        .await?;
    }
    Ok(())
}

/// Applies all objects that differ from the desired state, dependencies first.
///
/// # Errors
/// The first failure. The remaining objects are not written.
async fn apply_all(
    writer: &mut Writer<'_>,
    cache: &Cache,
    desired: DesiredObjects,
) -> Result<(), ApplyError> {
    let DesiredObjects { account, services, budgets, policies, sets } = desired;
    if let Some(account) = account {
        writer.apply(&cache.accounts, account).await?;
    }
    for service in services {
        writer.apply(&cache.services, service).await?;
    }
    for budget in budgets {
        writer.apply(&cache.budgets, budget).await.map_err(|error| match &error {
            ApplyError::WriteFailed { source: kube::Error::Api(status), .. }
                if matches!(status.code, 400 | 403 | 422) =>
            {
                ApplyError::BudgetDenied(Box::new(error))
            }
            _ => error,
        })?;
    }
    for policy in policies {
        writer.apply(&cache.policies, policy).await?;
    }
    for set in sets {
        writer.apply(&cache.sets, set).await?;
    }
    Ok(())
}
