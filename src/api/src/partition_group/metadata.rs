//! `spec.commonMetadata`: labels and annotations for every object of a group.

use std::collections::BTreeMap;

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use super::rules::{annotations_are_not_reserved, labels_are_not_reserved};

/// Labels and annotations for every object of a group.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct CommonMetadata {
    /// Additional labels. At most 32. The operator reserves the prefix `synod.dev/`, and with the prefix `app.kubernetes.io/` the
    /// labels `name`, `instance`, `managed-by` and `component: operator`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    #[x_kube(validation = labels_are_not_reserved())]
    pub labels: BTreeMap<String, String>,

    /// Additional annotations. At most 32. The prefix `synod.dev/` is reserved for the operator.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    #[x_kube(validation = annotations_are_not_reserved())]
    pub annotations: BTreeMap<String, String>,
}
