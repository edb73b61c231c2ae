//! Limits the fencing tokens of a backup, so that they outdate no holder of a lock in the running group.

use std::collections::{BTreeMap, BTreeSet};

use synod_client::Group;
use synod_proto::primitive::v1::FenceGuard;
use synod_proto::primitive::v1::undo::{Step, Survey};

use super::transfer::on_all_partitions;
use crate::exit::Failure;

/// How many tokens one command has.
pub(super) const AT_ONCE: usize = 250;

/// The highest tokens that a primitive can get.
pub(super) struct Ceilings {
    /// Every later grant is above this.
    index: u64,
    /// The lowest token that is held, by lock.
    held: BTreeMap<u64, u64>,
}

impl Ceilings {
    /// Asks all partitions, because the ID of a lock does not tell which one has it. Their indexes must be above `index` already.
    pub(super) async fn find(group: &Group, index: u64, locks: BTreeSet<u64>) -> Result<Self, Failure> {
        let mut held = BTreeMap::new();
        for locks in Vec::from_iter(locks).chunks(AT_ONCE) {
            for response in on_all_partitions(group, Step::Survey(Survey { locks: locks.to_vec() })).await? {
                held.extend(locks.iter().copied().zip(response.held_tokens).filter(|(_, token)| *token != 0));
            }
        }
        Ok(Self { index, held })
    }

    pub(super) fn limit(&self, FenceGuard { lock, fence }: FenceGuard) -> FenceGuard {
        let held = self.held.get(&lock).copied().unwrap_or(u64::MAX);
        FenceGuard { lock, fence: fence.min(held).min(self.index) }
    }
}
