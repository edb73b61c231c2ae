//! Messages on a socket. Each one follows its length: 4 bytes, big-endian.

use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::{RPC_VALUE_BYTES_MAX, Security};
use crate::lock;
use crate::message::decode;

/// The largest value, after a batch of smaller ones.
const MESSAGE_BYTES_MAX: usize = RPC_VALUE_BYTES_MAX + (2 << 20);

/// Maximum time to connect to one IP address.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) trait Stream: Read + Write + Send {}

impl<S: Read + Write + Send> Stream for S {}

/// A socket whose reads and writes share a deadline, so that a slow sender cannot extend it.
pub(super) struct Socket {
    tcp: TcpStream,
    deadline: Arc<Mutex<Instant>>,
}

fn time_left(deadline: Instant) -> io::Result<Duration> {
    let left = deadline.saturating_duration_since(Instant::now());
    if left.is_zero() { Err(io::ErrorKind::TimedOut.into()) } else { Ok(left) }
}

/// A socket reports its timeout as `WouldBlock`, which TLS takes for a request to try again.
fn timed_out(error: io::Error) -> io::Error {
    if error.kind() == io::ErrorKind::WouldBlock { io::ErrorKind::TimedOut.into() } else { error }
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.tcp.set_read_timeout(Some(time_left(*lock(&self.deadline))?))?;
        self.tcp.read(buffer).map_err(timed_out)
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.tcp.set_write_timeout(Some(time_left(*lock(&self.deadline))?))?;
        self.tcp.write(bytes).map_err(timed_out)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A connection. It cannot be used after an error.
pub(crate) struct Connection {
    stream: Box<dyn Stream>,
    deadline: Arc<Mutex<Instant>>,
}

impl Connection {
    /// Connects to `HOST:PORT`.
    pub(super) fn open(address: &str, security: &Security, deadline: Instant) -> io::Result<Self> {
        let mut failure = io::Error::new(io::ErrorKind::NotFound, "the host has no IP address");
        for found in address.to_socket_addrs()? {
            match TcpStream::connect_timeout(&found, time_left(deadline)?.min(CONNECT_TIMEOUT)) {
                Ok(tcp) => return Self::new(tcp, security, Some(address)),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    /// A connection to the server with this address, or from a client. The first message starts the TLS handshake.
    pub(super) fn new(tcp: TcpStream, security: &Security, server: Option<&str>) -> io::Result<Self> {
        tcp.set_nonblocking(false)?;
        tcp.set_nodelay(true)?;
        let deadline = Arc::new(Mutex::new(Instant::now()));
        let stream = security.wrap(Socket { tcp, deadline: deadline.clone() }, server)?;
        Ok(Self { stream, deadline })
    }

    pub(crate) fn send(&mut self, message: &impl prost::Message, deadline: Instant) -> io::Result<()> {
        *lock(&self.deadline) = deadline;
        let length = u32::try_from(message.encoded_len()).map_err(io::Error::other)?;
        let mut frame = length.to_be_bytes().to_vec();
        message.encode(&mut frame).map_err(io::Error::other)?;
        self.stream.write_all(&frame)?;
        self.stream.flush()
    }

    pub(super) fn receive<M: prost::Message + Default>(&mut self, deadline: Instant) -> io::Result<M> {
        *lock(&self.deadline) = deadline;
        let mut length = [0; 4];
        self.stream.read_exact(&mut length)?;
        let length = u32::from_be_bytes(length) as usize;
        if length > MESSAGE_BYTES_MAX {
            let message =
                "invalid message length: check the address, and use TLS on both sides or on neither";
            return Err(io::Error::new(io::ErrorKind::InvalidData, message));
        }
        // Grows with the bytes that arrive.
        let mut message = Vec::new();
        if (&mut self.stream).take(length as u64).read_to_end(&mut message)? < length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        decode(&message)
    }
}
