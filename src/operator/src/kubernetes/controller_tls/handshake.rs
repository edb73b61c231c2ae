//! TLS handshakes of the controller service.
//!
//! Handshakes run concurrently, with limits on their duration and number. So a client that connects and sends nothing
//! does not delay other clients.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{Stream, StreamExt as _};
use parking_lot::RwLock;
use synod_proto::crypto;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::server::{ClientHello, ResolvesServerCert, ServerConfig};
use tokio_rustls::rustls::sign::CertifiedKey;
use tokio_rustls::server::TlsStream;
use tonic::transport::server::TcpIncoming;

/// Timeout of a handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum number of concurrent handshakes. Further connections wait in the accept queue of the kernel.
const HANDSHAKES_MAX: usize = 1_024;

/// The certificate for new connections. It can be replaced at any time without an effect on existing connections.
#[derive(Debug, Default)]
pub(in super::super) struct ServerCertificate(RwLock<Option<Arc<CertifiedKey>>>);

impl ServerCertificate {
    /// Sets the certificate for new connections. Returns whether it has changed.
    pub(super) fn set(&self, key: CertifiedKey) -> bool {
        let mut current = self.0.write();
        if current.as_ref().is_some_and(|current| current.cert == key.cert) {
            return false;
        }
        *current = Some(Arc::new(key));
        true
    }
}

impl ResolvesServerCert for ServerCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.0.read().clone()
    }
}

/// The TLS configuration of the server.
///
/// # Errors
/// If the cryptography provider supports no safe protocol version.
pub(in super::super) fn config(
    certificate: Arc<ServerCertificate>,
) -> Result<Arc<ServerConfig>, tokio_rustls::rustls::Error> {
    let mut config = ServerConfig::builder_with_provider(Arc::new(crypto::provider()))
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_cert_resolver(certificate);
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(config))
}

/// The connections whose handshake succeeded. The stream ends only if the listener does.
pub(in super::super) fn accept(
    incoming: TcpIncoming,
    config: Arc<ServerConfig>,
) -> impl Stream<Item = io::Result<TlsStream<TcpStream>>> {
    let acceptor = TlsAcceptor::from(config);
    futures::stream::unfold((incoming, FuturesUnordered::new()), move |(mut incoming, mut handshakes)| {
        let acceptor = acceptor.clone();
        async move {
            loop {
                tokio::select! {
                    connection = incoming.next(), if handshakes.len() < HANDSHAKES_MAX => match connection? {
                        Ok(connection) => handshakes.push(handshake(acceptor.clone(), connection)),
                        Err(error) => return Some((Err(error), (incoming, handshakes))),
                    },
                    Some(connection) = handshakes.next(), if !handshakes.is_empty() => {
                        if let Some(connection) = connection {
                            return Some((Ok(connection), (incoming, handshakes)));
                        }
                    }
                }
            }
        }
    })
}

async fn handshake(acceptor: TlsAcceptor, connection: TcpStream) -> Option<TlsStream<TcpStream>> {
    let client = connection.peer_addr().ok();
    let problem = match timeout(HANDSHAKE_TIMEOUT, acceptor.accept(connection)).await {
        Ok(Ok(connection)) => return Some(connection),
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("not completed within {HANDSHAKE_TIMEOUT:?}"),
    };
    tracing::debug!(?client, error = problem, "TLS handshake failed");
    None
}
