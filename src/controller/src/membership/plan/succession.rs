//! Which node gets the next voter, and which voter leaves for it.
//!
//! Each possible change is rated by the [`Spread`] of the voters after it. A change that lowers the spread waits until all
//! missing voters have caught up as learners. Usually, another change is possible by then. Otherwise, as from 3 to 5 voters in
//! 3 zones, no copy delays the next changes.

use std::cmp::Reverse;

use synod_types::FeatureLevel;

use super::with_leader::WithLeader;
use super::{Action, Step, act, wait, waiting};
use crate::membership::observation::{Member, Node, Replica};
use crate::membership::quorum::{check_promotion, check_removal, has_caught_up};
use crate::membership::spread::{Crowding, Spread, crowding};

/// A node that can get a voter, and the voter that would leave for it.
struct Succession<'a> {
    node: &'a Node,
    leaving: Option<&'a Member>,
    keeps_spread: bool,
}

const fn is_action(step: &Step) -> bool {
    matches!(step, Step::Act { .. })
}

/// The first action, or else the first step.
fn first_action(steps: impl Iterator<Item = Step>) -> Option<Step> {
    steps.min_by_key(|step| !is_action(step))
}

impl WithLeader<'_> {
    fn voters(&self) -> impl Iterator<Item = &Member> {
        self.leader.members.iter().filter(|member| member.votes)
    }

    fn desired(&self) -> impl Iterator<Item = &Node> {
        self.observation.nodes.iter().filter(|node| node.desired)
    }

    /// The desired nodes without a voter.
    fn newcomers(&self) -> impl Iterator<Item = &Node> {
        self.desired().filter(|node| self.voters().all(|voter| voter.node != node.name))
    }

    fn is_ready(&self, member: &Member) -> bool {
        has_caught_up(self.observation, self.leader, member)
    }

    fn is_catching_up(&self, member: &Member) -> bool {
        let replica = self.observation.node(&member.node).map(|node| &node.replica);
        matches!(replica, Some(Replica::Running(_) | Replica::Waiting { .. })) && !self.is_ready(member)
    }

    fn has_ready_member(&self, node: &Node) -> bool {
        self.member_on(node).is_some_and(|member| self.is_ready(member))
    }

    fn spread_after(&self, joining: Option<&Node>, leaving: Option<&Member>) -> Spread {
        let staying = self.voters().filter(|voter| Some(*voter) != leaving);
        let staying = staying.map(|voter| (voter.node.as_str(), self.is_ready(voter)));
        let voters: Vec<_> = staying.chain(joining.map(|node| (node.name.as_str(), true))).collect();
        Spread::of(self.observation, self.leader, &voters)
    }

    /// Sorts the best change first. With equal spreads, unavailable voters leave first, and the leader last.
    fn rank(
        &self,
        joining: Option<&Node>,
        leaving: Option<&Member>,
    ) -> (Reverse<Spread>, Option<(bool, bool)>) {
        let order = leaving.map(|voter| (self.is_ready(voter), voter.id == self.leader.member));
        (Reverse(self.spread_after(joining, leaving)), order)
    }

    /// The possible changes for the newcomers that `fits` selects, the best one first. No voter leaves while there are too few.
    fn successions(&self, fits: impl Fn(&Node) -> bool) -> Vec<Succession<'_>> {
        let leaving = if self.voters().count() < self.desired().count() {
            vec![None]
        } else {
            self.voters().filter(|voter| !self.is_desired(voter)).map(Some).collect()
        };
        let mut all = Vec::new();
        for node in self.newcomers().filter(|node| fits(node)) {
            let before = self.spread_after(None, None);
            all.extend(leaving.iter().map(|&leaving| Succession {
                node,
                leaving,
                keeps_spread: self.spread_after(Some(node), leaving).keeps(&before),
            }));
        }
        all.sort_by_cached_key(|it| (!it.keeps_spread, self.rank(Some(it.node), it.leaving)));
        all
    }

    /// A swap ends by itself, and the leader accepts no other change until then.
    pub(super) fn await_swap(&self) -> Option<Step> {
        let swap = self.leader.swap?;
        wait(format!("member {} is taking the place of member {}", swap.learner, swap.voter))
    }

    /// Adds a learner on a desired node whose replica is waiting.
    pub(super) fn add_learner(&self) -> Option<Step> {
        let node =
            self.successions(|node| self.member_on(node).is_none() && waiting(node).is_some()).first()?.node;
        let (leader, learner) = (self.node.name.clone(), node.new_member(waiting(node)?));
        act(Action::AddLearner { leader, learner }, format!("adding a learner on {}", node.name))
    }

    /// Lets one learner copy at a time. A learner that has stopped or does not respond delays no other change.
    pub(super) fn await_copy(&self) -> Option<Step> {
        let learner =
            self.leader.members.iter().find(|member| !member.votes && self.is_catching_up(member))?;
        self.report_failed().or_else(|| wait(self.why_behind(learner)))
    }

    /// Makes a learner that has caught up a voter, if that is possible now.
    pub(super) fn finish_learner(&self) -> Option<Step> {
        self.promotion().filter(is_action)
    }

    /// Removes a voter if there are too many. This precedes the next copy, so that it follows a promotion at once.
    pub(super) fn remove_surplus_voter(&self) -> Option<Step> {
        let is_brief = || self.voters().any(|voter| self.is_desired(voter) && self.is_catching_up(voter));
        self.removal().filter(|step| is_action(step) || is_brief())
    }

    /// Reports why a removal or a promotion is not possible now.
    pub(super) fn report_held(&self) -> Option<Step> {
        self.removal().or_else(|| self.promotion())
    }

    /// The way out if a node cannot start while its predecessor runs. Only the user can tell that from a move to a node that
    /// is down.
    pub(super) fn how_to_make_room(&self, node: &str) -> Option<String> {
        let can_leave = |voter: &&Member| {
            !self.is_desired(voter)
                && self.voters().count() > 1
                && check_removal(self.observation, self.leader, voter, None).is_ok()
        };
        let voter = self.voters().filter(can_leave).min_by_key(|voter| self.rank(None, Some(voter)))?;
        Some(format!(
            "start {node}, or, if it can start only after {} is gone, run `synod member remove` for member {}, which lowers the \
             fault tolerance until {node} runs",
            voter.node, voter.id
        ))
    }

    fn promotion(&self) -> Option<Step> {
        let possible = self.successions(|node| self.has_ready_member(node));
        first_action(possible.iter().filter_map(|it| self.hold(it).or_else(|| self.promote(it))))
    }

    /// Why a change that lowers the spread must wait. It need not if it is the only way to add a missing voter, or to replace an
    /// unavailable one.
    fn hold(&self, succession: &Succession<'_>) -> Option<Step> {
        if succession.keeps_spread {
            return None;
        }
        let wait_for = |other: &str| {
            let node = &succession.node.name;
            let after = self.spread_after(Some(succession.node), succession.leaving);
            let why = if after.is_less_durable(&self.spread_after(None, None)) {
                ", because fewer zones or hosts would store each write"
            } else {
                ""
            };
            wait(format!(
                "promoting the learner on {node} now would lower the fault tolerance{why}: waiting for {other}; if it is \
                 down, start it or replace it"
            ))
        };
        if let Some(missing) = self.newcomers().find(|node| !self.has_ready_member(node)) {
            return wait_for(&missing.name);
        }
        succession.leaving.filter(|voter| self.is_ready(voter))?;
        if let Some(missing) = self.voters().find(|voter| !self.is_ready(voter)) {
            return wait_for(&missing.node);
        }
        self.crowding().map(|Crowding { problem, next }| Step::Stuck { problem, next })
    }

    /// Why the desired nodes tolerate less than the voters.
    fn crowding(&self) -> Option<Crowding> {
        let [left, desired] = [false, true].map(|desired| {
            let nodes = self.observation.nodes.iter().filter(|node| node.desired == desired);
            nodes.map(|node| node.name.as_str()).collect::<Vec<_>>()
        });
        // Halfway between two crowded sets, the voters can be spread better than on either. Such a move must still end.
        if left.len() == desired.len() {
            crowding(self.observation, self.leader, &left, &desired)?;
        }
        let voters: Vec<_> = self.voters().map(|voter| voter.node.as_str()).collect();
        crowding(self.observation, self.leader, &voters, &desired)
    }

    fn promote(&self, &Succession { node, leaving, .. }: &Succession<'_>) -> Option<Step> {
        let (leader, learner, name) = (self.node.name.clone(), self.member_on(node)?.id, &node.name);
        // A primary with backups tolerates no less with one more of them. A single voter cannot hand over before the promotion.
        let needs_pair = self.leader.configuration.is_none() && self.voters().count() > 1;
        let leaving = leaving.filter(|_| needs_pair);
        let checked = check_promotion(self.observation, self.leader, learner).and_then(|()| {
            leaving.map_or(Ok(()), |voter| check_removal(self.observation, self.leader, voter, Some(learner)))
        });
        match (checked, leaving) {
            (Err(why), _) => wait(format!("cannot promote the learner on {name} yet: {why}")),
            (_, Some(voter)) if voter.id == self.leader.member => self.transfer_leadership(|_| true),
            // A leader of 0.1.3 can reject a swap at a lower level, and the move would then block the update of its node.
            (_, Some(voter)) if self.leader.feature_level >= FeatureLevel::OLDEST_SERVED => act(
                Action::Swap { leader, learner, voter: voter.id },
                format!("replacing the voter on {} by the learner on {name}: it has caught up", voter.node),
            ),
            _ => act(
                Action::Promote { leader, member: learner },
                format!("promoting the learner on {name}: it has caught up"),
            ),
        }
    }

    fn removal(&self) -> Option<Step> {
        if self.voters().count() <= self.desired().count() {
            return None;
        }
        self.remove_undesired_voter(self.newcomers().next().is_some())
    }

    /// The next action of a scale-down that the rules of a move hold back. It ends on the desired nodes, wherever they run, and
    /// can free the resources that one of them lacks.
    pub(super) fn continue_scale_down(&self) -> Option<Step> {
        if self.voters().all(|voter| self.is_desired(voter))
            || self.await_swap().or_else(|| self.await_copy()).is_some()
        {
            return None;
        }
        let possible = self.successions(|node| self.has_ready_member(node));
        let promotion = first_action(possible.iter().filter_map(|it| self.promote(it)));
        promotion.or_else(|| self.remove_undesired_voter(false)).filter(is_action)
    }

    /// If the others stay for the time of a copy, only the best choice is good enough.
    fn remove_undesired_voter(&self, others_stay: bool) -> Option<Step> {
        let mut undesired: Vec<_> = self.voters().filter(|voter| !self.is_desired(voter)).collect();
        undesired.sort_by_cached_key(|voter| self.rank(None, Some(voter)));
        let choices = undesired.into_iter().take(if others_stay { 1 } else { usize::MAX });
        first_action(choices.filter_map(|voter| {
            if voter.id == self.leader.member {
                return self.transfer_leadership(|successor| others_stay || self.is_desired(successor));
            }
            let (leader, name) = (self.node.name.clone(), &voter.node);
            match check_removal(self.observation, self.leader, voter, None)
                .and_then(|()| self.check_backups(voter, others_stay))
            {
                Ok(()) => act(
                    Action::Remove { leader, member: voter.id },
                    format!("removing the member on {name}: the node is no longer needed"),
                ),
                Err(why) => wait(format!("cannot remove the member on {name} yet: {why}")),
            }
        }))
    }

    /// Why a removal must wait if it is part of a move.
    pub(super) fn hold_predecessor(&self, step: &Step) -> Option<Step> {
        let Step::Act { action: Action::Remove { member, .. }, .. } = step else { return None };
        let voter = self.voters().find(|voter| voter.id == *member)?;
        let why = self.check_backups(voter, true).err()?;
        self.report_failed()
            .or_else(|| wait(format!("cannot remove the member on {} yet: {why}", voter.node)))
    }

    /// With protocol `Log`, a new voter becomes a backup only after a while. Its predecessor stays until then.
    ///
    /// A scale-down does not wait for a voter that is down.
    fn check_backups(&self, leaving: &Member, is_move: bool) -> Result<(), String> {
        let is_backup = self.leader.configuration.is_some() && self.is_ready(leaving);
        let is_awaited =
            |voter: &Member| if is_move { !self.is_ready(voter) } else { self.is_catching_up(voter) };
        let missing = self.voters().find(|voter| is_backup && self.is_desired(voter) && is_awaited(voter));
        missing.map_or(Ok(()), |voter| Err(self.why_behind(voter)))
    }

    /// Transfers leadership away from a leader that must be removed, if possible to a voter that stays.
    fn transfer_leadership(&self, fits: impl Fn(&Member) -> bool) -> Option<Step> {
        let name = &self.node.name;
        let candidates =
            self.voters().filter(|it| it.id != self.leader.member && self.is_ready(it) && fits(it));
        let Some(successor) = candidates
            .max_by_key(|voter| (self.observation.is_fit(voter), self.is_desired(voter), voter.matched))
        else {
            return wait(format!(
                "cannot remove {name} yet: it is the leader, and no remaining voter has caught up"
            ));
        };
        let action = Action::TransferLeadership { leader: name.clone(), to: successor.id };
        act(action, format!("transferring leadership from {name}: the node is no longer needed"))
    }
}
