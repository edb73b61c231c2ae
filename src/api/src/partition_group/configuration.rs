//! The configuration of a partition with protocol `Log`. It is persisted in the status, or in the state of `synod dev`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The primary of a partition and its followers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Configuration {
    /// Number of the partition.
    pub partition: u32,

    /// Version of the configuration. Grows with every change.
    pub epoch: u64,

    /// Term of the primary. Grows whenever a member becomes the primary.
    pub term: u64,

    /// Member ID of the primary.
    pub primary: u64,

    /// Member IDs of the primary and its followers. Each of them has all acknowledged writes.
    #[schemars(length(max = super::status::MEMBERS_PER_PARTITION_MAX))]
    pub members: Vec<u64>,
}
