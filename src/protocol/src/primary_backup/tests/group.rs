//! The parts of the simulated group that are specific to [`Log`].

use super::*;
use crate::tests::lockstep::{self, Member, Simulated};

pub(super) type Group = lockstep::Group<Log>;

impl Simulated for Log {
    const REPORTS_SENT_SNAPSHOTS: bool = true;

    fn start(now: Monotonic, id: MemberId, options: Options, disk: Start) -> Result<Self, Rejected> {
        Self::new(now, id, options, disk)
    }

    /// Takes a snapshot after the last applied entry, and keeps no entry before it.
    fn save_snapshot(member: &mut Member<Self>) {
        let index = member.protocol.core.applied;
        let term = member.protocol.core.entries.term(index).unwrap();
        let snapshot = SnapshotMetadata { index, term, membership: member.membership.clone() };
        member.protocol.snapshot_saved(snapshot.clone(), index.next());
        member.disk.entries.retain(|entry| entry.index > index);
        member.disk.snapshot = snapshot;
    }

    fn check_committed(group: &Group, entry: &Entry) {
        for Member { disk, .. } in group.register.members.iter().filter_map(|it| group.members.get(&it.get()))
        {
            let is_durable = disk.snapshot.index >= entry.index || disk.entries.contains(entry);
            assert!(is_durable, "{entry:?} is committed, but not on the disk of every member");
        }
    }

    /// While a primary has a lease, no other member leads in a later term.
    fn check_step(group: &Group) {
        let primaries = group.members.iter().filter(|(_, member)| member.protocol.core.primary.is_some());
        for (number, Member { protocol, .. }) in primaries.clone() {
            let has_lease = protocol.lease_until().is_some_and(|until| group.now < until);
            let is_replaced =
                primaries.clone().any(|(_, other)| other.protocol.core.term > protocol.core.term);
            assert!(!has_lease || !is_replaced, "member {number} has a lease and was replaced");
        }
    }
}

impl Group {
    /// The primary that can serve requests. Of several, the one with the largest ID.
    pub(super) fn primary(&self) -> Option<u64> {
        self.members.keys().copied().rfind(|number| self[*number].protocol.is_settled_leader())
    }
}
