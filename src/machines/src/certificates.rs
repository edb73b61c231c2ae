//! The CA of a group, and the certificates that it signs. All are in directories next to the file of the group:
//!
//! ```text
//!   ca/                       signs
//!   ca-next/, ca-previous/    trusted as well, during a rotation
//!   tls/                      for commands that use this file
//!   nodes/NAME/
//!   admins/NAME/              further administrators, with all permissions
//!   credentials/NAME/         clients, each with its scope
//!   clients/NAME/             clients of 0.1.3 with all permissions; never renewed
//!   etcd-clients/NAME/        accepted only on the port for etcd clients
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rcgen::{CertificateParams, SanType};
use synod_api::v1alpha1::Revocation;
use synod_controller::certificates::{Issued, Signer, generate_ca, period};
use synod_controller::decide::rotation::{self, Current, Step};
use synod_controller::revocations::time_text;
use synod_grants::ClientIdentity;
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
#[derive(Clone, Debug, Default)]
pub struct Issuing {
    /// The validity of each certificate.
    pub validity: Duration,
    /// The names of new clients.
    pub clients: Vec<String>,
    /// The permissions of the new clients, each as `LEVEL` or `LEVEL=APPLICATION`.
    pub allowed: Vec<String>,
    /// The level of the new clients for a keyspace that etcd's Auth protects.
    pub allowed_etcd: Option<String>,
    /// The names of new administrators.
    pub admins: Vec<String>,
    /// The names of new clients of the etcd port.
    pub etcd_clients: Vec<String>,
    /// First take the next of the 3 steps to a new CA.
    pub rotates: bool,
}

/// The holders of certificates other than the nodes and the commands, each with its scope if it has one.
type Clients = BTreeMap<(Holder, String), Option<ClientIdentity>>;

/// The purpose of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Holder {
    /// The commands that use the file.
    Commands,
    Node,
    Administrator,
    Client,
    EtcdClient,
    /// A client of 0.1.3 with all permissions.
    UnscopedClient,
}

impl Holder {
    const fn dir(self) -> &'static str {
        match self {
            Self::Commands => "tls",
            Self::Node => "nodes",
            Self::Administrator => "admins",
            Self::Client => "credentials",
            Self::EtcdClient => "etcd-clients",
            Self::UnscopedClient => "clients",
        }
    }
}

impl Issuing {
    fn new_holders(&self) -> Vec<(Holder, String)> {
        let names = [
            (Holder::Administrator, &self.admins),
            (Holder::Client, &self.clients),
            (Holder::EtcdClient, &self.etcd_clients),
        ];
        names
            .into_iter()
            .flat_map(|(holder, names)| names.iter().map(move |name| (holder, name.clone())))
            .collect()
    }
}

impl GroupFile {
    /// Issues new certificates for the administrator, all nodes and all clients. The first call creates the CA. Returns what it has
    /// done, as lines for users.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`] if an argument is invalid, if there are certificates but not their CA, or if a client without a
    /// scope would be renewed. Nothing has changed then.
    pub fn issue_certificates(&self, issuing: &Issuing) -> Result<Vec<String>, Error> {
        let Some(tls_dir) = self.tls_dir() else {
            return Err(invalid("tls: the group uses no certificates: remove this field to use them"));
        };
        if !(DAY / 24..=DAY * CA_DAYS).contains(&issuing.validity) {
            return Err(invalid(format!("invalid --valid-for: use 1h to {CA_DAYS}d")));
        }
        let new = issuing.new_holders();
        let clients = self.clients(&new, issuing)?;
        // The validity of one client must not apply to the nodes.
        let only_new = !(issuing.clients.is_empty() && issuing.admins.is_empty())
            && !issuing.rotates
            && tls_dir.exists();
        if !only_new {
            self.check_all_can_be_renewed(&clients)?;
        }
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
            [((Holder::Commands, "admin".to_owned()), None)].into_iter().chain(nodes).chain(clients)
        {
            let dir = if holder == Holder::Commands { tls_dir.clone() } else { self.dir_of(holder, &name) };
            if only_new && !new.contains(&(holder, name.clone())) {
                continue;
            }
            let issued = match &scope {
                Some(client) => ca.issue_client(client, period.clone()),
                None => self.issue(&ca, holder, &name, period.clone()),
            };
            let (certificate, key) = issued.map_err(failed)?;
            let earlier = scope_in(&dir).ok();
            let for_clients =
                matches!(holder, Holder::Administrator | Holder::Client).then_some(("addresses", &addresses));
            let files = [("ca.crt", &trusted), ("tls.key", &key), ("tls.crt", &certificate)];
            write(&dir, &Vec::from_iter(for_clients.into_iter().chain(files)))?;
            done.push(format!("{}: valid until {until}", dir.display()));
            let is_blocked = |entry: &Revocation| {
                entry.certificate.as_ref() == Some(&name)
                    && entry.issued_before.is_none()
                    && entry.lifted_at.is_none()
            };
            let is_blocked = self.spec.security.revoked.iter().any(is_blocked);
            done.extend(is_blocked.then(|| admission(&name, scope.as_ref())));
            let Some(scope) = scope else { continue };
            let unscoped = self.dir_of(Holder::UnscopedClient, &name);
            if unscoped.join("tls.crt").exists() {
                done.push(format!(
                    "the certificate in \"{}\" keeps all permissions: {}. Then delete that directory",
                    unscoped.display(),
                    revoking_earlier(&scope)
                ));
            } else if earlier
                .is_some_and(|earlier| ClientIdentity { issued_ms: scope.issued_ms, ..earlier } != scope)
            {
                done.push(format!(
                    "the earlier certificates of {name} keep their scope: {}",
                    revoking_earlier(&scope)
                ));
            }
        }
        Ok(done)
    }

