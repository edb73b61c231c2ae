//! The parts of the simulated group that are specific to [`Raft`].

use super::*;
use crate::tests::lockstep::{self, Member, Simulated};

pub(super) type Group = lockstep::Group<Raft>;

impl Simulated for Raft {
    const REPORTS_SENT_SNAPSHOTS: bool = false;

    fn start(now: Monotonic, id: MemberId, options: Options, disk: Start) -> Result<Self, Rejected> {
        Self::new(now, id, options, disk)
    }

    /// Reports a snapshot at the commit index. The disk keeps all entries.
    fn save_snapshot(member: &mut Member<Self>) {
        let index = member.protocol.commit();
        let term = Term(member.protocol.node.raft.raft_log.term(index.get()).unwrap());
        let snapshot = SnapshotMetadata { index, term, membership: member.membership.clone() };
        member.protocol.snapshot_saved(snapshot, index);
    }
}

impl Group {
    /// The latest leader that can serve requests.
    pub(super) fn leader(&self) -> Option<u64> {
        let settled =
            self.members.keys().copied().filter(|number| self[*number].protocol.is_settled_leader());
        settled.max_by_key(|number| self[*number].protocol.term())
    }

    pub(super) fn elect(&mut self) -> u64 {
        self.run_until("a leader", |group| group.leader().is_some());
        self.leader().unwrap()
    }

    /// Reports to all members that this one has probably crashed.
    pub(super) fn all_suspect(&mut self, suspected: u64) {
        for member in self.members.values_mut() {
            member.protocol.suspect(self.now, id(suspected));
        }
    }
}
