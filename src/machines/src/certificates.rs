//! The CA of a group, and the certificates that it signs. All are in directories next to the file of the group:
//!
//! ```text
//!   ca/                       signs
//!   ca-next/, ca-previous/    trusted as well, during a rotation
//!   tls/                      for commands that use this file
//!   nodes/NAME/, clients/NAME/
//!   credentials/NAME/         clients with a scope; in clients/, a release would renew them with all permissions
//!   etcd-clients/NAME/        accepted only on the port for etcd clients
//! ```

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rcgen::{CertificateParams, SanType};
use synod_api::v1alpha1::Revocation;
use synod_controller::internal::ClientIdentity;
use synod_controller::internal::certificates::{Issued, Signer, generate_ca, period};
use synod_controller::internal::decide::rotation::{self, Current, Step};
use synod_controller::internal::revocations::time_text;
use synod_types::{Error, ErrorCode, check_label, shortened};
use time::OffsetDateTime;

use crate::address::Address;
use crate::file::GroupFile;
use crate::files::{cannot, read, write};
use crate::init::now_ms;
use crate::invalid;

const DAY: Duration = Duration::from_secs(24 * 3_600);

/// Validity of a CA, and the maximum for other certificates.
const CA_DAYS: u32 = 3_650;

const CA: &str = "ca";
const NEXT_CA: &str = "ca-next";
const PREVIOUS_CA: &str = "ca-previous";

/// What [`GroupFile::issue_certificates`] does in addition to renewing all certificates.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Issuing {
    validity: Duration,
    new: Vec<(Holder, String)>,
    /// The permissions of the new clients, each as `LEVEL` or `LEVEL=APPLICATION`. Empty for all permissions.
    allowed: Vec<String>,
    rotates: bool,
}

/// The purpose of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Holder {
    Administrator,
    Node,
    Client,
    ScopedClient,
    EtcdClient,
}

impl Holder {
    const fn dir(self) -> &'static str {
        match self {
            Self::Administrator => "tls",
            Self::Node => "nodes",
            Self::Client => "clients",
            Self::ScopedClient => "credentials",
            Self::EtcdClient => "etcd-clients",
        }
    }
}

impl Issuing {
    /// Also issues certificates for new `clients` and `etcd_clients`. With `rotates`, first takes the next of the 3 steps to a
    /// new CA.
    pub fn new(validity: Duration, clients: Vec<String>, etcd_clients: Vec<String>, rotates: bool) -> Self {
        let clients = clients.into_iter().map(|name| (Holder::Client, name));
        let new = clients.chain(etcd_clients.into_iter().map(|name| (Holder::EtcdClient, name))).collect();
        Self { validity, new, allowed: Vec::new(), rotates }
    }

    /// Internal: limits the new clients to these permissions, each as `LEVEL` or `LEVEL=APPLICATION`.
    #[doc(hidden)]
    #[must_use]
    pub fn allowing(mut self, allowed: Vec<String>) -> Self {
        let clients =
            self.new.iter_mut().filter(|(holder, _)| *holder == Holder::Client && !allowed.is_empty());
        clients.for_each(|(holder, _)| *holder = Holder::ScopedClient);
        Self { allowed, ..self }
    }
}

