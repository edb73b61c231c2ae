//! The CA of a group, and the certificates that it signs. All are in directories next to the file of the group:
//!
//! ```text
//!   ca/                       signs
//!   ca-next/, ca-previous/    trusted as well, during a rotation
//!   tls/                      for commands that use this file
//!   nodes/NAME/, clients/NAME/
//!   etcd-clients/NAME/        accepted only on the port for etcd clients
//! ```

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, SanType,
};
use synod_types::{Error, ErrorCode, check_label};
use time::OffsetDateTime;

use crate::address::Address;
use crate::file::GroupFile;
use crate::files::{cannot, read, write};
use crate::invalid;

const DAY: Duration = Duration::from_secs(24 * 3_600);

/// Validity of a CA, and the maximum for other certificates.
const CA_DAYS: u32 = 3_650;

/// Certificates are valid from this much earlier, because clocks differ.
const SKEW: Duration = Duration::from_secs(3_600);

const CA: &str = "ca";
const NEXT_CA: &str = "ca-next";
const PREVIOUS_CA: &str = "ca-previous";

/// What [`GroupFile::issue_certificates`] does in addition to renewing all certificates.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Issuing {
    validity: Duration,
    new: Vec<(Holder, String)>,
    rotates: bool,
}

/// The purpose of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Holder {
    Administrator,
    Node,
    Client,
    EtcdClient,
}

impl Holder {
    const fn dir(self) -> &'static str {
        match self {
            Self::Administrator => "tls",
            Self::Node => "nodes",
            Self::Client => "clients",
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
        Self { validity, new, rotates }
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
        if !(SKEW..=DAY * CA_DAYS).contains(&issuing.validity) {
            return Err(invalid(format!("invalid --valid-for: use 1h to {CA_DAYS}d")));
        }
        let clients = self.clients(&issuing.new)?;
        let mut done = Vec::from_iter(self.prepare_ca(issuing.rotates, &tls_dir)?);
        let key = KeyPair::from_pem(&read(&self.dir.join(CA).join("ca.key"))?).map_err(failed)?;
        let issuer = Issuer::new(ca_params(&key), key);
        let cas = [CA, NEXT_CA, PREVIOUS_CA].map(|name| self.dir.join(name).join("ca.crt"));
        let trusted = cas.iter().filter(|path| path.exists()).map(|path| read(path));
        let trusted: String = trusted.collect::<Result<_, _>>()?;
        let others = self.nodes.keys().map(|name| (Holder::Node, name.clone())).chain(clients);
        let others = others.map(|(holder, name)| (self.dir.join(holder.dir()).join(&name), holder, name));
        for (dir, holder, name) in
            [(tls_dir, Holder::Administrator, "admin".to_owned())].into_iter().chain(others)
        {
            let key = KeyPair::generate().map_err(failed)?;
            let params = self.params(holder, &name, issuing.validity).map_err(failed)?;
            let certificate = params.signed_by(&key, &issuer).map_err(failed)?.pem();
            write(
                &dir,
                &[("ca.crt", &trusted), ("tls.key", &key.serialize_pem()), ("tls.crt", &certificate)],
            )?;
            done.push(format!("{}: valid until {}", dir.display(), params.not_after.date()));
        }
        Ok(done)
    }

    /// The new clients, and those that have a directory.
    fn clients(&self, new: &[(Holder, String)]) -> Result<BTreeSet<(Holder, String)>, Error> {
        new.iter().try_for_each(|(_, name)| check_label("client", name))?;
        let issued = [Holder::Client, Holder::EtcdClient].into_iter().flat_map(|holder| {
            let entries = fs::read_dir(self.dir.join(holder.dir())).into_iter().flatten().flatten();
            let issued = entries.filter(|entry| entry.path().join("tls.crt").exists());
            issued.filter_map(move |entry| Some((holder, entry.file_name().into_string().ok()?)))
        });
        Ok(issued.chain(new.iter().cloned()).collect())
    }

    /// Creates the CA, or takes a step of its rotation.
    fn prepare_ca(&self, rotates: bool, tls_dir: &Path) -> Result<Option<String>, Error> {
        let [current, next, previous] = [CA, NEXT_CA, PREVIOUS_CA].map(|name| self.dir.join(name));
        let exists = |dir: &PathBuf| dir.join("ca.crt").exists();
        let rename =
            |from: &Path, to: &Path| fs::rename(from, to).map_err(|error| cannot("move", from, &error));
        let done = if exists(&next) && (rotates || !exists(&current)) {
            // Without a current CA, this step was interrupted.
            if exists(&current) {
                rename(&current, &previous)?;
            }
            rename(&next, &current)?;
            "step 2 of 3: the new CA signs, and the old one is still trusted".to_owned()
        } else if !exists(&current) && tls_dir.exists() {
            return Err(invalid(format!(
                "\"{}\" has certificates, but \"{}\" has no CA: run this command where the CA is",
                tls_dir.display(),
                current.display()
            )));
        } else if !exists(&current) {
            create_ca(&current)?;
            format!("{}: a new CA; keep it off the nodes, and back it up", current.display())
        } else if !rotates {
            return Ok(None);
        } else if exists(&previous) {
            fs::remove_dir_all(&previous).map_err(|error| cannot("delete", &previous, &error))?;
            "step 3 of 3: the old CA is no longer trusted".to_owned()
        } else {
            create_ca(&next)?;
            "step 1 of 3: a new CA is trusted, and the old one still signs".to_owned()
        };
        Ok(Some(done))
    }

    /// The certificate of a node is also valid for a server at its host.
    fn params(
        &self,
        holder: Holder,
        name: &str,
        validity: Duration,
    ) -> Result<CertificateParams, rcgen::Error> {
        let host = self.nodes.get(name).filter(|_| holder == Holder::Node).map(Address::host);
        let scope = if holder == Holder::EtcdClient { "/etcd" } else { "" };
        let mut params =
            named(CertificateParams::new(Vec::from_iter(host.map(str::to_owned)))?, name, validity);
        params.subject_alt_names.push(SanType::URI(format!("synod://{}{scope}", self.group()).try_into()?));
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        params.extended_key_usages.extend(host.map(|_| ExtendedKeyUsagePurpose::ServerAuth));
        params.use_authority_key_identifier_extension = true;
        Ok(params)
    }
}

fn named(mut params: CertificateParams, common_name: &str, validity: Duration) -> CertificateParams {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.not_before = OffsetDateTime::UNIX_EPOCH + now - SKEW;
    params.not_after = OffsetDateTime::UNIX_EPOCH + now + validity;
    params
}

/// The name of a CA follows from its key, so the key is enough to sign.
fn ca_params(key: &KeyPair) -> CertificateParams {
    let id = key.public_key_raw().last_chunk().copied().map_or(0, u64::from_be_bytes);
    let mut params = named(CertificateParams::default(), &format!("synod CA {id:016x}"), DAY * CA_DAYS);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params
}

fn create_ca(dir: &Path) -> Result<(), Error> {
    let key = KeyPair::generate().map_err(failed)?;
    let certificate = ca_params(&key).self_signed(&key).map_err(failed)?.pem();
    write(dir, &[("ca.key", &key.serialize_pem()), ("ca.crt", &certificate)])
}

fn failed(error: rcgen::Error) -> Error {
    Error::new(ErrorCode::Internal, format!("cannot issue a certificate: {error}"))
}
