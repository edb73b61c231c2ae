//! Which pods a drain can evict. Pure.
//!
//! The PodDisruptionBudget of a set counts ready pods, and allows one eviction. It blocks all of them while a pod is not ready, or a
//! partition is on two sets. The operator then exempts the pods of a cordoned node that every partition can spare.
//!
//! Invariants:
//! - Only a budget that allows no eviction has exemptions, so the two never add up.
//! - The exempt pods of a group are on one Kubernetes node. Cordoned nodes take turns, because nothing shows which one is drained.

use std::collections::BTreeMap;

use k8s_openapi::jiff::Timestamp;
use synod_controller::membership::{Observation, copies, tolerated_failures};

use crate::kubernetes::group::node_set::{NodeSet, ReplicaObjects, SetId, parse_pod, replica_of};
use crate::kubernetes::group::observe::pod_state::pod_state;
use crate::kubernetes::group::partition::{Partition, hosted};
use crate::kubernetes::group::state::GroupState;

/// The length of a turn.
const TURN_SECONDS: u64 = 45;

/// A turn begins without exemptions, so that the evictions of the last one are known.
const PAUSE_SECONDS: u64 = 15;

/// Whether the budget of a set allows one unavailable pod. In a shared set, the readiness of a pod does not show that each of
/// its partitions can spare another one.
pub(crate) fn allows_one(state: &GroupState<'_>, set: &NodeSet) -> bool {
    // A pod that is not ready uses the budget up, so only this one can be evicted.
    let pods = set.replicas.iter().map(|replica| pod_state(&state.scope, set, replica));
    let unready = pods.filter(|pod| pod.exists).find(|pod| !pod.is_ready);
    let has_spare_member = |observation: &Observation| match &unready {
        Some(pod) => {
            copies(observation, |node| node != pod.node).is_some_and(|(copies, needed)| copies >= needed)
        }
        None => tolerated_failures(observation) > Some(0),
    };
    // With two sets, each budget would allow an eviction.
    let can_spare = |it: &Partition| {
        !it.changes_sets() && (state.group.spec.replicas == 1 || has_spare_member(&it.observation))
    };
    !state.is_shared() || hosted(&state.partitions, set.id).all(can_spare)
}

/// The sets and ordinals of the pods that no budget must cover.
pub(crate) fn exempt_pods(state: &GroupState<'_>, now: Timestamp) -> Vec<(SetId, u32)> {
    let mut cordoned = BTreeMap::<&str, Vec<_>>::new();
    for set in
        state.sets.iter().filter(|set| set.replicas.iter().any(|it| it.is_cordoned) && is_blocked(state, set))
    {
        for replica in set.replicas.iter().filter(|it| it.is_cordoned && !it.is_pod_going()) {
            cordoned.entry(replica.host().unwrap_or_default()).or_default().push((set, replica));
        }
    }
    let mut nodes: Vec<_> = cordoned.iter().map(|(node, pods)| (node, spare_pods(state, pods))).collect();
    nodes.retain(|(_, pods)| !pods.is_empty());
    let second = now.as_second().unsigned_abs();
    if nodes.is_empty() || nodes.len() > 1 && second % TURN_SECONDS < PAUSE_SECONDS {
        return Vec::new();
    }
    let (node, pods) = nodes.swap_remove((second / TURN_SECONDS) as usize % nodes.len());
    let mut others = cordoned.iter().filter(|(other, _)| *other != node).flat_map(|(_, pods)| pods);
    if others.any(|(_, replica)| replica.is_exempt) { Vec::new() } else { pods }
}

fn is_blocked(state: &GroupState<'_>, set: &NodeSet) -> bool {
    !allows_one(state, set) || set.replicas.iter().any(|it| !pod_state(&state.scope, set, it).is_ready)
}

/// As many of these pods as can be evicted together.
fn spare_pods(state: &GroupState<'_>, pods: &[(&NodeSet, &ReplicaObjects)]) -> Vec<(SetId, u32)> {
    let mut spare = Vec::new();
    for (set, replica) in pods {
        spare.push((set.id, replica.ordinal));
        if !hosted(&state.partitions, set.id).all(|it| continues_without(state, &it.observation, &spare)) {
            spare.pop();
        }
    }
    spare
}

fn continues_without(state: &GroupState<'_>, observation: &Observation, pods: &[(SetId, u32)]) -> bool {
    let is_evicted = |node: &str| parse_pod(node).is_some_and(|pod| pods.contains(&pod));
    // A pod that terminates can still respond.
    let stays = |node: &str| {
        !is_evicted(node)
            && replica_of(&state.sets, node)
                .is_some_and(|(_, it)| !it.is_pod_going() && !it.is_claim_deleted())
    };
    let members = observation.leader().into_iter().flat_map(|(_, leader)| &leader.members);
    let has = |votes| members.clone().any(|it| it.votes == votes && is_evicted(&it.node));
    // A learner can take the vote of another node before the budget changes again.
    let margin = usize::from(has(false) && !has(true));
    copies(observation, stays).is_some_and(|(copies, needed)| copies >= needed + margin)
}
