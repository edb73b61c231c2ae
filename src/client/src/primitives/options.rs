//! The options that several types share.

use std::num::NonZeroU64;
use std::time::Duration;

use synod_proto::primitive::v1::{self as wire, CollectionOptions, Describe, DescribeResponse};

use crate::Consistency;
use crate::clock::millis;
use crate::error::Result;
use crate::handle::Handle;

impl Handle {
    /// The current options, which the name partition has.
    pub(crate) async fn stored_options(&self) -> Result<Option<wire::Options>> {
        let mut handle = self.clone();
        handle.consistency = Consistency::Linearizable;
        let (application, name) = (handle.group.application().to_owned(), handle.name().to_owned());
        let describe =
            wire::query::Operation::Describe(Describe { application, name, ..Describe::default() });
        let found: Option<DescribeResponse> = handle.read(handle.name_partition(), describe).await?;
        Ok(found.unwrap_or_default().primitives.into_iter().find_map(|found| found.options))
    }
}

/// Options of a list, a multimap, an indexed map or objects. Changes apply to later writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// Maximum number of values of a list or of one key of a multimap, of entries, or of objects. Writes that add more fail with
    /// [`ErrorCode::ResourceExhausted`](synod_types::ErrorCode::ResourceExhausted).
    pub max_len: Option<NonZeroU64>,
    /// TTL of a new list, key, entry or object that has none of its own, at most 10 years.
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

/// Options of a counter or set. Changes apply to later writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TtlOptions {
    /// TTL of an element, or of a counter that changes from 0, unless it has its own. At most 10 years.
    ///
    /// The TTL of a counter keeps running if a write sets the counter to 0. The next change from 0 does not restart it.
    pub default_ttl: Option<Duration>,
}

impl TtlOptions {
    pub(super) fn into_wire(self) -> wire::TtlOptions {
        wire::TtlOptions { default_ttl_ms: self.default_ttl.map_or(0, |ttl| millis(ttl).max(1)) }
    }
}
