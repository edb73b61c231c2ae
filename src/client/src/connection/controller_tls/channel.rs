//! Channels to a controller over TLS.

use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use synod_types::{ErrorCode, Monotonic};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{self, ClientConfig};
use tonic::transport::{Channel, Endpoint, Uri};

use super::{ControllerCa, authority, tls_config};
use crate::connection::trust::Trust;
use crate::error::{Error, Result};
use crate::{clock, tunnel};

/// Minimum time between two requests to the API server.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

/// Time limit for the TCP connection and the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Time limit for connecting, including requests to the API server.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// A channel to the controller at a host and port. It connects on first use and reconnects after a failure. `endpoint`
/// has all settings except how to connect.
///
/// # Errors
/// [`ErrorCode::Invalid`] if the host or the given CA certificates are invalid.
pub(crate) fn channel(
    endpoint: Endpoint,
    host: &str,
    port: u16,
    controller_ca: ControllerCa,
) -> Result<Channel> {
    let name = ServerName::try_from(host.to_owned())
        .map_err(|error| Error::new(ErrorCode::Invalid, format!("invalid host \"{host}\": {error}")))?;
    let state = match &controller_ca {
        ControllerCa::Given(trust) => {
            CaState { trust: None, config: Some(tls_config(trust, b"h2")?), last_refresh: None }
        }
        ControllerCa::Published { .. } => CaState::default(),
    };
    let state = Mutex::new(state);
    let connector = Arc::new(Connector { host: host.to_owned(), port, name, controller_ca, state });
    let connect = tower::service_fn(move |_: Uri| {
        let connector = connector.clone();
        async move { connector.connect().await.map(TokioIo::new) }
    });
    Ok(endpoint.connect_timeout(CONNECT_TIMEOUT).connect_with_connector_lazy(connect))
}

/// Connects to one controller.
struct Connector {
    host: String,
    port: u16,
    name: ServerName<'static>,
    controller_ca: ControllerCa,
    state: Mutex<CaState>,
}

/// The trusted CA certificates, as far as they are known.
#[derive(Default)]
struct CaState {
    trust: Option<Trust>,
    config: Option<Arc<ClientConfig>>,
    /// Time and result of the last request to the API server.
    last_refresh: Option<(Monotonic, Result<()>)>,
}

/// Why a connection attempt failed.
enum Failure {
    /// The verification of the certificate failed.
    UntrustedCertificate(Error),
    Other(Error),
}

impl Connector {
    async fn connect(&self) -> Result<TlsStream<TcpStream>> {
        let mut state = self.state.lock().await;
        let config = match &state.config {
            Some(config) => config.clone(),
            None => self
                .refresh(&mut state)
                .await?
                .ok_or_else(|| self.failed("its CA certificate is not known yet"))?,
        };
        match self.open_tls(config).await {
            Ok(stream) => Ok(stream),
            Err(Failure::Other(error)) => Err(error),
            // The CA might have been replaced.
            Err(Failure::UntrustedCertificate(error)) => match self.refresh(&mut state).await? {
                Some(config) => self.open_tls(config).await.map_err(|failure| match failure {
                    Failure::UntrustedCertificate(error) | Failure::Other(error) => error,
                }),
                None => Err(error),
            },
        }
    }

    /// Reads the CA certificate again, at most once per [`REFRESH_INTERVAL`]. Returns `None` if it has not changed.
    async fn refresh(&self, state: &mut CaState) -> Result<Option<Arc<ClientConfig>>> {
        let ControllerCa::Published { api_server, namespace } = &self.controller_ca else { return Ok(None) };
        let now = clock::now();
        if let Some((at, outcome)) = &state.last_refresh
            && now.since(*at) < REFRESH_INTERVAL
        {
            return outcome.clone().map(|()| None);
        }
        let published = api_server.controller_ca(namespace).await;
        state.last_refresh = Some((now, published.as_ref().map(|_| ()).map_err(Clone::clone)));
        let trust = published?;
        if state.trust.as_ref() == Some(&trust) {
            return Ok(None);
        }
        let config = tls_config(&trust, b"h2")?;
        state.trust = Some(trust);
        state.config = Some(config.clone());
        Ok(Some(config))
    }

    async fn open_tls(&self, config: Arc<ClientConfig>) -> Result<TlsStream<TcpStream>, Failure> {
        let connected = async {
            let stream = tunnel::connect(&self.host, self.port).await?;
            TlsConnector::from(config).connect(self.name.clone(), stream).await
        };
        match timeout(HANDSHAKE_TIMEOUT, connected).await {
            Ok(Ok(stream)) => Ok(stream),
            Ok(Err(error)) => Err(self.classify(&error)),
            Err(_) => Err(Failure::Other(self.failed("no response in time"))),
        }
    }

    fn classify(&self, error: &std::io::Error) -> Failure {
        let tls_error = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
        match tls_error {
            Some(rustls::Error::InvalidCertificate(_)) => Failure::UntrustedCertificate(
                self.failed(&format!("the certificate verification failed, so nothing was sent: {error}")),
            ),
            Some(rustls::Error::InvalidMessage(_)) => Failure::Other(self.failed(&format!(
                "it does not speak TLS ({error}): if it serves plain text, use http://{}",
                authority(&self.host, self.port)
            ))),
            _ => Failure::Other(self.failed(&error.to_string())),
        }
    }

    fn failed(&self, problem: &str) -> Error {
        let address = authority(&self.host, self.port);
        Error::new(ErrorCode::Unavailable, format!("cannot connect to https://{address}: {problem}"))
    }
}
