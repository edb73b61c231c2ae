//! Caches: maps and hashes with limits, which evict entries to hold them.
//!
//! The leader chooses the entries to evict, because reads are not in the log, and proposes an `Evict` command. It removes an
//! entry only if its version is still the same, and only while the cache exceeds a limit. So a limit can be exceeded for a
//! moment: by the entries that are written until the command is applied. At a second limit, which is an eighth higher, writes
//! remove as many entries as they add, in the order of the keys, and a few more if the size is above its limit.
//!
//! An option attaches the limits while the primitive is in use. Its existing entries are then counted in steps.
//!
//! A primitive without limits pays nothing: the record that every command reads anyway says whether there are limits.

mod configure;
mod evict;
mod leader;
mod stats;

#[cfg(test)]
mod tests;

pub(crate) use configure::{
    COUNT, check, configure, continue_count, count_now, forget, is_cache, would_evict,
};
pub(crate) use evict::{evict, hold_bound};
pub use leader::{CacheExcess, cache_entries, cache_excess, caches, crowded_caches};
pub(crate) use stats::stats;

use prost::Message as _;
use synod_proto::primitive::v1::Eviction;
use synod_storage::state::{Blob, Fault, StateRead, StateStore, Table};
use synod_types::{PastFeature, PrimitiveId};

use crate::engine::context::{Failure, Outcome, View, decode};
use crate::engine::timers::StoredTimer;
use crate::records::keys;

const FORMAT: u8 = 1;

/// How far a cache can exceed its limits at least before writes evict entries themselves.
const ENTRIES_ABOVE: u64 = 1_000;
const BYTES_ABOVE: u64 = 16 << 20;

/// The state of a cache on this partition. The tags are persisted: they and their meaning never change.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Cache {
    /// The limits, with the share of this partition.
    #[prost(message, required, tag = "1")]
    limits: Eviction,
    #[prost(uint64, tag = "2")]
    entries: u64,
    #[prost(uint64, tag = "3")]
    bytes: u64,
    #[prost(uint64, tag = "4")]
    evictions: u64,
    #[prost(uint64, tag = "5")]
    expirations: u64,
    /// Entries from this key on are not counted yet. Not set if all are.
    #[prost(bytes = "vec", optional, tag = "6")]
    uncounted: Option<Vec<u8>>,
    /// The timer that continues to count.
    #[prost(message, optional, tag = "7")]
    timer: Option<StoredTimer>,
    /// Where a write looks for entries to evict.
    #[prost(bytes = "vec", tag = "8")]
    next: Vec<u8>,
}

/// An entry of a cache.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CacheEntry {
    /// The key.
    pub key: Vec<u8>,
    /// The version, assigned by the last write.
    pub version: u64,
    /// The size that counts toward the limit.
    pub bytes: u64,
    /// Whether a transaction has locked the entry. Then it cannot be evicted.
    pub is_locked: bool,
}

/// Some entries of a cache, in the order of their keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CacheEntries {
    /// The entries. There can be none although more follow.
    pub entries: Vec<CacheEntry>,
    /// Where to continue. Not set at the end.
    pub next: Option<Vec<u8>>,
}

impl CacheEntries {
    /// Reads at most `max` records. `read` decodes an entry, or returns `None` if it no longer exists.
    pub(crate) fn read(
        records: impl Iterator<Item = Result<(Vec<u8>, Blob), Fault>>,
        max: usize,
        read: impl Fn(Vec<u8>, Blob) -> Outcome<Option<CacheEntry>>,
    ) -> Outcome<Self> {
        let mut found = Self::default();
        for (number, record) in records.enumerate() {
            let (key, stored) = record?;
            if number == max {
                found.next = Some(key);
                break;
            }
            found.entries.extend(read(key, stored)?);
        }
        Ok(found)
    }
}

const fn exceeds(size: u64, max: u64) -> bool {
    max != 0 && size > max
}

