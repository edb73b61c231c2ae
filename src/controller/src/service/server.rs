//! The gRPC server of all controllers. Their connections are boxed, so the binary contains one copy of the HTTP/2 server.

use std::io;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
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
    serve_boxed(router, connections.map_ok(|connection| Box::new(connection) as Box<dyn Io>).boxed())
}

#[inline(never)]
fn serve_boxed(
    router: Router,
    connections: BoxStream<'static, io::Result<Box<dyn Io>>>,
) -> BoxFuture<'static, Result<(), Error>> {
    router.serve_with_incoming(connections).boxed()
}
