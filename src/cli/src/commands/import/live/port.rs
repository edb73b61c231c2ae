//! Checks that the clients of etcd can use the etcd port of the group.

use std::collections::{BTreeMap, BTreeSet};

use synod_client::internal::etcd_ports;
use synod_proto::group::v1::EtcdPort;

use super::Mover;
use super::findings::{Findings, note};
use crate::output::quoted;

/// What the options of the command show about the clients.
struct Clients<'a> {
    application: &'a str,
    keyspace: &'a str,
    urls: &'a [String],
    has_certificate: bool,
}

impl Mover<'_> {
    /// Asks all nodes, because each has its own options.
    pub(super) async fn check_ports(&self, findings: &mut Findings) {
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
        let has_port = ports.iter().any(|(_, port)| matches!(port, Ok(Some(_))));
        for (address, port) in ports {
            match port {
                // A node of another set, or one that waits for its data.
                Ok(None) if has_port => {
                    note(&format!("{address} has no etcd port: clients must use the other nodes"))
                }
                Ok(port) => {
                    notes.extend(port.iter().flat_map(risks));
                    for mismatch in clients.mismatches(port.as_ref()) {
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
            (
                !port.has_tls && uses("https:"),
                "has no TLS, but --from has https://",
                "give it the certificates of etcd with --etcd-tls-dir or etcd.tlsSecretName",
            ),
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
