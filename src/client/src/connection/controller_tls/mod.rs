//! TLS connections to the controller, and where its CA certificate comes from. A pod needs no configuration for this.
//!
//! ```text
//!   pod: token, ca.crt ──TLS──► API server: ConfigMap synod-controller-ca ──► CA certificate
//!                                                                               │
//!   client ───────────TLS, with the token only after the handshake────────► controller
//! ```
//!
//! Invariants:
//! - The client sends nothing, neither token nor request, to a server that does not present a valid certificate.
//! - The CA certificate is read on first use, and again when the verification of a certificate fails. Repeated
//!   connection attempts cause at most one request to the API server every 2 seconds.
//!
//! Replicas are verified separately, as [`Trust`] specifies.

mod api_server;
mod channel;

#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;

use synod_proto::crypto;
use synod_types::{CONTROLLER_SERVICE, ErrorCode};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

pub use self::api_server::ApiServer;
pub(crate) use self::api_server::POD_DIRECTORY;
pub(crate) use self::channel::channel;
use crate::connection::trust::Trust;
use crate::error::{Error, Result};

/// Where the trusted CA certificates for a controller come from.
#[derive(Clone)]
pub enum ControllerCa {
    /// Provided by the program.
    Given(Trust),
    /// Read from the ConfigMap that the operator publishes in its namespace.
    Published {
        /// The API server that serves the ConfigMap.
        api_server: ApiServer,
        /// The namespace of the operator.
        namespace: String,
    },
}

impl fmt::Debug for ControllerCa {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Given(_) => formatter.write_str("Given"),
            Self::Published { namespace, .. } => formatter.debug_tuple("Published").field(namespace).finish(),
        }
    }
}

impl ControllerCa {
    /// The CA that the operator publishes for the pods of its cluster, if `host` is the Service of the controller.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`] if `host` is not the name of that Service, or if the program does not run in a pod.
    pub(crate) fn for_host(host: &str) -> Result<Self> {
        let namespace = namespace_of(host).ok_or_else(|| {
            let message = format!(
                "no CA certificate for the controller at \"https://{host}\": set SYNOD_CONTROLLER_CA to a PEM file, \
                 or use the address of its Service, https://{CONTROLLER_SERVICE}.NAMESPACE:5679"
            );
            Error::new(ErrorCode::Invalid, message)
        })?;
        Ok(Self::Published { api_server: ApiServer::in_cluster()?, namespace: namespace.to_owned() })
    }
}

/// The namespace of the controller, if `host` is the name of its Service.
fn namespace_of(host: &str) -> Option<&str> {
    let (service, rest) = host.split_once('.')?;
    let (namespace, domain) = rest.split_once('.').unwrap_or((rest, "svc"));
    let is_service = service == CONTROLLER_SERVICE && (domain == "svc" || domain.starts_with("svc."));
    Some(namespace).filter(|namespace| is_service && !namespace.is_empty())
}

/// `host:port`, with an IPv6 address in brackets.
fn authority(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// The TLS configuration for an application protocol (ALPN) and these CA certificates.
fn tls_config(trust: &Trust, protocol: &[u8]) -> Result<Arc<ClientConfig>> {
    let invalid = |problem: &dyn fmt::Display| {
        Error::new(ErrorCode::Invalid, format!("invalid CA certificates: {problem}"))
    };
    let pem = trust.ca_pem().unwrap_or_default();
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        roots.add(certificate.map_err(|error| invalid(&error))?).map_err(|error| invalid(&error))?;
    }
    let mut config = ClientConfig::builder_with_provider(Arc::new(crypto::provider()))
        .with_safe_default_protocol_versions()
        .map_err(|error| invalid(&error))?
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![protocol.to_vec()];
    Ok(Arc::new(config))
}
