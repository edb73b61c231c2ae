//! Settings of the operator.

use std::net::SocketAddr;
use std::str::FromStr;

use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use synod_api::v1alpha1::PullPolicy;

/// Access control of the controller service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessMode {
    /// Clients authenticate with a ServiceAccount token, and RBAC decides what they can read and change.
    Rbac,
    /// Every client has full access.
    None,
}

/// TLS mode of the controller service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ControllerTls {
    /// TLS with a certificate that the operators generate and share. They publish the CA certificate in a ConfigMap
    /// that every pod can read.
    Auto,
    /// Plain text: anyone on the network path can read tokens.
    None,
}

/// What differs between clusters: registry, user IDs, DNS and monitoring.
#[derive(Clone, Debug, Default)]
pub struct ClusterSettings {
    /// Pull policy of replicas that have the image of the operator. `spec.pod.imagePullPolicy` overrides it.
    pub image_pull_policy: Option<PullPolicy>,
    /// Names of the pull secrets of replicas. `spec.pod.imagePullSecrets` overrides them.
    pub image_pull_secrets: Vec<String>,
    /// Whether admission assigns the user and group IDs of pods, as on OpenShift.
    pub assigns_user_ids: bool,
    /// A DNS domain of the cluster. Certificates have the names of Services in it, and always those in `cluster.local`.
    pub domain: Option<String>,
    /// Additional DNS names in the certificate of the controller service.
    pub controller_dns_names: Vec<String>,
    /// The sources that can read the metrics of replicas.
    pub metrics_clients: MetricsClients,
}

/// Peers of a NetworkPolicy. Without any, the default applies: the namespace `monitoring`, and those with the label
/// [`synod_api::labels::METRICS`].
#[derive(Clone, Debug, Default)]
pub struct MetricsClients(pub(super) Vec<NetworkPolicyPeer>);

impl FromStr for MetricsClients {
    type Err = String;

    fn from_str(json: &str) -> Result<Self, String> {
        let fix = "use a JSON list of objects with namespaceSelector, podSelector or ipBlock";
        let peers: Vec<NetworkPolicyPeer> =
            serde_json::from_str(json).map_err(|error| format!("{error}: {fix}"))?;
        if peers.contains(&NetworkPolicyPeer::default()) {
            return Err(format!("a peer selects nothing: {fix}"));
        }
        Ok(Self(peers))
    }
}

impl ClusterSettings {
    /// For each name that ends in `.svc`, the name in the domain of the cluster.
    pub(super) fn in_domain(&self, names: &[String]) -> Vec<String> {
        let Some(domain) = self.domain.as_deref().filter(|domain| *domain != "cluster.local") else {
            return Vec::new();
        };
        names.iter().filter(|name| name.ends_with(".svc")).map(|name| format!("{name}.{domain}")).collect()
    }
}

/// Settings of the operator.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Name of this operator, unique among the operators of the cluster: the pod name.
    pub identity: String,
    /// Namespace of the leader election Lease and of the certificate that the operators share.
    pub lease_namespace: String,
    /// The namespaces to reconcile, separated by commas. `None` reconciles all namespaces.
    pub watched_namespace: Option<String>,
    /// Image of replicas. `spec.pod.image` of a group overrides it.
    pub image: String,
    /// Listen address of the controller service.
    pub controller_listen: SocketAddr,
    /// TLS mode of the controller service.
    pub controller_tls: ControllerTls,
    /// Access control of the controller service.
    pub access: AccessMode,
    /// Listen address of the controller service for Atomix clients of 2019, in plain text. Everyone who can connect can
    /// create and delete groups that serve these clients. `None` disables it.
    pub atomix_2019_controller_listen: Option<SocketAddr>,
    /// Listen address of the HTTP server for health checks and metrics.
    pub health_listen: SocketAddr,
    /// Maximum number of concurrent reconciliations per resource kind.
    pub concurrency: u16,
    /// What the operator must know about its cluster.
    pub cluster: ClusterSettings,
    /// Listen address of the web console, which has no TLS. `None` disables it.
    pub console_listen: Option<SocketAddr>,
}
