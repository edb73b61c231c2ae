//! Connections through a tunnel, for programs that cannot reach the addresses of the controller and the replicas.
//!
//! A tunnel changes only where TCP connections go. TLS still verifies the name of the original address.

use std::io;
use std::net::SocketAddr;
use std::sync::OnceLock;

use futures::future::BoxFuture;
use synod_types::ErrorCode;
use tokio::net::TcpStream;

use crate::error::{Error, Result};

static INSTALLED: OnceLock<Box<dyn Tunnel>> = OnceLock::new();

/// Makes servers reachable at other addresses, for example by port forwarding.
pub trait Tunnel: Send + Sync + 'static {
    /// The address that leads to a server, or `None` to connect directly. Called for each new connection.
    fn entrance(&self, host: &str, port: u16) -> BoxFuture<'static, io::Result<Option<SocketAddr>>>;
}

/// Sends the connections of all clients that this process creates later through a tunnel.
///
/// # Errors
/// [`ErrorCode::AlreadyExists`] if the process already has a tunnel.
pub fn install(tunnel: impl Tunnel) -> Result<()> {
    let installed = INSTALLED.set(Box::new(tunnel));
    installed.map_err(|_| Error::new(ErrorCode::AlreadyExists, "this process already has a tunnel"))
}

pub(crate) fn is_installed() -> bool {
    INSTALLED.get().is_some()
}

/// Connects to a server, through the tunnel if there is one.
pub(crate) async fn connect(host: &str, port: u16) -> io::Result<TcpStream> {
    let entrance = match INSTALLED.get() {
        Some(tunnel) => tunnel.entrance(host, port).await?,
        None => None,
    };
    let stream = match entrance {
        Some(address) => TcpStream::connect(address).await?,
        None => TcpStream::connect((host, port)).await?,
    };
    stream.set_nodelay(true)?;
    Ok(stream)
}
