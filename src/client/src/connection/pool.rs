//! Connections to replicas and controllers, shared by all users of an address.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use synod_proto::Corked;
use synod_types::ErrorCode;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity, Uri};
use tower::ServiceExt as _;

use crate::connection::controller_tls::{self, ControllerCa};
use crate::connection::runtime::Runtime;
use crate::connection::trust::Trust;
use crate::error::{Error, Result};
use crate::tunnel;

/// Time limit for connecting.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Time limit for connecting with a TLS handshake, and through a tunnel, which might have to be opened first.
const SETUP_TIMEOUT: Duration = Duration::from_secs(10);

/// Interval of HTTP/2 pings on idle connections, and the time limit for the response.
const KEEP_ALIVE: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(5));

/// A channel to a controller. It connects on first use and reconnects after a failure.
///
/// Over TLS, the certificate of the controller must be signed by a CA of `ca`. Without `ca`, the client uses the CA
/// that the operator publishes for the pods of its cluster.
///
/// # Errors
/// [`ErrorCode::Invalid`]
/// - if the address is none of `host:port` and `http://host:port` (plain text) or `https://host:port` (TLS),
/// - if a CA is given for plain text,
/// - if no CA is known for TLS.
pub(crate) fn channel_to_controller(address: &str, ca: Option<ControllerCa>) -> Result<Channel> {
    // A lock is lost without a valid grant, so the connection must work while the program blocks its own runtime.
    let background = Runtime::background()?;
    let _current = background.enter();
    if !address.starts_with("https://") {
        if ca.is_some() {
            let message = format!(
                "a CA is configured for the controller, but \"{address}\" is a plain-text address: use \
                 https://host:port, or remove the CA"
            );
            return Err(Error::new(ErrorCode::Invalid, message));
        }
        return channel(address);
    }
    let origin = endpoint(address, address.to_owned(), "https")?.uri().clone();
    let host = origin.host().unwrap_or_default().trim_start_matches('[').trim_end_matches(']');
    let port = origin.port_u16().unwrap_or(443);
    let ca = ca.map_or_else(|| ControllerCa::for_host(host), Ok)?;
    // TLS is added below the HTTP transport. The transport itself must therefore see an `http` URI.
    let authority = origin.authority().map_or("", |authority| authority.as_str());
    let endpoint = endpoint(address, format!("http://{authority}"), "http")?.origin(origin.clone());
    controller_tls::channel(endpoint, host, port, ca)
}

/// A plain-text channel. It connects on first use and reconnects after a failure.
///
/// # Errors
/// [`ErrorCode::Invalid`] if the address is neither `host:port` nor `http://host:port`.
pub(crate) fn channel(address: &str) -> Result<Channel> {
    let uri = if address.contains("://") { address.to_owned() } else { format!("http://{address}") };
    Ok(connect_lazily(endpoint(address, uri, "http")?))
}

/// A channel to the replica at `host:port`, over TLS if `trust` has CA certificates.
pub(crate) fn channel_to_replica(address: &str, trust: &Trust) -> Result<Channel> {
    let Some(ca) = trust.ca_pem() else { return channel(address) };
    let mut config = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(ca));
    if let Some((certificate, key)) = trust.certificate() {
        config = config.identity(Identity::from_pem(certificate, key));
    }
    let endpoint = endpoint(address, format!("https://{address}"), "https")?;
    let endpoint = endpoint
        .tls_config(config)
        .map_err(|error| Error::new(ErrorCode::Invalid, format!("invalid certificates: {error}")))?;
    Ok(connect_lazily(endpoint))
}

/// A channel that uses the tunnel of the process, if there is one.
fn connect_lazily(endpoint: Endpoint) -> Channel {
    let endpoint = endpoint.connect_timeout(SETUP_TIMEOUT);
    if !tunnel::is_installed() {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let corked = tcp.map_response(|stream| TokioIo::new(Corked::new(stream.into_inner())));
        return endpoint.connect_with_connector_lazy(corked);
    }
    let connect = tower::service_fn(|uri: Uri| async move {
        let host = uri.host().unwrap_or_default().trim_start_matches('[').trim_end_matches(']');
        let default_port = if uri.scheme_str() == Some("https") { 443 } else { 80 };
        tunnel::connect(host, uri.port_u16().unwrap_or(default_port)).await.map(TokioIo::new)
    });
    endpoint.connect_with_connector_lazy(connect)
}