    /// Whether the CA is next to the file, but no client of this name.
    pub(crate) fn lacks_client(&self, name: &str) -> bool {
        let holders = [Holder::Administrator, Holder::Client, Holder::EtcdClient, Holder::UnscopedClient];
        self.dir.join(CA).exists() && !holders.into_iter().any(|holder| self.dir_of(holder, name).exists())
    }

    pub(crate) fn dir_of(&self, holder: Holder, name: &str) -> PathBuf {
        self.dir.join(holder.dir()).join(name)
    }

    /// The names of the directories with a certificate for this purpose.
    pub(crate) fn issued(&self, holder: Holder) -> BTreeSet<String> {
        let entries = fs::read_dir(self.dir.join(holder.dir())).into_iter().flatten().flatten();
        let issued = entries.filter(|entry| entry.path().join("tls.crt").exists());
        issued.filter_map(|entry| entry.file_name().into_string().ok()).collect()
    }

    /// Refuses a renewal while a client without a scope has no successor. Its certificate would expire or lose its CA unnoticed.
    fn check_all_can_be_renewed(&self, clients: &Clients) -> Result<(), Error> {
        let has_successor = |name: &str| {
            [Holder::Administrator, Holder::Client]
                .iter()
                .any(|holder| clients.contains_key(&(*holder, name.to_owned())))
        };
        let unscoped = self.issued(Holder::UnscopedClient);
        let advice =
            unscoped.iter().filter(|name| !has_successor(name)).map(|name| self.replacing_unscoped(name));
        let advice = Vec::from_iter(advice);
        if advice.is_empty() {
            return Ok(());
        }
        Err(invalid(format!(
            "no certificate was issued: first decide about these clients\n{}",
            advice.join("\n")
        )))
    }

    /// The advice for a client of 0.1.3 with all permissions.
    pub(crate) fn replacing_unscoped(&self, name: &str) -> String {
        format!(
            "the certificate in \"{}\" has all permissions, and is valid until it expires, but is not renewed: replace it with \
             `synod group certificates --client {name} --allow write=APPLICATION`, or with `--admin {name}` for an \
             administrator. Then delete that directory",
            self.dir_of(Holder::UnscopedClient, name).display()
        )
    }

    /// The new holders, and those that have a directory. A client keeps its scope, unless it gets another one.
    fn clients(&self, new: &[(Holder, String)], issuing: &Issuing) -> Result<Clients, Error> {
        for (holder, name) in new {
            check_label("client", name)?;
            if *holder != Holder::EtcdClient && (name == "admin" || self.nodes.contains_key(name)) {
                return Err(invalid(format!(
                    "\"{name}\" could not be revoked, because a node or the certificate in tls has that name: use another one"
                )));
            }
        }
        let issued = [Holder::Administrator, Holder::Client, Holder::EtcdClient]
            .into_iter()
            .flat_map(|holder| self.issued(holder).into_iter().map(move |name| (holder, name)));
        // In whole seconds, as in a revocation.
        let issued_ms = now_ms() / 1_000 * 1_000;
        let mut clients = BTreeMap::new();
        for client @ (holder, name) in &Vec::from_iter(issued.chain(new.iter().cloned())) {
            let scope = match holder {
                Holder::Client if new.contains(client) => Some(self.scope(name, issuing)?),
                Holder::Client => Some(scope_in(&self.dir_of(*holder, name))?),
                _ => None,
            };
            clients.insert(client.clone(), scope.map(|scope| ClientIdentity { issued_ms, ..scope }));
        }
        let has_both = |name: &String| clients.contains_key(&(Holder::Client, name.clone()));
        if let Some((_, name)) =
            clients.keys().find(|(holder, name)| *holder == Holder::Administrator && has_both(name))
        {
            let [all, scoped] =
                [Holder::Administrator, Holder::Client].map(|holder| self.dir_of(holder, name));
            return Err(invalid(format!(
                "\"{name}\" would have all permissions in \"{}\", and a scope in \"{}\": use another name, or delete the \
                 directory that it has now. Its earlier certificates stay valid until you revoke them",
                all.display(),
                scoped.display()
            )));
        }
        Ok(clients)
    }

