//! Compares the callers that a member of etcd admits with those that an etcd port admits.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use synod_proto::admin::v1::TrustResponse;
use synod_proto::group::v1::EtcdPort;
use x509_parser::prelude::{FromDer as _, X509Name};

use super::difference::{Class, Difference};
use super::flags::Flags;
use super::protection::Protection;
use super::tls::{self, Subject};
use crate::output::quoted;

/// The flags that admit only some certificates of a CA. A configuration file has the last two names.
const NAME_FILTERS: [&str; 3] = ["client-cert-allowed-hostname", "allowed-hostname", "allowed-cn"];

/// The etcd port of one node.
pub(super) struct Port<'a> {
    pub(super) settings: &'a EtcdPort,
    pub(super) listens_on: SocketAddr,
    pub(super) trust: &'a TrustResponse,
}

pub(super) fn differences(member: &Protection, port: &Port<'_>) -> Vec<Difference> {
    let mut found = vec![
        certificates(member, port),
        client_port(member, port),
        cas(member, port),
        revocations(member, port),
    ];
    if let Some(flags) = &member.flags {
        found.extend([
            names(flags),
            users_of_certificates(member, flags, port),
            addresses(member, flags, port),
            web_pages(flags, port.settings),
            tls_versions(flags, port.settings),
        ]);
    }
    found.into_iter().flatten().collect()
}

fn certificates(member: &Protection, port: &Port<'_>) -> Option<Difference> {
    match (member.client_cas.is_some(), port.settings.requires_certificate) {
        (true, true) => {
            Some(Difference::remark(Class::None, "the etcd port requires a client certificate, as etcd does"))
        }
        (true, false) => Some(Difference::new(
            Class::Unsafe,
            "the etcd port admits clients without a certificate, but etcd requires one",
            "set etcd.access to Certificate, and restart the nodes",
        )),
        (false, true) => Some(Difference::new(
            Class::RejectsClients,
            "the etcd port requires a client certificate, but etcd does not",
            "set etcd.access to Open",
        )),
        (false, false) => None,
    }
}

/// A keyspace with users rejects anonymous callers of the client port by itself.
fn client_port(member: &Protection, port: &Port<'_>) -> Option<Difference> {
    let is_bypassed = member.client_cas.is_some() && !member.has_users && port.settings.client_port_is_open;
    is_bypassed.then(|| {
        Difference::new(
            Class::Unsafe,
            "the client port serves the same keys to everyone, but etcd requires a certificate",
            "give the group TLS and restricted access",
        )
    })
}

/// The certificates of the group need a permission as well, so their CA does not count.
fn cas(member: &Protection, port: &Port<'_>) -> Option<Difference> {
    let mut unmatched = member.client_cas.clone().filter(|_| port.settings.has_own_certificates)?;
    if unmatched.is_empty() {
        return Some(Difference::new(
            Class::Unknown,
            "cannot compare the CAs of the etcd port: etcd names none",
            "restart etcd with the CA of its clients in --trusted-ca-file",
        ));
    }
    // A handshake shows only names, and two CAs can have the same one. So each CA of etcd matches only once.
    let further = port.trust.ca_subjects.iter().find(|subject| {
        let position = unmatched.iter().position(|of_etcd| of_etcd[..] == subject[..]);
        position.map(|position| unmatched.swap_remove(position)).is_none()
    })?;
    Some(Difference::new(
        Class::Unsafe,
        format!("the etcd port trusts a CA that etcd does not: {}", name_of(further)),
        "replace its ca.crt with the file of etcd's --trusted-ca-file",
    ))
}

fn revocations(member: &Protection, port: &Port<'_>) -> Option<Difference> {
    if member.revoked.is_empty() {
        return None;
    }
    let Some(serial) = port.trust.unrevoked.first() else {
        let remark =
            format!("the etcd port rejects the certificates that etcd revokes: {}", member.revoked.len());
        return port.settings.has_tls.then(|| Difference::remark(Class::None, remark));
    };
    let serial: String = serial.iter().map(|byte| format!("{byte:02X}")).collect();
    Some(Difference::new(
        Class::Unsafe,
        format!(
            "the etcd port admits certificates that etcd's --client-crl-file revokes: {}, such as the serial number {serial}",
            port.trust.unrevoked.len()
        ),
        "copy that list as ca.crl next to the ca.crt of the etcd port, or into the Secret of etcd.tlsSecretName",
    ))
}

