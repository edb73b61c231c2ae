//! PodDisruptionBudget of a node set.

use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::ResourceExt as _;
use synod_api::{labels, names};

use super::{SetSize, metadata, pod_labels};
use crate::kubernetes::group::node_set::SetId;

/// The label that a StatefulSet gives each of its pods.
const POD_NAME: &str = "statefulset.kubernetes.io/pod-name";

/// Allows the eviction of one replica of a partition at a time. A replica is ready if it is a voter that has caught up.
///
/// While another replica is not ready, this also protects replicas that are not: they might be needed for a majority
/// soon. A single replica that is not ready can always be evicted, because no other replica can replace it.
///
/// The budget has the number of pods that must stay. With `maxUnavailable`, Kubernetes would derive that from the StatefulSet, but
/// only when a pod changes: after a scale-down of pods that a quota has denied, it would block all evictions.
pub(crate) fn budget(group: &str, size: &SetSize) -> PodDisruptionBudget {
    let id = size.id.namesake();
    let selector = LabelSelector { match_labels: Some(pod_labels(group, id)), ..LabelSelector::default() };
    let unhealthy = if size.pods > 1 { "IfHealthyBudget" } else { "AlwaysAllow" };
    let spec = PodDisruptionBudgetSpec {
        // The budget is written first, so it shrinks only after the StatefulSet has.
        min_available: Some(IntOrString::Int(size.pods.max(size.existing).saturating_sub(1).cast_signed())),
        selector: Some(selector),
        unhealthy_pod_eviction_policy: Some(unhealthy.to_owned()),
        ..PodDisruptionBudgetSpec::default()
    };
    let metadata = metadata(names::partition(group, id), labels::of_partition(group, id));
    PodDisruptionBudget { metadata, spec: Some(spec), ..PodDisruptionBudget::default() }
}

/// Lets a budget that allows one eviction allow none.
pub(crate) fn close(budget: &mut PodDisruptionBudget) {
    if let Some(IntOrString::Int(pods)) = &mut budget.spec.get_or_insert_default().min_available {
        *pods += 1;
    }
}

/// Lets the budget of stopped pods require none. Otherwise, the usual alerts of Kubernetes would report it.
pub(crate) fn open(budget: &mut PodDisruptionBudget) {
    budget.spec.get_or_insert_default().min_available = Some(IntOrString::Int(0));
}

/// Leaves the pods with these sets and ordinals out of their budgets, which then allow no other eviction: they need all remaining pods.
pub(crate) fn exempt(budgets: &mut [PodDisruptionBudget], group: &str, pods: &[(SetId, u32)]) {
    for budget in budgets {
        let own = pods.iter().filter(|(set, _)| names::partition(group, set.namesake()) == budget.name_any());
        let names: Vec<_> = own.map(|(set, ordinal)| names::pod(group, set.namesake(), *ordinal)).collect();
        if !names.is_empty() {
            let rule = LabelSelectorRequirement {
                key: POD_NAME.to_owned(),
                operator: "NotIn".to_owned(),
                values: Some(names),
            };
            let spec = budget.spec.get_or_insert_default();
            spec.selector.get_or_insert_default().match_expressions = Some(vec![rule]);
        }
    }
}

pub(crate) fn is_exempt(budget: &PodDisruptionBudget, pod: &str) -> bool {
    let rules = budget.spec.as_ref().and_then(|spec| spec.selector.as_ref()?.match_expressions.as_ref());
    rules.into_iter().flatten().flat_map(|rule| rule.values.iter().flatten()).any(|name| name == pod)
}