impl GroupFile {
    /// Issues new certificates for the administrator, all nodes and all clients. The first call creates the CA. Returns what it has
    /// done, as lines for users.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`] if an argument is invalid, or if there are certificates but not their CA.
    pub fn issue_certificates(&self, issuing: &Issuing) -> Result<Vec<String>, Error> {
        let Some(tls_dir) = self.tls_dir() else {
            return Err(invalid("tls: the group uses no certificates: remove this field to use them"));
        };
        if !(DAY / 24..=DAY * CA_DAYS).contains(&issuing.validity) {
            return Err(invalid(format!("invalid --valid-for: use 1h to {CA_DAYS}d")));
        }
        let clients = self.clients(issuing)?;
        // The validity of one client must not apply to the nodes.
        let only_new = !issuing.allowed.is_empty() && !issuing.rotates && tls_dir.exists();
        let mut done = Vec::from_iter(self.prepare_ca(issuing.rotates, &tls_dir)?);
        let dir = self.dir.join(CA);
        let ca = Signer::new(&read(&dir.join("ca.crt"))?, &read(&dir.join("ca.key"))?).map_err(|error| {
            invalid(format!(
                "ca.crt or ca.key in \"{}\" is damaged ({error}): restore them from a copy",
                dir.display()
            ))
        })?;
        let period = from_now(issuing.validity);
        let until = (OffsetDateTime::UNIX_EPOCH + time::Duration::seconds(period.end)).date();
        let cas = [CA, NEXT_CA, PREVIOUS_CA].map(|name| self.dir.join(name).join("ca.crt"));
        let trusted = cas.iter().filter(|path| path.exists()).map(|path| read(path));
        let trusted: String = trusted.collect::<Result<_, _>>()?;
        let addresses: String =
            self.nodes.values().map(|address| address.with_port(address.client_port()) + "\n").collect();
        let nodes = self.nodes.keys().map(|name| ((Holder::Node, name.clone()), None));
        for ((holder, name), scope) in
            [((Holder::Administrator, "admin".to_owned()), None)].into_iter().chain(nodes).chain(clients)
        {
            let dir =
                if holder == Holder::Administrator { tls_dir.clone() } else { self.dir_of(holder, &name) };
            if only_new && !issuing.new.contains(&(holder, name.clone())) {
                continue;
            }
            let issued = match &scope {
                Some(client) => ca.issue_client(client, period.clone()),
                None => self.issue(&ca, holder, &name, period.clone()),
            };
            let (certificate, key) = issued.map_err(failed)?;
            let earlier = scope_in(&dir).ok();
            let for_clients =
                matches!(holder, Holder::Client | Holder::ScopedClient).then_some(("addresses", &addresses));
            let files = [("ca.crt", &trusted), ("tls.key", &key), ("tls.crt", &certificate)];
            write(&dir, &Vec::from_iter(for_clients.into_iter().chain(files)))?;
            done.push(format!("{}: valid until {until}", dir.display()));
            let is_blocked =
                |it: &Revocation| it.certificate.as_ref() == Some(&name) && it.issued_before.is_none();
            let is_blocked = self.spec.security.revoked.iter().any(is_blocked);
            done.extend(is_blocked.then(|| admission(&name, scope.as_ref())));
            done.extend(earlier.zip(scope).and_then(|(earlier, scope)| changed_scope(&earlier, &scope)));
        }
        Ok(done)
    }

    /// Whether the CA is next to the file, but no client of this name.
    pub(crate) fn lacks_client(&self, name: &str) -> bool {
        let holders = [Holder::Client, Holder::ScopedClient, Holder::EtcdClient];
        self.dir.join(CA).exists() && !holders.into_iter().any(|holder| self.dir_of(holder, name).exists())
    }

    fn dir_of(&self, holder: Holder, name: &str) -> PathBuf {
        self.dir.join(holder.dir()).join(name)
    }

    /// The new clients, and those that have a directory. A client with a scope keeps it, unless it gets another one.
    fn clients(
        &self,
        issuing: &Issuing,
    ) -> Result<BTreeMap<(Holder, String), Option<ClientIdentity>>, Error> {
        issuing.new.iter().try_for_each(|(_, name)| check_label("client", name))?;
        let issued =
            [Holder::Client, Holder::ScopedClient, Holder::EtcdClient].into_iter().flat_map(|holder| {
                let entries = fs::read_dir(self.dir.join(holder.dir())).into_iter().flatten().flatten();
                let issued = entries.filter(|entry| entry.path().join("tls.crt").exists());
                issued.filter_map(move |entry| Some((holder, entry.file_name().into_string().ok()?)))
            });
        // In whole seconds, as in a revocation.
        let issued_ms = now_ms() / 1_000 * 1_000;
        let mut clients = BTreeMap::new();
        for client @ (holder, name) in &Vec::from_iter(issued.chain(issuing.new.iter().cloned())) {
            let scope = match holder {
                Holder::ScopedClient if issuing.new.contains(client) => {
                    Some(self.scope(name, &issuing.allowed)?)
                }
                Holder::ScopedClient => Some(scope_in(&self.dir_of(*holder, name))?),
                _ => None,
            };
            clients.insert(client.clone(), scope.map(|scope| ClientIdentity { issued_ms, ..scope }));
        }
        let has_both = |name: &String| clients.contains_key(&(Holder::ScopedClient, name.clone()));
        if let Some((_, name)) =
            clients.keys().find(|(holder, name)| *holder == Holder::Client && has_both(name))
        {
            let [all, scoped] =
                [Holder::Client, Holder::ScopedClient].map(|holder| self.dir_of(holder, name));
            return Err(invalid(format!(
                "client \"{name}\" would have all permissions in \"{}\", and a scope in \"{}\": use another name, or delete the \
                 directory that it has now. Its earlier certificates stay valid until you revoke them",
                all.display(),
                scoped.display()
            )));
        }
        Ok(clients)
    }

