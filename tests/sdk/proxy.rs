//! A TCP proxy in front of the client port of a node.

use std::net::SocketAddr;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// What the proxies do with the data of their connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Pass,
    /// Requests arrive. At the next response, the connection breaks.
    LoseReplies,
    /// Nothing moves, and the connections stay open.
    Stall,
}

pub(crate) async fn serve(listener: TcpListener, node: SocketAddr, mode: watch::Receiver<Mode>) {
    loop {
        let (client, _) = listener.accept().await.unwrap();
        tokio::spawn(relay(client, node, mode.clone()));
    }
}

async fn relay(client: TcpStream, node: SocketAddr, mode: watch::Receiver<Mode>) -> std::io::Result<()> {
    let node = TcpStream::connect(node).await?;
    client.set_nodelay(true)?;
    node.set_nodelay(true)?;
    let ((from_client, to_client), (from_node, to_node)) = (client.into_split(), node.into_split());
    let copy = async |mut from: tokio::net::tcp::OwnedReadHalf,
                      mut to: tokio::net::tcp::OwnedWriteHalf,
                      is_reply| {
        let (mut buffer, mut mode) = (vec![0; 16 << 10], mode.clone());
        loop {
            let bytes = from.read(&mut buffer).await?;
            let Ok(mode) = mode.wait_for(|mode| *mode != Mode::Stall).await.map(|mode| *mode) else {
                return Ok(());
            };
            if bytes == 0 || (is_reply && mode == Mode::LoseReplies) {
                return Ok(());
            }
            to.write_all(&buffer[..bytes]).await?;
        }
    };
    tokio::select! {
        ended = copy(from_client, to_node, false) => ended,
        ended = copy(from_node, to_client, true) => ended,
    }
}
