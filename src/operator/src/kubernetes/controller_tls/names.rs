//! DNS names in the certificate of the controller service. Pure.

use synod_types::CONTROLLER_SERVICE;

use super::super::ClusterSettings;
use super::super::certificates::Subject;

/// The DNS names of the controller service.
pub(super) struct Names {
    required: Vec<String>,
    /// A certificate without these is valid until it is replaced.
    additional: Vec<String>,
}

impl Names {
    /// The names of the Service in a namespace, and `localhost` for port forwarding.
    pub(super) fn of(namespace: &str) -> Self {
        let service = format!("{CONTROLLER_SERVICE}.{namespace}");
        let full = format!("{service}.svc.cluster.local");
        let cluster = format!("{service}.svc");
        let required = vec![service, cluster, full, CONTROLLER_SERVICE.to_owned(), "localhost".to_owned()];
        Self { required, additional: Vec::new() }
    }

    /// Adds the names in the domain of the cluster, and those for clients outside of it.
    pub(super) fn in_cluster(self, cluster: &ClusterSettings) -> Self {
        let additional = [cluster.in_domain(&self.required), cluster.controller_dns_names.clone()].concat();
        Self { additional, ..self }
    }
}

impl Subject for Names {
    fn dns(&self) -> Vec<String> {
        [self.required.as_slice(), &self.additional].concat()
    }

    fn uris(&self) -> Vec<String> {
        Vec::new()
    }

    fn missing(&self, has_dns_name: &dyn Fn(&str) -> bool, _: &[&str]) -> Vec<String> {
        let missing = self.required.iter().filter(|name| !has_dns_name(name));
        missing.map(|name| format!("the DNS name {name}")).collect()
    }
}
