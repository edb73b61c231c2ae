//! When Kubernetes must try again to create a pod. Pure.
//!
//! After a quota or a policy has denied a pod or its claim, the StatefulSet controller waits for up to 1,000 seconds. It does not
//! notice that the cause is gone.

use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;

use crate::kubernetes::group::node_set::{NodeSet, replica_count};
use crate::kubernetes::group::state::GroupState;

/// Annotation of a StatefulSet: when the operator has last made its controller try again.
pub(crate) const RETRIED_AT: &str = "synod.dev/retried-at";

const INTERVAL: SignedDuration = SignedDuration::from_secs(30);

/// Whether a set lacks a pod, and neither a retry nor any progress of the group is recent.
pub(crate) fn is_due(state: &GroupState<'_>, set: &NodeSet, now: Timestamp) -> bool {
    let Some(stateful_set) = set.stateful_set.as_deref().filter(|_| !state.is_hibernated) else {
        return false;
    };
    let lacks_pod =
        set.replicas.iter().any(|it| it.pod.is_none() && it.ordinal < replica_count(stateful_set));
    let progress = state.group.status.as_ref().and_then(|status| status.progress.as_ref());
    let Some(progressed) = progress.and_then(|it| it.progressed_at.as_ref()).filter(|_| lacks_pod) else {
        return false;
    };
    let retried = stateful_set.annotations().get(RETRIED_AT).and_then(|time| time.parse().ok());
    // The clock of another operator can have been ahead.
    retried.into_iter().chain([progressed.0]).all(|time| now.duration_since(time).abs() >= INTERVAL)
}
