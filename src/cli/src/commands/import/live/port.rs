//! Checks that the clients of etcd can use the etcd port of the group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use synod_client::internal::etcd_ports;
use synod_proto::group::v1::EtcdPort;
use tokio_rustls::rustls::ClientConfig;

use super::Mover;
use super::findings::{Findings, note};
use super::options::Options;
use super::tls::{self, Refusal};
use crate::input;
use crate::output::quoted;
use crate::progress::notice;

const CERTIFICATES: &str = "give it the certificates of etcd with --etcd-tls-dir or etcd.tlsSecretName";
const VERSION_3: &str = "issue the certificate again with X.509 version 3";

/// What the options of the command show about the clients.
struct Clients<'a> {
    application: &'a str,
    keyspace: &'a str,
    urls: &'a [String],
    has_certificate: bool,
}

impl Mover<'_> {
    /// Asks all nodes, because each has its own options. Returns the first port.
    pub(super) async fn check_ports(&self, findings: &mut Findings) -> Option<EtcdPort> {
        let certified = self.certified_clients(findings);
        let clients = Clients {
            application: &self.application,
            keyspace: self.name,
            urls: &self.options.from,
            has_certificate: self.options.from_cert.is_some(),
        };
        let ports = etcd_ports(&self.group.keyspace).await;
        if ports.iter().all(|(_, port)| port.is_err()) {
            self.report_mismatch("no node has described its etcd port", "repeat the command", findings);
        }
        let mut found: BTreeMap<(String, &str), Vec<String>> = BTreeMap::new();
        let mut notes: BTreeSet<&str> = BTreeSet::new();
        let first = ports.iter().find_map(|(_, port)| port.as_ref().ok()?.clone());
        for (address, port) in ports {
            match port {
                // A node of another set, or one that waits for its data.
                Ok(None) if first.is_some() => {
                    note(&format!("{address} has no etcd port: clients must use the other nodes"))
                }
                Ok(port) => {
                    notes.extend(port.iter().flat_map(risks));
                    let mut mismatches = clients.mismatches(port.as_ref());
                    if mismatches.is_empty() && port.is_some_and(|port| port.has_tls) {
                        mismatches = self.try_handshakes(&address, &certified).await;
                    }
                    for mismatch in mismatches {
                        found.entry(mismatch).or_default().push(address.clone());
                    }
                }
                Err(error) => note(&format!("cannot check the etcd port of {address}: {}", error.message())),
            }
        }
        for ((message, remedy), nodes) in found {
            self.report_mismatch(&format!("on {}, {message}", nodes.join(", ")), remedy, findings);
        }
        notes.into_iter().for_each(note);
        first
    }

    /// The TLS clients of this command and of --check-cert, with their descriptions.
    fn certified_clients(&self, findings: &mut Findings) -> Vec<(String, Arc<ClientConfig>)> {
        let Options { from_ca: Some(ca), check_cert, check_key, .. } = self.options else {
            return Vec::new();
        };
        if check_cert.len() != check_key.len() {
            findings.problem(
                "--check-cert and --check-key have different numbers of files",
                "give one key for each certificate",
            );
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
                Err(why) => findings
                    .problem(format!("cannot use {name}: {why}"), "name a certificate and its key in PEM"),
            }
        }
        clients
    }

    /// A node on the host of a member must have a certificate for that host. The clients of others might use any name.
    async fn try_handshakes(
        &self,
        address: &str,
        clients: &[(String, Arc<ClientConfig>)],
    ) -> Vec<(String, &'static str)> {
        let mut hosts: Vec<&str> = self.options.from.iter().map(|url| tls::host(url)).collect();
        let replaces_member = hosts.contains(&tls::host(address));
        if replaces_member {
            hosts = vec![tls::host(address)];
        }
        let mut mismatches = Vec::new();
        for (name, client) in clients {
            let mut result = Ok(());
            for host in &hosts {
                result = tls::handshake(&self.group.keyspace, address, client.clone(), host).await;
                if !matches!(result, Err(Refusal::OtherHost(_))) {
                    break;
                }
            }
            match result {
                Ok(()) => notice(&format!("ok: the etcd port of {address} admits {name}")),
                Err(Refusal::Unknown(why)) => {
                    note(&format!("cannot try {name} with the etcd port of {address}: {why}"))
                }
                Err(Refusal::OfServer(why)) => {
                    let remedy =
                        if why.contains("UnsupportedCertVersion") { VERSION_3 } else { CERTIFICATES };
                    mismatches.push((format!("the etcd port rejects {name}: {why}"), remedy));
                }
                Err(Refusal::OtherHost(why)) if !replaces_member => {
                    note(&format!(
                        "cannot try {name} with the etcd port of {address}, whose clients must use another name: {why}"
                    ));
                }
                Err(Refusal::OfClient(why) | Refusal::OtherHost(why)) => {
                    return vec![(
                        format!("clients with --from-ca reject the certificate of the etcd port: {why}"),
                        CERTIFICATES,
                    )];
                }
            }
        }
        mismatches
    }

    fn report_mismatch(&self, message: &str, remedy: &str, findings: &mut Findings) {
        if self.options.allow_port_mismatch {
            note(message);
        } else {
            findings.problem(message, &format!("{remedy}, or accept this with --allow-port-mismatch"));
        }
    }
}

