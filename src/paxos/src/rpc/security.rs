//! Encryption and authentication of connections.

use std::io;

use super::connection::{Socket, Stream};

/// How connections are protected. All processes of a log must use the same kind.
#[derive(Clone)]
#[non_exhaustive]
pub struct Security {
    #[cfg(feature = "tls")]
    tls: Option<tls::Configs>,
}

impl Security {
    /// Neither encryption nor authentication. Use it only in a trusted network.
    pub const fn plain_text() -> Self {
        Self {
            #[cfg(feature = "tls")]
            tls: None,
        }
    }

    /// TLS 1.3 with certificates on both sides. Requires the feature `tls`. All arguments are in PEM.
    ///
    /// The certificate of a server must name the host of its address. Every process with a certificate that one of the CAs has
    /// signed is trusted completely, so use a CA only for this log.
    ///
    /// # Errors
    /// If an argument is invalid, or the key does not belong to the certificate.
    #[cfg(feature = "tls")]
    pub fn tls(ca: &[u8], certificate: &[u8], key: &[u8]) -> Result<Self, crate::ConfigError> {
        Ok(Self { tls: Some(tls::Configs::new(ca, certificate, key)?) })
    }

    /// Protects a socket to the server with this address, or from a client.
    #[cfg_attr(not(feature = "tls"), expect(unused_variables))]
    pub(super) fn wrap(&self, socket: Socket, server: Option<&str>) -> io::Result<Box<dyn Stream>> {
        #[cfg(feature = "tls")]
        if let Some(configs) = &self.tls {
            return configs.wrap(socket, server);
        }
        Ok(Box::new(socket))
    }
}

#[cfg(feature = "tls")]
mod tls {
    use std::fmt::Display;
    use std::io;
    use std::sync::Arc;

    use rustls::pki_types::pem::PemObject as _;
    use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
    use rustls::server::WebPkiClientVerifier;
    use rustls::version::TLS13;
    use rustls::{
        ClientConfig, ClientConnection, RootCertStore, ServerConfig, ServerConnection, StreamOwned,
    };

    use super::{Socket, Stream};
    use crate::ConfigError;

    #[derive(Clone)]
    pub(super) struct Configs {
        client: Arc<ClientConfig>,
        server: Arc<ServerConfig>,
    }

    fn invalid<E: Display>(field: &'static str) -> impl Fn(E) -> ConfigError {
        move |error| ConfigError::new(field, error.to_string())
    }

    fn certificates(field: &'static str, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, ConfigError> {
        let found: Vec<_> =
            CertificateDer::pem_slice_iter(pem).collect::<Result<_, _>>().map_err(invalid(field))?;
        if found.is_empty() {
            Err(ConfigError::new(field, "no certificate found: use PEM"))
        } else {
            Ok(found)
        }
    }

    impl Configs {
        pub(super) fn new(ca: &[u8], certificate: &[u8], key: &[u8]) -> Result<Self, ConfigError> {
            let mut roots = RootCertStore::empty();
            for root in certificates("ca", ca)? {
                roots.add(root).map_err(invalid("ca"))?;
            }
            let chain = certificates("certificate", certificate)?;
            let key = PrivateKeyDer::from_pem_slice(key)
                .map_err(|_| ConfigError::new("key", "no private key found: use PEM"))?;
            let roots = Arc::new(roots);
            let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
            let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone());
            let server = ServerConfig::builder_with_provider(provider.clone())
                .with_protocol_versions(&[&TLS13])
                .map_err(invalid("key"))?
                .with_client_cert_verifier(verifier.build().map_err(invalid("ca"))?)
                .with_single_cert(chain.clone(), key.clone_key())
                .map_err(invalid("key"))?;
            let client = ClientConfig::builder_with_provider(provider)
                .with_protocol_versions(&[&TLS13])
                .map_err(invalid("key"))?
                .with_root_certificates(roots)
                .with_client_auth_cert(chain, key)
                .map_err(invalid("key"))?;
            Ok(Self { client: Arc::new(client), server: Arc::new(server) })
        }

        pub(super) fn wrap(&self, socket: Socket, server: Option<&str>) -> io::Result<Box<dyn Stream>> {
            let Some(address) = server else {
                let session = ServerConnection::new(self.server.clone()).map_err(io::Error::other)?;
                return Ok(Box::new(StreamOwned::new(session, socket)));
            };
            let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
            let name = ServerName::try_from(host.to_owned())
                .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
            let session = ClientConnection::new(self.client.clone(), name).map_err(io::Error::other)?;
            Ok(Box::new(StreamOwned::new(session, socket)))
        }
    }
}
