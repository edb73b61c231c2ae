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

/// Whether a set lacks a pod, and no retry is recent. Unless Kubernetes has denied that pod, it might be coming: then the group
/// must have made no recent progress either.
pub(crate) fn is_due(state: &GroupState<'_>, set: &NodeSet, now: Timestamp) -> bool {
    let Some(stateful_set) = set.stateful_set.as_deref().filter(|_| !state.is_hibernated) else {
        return false;
    };
    let mut missing =
        set.replicas.iter().filter(|it| it.pod.is_none() && it.ordinal < replica_count(stateful_set));
    // The clock of another operator can have been ahead.
    let is_past = |time: Timestamp| now.duration_since(time).abs() >= INTERVAL;
    let progress = state.group.status.as_ref().and_then(|status| status.progress.as_ref());
    let is_stuck = progress.and_then(|it| it.progressed_at.as_ref()).is_some_and(|time| is_past(time.0));
    let retried = stateful_set.annotations().get(RETRIED_AT).and_then(|time| time.parse().ok());
    missing.any(|replica| is_stuck || replica.warning.is_some()) && retried.is_none_or(is_past)
}