    /// Parses the values of `--allow` and `--allow-etcd`.
    fn scope(&self, name: &str, issuing: &Issuing) -> Result<ClientIdentity, Error> {
        if issuing.allowed.is_empty() {
            return Err(invalid(format!(
                "client \"{name}\" has no permissions: add --allow with read, write or delete, for one application as in \
                 `--allow write=orders`. For an administrator with all permissions, use `--admin {name}` instead"
            )));
        }
        let mut client = ClientIdentity {
            group: self.group(),
            name: name.to_owned(),
            issued_ms: now_ms(),
            level: None,
            applications: BTreeMap::new(),
            etcd: None,
        };
        for permission in &issuing.allowed {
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
        if let Some(word) = &issuing.allowed_etcd {
            let message =
                || format!("invalid --allow-etcd \"{}\": use read, write or delete", shortened(word));
            client.etcd = Some(ClientIdentity::level_of(word).ok_or_else(|| invalid(message()))?);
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
pub(crate) fn scope_in(dir: &Path) -> Result<ClientIdentity, Error> {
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
fn revoking_earlier(client: &ClientIdentity) -> String {
    format!(
        "after you have copied the new files, add `{{certificate: {}, issuedBefore: {}}}` to `revoked`, and run `synod group apply`",
        client.name,
        time_text(client.issued_ms)
    )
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

    fn renewal() -> Issuing {
        Issuing { validity: DAY, ..Issuing::default() }
    }

    #[test]
    fn rotation_takes_one_step_per_request_and_finishes_an_interrupted_one() {
        let dir = tempfile::tempdir().unwrap();
        let file = GroupFile::parse("{group: main, nodes: {a: a}}", dir.path().to_owned()).unwrap();
        let issue = |rotates| {
            file.issue_certificates(&Issuing { rotates, ..renewal() }).unwrap();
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
        file.issue_certificates(&renewal()).unwrap();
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
            let done = file.issue_certificates(&Issuing { clients, allowed, ..renewal() });
            done.map_or_else(|error| error.to_string(), |lines| lines.join("\n"))
        };
        let dir = file.dir.join("credentials/cart");
        let uri = || ClientIdentity { issued_ms: 0, ..scope_in(&dir).unwrap() }.uri();
        issue(&["cart"], &["write=a=b", "read", "read=a=b"]);
        assert_eq!(read(&dir.join("addresses")).unwrap(), "a:5678\n");
        for (clients, allowed, expected) in [
            (&[][..], &[][..], "cart: valid until"),
            (&["other"], &["delete"], "other: valid until"),
            (&["cart"], &[], "has no permissions"),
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
    fn client_with_all_permissions_is_renewed_only_after_a_decision() {
        let dir = tempfile::tempdir().unwrap();
        let file = GroupFile::parse("{group: main, nodes: {a: a}}", dir.path().to_owned()).unwrap();
        let names = |names: &[&str]| Vec::from_iter(names.iter().map(ToString::to_string));
        // The clients of 0.1.3 have the certificates that administrators get now.
        file.issue_certificates(&Issuing { admins: names(&["ops", "shop"]), ..renewal() }).unwrap();
        fs::rename(file.dir.join("admins"), file.dir.join("clients")).unwrap();
        let certificates = || {
            ["clients/ops", "clients/shop", "nodes/a"]
                .map(|dir| read(&file.dir.join(dir).join("tls.crt")).unwrap())
        };
        let before = certificates();
        for rotates in [false, true] {
            let error = file.issue_certificates(&Issuing { rotates, ..renewal() }).unwrap_err().to_string();
            assert!(error.contains("--client shop --allow") && error.contains("--admin ops"), "{error}");
        }
        assert!(!file.dir.join(NEXT_CA).exists());

        let shop = Issuing { clients: names(&["shop"]), allowed: names(&["read"]), ..renewal() };
        let advice = file.issue_certificates(&shop).unwrap().join("\n");
        assert!(
            advice.contains("keeps all permissions") && advice.contains("{certificate: shop, issuedBefore"),
            "{advice}"
        );
        let error = file.issue_certificates(&renewal()).unwrap_err().to_string();
        assert!(error.contains("--admin ops") && !error.contains("shop"), "{error}");
        file.issue_certificates(&Issuing { admins: names(&["ops"]), ..renewal() }).unwrap();
        assert_eq!(certificates(), before);

        let renewed = file.issue_certificates(&renewal()).unwrap().join("\n");
        assert!(renewed.contains("admins/ops: valid") && renewed.contains("nodes/a: valid"), "{renewed}");
        assert_eq!(certificates()[..2], before[..2]);
        for (name, expected) in [("shop", "would have all permissions"), ("a", "could not be revoked")] {
            let error =
                file.issue_certificates(&Issuing { admins: names(&[name]), ..renewal() }).unwrap_err();
            assert!(error.message().contains(expected), "{error}");
        }
    }

    #[test]
    fn damaged_ca_is_named_and_replaces_no_certificate() {
        let dir = tempfile::tempdir().unwrap();
        let file = GroupFile::parse("{group: main, nodes: {a: a}}", dir.path().to_owned()).unwrap();
        let issuing = renewal();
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