/// Rejects an entry with `Invalid` if it alone exceeds the limit of a cache: all others would be evicted, and then this one.
pub(crate) fn check_fit(view: &View<'_>, entry_bytes: u64) -> Outcome<()> {
    let max = view.cache_bytes;
    if !exceeds(entry_bytes, max) || view.environment.replays_before(PastFeature::CacheEntryLimit) {
        return Ok(());
    }
    let message = format!(
        "the entry would have {entry_bytes} bytes, but the cache holds at most {max} on each partition: store less under \
         this key, or raise max_bytes"
    );
    Err(Failure::invalid_field("max_bytes", message))
}

impl Cache {
    pub(crate) fn read(store: &dyn StateRead, primitive: PrimitiveId) -> Outcome<Option<Self>> {
        let stored = store.get(Table::Registry, &keys::registry_cache(primitive))?;
        stored.map(|stored| decode(stored, "cache")).transpose()
    }

    /// Stores the state, and whether the leader must evict entries.
    pub(crate) fn write(&self, store: &mut dyn StateStore, primitive: PrimitiveId) -> Outcome<()> {
        let mut record = vec![FORMAT];
        self.encode_raw(&mut record);
        store.put(Table::Registry, &keys::registry_cache(primitive), &record)?;
        let mark = keys::registry_crowded(primitive);
        if self.is_crowded() {
            store.put(Table::Registry, &mark, &[FORMAT])?;
        } else {
            store.delete(Table::Registry, &mark)?;
        }
        Ok(())
    }

    /// The TTL of writes that have none.
    pub(crate) fn default_ttl_ms(&self) -> Option<u64> {
        Some(self.limits.default_ttl_ms).filter(|ttl_ms| *ttl_ms != 0)
    }

    /// The maximum size of all entries on this partition. 0: no limit.
    pub(crate) const fn max_bytes(&self) -> u64 {
        self.limits.max_bytes
    }

    /// Counts a change of an entry, from its size before to its size afterward. An entry that does not exist has no size.
    pub(crate) fn resize(&mut self, key: &[u8], before: Option<u64>, after: Option<u64>) {
        if self.uncounted.as_deref().is_some_and(|uncounted| key >= uncounted) {
            return;
        }
        let change = |count: u64, before: u64, after: u64| count.saturating_add(after).saturating_sub(before);
        self.entries = change(self.entries, before.is_some().into(), after.is_some().into());
        self.bytes = change(self.bytes, before.unwrap_or(0), after.unwrap_or(0));
    }

    /// Counts an entry or field whose TTL has ended.
    pub(crate) const fn expired(&mut self) {
        self.expirations += 1;
    }

    /// Forgets the sizes of all entries, because they were cleared.
    pub(crate) fn clear(&mut self) {
        (self.entries, self.bytes, self.uncounted) = (0, 0, None);
    }

    /// The number and total size of the entries.
    pub(crate) const fn size(&self) -> (u64, u64) {
        (self.entries, self.bytes)
    }

    /// Whether an entry can get this size without an eviction. One that does not exist has no size before.
    pub(crate) fn has_room(&self, before: Option<u64>, after: u64) -> bool {
        let added_bytes = after.saturating_sub(before.unwrap_or(0));
        let is_too_many = before.is_none() && exceeds(self.entries + 1, self.limits.max_entries);
        let is_too_large =
            added_bytes > 0 && exceeds(self.bytes.saturating_add(added_bytes), self.limits.max_bytes);
        !is_too_many && !is_too_large
    }

    /// Whether the cache exceeds a limit.
    const fn is_crowded(&self) -> bool {
        exceeds(self.entries, self.limits.max_entries) || exceeds(self.bytes, self.limits.max_bytes)
    }

    /// Whether the cache has grown since it had this size, although it exceeds a limit by an eighth.
    fn grows_too_much(&self, (entries, bytes): (u64, u64)) -> bool {
        let exceeds =
            |size: u64, max: u64, above: u64| max != 0 && size > max.saturating_add(above.max(max / 8));
        (self.entries > entries && exceeds(self.entries, self.limits.max_entries, ENTRIES_ABOVE))
            || (self.bytes > bytes && exceeds(self.bytes, self.limits.max_bytes, BYTES_ABOVE))
    }
}
