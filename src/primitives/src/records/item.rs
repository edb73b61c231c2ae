//! Stored items of values, maps and sets: data with a version and an optional TTL.

use bytes::Bytes;
use synod_proto::map::v1::Transaction;
use synod_types::{Error, ErrorCode, Index, LogTime, Version};

use crate::engine::context::{Context, Failure, Outcome, View};
use crate::records::keys::{Record, Timer};

const FORMAT: u8 = 1;

// The flags.
const EXPIRING: u8 = 1;
const LOCKED: u8 = 2;
const CHANGES: u8 = 4;
const MISSING: u8 = 8;

/// The lock of a transaction over several partitions on an item of a map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lock {
    pub(crate) transaction: Transaction,
    /// Whether the transaction changes the item if it commits.
    pub(crate) changes: bool,
    /// Whether the item does not exist, and is stored only because of the lock.
    pub(crate) is_missing: bool,
}

/// A stored item.
///
/// Layout, with little-endian integers: format(1) flags(1) version(8) [deadline ms(8)] [lock: partition(4) index(8)] value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Item {
    pub(crate) version: Version,
    /// When the TTL ends; none if the item has no TTL.
    pub(crate) deadline: Option<LogTime>,
    pub(crate) value: Bytes,
    pub(crate) lock: Option<Lock>,
}

impl Item {
    /// Reads the item under a subkey.
    pub(crate) fn read(view: &View<'_>, subkey: &[u8]) -> Outcome<Option<Self>> {
        let stored = view.get(Record::Item, subkey)?;
        stored.map(|stored| Self::decode(Bytes::from_owner(stored))).transpose()
    }

    /// Stores an item in place of `previous`, with the version of this command. The TTL replaces any earlier one.
    /// Without a TTL the item never expires.
    pub(crate) fn write(
        context: &mut Context<'_>,
        subkey: &[u8],
        value: Bytes,
        ttl_ms: Option<u64>,
        previous: Option<&Self>,
    ) -> Outcome<Self> {
        if let Some(timer) = previous.and_then(Self::timer) {
            context.cancel_timer(timer, subkey)?;
        }
        let item = Self {
            version: context.version(),
            deadline: ttl_ms.map(|ttl_ms| context.now().plus_ms(ttl_ms)),
            value,
            lock: None,
        };
        if let Some(deadline) = item.deadline {
            context.set_timer(deadline, subkey)?;
        }
        item.store(context, subkey)?;
        Ok(item)
    }

    /// Stores the item as it is, without its timer.
    pub(crate) fn store(&self, context: &mut Context<'_>, subkey: &[u8]) -> Outcome<()> {
        Ok(context.put(Record::Item, subkey, &self.encode())?)
    }

    /// Whether the item is stored only because of a lock.
    pub(crate) fn is_missing(&self) -> bool {
        self.lock.is_some_and(|lock| lock.is_missing)
    }

    /// Removes the item and its timer.
    pub(crate) fn remove(&self, context: &mut Context<'_>, subkey: &[u8]) -> Outcome<()> {
        if let Some(timer) = self.timer() {
            context.cancel_timer(timer, subkey)?;
        }
        context.delete(Record::Item, subkey)?;
        Ok(())
    }

    /// The timer that ends the TTL. The command that wrote the item has set it.
    pub(crate) fn timer(&self) -> Option<Timer> {
        self.deadline.map(|deadline| Timer { deadline, index: Index(self.version.get()) })
    }

