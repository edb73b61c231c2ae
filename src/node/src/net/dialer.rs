//! Outgoing connections to other nodes, with TLS if the node has certificates.

use std::error::Error as _;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use tonic::codegen::http::Uri;
use tonic::transport::{Channel, Endpoint, Error};

use crate::net::forwarding_mark::HEADER_LIST_BYTES;
use crate::net::tls::{Tls, dial};

/// Maximum time for a TCP connection. It excludes the name lookup and the TLS handshake, which take longer on a busy node.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_000);

/// Who decides how fast the responses of a connection are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reader {
    /// This node, which reads them at once.
    Node,
    /// Its clients. Each stream buffers little, so one that is not read does not stop the others.
    Client,
}

/// Connects to other nodes.
#[derive(Clone, Debug)]
pub(crate) struct Dialer {
    tls: Option<Arc<Tls>>,
}

impl Dialer {
    pub(crate) const fn new(tls: Option<Arc<Tls>>) -> Self {
        Self { tls }
    }

    /// Connects to the node at `host:port`. The channel does not reconnect.
    pub(crate) async fn connect(&self, address: &str) -> Result<Channel, Error> {
        self.open(address, None, Reader::Node).await
    }

    /// As [`Dialer::connect`], for a node that must host this partition.
    pub(crate) async fn connect_to_replica(
        &self,
        address: &str,
        group: &str,
        partition: u32,
        reader: Reader,
    ) -> Result<Channel, Error> {
        self.open(address, Some((group.to_owned(), partition)), reader).await
    }

    async fn open(
        &self,
        address: &str,
        replica_of: Option<(String, u32)>,
        reader: Reader,
    ) -> Result<Channel, Error> {
        let (stream_bytes, connection_bytes) = match reader {
            Reader::Node => (4 << 20, 16 << 20),
            Reader::Client => (64 << 10, 1 << 30),
        };
        let endpoint = Endpoint::from_shared(format!("http://{address}"))?
            .tcp_nodelay(true)
            .http2_max_header_list_size(HEADER_LIST_BYTES)
            .initial_stream_window_size(stream_bytes)
            .initial_connection_window_size(connection_bytes)
            .http2_keep_alive_interval(Duration::from_secs(2))
            .keep_alive_timeout(Duration::from_secs(3))
            .keep_alive_while_idle(true);
        let Some(tls) = self.tls.clone() else {
            return endpoint.connect_timeout(CONNECT_TIMEOUT).connect().await;
        };
        let connector = tower::service_fn(move |uri: Uri| {
            let (tls, replica_of) = (tls.clone(), replica_of.clone());
            async move {
                let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
                let port = uri.port_u16().ok_or(io::ErrorKind::InvalidInput)?;
                dial(&tls, host, port, replica_of.as_ref()).await.map(TokioIo::new)
            }
        });
        endpoint.connect_with_connector(connector).await
    }
}

/// The error with all its causes.
pub(crate) fn reason(error: &Error) -> String {
    let mut reason = error.to_string();
    let mut source = error.source();
    while let Some(error) = source {
        reason = format!("{reason}: {error}");
        source = error.source();
    }
    reason
}
