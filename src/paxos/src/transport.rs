//! The trait for transports, a transport within one process, and one that injects faults.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use crate::{Acceptor, VALUE_BYTES_MAX};

/// Maximum number of messages that wait in a transport of this module. Beyond it, the oldest one is lost.
const QUEUE_MAX: usize = 256;

/// Carries requests to [`Acceptor::handle`], and the responses back. It can lose, repeat and reorder messages, but must
/// not change them.
pub trait Transport: Send {
    /// The number of acceptors. They are numbered from 0.
    fn acceptors(&self) -> usize;

    /// Sends a request without waiting for an unreachable acceptor.
    fn send(&mut self, acceptor: usize, request: &[u8]);

    /// The next response and its sender. `None` if there is none within the timeout.
    fn receive(&mut self, timeout: Duration) -> Option<(usize, Vec<u8>)>;

    /// Maximum size of a value. [`Acceptor::handle`] ignores larger ones than the default, so only a transport that wraps
    /// [`Rpc`](crate::Rpc) can raise it.
    fn value_bytes_max(&self) -> usize {
        VALUE_BYTES_MAX
    }
}

type Queue = VecDeque<(usize, Vec<u8>)>;

fn enqueue(queue: &mut Queue, acceptor: usize, message: Vec<u8>) {
    if queue.len() >= QUEUE_MAX {
        queue.pop_front();
    }
    queue.push_back((acceptor, message));
}

/// Calls acceptors in the same process. An acceptor whose log fails does not respond.
pub struct Local {
    acceptors: Arc<[Mutex<Option<Acceptor>>]>,
    responses: Queue,
}

impl Local {
    /// A transport to these acceptors.
    pub fn new(acceptors: Vec<Acceptor>) -> Self {
        Self { acceptors: acceptors.into_iter().map(Some).map(Mutex::new).collect(), responses: Queue::new() }
    }

    /// Another transport to the same acceptors.
    #[must_use]
    pub fn connect(&self) -> Self {
        Self { acceptors: Arc::clone(&self.acceptors), responses: Queue::new() }
    }

    /// Exchanges an acceptor, and returns the previous one. With `None`, it is unreachable.
    pub fn replace(&self, number: usize, acceptor: Option<Acceptor>) -> Option<Acceptor> {
        std::mem::replace(&mut *self.lock(number)?, acceptor)
    }

    fn lock(&self, number: usize) -> Option<MutexGuard<'_, Option<Acceptor>>> {
        self.acceptors.get(number)?.lock().ok()
    }
}

impl Transport for Local {
    fn acceptors(&self) -> usize {
        self.acceptors.len()
    }

    fn send(&mut self, acceptor: usize, request: &[u8]) {
        if let Some(response) =
            self.lock(acceptor).and_then(|mut place| place.as_mut()?.handle(request).ok()?)
        {
            enqueue(&mut self.responses, acceptor, response);
        }
    }

    fn receive(&mut self, _: Duration) -> Option<(usize, Vec<u8>)> {
        self.responses.pop_front()
    }
}

/// Loses, repeats and reorders the messages of another transport. Equal seeds give equal faults.
pub struct Lossy {
    inner: Box<dyn Transport>,
    percent: u64,
    random: u64,
    /// Copies of requests that arrive later.
    late: Queue,
}

impl Lossy {
    /// Loses this percentage of the messages in each direction, and sends as many requests again later.
    pub fn new(inner: impl Transport + 'static, percent: u8, seed: u64) -> Self {
        Self { inner: Box::new(inner), percent: percent.into(), random: seed, late: Queue::new() }
    }

    const fn strikes(&mut self) -> bool {
        self.random = self.random.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
        (self.random >> 33) % 100 < self.percent
    }
}

impl Transport for Lossy {
    fn acceptors(&self) -> usize {
        self.inner.acceptors()
    }

    fn send(&mut self, acceptor: usize, request: &[u8]) {
        if !self.strikes() {
            self.inner.send(acceptor, request);
        }
        if self.strikes() {
            enqueue(&mut self.late, acceptor, request.to_vec());
        }
        if self.strikes()
            && let Some((acceptor, request)) = self.late.pop_back()
        {
            self.inner.send(acceptor, &request);
        }
    }

    fn receive(&mut self, timeout: Duration) -> Option<(usize, Vec<u8>)> {
        let mut response = self.inner.receive(timeout)?;
        while self.strikes() {
            response = self.inner.receive(Duration::ZERO)?;
        }
        Some(response)
    }

    fn value_bytes_max(&self) -> usize {
        self.inner.value_bytes_max()
    }
}
