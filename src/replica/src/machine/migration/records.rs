//! Access to the records of one primitive. `cd5f0c6` and feature level 1 have the same keys, with big-endian integers:
//!
//! | table | key |
//! |---|---|
//! | `Registry` | `i` primitive(8), and `n` application `\0` name |
//! | `Ownership` | session(8) primitive(8) subkey |
//! | `Timers` | deadline ms(8) index(8) primitive(8) subkey |
//! | `Data` | primitive(8) record(1) subkey |

use prost::Message;
use synod_primitives::Environment;
use synod_storage::state::{Blob, Fault, KeyRange, StateStore, Table};

use super::messages::{Description, Timer};
use crate::machine::meta::{decode, encode};

/// The first byte of every value.
pub(super) const FORMAT: u8 = 1;

// The kinds of records in `Data`.
pub(super) const HEADER: u8 = 0;
pub(super) const ITEM: u8 = 1;
pub(super) const QUEUE: u8 = 2;
pub(super) const REQUEST: u8 = 3;
pub(super) const HOLDER: u8 = 4;

/// The longest TTL and the longest wait: 10 years.
pub(super) const LONGEST_MS: u64 = 10 * 365 * 86_400_000;

/// Why a command has no effect.
pub(super) enum Stop {
    /// `cd5f0c6` rejected it. Nothing was changed.
    Rejected,
    Fault(Fault),
}

impl From<Fault> for Stop {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}

/// Rejects the command unless a condition holds.
pub(super) const fn require(condition: bool) -> Result<(), Stop> {
    if condition { Ok(()) } else { Err(Stop::Rejected) }
}

pub(super) fn unreadable(what: &str) -> Fault {
    Fault::new(format!("cannot read a {what} that release cd5f0c6 stored"))
}

/// Splits a number from the start of a key.
pub(super) fn split_number(key: &[u8]) -> Result<(u64, &[u8]), Fault> {
    let (number, rest) = key.split_first_chunk().ok_or_else(|| unreadable("key"))?;
    Ok((u64::from_be_bytes(*number), rest))
}

/// The timer, the primitive and the subkey in a key of `Timers`.
pub(super) fn split_timer(key: &[u8]) -> Result<(Timer, u64, &[u8]), Fault> {
    let (deadline_ms, rest) = split_number(key)?;
    let (index, rest) = split_number(rest)?;
    let (primitive, subkey) = split_number(rest)?;
    Ok((Timer { deadline_ms, index }, primitive, subkey))
}

pub(super) fn tagged(tag: u8, rest: &[u8]) -> Vec<u8> {
    [&[tag], rest].concat()
}

pub(super) fn name_key(application: &str, name: &str) -> Vec<u8> {
    [b"n", application.as_bytes(), b"\0", name.as_bytes()].concat()
}

/// Decodes a value of `Registry` in the old layout: format(1) kind(1) message.
pub(super) fn decode_description(stored: &[u8]) -> Result<Description, Fault> {
    let description = stored.get(2..).and_then(|message| Description::decode(message).ok());
    description.ok_or_else(|| unreadable("primitive description"))
}

/// One primitive, during one command or timer.
pub(super) struct Records<'a> {
    pub(super) store: &'a mut dyn StateStore,
    pub(super) environment: Environment<'a>,
    pub(super) primitive: u64,
}

