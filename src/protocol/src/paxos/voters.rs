//! The voters whose quorums count.
//!
//! Unlike majorities, flexible quorums of two memberships need not intersect even if these differ by one voter. With an
//! accept quorum of 2, the voters `a b c` out of `a b c d` can elect a leader, while `d` and a new voter `e` commit a write.
//!
//! So a change counts as soon as it is in the log. Until a member knows that the change is committed, it needs quorums of
//! both the old and the new voters. A candidate without the change needs an election quorum of the old voters. If the change
//! is committed, one of these has it and rejects the candidate. This holds for any two sets, so a swap is one entry, too.

use std::collections::BTreeSet;

use synod_types::{MemberId, Quorums};

use super::Paxos;
use crate::raft::change;
use crate::replication::Quorum;

impl Paxos {
    /// Adapts the voters to the log and the commit index. A leader whose removal is committed steps down.
    pub(super) fn update_voters(&mut self) {
        let core = &self.core;
        if !core.is_changing_members() && self.voters == std::slice::from_ref(&core.membership.voters) {
            return;
        }
        let voters = self.voters_of_log();
        if voters == self.voters {
            return;
        }
        if voters.iter().any(|set| !self.voters.contains(set)) {
            // The earlier promises do not prevent an election by the new voters.
            self.core.revoke_lease();
        }
        self.voters = voters;
        if self.core.primary.is_some() && !self.is_voter(self.core.id) {
            self.lose_leader();
        }
        self.core.require(self.write_quorums());
    }

    /// The voters at the commit index, and after each later change.
    fn voters_of_log(&self) -> Vec<Vec<MemberId>> {
        let (mut sets, mut voters) = (Vec::new(), self.core.membership.voters.clone());
        for entry in self.core.entries.changes_after(self.core.applied) {
            if entry.index > self.core.commit {
                sets.push(voters.clone());
            }
            change::apply_to_voters(entry, &mut voters);
        }
        sets.push(voters);
        sets.dedup();
        sets
    }

    pub(super) fn is_voter(&self, member: MemberId) -> bool {
        self.voters.iter().any(|set| set.contains(&member))
    }

    /// The old and new voters.
    pub(super) fn all_voters(&self) -> BTreeSet<MemberId> {
        self.voters.iter().flatten().copied().collect()
    }

    fn sizes(&self, voters: &[MemberId]) -> Quorums {
        Quorums::of(voters.len(), self.core.membership.accept_quorum)
    }

    /// The quorums that commit an entry, confirm a read and grant a lease.
    pub(super) fn write_quorums(&self) -> Vec<Quorum> {
        let quorum = |set: &Vec<MemberId>| Quorum { members: set.clone(), needed: self.sizes(set).write };
        self.voters.iter().map(quorum).collect()
    }

    /// Whether the members that agree can elect a leader.
    pub(super) fn can_elect(&self, agrees: &dyn Fn(MemberId) -> bool) -> bool {
        let count = |set: &[MemberId]| set.iter().filter(|voter| agrees(**voter)).count();
        self.voters.iter().all(|set| count(set) >= self.sizes(set).election)
    }
}
