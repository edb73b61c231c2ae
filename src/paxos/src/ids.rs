//! Unique, increasing IDs. They serve as ballots.

use std::io;
use std::time::{SystemTime, UNIX_EPOCH};

use prost::Message as _;

use crate::Log;
use crate::message::decode;

/// An ID, ordered by round, then by server.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Message)]
pub struct Id {
    /// The time in milliseconds, or more if an earlier ID requires that.
    #[prost(uint64, tag = "1")]
    pub round: u64,
    /// The number of the server that has generated the ID.
    #[prost(uint64, tag = "2")]
    pub server: u64,
}

/// Generates IDs from a server number and a clock. They increase even if the clock goes back or the process restarts.
pub struct IdGenerator {
    last: Id,
    log: Box<dyn Log>,
    clock: Box<dyn FnMut() -> u64 + Send>,
}

impl IdGenerator {
    /// Continues after the last ID in the log. No other generator of the cluster can have this server number.
    ///
    /// # Errors
    /// If the log cannot be read.
    pub fn open(server: u64, log: impl Log + 'static) -> io::Result<Self> {
        let last: Id = decode(&log.get(0)?.unwrap_or_default())?;
        let clock = || SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_millis() as u64);
        Ok(Self { last: Id { server, ..last }, log: Box::new(log), clock: Box::new(clock) })
    }

    /// Uses this source of milliseconds instead of the system clock.
    #[must_use]
    pub fn with_clock(self, clock: impl FnMut() -> u64 + Send + 'static) -> Self {
        Self { clock: Box::new(clock), ..self }
    }

    /// An ID above `other` and above all earlier IDs of this generator. It is in the log before it is returned.
    ///
    /// # Errors
    /// If the log fails or no higher round exists.
    pub fn next_above(&mut self, other: Id) -> io::Result<Id> {
        let round = self.last.round.max(other.round).checked_add(1);
        self.last.round = round.ok_or_else(|| io::Error::other("all rounds are used"))?.max((self.clock)());
        self.log.record(0, &self.last.encode_to_vec())?;
        Ok(self.last)
    }
}
