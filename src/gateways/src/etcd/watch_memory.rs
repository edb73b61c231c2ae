//! The limits on the memory of all watches of a node. A client can open thousands of streams, and keys can be large.
//!
//! Changes count once, for as long as the feed or any stream keeps them. Only streams that wait for their clients keep them
//! for long, so these streams end when memory is full.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use synod_node::Buffers;
use synod_proto::etcd::etcdserverpb::WatchCreateRequest;
use synod_proto::etcd::etcdserverpb::watch_create_request::FilterType;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};
use tonic::Status;

/// Maximum size of all watches.
const BYTES_MAX: usize = 128 << 20;

/// Size of a watch without its keys.
const WATCH_BYTES: usize = 256;

/// Size of all changes from which on no stream reads more from the replica, and stalled streams end.
const CHANGES_BYTES_FULL: usize = 128 << 20;

/// At this multiple of it, no stream can wait for its client. The feed adds changes also while memory is full.
const EXCEEDED_FACTOR: usize = 4;

/// How many streams read from the replica at the same time. The size of a page is not known before.
const READERS_MAX: usize = 4;

/// How long a stream waits until it can read from the replica, and how often it checks the memory.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// The memory of all watches of a node.
#[derive(Clone)]
pub(super) struct WatchMemory {
    /// The bytes that are left for watches.
    watches: Arc<Semaphore>,
    /// The number of watches.
    count: Arc<AtomicUsize>,
    /// The bytes of all changes.
    changes: Arc<AtomicUsize>,
    readers: Arc<Semaphore>,
    buffers: Buffers,
}

impl WatchMemory {
    pub(super) fn new(buffers: Buffers) -> Self {
        let (watches, readers) = (Arc::new(Semaphore::new(BYTES_MAX)), Arc::new(Semaphore::new(READERS_MAX)));
        Self { watches, count: Arc::default(), changes: Arc::default(), readers, buffers }
    }
}

/// The memory of one watch.
pub(super) struct Reserved {
    _bytes: OwnedSemaphorePermit,
    count: Arc<AtomicUsize>,
}

impl Drop for Reserved {
    fn drop(&mut self) {
        self.count.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Bytes that count as changes until this is dropped.
pub(super) struct Held {
    all: Arc<AtomicUsize>,
    bytes: usize,
}

impl Held {
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.all.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl WatchMemory {
    /// Counts changes, or a list that refers to them.
    pub(super) fn hold(&self, bytes: usize) -> Held {
        self.changes.fetch_add(bytes, Ordering::Relaxed);
        Held { all: self.changes.clone(), bytes }
    }

    /// The size of all changes at which memory is full.
    pub(super) fn full_bytes(&self) -> usize {
        self.buffers.bytes(CHANGES_BYTES_FULL)
    }

    pub(super) fn is_full(&self) -> bool {
        self.changes.load(Ordering::Relaxed) >= self.full_bytes()
    }

    pub(super) fn is_exceeded(&self) -> bool {
        self.changes.load(Ordering::Relaxed) >= EXCEEDED_FACTOR * self.full_bytes()
    }

    /// Waits until a stream can read a page of changes from the replica. Keep the result until the page is counted.
    pub(super) async fn wait_for_space(&self) -> Result<OwnedSemaphorePermit, Status> {
        let waiting = async {
            let reader = self.readers.clone().acquire_owned().await.ok();
            while self.is_full() {
                sleep(CHECK_INTERVAL).await;
            }
            reader
        };
        let reader = timeout(READ_TIMEOUT, waiting).await.ok().flatten();
        reader.ok_or_else(|| Status::unavailable("too many watches read past events: resume the watches"))
    }

    /// Reserves the memory of a watch until the result is dropped. `None` if the limit is reached.
    pub(super) fn reserve(&self, watch: &mut WatchCreateRequest) -> Option<Reserved> {
        let bytes = WATCH_BYTES + watch.key.len() + watch.range_end.len();
        let reserved = self.watches.clone().try_acquire_many_owned(u32::try_from(bytes).ok()?).ok()?;
        // A decoded key keeps the whole buffer of its request.
        watch.key = Bytes::copy_from_slice(&watch.key);
        watch.range_end = Bytes::copy_from_slice(&watch.range_end);
        // A request can repeat a filter millions of times, and each event is compared with the list.
        let known = [FilterType::Noput.into(), FilterType::Nodelete.into()];
        watch.filters = known.into_iter().filter(|filter| watch.filters.contains(filter)).collect();
        self.count.fetch_add(1, Ordering::Relaxed);
        Some(Reserved { _bytes: reserved, count: self.count.clone() })
    }

    /// The number of watches.
    pub(super) fn count(&self) -> usize {
        self.count.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watch_keeps_each_known_filter_once() {
        let mut watch = WatchCreateRequest { filters: [1, 7].repeat(1_000), ..Default::default() };
        assert!(WatchMemory::new(Default::default()).reserve(&mut watch).is_some());
        assert_eq!(watch.filters, [1]);
    }
}
