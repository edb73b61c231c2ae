//! The certificate files of a node, and the TLS configurations that are created from them.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use synod_proto::crypto;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, PrivateKeyDer, TrustAnchor, UnixTime,
};
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use tokio_rustls::rustls::{self, ClientConfig, RootCertStore, ServerConfig, version};

use super::PeerCertificate;
use super::expired::AlsoExpired;
use super::identity::Memberships;

/// The names of the files, as in a Secret of type `kubernetes.io/tls`.
const CA: &str = "ca.crt";
const CERTIFICATE: &str = "tls.crt";
const KEY: &str = "tls.key";

/// Optional: the revocation lists of the CAs, in PEM, or one in DER.
const REVOKED: &str = "ca.crl";

/// The application protocols. Only gateways accept HTTP/1.
const HTTP_2: &[u8] = b"h2";
const HTTP_1: [&[u8]; 2] = [b"http/1.1", b"http/1.0"];

const VERSIONS: &[&rustls::SupportedProtocolVersion] = &[&version::TLS13];

/// The reason why the certificate files cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("cannot read {path}: {source}")]
    Read {
        /// The path of the file.
        path: PathBuf,
        /// The error of the operating system.
        #[source]
        source: io::Error,
    },
    /// A file is invalid.
    #[error("invalid {path}: {problem}")]
    Content {
        /// The path of the file.
        path: PathBuf,
        /// What is wrong, and how to fix it.
        problem: String,
    },
}

/// The contents of the files, for detecting changes.
#[derive(PartialEq, Eq)]
struct Contents {
    ca: Vec<u8>,
    certificate: Vec<u8>,
    key: Vec<u8>,
    revoked: Option<Vec<u8>>,
}

/// Omits the key.
impl std::fmt::Debug for Contents {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Contents").finish_non_exhaustive()
    }
}

/// The TLS configurations of a node.
#[derive(Debug)]
pub(crate) struct Credentials {
    contents: Contents,
    memberships: Arc<Memberships>,
    /// Whether the certificate identifies a member, and must therefore name a partition.
    is_member: bool,
    roots: Arc<RootCertStore>,
    /// Requires a valid certificate.
    verifier: Arc<dyn ClientCertVerifier>,
    /// The revocation list in effect, and why it is not the one in the directory.
    list: Option<Vec<u8>>,
    pub(super) list_problem: Option<String>,
    /// Accepts clients without a certificate.
    pub(super) for_clients: Arc<ServerConfig>,
    /// As `for_clients`, also for HTTP/1.
    pub(crate) for_gateways: Arc<ServerConfig>,
    /// For other nodes and administrators.
    pub(super) with_client_certificates: Arc<ServerConfig>,
    pub(super) outbound: Arc<ClientConfig>,
}

impl Credentials {
    pub(super) fn read(dir: &Path, is_member: bool) -> Result<Self, TlsError> {
        Self::of(dir, contents(dir)?, is_member, None)
    }

    /// Reads the files again. Returns `None` if they have not changed.
    pub(super) fn reload(&self, dir: &Path) -> Result<Option<Self>, TlsError> {
        let contents = contents(dir)?;
        if contents == self.contents {
            return Ok(None);
        }
        Self::of(dir, contents, self.is_member, self.list.as_deref()).map(Some)
    }

    /// The partitions that this node's certificate is for.
    pub(crate) const fn memberships(&self) -> &Arc<Memberships> {
        &self.memberships
    }

    /// When peers stop accepting the certificate, in seconds since 1970. An expired CA next to a newer one does not count.
    pub(crate) fn expires_at(&self) -> Option<i64> {
        let ends = |pem: &[u8]| {
            certificates(pem).unwrap_or_default().into_iter().filter_map(|der| {
                Some(x509_parser::parse_x509_certificate(&der).ok()?.1.validity().not_after.timestamp())
            })
        };
        ends(&self.contents.certificate).chain(ends(&self.contents.ca).max()).min()
    }

    /// The trusted CA certificates.
    pub(crate) fn anchors(&self) -> &[TrustAnchor<'static>] {
        &self.roots.roots
    }

