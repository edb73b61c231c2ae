//! Which partition lives on which set of nodes, and which one moves next. Pure, and the same on all hosts.
//!
//! A move is a change of members: this planner only selects the set whose nodes are desired, and [`crate::membership`] does the rest.
//!
//! Invariants:
//! - Where a partition lives is observed, never computed. Without a leader it stays where it is, and all nodes count as possible
//!   holders of its data. So no number of sets bootstraps a partition next to its data.
//! - A set receives one partition at a time. A move that is stuck delays no other set.
//! - No move starts if the data would not fit, or the fault tolerance would fall. One that has started ends on the set of the spec, also if that has changed.

mod capacity;
mod status;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use synod_api::v1alpha1::PartitionGroupSpec;
use synod_types::PartitionId;
use synod_types::space::Logs;

pub use self::capacity::{Advice, Resource, Size};
pub use self::status::add_to_wire;
use crate::decide::limits::volume;
use crate::decide::usage::Usage;
use crate::membership::{Intent, Observation, Replica, Step, during_move, keeps_spread, with_intent};
use crate::message::join_names;

/// The desired sets of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sets {
    /// The partitions in the order of their sets: the first one never moves.
    order: Vec<u32>,
    count: u32,
    /// Whether a set has the number of its first partition. Otherwise, the sets are numbered from 0.
    is_named_after_partition: bool,
    logs: Logs,
}

/// What the host knows about a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SetNode {
    /// Its set.
    pub set: u32,
    /// Whether it runs as the node of a set. `None` if it does not respond.
    pub is_in_set: Option<bool>,
}

/// The plan for all partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Layout {
    /// The desired number of sets.
    pub desired: u32,
    /// For each partition.
    pub placements: Vec<Placement>,
    /// Why the data does not fit into that number, with the figures.
    pub refusal: Option<String>,
    /// Set if a set is nearly full.
    pub advice: Option<Advice>,
}

/// Where a partition lives, and where it goes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// The set on which it lives, or which it leaves.
    pub set: u32,
    /// Its set in the spec, unless that is refused.
    pub target: u32,
    /// The set whose nodes are desired now.
    pub destination: u32,
    /// The set that has most of its voters.
    pub serving: u32,
    /// The sets that have a member of it, or are about to get one.
    pub hosts: BTreeSet<u32>,
    /// Its voters on the target.
    pub arrived: u32,
    /// What it waits for before it moves.
    pub obstacle: Option<Obstacle>,
    /// Its size and load.
    pub size: Size,
    /// The observed nodes on which no replica must remain: those of other sets than the destination.
    foreign: BTreeSet<String>,
}

/// Why a move has not started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// Its turn comes after that of this partition.
    Queued(u32),
    /// It is next. This is the reason, for users.
    Blocked(String),
    /// The nodes of its target share hosts or zones, so it would tolerate fewer failures. This names them, for users.
    Crowded(String),
    /// A volume of its target is too small or too full. This has the figures, for users.
    NoSpace(String),
}

impl Sets {
    /// Sets that are numbered from 0. The first one has the keyspace of etcd, whose gateway needs a local replica.
    pub fn numbered(spec: &PartitionGroupSpec, count: u32) -> Self {
        let mut order: Vec<_> = (0..spec.partitions).collect();
        order.sort_by_key(|id| spec.etcd_of(PartitionId(*id)).is_none());
        Self {
            order,
            count: count.clamp(1, spec.partitions.max(1)),
            is_named_after_partition: false,
            logs: volume::logs(spec, true),
        }
    }

    /// Sets of which each is named after a partition that it always hosts. With one for each partition, that is a group without sets.
    pub fn named(spec: &PartitionGroupSpec, count: u32) -> Self {
        Self { is_named_after_partition: true, ..Self::numbered(spec, count) }
    }

    /// The set of each partition.
    pub fn targets(&self) -> Vec<u32> {
        self.targets_with(self.count)
    }

