//! The streaming observer.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use super::deadline_after;
use super::learned::Learned;
use crate::Error;
use crate::rpc::wire::Record;

/// The chosen values, in the order of their slots. A participant sends them as soon as it has stored them.
///
/// Slots can be missing: those of reconfigurations, of trims, and of submissions that an earlier slot already has. An observation that is
/// not read keeps at most three batches of values in memory, and delays nothing.
#[non_exhaustive]
pub struct Observation {
    source: Source,
    ready: VecDeque<Record>,
}

pub(super) enum Source {
    /// With the slot after the last batch.
    Local(Arc<Learned>, u64),
    Remote(Receiver<Result<Vec<Record>, Error>>),
}

impl Observation {
    pub(super) const fn new(source: Source) -> Self {
        Self { source, ready: VecDeque::new() }
    }

    /// Waits for the next value, and returns it with its slot. Store that slot together with the effects of the value.
    ///
    /// # Errors
    /// [`Error::Timeout`]. [`Error::Cancelled`] if the participant in this process has stopped. [`Error::Io`] if its log fails, or
    /// if all remote participants have rejected the call. [`Error::Compacted`] if the next slot is trimmed. No error skips a value.
    pub fn receive(&mut self, timeout: Duration) -> Result<(u64, Vec<u8>), Error> {
        let deadline = deadline_after(timeout);
        loop {
            if let Some(Record { slot, data }) = self.ready.pop_front() {
                return Ok((slot, data));
            }
            let batch;
            match &mut self.source {
                Source::Local(learned, next) => (batch, *next) = learned.values(*next, deadline)?,
                Source::Remote(batches) => {
                    batch = match batches.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
                        Ok(batch) => batch?,
                        Err(RecvTimeoutError::Timeout) => return Err(Error::Timeout),
                        Err(RecvTimeoutError::Disconnected) => return Err(Error::Cancelled),
                    };
                }
            }
            self.ready = batch.into();
        }
    }
}
