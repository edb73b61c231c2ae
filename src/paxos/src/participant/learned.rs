//! A participant's copy of the chosen entries. Record `n` of its log is the entry in slot `n`.

use std::io;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use prost::Message as _;

use super::config::Members;
use super::entry::Entry;
use super::history::{Checkpoint, History};
use crate::message::decode;
use crate::rpc::wire::Record;
use crate::{Error, Log, lock};

/// A batch ends when it has this size, or covers this many slots.
const BATCH_BYTES: usize = 1 << 20;
const BATCH_SLOTS: u64 = 1_000;

/// The number of the record with the checkpoint, above all slots. Earlier releases find a gap, and reject the log. PERSISTED.
const CHECKPOINT: u64 = (1 << 62) + 1;

pub(super) struct State {
    /// `None` after the participant has stopped.
    log: Option<Box<dyn Log>>,
    pub(super) history: History,
}

impl State {
    /// A batch of the entries from a slot on.
    pub(super) fn entries(&self, from: u64) -> Result<Vec<Record>, Error> {
        let log = self.log.as_ref().ok_or(Error::Cancelled)?;
        if from < self.history.first {
            return Err(Error::Compacted { first: self.history.first });
        }
        let (mut records, mut bytes) = (Vec::new(), 0);
        for slot in from..self.history.end.min(from.saturating_add(BATCH_SLOTS)) {
            if bytes >= BATCH_BYTES {
                break;
            }
            let data = get(log.as_ref(), slot)?;
            bytes += data.len();
            records.push(Record { slot, data });
        }
        Ok(records)
    }
}

fn get(log: &dyn Log, slot: u64) -> io::Result<Vec<u8>> {
    log.get(slot)?.ok_or_else(|| lost(slot))
}

fn lost(slot: u64) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the log has lost slot {slot}"))
}

/// Replaces the trimmed entries by a checkpoint.
fn compact(log: &mut dyn Log, history: &History) -> io::Result<()> {
    log.record(CHECKPOINT, &history.checkpoint().encode_to_vec())?;
    log.remove(0..history.first)
}

pub(super) struct Learned {
    state: Mutex<State>,
    changed: Condvar,
}

impl Learned {
    pub(super) fn open(mut log: impl Log + 'static, initial: Members) -> io::Result<Self> {
        let mut history = History::new(decode(&log.get(CHECKPOINT)?.unwrap_or_default())?, initial)?;
        while let Some(data) = log.get(history.end)? {
            history.apply(decode(&data)?, &data);
        }
        if !log.range(history.end..CHECKPOINT)?.is_empty() {
            return Err(lost(history.end));
        }
        if history.first > 0 {
            // A crash might have interrupted it.
            compact(&mut log, &history)?;
        }
        let state = State { log: Some(Box::new(log)), history };
        Ok(Self { state: Mutex::new(state), changed: Condvar::new() })
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Stores a chosen entry, if it is the next one.
    pub(super) fn record(&self, slot: u64, data: &[u8]) -> Result<(), Error> {
        let mut state = self.state();
        let State { log, history } = &mut *state;
        if slot == history.end {
            let (entry, first) = (decode(data)?, history.first);
            let log = log.as_deref_mut().ok_or(Error::Cancelled)?;
            log.record(slot, data)?;
            history.apply(entry, data);
            self.changed.notify_all();
            if history.first > first {
                compact(log, history)?;
            }
        }
        Ok(())
    }

    /// Skips to the checkpoint of another participant, if that is ahead.
    pub(super) fn install(&self, checkpoint: Checkpoint) -> Result<(), Error> {
        let mut state = self.state();
        if checkpoint.first > state.history.end {
            let history = History::new(checkpoint, state.history.epoch.members.clone())?;
            compact(state.log.as_deref_mut().ok_or(Error::Cancelled)?, &history)?;
            state.history = history;
            self.changed.notify_all();
        }
        Ok(())
    }

    /// Waits until `find` has a result.
    pub(super) fn wait<T>(
        &self,
        deadline: Instant,
        find: impl Fn(&History) -> Option<T>,
    ) -> Result<T, Error> {
        let mut state = self.state();
        loop {
            state.log.as_ref().ok_or(Error::Cancelled)?;
            if let Some(found) = find(&state.history) {
                return Ok(found);
            }
            let left = deadline.checked_duration_since(Instant::now()).ok_or(Error::Timeout)?;
            state = self.changed.wait_timeout(state, left).unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    /// Waits until this time. Returns whether the participant is still running.
    pub(super) fn pause(&self, until: Instant) -> bool {
        matches!(self.wait(until, |_| None::<()>), Err(Error::Timeout))
    }

    /// Waits for a slot. Returns a batch of the values from there on, and the slot after it.
    pub(super) fn values(&self, from: u64, deadline: Instant) -> Result<(Vec<Record>, u64), Error> {
        self.wait(deadline, |history| (from < history.end).then_some(()))?;
        let state = self.state();
        let (mut values, mut next) = (Vec::new(), from);
        for Record { slot, data } in state.entries(from)? {
            let entry: Entry = decode(&data)?;
            if state.history.slot_of(entry.id) == Some(slot) {
                values.push(Record { slot, data: entry.value });
            }
            next = slot + 1;
        }
        Ok((values, next))
    }

    /// Closes the log, and ends all waits with [`Error::Cancelled`].
    pub(super) fn close(&self) {
        self.state().log = None;
        self.changed.notify_all();
    }
}