    /// Verifies the chain of a client at a Unix time, as a handshake does.
    pub(crate) fn verify_client(
        &self,
        chain: &[CertificateDer<'_>],
        at: Duration,
    ) -> Result<(), rustls::Error> {
        let (first, intermediates) = chain.split_first().ok_or(rustls::Error::NoCertificatesPresented)?;
        self.verifier.verify_client_cert(first, intermediates, UnixTime::since_unix_epoch(at)).map(drop)
    }

    /// The certificate of this node.
    pub(crate) fn own(&self) -> PeerCertificate {
        PeerCertificate::of(&certificates(&self.contents.certificate).unwrap_or_default())
    }

    /// An invalid revocation list gives way to the `earlier` one. It stops no node, because releases have ignored that file.
    fn of(dir: &Path, contents: Contents, is_member: bool, earlier: Option<&[u8]>) -> Result<Self, TlsError> {
        let wrong = |file: &str, problem: String| TlsError::Content { path: dir.join(file), problem };
        let ca = certificates(&contents.ca).map_err(|problem| wrong(CA, problem))?;
        let chain = certificates(&contents.certificate).map_err(|problem| wrong(CERTIFICATE, problem))?;
        let key = PrivateKeyDer::from_pem_slice(&contents.key)
            // The error can quote a line of the file.
            .map_err(|_| wrong(KEY, "no private key found: use a whole one in PEM".to_owned()))?;
        let memberships = chain.first().map(Memberships::of).unwrap_or_default();
        if is_member && !memberships.has_partition() {
            let problem = "the certificate names no partition: add a URI such as synod://<namespace>/<group>/<partition>";
            return Err(wrong(CERTIFICATE, problem.to_owned()));
        }
        let mut roots = RootCertStore::empty();
        for certificate in ca {
            roots.add(certificate).map_err(|error| wrong(CA, error.to_string()))?;
        }
        let roots = Arc::new(roots);
        let (list, list_problem) = match Verifiers::new(&roots, contents.revoked.as_deref()) {
            Ok(_) => (contents.revoked.clone(), None),
            Err(problem) => (earlier.map(<[u8]>::to_vec), Some(wrong(REVOKED, problem).to_string())),
        };
        let verifiers = Verifiers::new(&roots, list.as_deref()).map_err(|problem| wrong(CA, problem))?;
        if let Some(error) = &list_problem {
            tracing::error!(
                error,
                has_earlier_list = list.is_some(),
                "invalid certificates: ignoring the revocation list"
            );
        }
        let verifier = verifiers.required.clone();
        let configured = configure(roots.clone(), verifiers, &chain, &key, is_member);
        let (for_clients, with_client_certificates, outbound) =
            configured.map_err(|problem| wrong(CERTIFICATE, problem))?;
        let memberships = Arc::new(memberships);
        let mut for_gateways = for_clients.clone();
        Arc::make_mut(&mut for_gateways).alpn_protocols.extend(HTTP_1.map(<[u8]>::to_vec));
        Ok(Self {
            contents,
            memberships,
            is_member,
            roots,
            verifier,
            list,
            list_problem,
            for_clients,
            for_gateways,
            with_client_certificates,
            outbound,
        })
    }
}

fn contents(dir: &Path) -> Result<Contents, TlsError> {
    let read = |file| {
        let path = dir.join(file);
        fs::read(&path).map_err(|source| TlsError::Read { path, source })
    };
    let revoked = match read(REVOKED) {
        Err(TlsError::Read { source, .. }) if source.kind() == io::ErrorKind::NotFound => None,
        read => Some(read.unwrap_or_default()),
    };
    Ok(Contents { ca: read(CA)?, certificate: read(CERTIFICATE)?, key: read(KEY)?, revoked })
}

/// The checks of client certificates, on ports that require one and on the others.
struct Verifiers {
    required: Arc<dyn ClientCertVerifier>,
    optional: Arc<dyn ClientCertVerifier>,
}

impl Verifiers {
    fn new(roots: &Arc<RootCertStore>, revoked: Option<&[u8]>) -> Result<Self, String> {
        let lists = revoked.map(revocation_lists).transpose()?.unwrap_or_default();
        let provider = Arc::new(crypto::provider());
        // Not every trusted CA has a list. As in etcd, a list also applies after its time for the next update.
        let builder = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider)
            .with_crls(lists)
            .allow_unknown_revocation_status();
        let invalid =
            |error| format!("{error}: use a readable list of version 2 with a CRL number, in PEM or DER");
        Ok(Self {
            required: builder.clone().build().map_err(invalid)?,
            optional: Arc::new(AlsoExpired(builder.allow_unauthenticated().build().map_err(invalid)?)),
        })
    }
}

