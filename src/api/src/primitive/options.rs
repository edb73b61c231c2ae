//! Options of primitives. Each type has its own, and some types have none.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Options of a keyspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct KeyspaceOptions {
    /// Number of versions of each key that remain after a compaction. A write removes no versions: also set `maxAgeMs` to compact
    /// automatically. 1 to 64. Defaults to 1.
    #[serde(default = "one")]
    #[schemars(range(min = 1, max = 64))]
    pub history: u32,

    /// Time in milliseconds from the replacement of a revision until it is compacted. At least 1000. Defaults to 0: no limit.
    #[serde(default)]
    #[schemars(range(max = 315_360_000_000_u64))]
    pub max_age_ms: u64,
}

/// Options of a Bloom filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BloomOptions {
    /// Expected number of items. The filter grows when it is full. 1 to 10000000. Defaults to 10000.
    #[serde(default = "ten_thousand")]
    #[schemars(range(min = 1, max = 10_000_000))]
    pub capacity: u32,

    /// Maximum number of false positives per million checks. 1 to 250000. Defaults to 10000,
    /// which is 1%.
    #[serde(default = "ten_thousand")]
    #[schemars(range(min = 1, max = 250_000))]
    pub errors_per_million: u32,
}

/// Options of a map or hash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct CacheOptions {
    /// Uses the primitive as a cache, which evicts entries when it exceeds a limit. Without this field, it keeps all entries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub eviction: Option<EvictionSpec>,
}

/// Limits of a cache. They are for all partitions together: each of them enforces an equal share for its own keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct EvictionSpec {
    /// Maximum number of entries. 1 to 1000000000000. Without this field, there is no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = LIMIT_MAX))]
    pub max_entries: Option<u64>,

    /// Maximum total size of keys and values, in bytes. 1 to 1000000000000. Without this field, there is no limit.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "crate::size::optional")]
    #[schemars(range(min = 1, max = LIMIT_MAX))]
    pub max_bytes: Option<u64>,

    /// Eviction policy: `LeastRecentlyUsed`, `LeastFrequentlyUsed` or `Oldest`, by the last write. Defaults to
    /// LeastRecentlyUsed.
    #[serde(default)]
    pub policy: EvictionPolicy,

    /// TTL of writes that have none, in milliseconds. 1 to 315360000000 (ten years). Without this field, they do not expire.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 315_360_000_000_u64))]
    pub default_ttl_ms: Option<u64>,
}

/// The order in which a cache evicts entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum EvictionPolicy {
    /// The entry whose last read or write is the longest ago.
    #[default]
    LeastRecentlyUsed,
    /// The entry with the fewest reads.
    LeastFrequentlyUsed,
    /// The entry whose last write is the longest ago.
    Oldest,
}

/// Maximum of other limits.
const LIMIT_MAX: u64 = 1_000_000_000_000;

/// Options that differ only in their descriptions.
macro_rules! collection_options {
    ($($(#[$doc:meta])* $name:ident { $(#[$len:meta])* max_len, $(#[$ttl:meta])* default_ttl_ms, })*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
        #[serde(rename_all = "camelCase")]
        pub struct $name {
            $(#[$len])*
            #[serde(default)]
            #[schemars(range(max = LIMIT_MAX))]
            pub max_len: u64,

            $(#[$ttl])*
            #[serde(default)]
            #[schemars(range(max = 315_360_000_000_u64))]
            pub default_ttl_ms: u64,
        }
    )*};
}

collection_options! {
    /// Options of a list.
    ListOptions {
        /// Maximum number of values. Defaults to 0: no limit.
        max_len,
        /// TTL in milliseconds of a new list that has none of its own. Defaults to 0: no expiry.
        default_ttl_ms,
    }
    /// Options of a multimap.
    MultiMapOptions {
        /// Maximum number of values of each key. Defaults to 0: no limit.
        max_len,
        /// TTL in milliseconds of a new key that has none of its own. Defaults to 0: no expiry.
        default_ttl_ms,
    }
    /// Options of an indexed map.
    IndexedMapOptions {
        /// Maximum number of entries. Defaults to 0: no limit.
        max_len,
        /// TTL in milliseconds of a new entry that has none of its own. Defaults to 0: no expiry.
        default_ttl_ms,
    }
    /// Options of an object store.
    ObjectsOptions {
        /// Maximum number of objects. Defaults to 0: no limit.
        max_len,
        /// TTL in milliseconds of a new object that has none of its own. Defaults to 0: no expiry.
        default_ttl_ms,
    }
}

/// Options of a counter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct CounterOptions {
    /// TTL in milliseconds of a counter that changes from 0, unless it has its own. Defaults to 0: no expiry.
    #[serde(default)]
    #[schemars(range(max = 315_360_000_000_u64))]
    pub default_ttl_ms: u64,
}

/// Options of a set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SetOptions {
    /// TTL in milliseconds of an element that has none of its own. Defaults to 0: no expiry.
    #[serde(default)]
    #[schemars(range(max = 315_360_000_000_u64))]
    pub default_ttl_ms: u64,
}

/// Options of a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct QueueOptions {
    /// Maximum number of messages, with delayed and received ones and dead letters. Defaults to 0: no limit.
    #[serde(default)]
    #[schemars(range(max = LIMIT_MAX))]
    pub max_len: u64,

    /// TTL in milliseconds of messages that have none of their own. Defaults to 0: no expiry.
    #[serde(default)]
    #[schemars(range(max = 315_360_000_000_u64))]
    pub default_ttl_ms: u64,

    /// Messages that were delivered this often become dead letters, unless the client sets a limit. Defaults to 0: no limit.
    #[serde(default)]
    #[schemars(range(max = 1_000_000))]
    pub max_deliveries: u32,
}

