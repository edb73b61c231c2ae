//! Names in the certificates of a group. Pure.

use std::collections::BTreeSet;
use std::fmt::Debug;

use synod_api::names;
use synod_api::v1alpha1::PartitionGroupSpec;
use synod_grants::signer_uri;
use synod_types::PartitionId;

use crate::kubernetes::ClusterSettings;
use crate::kubernetes::certificates::Subject;
use crate::kubernetes::group::Scope;

/// The URIs in the certificate of a client of the replicas.
pub(super) struct Client(Vec<String>);

impl Client {
    /// The first URI covers all partitions and their administration, the second one allows signing grants.
    pub(super) fn operator(Scope { namespace, name, .. }: &Scope) -> Self {
        let group = format!("{namespace}/{name}");
        Self(vec![format!("synod://{group}"), signer_uri(&group)])
    }

    /// Replicas accept this URI only on their port for etcd clients.
    pub(super) fn etcd(Scope { namespace, name, .. }: &Scope) -> Self {
        Self(vec![format!("synod://{namespace}/{name}/etcd")])
    }
}

impl Subject for Client {
    fn dns(&self) -> Vec<String> {
        Vec::new()
    }

    fn uris(&self) -> Vec<String> {
        self.0.clone()
    }

    fn missing(&self, _: &dyn Fn(&str) -> bool, uris: &[&str]) -> Vec<String> {
        let missing = self.0.iter().filter(|uri| !uris.contains(&uri.as_str()));
        missing.map(|uri| format!("the URI {uri}")).collect()
    }
}

/// The certificate names of some partitions of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Names {
    /// URI that covers all partitions of the group.
    group_uri: String,
    partitions: Vec<PartitionNames>,
    /// DNS names of the Services, for clients that do not use the Synod client library.
    services: Vec<String>,
    /// In a group with sets: the names with which nodes reach the partitions.
    shared: Vec<String>,
}

/// With more partitions, the certificate of a set has only one form of the name of each other Service. A handshake has a limit.
const ALL_FORMS_MAX: u32 = 32;

fn forms(service: &str, namespace: &str) -> [String; 4] {
    let full = format!("{service}.{namespace}.svc");
    [service.to_owned(), format!("{service}.{namespace}"), format!("{full}.cluster.local"), full]
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct PartitionNames {
    uri: String,
    /// DNS name that matches all replicas.
    wildcard: String,
    /// DNS name of one replica.
    replica: String,
}

impl Names {
    pub(super) fn of(scope: &Scope, partitions: impl IntoIterator<Item = PartitionId>) -> Self {
        let Scope { namespace, name, .. } = scope;
        let group_uri = format!("synod://{namespace}/{name}");
        // Clients can still use an earlier Service with the name of the group.
        let mut services: Vec<_> = [name.clone()].into_iter().chain(scope.service.clone()).collect();
        let mut of_partition = |id| {
            let domain = format!("{}.{namespace}.svc", names::headless_service(name, id));
            services.push(names::partition(name, id));
            PartitionNames {
                uri: format!("{group_uri}/{id}"),
                wildcard: format!("*.{domain}"),
                replica: format!("{}.{domain}", names::pod(name, id, 0)),
            }
        };
        let partitions = partitions.into_iter().map(&mut of_partition).collect();
        let services = services.iter().flat_map(|service| forms(service, namespace)).collect();
        Self { group_uri, partitions, services, shared: Vec::new() }
    }

    /// Adds all partitions and their Services, if the group has sets.
    pub(super) fn in_set(mut self, Scope { namespace, name, .. }: &Scope, partitions: Option<u32>) -> Self {
        for service in (0..partitions.unwrap_or(0)).map(|id| names::partition(name, PartitionId(id))) {
            let [others @ .., full] = forms(&service, namespace);
            self.services.extend(others.into_iter().filter(|_| partitions <= Some(ALL_FORMS_MAX)));
            self.shared.push(full);
        }
        self
    }

    /// Adds the names in the domain of the cluster, and those for clients outside of it.
    pub(super) fn in_cluster(mut self, cluster: &ClusterSettings, spec: &PartitionGroupSpec) -> Self {
        self.services.extend(cluster.in_domain(&self.dns()));
        self.services.extend(spec.service.iter().flat_map(|service| service.dns_names.clone()));
        self
    }
}

impl Subject for Names {
    fn dns(&self) -> Vec<String> {
        let replicas = self.partitions.iter().flat_map(|partition| {
            [partition.wildcard.clone(), format!("{}.cluster.local", partition.wildcard)]
        });
        let mut known = BTreeSet::new();
        let all = replicas.chain(self.services.iter().chain(&self.shared).cloned());
        all.filter(|name| known.insert(name.clone())).collect()
    }

    fn uris(&self) -> Vec<String> {
        let all = (!self.shared.is_empty()).then(|| format!("{}/partitions", self.group_uri));
        self.partitions.iter().map(|partition| partition.uri.clone()).chain(all).collect()
    }

    /// Service names are optional, unless one certificate is for all sets.
    fn missing(&self, has_dns_name: &dyn Fn(&str) -> bool, uris: &[&str]) -> Vec<String> {
        let required = self.shared.iter().filter(|name| self.partitions.len() > 1 && !has_dns_name(name));
        let mut missing: Vec<_> = required.map(|name| format!("the DNS name {name}")).collect();
        for PartitionNames { uri, wildcard, replica } in &self.partitions {
            if !has_dns_name(replica) {
                missing.push(format!("the DNS name {wildcard}"));
            }
            if !uris.contains(&uri.as_str()) && !uris.contains(&self.group_uri.as_str()) {
                missing.push(format!("the URI {} or {uri}", self.group_uri));
            }
        }
        missing
    }
}