fn revocation_lists(file: &[u8]) -> Result<Vec<CertificateRevocationListDer<'static>>, String> {
    let found: Result<Vec<_>, _> = CertificateRevocationListDer::pem_slice_iter(file).collect();
    let found = found.map_err(|_| "not a PEM file, or an incomplete one".to_owned())?;
    Ok(if found.is_empty() { vec![file.to_vec().into()] } else { found })
}

fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let found = found.map_err(|_| "not a PEM file, or an incomplete one".to_owned())?;
    if found.is_empty() { Err("no certificate found".to_owned()) } else { Ok(found) }
}

type Configurations = (Arc<ServerConfig>, Arc<ServerConfig>, Arc<ClientConfig>);

fn configure(
    roots: Arc<RootCertStore>,
    verifiers: Verifiers,
    chain: &[CertificateDer<'static>],
    key: &PrivateKeyDer<'static>,
    is_member: bool,
) -> Result<Configurations, String> {
    let failed = |error: rustls::Error| error.to_string();
    let provider = Arc::new(crypto::provider());
    let own = || (chain.to_vec(), key.clone_key());
    let server = |verifier| {
        let (certificates, secret) = own();
        let mut server = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(if is_member { VERSIONS } else { rustls::ALL_VERSIONS })
            .map_err(failed)?
            .with_client_cert_verifier(verifier)
            .with_single_cert(certificates, secret)
            .map_err(failed)?;
        // Every connection verifies the certificate again: no session resumption.
        server.send_tls13_tickets = 0;
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.alpn_protocols = vec![HTTP_2.to_vec()];
        Ok::<_, String>(Arc::new(server))
    };
    let (for_clients, with_client_certificates) = (server(verifiers.optional)?, server(verifiers.required)?);
    let (certificates, secret) = own();
    let mut outbound = ClientConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(VERSIONS)
        .map_err(failed)?
        .with_root_certificates(roots)
        .with_client_auth_cert(certificates, secret)
        .map_err(failed)?;
    outbound.resumption = rustls::client::Resumption::disabled();
    outbound.alpn_protocols = vec![HTTP_2.to_vec()];
    Ok((for_clients, with_client_certificates, Arc::new(outbound)))
}

#[cfg(test)]
mod tests {
    use synod_harness::Certificates;
    use tokio_rustls::rustls::pki_types::ServerName;
    use tokio_rustls::{TlsAcceptor, TlsConnector};

    use super::*;

    #[tokio::test]
    async fn only_a_gateway_with_its_own_certificates_accepts_tls_1_2() {
        let dir = tempfile::tempdir().unwrap();
        Certificates::default().write(dir.path(), &["synod://default/sample/0"]);
        for is_member in [false, true] {
            let credentials = Credentials::read(dir.path(), is_member).unwrap();
            let config = ClientConfig::builder_with_provider(Arc::new(crypto::provider()))
                .with_protocol_versions(&[&version::TLS12])
                .unwrap()
                .with_root_certificates(credentials.roots)
                .with_no_client_auth();
            let (client, server) = tokio::io::duplex(1 << 16);
            let name = ServerName::try_from("127.0.0.1").unwrap();
            let connect = TlsConnector::from(Arc::new(config)).connect(name, client);
            let accept = TlsAcceptor::from(credentials.for_gateways).accept(server);
            let (connected, accepted) = tokio::join!(connect, accept);
            assert_eq!([connected.is_err(), accepted.is_err()], [is_member; 2]);
        }
    }
}
