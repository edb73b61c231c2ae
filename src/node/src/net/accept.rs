//! Incoming connections: counted, limited in number, and closed when they are idle.
//!
//! The server pings HTTP/2 clients, and they respond. So a silent connection is half-open, or not from a Synod client.
//! The connection limit reserves file descriptors for the logs: many connections must not stop a replica. A connection
//! beyond the limit is accepted only to tell the client the reason, and is then closed, unless it gets a place in the reserve
//! for other nodes, or [that of another client](super::places).

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::Stream;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Sleep, sleep, sleep_until, timeout};
use tonic::transport::server::{Connected, TcpConnectInfo};

use super::places::{Place, Places};
use crate::telemetry::metrics::IntGauge;

/// A connection is closed if nothing was received for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Delay before the next attempt if the system cannot accept a connection.
const BACKOFF: Duration = Duration::from_millis(100);

/// File descriptors reserved for logs, snapshots and outgoing connections, but at most half of all.
const FILES_RESERVED: u64 = 256;

/// Maximum number of connections beyond the limit that are being rejected. Further ones wait in the queue of the
/// operating system.
const REJECTED_MAX: usize = 8;

/// Maximum duration of a rejection.
pub(super) const REJECTION_TIMEOUT: Duration = Duration::from_secs(1);

/// The reason of a rejection, for the client.
const ALL_IN_USE: &[u8] =
    b"all connections of this server are in use: close some, or raise its limit on open files";

/// Maximum number of connections that the limit on open files allows. Raises the soft limit to the hard limit first.
pub(crate) fn connection_limit() -> usize {
    let limit = getrlimit(Resource::Nofile);
    // macOS reports no hard limit, but can reject a soft limit above its `OPEN_MAX`.
    let highest = limit.maximum.unwrap_or(10_240);
    if limit.current.is_some_and(|current| current < highest) {
        // If this fails, the current limit applies.
        let _ = setrlimit(Resource::Nofile, Rlimit { current: Some(highest), ..limit });
    }
    let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    usize::try_from(files - FILES_RESERVED.min(files / 2)).unwrap_or(usize::MAX).max(16)
}

/// An endless stream of the connections to a listener that is not part of a node. The same limits apply as for nodes:
/// some file descriptors remain free, and idle connections are closed.
pub fn connections(
    listener: TcpListener,
) -> impl Stream<
    Item = io::Result<
        impl AsyncRead + AsyncWrite + Connected<ConnectInfo = TcpConnectInfo> + Send + Unpin + 'static,
    >,
> {
    Acceptor::new(listener, connection_limit(), IntGauge::default()).into_stream()
}

/// Accepts connections on one port.
pub(crate) struct Acceptor {
    listener: TcpListener,
    pub(crate) places: Places,
    rejections: Arc<Semaphore>,
    /// The further connections of other nodes.
    pub(super) reserve: Option<Arc<Semaphore>>,
    open: IntGauge,
}

impl Acceptor {
    /// Accepts at most `max` connections at a time, except for those that must be [rejected](reject). `open` counts the
    /// open connections.
    pub(crate) fn new(listener: TcpListener, max: usize, open: IntGauge) -> Self {
        let places = Places::new(max);
        Self { listener, places, rejections: Arc::new(Semaphore::new(REJECTED_MAX)), reserve: None, open }
    }

    /// Also accepts this many connections beyond the limit from nodes that forward requests.
    pub(crate) fn with_reserve(self, connections: usize) -> Self {
        Self { reserve: Some(Arc::new(Semaphore::new(connections))), ..self }
    }

    /// The next connection, which must be [rejected](reject) if it is [beyond the limit](Connection::take_rejection).
    /// Cancel-safe.
    pub(crate) async fn next(&mut self) -> (Connection, SocketAddr) {
        loop {
            // The semaphores are never closed.
            let Ok(rejection) = self.rejections.clone().acquire_owned().await else { continue };
            match self.listener.accept().await {
                Ok((stream, from)) => {
                    let place = self.places.take(from.ip());
                    let rejection = place.is_none().then_some(rejection);
                    return (Connection::new(stream, place, rejection, self.open.clone()), from);
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept connection");
                    sleep(BACKOFF).await;
                }
            }
        }
    }

    /// The next connection within the limit. Rejects the others in the background.
    async fn next_admitted(&mut self) -> (Connection, SocketAddr) {
        loop {
            let (connection, from) = self.next().await;
            if connection.place.is_some() {
                return (connection, from);
            }
            tokio::spawn(reject(connection));
        }
    }

    /// An endless stream of connections.
    fn into_stream(self) -> impl Stream<Item = io::Result<Connection>> {
        futures::stream::unfold(self, async |mut acceptor| {
            let (connection, _) = acceptor.next_admitted().await;
            Some((Ok(connection), acceptor))
        })
    }
}

/// Closes a connection from an HTTP/2 client with the reason [`ALL_IN_USE`].
pub(crate) async fn reject(mut connection: impl AsyncRead + AsyncWrite + Unpin) {
    let rejection = async {
        connection.write_all(&go_away(ALL_IN_USE)).await?;
        connection.shutdown().await?;
        // Closing with unread data would reset the connection before the client has read the reason.
        tokio::io::copy(&mut (&mut connection).take(1 << 20), &mut tokio::io::sink()).await
    };
    // The client might have closed the connection.
    let _ = timeout(REJECTION_TIMEOUT, rejection).await;
}

