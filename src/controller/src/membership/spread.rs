//! How many hosts and zones a set of voters can lose.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::observation::{Node, Observation, Running};
use super::quorum::quorums;
use crate::message::join_names;

/// What can fail as a whole.
#[derive(Clone, Copy, Debug)]
enum Domain {
    Zone,
    Host,
}

const DOMAINS: [Domain; 2] = [Domain::Zone, Domain::Host];

impl Domain {
    const fn noun(self) -> &'static str {
        match self {
            Self::Zone => "zone",
            Self::Host => "host",
        }
    }

    fn of<'a>(self, observation: &'a Observation, node: &str) -> Option<&'a str> {
        let location = &observation.node(node)?.location;
        match self {
            Self::Zone => location.zone.as_deref(),
            Self::Host => location.host.as_deref(),
        }
    }

    /// The nodes that fail together, the largest group first.
    fn groups<'a>(self, observation: &Observation, nodes: &[&'a str]) -> Vec<Vec<&'a str>> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for &node in nodes {
            groups.entry(self.of(observation, node).ok_or(node)).or_default().push(node);
        }
        let mut groups: Vec<_> = groups.into_values().collect();
        groups.sort_by_key(|group| Reverse(group.len()));
        groups
    }

    /// How many domains can fail, whichever they are, while `needed` of the nodes remain.
    fn tolerated(self, observation: &Observation, nodes: &[&str], needed: usize) -> usize {
        let remaining = self.groups(observation, nodes).into_iter().scan(nodes.len(), |left, group| {
            *left -= group.len();
            Some(*left)
        });
        remaining.take_while(|left| *left >= needed).count()
    }
}

/// The fault tolerance of a set of voters; greater is better. Each field has the figure for zones, then that for hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Spread {
    /// How many can fail when all voters are available.
    placed: [usize; 2],
    /// How many can be lost without the loss of an acknowledged write. That can be more if the number of voters is even.
    durable: [usize; 2],
    /// How many can fail now.
    available: [usize; 2],
    /// The number of pairs of voters that share one.
    shared: Reverse<[usize; 2]>,
}

impl Spread {
    /// The spread of voters on these nodes, each with whether it is available.
    pub(super) fn of(observation: &Observation, leader: &Running, voters: &[(&str, bool)]) -> Self {
        let all: Vec<_> = voters.iter().map(|(node, _)| *node).collect();
        let available: Vec<_> = voters.iter().filter_map(|(node, is_up)| is_up.then_some(*node)).collect();
        let quorums = quorums(leader, all.len());
        let tolerated = |nodes: &[&str], needed| DOMAINS.map(|it| it.tolerated(observation, nodes, needed));
        let pairs =
            |it: Domain| it.groups(observation, &all).iter().map(|it| it.len() * (it.len() - 1) / 2).sum();
        Self {
            placed: tolerated(&all, quorums.election),
            durable: tolerated(&all, quorums.election.min(all.len() + 1 - quorums.write)),
            available: tolerated(&available, quorums.election),
            shared: Reverse(DOMAINS.map(pairs)),
        }
    }

    /// Whether the loss of fewer zones or hosts than before can lose an acknowledged write.
    pub(super) fn is_less_durable(&self, before: &Self) -> bool {
        self.durable.into_iter().zip(before.durable).any(|(after, before)| after < before)
    }

    /// Whether no tolerance is lower than before.
    pub(super) fn keeps(&self, before: &Self) -> bool {
        let figures = |it: &Self| [it.placed, it.durable, it.available].into_iter().flatten();
        figures(self).zip(figures(before)).all(|(after, before)| after >= before)
    }
}

/// Nodes that share a host or a zone, as messages for users.
pub(super) struct Crowding {
    pub(super) problem: String,
    pub(super) next: String,
}

/// Why voters on the nodes `to` would tolerate less than on the nodes `from`. `None` if they would not, or if that is unknown.
pub(super) fn crowding(
    observation: &Observation,
    leader: &Running,
    from: &[&str],
    to: &[&str],
) -> Option<Crowding> {
    DOMAINS.into_iter().find_map(|domain| {
        // An unknown location would overrate `from`. In `to`, it cannot make up for the known ones.
        if from.iter().any(|node| domain.of(observation, node).is_none()) {
            return None;
        }
        let needed = |nodes: &[&str]| quorums(leader, nodes.len()).election;
        let [before, after] = [from, to].map(|nodes| domain.tolerated(observation, nodes, needed(nodes)));
        if after >= before.min(to.len().saturating_sub(needed(to))) {
            return None;
        }
        let crowd = domain.groups(observation, to).into_iter().next()?;
        let node = crowd.iter().max_by_key(|node| !from.contains(node))?;
        let (noun, place) = (domain.noun(), domain.of(observation, node)?);
        Some(Crowding {
            problem: format!(
                "{} share {noun} \"{place}\", so the number of {noun}s that the partition can lose would fall from {before} to {after}",
                join_names(&crowd)
            ),
            next: format!("{node} must run outside of this {noun}"),
        })
    })
}

/// Checks that voters on exactly the target nodes would tolerate the loss of as many hosts and zones as the current voters, as
/// far as their number allows. Unknown locations and a partition without a leader pass.
///
/// # Errors
/// The nodes that share a host or a zone, and which of them must run elsewhere.
pub fn keeps_spread(observation: &Observation, is_target: impl Fn(&Node) -> bool) -> Result<(), String> {
    let Some((_, leader)) = observation.leader() else { return Ok(()) };
    let from: Vec<_> = leader.deciding_voters(|_| true).into_iter().map(|it| it.node.as_str()).collect();
    let to: Vec<_> = observation.nodes.iter().filter(|it| is_target(it)).map(|it| it.name.as_str()).collect();
    crowding(observation, leader, &from, &to).map_or(Ok(()), |it| Err(format!("{}: {}", it.problem, it.next)))
}
