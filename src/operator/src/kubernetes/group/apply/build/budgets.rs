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

/// Annotation of a budget: the generation of its StatefulSet that the controllers of Kubernetes have seen.
///
/// They derive the number of needed pods from the StatefulSet, but only when a pod or the budget changes. Without this change, a
/// scale-down of pods that a quota has denied would leave the budget waiting for them, and it would block all evictions.
const SET_GENERATION: &str = "synod.dev/set-generation";

/// Allows the eviction of one replica of a partition at a time. A replica is ready if it is a voter that has caught up.
///
/// While another replica is not ready, this also protects replicas that are not: they might be needed for a majority
/// soon. A single replica that is not ready can always be evicted, because no other replica can replace it.
pub(crate) fn budget(group: &str, size: &SetSize) -> PodDisruptionBudget {
    let id = size.id.namesake();
    let selector = LabelSelector { match_labels: Some(pod_labels(group, id)), ..LabelSelector::default() };
    let unhealthy = if size.pods > 1 { "IfHealthyBudget" } else { "AlwaysAllow" };
    let spec = PodDisruptionBudgetSpec {
        max_unavailable: Some(IntOrString::Int(1)),
        selector: Some(selector),
        unhealthy_pod_eviction_policy: Some(unhealthy.to_owned()),
        ..PodDisruptionBudgetSpec::default()
    };
    let mut metadata = metadata(names::partition(group, id), labels::of_partition(group, id));
    // In its first generation, a StatefulSet has had only one size.
    let changed = size.observed_generation.filter(|generation| *generation > 1);
    metadata.annotations = changed.map(|it| [(SET_GENERATION.to_owned(), it.to_string())].into());
    PodDisruptionBudget { metadata, spec: Some(spec), ..PodDisruptionBudget::default() }
}

/// The generation of its StatefulSet that an existing budget has recorded.
pub(crate) fn set_generation(budget: &PodDisruptionBudget) -> Option<i64> {
    budget.annotations().get(SET_GENERATION)?.parse().ok()
}

/// Lets a budget allow no eviction.
pub(crate) fn close(budget: &mut PodDisruptionBudget) {
    budget.spec.get_or_insert_default().max_unavailable = Some(IntOrString::Int(0));
}

/// Leaves the pods with these sets and ordinals out of their budgets, which then allow no other eviction.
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
            close(budget);
        }
    }
}

pub(crate) fn is_exempt(budget: &PodDisruptionBudget, pod: &str) -> bool {
    let rules = budget.spec.as_ref().and_then(|spec| spec.selector.as_ref()?.match_expressions.as_ref());
    rules.into_iter().flatten().flat_map(|rule| rule.values.iter().flatten()).any(|name| name == pod)
}