    /// Parses the values of `--allow`.
    fn scope(&self, name: &str, allowed: &[String]) -> Result<ClientIdentity, Error> {
        if name == "admin" || self.nodes.contains_key(name) {
            return Err(invalid(format!(
                "client \"{name}\" could not be revoked, because a node or the administrator has that name: use another one"
            )));
        }
        let mut client = ClientIdentity {
            group: self.group(),
            name: name.to_owned(),
            issued_ms: now_ms(),
            level: None,
            applications: BTreeMap::new(),
        };
        for permission in allowed {
            let (word, application) =
                permission.split_once('=').map_or((&**permission, None), |(word, it)| (word, Some(it)));
            let level = ClientIdentity::level_of(word).ok_or_else(|| {
                invalid(format!(
                    "invalid --allow \"{}\": use read, write or delete, or for one application for example write=orders",
                    shortened(permission)
                ))
            })?;
            match application {
                Some(application) => {
                    let highest = client.applications.entry(application.to_owned()).or_insert(level);
                    *highest = level.max(*highest);
                }
                None => client.level = client.level.max(Some(level)),
            }
        }
        client.check().map(|()| client)
    }

    /// Creates the CA, or takes a step of its rotation.
    fn prepare_ca(&self, rotates: bool, tls_dir: &Path) -> Result<Option<String>, Error> {
        let [current, next, previous] = [CA, NEXT_CA, PREVIOUS_CA].map(|name| self.dir.join(name));
        let exists = |dir: &PathBuf| dir.join("ca.crt").exists();
        let rename =
            |from: &Path, to: &Path| fs::rename(from, to).map_err(|error| cannot("move", from, &error));
        let begins = rotates && !exists(&next) && !exists(&previous);
        // By requesting a step, the user confirms that all machines have the files of the last one.
        let state = exists(&current).then(|| Current {
            is_target: !begins && !exists(&next),
            trusts_target: !begins,
            trusts_others: exists(&previous),
            has_propagated: rotates,
        });
        let Some(step) = rotation::next(state) else { return Ok(None) };
        let done = match step {
            Step::Start if !exists(&next) => {
                if tls_dir.exists() {
                    return Err(invalid(format!(
                        "\"{}\" has certificates, but \"{}\" has no CA: run this command where the CA is",
                        tls_dir.display(),
                        current.display()
                    )));
                }
                create_ca(&current)?;
                format!("{}: a new CA; keep it off the nodes, and back it up", current.display())
            }
            Step::Trust => {
                create_ca(&next)?;
                "step 1 of 3: a new CA is trusted, and the old one still signs".to_owned()
            }
            // Without a current CA, this step was interrupted.
            Step::Switch | Step::Start => {
                if exists(&current) {
                    rename(&current, &previous)?;
                }
                rename(&next, &current)?;
                "step 2 of 3: the new CA signs, and the old one is still trusted".to_owned()
            }
            Step::Retire => {
                fs::remove_dir_all(&previous).map_err(|error| cannot("delete", &previous, &error))?;
                "step 3 of 3: the old CA is no longer trusted".to_owned()
            }
        };
        Ok(Some(done))
    }

