//! The status of a `Primitive`.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use crate::partition_group::PARTITIONS_MAX;

/// Observed state of the primitive, written by the operator.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PrimitiveStatus {
    /// Generation of the spec that the operator last processed. -1 until an operator has seen the object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// Conditions of the primitive. Exactly one of `Ready`, `Reconciling` and `Stalled` is true. `Retained` is present while
    /// another object keeps the data that this one would delete.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".to_owned()]))]
    pub conditions: Vec<Condition>,

    /// Partitions that store the primitive. A Map, MultiMap, Hash or Set uses all partitions, the other types one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = PARTITIONS_MAX))]
    #[x_kube(merge_strategy = ListMerge::Set)]
    pub partitions: Vec<u32>,
}
