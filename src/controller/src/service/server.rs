//! The gRPC server of all controllers. Their connections are boxed, so that any stream of bytes can be one.

use std::io;

use futures::future::BoxFuture;
use futures::{FutureExt as _, Stream, StreamExt as _, TryStreamExt as _};
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::transport::Error;
use tonic::transport::server::{Connected, Router};

trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

impl Connected for Box<dyn Io + '_> {
    type ConnectInfo = ();

    fn connect_info(&self) {}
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
