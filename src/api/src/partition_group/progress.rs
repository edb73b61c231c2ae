//! `status.progress`: the times from which the operator derives the condition `Stalled`.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The progress of a group that is not ready.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ProgressStatus {
    /// When the spec, a pod or a member has last changed, or a copy has advanced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progressed_at: Option<Time>,
    /// Since when a known obstacle has prevented progress, such as a denial or a pod that cannot run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blocked_since: Option<Time>,
    /// The number of spare pods that a node set has, or had, for a change of the storage class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spare_pods: Option<u32>,
    /// Whether volumes change their storage class without spare pods, because the cluster had no room for them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replaces_in_place: bool,
}
