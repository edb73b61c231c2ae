//! The limits of a partition. Those that the spec does not set follow the memory of the nodes, and their [volumes](volume).

pub mod volume;

use synod_api::v1alpha1::PartitionGroupSpec;
use synod_types::Limits;

use crate::membership::Observation;

/// Minimum limit that is derived from memory.
const STATE_BYTES_MIN: u64 = 16 << 20;

/// The resources of a node.
#[derive(Clone, Copy, Debug)]
pub struct Resources {
    /// The memory limit in bytes, if there is one.
    pub memory: Option<u64>,
}

/// The limits of a partition, whatever its volumes are. A running replica with less memory lowers the limit of the state at once. The limit rises
/// only when all nodes have the memory. So a node that cannot run changes nothing for the others.
///
/// `nodes` has the order of the observation, with `None` for a missing node. It is empty if the host limits no resources.
pub fn of(spec: &PartitionGroupSpec, observation: &Observation, nodes: &[Option<Resources>]) -> Limits {
    let limits = spec.limits();
    let limit = |node: &Option<Resources>| for_memory(spec, node.as_ref()?.memory?);
    let for_all = nodes.iter().filter_map(limit).fold(limits.state_bytes, u64::min);
    let Some(current) = current(observation).filter(|_| !is_state_limited(spec)) else {
        return Limits { state_bytes: for_all, ..limits };
    };
    let running = nodes.iter().zip(&observation.nodes).filter(|(_, node)| node.running().is_some());
    let for_running = running.filter_map(|(node, _)| limit(node)).fold(limits.state_bytes, u64::min);
    let raised = if nodes.iter().all(Option::is_some) { current.max(for_all) } else { current };
    Limits { state_bytes: raised.min(for_running), ..limits }
}

/// The limit of the state, if this memory lowers it: half of the memory after the change history is subtracted, so that a
/// replica is never killed for lack of memory.
pub fn for_memory(spec: &PartitionGroupSpec, memory: u64) -> Option<u64> {
    let limits = spec.limits();
    let limit = (memory.saturating_sub(limits.history_bytes) / 2).max(STATE_BYTES_MIN);
    (limit < limits.state_bytes && !is_state_limited(spec)).then_some(limit)
}

/// The memory that a state of this size needs, rounded up.
pub fn needed_memory(spec: &PartitionGroupSpec, state_bytes: u64) -> u64 {
    let needed = state_bytes.saturating_mul(2).saturating_add(spec.limits().history_bytes);
    needed.next_multiple_of(STATE_BYTES_MIN)
}

/// Whether a node with this memory would be killed while it loads a state. One that is only above its limit still serves reads and
/// deletions. A limit in the spec overrides this estimate.
pub fn cannot_load(spec: &PartitionGroupSpec, memory: u64, state_bytes: u64) -> bool {
    let limit = for_memory(spec, memory).unwrap_or_else(|| spec.limits().state_bytes);
    state_bytes > limit.saturating_add(limit / 2).max(memory / 10 * 6)
}

/// The limit of the state that a partition has now.
pub fn current(observation: &Observation) -> Option<u64> {
    Some(observation.leader_or_newest()?.limits.as_ref()?.state_bytes)
}

fn is_state_limited(spec: &PartitionGroupSpec) -> bool {
    spec.limits.as_ref().is_some_and(|limits| limits.state_bytes.is_some())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::membership::{Replica, Running, scenario};

    /// The state limit for nodes with this memory, all in MiB. `-`: no node. `!` at the end: the replica does not run.
    fn state_limit_of(memory: &str, current: u64, of_spec: Option<u64>) -> u64 {
        let limits: Option<Box<_>> =
            Some(Box::new((&Limits { state_bytes: current << 20, ..Limits::default() }).into()));
        let (mut observation, mut nodes) = (scenario::observation("a=down b=down", ""), Vec::new());
        for (memory, node) in memory.split_whitespace().zip(&mut observation.nodes) {
            let mebibytes = memory.trim_end_matches('!').parse::<u64>().ok();
            nodes.push(mebibytes.map(|it| Resources { memory: Some(it << 20) }));
            if !memory.ends_with(['!', '-']) {
                node.replica = Replica::Running(Running { limits: limits.clone(), ..Running::default() });
            }
        }
        let spec =
            serde_json::from_value(json!({"partitions": 1, "limits": {"stateBytes": of_spec}})).unwrap();
        assert_eq!(of(&spec, &observation, &[]), spec.limits(), "on a host that limits no resources");
        of(&spec, &observation, &nodes).state_bytes >> 20
    }

    #[test]
    fn state_limit_follows_memory_of_running_nodes_unless_it_is_set() {
        for (memory, current, expected) in [
            ("1024 1024", 2_048, 448),
            ("1024! 2048!", 2_048, 448),
            ("65536 65536", 448, 2_048),
            ("100 1024", 448, 16),
            ("953 1024", 448, 412),
            ("8! 1024", 448, 448),
            ("1024! 2048", 448, 448),
            ("- 2048", 448, 448),
            ("2048! 2048", 448, 960),
        ] {
            assert_eq!(state_limit_of(memory, current, None), expected, "{memory}");
            assert_eq!(state_limit_of(memory, current, Some(999 << 20)), 999, "{memory}");
        }
    }
}
