//! The gRPC server of all controllers. Their connections are boxed, so that any stream of bytes can be one.

use std::io;

use futures::future::BoxFuture;
use futures::{FutureExt as _, Stream, StreamExt as _, TryStreamExt as _};
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::transport::server::{Connected, Router};
use tonic::transport::{Error, Server};

/// How many calls of one connection can be canceled before the server has started them. More close the connection, which bounds
/// their memory.
const CANCELED_CALLS_MAX: usize = 1_024;

trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

impl Connected for Box<dyn Io + '_> {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

/// A server without services, for [`serve`].
pub fn grpc_server() -> Server {
    Server::builder().http2_max_pending_accept_reset_streams(Some(CANCELED_CALLS_MAX))
}

/// Serves connections until there are no more, or the server fails.
pub fn serve<C: AsyncRead + AsyncWrite + Send + Unpin + 'static>(
    router: Router,
    connections: impl Stream<Item = io::Result<C>> + Send + 'static,
) -> BoxFuture<'static, Result<(), Error>> {
    router
        .serve_with_incoming(connections.map_ok(|connection| Box::new(connection) as Box<dyn Io>).boxed())
        .boxed()
}