    /// The certificate of a node is also valid for a server at its host, and at those that all nodes share.
    fn issue(
        &self,
        ca: &Signer,
        holder: Holder,
        name: &str,
        period: Range<i64>,
    ) -> Result<Issued, rcgen::Error> {
        let host = self.nodes.get(name).filter(|_| holder == Holder::Node).map(Address::host);
        let scope = if holder == Holder::EtcdClient { "/etcd" } else { "" };
        let hosts = host.map(|own| [&[own.to_owned()], &self.certificate_hosts[..]].concat());
        let mut names = CertificateParams::new(hosts.unwrap_or_default())?.subject_alt_names;
        names.push(SanType::URI(format!("synod://{}{scope}", self.group()).try_into()?));
        ca.issue(name, names, host.is_some(), period)
    }
}

/// Whether the first certificate in PEM lists its purposes, and a server is not among them.
pub fn is_only_for_clients(certificate: &str) -> bool {
    let is_for_servers = || {
        let (_, pem) = x509_parser::pem::parse_x509_pem(certificate.as_bytes()).ok()?;
        let certificate = pem.parse_x509().ok()?;
        let usage = certificate.extended_key_usage().ok()??.value;
        Some(usage.any || usage.server_auth)
    };
    is_for_servers() == Some(false)
}

/// The scope in the certificate of a directory.
fn scope_in(dir: &Path) -> Result<ClientIdentity, Error> {
    let path = dir.join("tls.crt");
    ClientIdentity::of_pem(&read(&path)?).ok_or_else(|| {
        invalid(format!(
            "\"{}\" has no scope: delete its directory, or use --client and --allow for this client",
            path.display()
        ))
    })
}

/// The advice for a new certificate with a revoked name. Without its entry, the earlier certificates would work again.
fn admission(name: &str, scope: Option<&ClientIdentity>) -> String {
    let next = match scope {
        Some(client) => format!(
            "to admit only the new one, add `issuedBefore: {}` to the entry, and run `synod group apply`",
            time_text(client.issued_ms)
        ),
        None => "if one has leaked, keep the entry, and issue a certificate with another name".to_owned(),
    };
    format!("the nodes reject all certificates of {name}, because it is in `revoked`: {next}")
}

/// The advice for a client that gets other permissions.
fn changed_scope(earlier: &ClientIdentity, client: &ClientIdentity) -> Option<String> {
    let time = time_text(client.issued_ms);
    ((earlier.level, &earlier.applications) != (client.level, &client.applications)).then(|| {
        format!(
            "the earlier certificates of {0} keep their scope: after you have copied the new files, add `{{certificate: {0}, \
             issuedBefore: {time}}}` to `revoked`, and run `synod group apply`",
            client.name
        )
    })
}

fn from_now(validity: Duration) -> Range<i64> {
    period((now_ms() / 1_000).cast_signed(), validity.as_secs().cast_signed())
}

/// PERSISTED: release `feb2c603` derives the name of a CA from its key when it signs.
fn create_ca(dir: &Path) -> Result<(), Error> {
    let name =
        |key: &[u8]| format!("synod CA {:016x}", key.last_chunk().copied().map_or(0, u64::from_be_bytes));
    let (certificate, key) = generate_ca(name, from_now(DAY * CA_DAYS)).map_err(failed)?;
    write(dir, &[("ca.key", &key), ("ca.crt", &certificate)])
}

