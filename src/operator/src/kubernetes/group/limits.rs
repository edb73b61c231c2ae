//! The limits of the partitions of a group. Pure.
//!
//! Unless the spec limits the state, that limit follows the memory that the pods have. Admission can change it, and during
//! a rolling update it differs from the spec.

use k8s_openapi::api::core::v1::ResourceRequirements;
use synod_api::PartitionGroupSpec;
use synod_types::Limits;

use super::super::difference::thousandths;
use super::CONTAINER;
use super::lookup::{PartitionObjects, ReplicaObjects};
use super::observe::ObservedPartition;
use synod_controller::membership::Observation;

/// Minimum limit that is derived from the memory of a pod.
const STATE_BYTES_MIN: u64 = 16 << 20;

/// The limits of a partition. A running replica with less memory lowers the limit of the state at once. The limit rises
/// only when all pods have the memory. So a pod that cannot run changes nothing for the others.
pub(super) fn limits(
    spec: &PartitionGroupSpec,
    objects: &PartitionObjects,
    observation: &Observation,
) -> Limits {
    let limits = spec.limits();
    if is_state_limited(spec) {
        return limits;
    }
    let for_all = state_limit(&limits, objects.replicas.iter().filter_map(memory_of).min());
    let Some(current) = current_limit(observation) else { return Limits { state_bytes: for_all, ..limits } };
    let running =
        objects.replicas.iter().zip(&observation.nodes).filter(|(_, node)| node.running().is_some());
    let for_running = state_limit(&limits, running.filter_map(|(replica, _)| memory_of(replica)).min());
    let has_all_pods = objects.replicas.iter().all(|replica| replica.pod.is_some());
    let raised = if has_all_pods { current.max(for_all) } else { current };
    Limits { state_bytes: raised.min(for_running), ..limits }
}

/// Why the memory limit in the spec must not replace that of the pods: it leaves no room for the current state.
pub(super) fn memory_problem(
    spec: &PartitionGroupSpec,
    objects: &[PartitionObjects],
    observed: &[ObservedPartition],
) -> Option<String> {
    let memory = memory_limit(spec.pod.as_ref()?.resources.as_ref()?).filter(|_| !is_state_limited(spec))?;
    let limits = spec.limits();
    let limit = state_limit(&limits, Some(memory));
    let has_more =
        |replica: &ReplicaObjects| replica.pod.is_some() && memory_of(replica).is_none_or(|it| it > memory);
    let at_risk = objects.iter().zip(observed).filter(|(objects, observed)| {
        observed.state_bytes > limit
            && current_limit(&observed.observation) > Some(limit)
            && objects.replicas.iter().any(has_more)
    });
    let (objects, observed) = at_risk.max_by_key(|(_, observed)| observed.state_bytes)?;
    let needed = observed.state_bytes.saturating_mul(2).saturating_add(limits.history_bytes);
    // Such a state exceeds the default limit, however much memory there is.
    (limit < limits.state_bytes).then(|| {
        format!(
            "spec.pod.resources.limits.memory: {} allows a state of {limit} bytes, but partition {} has more: use more \
             than {}, or set spec.limits.stateBytes",
            mebibytes(memory),
            objects.id,
            mebibytes(needed.next_multiple_of(STATE_BYTES_MIN)),
        )
    })
}

/// The memory limit of the pods, as a quantity, if it is what limits the state of a partition.
pub(super) fn limiting_memory(spec: &PartitionGroupSpec, objects: &PartitionObjects) -> Option<String> {
    let memory = objects.replicas.iter().filter_map(memory_of).min().filter(|_| !is_state_limited(spec))?;
    let limits = spec.limits();
    (state_limit(&limits, Some(memory)) < limits.state_bytes).then(|| mebibytes(memory))
}

fn is_state_limited(spec: &PartitionGroupSpec) -> bool {
    spec.limits.as_ref().is_some_and(|limits| limits.state_bytes.is_some())
}

