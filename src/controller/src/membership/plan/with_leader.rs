//! Planning for a partition with a leader: aligns its members with the desired nodes, one at a time.

use synod_types::{FeatureLevel, Term};

use super::{Action, Step, act, all_failed, all_stalled, failed, names, stalled, wait};
use crate::membership::observation::{Member, Node, Observation, Replica, Running, Stall};
use crate::membership::quorum::{
    CAUGHT_UP_ENTRIES, can_have_healthy_majority, check_removal, has_caught_up, has_healthy_majority,
    is_known_to_be_removed, lag, was_removed,
};
use crate::message::join_names;

/// What to do about a damaged replica that cannot be replaced yet.
const AWAIT_MAJORITY: &str = "keep its data, which can be the only copy of some writes: a new member replaces it automatically \
                              when a majority of the replicas is healthy";

/// What to do about a damaged replica if the others can never be a majority, as with protocol `Log` and 2 replicas.
const REMOVE_MANUALLY: &str = "keep its data, which can be the only copy of some writes: too few intact replicas remain for an \
                               automatic replacement; to continue with their data, run `synod member remove` for its member";

/// What to do about a replica that has failed without damage.
const FIX_FAILURE: &str = "keep its data, fix the cause, and restart the node";

/// A partition with a leader.
pub(super) struct WithLeader<'a> {
    pub(super) observation: &'a Observation,
    pub(super) node: &'a Node,
    pub(super) leader: &'a Running,
    /// The highest feature level to which the partition can be raised.
    pub(super) level_max: Option<FeatureLevel>,
}

