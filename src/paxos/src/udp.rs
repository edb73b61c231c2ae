//! A transport between processes.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use crate::{Acceptor, Transport};

const DATAGRAM_BYTES_MAX: usize = 1 << 16;

/// Sends each message as one datagram, without authentication or encryption. Use it only in a trusted network.
pub struct Udp {
    socket: UdpSocket,
    acceptors: Vec<SocketAddr>,
}

impl Udp {
    /// A transport from this socket to the acceptors with these addresses.
    pub const fn new(socket: UdpSocket, acceptors: Vec<SocketAddr>) -> Self {
        Self { socket, acceptors }
    }

    /// Waits for one request on the socket of an acceptor, and answers it. Call this in a loop.
    ///
    /// # Errors
    /// If the socket or the log of the acceptor fails.
    pub fn serve_one(socket: &UdpSocket, acceptor: &mut Acceptor) -> io::Result<()> {
        let (sender, request) = receive(socket)?;
        if let Some(response) = acceptor.handle(&request)? {
            // The sender repeats its request.
            let _ = socket.send_to(&response, sender);
        }
        Ok(())
    }
}

fn receive(socket: &UdpSocket) -> io::Result<(SocketAddr, Vec<u8>)> {
    let mut datagram = vec![0; DATAGRAM_BYTES_MAX];
    let (length, sender) = socket.recv_from(&mut datagram)?;
    datagram.truncate(length);
    Ok((sender, datagram))
}

impl Transport for Udp {
    fn acceptors(&self) -> usize {
        self.acceptors.len()
    }

    fn send(&mut self, acceptor: usize, request: &[u8]) {
        if let Some(address) = self.acceptors.get(acceptor) {
            // A failure counts as a lost message.
            let _ = self.socket.send_to(request, address);
        }
    }

    fn receive(&mut self, timeout: Duration) -> Option<(usize, Vec<u8>)> {
        self.socket.set_read_timeout(Some(timeout.max(Duration::from_micros(1)))).ok()?;
        let (sender, response) = receive(&self.socket).ok()?;
        Some((self.acceptors.iter().position(|address| *address == sender)?, response))
    }
}