impl Clients<'_> {
    /// Each with its remedy.
    fn mismatches(&self, port: Option<&EtcdPort>) -> Vec<(String, &'static str)> {
        let Some(port) = port else {
            return vec![(
                "the group has no etcd port".to_owned(),
                "add `etcd: {awaitImport: true}` to its settings",
            )];
        };
        let uses = |scheme: &str| self.urls.iter().any(|url| url.starts_with(scheme));
        let other = format!("serves the keyspace {}, not {}", quoted(&port.keyspace), quoted(self.keyspace));
        let rules = [
            (port.keyspace != self.keyspace, other.as_str(), "correct --keyspace"),
            (
                self.application != "default",
                "serves only the default application",
                "use --application default",
            ),
            (port.has_tls && uses("http:"), "requires TLS, but --from has http://", "set etcd.plainText"),
            (!port.has_tls && uses("https:"), "has no TLS, but --from has https://", CERTIFICATES),
            (
                port.requires_certificate && (!self.has_certificate || uses("http:")),
                "requires a client certificate, but this command uses etcd without one",
                "set etcd.access to Open",
            ),
        ];
        let broken = rules.into_iter().filter(|(is_broken, ..)| *is_broken);
        broken.map(|(_, what, remedy)| (format!("the etcd port {what}"), remedy)).collect()
    }
}

fn risks(port: &EtcdPort) -> Vec<&'static str> {
    let mut risks = Vec::new();
    if !port.awaits_import {
        risks.push("etcd.awaitImport is not set: on the machines of etcd, a node can take the port of a member that restarts");
    }
    if port.has_tls && !port.has_own_certificates {
        risks.push("the etcd port has the certificates of the group: unless clients trust them, set --etcd-tls-dir or etcd.tlsSecretName");
    }
    if port.has_tls {
        risks.push("unlike etcd, the group rejects client certificates of X.509 version 1: try those of your clients with --check-cert");
    }
    risks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_must_have_the_scheme_of_the_clients_and_admit_them() {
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
            let port =
                EtcdPort { keyspace: "etcd".into(), has_tls, requires_certificate, ..Default::default() };
            let found = clients.mismatches(Some(&port));
            assert_eq!(found.len(), expected.len(), "{found:?}");
            assert!(found.iter().zip(expected).all(|((text, _), part)| text.contains(*part)), "{found:?}");
            assert_eq!(clients.mismatches(None)[0].0, "the group has no etcd port");
        }
    }
}
