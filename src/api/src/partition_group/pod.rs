//! `spec.pod`: settings of the pods.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Affinity, EnvVar, LocalObjectReference, PodSecurityContext, ResourceRequirements, Toleration,
    TopologySpreadConstraint,
};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::rules::{
    annotations_are_not_reserved, labels_are_not_reserved, resources_are_quantities,
    variables_are_not_reserved,
};

/// Settings of the replicas' pods.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct PodSpec {
    /// Synod image of the replicas. Defaults to the image of the operator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub image: Option<String>,

    /// When the kubelet pulls the image: `Always`, `IfNotPresent` or `Never`. Defaults to the policy of the operator for its image, and
    /// to that of Kubernetes for others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_pull_policy: Option<PullPolicy>,

    /// Log level of the replicas: `Error`, `Warn`, `Info`, `Debug` or `Trace`. It does not affect the audit log. Replicas restart when
    /// this changes. Defaults to Info.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_level: Option<LogLevel>,

    /// Secrets for pulling the image, in the namespace of the group. At most 8. Defaults to the names that the operator uses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub image_pull_secrets: Vec<LocalObjectReference>,

    /// CPU and memory requests and limits of each replica. Defaults to requests of 50m CPU and 128Mi of memory, or to the
    /// defaults of a LimitRange in the namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = resources_are_quantities("limits"), validation = resources_are_quantities("requests"))]
    pub resources: Option<ResourceRequirements>,

    /// Additional labels of the pods. At most 32. The same labels are
    /// reserved as in `commonMetadata`.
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
    /// and the partition to each `labelSelector`. With `DoNotSchedule`, a rule can keep a pod from its local volume. By default,
    /// replicas require different Kubernetes nodes if the cluster has enough, and prefer different zones. A rule for
    /// `kubernetes.io/hostname` replaces that requirement.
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

    /// Security context of the pods. Defaults to one that complies with the Pod Security Standard `restricted`. With the
    /// chart value `openshift`, it has no user and group IDs. Your fields are merged with the default, except for its IDs: set
    /// `runAsUser` and `fsGroup`, unless the cluster assigns them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub security_context: Option<PodSecurityContext>,
}

/// When the kubelet pulls an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub enum PullPolicy {
    /// At each start of a container.
    Always,
    /// If the Kubernetes node does not have it.
    IfNotPresent,
    /// Never.
    Never,
}

impl PullPolicy {
    /// The value in a pod.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Always => "Always",
            Self::IfNotPresent => "IfNotPresent",
            Self::Never => "Never",
        }
    }
}

/// The least severe messages that replicas log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub enum LogLevel {
    /// Errors.
    Error,
    /// Warnings.
    Warn,
    /// Normal events.
    Info,
    /// Details of Synod, but not of its libraries.
    Debug,
    /// All details of Synod.
    Trace,
}

impl LogLevel {
    /// The value of the option `--log` of a node. Each one keeps the audit log.
    pub const fn filter(self) -> &'static str {
        match self {
            Self::Error => "error,synod::audit=info",
            Self::Warn => "warn,synod::audit=info",
            Self::Info => "info",
            Self::Debug => "info,synod=debug",
            Self::Trace => "info,synod=trace",
        }
    }
}
