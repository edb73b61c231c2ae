//! The client of participants in other processes.

use std::sync::mpsc::{self, SyncSender};
use std::time::{Duration, Instant};
use std::{io, thread};

use prost::Message as _;

use super::observation::Source;
use super::service::APPEND_TIMEOUT_MAX;
use super::{Observation, Submission, check_addresses, deadline_after};
use crate::rpc::wire::{Call, Method, Record, Reply};
use crate::rpc::{MESSAGE_TIMEOUT, Peer, RETRY_DELAY};
use crate::{ConfigError, Error, Problems, Security};

/// Time for the first attempt of an append. It doubles with each one that takes too long.
const FIRST_ATTEMPT: Duration = Duration::from_secs(2);

/// A remote proposer and observer: uses a log through its participants, and needs neither storage nor a server number.
///
/// It uses one participant at a time, and continues with the next one when that fails.
#[non_exhaustive]
pub struct Remote {
    addresses: Vec<String>,
    security: Security,
    problems: Problems,
    peers: Rotation,
}

/// The participants. The first one is in use.
struct Rotation {
    peers: Vec<Peer>,
    /// How many in a row have rejected the call.
    rejections: usize,
}

impl Rotation {
    fn new(addresses: &[String], security: &Security, problems: &Problems) -> Self {
        let peers = addresses.iter().map(|address| Peer::new(address, None, security, problems));
        Self { peers: peers.collect(), rejections: 0 }
    }

    fn current(&mut self) -> io::Result<&mut Peer> {
        self.peers.first_mut().ok_or_else(|| io::ErrorKind::NotConnected.into())
    }

    /// Continues with the next participant. Returns the error if all of them have rejected the call.
    fn advance(&mut self, error: Option<io::Error>) -> io::Result<()> {
        self.peers.rotate_left(1);
        let rejection = error.filter(|error| error.kind() == io::ErrorKind::InvalidData);
        self.rejections = if rejection.is_some() { self.rejections + 1 } else { 0 };
        rejection.filter(|_| self.rejections >= self.peers.len()).map_or(Ok(()), Err)
    }
}

impl Remote {
    /// A client of the participants with these addresses, as `HOST:PORT`. It connects when it is used.
    ///
    /// # Errors
    /// Unless there are 1 to 31 distinct, valid addresses.
    pub fn new(addresses: &[impl AsRef<str>], security: Security) -> Result<Self, ConfigError> {
        check_addresses("addresses", addresses.iter().map(AsRef::as_ref))?;
        let addresses: Vec<_> = addresses.iter().map(|address| address.as_ref().to_owned()).collect();
        let problems = Problems::default();
        Ok(Self { peers: Rotation::new(&addresses, &security, &problems), addresses, security, problems })
    }

    /// Appends a value to the log, and returns its slot.
    ///
    /// # Errors
    /// [`Error::Timeout`] if the outcome is unknown: repeat the call with the same submission. [`Error::Io`] if all participants
    /// have rejected the call, for example because of a certificate. An earlier attempt might still have appended the value.
    pub fn append(&mut self, submission: &Submission, timeout: Duration) -> Result<u64, Error> {
        let (deadline, mut patience) = (deadline_after(timeout), FIRST_ATTEMPT);
        let left = || deadline.saturating_duration_since(Instant::now());
        self.peers.rejections = 0;
        while !left().is_zero() {
            let timeout = patience.min(left());
            let until = Instant::now() + timeout;
            let call = Call::new(Method::Append, 0, submission.0.encode_to_vec());
            let call = Call { timeout_ms: timeout.as_millis() as u64, ..call };
            match self.peers.current()?.call(call, until).map(|reply| reply.slot) {
                Ok(Some(slot)) => return Ok(slot),
                failed => self.peers.advance(failed.err())?,
            }
            thread::sleep(RETRY_DELAY.min(left()));
            if Instant::now() >= until {
                patience = APPEND_TIMEOUT_MAX.min(2 * patience);
            }
        }
        Err(Error::Timeout)
    }

    /// Streams the values from a slot on. When a participant fails, the stream continues with another one, without a gap.
    ///
    /// # Errors
    /// If no thread can be started.
    pub fn observe(&self, first_slot: u64) -> io::Result<Observation> {
        let peers = Rotation::new(&self.addresses, &self.security, &self.problems);
        let (batches, received) = mpsc::sync_channel(1);
        thread::Builder::new().spawn(move || stream(peers, first_slot, &batches))?;
        Ok(Observation::new(Source::Remote(received)))
    }

    /// Why participants do not respond. The result stays up to date.
    pub fn problems(&self) -> Problems {
        self.problems.clone()
    }
}

/// Passes on batches until the observation is dropped.
fn stream(
    mut peers: Rotation,
    mut next: u64,
    batches: &SyncSender<Result<Vec<Record>, Error>>,
) -> Option<()> {
    loop {
        let peer = peers.current().ok()?;
        let mut reply =
            peer.call(Call::new(Method::Observe, next, Vec::new()), Instant::now() + MESSAGE_TIMEOUT);
        let failure = loop {
            match reply {
                Ok(Reply { first: Some(first), .. }) => {
                    batches.send(Err(Error::Compacted { first })).ok()?;
                    break None;
                }
                Ok(Reply { slot: Some(slot), records, .. }) => {
                    batches.send(Ok(records)).ok()?;
                    next = slot;
                }
                ended => break ended.err(),
            }
            reply = peer.next(Instant::now() + MESSAGE_TIMEOUT);
        };
        // An empty batch shows whether the observation still exists.
        batches.send(peers.advance(failure).map(|()| Vec::new()).map_err(Error::Io)).ok()?;
        thread::sleep(RETRY_DELAY);
    }
}
