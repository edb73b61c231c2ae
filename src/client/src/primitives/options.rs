//! The options that lists, multimaps and objects share.

use std::num::NonZeroU64;
use std::time::Duration;

use synod_proto::primitive::v1::CollectionOptions;

use crate::clock::millis;

/// Options of a list, a multimap or objects. Changes apply to later writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// Maximum number of values of a list or of one key of a multimap, or of objects. Writes that add more fail with
    /// [`ErrorCode::ResourceExhausted`](synod_types::ErrorCode::ResourceExhausted).
    pub max_len: Option<NonZeroU64>,
    /// TTL of a new list, key or object that has none of its own, at most 10 years.
    pub default_ttl: Option<Duration>,
}

impl Options {
    pub(super) fn into_wire(self) -> CollectionOptions {
        CollectionOptions {
            max_len: self.max_len.map_or(0, NonZeroU64::get),
            default_ttl_ms: self.default_ttl.map_or(0, |ttl| millis(ttl).max(1)),
        }
    }
}
