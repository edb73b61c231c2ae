//! The state of a replica that other tasks can read without a step.

use std::time::Duration;

use synod_primitives::epoch;
use synod_proto::types::v1::{Member, MemberRole};
use synod_protocol::{Leadership, Role};
use synod_replica::{Replica, Unfit};
use synod_types::space::Volume;
use synod_types::{Clock as _, Error, MemberId, Term};

use super::Worker;
use crate::clock::SystemClock;

/// The latest state that the driver has published.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Summary {
    pub(crate) leadership: Leadership,
    /// How many leaders the replica has had since it started.
    pub(crate) leader_changes: u64,
    /// The term of the last of them.
    led_term: Term,
    /// How long the previous leader had sent nothing when the replica learned of the current one.
    pub(crate) previous_leader_silence: Duration,
    pub(crate) members: Vec<Member>,
    pub(crate) unfit: Option<Unfit>,
    /// The partition is below the oldest level that this version serves. That lasts for as long as a node of 0.1.3 leads it.
    pub(crate) awaits_raise: bool,
    pub(crate) needs_repair: bool,
    /// The number of the epoch, or 0. Updated before the replies of a step are sent.
    pub(crate) epoch: u64,
    /// The space of the volume. Updated each second, without a notification.
    pub(crate) volume: Option<Volume>,
    /// The average rate of requests. Updated each second, without a notification.
    pub(crate) requests_per_second: f64,
    /// The reason why the replica has stopped, if it has.
    pub(crate) failed: Option<Error>,
}

impl Summary {
    pub(super) fn at_start(replica: &Replica) -> Self {
        Self {
            unfit: replica.unfit(),
            awaits_raise: !replica.machine().is_served(),
            epoch: epoch(replica.machine().store()).unwrap_or(0),
            ..Self::default()
        }
    }

    pub(crate) fn leader(&self) -> Option<&Member> {
        self.members.iter().find(|member| Some(MemberId(member.id)) == self.leadership.leader)
    }

    /// The address of the leader, if it must serve the clients of this replica. An unfit leader has found no better replica.
    pub(crate) fn substitute(&self) -> Option<&str> {
        let can_serve = !self.awaits_raise && !self.unfit.is_some_and(Unfit::diverts_clients);
        if can_serve || self.leadership.role == Role::Leader {
            return None;
        }
        self.leader().map(|leader| leader.client_address.as_str())
    }

    /// Whether neither this replica nor a leader can serve a watch.
    pub(crate) fn is_cut_off(&self) -> bool {
        self.leadership.leader.is_none() && matches!(self.unfit, Some(Unfit::CutOff | Unfit::HangingDisk))
    }

    /// Sets the role, the term and the leader.
    pub(crate) fn set_leadership(&mut self, leadership: Leadership) {
        if leadership.leader.is_some() && leadership.term != self.led_term {
            self.leader_changes += 1;
            self.led_term = leadership.term;
        }
        self.leadership = leadership;
    }
}

impl Worker {
    pub(super) fn publish_epoch(&mut self) {
        let machine = self.replica.machine();
        let applied = Some(machine.applied().log_index);
        if self.epoch_read_at != applied
            && let Ok(new) = epoch(machine.store())
        {
            self.epoch_read_at = applied;
            self.summary.send_if_modified(|summary| std::mem::replace(&mut summary.epoch, new) != new);
        }
    }

    pub(super) fn publish_level(&self) {
        let awaits_raise = !self.replica.machine().is_served();
        if self.summary.borrow().awaits_raise != awaits_raise {
            self.summary.send_modify(|summary| summary.awaits_raise = awaits_raise);
        }
    }

    pub(super) fn publish_fitness(&self) {
        let unfit = self.replica.unfit();
        let needs_repair = self.replica.needs_repair();
        let Summary { unfit: before, needs_repair: needed_repair, .. } = *self.summary.borrow();
        if unfit == before && needs_repair == needed_repair {
            return;
        }
        self.summary.send_modify(|summary| {
            summary.unfit = unfit;
            summary.needs_repair = needs_repair;
        });
        let replica = self.context.name.as_str();
        // These two are normal after a start.
        let is_fault = |cause: &Unfit| !matches!(cause, Unfit::CatchingUp | Unfit::Replaying);
        match (before.filter(is_fault), unfit.filter(is_fault)) {
            (before, Some(cause)) if before != unfit => {
                tracing::warn!(replica, cause = cause.name(), "replica is unfit, because {cause}");
            }
            (Some(cause), None) => tracing::info!(replica, cause = cause.name(), "replica has recovered"),
            _ => {}
        }
    }

    pub(super) fn publish_leadership(&mut self) {
        let leadership @ Leadership { role, term, leader } = self.replica.leadership();
        tracing::info!(replica = self.context.name, ?role, %term, ?leader, "role changed");
        self.summary.send_modify(|summary| {
            summary.set_leadership(leadership);
            if leader.is_some() && leader != self.last_leader {
                let now = SystemClock.now();
                summary.previous_leader_silence = now.since(self.leader_heard_at);
                self.last_leader = leader;
                self.leader_heard_at = now;
            }
        });
    }
}

/// Sets the role of a member. The stored description keeps the role with which the member was added.
pub(crate) fn with_current_role(member: Member, membership: &synod_protocol::Membership) -> Member {
    let id = MemberId(member.id);
    let is_learner = membership.learners.contains(&id) || membership.learners_next.contains(&id);
    let role = if is_learner { MemberRole::Learner } else { MemberRole::Voter };
    Member { role: role.into(), ..member }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leader_serves_the_clients_of_a_follower_until_the_level_is_raised() {
        let leader = Member { id: 1, client_address: "leader:5678".to_owned(), ..Member::default() };
        let leadership = Leadership { role: Role::Follower, term: Term(1), leader: Some(MemberId(1)) };
        let mut summary =
            Summary { leadership, members: vec![leader], awaits_raise: true, ..Summary::default() };
        assert_eq!(summary.substitute(), Some("leader:5678"));

        summary.leadership.role = Role::Leader;
        assert_eq!(summary.substitute(), None, "a leader raises the level itself");

        summary.leadership.role = Role::Follower;
        summary.awaits_raise = false;
        assert_eq!(summary.substitute(), None);
    }
}
