//! The memory that the pods have. Admission can change it, and during a rolling update it differs from the spec. Pure.

use k8s_openapi::api::core::v1::ResourceRequirements;
use synod_api::PartitionGroupSpec;
use synod_controller::decide::limits::{self, Resources};
use synod_types::Limits;

use super::super::difference::thousandths;
use super::CONTAINER;
use super::lookup::{PartitionObjects, ReplicaObjects};
use super::observe::ObservedPartition;
use synod_controller::membership::Observation;

/// The limits of a partition with these pods.
pub(super) fn limits(
    spec: &PartitionGroupSpec,
    objects: &PartitionObjects,
    observation: &Observation,
) -> Limits {
    limits::of(spec, observation, &objects.replicas.iter().map(resources_of).collect::<Vec<_>>())
}

/// Why the memory limit in the spec must not replace that of the pods: it leaves no room for the current state.
pub(super) fn memory_problem(
    spec: &PartitionGroupSpec,
    objects: &[PartitionObjects],
    observed: &[ObservedPartition],
) -> Option<String> {
    let memory = memory_limit(spec.pod.as_ref()?.resources.as_ref()?)?;
    let limit = limits::for_memory(spec, memory)?;
    let has_more = |pod: Resources| pod.memory.is_none_or(|it| it > memory);
    let at_risk = objects.iter().zip(observed).filter(|(objects, observed)| {
        observed.state_bytes > limit
            && limits::current(&observed.observation) > Some(limit)
            && objects.replicas.iter().filter_map(resources_of).any(has_more)
    });
    let (objects, observed) = at_risk.max_by_key(|(_, observed)| observed.state_bytes)?;
    Some(format!(
        "spec.pod.resources.limits.memory: {} allows a state of {limit} bytes, but partition {} has more: use more \
         than {}, or set spec.limits.stateBytes",
        mebibytes(memory),
        objects.id,
        mebibytes(limits::needed_memory(spec, observed.state_bytes)),
    ))
}

/// What to do about a full partition, if the memory of its pods limits its state.
pub(super) fn advice(spec: &PartitionGroupSpec, objects: &PartitionObjects) -> Option<String> {
    let memory = objects.replicas.iter().filter_map(|replica| resources_of(replica)?.memory).min()?;
    let memory = limits::for_memory(spec, memory).map(|_| mebibytes(memory))?;
    Some(format!(
        "delete data, or raise spec.pod.resources.limits.memory: this limit follows the {memory} that the pods have"
    ))
}

/// The resources of the Synod container. While it is resized in place, the smaller ones.
fn resources_of(replica: &ReplicaObjects) -> Option<Resources> {
    let pod = replica.pod.as_deref()?;
    let containers = pod.spec.iter().flat_map(|spec| &spec.containers);
    let statuses = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
    let all =
        containers.map(|it| (&it.name, &it.resources)).chain(statuses.map(|it| (&it.name, &it.resources)));
    let own = all.filter(|(name, _)| *name == CONTAINER);
    Some(Resources { memory: own.filter_map(|(_, resources)| memory_limit(resources.as_ref()?)).min() })
}

fn memory_limit(resources: &ResourceRequirements) -> Option<u64> {
    let text = resources.limits.as_ref()?.get("memory")?.0.as_str();
    let with_exponent = || {
        let (number, exponent) = text.split_once(['e', 'E'])?;
        thousandths(number)?.checked_mul(10_u128.checked_pow(exponent.parse().ok()?)?)
    };
    u64::try_from(thousandths(text).or_else(with_exponent)? / 1_000).ok()
}

fn mebibytes(bytes: u64) -> String {
    format!("{}Mi", bytes >> 20)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::json;

    use super::*;

    #[test]
    fn memory_is_the_limit_of_the_synod_container() {
        let container = |name, memory| json!({"name": name, "resources": {"limits": {"memory": memory}}});
        for (memory, bytes) in [("1Gi", 1 << 30), ("100Mi", 100 << 20), ("1e9", 1_000_000_000)] {
            let pod =
                json!({"spec": {"containers": [container("proxy", "1Mi"), container("synod", memory)]}});
            let pod = Some(Arc::new(serde_json::from_value(pod).unwrap()));
            let replica = ReplicaObjects { ordinal: 0, pod, claim: None, desired: true, warning: None };
            assert_eq!(resources_of(&replica).unwrap().memory, Some(bytes));
            assert!(resources_of(&ReplicaObjects { pod: None, ..replica }).is_none());
        }
    }
}