/// Options of a semaphore.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SemaphoreOptions {
    /// Number of permits that can be in use at once. Replaces the limits of clients. Defaults to 0: clients set the limit.
    #[serde(default)]
    #[schemars(range(max = 4_294_967_296_u64))]
    pub limit: u64,
}

/// Options of a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct StreamOptions {
    /// Filters for the subjects of messages, for example `orders.>`. Up to 64. Defaults to all subjects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 255)))]
    pub subjects: Vec<String>,

    /// When messages are removed before they exceed a limit. `Limits`: never. `Interest`: after all consumers have
    /// acknowledged them. `WorkQueue`: after one consumer has acknowledged them. Defaults to Limits. Immutable after the
    /// first use.
    #[serde(default)]
    pub retention: StreamRetention,

    /// Maximum number of messages. Defaults to 0: no limit.
    #[serde(default)]
    #[schemars(range(max = LIMIT_MAX))]
    pub max_messages: u64,

    /// Maximum size of all messages in bytes, with 64 bytes for each. Defaults to 0: no limit.
    #[serde(default, deserialize_with = "crate::size::deserialize")]
    #[schemars(range(max = LIMIT_MAX))]
    pub max_bytes: u64,

    /// Maximum number of messages of each subject. Defaults to 0: no limit.
    #[serde(default)]
    #[schemars(range(max = LIMIT_MAX))]
    pub max_messages_per_subject: u64,

    /// Time in milliseconds until a message is removed. At least 100. Defaults to 0: no limit.
    #[serde(default)]
    #[schemars(range(max = 315_360_000_000_u64))]
    pub max_age_ms: u64,

    /// Maximum size of a message in bytes. Defaults to 0: the limit of the group.
    #[serde(default, deserialize_with = "crate::size::deserialize")]
    #[schemars(range(max = LIMIT_MAX))]
    pub max_message_bytes: u64,

    /// Maximum number of consumers. 1 to 1000. Defaults to 1000.
    #[serde(default = "thousand")]
    #[schemars(range(min = 1, max = 1000))]
    pub max_consumers: u64,

    /// Whether to reject new messages that exceed a limit, instead of removing the oldest ones. With the retention Interest or
    /// WorkQueue, a new limit rejects them unless `discardOld` is set. Defaults to false.
    #[serde(default)]
    pub reject_new: bool,

    /// Whether to remove the oldest messages at a limit, even if consumers wait for them. Not with `rejectNew`. Requires
    /// feature level 6. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub discard_old: bool,

    /// Time in milliseconds in which a message ID prevents duplicates. 100 to 86400000. Defaults to 120000.
    #[serde(default = "two_minutes")]
    #[schemars(range(min = 100, max = 86_400_000))]
    pub duplicate_window_ms: u64,
}

/// When messages of a stream are removed before they exceed a limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum StreamRetention {
    /// Never.
    #[default]
    Limits,
    /// After all consumers have acknowledged them.
    Interest,
    /// After one consumer has acknowledged them.
    WorkQueue,
}

/// Options of a HyperLogLog.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HyperLogLogOptions {
    /// Base-2 logarithm of the size. 10 (1 KiB, standard error 3.3%) to 16 (64 KiB, 0.4%). Defaults to 14.
    #[serde(default = "fourteen")]
    #[schemars(range(min = 10, max = 16))]
    pub precision: u32,
}

/// Options of a count-min sketch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct CountMinOptions {
    /// Cells in each row. The error bound of an estimate is 2 / width of the sum of all counts. Width x depth is
    /// at most 262144. Defaults to 2000.
    #[serde(default = "two_thousand")]
    #[schemars(range(min = 1, max = 262_144))]
    pub width: u32,

    /// Number of rows. An estimate exceeds the error bound with a probability of 1 / 2^depth. 1 to 32. Defaults to 7.
    #[serde(default = "seven")]
    #[schemars(range(min = 1, max = 32))]
    pub depth: u32,
}

/// Options of a list of the most frequent items.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TopKOptions {
    /// Length of the list. 1 to 1000. Defaults to 10.
    #[serde(default = "ten")]
    #[schemars(range(min = 1, max = 1_000))]
    pub k: u32,

    /// Cells in each row. More cells give better counts. Width x depth is at most 65536. Defaults to 16 x k, and at least 256.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65_536))]
    pub width: Option<u32>,

    /// Number of rows. 1 to 16. Defaults to 4.
    #[serde(default = "four")]
    #[schemars(range(min = 1, max = 16))]
    pub depth: u32,

    /// Decay of counts. Another item in the same cell decreases a count of n with a probability of
    /// (decayPercent / 100)^n. 50 to 95. Defaults to 90.
    #[serde(default = "ninety")]
    #[schemars(range(min = 50, max = 95))]
    pub decay_percent: u32,
}

/// Options of a t-digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TDigestOptions {
    /// Accuracy of the digest. Twice the value halves the errors and doubles the size. 20 to 500. Defaults to 100.
    #[serde(default = "hundred")]
    #[schemars(range(min = 20, max = 500))]
    pub compression: u32,
}

/// Functions that return the defaults.
macro_rules! defaults {
    ($($name:ident: $type:ty = $value:literal),*) => {$(
        const fn $name() -> $type {
            $value
        }
    )*};
}

defaults!(
    one: u32 = 1,
    four: u32 = 4,
    seven: u32 = 7,
    ten: u32 = 10,
    fourteen: u32 = 14,
    ninety: u32 = 90,
    hundred: u32 = 100,
    thousand: u64 = 1_000,
    two_minutes: u64 = 120_000,
    two_thousand: u32 = 2_000,
    ten_thousand: u32 = 10_000
);
