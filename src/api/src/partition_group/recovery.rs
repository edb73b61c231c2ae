//! `spec.recovery`: recovery of partitions that have permanently lost their majority.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::rules::survivor_is_member_id;

/// Recovery of a partition that has permanently lost its majority. The partition continues with one surviving member
/// and loses the writes that this member does not have.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct RecoverySpec {
    /// Number of the partition. The first partition is 0.
    #[schemars(range(max = crate::v1alpha1::PARTITIONS_MAX - 1))]
    pub partition: u32,

    /// ID of the surviving member. The condition `QuorumLost` names the member with the most data. The recovery gives
    /// this member a new ID, so the entry has no effect afterwards: leave it in the spec or remove it.
    #[schemars(length(max = 20))]
    #[x_kube(validation = survivor_is_member_id())]
    pub survivor: String,

    /// Must be `AcknowledgedWritesMayBeLost`. Acknowledged writes that the survivor does not have are lost. If such a
    /// write acquired a lock or a leadership, another client can get it, with a larger fencing token. Before you set
    /// this, make sure that the hosts of the other members are permanently off or have lost their volumes.
    pub accept_data_loss: DataLoss,
}

impl RecoverySpec {
    /// The recovery of a partition from the member with the ID `survivor`.
    pub const fn new(partition: u32, survivor: String, accept_data_loss: DataLoss) -> Self {
        Self { partition, survivor, accept_data_loss }
    }
}

/// Confirmation of the data loss that a recovery can cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum DataLoss {
    /// Acknowledged writes that the survivor does not have are lost.
    AcknowledgedWritesMayBeLost,
}