impl WithLeader<'_> {
    pub(super) fn member_on(&self, node: &Node) -> Option<&Member> {
        self.leader.members.iter().find(|member| member.node == node.name)
    }

    pub(super) fn is_desired(&self, member: &Member) -> bool {
        self.observation.node(&member.node).is_some_and(|node| node.desired)
    }

    /// Assigns member IDs to desired nodes that are new or lost their data.
    pub(super) fn prepare_uninitialized(&self) -> Option<Step> {
        let uninitialized = self
            .observation
            .nodes
            .iter()
            .filter(|node| node.desired && node.replica == Replica::Uninitialized);
        let nodes = names(uninitialized);
        let reason = format!("assigning member IDs on {}", join_names(&nodes));
        (!nodes.is_empty()).then(|| act(Action::Prepare { nodes }, reason)).flatten()
    }

    /// Removes a member whose node reports another member ID or none. Such a member will never return.
    pub(super) fn remove_replaced(&self) -> Option<Step> {
        let replaced = |member: &&Member| {
            let node = self.observation.node(&member.node);
            node.is_some_and(|node| match &node.replica {
                Replica::Uninitialized => true,
                Replica::Waiting { member: id, .. } => *id != member.id,
                Replica::Running(running) => running.member != member.id,
                Replica::Unreachable | Replica::Failed { .. } | Replica::Stalled { .. } => false,
            })
        };
        let lost = self.leader.members.iter().find(replaced)?;
        let reason = format!("replacing member {}: {} has lost its data", lost.id, lost.node);
        self.remove(lost, reason).unwrap_or_else(|why| {
            wait(format!("{} has lost its data, but its member cannot be removed yet: {why}", lost.node))
        })
    }

    /// Replaces a replica that is damaged beyond repair, or whose disk stays full: removes its member, then discards its data.
    ///
    /// The second step waits until a majority has applied the removal. That entry follows every write that the member has
    /// acknowledged, so the majority has all of them.
    pub(super) fn replace_stopped(&self) -> Option<Step> {
        if !has_healthy_majority(self.observation, self.leader) {
            return None;
        }
        self.observation.nodes.iter().filter(|node| node.desired).find_map(|node| {
            let (member, failure, disposal) = match &node.replica {
                Replica::Failed { member, problem, is_damaged: true } => {
                    (member, failed(&node.name, problem), "setting damaged data aside")
                }
                Replica::Stalled { member, problem, cause: Stall::DiskStaysFull }
                    if self.can_do_without(node) =>
                {
                    (member, stalled(&node.name, problem), "freeing the disk for a new member")
                }
                _ => return None,
            };
            if let Some(known) = self.member_on(node) {
                return self
                    .remove(known, format!("replacing member {}: {failure}", known.id))
                    .ok()
                    .flatten();
            }
            let (member, term) = (member.unwrap_or_default(), Term(0));
            let is_removed = was_removed(self.leader, member, term)
                && is_known_to_be_removed(self.observation, self.leader, |known| known.node == node.name);
            if !is_removed {
                return wait(format!(
                    "{failure}; waiting until a majority knows that its member was removed"
                ));
            }
            let action =
                Action::Discard { leader: self.node.name.clone(), node: node.name.clone(), member, term };
            act(action, format!("{disposal}: {failure}"))
        })
    }

    /// Whether the intact data of a node is of no use to the others: none of them has stopped, and their states agree.
    fn can_do_without(&self, node: &Node) -> bool {
        let has_stopped =
            |other: &Node| matches!(other.replica, Replica::Failed { .. } | Replica::Stalled { .. });
        let mut others = self.observation.nodes.iter().filter(|other| other.name != node.name);
        self.leader.state_difference.is_empty() && !others.any(has_stopped)
    }

    /// Plans the removal of a member. Returns an error with the reason if the removal is not safe now.
    fn remove(&self, member: &Member, reason: String) -> Result<Option<Step>, String> {
        if member.votes {
            check_removal(self.observation, self.leader, member, None)?;
        }
        let leader = self.node.name.clone();
        Ok(act(Action::Remove { leader, member: member.id }, reason))
    }

    /// Removes a learner on a node that is not desired.
    pub(super) fn remove_undesired_learner(&self) -> Option<Step> {
        let learner = self.leader.members.iter().find(|member| !member.votes && !self.is_desired(member))?;
        self.remove(learner, format!("removing the member on {}: the node is no longer needed", learner.node))
            .ok()
            .flatten()
    }

    pub(super) fn why_behind(&self, member: &Member) -> String {
        let name = &member.node;
        match self.observation.node(name).map(|node| &node.replica) {
            None | Some(Replica::Unreachable) => format!("{name} does not respond"),
            Some(Replica::Failed { problem, .. }) => failed(name, problem),
            Some(Replica::Stalled { problem, .. }) => stalled(name, problem),
            Some(Replica::Uninitialized | Replica::Waiting { .. }) => {
                format!("{name} is waiting for its first snapshot")
            }
            Some(Replica::Running(running)) if running.has_unfit_disk() || running.is_cut_off() => {
                format!("{name}: {}", running.unfit_message)
            }
            Some(Replica::Running(_)) if lag(self.leader, member) > CAUGHT_UP_ENTRIES => {
                format!("{name} is catching up: {} entries behind", lag(self.leader, member))
            }
            Some(Replica::Running(_)) if member.votes && self.leader.excludes(member.id) => {
                format!("{name} is not a backup yet")
            }
            Some(Replica::Running(running)) if running.applied < self.leader.commit => {
                format!("{name} is catching up")
            }
            Some(Replica::Running(_)) => format!("the leader has not heard from {name} recently"),
        }
    }

    /// Deletes what a replica that is no member has left on a node of another set.
    pub(super) fn discard_foreign(&self, is_foreign: impl Fn(&str) -> bool) -> Option<Step> {
        if !has_healthy_majority(self.observation, self.leader) {
            return None;
        }
        self.observation.nodes.iter().filter(|node| is_foreign(&node.name)).find_map(|node| {
            let (member, term) = match &node.replica {
                Replica::Running(running) => (running.member, running.term),
                Replica::Waiting { member, .. } => (*member, Term(0)),
                Replica::Failed { member, is_damaged: true, .. } => (member.unwrap_or_default(), Term(0)),
                other => (other.with_full_disk()?, Term(0)),
            };
            let is_removed = was_removed(self.leader, member, term)
                && is_known_to_be_removed(self.observation, self.leader, |known| known.node == node.name);
            let action =
                Action::Discard { leader: self.node.name.clone(), node: node.name.clone(), member, term };
            act(action, format!("deleting the data on {}: the partition has left it", node.name))
                .filter(|_| is_removed)
        })
    }

    /// Reports replicas that require manual intervention, or a healthy majority.
    pub(super) fn report_failed(&self) -> Option<Step> {
        let desired = || self.observation.nodes.iter().filter(|node| node.desired);
        if let Some(problem) = all_failed(desired()) {
            let is_intact = |node: &Node| matches!(node.replica, Replica::Failed { is_damaged: false, .. });
            let next = if desired().any(is_intact) {
                FIX_FAILURE
            } else if can_have_healthy_majority(self.observation, self.leader) {
                AWAIT_MAJORITY
            } else {
                REMOVE_MANUALLY
            };
            return Some(Step::Stuck { problem, next: next.to_owned() });
        }
        all_stalled(desired()).map(|(problem, next)| Step::Stuck { problem, next: next.to_owned() })
    }

    /// Deletes the data of a replica that was removed from the partition. It cannot return under its old member ID.
    ///
    /// A replica with data was a member once, and IDs are never reused, so it must have been removed. The exception
    /// is a member that a later leader has added and that this leader does not know yet. Such a member knows a later
    /// term.
    pub(super) fn discard_removed(&self) -> Option<Step> {
        let (node, running) = self.observation.running().find(|(node, running)| {
            node.desired
                && was_removed(self.leader, running.member, running.term)
                && is_known_to_be_removed(self.observation, self.leader, |member| member.id == running.member)
        })?;
        let action = Action::Discard {
            leader: self.node.name.clone(),
            node: node.name.clone(),
            member: running.member,
            term: running.term,
        };
        act(action, format!("deleting the data on {}: member {} was removed", node.name, running.member))
    }

    /// Waits for members that are missing or have not caught up.
    pub(super) fn await_missing(&self) -> Option<Step> {
        let without_member =
            self.observation.nodes.iter().find(|node| node.desired && self.member_on(node).is_none());
        if let Some(node) = without_member {
            let next = self.how_to_make_room(&node.name).map(|next| format!("; {next}")).unwrap_or_default();
            return wait(format!("cannot add a member on {}: the node does not respond{next}", node.name));
        }
        let behind =
            self.leader.members.iter().find(|member| !has_caught_up(self.observation, self.leader, member));
        behind.and_then(|member| wait(self.why_behind(member)))
    }

    /// Raises the feature level to the highest one that all members support. A member that lags behind does not delay
    /// this, so that a new partition has its level when it becomes ready.
    pub(super) fn raise_feature_level(&self) -> Option<Step> {
        let supported = |member: &Member| {
            let running = self.observation.node(&member.node).and_then(|node| node.running_as(member.id));
            running.map(|running| running.supported_feature_level).unwrap_or_default()
        };
        let level = self.leader.members.iter().map(supported).chain(self.level_max).min()?;
        let is_missing = |node: &Node| node.desired && self.member_on(node).is_none();
        let is_useful = level > self.leader.feature_level && level >= FeatureLevel::OLDEST_SERVED;
        if !is_useful || self.observation.nodes.iter().any(is_missing) {
            return None;
        }
        let action = Action::RaiseFeatureLevel { leader: self.node.name.clone(), level };
        act(action, format!("raising the feature level to {level}: all members support it"))
    }
}
