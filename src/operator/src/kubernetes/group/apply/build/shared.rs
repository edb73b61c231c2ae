//! How the objects of a group differ if its partitions share sets.

use k8s_openapi::api::core::v1::EnvVar;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::ResourceExt as _;
use synod_api::v1alpha1::PartitionGroupSpec;
use synod_api::{labels, names};
use synod_types::PartitionId;

use super::{DesiredObjects, pod_labels};
use crate::kubernetes::group::{CLIENT_PORT, CONTAINER, Scope};

/// The state of a partition, and of the set with its number.
pub(crate) struct Shared {
    /// The set that has most voters of the partition.
    pub(crate) serving: PartitionId,
    /// Whether the set has pods, or has had some.
    pub(crate) exists: bool,
    /// Whether each of its partitions can spare a pod of it. The readiness of the pods does not show that.
    pub(crate) allows_evictions: bool,
}

/// Changes the objects. `shared` has an item for each partition. The pod template is the same for every number of sets.
pub(crate) fn share(
    desired: &mut DesiredObjects,
    scope: &Scope,
    spec: &PartitionGroupSpec,
    shared: &[Shared],
) {
    let Scope { name, namespace, .. } = scope;
    let of_partition = |labels: &std::collections::BTreeMap<String, String>| {
        let id: u32 = labels.get(labels::PARTITION)?.parse().ok()?;
        Some((PartitionId(id), shared.get(id as usize)?))
    };
    desired.services.retain_mut(|service| match of_partition(service.labels()) {
        Some((id, shared)) if service.name_any() == names::partition(name, id) => {
            service.spec.get_or_insert_default().selector = Some(pod_labels(name, shared.serving));
            true
        }
        other => other.is_none_or(|(_, shared)| shared.exists),
    });
    desired.budgets.retain_mut(|budget| {
        let Some((_, shared)) = of_partition(budget.labels()) else { return true };
        budget.spec.get_or_insert_default().max_unavailable =
            Some(IntOrString::Int(shared.allows_evictions.into()));
        shared.exists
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
        of_partition(policy.labels()).is_none_or(|(_, shared)| shared.exists)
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
