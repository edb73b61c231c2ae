//! When the pods of a set must run on different Kubernetes nodes. Pure.
//!
//! The scheduler checks that rule again whenever a pod is replaced. After the cluster has grown, it would keep a pod from a volume that
//! shares a node with another one. A change of the rule would restart all pods. So the rule counts only pods without a certain label, and
//! the operator lifts it by labeling the pods until the waiting one has its node.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::TopologySpreadConstraint;
use synod_api::v1alpha1::PartitionGroupSpec;

use crate::kubernetes::cache::HOSTNAME;
use crate::kubernetes::group::node_set::{NodeSet, ReplicaObjects};
use crate::kubernetes::group::observe::pod_state::gets_other_image;
use crate::kubernetes::group::observe::warning::Cause;

/// Whether the pod template of a set has the rule. `image` is that of the operator.
///
/// A rule of the spec for nodes replaces it. A set without the rule gets it when its pods restart for another image, unless they
/// share a node.
pub(crate) fn is_required(spec: &PartitionGroupSpec, set: &NodeSet, image: &str) -> bool {
    if spec.pod.as_ref().is_some_and(|pod| has_rule(&pod.topology_spread_constraints)) {
        return false;
    }
    let Some(stateful_set) = set.stateful_set.as_deref() else {
        // The pods of a StatefulSet that is being replaced must match the next one.
        let pod = set.replicas.iter().find_map(|replica| replica.pod.as_deref());
        return pod.is_none_or(|pod| has_rule(&pod.spec.topology_spread_constraints));
    };
    let template = stateful_set.spec.template.spec.as_ref();
    template.and_then(|pod| pod.topology_spread_constraints.as_deref()).is_some_and(has_rule)
        || gets_other_image(spec, set, image) && !shares_node(set)
}

/// Whether the rule must not count the pods of a set at the moment.
pub(crate) fn is_lifted(set: &NodeSet) -> bool {
    set.replicas.iter().any(|replica| {
        let Some(warning) = &replica.unschedulable else { return false };
        // The members move to spare pods only if these are as well spread.
        set.spares.is_some() || warning.cause == Cause::Spread && replica.claim_in("Bound").is_some()
    })
}

fn has_rule(constraints: &[TopologySpreadConstraint]) -> bool {
    constraints.iter().any(|constraint| constraint.topology_key == HOSTNAME)
}

fn shares_node(set: &NodeSet) -> bool {
    let mut hosts = BTreeSet::new();
    !set.replicas.iter().filter_map(ReplicaObjects::host).all(|host| hosts.insert(host))
}