/// The HTTP/2 frames SETTINGS, which every server sends first, and GOAWAY with the code `ENHANCE_YOUR_CALM`.
fn go_away(reason: &[u8]) -> Vec<u8> {
    const SETTINGS: [u8; 9] = [0, 0, 0, 4, 0, 0, 0, 0, 0];
    const GO_AWAY: [u8; 6] = [7, 0, 0, 0, 0, 0];
    const LAST_STREAM_AND_CODE: [u8; 8] = [0, 0, 0, 0, 0, 0, 0, 11];
    let length = u32::try_from(LAST_STREAM_AND_CODE.len() + reason.len()).unwrap_or_default().to_be_bytes();
    [&SETTINGS, &length[1..], &GO_AWAY, &LAST_STREAM_AND_CODE, reason].concat()
}

impl axum::serve::Listener for Acceptor {
    type Io = Connection;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Connection, SocketAddr) {
        self.next_admitted().await
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

/// An incoming connection.
pub(crate) struct Connection {
    stream: TcpStream,
    last_read: Instant,
    idle: Pin<Box<Sleep>>,
    open: IntGauge,
    /// `None` beyond the limit.
    place: Option<Place>,
    rejection: Option<OwnedSemaphorePermit>,
}

impl Connection {
    fn new(
        stream: TcpStream,
        place: Option<Place>,
        rejection: Option<OwnedSemaphorePermit>,
        open: IntGauge,
    ) -> Self {
        // A failure only costs latency.
        let _ = stream.set_nodelay(true);
        open.inc();
        let now = Instant::now();
        let idle = Box::pin(sleep_until(now + IDLE_TIMEOUT));
        Self { stream, last_read: now, idle, open, place, rejection }
    }

    /// If the connection is beyond the limit: its place among those that are being rejected.
    pub(super) fn take_rejection(&mut self) -> Option<OwnedSemaphorePermit> {
        self.rejection.take()
    }

    /// Fails if nothing was received for [`IDLE_TIMEOUT`]. A caller that continues gets the same time again.
    fn poll_idle(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.idle.as_mut().poll(context).is_ready() {
            let until = self.last_read + IDLE_TIMEOUT;
            if until <= Instant::now() {
                self.last_read = Instant::now();
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
            self.idle.as_mut().reset(until);
        }
        Poll::Pending
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.open.dec();
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.place.as_mut().is_some_and(|place| place.is_lost(context)) {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        match Pin::new(&mut self.stream).poll_read(context, buffer) {
            Poll::Pending => self.poll_idle(context),
            ready => {
                self.last_read = Instant::now();
                ready
            }
        }
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

impl Connected for Connection {
    type ConnectInfo = TcpConnectInfo;

    fn connect_info(&self) -> TcpConnectInfo {
        self.stream.connect_info()
    }
}

/// How many calls of one connection can be canceled before the server has started them. More close the connection, which bounds
/// their memory. While a server pauses, all calls of a client can reach their deadlines.
pub(crate) const CANCELED_CALLS_MAX: usize = 4_096;

/// The start of every gRPC server for clients that is not a port of a node.
pub fn grpc_server() -> tonic::transport::Server {
    tonic::transport::Server::builder().http2_max_pending_accept_reset_streams(Some(CANCELED_CALLS_MAX))
}

#[cfg(test)]
mod tests {
    use tonic::transport::Endpoint;
    use tonic_health::pb::HealthCheckRequest;
    use tonic_health::pb::health_client::HealthClient;

    use super::*;

    /// Other systems have only one loopback address.
    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn bug_leaked_connections_of_one_client_do_not_lock_out_another() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = Endpoint::from_shared(format!("http://{}", listener.local_addr().unwrap())).unwrap();
        let open = IntGauge::default();
        let (_reporter, health) = tonic_health::server::health_reporter();
        let incoming = Acceptor::new(listener, 3, open.clone()).into_stream();
        tokio::spawn(grpc_server().add_service(health).serve_with_incoming(incoming));
        let check = async |host: u8| {
            let endpoint = endpoint.clone().local_address(Some([127, 0, 0, host].into()));
            let mut client = HealthClient::new(endpoint.connect_lazy());
            client.check(HealthCheckRequest::default()).await.map(|_| client).map_err(|status| status.code())
        };
        let _leaked = [check(1).await.unwrap(), check(1).await.unwrap(), check(1).await.unwrap()];
        assert_eq!(check(1).await.err(), Some(tonic::Code::ResourceExhausted));
        let _other = check(2).await.unwrap();
        assert_eq!(check(1).await.err(), Some(tonic::Code::ResourceExhausted));
        synod_harness::eventually("a leaked connection is closed", async || {
            synod_harness::check(open.get(), |it| *it == 3)
        })
        .await;
    }

    #[tokio::test]
    async fn client_beyond_the_limit_gets_the_reason_until_a_connection_is_closed() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = Endpoint::from_shared(format!("http://{}", listener.local_addr().unwrap())).unwrap();
        let acceptor = Acceptor::new(listener, 2, IntGauge::default());
        let (_reporter, health) = tonic_health::server::health_reporter();
        let server = tonic::transport::Server::builder().add_service(health);
        tokio::spawn(server.serve_with_incoming(acceptor.into_stream()));
        let check = async || {
            let mut client = HealthClient::new(endpoint.connect_lazy());
            let response = client.check(HealthCheckRequest::default()).await;
            response.map(|_| client)
        };
        let (first, _second) = (check().await.unwrap(), check().await.unwrap());
        for _ in 0..2 * REJECTED_MAX {
            let status = check().await.unwrap_err();
            assert_eq!(status.code(), tonic::Code::ResourceExhausted, "{status:?}");
            let error = synod_proto::types::v1::Error::from_status(&status);
            assert!(error.message.contains("all connections of this server are in use"), "{error:?}");
        }
        drop(first);
        let deadline = Instant::now() + Duration::from_secs(30);
        while check().await.is_err() {
            assert!(Instant::now() < deadline, "the closed connection still counts");
        }
    }
}
