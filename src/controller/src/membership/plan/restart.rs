//! Checks whether a node can be restarted without interrupting a partition.

use super::Action;
use crate::membership::observation::{Member, Observation};
use crate::membership::quorum::{has_caught_up, quorums};

/// What must happen before a node is restarted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Restart {
    /// Nothing. The node can be restarted now.
    Now,
    /// The node is the leader: transfer leadership first.
    TransferFirst(Action),
    /// The partition would lose its quorum. Contains the reason, as a message for users.
    NotYet(String),
}

/// Plans the restart of a node, as far as one partition is concerned. `prefers` returns whether a node is a preferred
/// new leader.
///
/// Without the node, the voters that have caught up must still be enough for a new leader. A single voter can always
/// be restarted, because it could never be restarted otherwise.
pub fn plan_restart(observation: &Observation, node: &str, prefers: impl Fn(&str) -> bool) -> Restart {
    let Some((leader_node, leader)) = observation.leader() else {
        return Restart::NotYet("the partition has no leader".to_owned());
    };
    let remains = |voter: &Member| voter.node != node && has_caught_up(observation, leader, voter);
    let voters = leader.deciding_voters(remains);
    let is_voter = leader.deciding_voters(|it| it.node != node).iter().any(|voter| voter.node == node);
    if !is_voter || voters.len() == 1 {
        return Restart::Now;
    }
    let ready: Vec<&Member> = voters.iter().copied().filter(|voter| remains(voter)).collect();
    let needed = quorums(leader, voters.len()).election;
    if ready.len() < needed {
        return Restart::NotYet(format!(
            "without {node}, only {} of {} voters would be available and caught up, but {needed} are required",
            ready.len(),
            voters.len()
        ));
    }
    if leader_node.name != node {
        return Restart::Now;
    }
    let is_swapped = |id| leader.swap.is_some_and(|swap| swap.learner == id || swap.voter == id);
    match ready
        .into_iter()
        .filter(|voter| !is_swapped(voter.id))
        .max_by_key(|voter| (observation.is_fit(voter), prefers(&voter.node), voter.matched))
    {
        Some(successor) => {
            Restart::TransferFirst(Action::TransferLeadership { leader: node.to_owned(), to: successor.id })
        }
        None => Restart::NotYet(format!("{node} is the leader, and no other voter has caught up")),
    }
}

#[cfg(test)]
mod tests {
    use synod_proto::admin::v1::UnfitCause;
    use synod_types::{LogIndex, MemberId, Term};

    use super::*;
    use crate::membership::CAUGHT_UP_ENTRIES;
    use crate::membership::observation::{Node, Replica, Role, Running};

    /// Voters with these lags. The first one is the leader. `None` means that the voter does not respond.
    fn observation(lags: &[Option<u64>]) -> Observation {
        let commit = 10_000;
        let matched = |lag: Option<u64>| LogIndex(commit - lag.unwrap_or(commit));
        let members: Vec<_> = (0_u64..)
            .zip(lags)
            .map(|(number, lag)| Member {
                id: MemberId(number + 1),
                node: format!("node-{number}"),
                client_address: String::new(),
                votes: true,
                matched: matched(*lag),
                active: lag.is_some(),
            })
            .collect();
        let node = |member: &Member, lag: Option<u64>| Node {
            name: member.node.clone(),
            peer_address: String::new(),
            client_address: String::new(),
            desired: true,
            location: Default::default(),
            replica: lag.map_or(Replica::Unreachable, |_| {
                Replica::Running(Running {
                    member: member.id,
                    role: if member.id == MemberId(1) { Role::Leader } else { Role::Follower },
                    term: Term(1),
                    commit: LogIndex(commit),
                    members: members.clone(),
                    ..Running::default()
                })
            }),
        };
        Observation { nodes: members.iter().zip(lags).map(|(member, lag)| node(member, *lag)).collect() }
    }

    fn restart(lags: &[Option<u64>], node: &str) -> Restart {
        plan_restart(&observation(lags), node, |name| name == "node-2")
    }

    #[test]
    fn follower_can_restart_if_the_others_are_a_majority() {
        let far = Some(CAUGHT_UP_ENTRIES + 1);
        assert_eq!(restart(&[Some(0), Some(0), Some(0)], "node-1"), Restart::Now);
        assert_eq!(
            restart(&[Some(0), far, Some(0)], "node-1"),
            Restart::Now,
            "the lagging follower can restart first"
        );
        for lags in [[Some(0), Some(0), None], [Some(0), Some(0), far]] {
            let Restart::NotYet(why) = restart(&lags, "node-1") else { panic!("{lags:?}") };
            assert!(why.contains("only 1 of 3"), "{why}");
        }
        assert_eq!(restart(&[Some(0), Some(0), None, None, Some(0)], "node-0"), {
            Restart::NotYet(
                "without node-0, only 2 of 5 voters would be available and caught up, but 3 are required"
                    .into(),
            )
        });
    }

    #[test]
    fn leader_transfers_leadership_to_the_preferred_node_first() {
        let to = |id| {
            let action = Action::TransferLeadership { leader: "node-0".into(), to: MemberId(id) };
            Restart::TransferFirst(action)
        };
        assert_eq!(restart(&[Some(0), Some(0), Some(5)], "node-0"), to(3));
        assert_eq!(plan_restart(&observation(&[Some(0), Some(0), Some(5)]), "node-0", |_| false), to(2));
    }

    #[test]
    fn unfit_voter_gets_no_leadership_and_counts_unless_its_disk_hangs() {
        let with = |cause| {
            let mut seen = observation(&[Some(0); 3]);
            let Replica::Running(running) = &mut seen.nodes[2].replica else { panic!("not running") };
            running.unfit_cause = cause;
            plan_restart(&seen, "node-0", |name| name == "node-2")
        };
        let action = Action::TransferLeadership { leader: "node-0".into(), to: MemberId(2) };
        assert_eq!(with(UnfitCause::SlowDisk), Restart::TransferFirst(action));
        assert!(matches!(with(UnfitCause::HangingDisk), Restart::NotYet(_)));
    }

    #[test]
    fn single_voter_and_non_member_can_restart() {
        assert_eq!(restart(&[Some(0)], "node-0"), Restart::Now);
        assert_eq!(restart(&[Some(0), Some(0), None], "node-9"), Restart::Now);
        assert_eq!(
            restart(&[None, Some(0), Some(0)], "node-1"),
            Restart::NotYet("the partition has no leader".into())
        );
    }
}
