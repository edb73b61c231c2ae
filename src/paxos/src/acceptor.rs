//! The acceptor. Record 0 of its log is its state, and record `n + 1` is its vote in slot `n`.

use std::io;

use prost::Message as _;

use crate::message::{Request, Response, State, Vote, decode};
use crate::{Id, Log, VALUE_BYTES_MAX};

/// No log grows that long. Prevents overflows.
const SLOT_MAX: u64 = 1 << 62;

/// One request raises the promise by at most this, so that it cannot use up all rounds. Over 500 years in milliseconds.
const ROUND_STEP_MAX: u64 = 1 << 44;

/// Stores promises and votes. An acceptor that has lost its log must never take part again.
pub struct Acceptor {
    log: Box<dyn Log>,
    state: State,
}

impl Acceptor {
    /// Starts an acceptor with the promises and votes in the log.
    ///
    /// # Errors
    /// If the log cannot be read.
    pub fn open(log: impl Log + 'static) -> io::Result<Self> {
        let mut state: State = decode(&log.get(0)?.unwrap_or_default())?;
        for (_, record) in log.range(1..u64::MAX)? {
            state.promised = state.promised.max(decode::<Vote>(&record)?.ballot);
        }
        Ok(Self { log: Box::new(log), state })
    }

    /// Processes a request from a [`Transport`](crate::Transport). Returns the response, or `None` if the request is invalid.
    ///
    /// # Errors
    /// If the log fails.
    pub fn handle(&mut self, request: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.handle_up_to(request, VALUE_BYTES_MAX)
    }

    /// As [`Acceptor::handle`], with another maximum size of a value.
    pub(crate) fn handle_up_to(&mut self, request: &[u8], bytes_max: usize) -> io::Result<Option<Vec<u8>>> {
        let Ok(Request { tag, sizes, slot, ballot, value }) = Request::decode(request) else {
            return Ok(None);
        };
        if slot > SLOT_MAX || value.as_ref().is_some_and(|value| value.data.len() > bytes_max) {
            return Ok(None);
        }
        let record = if value.is_none() { self.log.get(slot + 1)? } else { None };
        if let Some(ballot) = ballot
            && ballot >= self.state.promised
            && slot >= self.state.first
            && self.state.sizes.is_none_or(|own| own == sizes)
        {
            let round = ballot.round.min(self.state.promised.round.saturating_add(ROUND_STEP_MAX));
            let value = value.filter(|_| round == ballot.round);
            let state = State { promised: Id { round, ..ballot }, sizes: Some(sizes), ..self.state };
            if self.state.sizes.is_none() || (value.is_none() && state != self.state) {
                self.log.record(0, &state.encode_to_vec())?;
            }
            if let Some(value) = value {
                let vote = Vote { ballot, value }.encode_to_vec();
                if self.log.get(slot + 1)?.as_ref() != Some(&vote) {
                    self.log.record(slot + 1, &vote)?;
                }
            }
            self.state = state;
        }
        let (end, vote) = (self.log.last()?.unwrap_or(0), record.as_deref().map(decode).transpose()?);
        Ok(Some(Response { tag, state: self.state, end, vote }.encode_to_vec()))
    }

    /// Forgets the slots before `first`. They must be chosen, and the program must have a snapshot of their effects.
    /// The last vote always stays, because it might be a reconfiguration.
    ///
    /// # Errors
    /// If the log fails.
    pub fn trim(&mut self, first: u64) -> io::Result<()> {
        let first = first.min(self.log.last()?.unwrap_or(0).saturating_sub(1));
        self.state.first = self.state.first.max(first);
        self.log.record(0, &self.state.encode_to_vec())?;
        self.log.remove(1..first.saturating_add(1))
    }
}