    /// Checks the version that a request expects. An expected version of 0 matches anything.
    pub(crate) fn expect_version(found: Option<&Self>, expected: u64) -> Result<(), Error> {
        let message = match found {
            _ if expected == 0 => return Ok(()),
            Some(item) if item.version.get() == expected => return Ok(()),
            Some(item) => format!("expected version {expected}, but found version {}", item.version),
            None => format!("expected version {expected}, but the key does not exist"),
        };
        Err(Error::new(ErrorCode::Conflict, message))
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let flag = |flag, is_set| if is_set { flag } else { 0 };
        let mut flags = flag(EXPIRING, self.deadline.is_some());
        if let Some(lock) = &self.lock {
            flags |= LOCKED | flag(CHANGES, lock.changes) | flag(MISSING, lock.is_missing);
        }
        let mut bytes = Vec::with_capacity(30 + self.value.len());
        bytes.extend_from_slice(&[FORMAT, flags]);
        bytes.extend_from_slice(&self.version.get().to_le_bytes());
        if let Some(deadline) = self.deadline {
            bytes.extend_from_slice(&deadline.get().to_le_bytes());
        }
        if let Some(Lock { transaction: Transaction { decided_by, begun_at }, .. }) = &self.lock {
            bytes.extend_from_slice(&decided_by.to_le_bytes());
            bytes.extend_from_slice(&begun_at.to_le_bytes());
        }
        bytes.extend_from_slice(&self.value);
        bytes
    }

    pub(crate) fn decode(mut bytes: Bytes) -> Result<Self, Failure> {
        let unreadable = || Failure::unreadable("item");
        let Some([FORMAT, flags, version @ ..]) = bytes.first_chunk::<10>() else {
            return Err(unreadable());
        };
        let (flags, version) = (*flags, Version(u64::from_le_bytes(*version)));
        let mut value = bytes.split_off(10);
        if flags >= 16 || (flags & LOCKED == 0 && flags > EXPIRING) {
            return Err(unreadable());
        }
        let mut deadline = None;
        if flags & EXPIRING != 0 {
            deadline = Some(LogTime(u64::from_le_bytes(*value.first_chunk().ok_or_else(unreadable)?)));
            value = value.split_off(8);
        }
        let mut lock = None;
        if flags & LOCKED != 0 {
            let decided_by = u32::from_le_bytes(*value.first_chunk().ok_or_else(unreadable)?);
            value = value.split_off(4);
            let begun_at = u64::from_le_bytes(*value.first_chunk().ok_or_else(unreadable)?);
            value = value.split_off(8);
            let transaction = Transaction { decided_by, begun_at };
            lock =
                Some(Lock { transaction, changes: flags & CHANGES != 0, is_missing: flags & MISSING != 0 });
        }
        Ok(Self { version, deadline, value, lock })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn decode_restores_encoded_item(
            version: u64, deadline: Option<u64>, value: Vec<u8>, lock: Option<(u32, u64, bool, bool)>,
        ) {
            let lock = lock.map(|(decided_by, begun_at, changes, is_missing)| Lock {
                transaction: Transaction { decided_by, begun_at }, changes, is_missing,
            });
            let deadline = deadline.map(LogTime);
            let item = Item { version: Version(version), deadline, value: value.into(), lock };
            prop_assert_eq!(Item::decode(item.encode().into()).unwrap(), item);
        }

        /// Encoding a decoded item gives the original bytes.
        #[test]
        fn decode_accepts_only_canonical_bytes(flags in 0u8..20, rest: Vec<u8>) {
            let bytes = [&[FORMAT, flags], rest.as_slice()].concat();
            if let Ok(item) = Item::decode(bytes.clone().into()) {
                prop_assert_eq!(item.encode(), bytes);
            }
        }
    }

    /// The layout is persisted: this test changes only together with a new format.
    #[test]
    fn item_layout_is_stable() {
        let value = Bytes::from_static(b"x");
        let mut item = Item { version: Version(5), deadline: None, value, lock: None };
        assert_eq!(item.encode(), b"\x01\x00\x05\0\0\0\0\0\0\0x");
        item.deadline = Some(LogTime(7));
        assert_eq!(item.encode(), b"\x01\x01\x05\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\0x");
        let transaction = Transaction { decided_by: 3, begun_at: 4 };
        item.deadline = None;
        item.lock = Some(Lock { transaction, changes: true, is_missing: false });
        assert_eq!(item.encode(), b"\x01\x06\x05\0\0\0\0\0\0\0\x03\0\0\0\x04\0\0\0\0\0\0\0x");
    }
}
