//! Spreads leadership over the nodes that host the same partitions. Each of them sees all leaders, so no controller is needed: a
//! node that leads two more partitions than another one hands one over. It acts only on leaders that it has seen twice.
//!
//! A node that gives up leadership has a reason, such as a slow disk, a restart or a command. It gets none back for a while.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_types::{MemberId, Monotonic};

/// The time between two looks at the leaders. It doubles while they stay the same.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
const INTERVAL_MAX: Duration = Duration::from_secs(1);

/// How long a node gets no leadership after it has given one up. The time doubles if that happens again soon.
const DELAY_MIN: Duration = Duration::from_secs(10);
const DELAY_MAX: Duration = Duration::from_secs(600);

/// The leading node of each partition of a class: partitions whose voters are on the same nodes. A partition that moves is in a
/// class of its own.
type Leaders = BTreeMap<String, Option<String>>;

/// A partition, as its replica on the node of a balancer knows it.
#[derive(Clone, Debug)]
pub struct BalanceView {
    /// The voters by their nodes.
    pub(crate) voters: BTreeMap<String, MemberId>,
    pub(crate) leader: Option<String>,
    /// The nodes whose disks are slow or hang. Their idle replicas have not noticed that.
    pub(crate) bad_disks: Vec<String>,
}

/// A leadership that a node can hand over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Offer {
    /// The name of the partition.
    pub partition: String,
    /// The next leader.
    pub member: MemberId,
    /// Its node.
    pub node: String,
}

/// The decisions of one node.
#[derive(Debug, Default)]
pub struct Balancer {
    /// The leaders at the last look, by the nodes of their class.
    seen: BTreeMap<Vec<String>, Leaders>,
    interval: Duration,
    /// The last known leading node of each partition.
    before: BTreeMap<String, String>,
    /// The end and the length of the last delay of a node.
    delays: BTreeMap<String, (Monotonic, Duration)>,
}

impl Balancer {
    /// The time until the next call of [`Balancer::plan`].
    pub fn interval(&self) -> Duration {
        self.interval.max(INTERVAL_MIN)
    }

    /// Looks at the partitions of the node `own`, by their names. Of each returned list, carry out the first offer that
    /// [`can_hand_over_to`](crate::Replica::can_hand_over_to) allows. If that transfer fails, call [`Balancer::delay`].
    pub fn plan(
        &mut self,
        own: &str,
        partitions: &BTreeMap<String, BalanceView>,
        now: Monotonic,
    ) -> Vec<Vec<Offer>> {
        let mut classes: BTreeMap<Vec<String>, Leaders> = BTreeMap::new();
        for (name, view) in partitions.iter().filter(|(_, view)| !view.voters.is_empty()) {
            classes
                .entry(view.voters.keys().cloned().collect())
                .or_default()
                .insert(name.clone(), view.leader.clone());
        }
        self.interval = (2 * self.interval()).min(INTERVAL_MAX);
        let mut plans = Vec::new();
        for (nodes, leaders) in &classes {
            let mut targets = self.targets(own, nodes, leaders, now);
            if self.seen.get(nodes) != Some(leaders) {
                self.interval = INTERVAL_MIN;
                continue;
            }
            targets.retain(|node| {
                partitions.values().flat_map(|it| &it.bad_disks).all(|bad| bad.as_str() != *node)
            });
            let mut offers = Vec::new();
            for node in targets {
                let led = leaders.iter().filter(|(_, leader)| leader.as_deref() == Some(own));
                offers.extend(led.filter_map(|(partition, _)| {
                    let member = *partitions.get(partition)?.voters.get(node)?;
                    Some(Offer { partition: partition.clone(), member, node: node.to_owned() })
                }));
            }
            plans.push(offers);
        }
        self.seen = classes;
        plans
    }

    /// The nodes that should get a leadership from `own`, the best one first.
    fn targets<'a>(
        &mut self,
        own: &str,
        nodes: &'a [String],
        leaders: &Leaders,
        now: Monotonic,
    ) -> Vec<&'a str> {
        let count = |node: &str| leaders.values().flatten().filter(|leader| *leader == node).count();
        for (partition, leader) in leaders {
            let Some(leader) = leader else { continue };
            let lost =
                self.before.insert(partition.clone(), leader.clone()).filter(|before| before != leader);
            // A node that still has its part was only balancing.
            if let Some(node) =
                lost.filter(|node| count(node) < leaders.values().flatten().count() / nodes.len())
            {
                self.delay(node, now);
            }
        }
        let is_free = |node: &str| self.delays.get(node).is_none_or(|(end, _)| *end <= now);
        let mut targets: Vec<_> = nodes.iter().map(String::as_str).collect();
        // Below its part, it would look like a node that has given up leadership.
        let has_surplus = count(own) > leaders.len() / nodes.len();
        targets.retain(|node| has_surplus && count(node) + 2 <= count(own) && is_free(node));
        targets.sort_by_key(|node| count(node));
        targets
    }

    /// Gives a node no leadership for a while.
    pub fn delay(&mut self, node: String, now: Monotonic) {
        self.delays.retain(|_, (end, delay)| now < *end + 2 * *delay);
        let delay = match self.delays.get(&node) {
            Some((end, delay)) if now < *end => *delay,
            Some((_, delay)) => (2 * *delay).min(DELAY_MAX),
            None => DELAY_MIN,
        };
        self.delays.insert(node, (now + delay, delay));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The targets of node `a`, if each letter is the leader of a partition.
    fn targets(balancer: &mut Balancer, leaders: &str, now: Monotonic) -> String {
        let leaders = leaders.chars().enumerate().map(|(id, node)| (id.to_string(), Some(node.to_string())));
        balancer.targets("a", &["a", "b", "c"].map(String::from), &leaders.collect(), now).concat()
    }

    #[test]
    fn node_hands_over_until_the_numbers_differ_by_one() {
        let (mut balancer, now) = (Balancer::default(), Monotonic::default());
        assert_eq!(targets(&mut balancer, "aaaaabb", now), "cb");
        assert_eq!(targets(&mut balancer, "caaaabb", now), "cb");
        assert_eq!(targets(&mut balancer, "ccaaabb", now), "");
    }

    #[test]
    fn node_keeps_its_part_although_another_one_has_fewer() {
        assert_eq!(targets(&mut Balancer::default(), "bbbbbbbaaaac", Monotonic::default()), "");
    }

    #[test]
    fn node_that_gives_up_leadership_again_waits_twice_as_long() {
        let (mut balancer, mut now) = (Balancer::default(), Monotonic::default());
        for delay in [DELAY_MIN, 2 * DELAY_MIN, 4 * DELAY_MIN] {
            assert_eq!(targets(&mut balancer, "abc", now), "");
            assert_eq!(targets(&mut balancer, "aba", now), "");
            assert_eq!(targets(&mut balancer, "aba", now + (delay - INTERVAL_MAX)), "");
            now = now + delay;
            assert_eq!(targets(&mut balancer, "aba", now), "c");
        }
    }
}
