//! `spec.service`: the Services of a group.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::rules::{annotations_are_not_reserved, labels_are_not_reserved, names_are_dns_names};

/// Settings of the Services of a group.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ServiceSpec {
    /// Type of the Service of the whole group. `ClusterIP`: only for pods. `NodePort` and `LoadBalancer`: also for
    /// the clients outside the cluster that `security.clients` allows. Defaults to ClusterIP.
    #[serde(rename = "type", default)]
    pub service_type: ServiceType,

    /// Additional DNS names in the certificates that the operator issues, such as that of a load balancer. At most 8.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8), inner(length(min = 1, max = 253)))]
    #[x_kube(validation = names_are_dns_names())]
    pub dns_names: Vec<String>,

    /// Additional labels of all Services of the group. At most 32. The same labels are
    /// reserved as in `commonMetadata`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    #[x_kube(validation = labels_are_not_reserved())]
    pub labels: BTreeMap<String, String>,

    /// Additional annotations of the Service of the whole group. At most 32. The prefix `synod.dev/` is reserved for
    /// the operator.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    #[x_kube(validation = annotations_are_not_reserved())]
    pub annotations: BTreeMap<String, String>,

    /// Additional annotations of the Services of the partitions. At most 32. The prefix `synod.dev/` is reserved for the operator.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    #[x_kube(validation = annotations_are_not_reserved())]
    pub partition_annotations: BTreeMap<String, String>,

    /// Name of the Service of the whole group. After a change, the earlier Service stays until you delete it. Defaults to the name of
    /// the group, or to `<group>-synod` if another Service has that name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    #[x_kube(validation = super::rules::service_name_is_valid())]
    pub name: Option<String>,
}

/// Who can reach the Service of a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub enum ServiceType {
    /// Only pods.
    #[default]
    #[serde(rename = "ClusterIP")]
    ClusterIp,
    /// Also clients that reach a Kubernetes node.
    NodePort,
    /// Also the clients of a load balancer.
    LoadBalancer,
}
