//! A participant's copy of the chosen entries. Record `n` of its log is the entry in slot `n`.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use super::config::Members;
use super::entry::{Entry, EntryId};
use crate::message::decode;
use crate::rpc::wire::Record;
use crate::{Error, Log, Successor, lock};

/// A batch ends when it has this size, or covers this many slots.
const BATCH_BYTES: usize = 1 << 20;
const BATCH_SLOTS: u64 = 1_000;

/// Members, and the slot from which they choose.
#[derive(Clone)]
pub(super) struct Epoch {
    pub(super) start: Successor,
    pub(super) members: Members,
}

pub(super) struct State {
    /// `None` after the participant has stopped.
    log: Option<Box<dyn Log>>,
    /// All earlier slots are in the log.
    pub(super) end: u64,
    /// The first slot of each value.
    pub(super) slots: BTreeMap<EntryId, u64>,
    /// That of the slot `end`.
    pub(super) epoch: Epoch,
}

impl State {
    fn apply(&mut self, entry: Entry, data: &[u8]) {
        let slot = self.end;
        self.end += 1;
        if let Some(members) = entry.members {
            let start = Successor { first_slot: self.end, description: data.to_vec() };
            self.epoch = Epoch { start, members };
        } else {
            self.slots.entry(entry.id).or_insert(slot);
        }
    }

    /// A batch of the entries from a slot on.
    pub(super) fn entries(&self, from: u64) -> Result<Vec<Record>, Error> {
        let log = self.log.as_ref().ok_or(Error::Cancelled)?;
        let (mut records, mut bytes) = (Vec::new(), 0);
        for slot in from..self.end.min(from.saturating_add(BATCH_SLOTS)) {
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
    let missing = || io::Error::new(io::ErrorKind::InvalidData, format!("the log has lost slot {slot}"));
    log.get(slot)?.ok_or_else(missing)
}

pub(super) struct Learned {
    state: Mutex<State>,
    changed: Condvar,
}

impl Learned {
    pub(super) fn open(log: impl Log + 'static, initial: Members) -> io::Result<Self> {
        let epoch = Epoch { start: Successor { first_slot: 0, description: Vec::new() }, members: initial };
        let mut state = State { log: None, end: 0, slots: BTreeMap::new(), epoch };
        for slot in 0..log.last()?.map_or(0, |last| last.saturating_add(1)) {
            let data = get(&log, slot)?;
            state.apply(decode(&data)?, &data);
        }
        state.log = Some(Box::new(log));
        Ok(Self { state: Mutex::new(state), changed: Condvar::new() })
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Stores a chosen entry, if it is the next one.
    pub(super) fn record(&self, slot: u64, data: &[u8]) -> Result<(), Error> {
        let mut state = self.state();
        if slot == state.end {
            let entry = decode(data)?;
            state.log.as_mut().ok_or(Error::Cancelled)?.record(slot, data)?;
            state.apply(entry, data);
            self.changed.notify_all();
        }
        Ok(())
    }

    /// Waits until `find` has a result.
    pub(super) fn wait<T>(&self, deadline: Instant, find: impl Fn(&State) -> Option<T>) -> Result<T, Error> {
        let mut state = self.state();
        loop {
            state.log.as_ref().ok_or(Error::Cancelled)?;
            if let Some(found) = find(&state) {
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
        self.wait(deadline, |state| (from < state.end).then_some(()))?;
        let state = self.state();
        let (mut values, mut next) = (Vec::new(), from);
        for Record { slot, data } in state.entries(from)? {
            let entry: Entry = decode(&data)?;
            if state.slots.get(&entry.id) == Some(&slot) {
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
