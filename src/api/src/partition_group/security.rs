//! `spec.security`: encryption, authentication and sources of connections.

use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::rules::{
    plain_text_requires_network_policy, revocation_names_one_caller, secret_name_matches_type,
    tls_is_immutable,
};

/// Encryption, authentication and sources of connections.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[x_kube(validation = plain_text_requires_network_policy())]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct SecuritySpec {
    /// TLS for connections to and between replicas. Immutable. `synod dev` does not use TLS.
    #[serde(default)]
    #[x_kube(validation = tls_is_immutable())]
    pub tls: TlsSpec,

    /// Permissions that clients need for the data of the group. `Rbac`: the permissions that their users have in RBAC for
    /// `partitiongroups/data`. `Open`: none, so every process that can reach the client port can read and change all
    /// data. The same applies to groups without TLS, because their replicas cannot authenticate clients. Defaults to
    /// Rbac.
    #[serde(default)]
    pub access: AccessType,

    /// Accesses to primitives that the replicas log, with user, address, operation, key, index and result, but without
    /// values. `None`: none. `Writes`: all writes, administration, copies of all data, and denied calls. `All`: also reads.
    /// The log entries have the target
    /// `synod::audit`. Replicas restart when this changes. Defaults to None.
    #[serde(default)]
    pub audit: AuditLevel,

    /// Pods and IP ranges that can connect to the client port of the replicas, as in `from` of a NetworkPolicy. At most
    /// 32. The replicas and the operator can always connect. Defaults to all pods in the namespace of the group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32))]
    pub clients: Option<Vec<NetworkPolicyPeer>>,

    /// Whether NetworkPolicies restrict connections to the replicas. `Enabled`: the client port accepts `clients`, the
    /// peer port accepts the replicas of the partition, the admin port accepts the operator, and the metrics port
    /// accepts monitoring.
    /// `Disabled`: all ports accept connections from everywhere. Not allowed without TLS, because every pod could then
    /// delete the data of the group. Has an effect only if the network plugin of the cluster enforces NetworkPolicies.
    /// Defaults to Enabled.
    #[serde(default)]
    pub network_policy: NetworkPolicyMode,

    /// Callers that the replicas reject, within seconds and without a restart. Their open connections and streams end. At
    /// most 256. A caller stays revoked if you only remove its entry: set `liftedAt` first. Has no effect on callers that
    /// the replicas do not authenticate.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256))]
    pub revoked: Vec<Revocation>,
}

/// A caller that the replicas reject. Set either `certificate` or `user`.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = revocation_names_one_caller())]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Revocation {
    /// Name of a client with a certificate, or the common name of another certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub certificate: Option<String>,

    /// Name of a Kubernetes user, for example `system:serviceaccount:shop:cart`. Applies to its grants, and to the
    /// certificates that it gets for administration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub user: Option<String>,

    /// Reject only the credentials that were issued before this time, for example `2026-03-01T12:00:00Z`. A certificate
    /// without a scope counts as issued at the start of its validity. Defaults to all credentials, also future ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issued_before: Option<Time>,

    /// Lift the revocations of this caller that came into force until this time, so that its credentials work again. Set
    /// it to the current time. You can remove the entry when all replicas have applied it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lifted_at: Option<Time>,
}

/// Permissions that clients need.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum AccessType {
    /// Those that RBAC defines.
    #[default]
    Rbac,
    /// None.
    Open,
}

/// Accesses to primitives that the replicas log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum AuditLevel {
    /// None.
    #[default]
    None,
    /// All writes.
    Writes,
    /// All writes and reads.
    All,
}

impl AuditLevel {
    /// The value of the option `--audit` of a node.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Writes => "writes",
            Self::All => "all",
        }
    }
}

/// Whether NetworkPolicies restrict connections to the replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum NetworkPolicyMode {
    /// Each port accepts only connections from its users.
    #[default]
    Enabled,
    /// All ports accept connections from everywhere.
    Disabled,
}

/// TLS for connections to and between replicas.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = secret_name_matches_type())]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct TlsSpec {
    /// Source of the certificates. `Operator`: the operator issues and renews them, with a CA for this group only.
    /// `Secret`: you or cert-manager provide them in the Secret `secretName`. `PlainText`: connections are not
    /// encrypted, and every process that can reach a replica can impersonate another replica and administer the group.
    /// Defaults to Operator. Immutable.
    #[serde(rename = "type", default)]
    pub tls_type: TlsType,

    /// Name of the Secret with the certificate of all replicas. Required with type `Secret`, not allowed with other
    /// types. Immutable. The Secret has the keys `tls.crt`, `tls.key` and `ca.crt`. The certificate must allow server
    /// and client authentication. It must contain the URI `synod://<namespace>/<group>` and, for each partition
    /// `<p>`, the DNS name `*.<group>-p<p>-peers.<namespace>.svc`. Replicas load a renewed certificate without a
    /// restart. If it is invalid, they keep the last valid one, and the condition `CertificatesReady` describes the
    /// problem. Replicas also trust a CA of the operator, which signs the certificates of the operator and of
    /// administrators.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
}

/// Source of the certificates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum TlsType {
    /// The operator issues them.
    #[default]
    Operator,
    /// They are in a Secret that the user provides.
    Secret,
    /// No certificates: connections are not encrypted.
    PlainText,
}