fn names(flags: &Flags) -> Option<Difference> {
    let flag = NAME_FILTERS.into_iter().find(|flag| flags.get(flag).is_some())?;
    Some(Difference::new(
        Class::Unsafe,
        format!("the etcd port admits every certificate of its CA, but etcd only those that {flag} names"),
        format!(
            "give these clients a CA of their own, or revoke the other certificates; then restart etcd without {flag}"
        ),
    ))
}

/// The port always takes the common name of a certificate for a user, and etcd only with --client-cert-auth.
fn users_of_certificates(member: &Protection, flags: &Flags, port: &Port<'_>) -> Option<Difference> {
    if !member.has_users || !port.settings.has_own_certificates || flags.is_on("client-cert-auth") {
        return None;
    }
    let message = |ca: &[u8]| {
        format!(
            "a certificate of the CA {} makes a client the user in its common name, but etcd requires a password",
            name_of(ca)
        )
    };
    let mut cas = port.trust.ca_subjects.iter();
    if member.client_cas.is_some() {
        let remedy = "check that no certificate has the name of another user, and restart etcd with --client-cert-auth";
        return Some(Difference::new(Class::Unsafe, message(cas.next()?), remedy));
    }
    let is_in_use = |ca: &[u8]| member.server_cas.iter().any(|of_server: &Subject| of_server == ca);
    Some(match cas.clone().find(|ca| is_in_use(ca)) {
        Some(ca) => Difference::new(
            Class::Unsafe,
            message(ca),
            "replace the ca.crt of the etcd port with a new CA that issues no certificate",
        ),
        None => Difference::remark(Class::Harmless, message(cas.next()?)),
    })
}

/// From where a listener can be reached.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reach {
    OwnHost,
    OneAddress,
    AllAddresses,
}

impl Reach {
    const fn of(address: IpAddr) -> Self {
        if address.is_loopback() {
            Self::OwnHost
        } else if address.is_unspecified() {
            Self::AllAddresses
        } else {
            Self::OneAddress
        }
    }

    fn of_url(url: &str) -> Self {
        match tls::host(url) {
            host if host == "localhost" || url.starts_with("unix") => Self::OwnHost,
            "" => Self::AllAddresses,
            host => host.parse().map_or(Self::OneAddress, Self::of),
        }
    }
}

/// Without credentials, only the listen address keeps callers away.
fn addresses(member: &Protection, flags: &Flags, port: &Port<'_>) -> Option<Difference> {
    let is_open = !port.settings.requires_certificate || port.settings.client_port_is_open;
    let needs_certificate = flags.get("trusted-ca-file").is_some() || flags.is_on("client-cert-auth");
    let urls = flags.get("listen-client-urls").unwrap_or("http://localhost:2379");
    let is_protected =
        |url: &&str| url.starts_with("https:") && (needs_certificate || !port.settings.has_tls);
    let of_etcd = urls.split(',').map(str::trim).filter(|url| !is_protected(url)).map(Reach::of_url).max()?;
    // Passwords protect the keys, unless they now cross the network in plain text.
    let has_passwords = member.has_users && (port.settings.has_tls || !urls.contains("https:"));
    (is_open && !has_passwords && Reach::of(port.listens_on.ip()) > of_etcd).then(|| {
        Difference::new(
            Class::Unsafe,
            format!(
                "the node is open to everyone who reaches {}, but etcd is not: it has --listen-client-urls {}",
                port.listens_on.ip(),
                quoted(urls)
            ),
            "start the node with etcd's address in --listen, or first restart etcd with the addresses that you want to open",
        )
    })
}

