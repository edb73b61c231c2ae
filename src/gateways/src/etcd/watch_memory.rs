//! The limit on the memory of all watches of a node. A client can open thousands of streams, and keys can be large.

use std::sync::Arc;

use bytes::Bytes;
use synod_proto::etcd::etcdserverpb::WatchCreateRequest;
use synod_proto::etcd::etcdserverpb::watch_create_request::FilterType;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Maximum size of all watches.
const BYTES_MAX: usize = 128 << 20;

/// Size of a watch without its keys.
const WATCH_BYTES: usize = 256;

/// The bytes that are left.
#[derive(Clone)]
pub(super) struct WatchMemory(Arc<Semaphore>);

impl Default for WatchMemory {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(BYTES_MAX)))
    }
}

impl WatchMemory {
    /// Reserves the memory of a watch until the result is dropped. `None` if the limit is reached.
    pub(super) fn reserve(&self, watch: &mut WatchCreateRequest) -> Option<OwnedSemaphorePermit> {
        let bytes = WATCH_BYTES + watch.key.len() + watch.range_end.len();
        let reserved = self.0.clone().try_acquire_many_owned(u32::try_from(bytes).ok()?).ok()?;
        // A decoded key keeps the whole buffer of its request.
        watch.key = Bytes::copy_from_slice(&watch.key);
        watch.range_end = Bytes::copy_from_slice(&watch.range_end);
        // A request can repeat a filter millions of times, and each event is compared with the list.
        let known = [FilterType::Noput.into(), FilterType::Nodelete.into()];
        watch.filters = known.into_iter().filter(|filter| watch.filters.contains(filter)).collect();
        Some(reserved)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watch_keeps_each_known_filter_once() {
        let mut watch = WatchCreateRequest { filters: [1, 7].repeat(1_000), ..Default::default() };
        assert!(WatchMemory::default().reserve(&mut watch).is_some());
        assert_eq!(watch.filters, [1]);
    }
}
