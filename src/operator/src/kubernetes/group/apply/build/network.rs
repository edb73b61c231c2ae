//! NetworkPolicy of a partition.

use std::collections::BTreeMap;

use k8s_openapi::api::networking::v1::{
    NetworkPolicy, NetworkPolicyIngressRule, NetworkPolicyPeer, NetworkPolicyPort, NetworkPolicySpec,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use synod_api::v1alpha1::{NetworkPolicyMode, PartitionGroupSpec, TlsType};
use synod_api::{labels, names};
use synod_types::PartitionId;

use super::{metadata, pod_labels};
use crate::kubernetes::MetricsClients;

/// Restricts each port to its users. Kubernetes always allows the probes of the kubelet.
pub(crate) fn policy(
    group: &str,
    partition: PartitionId,
    spec: &PartitionGroupSpec,
    operator_namespace: &str,
    metrics_clients: &MetricsClients,
) -> NetworkPolicy {
    let security = &spec.security;
    let replicas = selector(pod_labels(group, partition));
    let ingress = match security.network_policy {
        // A policy without restrictions, because the operator has no permission to delete one.
        NetworkPolicyMode::Disabled => vec![NetworkPolicyIngressRule::default()],
        NetworkPolicyMode::Enabled => {
            let operator = NetworkPolicyPeer {
                namespace_selector: Some(selector(labels::of_namespace(operator_namespace))),
                pod_selector: Some(selector(labels::of_operator_pods())),
                ip_block: None,
            };
            // Replicas forward requests to the client port of the leader, and read the outcomes of transactions from other
            // partitions.
            let of_group = pods(selector([(labels::GROUP.to_owned(), group.to_owned())].into()));
            let replicas = pods(replicas.clone());
            let mut clients =
                security.clients.clone().unwrap_or_else(|| vec![pods(LabelSelector::default())]);
            let with_group = [clients.clone(), vec![of_group, operator.clone()]].concat();
            // `synod member` and `synod backup` in a pod. Without TLS, only this policy protects the port.
            let mut administrators =
                if security.tls.tls_type == TlsType::PlainText { Vec::new() } else { clients.clone() };
            administrators.push(operator.clone());
            // The console of the operator shows metrics.
            let monitors = [monitoring(metrics_clients), vec![operator.clone()]].concat();
            clients.extend([replicas.clone(), operator]);
            let etcd = spec.etcd_of(partition).map(|_| allow("etcd", clients.clone()));
            let atomix = spec.atomix_2019.as_ref().map(|_| allow("atomix-2019", clients.clone()));
            let mut rules = vec![
                allow("client", with_group),
                allow("peer", vec![replicas]),
                allow("admin", administrators),
                allow("metrics", monitors),
            ];
            rules.extend(etcd);
            rules.extend(atomix);
            rules
        }
    };
    let policy = NetworkPolicySpec {
        pod_selector: Some(replicas),
        policy_types: Some(vec!["Ingress".to_owned()]),
        ingress: Some(ingress),
        egress: None,
    };
    let metadata = metadata(names::partition(group, partition), labels::of_partition(group, partition));
    NetworkPolicy { metadata, spec: Some(policy) }
}

fn monitoring(MetricsClients(configured): &MetricsClients) -> Vec<NetworkPolicyPeer> {
    if !configured.is_empty() {
        return configured.clone();
    }
    let namespaces =
        [labels::of_namespace("monitoring"), [(labels::METRICS.to_owned(), "true".to_owned())].into()];
    let peer =
        |labels| NetworkPolicyPeer { namespace_selector: Some(selector(labels)), ..Default::default() };
    namespaces.map(peer).into()
}

fn selector(labels: BTreeMap<String, String>) -> LabelSelector {
    LabelSelector { match_labels: Some(labels), ..LabelSelector::default() }
}

/// Pods in the namespace of the group.
fn pods(selector: LabelSelector) -> NetworkPolicyPeer {
    NetworkPolicyPeer { pod_selector: Some(selector), ..NetworkPolicyPeer::default() }
}

fn allow(port: &str, from: Vec<NetworkPolicyPeer>) -> NetworkPolicyIngressRule {
    let port = NetworkPolicyPort {
        port: Some(IntOrString::String(port.to_owned())),
        protocol: Some("TCP".to_owned()),
        end_port: None,
    };
    NetworkPolicyIngressRule { from: Some(from), ports: Some(vec![port]) }
}
