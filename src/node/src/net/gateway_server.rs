//! Serves HTTP/1 on the port of a gateway, and passes the connections of HTTP/2 on to the gRPC server.
//!
//! The gRPC server cannot upgrade a connection to another protocol, such as WebSocket. And HTTP/1 has no pings: a client that waits
//! for a response is silent, so its connection must not count as idle.

use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

use axum::Router;
use axum::body::Body;
use axum::http::header::{CONTENT_LENGTH, ORIGIN};
use axum::http::{Request, StatusCode, Version};
use axum::middleware::map_request;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryFutureExt as _};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::server::Connected as _;
use tower::ServiceExt as _;

use super::gateway_stream::GatewayStream;
use super::tls::ServerConnection;
use crate::memory::responses::Responses;

type Connections = BoxStream<'static, io::Result<ServerConnection>>;

/// The first bytes of a client of HTTP/2.
const HTTP_2: [u8; 3] = *b"PRI";

/// A client that is silent after this many bytes might have stopped in the middle of a response.
const STALLED_BYTES: usize = 4 << 10;

/// In the extensions of a response of unknown length: it is not a stream, so its client must keep reading.
#[derive(Clone, Copy, Debug)]
pub struct Finite;

/// Returns the connections of HTTP/2, and the task that serves the others until the node stops.
///
/// With `keeps_idle`, a silent connection is closed only if that memory is full, and the connection might hold a part of it.
pub(crate) fn split(
    mut incoming: Connections,
    router: Router,
    keeps_idle: Option<Responses>,
    stopping: watch::Receiver<bool>,
) -> (Connections, impl Future<Output = ()>) {
    // The port limits the number of connections.
    let (http2, for_grpc) = mpsc::unbounded_channel();
    let server = Server { router: router.with_state(()), http2, keeps_idle, stopping };
    let task = async move {
        let (mut tasks, mut stopped) = (JoinSet::new(), pin!(server.stopped()));
        loop {
            tokio::select! {
                Some(Ok(connection)) = incoming.next() => drop(tasks.spawn(server.clone().serve(connection))),
                Some(_) = tasks.join_next() => {}
                () = &mut stopped => break,
            }
        }
        drop(incoming);
        while tasks.join_next().await.is_some() {}
    };
    (UnboundedReceiverStream::new(for_grpc).map(Ok).boxed(), task)
}

/// Rejects the requests of web pages on a port without TLS. A page can post a gRPC message over HTTP/1 without asking first.
pub(crate) fn without_web_pages(routes: Router) -> Router {
    routes.layer(map_request(|request: Request<Body>| async {
        if request.version() < Version::HTTP_2 && request.headers().contains_key(ORIGIN) {
            return Err((StatusCode::FORBIDDEN, "web pages cannot use this port\n"));
        }
        Ok(request)
    }))
}

#[derive(Clone)]
struct Server {
    router: Router,
    http2: mpsc::UnboundedSender<ServerConnection>,
    keeps_idle: Option<Responses>,
    stopping: watch::Receiver<bool>,
}

impl Server {
    fn stopped(&self) -> impl Future<Output = ()> + use<> {
        let mut stopping = self.stopping.clone();
        async move { drop(stopping.wait_for(|stopping| *stopping).await) }
    }

    async fn serve(self, mut connection: ServerConnection) {
        let (mut start, mut stopped) = ([0; HTTP_2.len()], pin!(self.stopped()));
        tokio::select! {
            read = connection.read_exact(&mut start) => if read.is_err() { return },
            () = &mut stopped => return,
        }
        let (peer, calls) = (connection.connect_info(), Arc::<Calls>::default());
        let stream = Started {
            start: Bytes::copy_from_slice(&start),
            stream: connection,
            calls: calls.clone(),
            keeps_idle: self.keeps_idle,
            sent_bytes: 0,
        };
        if start == HTTP_2 {
            // The gRPC server might have stopped.
            let _ = self.http2.send(ServerConnection::new(GatewayStream::new(stream), peer));
            return;
        }
        let router = self.router;
        let service = hyper::service::service_fn(move |mut request: Request<Incoming>| {
            request.extensions_mut().insert(peer.clone());
            let call = Call::start(&calls);
            router.clone().oneshot(request.map(Body::new)).map_ok(|response| {
                // Only a stream keeps the connection of a client that does not read.
                let is_finite = response.headers().contains_key(CONTENT_LENGTH)
                    || response.extensions().get::<Finite>().is_some();
                let call = (!is_finite).then_some(call);
                response.map(|body| {
                    body.map_frame(move |frame| {
                        let _in_progress = &call;
                        frame
                    })
                })
            })
        });
        let mut served =
            pin!(http1::Builder::new().serve_connection(TokioIo::new(stream), service).with_upgrades());
        let result = tokio::select! {
            result = &mut served => result,
            () = stopped => {
                served.as_mut().graceful_shutdown();
                served.await
            }
        };
        if let Err(error) = result {
            tracing::debug!(%error, "HTTP/1 connection failed");
        }
    }
}