fn endpoint(address: &str, uri: String, scheme: &str) -> Result<Endpoint> {
    let wrong = |_| {
        let message = format!("invalid address \"{address}\": use {scheme}://host:port");
        Error::new(ErrorCode::Invalid, message)
    };
    let endpoint = Endpoint::from_shared(uri).map_err(wrong)?;
    if endpoint.uri().scheme_str() != Some(scheme) || endpoint.uri().host().is_none_or(str::is_empty) {
        let message = format!("invalid address \"{address}\": use {scheme}://host:port");
        return Err(Error::new(ErrorCode::Invalid, message));
    }
    Ok(endpoint
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .initial_stream_window_size(1 << 20)
        .initial_connection_window_size(16 << 20)
        .http2_keep_alive_interval(KEEP_ALIVE.0)
        .keep_alive_timeout(KEEP_ALIVE.1)
        .keep_alive_while_idle(true))
}

/// The connections of a client to replicas, by address.
#[derive(Debug)]
pub(crate) struct Connections {
    runtime: Runtime,
    channels: Mutex<HashMap<String, (Trust, Channel)>>,
}

impl Connections {
    /// No connections yet. They belong to `runtime`.
    pub(crate) fn new(runtime: Runtime) -> Self {
        Self { runtime, channels: Mutex::default() }
    }

    /// The runtime of the connections.
    pub(crate) const fn runtime(&self) -> &Runtime {
        &self.runtime
    }

    /// The connection to an address. A change of `trust` creates a new connection.
    pub(crate) fn to(&self, address: &str, trust: &Trust) -> Result<Channel> {
        let mut channels = self.channels.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, channel)) = channels.get(address).filter(|(known, _)| known == trust) {
            return Ok(channel.clone());
        }
        self.runtime.check()?;
        let channel = {
            let _current = self.runtime.enter();
            channel_to_replica(address, trust)?
        };
        channels.insert(address.to_owned(), (trust.clone(), channel.clone()));
        Ok(channel)
    }

    /// Drops a failed connection, so that the next call creates a new one.
    pub(crate) fn forget(&self, address: &str) {
        self.channels.lock().unwrap_or_else(PoisonError::into_inner).remove(address);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn plain_text_address_needs_no_scheme() {
        for good in ["127.0.0.1:5678", "http://127.0.0.1:5678", "node-0.default.svc:5678", "[::1]:5678"] {
            channel(good).unwrap();
        }
        for bad in ["", "a b", "http://", "ftp://a:1", "https://a:1"] {
            let error = channel(bad).unwrap_err();
            assert_eq!(error.code(), ErrorCode::Invalid, "{bad}: {error}");
        }
    }

    #[tokio::test]
    async fn controller_ca_is_required_for_tls_and_rejected_for_plain_text() {
        let ca = synod_harness::Certificates::default();
        let given = || Some(ControllerCa::Given(Trust::ca(ca.pem()).unwrap()));
        for good in ["https://a:1", "https://[::1]:1", "https://a"] {
            channel_to_controller(good, given()).unwrap();
        }
        for (bad, ca, expected) in [
            ("https://a:1", None, "SYNOD_CONTROLLER_CA"),
            ("https://", given(), "use https://host:port"),
            ("http://a:1", given(), "use https://host:port, or remove the CA"),
            ("a:1", given(), "use https://host:port, or remove the CA"),
        ] {
            let error = channel_to_controller(bad, ca).unwrap_err();
            assert_eq!(error.code(), ErrorCode::Invalid, "{bad}: {error}");
            assert!(error.message().contains(expected), "{bad}: {error}");
        }
    }
}
