//! A TCP proxy in front of a port of a node.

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
    /// As `LoseReplies`, after this many lost responses. The proxies set it.
    LostReplies(usize),
    /// Nothing moves, and the connections stay open.
    Stall,
    /// This many reads pass, over all connections and in both directions. Then nothing moves.
    Steps(u32),
}

impl Mode {
    /// Takes a step. Returns whether data can pass.
    fn step(&mut self) -> bool {
        match self {
            Self::Stall | Self::Steps(0) => return false,
            Self::Steps(left) => *left -= 1,
            Self::Pass | Self::LoseReplies | Self::LostReplies(_) => {}
        }
        true
    }

    /// Returns whether a response is lost, and counts it.
    fn lose_reply(&mut self) -> bool {
        match self {
            Self::LoseReplies => *self = Self::LostReplies(1),
            Self::LostReplies(lost) => *lost += 1,
            Self::Pass | Self::Stall | Self::Steps(_) => return false,
        }
        true
    }
}

pub(crate) async fn serve(listener: TcpListener, node: SocketAddr, mode: watch::Sender<Mode>) {
    loop {
        let (client, _) = listener.accept().await.unwrap();
        tokio::spawn(relay(client, node, mode.clone()));
    }
}

/// Gives each connection to the next of the nodes, as a Service does.
pub(crate) async fn balance(
    listener: TcpListener,
    nodes: impl Fn() -> Vec<SocketAddr>,
    mode: watch::Sender<Mode>,
) {
    for turn in 0..=usize::MAX {
        let (client, _) = listener.accept().await.unwrap();
        let nodes = nodes();
        tokio::spawn(relay(client, nodes[turn % nodes.len()], mode.clone()));
    }
}

async fn relay(client: TcpStream, node: SocketAddr, mode: watch::Sender<Mode>) -> std::io::Result<()> {
    let node = TcpStream::connect(node).await?;
    client.set_nodelay(true)?;
    node.set_nodelay(true)?;
    let ((from_client, to_client), (from_node, to_node)) = (client.into_split(), node.into_split());
    let copy = async |mut from: tokio::net::tcp::OwnedReadHalf,
                      mut to: tokio::net::tcp::OwnedWriteHalf,
                      is_reply| {
        let (mut buffer, mut changes) = (vec![0; 16 << 10], mode.subscribe());
        loop {
            let bytes = from.read(&mut buffer).await?;
            let mut passes = false;
            while !passes {
                changes.wait_for(|mode| !matches!(mode, Mode::Stall | Mode::Steps(0))).await.unwrap();
                mode.send_if_modified(|mode| {
                    passes = mode.step();
                    *mode == Mode::Steps(0) && passes
                });
            }
            if bytes == 0 || (is_reply && mode.send_if_modified(Mode::lose_reply)) {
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