/// The HTTP/1 calls of a connection.
#[derive(Default)]
struct Calls {
    in_progress: AtomicUsize,
    /// Whether one has ended since the last idle timeout. Its response might not be sent yet.
    has_ended: AtomicBool,
}

/// A call, until it is dropped.
struct Call(Arc<Calls>);

impl Call {
    fn start(calls: &Arc<Calls>) -> Self {
        calls.in_progress.fetch_add(1, Ordering::Relaxed);
        Self(calls.clone())
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.0.has_ended.store(true, Ordering::Relaxed);
        self.0.in_progress.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A connection whose first bytes were read. It returns them again, and has no idle timeout during a call.
struct Started<S> {
    start: Bytes,
    stream: S,
    calls: Arc<Calls>,
    keeps_idle: Option<Responses>,
    /// What was sent since the client has last sent something.
    sent_bytes: usize,
}

impl<S> Started<S> {
    /// Whether the connection stays open after an idle timeout.
    fn is_kept(&self) -> bool {
        let Calls { in_progress, has_ended } = &*self.calls;
        in_progress.load(Ordering::Relaxed) > 0
            || has_ended.swap(false, Ordering::Relaxed)
            || self
                .keeps_idle
                .as_ref()
                .is_some_and(|memory| self.sent_bytes < STALLED_BYTES || !memory.is_full())
    }

    fn sent(&mut self, bytes: usize) -> usize {
        self.sent_bytes = self.sent_bytes.saturating_add(bytes);
        bytes
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Started<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.start.is_empty() {
            let bytes = self.start.len().min(buffer.remaining());
            buffer.put_slice(&self.start.split_to(bytes));
            return Poll::Ready(Ok(()));
        }
        let mut read = ready!(Pin::new(&mut self.stream).poll_read(context, buffer));
        if read.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::TimedOut) && self.is_kept() {
            read = ready!(Pin::new(&mut self.stream).poll_read(context, buffer));
        }
        self.sent_bytes = 0;
        Poll::Ready(read)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Started<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes).map_ok(|bytes| self.sent(bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, parts).map_ok(|bytes| self.sent(bytes))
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::AsyncWriteExt as _;
    use tokio::net::{TcpListener, TcpStream};
    use tokio::time::timeout;

    use super::*;
    use crate::net::accept::Acceptor;

    #[tokio::test(start_paused = true)]
    async fn silent_connection_is_closed_only_after_its_call() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let _client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (stream, _) = Acceptor::new(listener, 1, Default::default()).next().await;
        let calls = Arc::default();
        let call = Call::start(&calls);
        let mut stream = Started { start: Bytes::new(), stream, calls, keeps_idle: None, sent_bytes: 0 };
        assert!(timeout(Duration::from_secs(3_625), stream.read_u8()).await.is_err());
        drop(call);
        assert!(timeout(Duration::from_secs(29), stream.read_u8()).await.is_err(), "the response has time");
        let closed = timeout(Duration::from_secs(32), stream.read_u8()).await.unwrap();
        assert_eq!(closed.unwrap_err().kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test(start_paused = true)]
    async fn kept_connection_is_closed_only_if_its_response_might_block_others() {
        for (sent, is_full, is_closed) in
            [(100, true, false), (STALLED_BYTES, false, false), (STALLED_BYTES, true, true)]
        {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let _client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            let (stream, _) = Acceptor::new(listener, 1, Default::default()).next().await;
            let memory = Responses::default();
            let _unread = is_full.then(|| memory.reserve(1 << 30).unwrap());
            let (calls, keeps_idle) = (Arc::default(), Some(memory));
            let mut stream = Started { start: Bytes::new(), stream, calls, keeps_idle, sent_bytes: 0 };
            stream.write_all(&vec![0; sent]).await.unwrap();
            let ended = timeout(Duration::from_secs(3_625), stream.read_u8()).await;
            assert_eq!(ended.is_ok(), is_closed, "{sent} {is_full}");
        }
    }
}
