//! Why Kubernetes does not start a pod. Pure.
//!
//! Kubernetes gives its causes only as text. This is the only place that reads it: all decisions use the [`Cause`].

use std::fmt::Debug;
use std::ops::RangeInclusive;

use k8s_openapi::jiff::Timestamp;

use crate::kubernetes::group::ETCD_TLS_VOLUME;
use crate::kubernetes::pod::Pod;

/// A message of Kubernetes about a pod that does not start, or about its volume claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Warning {
    pub(crate) cause: Cause,
    pub(crate) message: String,
    /// When Kubernetes has first and last reported it, if that is known.
    pub(crate) period: Option<RangeInclusive<Timestamp>>,
}

/// The causes that decide what the operator does or advises.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// A quota of the namespace, which all pods or volumes count toward.
    Quota,
    /// The scheduler finds no node with enough resources, or without another replica.
    NoRoom,
    /// As [`Self::NoRoom`], and the constraints that spread the pods are a cause.
    Spread,
    /// A policy, or a quota of the storage class.
    Denied,
    /// The claim gets no volume.
    Provisioning,
    /// The path of the data volume does not exist on the Kubernetes node.
    VolumeMissing,
    /// The data volume cannot be attached or mounted for another reason.
    VolumeUnavailable,
    /// The Secret of the etcd port cannot be mounted.
    EtcdSecret,
    /// Another volume cannot be mounted.
    Mount,
    /// The container runtime cannot create the sandbox or its network.
    Sandbox,
    Other,
}

impl Warning {
    pub(crate) fn new(message: String) -> Self {
        Self { cause: Cause::of(&message), message, period: None }
    }

    /// A warning of the kubelet about a pod. `volume` is the name of the PersistentVolume with its data.
    pub(crate) fn of_kubelet(reason: &str, message: String, volume: Option<&str>) -> Self {
        let names = |volume: &str| message.contains(&format!("volume \"{volume}\""));
        let is_missing = || {
            message.contains(": path \"") && message.ends_with("does not exist")
                || message.contains("hostPath type check failed")
        };
        let is_about_volume = ["FailedMount", "FailedAttachVolume", "FailedMapVolume"].contains(&reason);
        let cause = match reason {
            "FailedMount" if volume.is_some_and(names) && is_missing() => Cause::VolumeMissing,
            _ if is_about_volume && volume.is_some_and(names) => Cause::VolumeUnavailable,
            _ if is_about_volume && message.contains(ETCD_TLS_VOLUME) => Cause::EtcdSecret,
            _ if is_about_volume => Cause::Mount,
            "FailedCreatePodSandBox" | "NetworkNotReady" => Cause::Sandbox,
            _ => Cause::Other,
        };
        Self { cause, message, period: None }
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
        if says(&[".storageclass.storage.k8s.io/", "denied", "violates PodSecurity"]) {
            Self::Denied
        } else if says(&[
            "persistent volumes to bind",
            "enough free storage",
            "to provision",
            "storageclass.storage.k8s.io",
        ]) {
            Self::Provisioning
        } else if says(&["exceeded quota"]) {
            Self::Quota
        } else if says(&["topology spread"]) {
            Self::Spread
        } else if says(&[" Insufficient ", "Too many pods", "max volume count", "anti-affinity"]) {
            Self::NoRoom
        } else {
            Self::Other
        }
    }

    /// Whether the pod would fit in the place of another one. After any other failure, a member that gave up its volume would
    /// not return.
    pub(crate) const fn lacks_room(self) -> bool {
        matches!(self, Self::Quota | Self::NoRoom | Self::Spread)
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

    #[test]
    fn only_a_missing_path_of_the_data_volume_shows_that_it_is_gone() {
        for (reason, message, expected) in [
            (
                "FailedMount",
                "MountVolume.NewMounter initialization failed for volume \"pv\" : path \"/a\" does not exist",
                Cause::VolumeMissing,
            ),
            (
                "FailedMount",
                "MountVolume.NewMounter initialization failed for volume \"pv2\" : path \"/a\" does not exist",
                Cause::Mount,
            ),
            (
                "FailedMount",
                "MountVolume.SetUp failed for volume \"pv\" : mount failed: exit status 32",
                Cause::VolumeUnavailable,
            ),
            (
                "FailedMount",
                "MountVolume.SetUp failed for volume \"pv\" : socket /csi/csi.sock does not exist",
                Cause::VolumeUnavailable,
            ),
            ("FailedAttachVolume", "Multi-Attach error for volume \"pv\"", Cause::VolumeUnavailable),
            (
                "FailedMount",
                "MountVolume.SetUp failed for volume \"etcd-tls\" : secret \"own\" not found",
                Cause::EtcdSecret,
            ),
            ("FailedCreatePodSandBox", "failed to setup network for sandbox", Cause::Sandbox),
        ] {
            assert_eq!(
                Warning::of_kubelet(reason, message.to_owned(), Some("pv")).cause,
                expected,
                "{message}"
            );
        }
    }
}
