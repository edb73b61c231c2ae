//! The fields about sets: nodes that several partitions share.

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::rules::{sets_exclude_atomix_2019, sets_fit_partitions, sets_limit_partitions};

/// Maximum number of partitions in a group with `spec.sets`. One node can host all of them.
pub const SET_PARTITIONS_MAX: u32 = 128;

/// The fields, rules and columns that [`crate::crds`] adds to those of the group.
#[derive(CustomResource, KubeSchema, Clone, Debug, Serialize, Deserialize)]
#[kube(
    group = "synod.dev",
    version = "v1alpha1",
    kind = "Sets",
    status = "SetsStatusField",
    printcolumn(
        name = "Sets",
        type_ = "string",
        json_path = ".status.sets.summary",
        description = "Sets that host partitions, and partitions that must still move",
        priority = 1
    )
)]
#[x_kube(validation = sets_fit_partitions(), validation = sets_limit_partitions(), validation = sets_exclude_atomix_2019())]
#[serde(rename_all = "camelCase")]
pub struct SetsSpec {
    /// Number of sets that the partitions share. A set is one StatefulSet with `replicas` pods. 1 to `partitions`, which must then
    /// be at most 128. Can be changed at any time: whole partitions move while the group serves. The partitions of a set share
    /// `limits.stateBytes`. Replicas restart when the field is added or removed. By default, each partition has its own pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = SET_PARTITIONS_MAX))]
    pub sets: Option<u32>,
    /// Whether the nodes of a set hand over leadership until each leads as many partitions as the others. Replicas of sets
    /// restart when this changes. Defaults to true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub balance_leaders: Option<bool>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SetsStatusField {
    /// Where the partitions live. Missing if each has its own pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sets: Option<SetsStatus>,
}

/// The sets of a group.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct SetsStatus {
    /// Number of sets in the spec.
    pub desired: u32,
    /// Number of sets that host a partition.
    pub current: u32,
    /// Number of partitions that are not on their set yet.
    pub moving: u32,
    /// For display, for example `3` or `2/3, 5 to move`.
    pub summary: String,
    /// The smallest number of sets that has enough space. Set only if the memory or the volume of a set is more than 70 % full.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recommended: Option<u32>,
    /// Why the desired number is refused, or which set is nearly full.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// Place, size and load of each partition, ordered by ID.
    #[serde(default)]
    #[schemars(length(max = SET_PARTITIONS_MAX))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub partitions: Vec<Placement>,
}

/// Where a partition lives.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Placement {
    /// Number of the partition.
    pub id: u32,
    /// Its set. Set N is the StatefulSet `<group>-pN`.
    pub set: u32,
    /// The set to which it moves, or will move.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moving_to: Option<u32>,
    /// Number of its voters that have arrived there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moved_members: Option<u32>,
    /// What the move does, or waits for.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// When the move has last made progress, in RFC 3339. Missing while it waits for another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progressed_at: Option<String>,
    /// Whether the move has made no progress for ten minutes, or needs an administrator.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stuck: bool,
    /// Size of its state, which is in memory. Rounded to two digits.
    pub state_bytes: u64,
    /// Size of its objects and messages, which are on disk. Rounded to two digits.
    pub disk_bytes: u64,
    /// Requests of clients. Rounded to one digit.
    pub requests_per_second: u64,
}
