//! The server side of connections.

use std::collections::BTreeMap;
use std::io;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Mutex;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use super::wire::{Call, Method, Reply};
use super::{Connection, MESSAGE_TIMEOUT, RPC_VALUE_BYTES_MAX, Security};
use crate::{Acceptor, lock};

/// Further connections are closed at once.
const CONNECTIONS_MAX: usize = 256;

/// A connection without calls is closed after this time. The first call has [`MESSAGE_TIMEOUT`].
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// How often the server looks for new connections. A blocking `accept` could not be interrupted.
const ACCEPT_INTERVAL: Duration = Duration::from_millis(10);

/// Answers a call. A stream sends its earlier replies on the connection.
pub(crate) trait Handler:
    Fn(Call, &mut Connection) -> io::Result<Reply> + Send + Sync + 'static
{
}

impl<H: Fn(Call, &mut Connection) -> io::Result<Reply> + Send + Sync + 'static> Handler for H {}

/// Serves an acceptor for [`Rpc`](crate::Rpc) on up to 256 connections, until it is dropped.
#[non_exhaustive]
pub struct RpcServer {
    /// Closing the channel stops the thread.
    running: Option<(mpsc::Sender<()>, JoinHandle<()>)>,
}

impl RpcServer {
    /// Starts the server.
    ///
    /// # Errors
    /// If the listener fails, or no thread can be started.
    pub fn start(listener: TcpListener, acceptor: Acceptor, security: Security) -> io::Result<Self> {
        let acceptor = Mutex::new(acceptor);
        Self::with_handler(listener, security, move |call: Call, _: &mut Connection| {
            if call.method() != Method::Acceptor || call.to.is_some() {
                return Err(io::Error::other("this is only an acceptor: use the address of a participant"));
            }
            Reply::of_acceptor(&mut lock(&acceptor), &call.data, RPC_VALUE_BYTES_MAX)
        })
    }

    pub(crate) fn with_handler(
        listener: TcpListener,
        security: Security,
        handler: impl Handler,
    ) -> io::Result<Self> {
        listener.set_nonblocking(true)?;
        let (stop, stopped) = mpsc::channel();
        let accept = move || accept(&listener, &security, &handler, &stopped);
        Ok(Self { running: Some((stop, thread::Builder::new().spawn(accept)?)) })
    }
}

impl Drop for RpcServer {
    /// Waits for the calls in progress, so that the log can be opened again.
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}

impl Reply {
    pub(crate) fn of_acceptor(acceptor: &mut Acceptor, request: &[u8], bytes_max: usize) -> io::Result<Self> {
        let data = acceptor.handle_up_to(request, bytes_max)?;
        Ok(Self { data: data.ok_or_else(|| io::Error::other("invalid request"))?, ..Self::default() })
    }
}

fn accept(listener: &TcpListener, security: &Security, handler: &impl Handler, stop: &mpsc::Receiver<()>) {
    let open = &Mutex::new(BTreeMap::new());
    thread::scope(|scope| {
        let (mut number, mut pause) = (0_u64, Duration::ZERO);
        while stop.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
            let accepted = listener.accept().and_then(|(tcp, _)| Ok((tcp.try_clone()?, tcp)));
            pause = if accepted.is_ok() { Duration::ZERO } else { ACCEPT_INTERVAL };
            let Some((copy, tcp)) = accepted.ok().filter(|_| lock(open).len() < CONNECTIONS_MAX) else {
                continue;
            };
            number += 1;
            lock(open).insert(number, copy);
            let serve = move || {
                // The client notices the end of its connection, and connects again.
                let _ = serve(tcp, security, handler);
                lock(open).remove(&number);
            };
            if thread::Builder::new().spawn_scoped(scope, serve).is_err() {
                lock(open).remove(&number);
            }
        }
        for tcp in lock(open).values() {
            let _ = tcp.shutdown(Shutdown::Both);
        }
    });
}

fn serve(tcp: TcpStream, security: &Security, handler: &impl Handler) -> io::Result<()> {
    let mut connection = Connection::new(tcp, security, None)?;
    let mut patience = MESSAGE_TIMEOUT;
    loop {
        let call = connection.receive(Instant::now() + patience)?;
        let reply = handler(call, &mut connection)
            .unwrap_or_else(|error| Reply { rejection: Some(error.to_string()), ..Reply::default() });
        connection.send(&reply, Instant::now() + MESSAGE_TIMEOUT)?;
        patience = IDLE_TIMEOUT;
    }
}