/// Half of the memory after the change history is subtracted, so that a replica is never killed for lack of memory. The
/// default is the maximum.
fn state_limit(limits: &Limits, memory: Option<u64>) -> u64 {
    let available = memory.unwrap_or(u64::MAX).saturating_sub(limits.history_bytes) / 2;
    limits.state_bytes.min(available).max(STATE_BYTES_MIN)
}

fn current_limit(observation: &Observation) -> Option<u64> {
    let any = || observation.running().max_by_key(|(_, running)| running.applied);
    let (_, replica) = observation.leader().or_else(any)?;
    replica.limits.as_ref().map(|limits| limits.state_bytes)
}

/// The memory limit of the Synod container. While it is resized in place, the smaller one.
fn memory_of(replica: &ReplicaObjects) -> Option<u64> {
    let pod = replica.pod.as_deref()?;
    let containers = pod.spec.iter().flat_map(|spec| &spec.containers);
    let statuses = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
    let all =
        containers.map(|it| (&it.name, &it.resources)).chain(statuses.map(|it| (&it.name, &it.resources)));
    all.filter(|(name, _)| *name == CONTAINER)
        .filter_map(|(_, resources)| memory_limit(resources.as_ref()?))
        .min()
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
    use synod_controller::membership::{Node, Replica, Role, Running};
    use synod_types::PartitionId;

    use super::*;

    /// The state limit in MiB for pods with these memory limits. `-`: no pod. `!` at the end: the replica does not run.
    fn state_limit_of(memory: &[&str], current: u64, of_spec: Option<u64>) -> u64 {
        let replica = |(memory, ordinal): (&&str, u32)| {
            let container =
                json!({"name": "synod", "resources": {"limits": {"memory": memory.trim_end_matches('!')}}});
            let sidecar = json!({"name": "proxy", "resources": {"limits": {"memory": "1Mi"}}});
            let pod = serde_json::from_value(json!({"spec": {"containers": [sidecar, container]}})).unwrap();
            let pod = (*memory != "-").then(|| Arc::new(pod));
            ReplicaObjects { ordinal, pod, claim: None, desired: true, warning: None }
        };
        let node = |memory: &&str| {
            let limits = Some(Box::new(Limits { state_bytes: current << 20, ..Limits::default() }));
            let running = Replica::Running(Running { role: Role::Leader, limits, ..Running::default() });
            Node {
                name: String::new(),
                peer_address: String::new(),
                client_address: String::new(),
                desired: true,
                replica: if memory.ends_with(['!', '-']) { Replica::Unreachable } else { running },
            }
        };
        let replicas = memory.iter().zip(0..).map(replica).collect();
        let objects =
            PartitionObjects { id: PartitionId(0), set: None, replicas, bootstrap_configuration: Ok(None) };
        let spec =
            serde_json::from_value(json!({"partitions": 1, "limits": {"stateBytes": of_spec}})).unwrap();
        limits(&spec, &objects, &Observation { nodes: memory.iter().map(node).collect() }).state_bytes >> 20
    }

    #[test]
    fn state_limit_follows_memory_of_running_pods_unless_it_is_set() {
        for (memory, current, expected) in [
            (&["1Gi", "1Gi"], 2_048, 448),
            (&["1Gi!", "2Gi!"], 2_048, 448),
            (&["64Gi", "64Gi"], 448, 2_048),
            (&["100Mi", "1Gi"], 448, 16),
            (&["1e9", "1Gi"], 448, 412),
            (&["8Mi!", "1Gi"], 448, 448),
            (&["1Gi!", "2Gi"], 448, 448),
            (&["-", "2Gi"], 448, 448),
            (&["2Gi!", "2Gi"], 448, 960),
        ] {
            assert_eq!(state_limit_of(memory, current, None), expected, "{memory:?}");
        }
        assert_eq!(state_limit_of(&["1Gi"], 448, Some(999 << 20)), 999);
    }
}
