//! Builds the desired Kubernetes objects of a group. Pure.

mod backup;
pub(crate) mod budgets;
mod defaults;
mod network;
mod pods;
mod requests;
mod service_settings;
mod sets;
mod shared;
mod spread;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Service, ServiceAccount, ServicePort, ServiceSpec};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::api::ObjectMeta;
use synod_api::v1alpha1::PartitionGroupSpec;
use synod_api::{labels, names};
use synod_types::PartitionId;

use crate::kubernetes::MetricsClients;
use crate::kubernetes::group::node_set::SetId;
use crate::kubernetes::group::{
    ADMIN_PORT, ATOMIX_2019_PORT, CLIENT_PORT, ETCD_PORT, METRICS_PORT, PEER_PORT, Scope,
};

pub(crate) use self::backup::verification_job;
pub(crate) use self::budgets::{exempt, is_exempt};
pub(crate) use self::defaults::with_operator_defaults;
pub(crate) use self::requests::with_default_requests;
pub(crate) use self::shared::{Shared, share};

/// The desired objects of a group.
pub(crate) struct DesiredObjects {
    pub(crate) account: Option<ServiceAccount>,
    pub(crate) services: Vec<Service>,
    pub(crate) budgets: Vec<PodDisruptionBudget>,
    pub(crate) policies: Vec<NetworkPolicy>,
    pub(crate) sets: Vec<StatefulSet>,
}

/// Size of the StatefulSet of a node set.
#[derive(Default)]
pub(crate) struct SetSize {
    pub(crate) id: SetId,
    /// Number of pods.
    pub(crate) pods: u32,
    /// From the status of the existing StatefulSet.
    pub(crate) observed_generation: Option<i64>,
    /// The claim template of the existing StatefulSet, which is immutable.
    pub(crate) claim: Option<PersistentVolumeClaim>,
    /// The annotation [`super::volumes::REQUESTED`].
    pub(crate) requested: Option<String>,
    /// Whether its pods require different Kubernetes nodes.
    pub(crate) is_separated: bool,
}

/// Builds the desired objects of a group. `image` is the default image of replicas, `operator_namespace` the namespace
/// of the operator.
pub(crate) fn build(
    scope: &Scope,
    spec: &PartitionGroupSpec,
    image: &str,
    operator_namespace: &str,
    metrics_clients: &MetricsClients,
    sizes: &[SetSize],
) -> DesiredObjects {
    let own_account = spec.pod.as_ref().is_none_or(|pod| pod.service_account_name.is_none());
    let mut services = vec![group_service(scope, spec.etcd.is_some())];
    for set in sizes {
        services.push(client_service(&scope.name, set.id.namesake(), spec));
        services.push(headless_service(&scope.name, set.id.namesake()));
    }
    service_settings::apply(&mut services, scope.service(), spec);
    let policy = |set: &SetSize| {
        network::policy(&scope.name, set.id.namesake(), spec, operator_namespace, metrics_clients)
    };
    let has_budgets = spec.disruption_budgets != Some(false);
    DesiredObjects {
        account: own_account.then(|| account(scope)),
        services,
        budgets: sizes.iter().filter(|_| has_budgets).map(|set| budgets::budget(&scope.name, set)).collect(),
        policies: sizes.iter().map(policy).collect(),
        sets: sizes.iter().map(|set| sets::build(scope, spec, image, set)).collect(),
    }
}

fn metadata(name: impl Into<String>, labels: BTreeMap<String, String>) -> ObjectMeta {
    ObjectMeta { name: Some(name.into()), labels: Some(labels), ..ObjectMeta::default() }
}

/// The selector labels of the pods of a partition. They never change.
fn pod_labels(group: &str, partition: PartitionId) -> BTreeMap<String, String> {
    BTreeMap::from([
        (labels::GROUP.to_owned(), group.to_owned()),
        (labels::PARTITION.to_owned(), partition.to_string()),
    ])
}

fn account(scope: &Scope) -> ServiceAccount {
    ServiceAccount {
        metadata: metadata(scope.account(), labels::of_group(&scope.name)),
        // Replicas do not use the API server.
        automount_service_account_token: Some(false),
        ..ServiceAccount::default()
    }
}

fn port(name: &str, number: u16) -> ServicePort {
    ServicePort {
        name: Some(name.to_owned()),
        port: number.into(),
        target_port: Some(IntOrString::String(name.to_owned())),
        ..ServicePort::default()
    }
}

/// IPv4 and IPv6 addresses if the cluster has both. Otherwise, the ones that it has.
fn dual_stack() -> Option<String> {
    Some("PreferDualStack".to_owned())
}

/// The ports for clients. Only the pods that serve etcd clients have a port with that name.
fn client_ports(has_etcd: bool) -> Vec<ServicePort> {
    [port("client", CLIENT_PORT)].into_iter().chain(has_etcd.then(|| port("etcd", ETCD_PORT))).collect()
}

/// The Service for all ready replicas of the group. Each replica forwards requests to the leader.
fn group_service(scope: &Scope, has_etcd: bool) -> Service {
    let group = &scope.name;
    let selector = BTreeMap::from([(labels::GROUP.to_owned(), group.to_owned())]);
    let spec = ServiceSpec {
        selector: Some(selector),
        ports: Some(client_ports(has_etcd)),
        ip_family_policy: dual_stack(),
        ..ServiceSpec::default()
    };
    Service {
        metadata: metadata(scope.service(), labels::of_group(group)),
        spec: Some(spec),
        ..Service::default()
    }
}

/// The Service for all ready replicas of one partition.
fn client_service(group: &str, partition: PartitionId, spec: &PartitionGroupSpec) -> Service {
    let mut ports = client_ports(spec.etcd_of(partition).is_some());
    // Only here: these clients connect to each partition.
    ports.extend(spec.atomix_2019.as_ref().map(|_| port("atomix-2019", ATOMIX_2019_PORT)));
    let spec = ServiceSpec {
        selector: Some(pod_labels(group, partition)),
        ports: Some(ports),
        ip_family_policy: dual_stack(),
        ..ServiceSpec::default()
    };
    let metadata = metadata(names::partition(group, partition), labels::of_partition(group, partition));
    Service { metadata, spec: Some(spec), ..Service::default() }
}

/// The headless Service that gives each replica of a partition a DNS name. It includes replicas that are not ready,
/// because they must find each other first.
fn headless_service(group: &str, partition: PartitionId) -> Service {
    let spec = ServiceSpec {
        cluster_ip: Some("None".to_owned()),
        publish_not_ready_addresses: Some(true),
        selector: Some(pod_labels(group, partition)),
        ports: Some(vec![
            port("client", CLIENT_PORT),
            port("peer", PEER_PORT),
            port("admin", ADMIN_PORT),
            port("metrics", METRICS_PORT),
        ]),
        ip_family_policy: dual_stack(),
        ..ServiceSpec::default()
    };
    let metadata =
        metadata(names::headless_service(group, partition), labels::of_partition(group, partition));
    Service { metadata, spec: Some(spec), ..Service::default() }
}
