//! Membership changes in the log. Each is one entry, and at most one is not committed.

use bytes::Bytes;
use raft::eraftpb::ConfChangeTransition;
use synod_types::LogIndex;

use super::Replication;
use crate::membership::Swap;
use crate::raft::{change, membership_after};
use crate::{Change, Entry, EntryKind, Membership, Rejected, SnapshotMetadata};

impl Replication {
    /// Whether the log has a membership change that is not applied.
    pub(crate) fn is_changing_members(&self) -> bool {
        self.entries.changes_after(self.applied).next().is_some()
    }

    /// Checks whether this member can propose a change now.
    pub(crate) fn check_change(&self, change: &Change) -> Result<(), Rejected> {
        self.check_can_change()?;
        self.membership.check(change, self.id)
    }

    fn check_can_change(&self) -> Result<(), Rejected> {
        if self.primary.is_none() {
            return Err(Rejected::NotLeader);
        }
        if self.is_changing_members() || !self.is_settled_leader() {
            return Err(Rejected::Busy);
        }
        Ok(())
    }

    /// Appends a change that was checked.
    pub(crate) fn propose_change(&mut self, change: &Change) -> Result<LogIndex, Rejected> {
        self.propose_entry(EntryKind::Membership, change::encode(change, ConfChangeTransition::Auto))
    }

    /// Checks and appends a swap.
    pub(crate) fn propose_swap(&mut self, swap: Swap) -> Result<LogIndex, Rejected> {
        self.check_can_change()?;
        self.membership.check_swap(swap, self.id)?;
        self.propose_entry(EntryKind::Membership, change::encode_swap(swap, ConfChangeTransition::Auto))
    }

    pub(crate) fn apply_membership(&mut self, entry: &Entry) -> Result<(Membership, Bytes), Rejected> {
        let before = SnapshotMetadata { membership: self.membership.clone(), ..SnapshotMetadata::default() };
        let (membership, context) = membership_after(self.id, before, entry)?;
        self.membership.clone_from(&membership);
        self.update_peers();
        Ok((membership, context))
    }
}
