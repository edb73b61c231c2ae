//! `spec.storage`: the volumes of the replicas.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::rules::{
    annotations_are_not_reserved, labels_are_not_reserved, restored_group_is_immutable,
    restored_group_is_uid, size_has_minimum, size_is_quantity,
};

/// Volumes of the replicas.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube( validation = restored_group_is_immutable())]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct StorageSpec {
    /// Size of each replica's volume, for example `10Gi` or `20GB`. At least 1Gi. Defaults to 10Gi. Volumes grow if the storage
    /// class allows it. They cannot shrink. New volumes have this size. The default limit of messages grows with the volumes.
    #[serde(default = "default_size", deserialize_with = "crate::size::quantity")]
    #[schemars(length(min = 1, max = 32))]
    #[x_kube(validation = size_is_quantity(), validation = size_has_minimum())]
    pub size: String,

    /// StorageClass of the volumes. Defaults to the cluster's default StorageClass. A change applies to new volumes. With
    /// `whenScaled: Delete`, the operator also moves the existing members to new volumes, through spare pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub storage_class_name: Option<String>,

    /// Additional labels of the volume claims. At most 32. The operator adds them after a claim is created. The same labels are
    /// reserved as in `commonMetadata`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    #[x_kube(validation = labels_are_not_reserved())]
    pub labels: BTreeMap<String, String>,

    /// Additional annotations of the volume claims. At most 32. The operator adds them after a claim is created. The prefix
    /// `synod.dev/` is reserved for the operator.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    #[x_kube(validation = annotations_are_not_reserved())]
    pub annotations: BTreeMap<String, String>,

    /// Whether to keep the volumes when the group is deleted. `Retain`: keep them with all data. `Delete`: delete them.
    /// The value at the time of the deletion decides. With `Delete`, the deletion waits for the operator. Defaults to Retain.
    #[serde(default)]
    pub when_deleted: VolumePolicy,

    /// Whether to keep the volume of a replica that is removed when you reduce `replicas`. `Retain`: keep it. A
    /// replica that you add later does not use its data. `Delete`: delete it after the member has left the partition.
    /// Defaults to Retain.
    #[serde(default)]
    pub when_scaled: VolumePolicy,

    /// UID of a deleted group with the same name, whose volumes were kept. The group then starts with the data of the
    /// deleted one. The condition `Ready` of a group that finds such volumes contains this UID. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 36))]
    #[x_kube(validation = restored_group_is_uid())]
    pub restore_from: Option<String>,

    /// Whether to keep the claim of a local volume whose Kubernetes node was deleted, or was rebuilt without the volume. `Retain`:
    /// keep it, so its pod cannot start. `Delete`: replace the member, if the other members have the data. Defaults to Retain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    // The schema of an optional enum would get the description of the enum.
    #[schemars(with = "VolumePolicy")]
    pub when_node_lost: Option<VolumePolicy>,
}

impl Default for StorageSpec {
    fn default() -> Self {
        Self {
            size: default_size(),
            storage_class_name: None,
            labels: BTreeMap::new(),
            annotations: BTreeMap::new(),
            when_deleted: VolumePolicy::default(),
            when_scaled: VolumePolicy::default(),
            restore_from: None,
            when_node_lost: None,
        }
    }
}

/// Whether to keep a volume that is no longer used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum VolumePolicy {
    /// Keep the volume until a user deletes it.
    #[default]
    Retain,
    /// Delete the volume with its data.
    Delete,
}

fn default_size() -> String {
    "10Gi".to_owned()
}