fn web_pages(flags: &Flags, port: &EtcdPort) -> Option<Difference> {
    let of_etcd: BTreeSet<&str> = flags.get("cors").unwrap_or("*").split(',').map(str::trim).collect();
    let of_port: BTreeSet<&str> =
        port.allowed_origins.iter().map(String::as_str).filter(|origin| !origin.is_empty()).collect();
    let remedy = || format!("set etcd.allowedOrigins to {:?}", Vec::from_iter(&of_etcd));
    if !of_etcd.contains("*") && !of_port.is_subset(&of_etcd) {
        return Some(Difference::new(
            Class::Unsafe,
            "the etcd port admits web pages that etcd's --cors does not",
            remedy(),
        ));
    }
    // etcd applies this list only without TLS.
    let has_host_list = flags.get("host-whitelist").is_some_and(|hosts| hosts != "*") && !port.has_tls;
    if has_host_list && of_port.contains("*") {
        return Some(Difference::new(
            Class::Unsafe,
            "the etcd port admits all web pages, but etcd has --host-whitelist",
            "replace * in etcd.allowedOrigins with the origins of your pages",
        ));
    }
    // That etcd admits all pages by default does not mean that any page uses it.
    let lacks_origins = !of_etcd.contains("*") && of_port != of_etcd;
    lacks_origins.then(|| {
        Difference::remark(
            Class::Harmless,
            format!("the etcd port rejects web pages that etcd's --cors names: {}", remedy()),
        )
    })
}

/// These flags do not decide who is admitted.
fn tls_versions(flags: &Flags, port: &EtcdPort) -> Option<Difference> {
    let is_restricted =
        flags.get("tls-min-version") == Some("TLS1.3") || flags.get("cipher-suites").is_some();
    (is_restricted && port.has_own_certificates).then(|| {
        let message = "the etcd port accepts TLS 1.2 and 1.3 with the ciphers of rustls, whatever --tls-min-version and --cipher-suites are";
        Difference::remark(Class::Harmless, message)
    })
}