    /// Starts with a set for each partition, and dissolves the last one until `count` remain. So their sizes differ by at most
    /// one, and a change of the number moves only the partitions of the sets that come or go.
    fn targets_with(&self, count: u32) -> Vec<u32> {
        let mut sets: Vec<Vec<u32>> = self.order.iter().map(|id| vec![*id]).collect();
        while sets.len() > count as usize {
            for id in sets.pop().into_iter().flatten() {
                sets.iter_mut().min_by_key(|set| set.len()).into_iter().for_each(|set| set.push(id));
            }
        }
        let mut targets = BTreeMap::new();
        for ((number, first), set) in (0..).zip(&self.order).zip(sets) {
            let name = if self.is_named_after_partition { *first } else { number };
            targets.extend(set.into_iter().map(|id| (id, name)));
        }
        targets.into_values().collect()
    }

    /// Places the partitions, and narrows their observations to the sets that concern them.
    ///
    /// Each observation has the nodes of all sets, and `desired` says whether the set needs the node. `last` is the set of a
    /// partition at an earlier time. Without `starts_moves`, only the moves that have started continue.
    pub fn plan(
        &self,
        nodes: &BTreeMap<String, SetNode>,
        partitions: &mut [(&mut Observation, &Usage)],
        last: impl Fn(u32) -> Option<u32>,
        starts_moves: bool,
    ) -> Layout {
        let observed = (0..).zip(partitions.iter()).zip(self.targets());
        let mut placements: Vec<_> = observed
            .map(|((id, (observation, usage)), target)| Placement {
                size: Size::of(usage),
                ..Placement::observed(nodes, observation, target, last(id))
            })
            .collect();
        let capacity = capacity::Capacity::of(self, nodes, partitions, &placements);
        let (refusal, advice) = (capacity.refusal(), capacity.advice());
        if refusal.is_some() {
            placements.iter_mut().for_each(|it| it.target = it.destination);
        } else {
            let obstacle = if starts_moves {
                capacity.unknown()
            } else {
                Some("waiting for `synod group apply`".to_owned())
            };
            for target in self.targets().into_iter().collect::<BTreeSet<_>>() {
                start_arrival(target, nodes, partitions, &mut placements, obstacle.as_deref());
            }
        }
        for (placement, (observation, _)) in placements.iter_mut().zip(partitions) {
            placement.narrow(nodes, observation);
        }
        Layout { desired: self.count, placements, refusal, advice }
    }
}

/// Selects the partition that moves to a set next, unless one is on its way.
fn start_arrival(
    target: u32,
    nodes: &BTreeMap<String, SetNode>,
    partitions: &[(&mut Observation, &Usage)],
    placements: &mut [Placement],
    obstacle: Option<&str>,
) {
    let all = (0..).zip(placements).zip(partitions);
    let mut waiting: Vec<_> = all.filter(|((_, it), _)| it.target == target && it.set != target).collect();
    let is_prepared = |observation: &Observation| {
        let mut on_target =
            observation.nodes.iter().filter(|it| nodes.get(&it.name).is_some_and(|it| it.set == target));
        on_target.any(|node| matches!(node.replica, Replica::Waiting { .. }))
    };
    waiting.sort_by_key(|((_, it), (observation, _))| {
        (it.destination != target, observation.leader().is_none(), !is_prepared(observation))
    });
    let mut first = None;
    for ((id, placement), (observation, usage)) in waiting {
        if placement.destination != target {
            placement.obstacle = first.map(Obstacle::Queued).or_else(|| {
                let blocked = placement.blocked(nodes, observation).or_else(|| obstacle.map(str::to_owned));
                blocked
                    .map(Obstacle::Blocked)
                    .or_else(|| placement.crowded(nodes, observation))
                    .or_else(|| placement.lacks_space(nodes, observation, usage))
            });
        }
        if placement.obstacle.is_none() {
            placement.destination = target;
        }
        // Another partition can be smaller, or come from a set that is no better than the target.
        if !matches!(placement.obstacle, Some(Obstacle::Crowded(_) | Obstacle::NoSpace(_))) {
            first.get_or_insert(id);
        }
    }
}

