//! Limits the fencing tokens of a backup, so that they outdate no holder of a lock in the running group.

use std::collections::{BTreeMap, BTreeSet};

use synod_client::Group;
use synod_client::internal::undo_step;
use synod_proto::primitive::v1::undo::{Step, Survey};
use synod_proto::primitive::v1::{FenceGuard, Undo};

use super::transfer::partitions;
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
        for partition in partitions(group).filter(|_| !locks.is_empty()) {
            let mut tokens_from = Some(0);
            while tokens_from.is_some() {
                let survey = Undo { id: 0, step: Some(Step::Survey(Survey { tokens_from })) };
                let page = undo_step(group, partition, None, survey).await?;
                // A name has only one type, so each ID appears once.
                let tokens = page.held_tokens.iter().filter(|token| locks.contains(&token.lock));
                held.extend(tokens.map(|token| (token.lock, token.fence)));
                tokens_from = page.next_tokens;
            }
        }
        Ok(Self { index, held })
    }

    pub(super) fn limit(&self, FenceGuard { lock, fence }: FenceGuard) -> FenceGuard {
        let held = self.held.get(&lock).copied().unwrap_or(u64::MAX);
        FenceGuard { lock, fence: fence.min(held).min(self.index) }
    }
}
