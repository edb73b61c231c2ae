//! Spreads leadership over the nodes that host the same partitions. Each of them sees all leaders, so no controller is needed: a
//! node that leads two more partitions than another one hands one over. It acts only on leaders that it has seen twice.
//!
//! A node that gives up leadership has a reason, such as a slow disk, a restart or a command. It gets none back for a while.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use synod_proto::types::v1::{Member, MemberRole};
use synod_replica::internal::Replica;
use synod_types::{ErrorCode, MemberId};

use super::Host;
use super::driver::Mail;
use super::handle::{ReplicaStatus, Running};
use crate::service::ask;

/// The time between two looks at the leaders. It doubles while they stay the same.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
const INTERVAL_MAX: Duration = Duration::from_secs(1);

/// How long a node gets no leadership after it has given one up. The time doubles if that happens again soon.
const DELAY_MIN: Duration = Duration::from_secs(10);
const DELAY_MAX: Duration = Duration::from_secs(600);

/// The most entries that a new leader can lack. Writes wait until it has them.
const LAG_MAX: u64 = 64;

/// The leading node of each partition of a class: partitions whose voters are on the same nodes. A partition that moves is in a
/// class of its own.
type Leaders = BTreeMap<String, Option<String>>;

#[derive(Default)]
struct Balancer {
    /// The last known leading node of each partition.
    before: BTreeMap<String, String>,
    /// The end and the length of the last delay of a node.
    delays: BTreeMap<String, (Instant, Duration)>,
}

impl Balancer {
    /// The nodes that should get a leadership from `own`, the best one first.
    fn targets<'a>(
        &mut self,
        own: &str,
        nodes: &'a [String],
        leaders: &Leaders,
        now: Instant,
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

    fn delay(&mut self, node: String, now: Instant) {
        self.delays.retain(|_, (end, delay)| now < *end + 2 * *delay);
        let delay = match self.delays.get(&node) {
            Some((end, delay)) if now < *end => *delay,
            Some((_, delay)) => (2 * *delay).min(DELAY_MAX),
            None => DELAY_MIN,
        };
        self.delays.insert(node, (now + delay, delay));
    }
}

/// Whether a voter can lead at once.
pub(super) fn can_lead(replica: &Replica, member: MemberId) -> bool {
    let status = replica.status().protocol;
    let has_caught_up = |matched: u64| matched + LAG_MAX >= status.commit.get();
    !status.has_pending_change
        && replica.current_swap().is_none()
        && status
            .progress
            .iter()
            .any(|it| it.member == member && it.active && has_caught_up(it.matched.get()))
}

/// Hands one of these partitions over to one of these nodes. The error is a node that has not taken it.
async fn hand_over<'a>(led: &[(Arc<Running>, Vec<Member>)], targets: &[&'a str]) -> Result<(), &'a str> {
    for target in targets {
        for (running, members) in led {
            let Some(member) = members.iter().find(|it| it.node == *target).map(|it| MemberId(it.id)) else {
                continue;
            };
            match ask(running, |answer| Mail::HandOver(member, answer)).await {
                Ok(_) => return Ok(()),
                Err(error) if error.code() == ErrorCode::Conflict => {}
                Err(error) => {
                    tracing::debug!(node = target, %error, "cannot hand over leadership");
                    return Err(target);
                }
            }
        }
    }
    Ok(())
}

impl Host {
    /// Never returns.
    pub(crate) async fn balance_leaders(self: Arc<Self>) {
        let (mut balancer, mut seen, mut interval) = (Balancer::default(), BTreeMap::new(), INTERVAL_MIN);
        loop {
            tokio::time::sleep(interval).await;
            let mut classes: BTreeMap<Vec<String>, (Leaders, Vec<_>)> = BTreeMap::new();
            for handle in self.handles() {
                let ReplicaStatus::Running(running) = handle.status() else { continue };
                let summary = running.summary().borrow().clone();
                if summary.members.is_empty()
                    || summary.members.iter().any(|it| it.role() == MemberRole::Learner)
                {
                    continue;
                }
                let mut nodes: Vec<_> = summary.members.iter().map(|member| member.node.clone()).collect();
                nodes.sort();
                let (leaders, led) = classes.entry(nodes).or_default();
                leaders.insert(handle.name(), summary.leader().map(|leader| leader.node.clone()));
                if summary.leadership.leader == Some(running.member) {
                    led.push((running, summary.members));
                }
            }
            interval = (2 * interval).min(INTERVAL_MAX);
            let before = std::mem::take(&mut seen);
            for (nodes, (leaders, led)) in classes {
                let targets = balancer.targets(&self.config.name, &nodes, &leaders, Instant::now());
                if before.get(&nodes) != Some(&leaders) {
                    interval = INTERVAL_MIN;
                } else if let Err(node) = hand_over(&led, &targets).await {
                    balancer.delay(node.to_owned(), Instant::now());
                }
                seen.insert(nodes, leaders);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The targets of node `a`, if each letter is the leader of a partition.
    fn targets(balancer: &mut Balancer, leaders: &str, now: Instant) -> String {
        let leaders = leaders.chars().enumerate().map(|(id, node)| (id.to_string(), Some(node.to_string())));
        balancer.targets("a", &["a", "b", "c"].map(String::from), &leaders.collect(), now).concat()
    }

    #[test]
    fn node_hands_over_until_the_numbers_differ_by_one() {
        let (mut balancer, now) = (Balancer::default(), Instant::now());
        assert_eq!(targets(&mut balancer, "aaaaabb", now), "cb");
        assert_eq!(targets(&mut balancer, "caaaabb", now), "cb");
        assert_eq!(targets(&mut balancer, "ccaaabb", now), "");
    }

    #[test]
    fn node_keeps_its_part_although_another_one_has_fewer() {
        assert_eq!(targets(&mut Balancer::default(), "bbbbbbbaaaac", Instant::now()), "");
    }

    #[test]
    fn node_that_gives_up_leadership_again_waits_twice_as_long() {
        let (mut balancer, mut now) = (Balancer::default(), Instant::now());
        for delay in [DELAY_MIN, 2 * DELAY_MIN, 4 * DELAY_MIN] {
            assert_eq!(targets(&mut balancer, "abc", now), "");
            assert_eq!(targets(&mut balancer, "aba", now), "");
            assert_eq!(targets(&mut balancer, "aba", now + delay - INTERVAL_MAX), "");
            now += delay;
            assert_eq!(targets(&mut balancer, "aba", now), "c");
        }
    }
}
