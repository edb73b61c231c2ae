//! Asks each node for its etcd port, and checks that the clients of etcd can use it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use synod_client::internal::{etcd_ports, etcd_trust};
use synod_proto::admin::v1::{TrustRequest, TrustResponse};
use synod_proto::group::v1::EtcdPort;
use tokio_rustls::rustls::ClientConfig;

use super::difference::{Class, Difference};
use super::options::Options;
use super::protection::Protection;
use super::tls::{self, Refusal};
use super::{Mover, admission};
use crate::input;
use crate::output::quoted;

const CERTIFICATES: &str = "give it the certificates of etcd with --etcd-tls-dir or etcd.tlsSecretName";

/// With 20 bytes each, they fit into a request of the probe.
const SERIALS_AT_ONCE: usize = 1_000;

/// A TLS client with its description.
type Certified = (String, Arc<ClientConfig>);

/// What the options of the command show about the clients.
struct Clients<'a> {
    application: &'a str,
    keyspace: &'a str,
    urls: &'a [String],
    has_certificate: bool,
}

impl Mover<'_> {
    /// Compares these members with all nodes, because each has its own options. Also returns the first port.
    pub(super) async fn compare_ports(&self, members: &[Protection]) -> (Vec<Difference>, Option<EtcdPort>) {
        let mut differences = Vec::new();
        let certified = self.certified_clients(&mut differences);
        let ports = etcd_ports(&self.group.keyspace).await;
        let first = ports.iter().find_map(|(_, port)| port.as_ref().ok()?.clone());
        // The nodes share their settings, but each has its own certificates.
        let needs_each_node =
            first.is_none() || self.options.from.iter().any(|url| url.starts_with("https:"));
        let mut nodes_of: BTreeMap<Difference, BTreeSet<String>> = BTreeMap::new();
        for (address, port) in ports {
            let found = match port {
                Ok(Some(port)) => self.compare_port(&address, &port, members, &certified).await,
                // A node of another set, or one that waits for its data.
                Ok(None) if first.is_some() => {
                    vec![Difference::remark(
                        Class::Harmless,
                        "there is no etcd port: clients must use the other nodes",
                    )]
                }
                // A port that is added later would never be checked.
                Ok(None) => vec![Difference::new(
                    Class::Unsafe,
                    "the group has no etcd port",
                    "add `etcd: {awaitImport: true}` to its settings",
                )],
                Err(error) if needs_each_node => vec![unchecked(&error)],
                Err(error) => vec![Difference { class: Class::Harmless, ..unchecked(&error) }],
            };
            for difference in found {
                nodes_of.entry(difference).or_default().insert(address.clone());
            }
        }
        differences.extend(nodes_of.into_iter().map(|(difference, nodes)| Difference {
            message: format!("on {}, {}", Vec::from_iter(nodes).join(", "), difference.message),
            ..difference
        }));
        (differences, first)
    }

    async fn compare_port(
        &self,
        address: &str,
        port: &EtcdPort,
        members: &[Protection],
        certified: &[Certified],
    ) -> Vec<Difference> {
        let clients = Clients {
            application: &self.application,
            keyspace: self.name,
            urls: &self.options.from,
            has_certificate: self.options.from_cert.is_some(),
        };
        let mut differences = clients.differences(port);
        if differences.is_empty() && port.has_tls {
            differences = self.try_handshakes(address, certified).await;
        }
        differences.extend(remarks(port));
        let Ok(listens_on) = port.listen_address.parse() else {
            let message = "the node does not report which callers its etcd port admits";
            differences.push(Difference::new(Class::Unknown, message, "update all nodes to 0.2.0 or later"));
            return differences;
        };
        let trust =
            if port.has_tls { self.trust(address, members).await } else { Ok(TrustResponse::default()) };
        match trust {
            Ok(trust) => {
                let port = admission::Port { settings: port, listens_on, trust: &trust };
                differences.extend(members.iter().flat_map(|member| admission::differences(member, &port)));
            }
            Err(error) => differences.push(unchecked(&error)),
        }
        differences
    }

    /// Asks a node for its CAs, and whether it revokes what the members do.
    async fn trust(&self, address: &str, members: &[Protection]) -> synod_client::Result<TrustResponse> {
        let keyspace = &self.group.keyspace;
        let mut trust = etcd_trust(keyspace, address, TrustRequest::default()).await?;
        let serials: BTreeSet<_> = members.iter().flat_map(|member| member.revoked.iter().cloned()).collect();
        for serials in Vec::from_iter(serials).chunks(SERIALS_AT_ONCE) {
            let request = TrustRequest { serials: serials.to_vec() };
            trust.unrevoked.extend(etcd_trust(keyspace, address, request).await?.unrevoked);
        }
        Ok(trust)
    }

    /// The TLS clients of this command and of --check-cert.
    fn certified_clients(&self, differences: &mut Vec<Difference>) -> Vec<Certified> {
        let Options { from_ca: Some(ca), check_cert, check_key, .. } = self.options else {
            return Vec::new();
        };
        if check_cert.len() != check_key.len() {
            differences.push(Difference::new(
                Class::RejectsClients,
                "--check-cert and --check-key have different numbers of files",
                "give one key for each certificate",
            ));
        }
        let own = ("this command".to_owned(), tls::client(ca, self.options.identity()));
        let others = check_cert.iter().zip(check_key).map(|(path, key)| {
            let client =
                input::text_of_file(path).and_then(|certificate| tls::client(ca, Some((&certificate, key))));
            (format!("the client with {}", quoted(path)), client)
        });
        let mut clients = Vec::new();
        for (name, client) in std::iter::once(own).chain(others) {
            match client {
                Ok(client) => clients.push((name, client)),
                Err(why) => differences.push(Difference::new(
                    Class::RejectsClients,
                    format!("cannot use {name}: {why}"),
                    "name a certificate and its key in PEM",
                )),
            }
        }
        clients
    }

    /// A node on the host of a member must have a certificate for that host. The clients of others might use any name.
    async fn try_handshakes(&self, address: &str, clients: &[Certified]) -> Vec<Difference> {
        let mut hosts: Vec<&str> = self.options.from.iter().map(|url| tls::host(url)).collect();
        let replaces_member = hosts.contains(&tls::host(address));
        if replaces_member {
            hosts = vec![tls::host(address)];
        }
        let mut differences = Vec::new();
        for (name, client) in clients {
            let mut result = Ok(());
            for host in &hosts {
                result = tls::handshake(&self.group.keyspace, address, client.clone(), host).await;
                if !matches!(result, Err(Refusal::OtherHost(_))) {
                    break;
                }
            }
            differences.push(match result {
                Ok(()) => Difference::remark(Class::None, format!("the etcd port admits {name}")),
                Err(Refusal::Unknown(why)) => Difference::remark(
                    Class::Harmless,
                    format!("cannot try {name} with the etcd port: {why}"),
                ),
                // The node names the remedy, because it has judged the certificate.
                Err(Refusal::OfServer(why)) => Difference::new(
                    Class::RejectsClients,
                    format!("the etcd port rejects {name}: {why}"),
                    "solve that",
                ),
                Err(Refusal::OtherHost(why)) if !replaces_member => Difference::remark(
                    Class::Harmless,
                    format!(
                        "cannot try {name} with the etcd port, whose clients must use another name: {why}"
                    ),
                ),
                Err(Refusal::OfClient(why) | Refusal::OtherHost(why)) => Difference::new(
                    Class::RejectsClients,
                    format!("clients with --from-ca reject the certificate of the etcd port: {why}"),
                    CERTIFICATES,
                ),
            });
        }
        differences
    }
}

