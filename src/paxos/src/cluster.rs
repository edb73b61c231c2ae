//! Requests to all acceptors, with retransmission, deadlines and cancellation.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use prost::Message as _;
use synod_types::Quorums;

use crate::message::{Request, Response, Sizes};
use crate::{Error, Successor, Transport};

/// How long to wait for a response before a request is sent again.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// The interval doubles up to this.
const RETRY_INTERVAL_MAX: Duration = Duration::from_millis(320);

/// Maximum length of one wait, and so the delay of a cancellation.
const WAIT_MAX: Duration = Duration::from_millis(20);

/// Cancels calls from another thread. Clones share their state. See [`Cluster::with_canceller`].
#[derive(Clone, Debug, Default)]
pub struct Canceller(Arc<AtomicBool>);

impl Canceller {
    /// Ends current and later calls with [`Error::Cancelled`] within 20 ms, unless a log or the transport blocks longer.
    pub fn cancel(&self) {
        self.0.store(true, Ordering::SeqCst);
    }

    /// Allows calls again. Use it after the cancelled calls have returned.
    pub fn reset(&self) {
        self.0.store(false, Ordering::SeqCst);
    }

    fn check(&self) -> Result<(), Error> {
        if self.0.load(Ordering::SeqCst) { Err(Error::Cancelled) } else { Ok(()) }
    }
}

/// A monotonic clock for timeouts.
pub trait Timer: Send {
    /// The time since any fixed moment.
    fn now(&self) -> Duration;

    /// Waits until this time.
    fn wait_until(&mut self, time: Duration);
}

impl Timer for Instant {
    fn now(&self) -> Duration {
        self.elapsed()
    }

    fn wait_until(&mut self, time: Duration) {
        std::thread::sleep(time.saturating_sub(self.elapsed()));
    }
}

/// A timer for tests, which skips all waits.
#[derive(Debug, Default)]
pub struct SimulatedTimer(Duration);

impl Timer for SimulatedTimer {
    fn now(&self) -> Duration {
        self.0
    }

    fn wait_until(&mut self, time: Duration) {
        self.0 = self.0.max(time);
    }
}

/// The acceptors, as one proposer or observer reaches them.
pub struct Cluster {
    transport: Box<dyn Transport>,
    timer: Box<dyn Timer>,
    canceller: Canceller,
    pub(crate) quorums: Quorums,
    /// Earlier slots belong to other acceptors.
    pub(crate) first_slot: u64,
    /// The data of the reconfiguration that has introduced these acceptors.
    pub(crate) description: Option<Vec<u8>>,
    /// Identifies the current request. Starts at random, so that responses to an earlier process do not count.
    tag: u64,
}

impl Cluster {
    /// A cluster in which both phases need a majority.
    pub fn new(transport: impl Transport + 'static) -> Self {
        Self {
            quorums: Quorums::of(transport.acceptors(), 0),
            first_slot: 0,
            description: None,
            transport: Box::new(transport),
            timer: Box::new(Instant::now()),
            canceller: Canceller::default(),
            tag: RandomState::new().hash_one(0),
        }
    }

    /// Lets this many acceptors choose a value, at most a majority. Phase 1 then needs more of them: four of five with an
    /// accept quorum of 2. Acceptors reject other values than the first one that a proposer has used.
    #[must_use]
    pub fn with_accept_quorum(self, accept_quorum: u32) -> Self {
        Self { quorums: Quorums::of(self.transport.acceptors(), accept_quorum), ..self }
    }

    /// Declares that the transport reaches the acceptors of this successor. Required for every use of these acceptors.
    #[must_use]
    pub fn succeeding(self, successor: &Successor) -> Self {
        Self { first_slot: successor.first_slot, description: Some(successor.description.clone()), ..self }
    }

    /// Uses this timer instead of the system clock.
    #[must_use]
    pub fn with_timer(self, timer: impl Timer + 'static) -> Self {
        Self { timer: Box::new(timer), ..self }
    }

    /// Lets this canceller end the calls that use the cluster.
    #[must_use]
    pub fn with_canceller(self, canceller: Canceller) -> Self {
        Self { canceller, ..self }
    }

    pub(crate) fn value_bytes_max(&self) -> usize {
        self.transport.value_bytes_max()
    }

    pub(crate) fn after(&self, duration: Duration) -> Duration {
        self.timer.now().saturating_add(duration)
    }

    /// Waits before another attempt, unless the deadline comes first.
    pub(crate) fn pause(&mut self, duration: Duration, deadline: Duration) -> Result<(), Error> {
        let until = self.after(duration).min(deadline);
        while self.timer.now() < until {
            self.canceller.check()?;
            self.timer.wait_until(self.after(WAIT_MAX).min(until));
        }
        if self.timer.now() < deadline { Ok(()) } else { Err(Error::Timeout) }
    }

    /// Collects at most one response per acceptor, until they are enough, all have responded, or the deadline has passed.
    pub(crate) fn ask(
        &mut self,
        request: Request,
        deadline: Duration,
        is_enough: &dyn Fn(&[Response]) -> bool,
    ) -> Result<Vec<Response>, Error> {
        let first_slot = self.first_slot;
        if request.slot < first_slot {
            return Err(Error::Compacted { first: first_slot });
        }
        self.tag = self.tag.wrapping_add(1);
        let mut silent: BTreeSet<_> = (0..self.transport.acceptors()).collect();
        let sizes =
            Sizes { acceptors: silent.len() as u64, accept_quorum: self.quorums.write as u64, first_slot };
        let (slot, request) = (request.slot, Request { tag: self.tag, sizes, ..request }.encode_to_vec());
        let (mut responses, mut retry_at) = (Vec::new(), Duration::ZERO);
        let (mut interval, mut usable) = (RETRY_INTERVAL, silent.len());
        while !silent.is_empty() && !is_enough(&responses) && self.timer.now() < deadline {
            self.canceller.check()?;
            if self.timer.now() >= retry_at {
                silent.iter().for_each(|acceptor| self.transport.send(*acceptor, &request));
                retry_at = self.after(interval).min(deadline);
                interval = RETRY_INTERVAL_MAX.min(2 * interval);
            }
            let until = self.after(WAIT_MAX).min(retry_at);
            let Some((from, response)) = self.transport.receive(until.saturating_sub(self.timer.now()))
            else {
                self.timer.wait_until(until);
                continue;
            };
            match Response::decode(response.as_slice()) {
                Ok(response) if response.tag == self.tag && silent.remove(&from) => {
                    if let Some(other) = response.state.sizes.filter(|other| *other != sizes) {
                        usable -= 1;
                        // Phase 1 needs a majority, so only one accept quorum can succeed among the same acceptors.
                        if other.acceptors == sizes.acceptors && usable >= self.quorums.election {
                            continue;
                        }
                        return Err(Error::OtherQuorums);
                    }
                    if response.state.first > slot {
                        return Err(Error::Compacted { first: response.state.first });
                    }
                    responses.push(response);
                }
                _ => {}
            }
        }
        Ok(responses)
    }
}
