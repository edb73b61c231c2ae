//! The TLS configurations that a node creates from its certificate files.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use synod_grants::tls_files::{CERTIFICATE, Parsed, REVOCATION_LIST, TlsFiles};
use synod_grants::{RevokedCertificates, TlsError};
use synod_proto::crypto;
use tokio_rustls::rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use tokio_rustls::rustls::server::NoServerSessionStorage;
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::sign::SingleCertAndKey;
use tokio_rustls::rustls::{self, ClientConfig, ServerConfig, version};

use super::PeerCertificate;
use super::identity::Memberships;
use super::verifier::{Verifier, check_not_revoked};

/// The application protocols. Only gateways accept HTTP/1.
const HTTP_2: &[u8] = b"h2";
const HTTP_1: [&[u8]; 2] = [b"http/1.1", b"http/1.0"];

const VERSIONS: &[&rustls::SupportedProtocolVersion] = &[&version::TLS13];

/// The TLS configurations of a node.
#[derive(Debug)]
pub(crate) struct Credentials {
    files: TlsFiles,
    parsed: Parsed,
    memberships: Arc<Memberships>,
    /// Whether the certificate identifies a member, and must therefore name a partition.
    is_member: bool,
    /// Requires a valid certificate.
    verifier: Arc<Verifier>,
    /// The revocation list in effect.
    revoked: Option<Arc<RevokedCertificates>>,
    /// Set if that list is from an earlier file.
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
        Self::of(TlsFiles::read(dir)?, is_member, None)
    }

    /// Reads the files again. Returns `None` if they have not changed.
    pub(super) fn reload(&self, dir: &Path) -> Result<Option<Self>, TlsError> {
        let files = TlsFiles::read(dir)?;
        if files == self.files {
            return Ok(None);
        }
        Self::of(files, self.is_member, self.revoked.clone()).map(Some)
    }

    /// The partitions that this node's certificate is for.
    pub(crate) const fn memberships(&self) -> &Arc<Memberships> {
        &self.memberships
    }

    /// When peers stop accepting the certificate, in seconds since 1970. An expired CA next to a newer one does not count.
    pub(crate) fn expires_at(&self) -> Option<i64> {
        let end = |der: &CertificateDer<'_>| {
            Some(x509_parser::parse_x509_certificate(der).ok()?.1.validity().not_after.timestamp())
        };
        let of_ca = self.parsed.ca.iter().filter_map(end).max();
        self.parsed.own.cert.iter().filter_map(end).chain(of_ca).min()
    }

    /// The trusted CA certificates.
    pub(crate) fn anchors(&self) -> &[TrustAnchor<'static>] {
        &self.parsed.roots.roots
    }

    /// The certificates that `ca.crl` revokes. `None` if the directory has not had that file.
    pub(crate) fn revocation_list(&self) -> Option<&RevokedCertificates> {
        self.revoked.as_deref()
    }

    /// Fails if `ca.crl` revokes a certificate of the chain.
    pub(crate) fn check_not_revoked(&self, chain: &[CertificateDer<'_>]) -> Result<(), rustls::Error> {
        check_not_revoked(self.revocation_list(), chain)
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
        PeerCertificate::of(&self.parsed.own.cert)
    }

    fn of(
        files: TlsFiles,
        is_member: bool,
        earlier_list: Option<Arc<RevokedCertificates>>,
    ) -> Result<Self, TlsError> {
        let mut parsed = files.parse()?;
        let memberships = parsed.own.cert.first().map(Memberships::of).unwrap_or_default();
        if is_member && !memberships.has_partition() {
            let problem = "the certificate names no partition: add a URI such as synod://<namespace>/<group>/<partition>";
            return Err(files.invalid(CERTIFICATE, problem));
        }
        // A tool that renews the other files can drop the list. That must neither lift a revocation nor block the renewal.
        let list_problem = (parsed.revoked.is_none() && earlier_list.is_some()).then(|| {
            let problem = "the file is gone, so the node keeps its last list: restore the file, or restart the node to \
                           accept the revoked certificates again";
            files.invalid(REVOCATION_LIST, problem).to_string()
        });
        let revoked = parsed.revoked.take().map(Arc::new).or(earlier_list);
        let failed = |error: rustls::Error| files.invalid(CERTIFICATE, crypto::explain(&error));
        let verifier = Arc::new(Verifier::new(parsed.roots.clone(), revoked.clone()).map_err(failed)?);
        let for_clients =
            server_config(&parsed, Arc::new(verifier.for_clients()), is_member).map_err(failed)?;
        let with_client_certificates = server_config(&parsed, verifier.clone(), is_member).map_err(failed)?;
        let outbound = client_config(&parsed).map_err(failed)?;
        let mut for_gateways = for_clients.clone();
        for_gateways.alpn_protocols.extend(HTTP_1.map(<[u8]>::to_vec));
        Ok(Self {
            files,
            parsed,
            memberships: Arc::new(memberships),
            is_member,
            verifier,
            revoked,
            list_problem,
            for_clients: Arc::new(for_clients),
            for_gateways: Arc::new(for_gateways),
            with_client_certificates: Arc::new(with_client_certificates),
            outbound: Arc::new(outbound),
        })
    }
}

fn server_config(
    parsed: &Parsed,
    verifier: Arc<Verifier>,
    is_member: bool,
) -> Result<ServerConfig, rustls::Error> {
    let mut config = ServerConfig::builder_with_provider(Arc::new(crypto::provider()))
        .with_protocol_versions(if is_member { VERSIONS } else { rustls::ALL_VERSIONS })?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(parsed.own.clone())));
    // Every connection verifies the certificate again: no session resumption.
    config.send_tls13_tickets = 0;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.alpn_protocols = vec![HTTP_2.to_vec()];
    Ok(config)
}

fn client_config(parsed: &Parsed) -> Result<ClientConfig, rustls::Error> {
    let mut config = ClientConfig::builder_with_provider(Arc::new(crypto::provider()))
        .with_protocol_versions(VERSIONS)?
        .with_root_certificates(parsed.roots.clone())
        .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(parsed.own.clone())));
    config.resumption = rustls::client::Resumption::disabled();
    config.alpn_protocols = vec![HTTP_2.to_vec()];
    Ok(config)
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
                .with_root_certificates(credentials.parsed.roots)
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
