//! The transport to acceptors in other processes.

use std::sync::mpsc::{self, Receiver, SyncSender};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};
use std::{io, thread};

use super::wire::{Call, Method};
use super::{MESSAGE_TIMEOUT, Peer, Problems, RETRY_DELAY, RPC_VALUE_BYTES_MAX, Security};
use crate::participant::check_addresses;
use crate::{Transport, lock};

/// Reaches each acceptor through its [`RpcServer`](crate::RpcServer). Values have up to [`RPC_VALUE_BYTES_MAX`].
///
/// ```
/// use std::net::TcpListener;
/// use std::time::Duration;
/// use synod_paxos::{Acceptor, Cluster, IdGenerator, MemoryLog, Proposer, Rpc, RpcServer, Security};
///
/// let listener = TcpListener::bind("127.0.0.1:0")?;
/// let transport = Rpc::new(&[listener.local_addr()?.to_string()], &Security::plain_text())?;
/// let _server = RpcServer::start(listener, Acceptor::open(MemoryLog::default())?, Security::plain_text())?;
///
/// let mut proposer = Proposer::new(Cluster::new(transport), IdGenerator::open(1, MemoryLog::default())?);
/// let mut proposal = proposer.proposal(vec![7; 100_000])?;
/// assert_eq!(proposer.append(&mut proposal, Duration::from_secs(60))?, 0);
/// # Ok::<(), synod_paxos::Error>(())
/// ```
#[non_exhaustive]
pub struct Rpc {
    mailboxes: Vec<Arc<Mailbox>>,
    responses: Receiver<(usize, Vec<u8>)>,
    problems: Problems,
    value_bytes_max: usize,
}

/// The requests for one acceptor. Only the latest one waits, so a slow acceptor needs no queue.
#[derive(Default)]
struct Mailbox {
    requests: Mutex<Requests>,
    changed: Condvar,
}

#[derive(Default)]
struct Requests {
    in_flight: Option<Vec<u8>>,
    waiting: Option<Vec<u8>>,
    is_closed: bool,
}

impl Mailbox {
    /// Waits for a request. `None` if the transport was dropped.
    fn take(&self) -> Option<Vec<u8>> {
        let mut requests = lock(&self.requests);
        requests.in_flight = None;
        let is_idle = |requests: &mut Requests| requests.waiting.is_none() && !requests.is_closed;
        let mut requests = self.changed.wait_while(requests, is_idle).unwrap_or_else(PoisonError::into_inner);
        requests.in_flight = requests.waiting.take();
        requests.in_flight.clone()
    }
}

impl Rpc {
    /// A transport to the acceptors with these addresses, as `HOST:PORT`. It connects when it is used.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidInput`] if an address is invalid or occurs twice. Otherwise, if no thread can be started.
    pub fn new(addresses: &[impl AsRef<str>], security: &Security) -> io::Result<Self> {
        check_addresses("addresses", addresses.iter().map(AsRef::as_ref))?;
        let problems = Problems::default();
        let peers = addresses.iter().map(|address| Peer::new(address.as_ref(), None, security, &problems));
        Self::to_peers(peers.collect(), 0, RPC_VALUE_BYTES_MAX, problems)
    }

    /// A transport to the acceptors of these servers whose log starts at a slot.
    pub(crate) fn to_peers(
        peers: Vec<Peer>,
        first_slot: u64,
        value_bytes_max: usize,
        problems: Problems,
    ) -> io::Result<Self> {
        let (sender, responses) = mpsc::sync_channel(2 * peers.len());
        let mut transport = Self { mailboxes: Vec::new(), responses, problems, value_bytes_max };
        for (number, peer) in peers.into_iter().enumerate() {
            let (mailbox, sender) = (Arc::new(Mailbox::default()), sender.clone());
            transport.mailboxes.push(mailbox.clone());
            thread::Builder::new().spawn(move || deliver(number, peer, first_slot, &mailbox, &sender))?;
        }
        Ok(transport)
    }

    /// Why acceptors do not respond. The result stays up to date.
    pub fn problems(&self) -> Problems {
        self.problems.clone()
    }
}

fn deliver(
    number: usize,
    mut peer: Peer,
    first_slot: u64,
    mailbox: &Mailbox,
    responses: &SyncSender<(usize, Vec<u8>)>,
) {
    while let Some(request) = mailbox.take() {
        // A failure or a full queue counts as a lost message.
        match peer.call(Call::new(Method::Acceptor, first_slot, request), Instant::now() + MESSAGE_TIMEOUT) {
            Ok(reply) => drop(responses.try_send((number, reply.data))),
            Err(_) => thread::sleep(RETRY_DELAY),
        }
    }
}

impl Transport for Rpc {
    fn acceptors(&self) -> usize {
        self.mailboxes.len()
    }

    fn send(&mut self, acceptor: usize, request: &[u8]) {
        let Some(mailbox) = self.mailboxes.get(acceptor) else { return };
        let mut requests = lock(&mailbox.requests);
        if ![&requests.in_flight, &requests.waiting].iter().any(|known| known.as_deref() == Some(request)) {
            requests.waiting = Some(request.to_vec());
            mailbox.changed.notify_one();
        }
    }

    fn receive(&mut self, timeout: Duration) -> Option<(usize, Vec<u8>)> {
        self.responses.recv_timeout(timeout).ok()
    }

    fn value_bytes_max(&self) -> usize {
        self.value_bytes_max
    }
}

impl Drop for Rpc {
    fn drop(&mut self) {
        for mailbox in &self.mailboxes {
            *lock(&mailbox.requests) = Requests { is_closed: true, ..Requests::default() };
            mailbox.changed.notify_one();
        }
    }
}
