//! Selects the replica to connect to next, and the delay before it.

use std::time::Duration;

use synod_proto::types::v1::LeaderHint;
use synod_types::Term;

use crate::connection::backoff::Backoff;
use crate::connection::resolver::PartitionTopology;

/// First and maximum delay while there is no leader. An election takes about 200 ms, and every longer delay adds to the
/// time without a leader.
const WAIT: (Duration, Duration) = (Duration::from_millis(5), Duration::from_millis(100));

/// The kind of replica that a link needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// The leader.
    Leader,
    /// Any replica, starting with this one of the list. The leader is the last choice, because it has the most load.
    Replica(usize),
}

/// Finds a replica of a partition, and learns from failures and redirects.
#[derive(Debug)]
pub(crate) struct Route {
    target: Target,
    /// The leader that a replica has named.
    hint: Option<String>,
    /// The latest known term.
    term: Term,
    /// The last address that failed.
    failed: Option<String>,
    turn: usize,
    backoff: Backoff,
}

impl Route {
    pub(crate) fn new(target: Target, seed: u64) -> Self {
        let turn = match target {
            Target::Leader => 0,
            Target::Replica(index) => index,
        };
        let backoff = Backoff::new(WAIT.0, WAIT.1, seed);
        Self { target, hint: None, term: Term(0), failed: None, turn, backoff }
    }

    /// The kind of replica that this route is for.
    pub(crate) const fn target(&self) -> Target {
        self.target
    }

    /// Starts with the leader that another link has found.
    pub(crate) fn set_leader_hint(&mut self, leader: Option<String>) {
        self.hint = leader;
    }

    /// The address to try now, or `None` if no replica is known.
    pub(crate) fn next(&mut self, partition: &PartitionTopology) -> Option<String> {
        let failed = self.failed.as_deref();
        if self.target == Target::Leader {
            let mut leaders = self.hint.iter().chain(&partition.leader);
            if let Some(leader) = leaders.find(|leader| failed != Some(leader.as_str())) {
                return Some(leader.clone());
            }
        }
        let is_avoided = |endpoint: &&String| {
            self.target != Target::Leader && partition.leader.as_ref() == Some(*endpoint)
        };
        let mut candidates: Vec<_> =
            partition.endpoints.iter().filter(|endpoint| !is_avoided(endpoint)).collect();
        if candidates.is_empty() {
            candidates = partition.endpoints.iter().collect();
        }
        let mut next = || {
            let chosen =
                candidates.get(self.turn.checked_rem(candidates.len())?).map(|chosen| (*chosen).clone());
            self.turn = self.turn.wrapping_add(1);
            chosen
        };
        let chosen = next();
        // Directly after a failure, skip the replica that failed if there is another one.
        if self.backoff.failures() == 1 && chosen == self.failed { next() } else { chosen }
    }

    /// Records the failure of an address. Returns the delay before the next attempt.
    pub(crate) fn failed(&mut self, address: &str) -> Duration {
        self.failed = Some(address.to_owned());
        if self.hint.as_deref() == Some(address) {
            self.hint = None;
        }
        // The first retry is immediate: usually only the leader has failed, and another replica knows the new one.
        if self.backoff.failures() == 0 {
            self.backoff.next();
            return Duration::ZERO;
        }
        self.backoff.next()
    }

    /// The replica at `address` is not the leader, and might have named the leader. Returns the delay before the next
    /// attempt.
    pub(crate) fn redirected(&mut self, address: &str, leader: Option<LeaderHint>) -> Duration {
        let leader = leader.filter(|leader| !leader.client_address.is_empty());
        let is_new_leader = leader.as_ref().is_some_and(|leader| {
            self.failed.as_ref() != Some(&leader.client_address) || Term(leader.term) > self.term
        });
        if let Some(leader) = leader {
            self.term = self.term.max(Term(leader.term));
            if is_new_leader {
                self.failed = None;
                self.hint = Some(leader.client_address);
                return Duration::ZERO;
            }
        }
        // The named leader is the one that failed, or there is none because an election is in progress.
        self.hint = None;
        self.failed.get_or_insert_with(|| address.to_owned());
        self.backoff.next()
    }

    /// Another replica has named a leader while the one at `silent` does not respond. Returns whether to leave for that leader.
    pub(crate) fn is_replaced(&mut self, silent: &str, leader: LeaderHint) -> bool {
        let term = Term(leader.term);
        // A node without a fit replica names the leader without a term.
        let is_current = term >= self.term || term == Term(0);
        let has_failed = self.failed.as_ref() == Some(&leader.client_address) && term <= self.term;
        self.term = self.term.max(term);
        let is_other = !leader.client_address.is_empty() && leader.client_address != silent;
        let is_replaced = is_current && is_other && !has_failed;
        if is_replaced {
            self.failed = Some(silent.to_owned());
            self.hint = Some(leader.client_address);
        }
        is_replaced
    }

    /// A replica has served a request.
    pub(crate) fn succeeded(&mut self) {
        self.backoff.reset();
        self.failed = None;
    }

