//! Why Kubernetes does not start a pod. Pure.
//!
//! Kubernetes gives its causes only as text. This is the only place that reads it: all decisions use the [`Cause`].

use std::fmt::Debug;

use crate::kubernetes::pod::Pod;

/// A message of Kubernetes about a pod that does not start, or about its volume claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Warning {
    pub(crate) cause: Cause,
    pub(crate) message: String,
}

/// The causes that decide what the operator does or advises.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The pod would fit in the place of another one.
    NoRoom,
    /// As [`Self::NoRoom`], and the constraints that spread the pods are a cause.
    Spread,
    Other,
}

impl Warning {
    pub(crate) fn new(message: String) -> Self {
        Self { cause: Cause::of(&message), message }
    }

    /// The message of the scheduler, if it has found no node for a pod.
    pub(crate) fn of_scheduler(pod: &Pod) -> Option<Self> {
        let conditions = pod.status.as_ref()?.conditions.as_ref()?;
        let scheduled = conditions.iter().find(|condition| condition.type_ == "PodScheduled")?;
        scheduled.message.clone().filter(|_| scheduled.status == "False").map(Self::new)
    }
}

impl Cause {
    fn of(message: &str) -> Self {
        let says = |phrases: &[&str]| phrases.iter().any(|phrase| message.contains(phrase));
        // One message can have several causes. These remain when another pod goes.
        if says(&[
            ".storageclass.storage.k8s.io/",
            "persistent volumes to bind",
            "enough free storage",
            "to provision",
            "denied",
        ]) {
            Self::Other
        } else if says(&["topology spread"]) {
            Self::Spread
        } else if says(&[
            "exceeded quota",
            " Insufficient ",
            "Too many pods",
            "max volume count",
            "anti-affinity",
        ]) {
            Self::NoRoom
        } else {
            Self::Other
        }
    }

    /// Whether the pod would fit in the place of another one. After any other failure, a member that gave up its volume would
    /// not return.
    pub(crate) const fn lacks_room(self) -> bool {
        matches!(self, Self::NoRoom | Self::Spread)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lack_of_room_lets_members_give_up_their_volumes() {
        for (message, expected) in [
            ("0/3 nodes are available: 3 Insufficient memory.", true),
            ("0/3 nodes are available: 3 node(s) didn't match pod anti-affinity rules.", true),
            ("is forbidden: exceeded quota: team, requested: requests.storage=10Gi", true),
            (
                "is forbidden: exceeded quota: team, requested: fast.storageclass.storage.k8s.io/requests.storage=10Gi",
                false,
            ),
            ("is forbidden: ValidatingAdmissionPolicy 'team' with binding 'team' denied request", false),
            ("0/3 nodes are available: pod has unbound immediate PersistentVolumeClaims.", false),
            (
                "0/3 nodes are available: 1 Insufficient cpu, 2 node(s) didn't find available persistent volumes to bind.",
                false,
            ),
            ("admission webhook \"policy\" denied the request: pods need anti-affinity", false),
            ("failed to provision volume: InsufficientVolumeCapacity", false),
        ] {
            assert_eq!(Cause::of(message).lacks_room(), expected, "{message}");
        }
    }
}
