//! The size of the buffers that the replicas of a node share. See [`synod_replica::buffer_bytes`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

/// Sizes buffers by the limits of all states on a node. Cloning is cheap. Until a replica runs, buffers have their maximum size.
#[derive(Clone, Debug, Default)]
pub struct Buffers(Arc<StateLimits>);

#[derive(Debug, Default)]
struct StateLimits {
    by_replica: Mutex<BTreeMap<String, u64>>,
    /// 0 without replicas.
    total: AtomicU64,
}

impl Buffers {
    /// The size of a buffer with this maximum size.
    pub fn bytes(&self, max: usize) -> usize {
        synod_replica::buffer_bytes(self.state_bytes(), max)
    }

    /// The limit of all states together.
    pub(crate) fn state_bytes(&self) -> u64 {
        Some(self.0.total.load(Ordering::Relaxed)).filter(|total| *total > 0).unwrap_or(u64::MAX)
    }

    /// Sets the limit of a replica's state.
    pub(crate) fn set_state_bytes(&self, replica: &str, bytes: u64) {
        let mut by_replica = self.0.by_replica.lock();
        by_replica.insert(replica.to_owned(), bytes);
        self.0.total.store(by_replica.values().copied().fold(0, u64::saturating_add), Ordering::Relaxed);
    }
}
