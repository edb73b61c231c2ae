//! Serves the HTTP/2 connections of a port.
//!
//! The server of the gRPC library would clone and box several layers for each call.

use std::convert::Infallible;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use futures::StreamExt as _;
use futures::future::{BoxFuture, Either};
use futures::stream::BoxStream;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http2::Builder;
use hyper::service::Service;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::Status;
use tonic::transport::server::Connected as _;

use super::dispatch::Dispatch;
use crate::net::accept::CANCELED_CALLS_MAX;
use crate::net::tls::{Peer, ServerConnection};
use crate::service::group_client::timeout_in;
use crate::service::waiting_calls::STREAMS_MAX;

/// The default settings of a port.
pub(super) fn server() -> Builder<TokioExecutor> {
    let mut server = Builder::new(TokioExecutor::new());
    server
        .timer(TokioTimer::new())
        .initial_stream_window_size(1_u32 << 20)
        .initial_connection_window_size(16_u32 << 20)
        .max_concurrent_streams(STREAMS_MAX)
        .max_pending_accept_reset_streams(CANCELED_CALLS_MAX)
        .max_local_error_reset_streams(None::<usize>)
        .keep_alive_interval(Duration::from_secs(10))
        .keep_alive_timeout(Duration::from_secs(5));
    server
}

/// Serves a port until the node stops. The task ends when the last call has ended.
pub(super) fn serve(
    servers: &mut JoinSet<()>,
    server: Builder<TokioExecutor>,
    dispatch: Dispatch,
    mut incoming: BoxStream<'static, io::Result<ServerConnection>>,
    mut stopping: watch::Receiver<bool>,
) {
    servers.spawn(async move {
        let (dispatch, closing) = (Arc::new(dispatch), watch::Sender::new(()));
        let mut stopped = pin!(async move { drop(stopping.wait_for(|stopping| *stopping).await) });
        loop {
            tokio::select! {
                () = &mut stopped => break,
                accepted = incoming.next() => match accepted {
                    Some(Ok(connection)) => start(&server, dispatch.clone(), connection, closing.subscribe()),
                    Some(Err(error)) => tracing::debug!(%error, "cannot accept connection"),
                    None => break,
                },
            }
        }
        drop(incoming);
        closing.send_replace(());
        closing.closed().await;
    });
}

/// Starts the task of a connection, which holds `closing` until it ends.
fn start(
    server: &Builder<TokioExecutor>,
    dispatch: Arc<Dispatch>,
    connection: ServerConnection,
    mut closing: watch::Receiver<()>,
) {
    let calls = Calls { dispatch, peer: connection.connect_info() };
    let mut served = Box::pin(server.serve_connection(TokioIo::new(connection.corked()), calls));
    tokio::spawn(async move {
        let result = tokio::select! {
            result = &mut served => result,
            _ = closing.changed() => {
                served.as_mut().graceful_shutdown();
                (&mut served).await
            }
        };
        // The connection must be closed before the task of the port ends.
        drop(served);
        if let Err(error) = result {
            tracing::debug!(%error, "HTTP/2 connection failed");
        }
    });
}

/// The calls of one connection.
struct Calls {
    dispatch: Arc<Dispatch>,
    peer: Peer,
}

impl Service<Request<Incoming>> for Calls {
    type Response = Response;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response, Infallible>>;

    fn call(&self, request: Request<Incoming>) -> Self::Future {
        let mut request =
            request.map(|body| Body::new(body.map_err(|error| Status::from_error(Box::new(error)))));
        request.extensions_mut().insert(self.peer.clone());
        let (dispatch, limit) = (self.dispatch.clone(), timeout_in(request.headers()));
        // The call starts in its own task, so that it does not delay the connection.
        Box::pin(async move {
            let response = pin!(match dispatch.audit {
                None => Either::Left(dispatch.serve(request)),
                Some(audit) => Either::Right(Box::pin(audit.serve(request, |it| dispatch.serve(it)))),
            });
            let Some(limit) = limit else { return response.await };
            timeout(limit, response)
                .await
                .unwrap_or_else(|_| Ok(Status::cancelled("Timeout expired").into_http()))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use axum::Router;
    use axum::http::HeaderMap;
    use axum::http::header::DATE;
    use futures::stream;
    use hyper::client::conn::http2::handshake;
    use synod_harness::soon;
    use tokio::io::{DuplexStream, duplex};

    use super::*;
    use crate::net::tls::PeerIdentity;

    fn connection() -> (DuplexStream, BoxStream<'static, io::Result<ServerConnection>>) {
        let (client, accepted) = duplex(1 << 16);
        let peer = Peer {
            identity: PeerIdentity::Unchecked,
            address: ([127, 0, 0, 1], 1).into(),
            certificate: None,
        };
        (client, stream::iter([Ok(ServerConnection::new(accepted, peer))]).chain(stream::pending()).boxed())
    }

    /// A client of gRPC would apply the timeout itself.
    async fn call_with_timeout(client: DuplexStream) -> HeaderMap {
        let (mut sender, connection) =
            handshake::<_, _, Body>(TokioExecutor::new(), TokioIo::new(client)).await.unwrap();
        tokio::spawn(connection);
        let request = Request::post("http://node/").header("grpc-timeout", "5m").body(Body::empty()).unwrap();
        let mut headers = soon("response", sender.send_request(request)).await.unwrap().headers().clone();
        assert!(headers.remove(DATE).is_some());
        headers
    }

    #[tokio::test]
    async fn call_times_out_as_in_the_grpc_library() {
        let router: Router = Router::new().fallback(pending::<()>);
        let (client, incoming) = connection();
        let expected = tokio::select! {
            headers = call_with_timeout(client) => headers,
            ended = crate::grpc_server().serve_with_incoming(router.clone(), incoming) => panic!("{ended:?}"),
        };
        let ((client, incoming), (stop, stopping)) = (connection(), watch::channel(false));
        let mut servers = JoinSet::new();
        serve(&mut servers, server(), Dispatch::new(router, None), incoming, stopping);
        assert_eq!(call_with_timeout(client).await, expected);
        stop.send_replace(true);
        soon("shutdown", servers.join_all()).await;
    }
}