impl Records<'_> {
    pub(super) const fn session(&self) -> u64 {
        self.environment.session.get()
    }

    pub(super) fn registry_key(&self) -> Vec<u8> {
        tagged(b'i', &self.primitive.to_be_bytes())
    }

    pub(super) fn description(&self) -> Result<Option<Description>, Fault> {
        let stored = self.store.get(Table::Registry, &self.registry_key())?;
        stored.map(|stored| decode_description(&stored)).transpose()
    }

    fn key(&self, record: u8, subkey: &[u8]) -> Vec<u8> {
        [&self.primitive.to_be_bytes()[..], &[record], subkey].concat()
    }

    pub(super) fn get(&self, record: u8, subkey: &[u8]) -> Result<Option<Blob>, Fault> {
        self.store.get(Table::Data, &self.key(record, subkey))
    }

    pub(super) fn put(&mut self, record: u8, subkey: &[u8], value: &[u8]) -> Result<(), Fault> {
        self.store.put(Table::Data, &self.key(record, subkey), value).map(drop)
    }

    pub(super) fn delete(&mut self, record: u8, subkey: &[u8]) -> Result<(), Fault> {
        self.store.delete(Table::Data, &self.key(record, subkey)).map(drop)
    }

    pub(super) fn read<M: Message + Default>(&self, record: u8, subkey: &[u8]) -> Result<Option<M>, Fault> {
        self.get(record, subkey)?.map(|stored| decode(&stored, "record")).transpose()
    }

    /// Reads a record that another one refers to.
    pub(super) fn referenced<M: Message + Default>(&self, record: u8, number: u64) -> Result<M, Fault> {
        self.read(record, &number.to_be_bytes())?.ok_or_else(|| unreadable("lock"))
    }

    pub(super) fn write(&mut self, record: u8, subkey: &[u8], message: &impl Message) -> Result<(), Fault> {
        self.put(record, subkey, &encode(message))
    }

    /// The subkeys of all records of one kind, in order.
    pub(super) fn subkeys(&self, record: u8) -> impl Iterator<Item = Vec<u8>> + use<'_> {
        let keys = self.store.keys(Table::Data, KeyRange::prefix(self.key(record, b"")));
        keys.map(|key| key.get(9..).unwrap_or_default().to_vec())
    }

    /// The records of a kind whose subkeys are numbers, in order.
    pub(super) fn numbered<M: Message + Default>(
        &self,
        record: u8,
    ) -> impl Iterator<Item = Result<(u64, M), Fault>> {
        self.subkeys(record).map(move |subkey| {
            let (number, _) = split_number(&subkey)?;
            Ok((number, self.referenced(record, number)?))
        })
    }

    /// The timer that this command sets for a duration from now.
    pub(super) const fn timer_in(&self, duration_ms: u64) -> Timer {
        Timer {
            deadline_ms: self.environment.now.plus_ms(duration_ms).get(),
            index: self.environment.index.get(),
        }
    }

    fn timer_key(&self, timer: Timer, subkey: &[u8]) -> Vec<u8> {
        [[timer.deadline_ms, timer.index, self.primitive].map(u64::to_be_bytes).as_flattened(), subkey]
            .concat()
    }

    pub(super) fn set_timer(&mut self, timer: Timer, subkey: &[u8]) -> Result<Timer, Fault> {
        self.store.put(Table::Timers, &self.timer_key(timer, subkey), &[FORMAT])?;
        Ok(timer)
    }

    pub(super) fn cancel_timer(&mut self, timer: Option<Timer>, subkey: &[u8]) -> Result<(), Fault> {
        let Some(timer) = timer else { return Ok(()) };
        self.store.delete(Table::Timers, &self.timer_key(timer, subkey)).map(drop)
    }

    fn ownership_key(&self, session: u64, subkey: &str) -> Vec<u8> {
        [[session, self.primitive].map(u64::to_be_bytes).as_flattened(), subkey.as_bytes()].concat()
    }

    /// Binds a lock request or a candidate to a session, unless that is 0.
    pub(super) fn own(&mut self, session: u64, subkey: &str) -> Result<(), Fault> {
        if session == 0 {
            return Ok(());
        }
        self.store.put(Table::Ownership, &self.ownership_key(session, subkey), &[FORMAT]).map(drop)
    }

    pub(super) fn disown(&mut self, session: u64, subkey: &str) -> Result<(), Fault> {
        self.store.delete(Table::Ownership, &self.ownership_key(session, subkey)).map(drop)
    }

    /// The lock requests or candidates of a session, in order.
    pub(super) fn owned(&self, session: u64) -> Result<Vec<String>, Fault> {
        let keys = self.store.keys(Table::Ownership, KeyRange::prefix(self.ownership_key(session, "")));
        keys.map(|key| text(key.get(16..).unwrap_or_default()).map(str::to_owned)).collect()
    }
}

pub(super) fn text(subkey: &[u8]) -> Result<&str, Fault> {
    str::from_utf8(subkey).map_err(|_| unreadable("name"))
}
