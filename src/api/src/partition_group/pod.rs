//! `spec.pod`: settings of the pods.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Affinity, EnvVar, LocalObjectReference, PodSecurityContext, ResourceRequirements, Toleration,
    TopologySpreadConstraint,
};
use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use super::rules::{
    annotations_are_not_reserved, labels_are_not_reserved, resources_are_quantities,
    variables_are_not_reserved,
};

/// Settings of the replicas' pods.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PodSpec {
    /// Synod image of the replicas. Defaults to the image of the operator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub image: Option<String>,

    /// Secrets for pulling the image. At most 8.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub image_pull_secrets: Vec<LocalObjectReference>,

    /// CPU and memory requests and limits of each replica. Defaults to requests of 50m CPU and 128Mi of memory, or to the
    /// defaults of a LimitRange in the namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = resources_are_quantities("limits"), validation = resources_are_quantities("requests"))]
    pub resources: Option<ResourceRequirements>,

    /// Additional labels of the pods. At most 32. The prefixes `app.kubernetes.io/` and `synod.dev/` are reserved for
    /// the operator.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    #[x_kube(validation = labels_are_not_reserved())]
    pub labels: BTreeMap<String, String>,

    /// Additional annotations of the pods. At most 32. The prefix `synod.dev/` is reserved for the operator.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    #[x_kube(validation = annotations_are_not_reserved())]
    pub annotations: BTreeMap<String, String>,

    /// Additional environment variables of the Synod container. At most 32. Names that start with `SYNOD_` are
    /// reserved for the operator.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    #[x_kube(
        merge_strategy = ListMerge::Map(vec!["name".to_owned()]),
        validation = variables_are_not_reserved()
    )]
    pub env: Vec<EnvVar>,

    /// Labels that a Kubernetes node must have to run the pods. At most 32.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub node_selector: BTreeMap<String, String>,

    /// Node affinity, pod affinity and pod anti-affinity of the pods. The operator adds that the replicas of a partition
    /// prefer different nodes and zones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub affinity: Option<Affinity>,

    /// Node taints that the pods tolerate. At most 32.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub tolerations: Vec<Toleration>,

    /// Rules for spreading the replicas of each partition over nodes and zones. At most 8. The operator adds the group
    /// and the partition to each `labelSelector`. With `DoNotSchedule`, a rule can keep a pod from its local volume. Without
    /// rules, a node or zone gets a second replica of a partition only if no other one can run it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub topology_spread_constraints: Vec<TopologySpreadConstraint>,

    /// Name of the PriorityClass of the pods. Defaults to the cluster's default priority.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub priority_class_name: Option<String>,

    /// Name of the ServiceAccount of the pods. Defaults to a ServiceAccount that the operator creates for the group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,

    /// Security context of the pods. Defaults to one that complies with the Pod Security Standard `restricted`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub security_context: Option<PodSecurityContext>,
}
