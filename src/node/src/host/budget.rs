//! The memory and the disk that the replicas of a node in a set share. Before each step, a replica reports its use, and learns that
//! of the others.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use synod_replica::internal::{Neighbors, Replica};

/// One part in this number of the volume is divided evenly, so that a full partition does not stop a small one.
const GUARANTEED_SHARE: u64 = 8;
const GUARANTEED_BYTES_MAX: u64 = 256 << 20;

/// The sums over all replicas.
#[derive(Default)]
pub(super) struct Budget {
    replicas: AtomicU64,
    state_bytes: AtomicU64,
    reserve_bytes: AtomicU64,
    unused_bytes: AtomicU64,
}

/// What one replica contributes to the sums. It ends when this is dropped.
pub(crate) struct Share {
    budget: Arc<Budget>,
    shares_state_limit: bool,
    state_bytes: u64,
    /// The free space that the replica needs to go on.
    reserve_bytes: u64,
    /// The part of its guaranteed space that it does not use yet.
    unused_bytes: u64,
}

/// Replaces one part of a sum.
fn replace(sum: &AtomicU64, part: &mut u64, new: u64) {
    if *part != new {
        sum.fetch_add(new.wrapping_sub(std::mem::replace(part, new)), Relaxed);
    }
}

impl Share {
    pub(super) fn new(budget: &Arc<Budget>, shares_state_limit: bool) -> Self {
        budget.replicas.fetch_add(1, Relaxed);
        Self { budget: budget.clone(), shares_state_limit, state_bytes: 0, reserve_bytes: 0, unused_bytes: 0 }
    }

    /// Reports the use of a replica whose log needs `segment_bytes`, on a volume of `total_bytes`.
    pub(super) fn report(&mut self, replica: &Replica, segment_bytes: u64, total_bytes: u64) {
        let store = replica.machine().store();
        let stored_bytes = store.bytes() + store.disk_bytes() + store.payload_bytes();
        self.set(store.bytes(), stored_bytes, replica.reserve_bytes() + segment_bytes, total_bytes);
    }

    fn set(&mut self, state_bytes: u64, stored_bytes: u64, reserve_bytes: u64, total_bytes: u64) {
        let budget = &self.budget;
        let guaranteed =
            (total_bytes / GUARANTEED_SHARE / budget.replicas.load(Relaxed)).min(GUARANTEED_BYTES_MAX);
        replace(&budget.state_bytes, &mut self.state_bytes, state_bytes);
        replace(&budget.reserve_bytes, &mut self.reserve_bytes, reserve_bytes);
        replace(&budget.unused_bytes, &mut self.unused_bytes, guaranteed.saturating_sub(stored_bytes));
    }

    pub(super) fn neighbors(&self) -> Neighbors {
        let state_bytes = self.budget.state_bytes.load(Relaxed) - self.state_bytes;
        Neighbors {
            replicas: self.budget.replicas.load(Relaxed) - 1,
            state_bytes: if self.shares_state_limit { state_bytes } else { 0 },
        }
    }

    /// The free space that this replica must leave to the others.
    pub(super) fn claimed_bytes(&self) -> u64 {
        let reserves = self.budget.reserve_bytes.load(Relaxed) - self.reserve_bytes;
        if self.unused_bytes > 0 { reserves } else { reserves + self.budget.unused_bytes.load(Relaxed) }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.set(0, 0, 0, 0);
        self.budget.replicas.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_replica_leaves_the_reserve_and_the_guaranteed_space_of_a_small_one() {
        let budget = Arc::default();
        let (mut large, mut small) = (Share::new(&budget, true), Share::new(&budget, true));
        large.set(900, 5_000, 1_000, 16_000);
        small.set(10, 300, 50, 16_000);
        assert_eq!((large.claimed_bytes(), small.claimed_bytes()), (50 + 700, 1_000));
        assert_eq!(small.neighbors(), Neighbors { replicas: 1, state_bytes: 900 });
        drop(large);
        assert_eq!((small.neighbors(), small.claimed_bytes()), (Neighbors::default(), 0));
    }
}
