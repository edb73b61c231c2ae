//! The TLS clients with which the check stands in for the clients of etcd.

use std::sync::{Arc, OnceLock};

use futures::StreamExt as _;
use synod_client::internal::etcd_handshake;
use synod_client::keyspace::Keyspace;
use synod_proto::admin::v1::HandshakeRequest;
use synod_proto::crypto;
use tokio::sync::mpsc;
use tokio_rustls::rustls::client::ResolvesClientCert;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{
    CertificateError, ClientConfig, ClientConnection, Error, RootCertStore, SignatureScheme,
};
use tokio_stream::wrappers::UnboundedReceiverStream;

use super::source::{ATTEMPT, within};

/// The name of a certificate, in DER.
pub(super) type Subject = Vec<u8>;

/// A client that trusts these CA certificates, with a certificate and its key. All are in PEM.
pub(super) fn client(ca: &str, identity: Option<(&str, &str)>) -> Result<Arc<ClientConfig>, String> {
    let provider = Arc::new(crypto::provider());
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates(ca)?);
    let builder = ClientConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| error.to_string())?.with_root_certificates(roots);
    let Some((certificate, key)) = identity else { return Ok(Arc::new(builder.with_no_client_auth())) };
    let key = crypto::private_key(key.as_bytes())?;
    let key = provider
        .key_provider
        .load_private_key(key)
        .map_err(|error| format!("invalid private key: {error}"))?;
    // Without a check of the certificate, because the server must judge it.
    let certified = SingleCertAndKey::from(CertifiedKey::new(certificates(certificate)?, key));
    Ok(Arc::new(builder.with_client_cert_resolver(Arc::new(certified))))
}

/// Notes the CAs that a server names when it asks a client for its certificate.
#[derive(Debug)]
pub(super) struct CertificateRequest {
    resolver: Arc<dyn ResolvesClientCert>,
    pub(super) cas: OnceLock<Vec<Subject>>,
}

impl CertificateRequest {
    pub(super) fn of(client: &mut ClientConfig) -> Arc<Self> {
        let request =
            Arc::new(Self { resolver: client.client_auth_cert_resolver.clone(), cas: OnceLock::new() });
        client.client_auth_cert_resolver = request.clone();
        request
    }
}

impl ResolvesClientCert for CertificateRequest {
    fn resolve(&self, cas: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.cas.get_or_init(|| cas.iter().map(|subject| subject.to_vec()).collect());
        self.resolver.resolve(cas, schemes)
    }

    fn has_certs(&self) -> bool {
        self.resolver.has_certs()
    }
}

/// The names of the CA certificates in a PEM file.
pub(super) fn subjects(pem: &str) -> Vec<Subject> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates(pem).unwrap_or_default());
    roots.subjects().iter().map(|subject| subject.as_ref().to_vec()).collect()
}

fn certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    chain
        .ok()
        .filter(|chain| !chain.is_empty())
        .ok_or_else(|| "the file has no valid certificate in PEM".to_owned())
}

/// The host of a URL, or of an address with a port.
pub(super) fn host(url: &str) -> &str {
    let address = url.rsplit('/').next().unwrap_or(url);
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']'])
}

/// Why a handshake has not succeeded.
#[derive(Debug)]
pub(super) enum Refusal {
    /// The client does not accept the server.
    OfClient(String),
    /// The certificate of the server is trusted, but not for this host.
    OtherHost(String),
    /// The server does not admit the client.
    OfServer(String),
    /// The handshake could not be completed.
    Unknown(String),
}

/// Connects as a client of `host` to the etcd port of the node at `address`, through its port for clients.
pub(super) async fn handshake(
    keyspace: &Keyspace,
    address: &str,
    client: Arc<ClientConfig>,
    host: &str,
) -> Result<(), Refusal> {
    let unknown = |error: &dyn std::fmt::Display| Refusal::Unknown(error.to_string());
    let name = ServerName::try_from(host.to_owned()).map_err(|error| unknown(&error))?;
    let mut connection = ClientConnection::new(client, name).map_err(|error| unknown(&error))?;
    let (requests, unsent) = mpsc::unbounded_channel();
    let started = etcd_handshake(keyspace, address, UnboundedReceiverStream::new(unsent).boxed()).await;
    let mut responses = started.map_err(|error| unknown(&error.message()))?;
    loop {
        let mut records = Vec::new();
        while connection.wants_write() {
            connection.write_tls(&mut records).map_err(|error| unknown(&error))?;
        }
        requests.send(HandshakeRequest { records: records.into() }).map_err(|error| unknown(&error))?;
        let response =
            within(5 * ATTEMPT, responses.message()).await.map_err(|status| unknown(&status.message()))?;
        let response = response.ok_or_else(|| unknown(&"the node has ended the handshake"))?;
        if !response.rejection.is_empty() {
            return Err(Refusal::OfServer(response.rejection));
        }
        let mut received = &*response.records;
        while connection.is_handshaking() && !received.is_empty() {
            connection.read_tls(&mut received).map_err(|error| unknown(&error))?;
            connection.process_new_packets().map_err(|error| match error {
                Error::InvalidCertificate(
                    CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
                ) => Refusal::OtherHost(error.to_string()),
                _ => Refusal::OfClient(crypto::explain(&error)),
            })?;
        }
        if response.is_admitted {
            return Ok(());
        }
    }
}
