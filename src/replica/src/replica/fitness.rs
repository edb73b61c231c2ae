//! The [fitness](crate::fitness) of a replica and its peers, for its driver.

use synod_protocol::Role;
use synod_types::MemberId;

use crate::fitness::balance::BalanceView;
use crate::fitness::{FitnessReport, Unfit};
use crate::replica::Replica;

impl Replica {
    /// Why this replica was unfit at the last flush. Cheap.
    pub const fn unfit(&self) -> Option<Unfit> {
        self.fitness.own().unfit
    }

    /// Whether [`Unfit::NoCommits`] applies, also if another cause comes first.
    pub const fn commits_nothing(&self) -> bool {
        self.fitness.commits_nothing()
    }

    /// The report to send with each message. Cheap.
    pub const fn fitness_report(&self) -> FitnessReport {
        self.fitness.own()
    }

    /// On a leader: whether a member is a voter that responds, has caught up and is fit.
    pub fn is_ready_voter(&self, member: MemberId) -> bool {
        let status = self.protocol.status();
        status.membership.voters.contains(&member) && self.fitness.is_ready(&status, member)
    }

    /// Whether this replica leads, and clients would not notice a transfer to a member.
    pub fn can_hand_over_to(&self, member: MemberId) -> bool {
        let status = self.protocol.status();
        !status.has_pending_change
            && self.current_swap().is_none()
            && self.fitness.can_take_over(&status, member)
    }

    /// The partition as the balancer of this node sees it. `None` while it has learners.
    pub fn balance_view(&self) -> Option<BalanceView> {
        let (members, leadership) = (self.machine.members(), self.leadership());
        let membership = members.membership();
        if self.failed || !membership.learners.is_empty() || !membership.learners_next.is_empty() {
            return None;
        }
        // The replicas of a node share the speed of its disk, but each has its own part of the space.
        let has_bad_disk = |id: u64| {
            leadership.role == Role::Leader
                && matches!(self.fitness.of(MemberId(id)).unfit, Some(Unfit::HangingDisk | Unfit::SlowDisk))
        };
        Some(BalanceView {
            voters: members.iter().map(|it| (it.node.clone(), MemberId(it.id))).collect(),
            leader: leadership.leader.and_then(|it| members.get(it)).map(|it| it.node.clone()),
            bad_disks: members.iter().filter(|it| has_bad_disk(it.id)).map(|it| it.node.clone()).collect(),
        })
    }
}
