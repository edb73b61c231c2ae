//! `status.sets`: the nodes that several partitions share.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Maximum number of partitions in a group with `spec.sets`. One node can host all of them.
pub const SET_PARTITIONS_MAX: u32 = 128;

/// The node sets of a group.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct SetsStatus {
    /// Number of node sets in the spec, or `grownTo` if that is higher.
    pub desired: u32,
    /// Number of node sets that host a partition.
    pub current: u32,
    /// Number of partitions that are not on their node set yet.
    pub moving: u32,
    /// For display, for example `3` or `2/3, 5 to move`.
    pub summary: String,
    /// The smallest number of node sets that has enough space. Set only if the memory or the volume of a node set is more than 70 % full.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recommended: Option<u32>,
    /// Why the desired number is refused, or which node set is nearly full.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// Place, size and load of each partition, ordered by ID.
    #[serde(default)]
    #[schemars(length(max = SET_PARTITIONS_MAX))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub partitions: Vec<Placement>,
    /// With `spec.maxSets`: since when `recommended` has been higher than `desired`, in RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recommended_since: Option<String>,
    /// With `spec.maxSets`: the number of node sets to which the group has grown by itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grown_to: Option<u32>,
}

/// Where a partition lives.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Placement {
    /// Number of the partition.
    pub id: u32,
    /// Its node set. Node set N is the StatefulSet `<group>-pN`.
    pub set: u32,
    /// The node set to which it moves, or will move.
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
