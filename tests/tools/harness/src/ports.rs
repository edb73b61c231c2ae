//! Ports and addresses that a group keeps while it is stopped.

use std::hash::{BuildHasher as _, RandomState};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU16, Ordering};

use tokio::net::TcpSocket;

/// The blocks of ports that `synod dev --ports auto` reserves. With `--port-base`, one is enough for 10 nodes.
const FIRST: u16 = 10_000;
const BLOCK: u16 = 100;
const BLOCKS: u16 = 220;

/// Reserves a block of free ports for a data directory until its test deletes it, and returns the first port.
///
/// `synod dev` reserves the blocks that it chooses in the same way, but only until it ends.
pub fn reserve_for(dir: &Path) -> u16 {
    static RESERVED: Mutex<Vec<(PathBuf, UdpSocket)>> = Mutex::new(Vec::new());
    // In turn, because the clients of a finished test can still connect to its ports.
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let reserve = |_| {
        let first = FIRST + NEXT.fetch_add(1, Ordering::Relaxed) % BLOCKS * BLOCK;
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, first)).ok()?;
        let is_free = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
        (first..first + BLOCK).all(is_free).then_some((first, socket))
    };
    let mut reserved = RESERVED.lock().unwrap();
    reserved.retain(|(owner, _)| owner.exists());
    let (first, socket) = (0..BLOCKS).find_map(reserve).expect("no block of ports is free");
    reserved.push((dir.ancestors().find(|owner| owner.exists()).unwrap().to_owned(), socket));
    first
}

/// Chooses a port, which the system gives to no other socket while the result exists.
///
/// On Linux, a server that names the port can still bind it, because this socket does not listen.
pub fn hold(address: IpAddr) -> TcpSocket {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }.unwrap();
    socket.set_reuseaddr(true).and_then(|()| socket.bind(SocketAddr::new(address, 0))).unwrap();
    socket
}

/// A loopback address for one group: a random one of 8 million, because other test processes also choose one.
///
/// Only Linux has more than 127.0.0.1.
pub fn unique_address() -> IpAddr {
    let [a, b, c, ..] = RandomState::new().hash_one(0).to_le_bytes();
    IpAddr::from(if cfg!(target_os = "linux") { [127, a | 128, b, c.clamp(1, 254)] } else { [127, 0, 0, 1] })
}
