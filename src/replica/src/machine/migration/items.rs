//! Counters, values, maps and sets by the rules of `cd5f0c6`.
//!
//! An item is format(1) expires(1) version(8) [deadline ms(8)] value, with little-endian integers. The header of a map or
//! set has the number of its items.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_storage::state::Fault;
use synod_types::PrimitiveKind;

use super::messages::{MapStep, Operation, Timer};
use super::records::{FORMAT, HEADER, ITEM, LONGEST_MS, Records, Stop, require, tagged, unreadable};

struct Item {
    version: u64,
    timer: Option<Timer>,
    value: Bytes,
}

/// What an operation of a map does to its key.
enum Change {
    Keep,
    Write(Bytes, Option<u64>),
    Remove,
}

/// Rejects the command unless the item has this version. 0 matches anything.
fn require_version(found: Option<&Item>, expected: u64) -> Result<(), Stop> {
    require(expected == 0 || found.is_some_and(|item| item.version == expected))
}

impl Records<'_> {
    /// The 8 bytes of a counter or of the number of items. A missing record counts as 0.
    fn number(&self, record: u8) -> Result<i64, Fault> {
        let Some(stored) = self.get(record, b"")? else { return Ok(0) };
        let number = stored.get(1..).and_then(|number| number.try_into().ok());
        number.map(i64::from_le_bytes).ok_or_else(|| unreadable("number"))
    }

    /// Sets a counter to the result of `change`. `None` rejects the command.
    pub(super) fn count(&mut self, change: impl FnOnce(i64) -> Option<i64>) -> Result<(), Stop> {
        let previous = self.number(ITEM)?;
        let value = change(previous).ok_or(Stop::Rejected)?;
        if value != previous {
            self.put(ITEM, b"", &tagged(FORMAT, &value.to_le_bytes()))?;
        }
        Ok(())
    }

    fn add_to_len(&mut self, added: i64) -> Result<(), Fault> {
        match self.number(HEADER)?.saturating_add(added) {
            ..=0 => self.delete(HEADER, b""),
            len => self.put(HEADER, b"", &tagged(FORMAT, &len.to_le_bytes())),
        }
    }

    fn item(&self, key: &[u8]) -> Result<Option<Item>, Fault> {
        let Some(stored) = self.get(ITEM, key)?.map(Bytes::from_owner) else { return Ok(None) };
        let number = |at: usize| {
            let bytes = stored.get(at..).and_then(<[u8]>::first_chunk);
            bytes.copied().map(u64::from_le_bytes).ok_or_else(|| unreadable("item"))
        };
        let version = number(2)?;
        Ok(Some(if stored.get(1) == Some(&1) {
            let timer = Some(Timer { deadline_ms: number(10)?, index: version });
            Item { version, timer, value: stored.slice(18..) }
        } else {
            Item { version, timer: None, value: stored.slice(10..) }
        }))
    }

    /// Stores an item with the version of this command. Returns whether the key is new.
    fn write_item(&mut self, key: &[u8], value: &[u8], ttl_ms: Option<u64>) -> Result<bool, Fault> {
        let is_new = !self.remove_item(key)?;
        let mut stored = vec![FORMAT, u8::from(ttl_ms.is_some())];
        stored.extend(self.environment.index.get().to_le_bytes());
        if let Some(ttl_ms) = ttl_ms {
            stored.extend(self.set_timer(self.timer_in(ttl_ms), key)?.deadline_ms.to_le_bytes());
        }
        stored.extend(value);
        self.put(ITEM, key, &stored)?;
        Ok(is_new)
    }

    /// Removes an item and its timer. Returns whether it existed.
    fn remove_item(&mut self, key: &[u8]) -> Result<bool, Fault> {
        let Some(item) = self.item(key)? else { return Ok(false) };
        self.cancel_timer(item.timer, key)?;
        self.delete(ITEM, key)?;
        Ok(true)
    }

    fn check_key(&self, key: &str) -> Result<(), Stop> {
        let placement = self.environment.placement;
        require((1..=self.environment.limits.key_bytes).contains(&(key.len() as u64)))?;
        require(placement.slots.partition_of(key.as_bytes()) == placement.partition)
    }

    fn check_write(&self, value: &[u8], ttl_ms: Option<u64>) -> Result<(), Stop> {
        require(value.len() as u64 <= self.environment.limits.value_bytes)?;
        require(ttl_ms.is_none_or(|ttl_ms| (1..=LONGEST_MS).contains(&ttl_ms)))
    }

    pub(super) fn expire(&mut self, kind: PrimitiveKind, timer: Timer, key: &[u8]) -> Result<(), Fault> {
        if self.item(key)?.is_none_or(|item| item.timer != Some(timer)) {
            return Ok(());
        }
        self.remove_item(key)?;
        if kind == PrimitiveKind::Value { Ok(()) } else { self.add_to_len(-1) }
    }

    pub(super) fn clear(&mut self) -> Result<(), Fault> {
        for key in self.subkeys(ITEM).collect::<Vec<_>>() {
            self.remove_item(&key)?;
        }
        self.delete(HEADER, b"")
    }

    pub(super) fn change_value(&mut self, operation: Operation) -> Result<(), Stop> {
        let found = self.item(b"")?;
        let (value, ttl_ms) = match operation {
            Operation::ValueSet(set) => (set.value, set.ttl_ms),
            Operation::ValueInsert(insert) if found.is_none() => (insert.value, insert.ttl_ms),
            Operation::ValueUpdate(update) if found.is_some() => {
                require_version(found.as_ref(), update.expected_version)?;
                (update.value, update.ttl_ms)
            }
            Operation::ValueDelete(delete) => {
                require_version(found.as_ref(), delete.expected_version)?;
                return require(self.remove_item(b"")?);
            }
            _ => return Err(Stop::Rejected),
        };
        self.check_write(&value, ttl_ms)?;
        self.write_item(b"", &value, ttl_ms)?;
        Ok(())
    }

    pub(super) fn add_element(&mut self, element: &str, ttl_ms: Option<u64>) -> Result<(), Stop> {
        self.check_key(element)?;
        self.check_write(b"", ttl_ms)?;
        require(self.item(element.as_bytes())?.is_none())?;
        self.write_item(element.as_bytes(), b"", ttl_ms)?;
        Ok(self.add_to_len(1)?)
    }

    pub(super) fn remove_element(&mut self, element: &str) -> Result<(), Stop> {
        require(self.remove_item(element.as_bytes())?)?;
        Ok(self.add_to_len(-1)?)
    }

    /// Executes all operations of a map, or none. Each must have another key.
    pub(super) fn transact(&mut self, steps: Vec<Option<MapStep>>) -> Result<(), Stop> {
        let mut changes = BTreeMap::new();
        for step in steps {
            let (key, change) = self.plan(step.ok_or(Stop::Rejected)?)?;
            self.check_key(&key)?;
            if let Change::Write(value, ttl_ms) = &change {
                self.check_write(value, *ttl_ms)?;
            }
            require(changes.insert(key, change).is_none())?;
        }
        for (key, change) in changes {
            let added = match change {
                Change::Keep => 0,
                Change::Write(value, ttl_ms) => i64::from(self.write_item(key.as_bytes(), &value, ttl_ms)?),
                Change::Remove => -i64::from(self.remove_item(key.as_bytes())?),
            };
            self.add_to_len(added)?;
        }
        Ok(())
    }

    fn plan(&self, step: MapStep) -> Result<(String, Change), Stop> {
        let existing = |key: &str, expected_version| {
            let found = self.item(key.as_bytes())?.ok_or(Stop::Rejected)?;
            require_version(Some(&found), expected_version)
        };
        let missing = |key: &str| require(self.item(key.as_bytes())?.is_none());
        match step {
            MapStep::Put(put) => {
                let found = self.item(put.key.as_bytes())?;
                require_version(found.as_ref(), put.expected_version)?;
                // A put of the same value without a TTL keeps the version, and an earlier TTL.
                let is_same = put.ttl_ms.is_none() && found.is_some_and(|item| item.value == put.value);
                Ok((put.key, if is_same { Change::Keep } else { Change::Write(put.value, put.ttl_ms) }))
            }
            MapStep::Insert(it) => missing(&it.key).map(|()| (it.key, Change::Write(it.value, it.ttl_ms))),
            MapStep::Update(it) => {
                existing(&it.key, it.expected_version).map(|()| (it.key, Change::Write(it.value, it.ttl_ms)))
            }
            MapStep::Remove(it) => existing(&it.key, it.expected_version).map(|()| (it.key, Change::Remove)),
            MapStep::Check(it) if it.expected_version == 0 => {
                missing(&it.key).map(|()| (it.key, Change::Keep))
            }
            MapStep::Check(it) => existing(&it.key, it.expected_version).map(|()| (it.key, Change::Keep)),
        }
    }
}
