//! gRPC endpoints of nodes, with or without TLS.

use std::time::Duration;

use synod_types::{Error, ErrorCode};
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};

/// Timeout for connecting to a node.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// A client certificate and its private key.
#[derive(Clone, PartialEq, Eq)]
pub struct ClientCertificate {
    /// In PEM. Can be followed by intermediate certificates.
    pub certificate: String,
    /// The private key, in PEM.
    pub key: String,
}

impl std::fmt::Debug for ClientCertificate {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("ClientCertificate").finish_non_exhaustive()
    }
}

/// How to verify the TLS certificate of a node, and how to authenticate to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeTls {
    /// The trusted CA certificates, in PEM.
    pub ca_pem: String,
    /// The DNS name that the certificate must contain [default: the host of the address].
    pub server_name: Option<String>,
    /// Required by the port for administrators.
    pub client: Option<ClientCertificate>,
}

/// The endpoint of the node at `address` (host:port). Without `tls`, the connection is not encrypted.
///
/// # Errors
/// [`ErrorCode::Invalid`] if the address or a certificate is invalid.
pub fn endpoint(address: &str, tls: Option<&NodeTls>) -> Result<Endpoint, Error> {
    let invalid = |error: tonic::transport::Error| {
        Error::new(
            ErrorCode::Invalid,
            format!("invalid address or certificate for node \"{address}\": {error}"),
        )
    };
    let scheme = if tls.is_some() { "https" } else { "http" };
    let mut endpoint = Endpoint::from_shared(format!("{scheme}://{address}")).map_err(invalid)?;
    if let Some(NodeTls { ca_pem, server_name, client }) = tls {
        let mut config = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(ca_pem));
        if let Some(server_name) = server_name {
            config = config.domain_name(server_name);
        }
        if let Some(ClientCertificate { certificate, key }) = client {
            config = config.identity(Identity::from_pem(certificate, key));
        }
        endpoint = endpoint.tls_config(config).map_err(invalid)?;
    }
    Ok(endpoint.connect_timeout(CONNECT_TIMEOUT).tcp_nodelay(true))
}
