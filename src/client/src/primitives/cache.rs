//! Maps and hashes as caches: their limits and statistics.

use std::time::Duration;

use futures::future::try_join_all;
use synod_proto::primitive::v1 as wire;
use synod_proto::primitive::v1::query::Operation as Read;

use crate::clock::millis;
use crate::error::{Error, Result};
use crate::handle::Handle;

/// Options of a map or hash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// Makes it a cache, which evicts entries [default: all entries stay].
    pub eviction: Option<Eviction>,
}

/// Limits of a cache. When a write exceeds one, entries are evicted until it holds again. An entry is a key with its value, or
/// with all fields of a hash.
///
/// The limits are for the whole cache. Each partition enforces an equal share, rounded up, for its own keys. So a small cache, or
/// one with entries of very different sizes, can evict entries although its total is below the limit.
///
/// A cache can exceed a limit for a moment, by what is written until the eviction is replicated: at most an eighth of the limit,
/// or 1,000 entries and 16 MiB on each partition if that is more. Its size can exceed this while large values replace many small
/// ones. A cache that had more entries when the limit was set is reduced in steps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Eviction {
    /// Maximum number of entries [default: no limit].
    pub max_entries: Option<u64>,
    /// Maximum total size of keys, names of fields, and values [default: no limit].
    pub max_bytes: Option<u64>,
    /// Which entries are evicted first.
    pub policy: Policy,
    /// TTL of writes that have none: 1 millisecond to 10 years [default: no TTL].
    pub default_ttl: Option<Duration>,
}

/// Which entries a cache evicts first. The order is approximate for more than 1,000 entries on a partition. It forgets the reads
/// when the leader of the partition changes, because they are not replicated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Policy {
    /// The entry whose last read or write is the longest ago.
    #[default]
    LeastRecentlyUsed,
    /// The entry with the fewest reads. Earlier reads count less than recent ones.
    LeastFrequentlyUsed,
    /// The entry whose last write is the longest ago.
    Oldest,
}

/// Statistics of a cache. All are 0 if the primitive has no limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stats {
    /// Number of entries.
    pub entries: u64,
    /// Total size of keys, names of fields, and values.
    pub bytes: u64,
    /// Number of reads that found the key, on the current leaders since they started. Approximate.
    pub hits: u64,
    /// Number of reads of missing keys, as [`Stats::hits`].
    pub misses: u64,
    /// Number of evicted entries since the limits were attached.
    pub evictions: u64,
    /// Number of entries and fields whose TTL has ended since the limits were attached.
    pub expirations: u64,
}

impl Options {
    pub(super) fn into_wire(self) -> Option<wire::Eviction> {
        let Eviction { max_entries, max_bytes, policy, default_ttl } = self.eviction?;
        let policy = match policy {
            Policy::LeastRecentlyUsed => wire::eviction::Policy::LeastRecentlyUsed,
            Policy::LeastFrequentlyUsed => wire::eviction::Policy::LeastFrequentlyUsed,
            Policy::Oldest => wire::eviction::Policy::Oldest,
        };
        Some(wire::Eviction {
            max_entries: max_entries.unwrap_or(0),
            max_bytes: max_bytes.unwrap_or(0),
            policy: policy.into(),
            default_ttl_ms: default_ttl.map_or(0, millis),
        })
    }
}

/// The statistics of all partitions together.
pub(super) async fn stats(handle: &Handle, read: fn(wire::StatsRequest) -> Read) -> Result<Stats> {
    let of_each = handle.group.partition_ids().map(|partition| async move {
        let read = read(wire::StatsRequest::default());
        Ok::<_, Error>(handle.read::<wire::StatsResponse>(partition, read).await?.unwrap_or_default())
    });
    let add = |sum: Stats, of: wire::StatsResponse| Stats {
        entries: sum.entries + of.entries,
        bytes: sum.bytes + of.bytes,
        hits: sum.hits + of.hits,
        misses: sum.misses + of.misses,
        evictions: sum.evictions + of.evictions,
        expirations: sum.expirations + of.expirations,
    };
    Ok(try_join_all(of_each).await?.into_iter().fold(Stats::default(), add))
}
