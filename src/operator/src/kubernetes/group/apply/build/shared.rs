//! How the objects of a group differ if its partitions share sets.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::EnvVar;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::ResourceExt as _;
use synod_api::v1alpha1::PartitionGroupSpec;
use synod_api::{labels, names};
use synod_types::PartitionId;

use super::{DesiredObjects, budgets, pod_labels};
use crate::kubernetes::group::node_set::SetId;
use crate::kubernetes::group::{CLIENT_PORT, CONTAINER, Scope};

/// Where the partitions are, and the state of the sets.
pub(crate) struct Shared {
    /// For each partition, the set that has most of its voters.
    pub(crate) serving: BTreeMap<PartitionId, SetId>,
    /// For each set that has pods, or has had some: whether each of its partitions can spare a pod. The readiness of the pods does
    /// not show that.
    pub(crate) allows_evictions: BTreeMap<SetId, bool>,
}

/// Changes the objects.  The pod template is the same for every number of sets.
pub(crate) fn share(desired: &mut DesiredObjects, scope: &Scope, spec: &PartitionGroupSpec, shared: &Shared) {
    let Scope { name, namespace, .. } = scope;
    let number = |labels: &BTreeMap<String, String>| labels.get(labels::PARTITION)?.parse::<u32>().ok();
    let exists = |set: u32| shared.allows_evictions.contains_key(&SetId(set));
    desired.services.retain_mut(|service| match number(service.labels()) {
        Some(id) if service.name_any() == names::partition(name, PartitionId(id)) => {
            let serving = shared.serving.get(&PartitionId(id));
            service.spec.get_or_insert_default().selector =
                serving.map(|set| pod_labels(name, set.namesake()));
            true
        }
        other => other.is_none_or(exists),
    });
    desired.budgets.retain_mut(|budget| {
        let allows = number(budget.labels()).and_then(|set| shared.allows_evictions.get(&SetId(set)));
        if allows == Some(&false) {
            budgets::close(budget);
        }
        allows.is_some()
    });
    desired.policies.retain_mut(|policy| {
        let rules = policy.spec.iter_mut().flat_map(|spec| spec.ingress.iter_mut().flatten());
        let peer = Some(IntOrString::String("peer".to_owned()));
        let of_peers = rules.filter(|rule| rule.ports.iter().flatten().any(|port| port.port == peer));
        for source in of_peers.flat_map(|rule| rule.from.iter_mut().flatten()) {
            source
                .pod_selector
                .get_or_insert_default()
                .match_labels
                .get_or_insert_default()
                .remove(labels::PARTITION);
        }
        number(policy.labels()).is_none_or(exists)
    });
    let variables = [
        ("SYNOD_PARTITION_ADDRESSES", format!("{name}-p{{partition}}.{namespace}.svc:{CLIENT_PORT}")),
        ("SYNOD_IN_SET", true.to_string()),
        ("SYNOD_SHARED_STATE_LIMIT", true.to_string()),
        ("SYNOD_BALANCE_LEADERS", spec.balance_leaders.unwrap_or(true).to_string()),
    ];
    let pods = desired.sets.iter_mut().flat_map(|set| &mut set.spec.template.spec);
    for container in pods.flat_map(|pod| &mut pod.containers).filter(|it| it.name == CONTAINER) {
        let env = container.env.get_or_insert_default();
        env.retain(|it| variables.iter().all(|(name, _)| it.name != *name));
        env.extend(variables.clone().map(|(name, value)| EnvVar {
            name: name.to_owned(),
            value: Some(value),
            value_from: None,
        }));
    }
}