fn name_of(subject: &[u8]) -> String {
    X509Name::from_der(subject)
        .map_or_else(|_| "with an invalid name".to_owned(), |(_, name)| quoted(&name.to_string()))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    /// An etcd that requires certificates of one CA, and a port that matches it.
    struct Sides {
        member: Protection,
        arguments: &'static str,
        settings: EtcdPort,
        listens_on: &'static str,
        trust: TrustResponse,
    }

    impl Sides {
        fn certified() -> Self {
            Self {
                member: Protection {
                    client_cas: Some(vec![b"ca".to_vec()]),
                    server_cas: vec![b"ca".to_vec()],
                    ..Default::default()
                },
                arguments: "--listen-client-urls https://10.0.0.1:2379 --client-cert-auth",
                settings: EtcdPort {
                    has_tls: true,
                    has_own_certificates: true,
                    requires_certificate: true,
                    ..Default::default()
                },
                listens_on: "[::]:2379",
                trust: TrustResponse { ca_subjects: vec!["ca".into()], unrevoked: Vec::new() },
            }
        }

        fn plain(arguments: &'static str, listens_on: &'static str) -> Self {
            let settings = EtcdPort::default();
            Self {
                member: Protection::default(),
                arguments,
                settings,
                listens_on,
                trust: TrustResponse::default(),
            }
        }

        fn with(mut self, change: impl FnOnce(&mut Self)) -> Self {
            change(&mut self);
            self
        }

        /// Checks that only differences with these texts are unsafe.
        #[track_caller]
        fn assert_unsafe(mut self, texts: &[&str]) {
            self.member.flags.insert(Flags::default()).add_arguments(self.arguments.split(' '));
            let port = Port {
                settings: &self.settings,
                listens_on: self.listens_on.parse().unwrap(),
                trust: &self.trust,
            };
            let mut found = differences(&self.member, &port);
            found.retain(|difference| difference.class == Class::Unsafe);
            assert_eq!(found.len(), texts.len(), "{found:?}");
            for (Difference { message, remedy, .. }, text) in found.iter().zip(texts) {
                assert!(format!("{message}; {remedy}").contains(text), "{found:?}");
            }
        }
    }

    #[test]
    fn port_must_not_admit_more_certificates_than_etcd() {
        let sides = Sides::certified;
        sides().assert_unsafe(&[]);
        sides().with(|sides| sides.settings.requires_certificate = false).assert_unsafe(&["etcd.access"]);
        for ca in ["other", "ca"] {
            sides()
                .with(|sides| sides.trust.ca_subjects.push(ca.into()))
                .assert_unsafe(&["--trusted-ca-file"]);
        }
        sides()
            .with(|sides| sides.member.client_cas.as_mut().unwrap().push(b"other".to_vec()))
            .assert_unsafe(&[]);
        let revoking = || sides().with(|sides| sides.member.revoked = vec![Bytes::from_static(&[0x0a])]);
        revoking().assert_unsafe(&[]);
        revoking()
            .with(|sides| sides.trust.unrevoked = sides.member.revoked.clone())
            .assert_unsafe(&["number 0A"]);
        for arguments in ["--client-cert-allowed-hostname a", "--allowed-cn a"] {
            let filtered = sides().with(|sides| sides.arguments = arguments);
            filtered.assert_unsafe(&["every certificate of its CA"]);
        }
    }

    #[test]
    fn open_client_port_bypasses_certificates_but_not_users() {
        let open = || Sides::certified().with(|sides| sides.settings.client_port_is_open = true);
        open().assert_unsafe(&["the client port"]);
        open().with(|sides| sides.member.has_users = true).assert_unsafe(&[]);
    }

    #[test]
    fn certificate_must_not_replace_a_password_that_etcd_requires() {
        let with_users = |arguments| {
            Sides::certified().with(|sides| {
                sides.member.has_users = true;
                sides.arguments = arguments;
            })
        };
        with_users("--client-cert-auth").assert_unsafe(&[]);
        with_users("--trusted-ca-file a").assert_unsafe(&["with --client-cert-auth"]);
        let only_passwords = || {
            with_users("--cert-file a").with(|sides| {
                sides.member.client_cas = None;
                sides.settings.requires_certificate = false;
            })
        };
        only_passwords().assert_unsafe(&["a new CA"]);
        only_passwords().with(|sides| sides.trust.ca_subjects = vec!["new".into()]).assert_unsafe(&[]);
    }

    #[test]
    fn open_port_must_not_listen_on_more_addresses_than_etcd() {
        for (arguments, listens_on, is_wider) in [
            ("", "127.0.0.1:1", false),
            ("", "10.0.0.1:1", true),
            ("--listen-client-urls http://10.0.0.1:1,http://[::1]:1", "10.0.0.1:1", false),
            ("--listen-client-urls http://10.0.0.1:1", "[::]:1", true),
            ("--listen-client-urls http://0.0.0.0:1", "[::]:1", false),
            (
                "--listen-client-urls https://0.0.0.0:1,http://127.0.0.1:2 --client-cert-auth",
                "10.0.0.1:1",
                true,
            ),
        ] {
            Sides::plain(arguments, listens_on).assert_unsafe(if is_wider { &["in --listen"] } else { &[] });
        }
        Sides::plain("", "[::]:1").with(|sides| sides.member.has_users = true).assert_unsafe(&[]);
    }

    #[test]
    fn port_must_not_admit_more_web_pages_than_etcd() {
        for (arguments, origin, is_wider) in [
            ("", "", false),
            ("", "*", false),
            ("--cors https://a,https://b", "https://a", false),
            ("--cors https://a", "https://b", true),
            ("--cors https://a", "*", true),
            ("--host-whitelist a", "", false),
            ("--host-whitelist a", "*", true),
        ] {
            let sides = Sides::plain(arguments, "127.0.0.1:1");
            let sides = sides.with(|sides| sides.settings.allowed_origins = vec![origin.to_owned()]);
            sides.assert_unsafe(if is_wider { &["etcd.allowedOrigins"] } else { &[] });
        }
    }
}