impl Placement {
    fn observed(
        nodes: &BTreeMap<String, SetNode>,
        observation: &Observation,
        target: u32,
        last: Option<u32>,
    ) -> Self {
        let mut voters = BTreeMap::<u32, u32>::new();
        for member in observation.leader_or_newest().iter().flat_map(|running| &running.members) {
            if let Some(node) = nodes.get(&member.node) {
                *voters.entry(node.set).or_default() += u32::from(member.votes);
            }
        }
        let largest = |but: Option<u32>| {
            let sets = voters.iter().filter(|(set, _)| Some(**set) != but);
            sets.max_by_key(|(set, voters)| (**voters, Reverse(**set))).map(|(set, _)| *set)
        };
        let serving = largest(None).or(last).unwrap_or(target);
        Self {
            set: largest(Some(target)).unwrap_or(serving),
            target,
            destination: if voters.contains_key(&target) { target } else { serving },
            serving,
            arrived: voters.get(&target).copied().unwrap_or(0),
            hosts: voters.into_keys().collect(),
            ..Self::default()
        }
    }

    /// Why the move cannot start. A node outside of a set could neither reach the other set nor pass requests on.
    fn blocked(&self, nodes: &BTreeMap<String, SetNode>, observation: &Observation) -> Option<String> {
        if observation.leader().is_none() {
            return Some("the partition has no leader".to_owned());
        }
        let known = observation.nodes.iter().filter_map(|node| Some((node, nodes.get(&node.name)?)));
        let arrives =
            |(node, facts): &(&crate::membership::Node, &SetNode)| node.desired && facts.set == self.target;
        let silent = known.clone().filter(|it| arrives(it) && it.1.is_in_set.is_none());
        let silent: Vec<_> = silent.map(|(node, _)| &node.name).collect();
        let alone = known
            .clone()
            .filter(|it| (arrives(it) || self.hosts.contains(&it.1.set)) && it.1.is_in_set == Some(false));
        let alone: Vec<_> = alone.map(|(node, _)| &node.name).collect();
        if !known.into_iter().any(|it| arrives(&it)) {
            Some(format!("waiting for the nodes of node set {}", self.target))
        } else if !silent.is_empty() {
            Some(format!("waiting for {} to respond", join_names(&silent)))
        } else {
            (!alone.is_empty()).then(|| {
                format!(
                    "waiting for {} to restart with node sets, in a version that has them",
                    join_names(&alone)
                )
            })
        }
    }

    fn crowded(&self, nodes: &BTreeMap<String, SetNode>, observation: &Observation) -> Option<Obstacle> {
        let is_in_target = |name: &str| nodes.get(name).is_some_and(|it| it.set == self.target);
        keeps_spread(observation, |node| node.desired && is_in_target(&node.name))
            .err()
            .map(Obstacle::Crowded)
    }

    fn narrow(&mut self, nodes: &BTreeMap<String, SetNode>, observation: &mut Observation) {
        self.hosts.insert(self.destination);
        let set_of = |name: &str| nodes.get(name).map(|node| node.set);
        if observation.leader().is_some() {
            observation.nodes.retain(|node| {
                set_of(&node.name).is_none_or(|set| self.hosts.contains(&set))
                    || !matches!(node.replica, Replica::Uninitialized | Replica::Unreachable)
            });
        }
        for node in &mut observation.nodes {
            if set_of(&node.name).is_some_and(|set| set != self.destination) {
                node.desired = false;
                self.foreign.insert(node.name.clone());
            }
        }
    }

    /// Also empties the nodes that its own set no longer needs. Their volumes can return to a group without sets, in which nothing
    /// would remove the replica.
    pub fn leave_surplus_nodes(&mut self, observation: &Observation) {
        self.foreign
            .extend(observation.nodes.iter().filter(|node| !node.desired).map(|node| node.name.clone()));
    }

    /// Whether it has members on two sets, or is about to.
    pub fn is_moving(&self) -> bool {
        self.hosts.len() > 1
    }

    /// Whether it is on its target, and on no other set.
    pub fn has_arrived(&self) -> bool {
        self.set == self.target && !self.is_moving()
    }

    /// Adapts the step that [`crate::membership::plan`] has returned for the narrowed observation.
    pub fn adapt(&self, step: Step, observation: &Observation) -> Step {
        if self.foreign.is_empty() {
            step
        } else {
            let step = during_move(step, observation, |node| self.foreign.contains(node));
            if self.is_moving() { with_intent(step, observation, Intent::Move) } else { step }
        }
    }
}

impl Layout {
    /// Whether a set has a member, or will get one.
    pub fn needs(&self, set: u32) -> bool {
        self.placements.iter().any(|it| it.target == set || it.hosts.contains(&set))
    }
}
