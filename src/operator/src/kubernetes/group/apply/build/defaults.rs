//! The settings of pods that a group inherits from the operator.

use k8s_openapi::api::core::v1::{LocalObjectReference, PodSecurityContext};
use synod_api::labels;
use synod_api::v1alpha1::{PartitionGroupSpec, PodSpec};

use super::pods::security;
use crate::kubernetes::ClusterSettings;

/// The spec with the settings of the operator for the fields that it does not set. `image` is that of the operator.
pub(crate) fn with_operator_defaults(
    mut spec: PartitionGroupSpec,
    image: &str,
    cluster: &ClusterSettings,
) -> PartitionGroupSpec {
    let pod = spec.pod.get_or_insert_default();
    if pod.image.is_none() {
        pod.annotations.insert(labels::OPERATOR_IMAGE.to_owned(), image.to_owned());
        pod.image_pull_policy = pod.image_pull_policy.or(cluster.image_pull_policy);
    }
    if pod.image_pull_secrets.is_empty() {
        let names = cluster.image_pull_secrets.iter();
        pod.image_pull_secrets = names.map(|name| LocalObjectReference { name: name.clone() }).collect();
    }
    if cluster.assigns_user_ids {
        // Such a cluster also fills in the other defaults, and some of its constraints forbid a seccomp profile.
        let without_ids =
            PodSecurityContext { run_as_user: None, run_as_group: None, fs_group: None, ..security() };
        pod.security_context.get_or_insert(without_ids);
    } else {
        pod.security_context = Some(merged_security(pod));
    }
    spec
}

/// The security context of the spec, with the defaults that cannot keep its pods from starting. A context without IDs can be meant for
/// a cluster that assigns them, and the image of a user can run as root.
fn merged_security(pod: &PodSpec) -> PodSecurityContext {
    let (Some(own), default) = (pod.security_context.clone(), security()) else { return security() };
    let is_not_root = own.run_as_user.map_or(pod.image.is_none(), |user| user != 0);
    PodSecurityContext {
        run_as_non_root: own.run_as_non_root.or(is_not_root.then_some(true)),
        seccomp_profile: own.seccomp_profile.or(default.seccomp_profile),
        fs_group_change_policy: own.fs_group_change_policy.or(default.fs_group_change_policy),
        ..own
    }
}