fn unchecked(error: &synod_client::Error) -> Difference {
    let message = format!("cannot check the etcd port: {}", error.message());
    Difference::new(Class::Unreachable, message, "start this node, or remove it from the group")
}

impl Clients<'_> {
    fn differences(&self, port: &EtcdPort) -> Vec<Difference> {
        let uses = |scheme: &str| self.urls.iter().any(|url| url.starts_with(scheme));
        let other = format!("serves the keyspace {}, not {}", quoted(&port.keyspace), quoted(self.keyspace));
        let rules = [
            (port.keyspace != self.keyspace, Class::RejectsClients, other.as_str(), "correct --keyspace"),
            (
                self.application != "default",
                Class::RejectsClients,
                "serves only the default application",
                "use --application default",
            ),
            (
                port.has_tls && uses("http:"),
                Class::RejectsClients,
                "requires TLS, but --from has http://",
                "set etcd.plainText",
            ),
            (
                port.requires_certificate && (!self.has_certificate || uses("http:")),
                Class::RejectsClients,
                "requires a client certificate, but this command uses etcd without one",
                "set etcd.access to Open",
            ),
            (
                !port.has_tls && uses("https:"),
                Class::Unsafe,
                "has no TLS, but --from has https://",
                CERTIFICATES,
            ),
            (
                !port.awaits_import,
                Class::Unsafe,
                "can answer the clients of etcd before it has the data",
                "set etcd.awaitImport to true, and restart the nodes",
            ),
        ];
        let broken = rules.into_iter().filter(|(is_broken, ..)| *is_broken);
        broken
            .map(|(_, class, what, remedy)| Difference::new(class, format!("the etcd port {what}"), remedy))
            .collect()
    }
}

/// What can affect clients that the check cannot try.
fn remarks(port: &EtcdPort) -> Vec<Difference> {
    let mut remarks = Vec::new();
    if port.has_tls && !port.has_own_certificates {
        remarks.push("the etcd port has the certificates of the group: unless clients trust them, set --etcd-tls-dir or etcd.tlsSecretName");
    }
    if port.has_tls {
        remarks.push("the etcd port rejects client certificates with CA:TRUE or of X.509 version 1, unlike etcd: try those of your clients with --check-cert");
    }
    remarks.into_iter().map(|remark| Difference::remark(Class::Harmless, remark)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_must_have_the_scheme_of_the_clients_admit_them_and_await_the_import() {
        let cases: [(&str, bool, bool, bool, &[&str]); 8] = [
            ("http", false, false, false, &[]),
            ("http", false, true, false, &["requires TLS"]),
            ("http", true, true, true, &["requires TLS", "client certificate"]),
            ("https", false, false, false, &["has no TLS"]),
            ("https", false, true, false, &[]),
            ("https", false, true, true, &["client certificate"]),
            ("https", true, true, false, &[]),
            ("https", true, true, true, &[]),
        ];
        for (scheme, has_certificate, has_tls, requires_certificate, expected) in cases {
            let urls = [format!("{scheme}://a:1")];
            let clients = Clients { application: "default", keyspace: "etcd", urls: &urls, has_certificate };
            let keyspace = "etcd".to_owned();
            let port = EtcdPort {
                keyspace,
                has_tls,
                requires_certificate,
                awaits_import: true,
                ..Default::default()
            };
            let found = clients.differences(&port);
            assert_eq!(found.len(), expected.len(), "{found:?}");
            for (difference, part) in found.iter().zip(expected) {
                assert!(difference.message.contains(part), "{found:?}");
                assert_eq!(difference.class == Class::Unsafe, *part == "has no TLS");
            }
            let early = clients.differences(&EtcdPort { awaits_import: false, ..port }).pop().unwrap();
            assert!(early.class == Class::Unsafe && early.remedy.contains("etcd.awaitImport"), "{early:?}");
        }
    }
}