fn failed(error: rcgen::Error) -> Error {
    Error::new(ErrorCode::Internal, format!("cannot issue a certificate: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rotation_takes_one_step_per_request_and_finishes_an_interrupted_one() {
        let dir = tempfile::tempdir().unwrap();
        let file = GroupFile::parse("{group: main, nodes: {a: a}}", dir.path().to_owned()).unwrap();
        let issue = |rotates| {
            file.issue_certificates(&Issuing::new(DAY, Vec::new(), Vec::new(), rotates)).unwrap();
            read(&file.dir.join("nodes/a/ca.crt")).unwrap()
        };
        // The CA that signs comes first.
        let [old, trusted, same, switched, new] = [false, true, false, true, true].map(issue);
        assert_ne!(old, new);
        assert_eq!([&trusted, &same, &switched], [&format!("{old}{new}"), &trusted, &format!("{new}{old}")]);
        let third = issue(true).replace(&new, "");
        fs::rename(file.dir.join(CA), file.dir.join(PREVIOUS_CA)).unwrap();
        assert_eq!(issue(false), format!("{third}{new}"));
    }

    #[test]
    fn certificates_of_nodes_have_the_hosts_that_all_share() {
        let (dir, text) =
            (tempfile::tempdir().unwrap(), "{group: main, nodes: {a: a}, certificateHosts: [lb, 127.0.0.1]}");
        let file = GroupFile::parse(text, dir.path().to_owned()).unwrap();
        file.issue_certificates(&Issuing::new(DAY, Vec::new(), Vec::new(), false)).unwrap();
        let names = |dir: &str| {
            let text = read(&file.dir.join(dir).join("tls.crt")).unwrap();
            let (_, pem) = x509_parser::pem::parse_x509_pem(text.as_bytes()).unwrap();
            let certificate = pem.parse_x509().unwrap();
            let names = &certificate.subject_alternative_name().unwrap().unwrap().value.general_names;
            names.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(
            names("nodes/a"),
            "DNSName(a) DNSName(lb) IPAddress(7f:00:00:01) URI(synod://default/main)"
        );
        assert_eq!(names("tls"), "URI(synod://default/main)");
    }

    #[test]
    fn client_keeps_its_scope_until_it_gets_another_one() {
        let dir = tempfile::tempdir().unwrap();
        let file = GroupFile::parse("{group: main, nodes: {a: a}}", dir.path().to_owned()).unwrap();
        let issue = |clients: &[&str], allowed: &[&str]| {
            let [clients, allowed] =
                [clients, allowed].map(|it| Vec::from_iter(it.iter().map(ToString::to_string)));
            let done =
                file.issue_certificates(&Issuing::new(DAY, clients, Vec::new(), false).allowing(allowed));
            done.map_or_else(|error| error.to_string(), |lines| lines.join("\n"))
        };
        let dir = file.dir.join("credentials/cart");
        let uri = || ClientIdentity { issued_ms: 0, ..scope_in(&dir).unwrap() }.uri();
        issue(&["cart"], &["write=a=b", "read", "read=a=b"]);
        assert_eq!(read(&dir.join("addresses")).unwrap(), "a:5678\n");
        for (clients, allowed, expected) in [
            (&[][..], &[][..], "cart: valid until"),
            (&["other"], &["delete"], "other: valid until"),
            (&["cart"], &[], "would have all permissions"),
            (&["cart"], &["orders=write"], "invalid --allow"),
            (&["cart"], &["write="], "application"),
            (&["a"], &["read"], "could not be revoked"),
        ] {
            let said = issue(clients, allowed);
            assert!(said.contains(expected) && !said.contains("issuedBefore"), "{said}");
            assert_eq!(uri(), "synod://default/main/clients/cart?issued=0&all=read&write=a%3Db");
        }
        let narrowed = issue(&["cart"], &["read"]);
        assert!(
            narrowed.contains("{certificate: cart, issuedBefore: 20") && !narrowed.contains("nodes"),
            "{narrowed}"
        );
        assert_eq!(uri(), "synod://default/main/clients/cart?issued=0&all=read");
        fs::write(dir.join("tls.crt"), "damaged").unwrap();
        assert!(issue(&[], &[]).contains("has no scope"));
    }

    #[test]
    fn damaged_ca_is_named_and_replaces_no_certificate() {
        let dir = tempfile::tempdir().unwrap();
        let file = GroupFile::parse("{group: main, nodes: {a: a}}", dir.path().to_owned()).unwrap();
        let issuing = Issuing::new(DAY, Vec::new(), Vec::new(), false);
        file.issue_certificates(&issuing).unwrap();
        let issued = || read(&file.dir.join("nodes/a/tls.crt")).unwrap();
        let before = issued();
        fs::write(file.dir.join("ca/ca.crt"), "damaged").unwrap();
        let error = file.issue_certificates(&issuing).unwrap_err().to_string();
        assert!(
            error.contains(&format!("ca.key in \"{}\" is damaged", file.dir.join(CA).display())),
            "{error}"
        );
        assert_eq!(issued(), before);
    }
}
