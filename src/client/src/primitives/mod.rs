//! The handles of primitives, one module per primitive type.
//!
//! A handle converts a method call to a command or query for the right partition, and decodes the response. Sessions,
//! streams and retries belong to the [`partition`](crate::partition) module.

pub mod bloom;
pub mod count_min;
pub mod counter;
pub mod election;
pub mod hash;
pub mod hyperloglog;
pub mod indexed_map;
pub mod keyspace;
pub mod list;
pub mod lock;
pub mod map;
pub mod multimap;
pub mod objects;
pub mod queue;
pub mod semaphore;
pub mod set;
pub mod stream;
pub mod t_digest;
pub mod top_k;
pub mod value;

mod cache;
mod failure;
mod listing;
mod moves;
mod options;
mod pages;
pub(crate) mod settlement;
mod sketch;
mod span;
mod ttl;
mod versions;
mod waiting;
mod watch;

pub use failure::{DeliveryCounts, DeliveryFailure, FailureCause};
pub use span::Span;
pub use watch::Watched;

use bytes::Bytes;
use synod_types::{ErrorCode, Version};

use crate::error::{Error, Result};

/// Exports the handle of each module, and adds the method of a group that returns it.
macro_rules! handles {
    ($($(#[$doc:meta])* $module:ident::$Handle:ident,)+) => {
        $(pub use $module::$Handle;)+

        impl crate::Group {$(
            $(#[$doc])*
            pub fn $module(&self, name: impl Into<String>) -> $Handle {
                $Handle::new(self, name.into())
            }
        )+}
    };
}

handles! {
    /// Returns a handle of a counter: a signed 64-bit integer.
    counter::Counter,
    /// Returns a handle of a value: a single versioned byte string.
    value::Value,
    /// Returns a handle of a map: string keys with versioned byte strings.
    map::Map,
    /// Returns a handle of a set of strings.
    set::Set,
    /// Returns a handle of a read-write lock with fencing tokens.
    lock::Lock,
    /// Returns a handle of a leader election.
    election::Election,
    /// Returns a handle of a multimap: string keys with sets of strings.
    multimap::MultiMap,
    /// Returns a handle of a hash: string keys with small maps.
    hash::Hash,
    /// Returns a handle of a list of byte strings.
    list::List,
    /// Returns a handle of an indexed map: string keys with byte strings, in the order in which they were added.
    indexed_map::IndexedMap,
    /// Returns a handle of a keyspace: ordered byte keys with their history.
    keyspace::Keyspace,
    /// Returns a handle of an object store: large byte strings under names.
    objects::Objects,
    /// Returns a handle of a queue of byte strings.
    queue::Queue,
    /// Returns a handle of a stream: messages with subjects, which consumers read at their own pace.
    stream::Stream,
    /// Returns a handle of a semaphore.
    semaphore::Semaphore,
    /// Returns a handle of a Bloom filter: remembers items in a few bits for each.
    bloom::Bloom,
    /// Returns a handle of a HyperLogLog: the estimated number of different items.
    hyperloglog::HyperLogLog,
    /// Returns a handle of a count-min sketch: the estimated count of each item.
    count_min::CountMin,
    /// Returns a handle of a list of the most frequent items.
    top_k::TopK,
    /// Returns a handle of a t-digest: the estimated distribution of numbers.
    t_digest::TDigest,
}

/// A byte string and its version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Versioned {
    /// The stored bytes.
    pub value: Bytes,
    /// The version, assigned by the write that stored the bytes.
    pub version: Version,
}

impl Versioned {
    /// The number that [`Map::increment`] has stored. `None` if the value is not a number.
    pub fn number(&self) -> Option<i64> {
        number(&self.value)
    }
}

/// Decodes a 64-bit signed integer in decimal digits.
fn number(stored: &[u8]) -> Option<i64> {
    std::str::from_utf8(stored).ok()?.parse().ok()
}

/// The result of a write.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Written {
    /// The current version.
    pub version: Version,
    /// The previous value and version, if there was one.
    pub previous: Option<Versioned>,
}

/// A text of the wire, where an empty one means none.
fn non_empty(text: String) -> Option<String> {
    (!text.is_empty()).then_some(text)
}

/// The version of data that does not exist.
const ABSENT: Option<Version> = Some(Version(0));

/// The expected version of an operation that needs existing data. On the wire, 0 means no expectation.
fn expected(version: Option<Version>) -> Result<u64> {
    match version {
        ABSENT => {
            let message = "version 0 requires that there is no data, but this operation needs existing data";
            Err(Error::new(ErrorCode::Invalid, message))
        }
        version => Ok(version.unwrap_or_default().get()),
    }
}