    /// Whether a topology change names a new leader, so that there is no reason to wait any longer.
    pub(crate) fn has_new_leader(&mut self, partition: &PartitionTopology) -> bool {
        // A leader that rejected a request earlier might have been elected since, so no address is excluded.
        let has_new_leader = self.is_outdated(partition, "");
        if has_new_leader {
            self.failed = None;
        }
        has_new_leader
    }

    /// Whether a topology change says that the leader is no longer at this address.
    pub(crate) fn is_outdated(&mut self, partition: &PartitionTopology, address: &str) -> bool {
        let is_newer = partition.term > self.term;
        self.term = self.term.max(partition.term);
        let is_elsewhere = partition.leader.as_deref().is_some_and(|leader| leader != address);
        let is_outdated = self.target == Target::Leader && is_newer && is_elsewhere;
        if is_outdated {
            self.hint.clone_from(&partition.leader);
        }
        is_outdated
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition(leader: Option<&str>) -> PartitionTopology {
        PartitionTopology {
            endpoints: ["a", "b", "c"].map(String::from).to_vec(),
            leader: leader.map(String::from),
            term: Term(1),
        }
    }

    fn hint(address: &str, term: u64) -> Option<LeaderHint> {
        Some(LeaderHint { member_id: 1, term, client_address: address.into() })
    }

    fn next(route: &mut Route, leader: Option<&str>) -> String {
        route.next(&partition(leader)).unwrap()
    }

    #[test]
    fn next_prefers_leader_hint_then_known_leader() {
        let mut route = Route::new(Target::Leader, 1);
        assert_eq!(next(&mut route, Some("b")), "b");
        assert_eq!(route.redirected("b", hint("c", 2)), Duration::ZERO);
        assert_eq!(next(&mut route, Some("b")), "c");
    }

    #[test]
    fn next_returns_another_replica_immediately_after_a_failure() {
        let mut route = Route::new(Target::Leader, 1);
        assert_eq!(next(&mut route, Some("a")), "a");
        assert_eq!(route.failed("a"), Duration::ZERO);
        assert_eq!(next(&mut route, Some("a")), "b");
        assert!(
            route.redirected("b", hint("a", 0)) > Duration::ZERO,
            "the replica still names the failed leader"
        );
        assert_eq!(next(&mut route, Some("a")), "c");
        route.redirected("c", hint("a", 0));
        assert_eq!(next(&mut route, Some("a")), "a", "the failed leader might have restarted");
    }

    #[test]
    fn redirect_to_failed_leader_is_delayed_until_a_new_term() {
        let mut route = Route::new(Target::Leader, 1);
        route.redirected("a", hint("b", 5));
        assert_eq!(route.failed("b"), Duration::ZERO);
        assert!(route.redirected("a", hint("b", 5)) > Duration::ZERO);
        assert_ne!(route.hint.as_deref(), Some("b"));
        assert_eq!(route.redirected("a", hint("b", 6)), Duration::ZERO, "elected again");
        assert_eq!(next(&mut route, None), "b");
    }

    #[test]
    fn delays_grow_while_attempts_fail_and_restart_after_a_success() {
        let mut route = Route::new(Target::Leader, 1);
        let waits: Vec<_> = (0..12).map(|_| route.failed("a")).collect();
        assert_eq!(waits[0], Duration::ZERO);
        assert!(waits[11] > waits[1] && waits[11] <= WAIT.1, "{waits:?}");
        route.succeeded();
        assert_eq!(route.failed("a"), Duration::ZERO);
    }

    #[test]
    fn topology_moves_a_link_only_to_a_leader_of_a_newer_term() {
        let mut route = Route::new(Target::Leader, 1);
        route.redirected("a", hint("b", 5));
        let mut topology = partition(Some("c"));
        assert!(!route.is_outdated(&topology, "b"), "term 1 is outdated");
        topology.term = Term(6);
        assert!(route.is_outdated(&topology, "b"));
        assert_eq!(route.next(&topology).unwrap(), "c");
        assert!(!route.is_outdated(&topology, "c"));
    }

    #[test]
    fn leader_named_by_the_topology_is_tried_immediately_after_it_rejected_a_request() {
        let mut route = Route::new(Target::Leader, 1);
        route.failed("a");
        route.redirected("b", hint("a", 1));
        let mut topology = partition(Some("a"));
        assert!(!route.has_new_leader(&topology), "this leader has just failed");
        topology = PartitionTopology { leader: Some("b".into()), term: Term(2), ..topology };
        assert!(route.has_new_leader(&topology));
        assert_eq!(route.next(&topology).unwrap(), "b");
        assert!(!route.has_new_leader(&topology), "already known");
        let mut reader = Route::new(Target::Replica(0), 1);
        assert!(!reader.has_new_leader(&topology), "a reader needs no leader");
    }

    #[test]
    fn readers_use_different_followers() {
        let mut taken: Vec<_> = (0..2)
            .map(|index| Route::new(Target::Replica(index), 1).next(&partition(Some("b"))).unwrap())
            .collect();
        taken.sort();
        assert_eq!(taken, ["a", "c"]);
        let alone = PartitionTopology { endpoints: vec!["a".into()], ..partition(Some("a")) };
        assert_eq!(Route::new(Target::Replica(0), 1).next(&alone).unwrap(), "a");
        assert_eq!(Route::new(Target::Replica(0), 1).next(&PartitionTopology::default()), None);
    }
}
