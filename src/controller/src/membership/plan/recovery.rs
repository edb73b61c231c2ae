//! Recovery of a partition that has permanently lost its majority, with one member that the user selects.

use synod_types::MemberId;

use super::{Action, Step};
use crate::membership::observation::{Node, Observation, Replica, Running};
use crate::membership::quorum::{can_elect, change_might_block, has_quorum};
use crate::message::join_names;

/// The running replica with the most up-to-date log: the latest last term decides, then the length of the log.
pub fn most_up_to_date(observation: &Observation) -> Option<(&Node, &Running)> {
    let has = |(_, running): &(&Node, &Running)| (running.last_term, running.last, running.commit);
    observation.running().max_by_key(has)
}

/// Plans the recovery of a partition without a leader: it continues with only the member `survivor`. `is_empty`
/// returns whether a node that does not respond is known to have no data.
///
/// Recovery waits for every node that might have data. Such nodes must return, or the user must delete their volumes.
/// It is also rejected if another member has a more up-to-date log.
pub fn plan_recovery(
    observation: &Observation,
    survivor: MemberId,
    is_empty: impl Fn(&Node) -> bool,
) -> Step {
    let Some((node, running)) = observation.running().find(|(_, running)| running.member == survivor) else {
        return Step::Stuck {
            problem: format!("the selected survivor, member {survivor}, does not respond"),
            next: "select a member that responds, or restart this one".to_owned(),
        };
    };
    let may_hold_data = |other: &&Node| match other.replica {
        Replica::Unreachable => !is_empty(other),
        // The replica might be able to use its data after a restart.
        Replica::Failed { .. } | Replica::Stalled { .. } => true,
        Replica::Uninitialized | Replica::Waiting { .. } | Replica::Running(_) => false,
    };
    let unavailable: Vec<_> =
        observation.nodes.iter().filter(may_hold_data).map(|other| other.name.as_str()).collect();
    if !unavailable.is_empty() {
        return Step::Stuck {
            problem: format!("{} might have acknowledged writes, but is not available", join_names(&unavailable)),
            next:
                "restart it; if its host or volume is permanently lost, first delete its PersistentVolumeClaim and pod"
                    .to_owned(),
        };
    }
    // If a change might block the election, no voter is spare. So the others elect no leader without a survivor that votes.
    let votes = observation
        .newest()
        .is_some_and(|newest| newest.members.iter().any(|it| it.id == survivor && it.votes));
    let might_be_blocked = votes && change_might_block(observation);
    if running.configuration.is_some() {
        if has_quorum(observation) {
            return Step::Wait("no recovery needed: a replica with all writes is available".to_owned());
        }
    } else if can_elect(observation, running) && !might_be_blocked {
        return Step::Wait("no recovery needed: a majority is available and elects a leader".to_owned());
    }
    if let Some((other, most)) = most_up_to_date(observation)
        && (most.last_term, most.last) > (running.last_term, running.last)
    {
        return Step::Stuck {
            problem: format!(
                "member {survivor} is less up-to-date than member {} on {}",
                most.member, other.name
            ),
            next: format!("select member {} as the survivor", most.member),
        };
    }
    Step::Act {
        action: Action::Recover { node: node.name.clone(), member: survivor },
        reason: format!("continuing with only member {survivor} on {}, as set in spec.recovery", node.name),
    }
}

#[cfg(test)]
mod tests {
    use synod_types::{LogIndex, Term};

    use super::*;
    use crate::membership::Member;

    /// Three voters, 1 to 3, on the nodes a to c. A replica is `-` (no response), `0` (uninitialized), or the last
    /// term and index of its log.
    fn observation(replicas: [&str; 3]) -> Observation {
        let names = ["a", "b", "c"];
        let members = (1..).zip(names).map(|(id, name)| Member {
            id: MemberId(id),
            node: name.to_owned(),
            client_address: String::new(),
            votes: true,
            matched: LogIndex(0),
            active: false,
        });
        let members: Vec<_> = members.collect();
        let replica = |id, text: &str| match text {
            "-" => Replica::Unreachable,
            "0" => Replica::Uninitialized,
            log => {
                let (term, last) = log.split_once('/').unwrap();
                Replica::Running(Running {
                    member: MemberId(id),
                    last: LogIndex(last.parse().unwrap()),
                    last_term: Term(term.parse().unwrap()),
                    members: members.clone(),
                    ..Running::default()
                })
            }
        };
        let nodes = (1..).zip(names).zip(replicas).map(|((id, name), text)| Node {
            name: name.to_owned(),
            peer_address: String::new(),
            client_address: String::new(),
            desired: true,
            location: Default::default(),
            replica: replica(id, text),
        });
        Observation { nodes: nodes.collect() }
    }

    fn planned(replicas: [&str; 3], survivor: u64, empty: &str) -> String {
        match plan_recovery(&observation(replicas), MemberId(survivor), |node| node.name == empty) {
            Step::Act { action: Action::Recover { node, member }, .. } => format!("{node} as {member}"),
            Step::Wait(why) => why,
            Step::Stuck { problem, .. } => problem,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn recovery_requires_the_most_up_to_date_member_and_no_other_data() {
        for (replicas, survivor, empty, expected) in [
            (["0", "0", "3/9"], 3, "", "c as 3"),
            (["-", "0", "3/9"], 3, "a", "c as 3"),
            (["-", "0", "3/9"], 3, "", "a might have acknowledged writes"),
            (["-", "-", "3/9"], 3, "b", "a might have acknowledged writes"),
            (["0", "0", "3/9"], 2, "", "the selected survivor, member 2, does not respond"),
            (["0", "0", "3/9"], 9, "", "the selected survivor, member 9, does not respond"),
            (["0", "2/9", "3/1"], 3, "", "no recovery needed"),
        ] {
            let message = planned(replicas, survivor, empty);
            assert!(message.starts_with(expected), "{replicas:?}, {survivor}: {message}");
        }
    }

    #[test]
    fn later_last_term_is_more_up_to_date_than_longer_log() {
        let mut five = observation(["0", "2/90", "3/1"]);
        // Two more voters are lost, so the two running ones are not a majority.
        for node in &mut five.nodes {
            let Replica::Running(running) = &mut node.replica else { continue };
            for id in [4, 5] {
                running.members.push(Member {
                    id: MemberId(id),
                    node: "a".into(),
                    ..running.members[0].clone()
                });
            }
        }
        let plan = |survivor| plan_recovery(&five, MemberId(survivor), |_| false);
        assert!(matches!(plan(2), Step::Stuck { next, .. } if next.contains("member 3")));
        assert!(matches!(plan(3), Step::Act { action: Action::Recover { .. }, .. }));
        assert_eq!(most_up_to_date(&five).unwrap().1.member, MemberId(3));
    }

    #[test]
    fn paxos_recovers_if_an_unapplied_change_might_block_the_election() {
        // The number of voters and of members. Member 1 and the learner are lost.
        for (voters, members, accept_quorum, has_pending_change, is_blocked) in [
            (4, 5, 2, true, true),
            (4, 5, 2, false, false),
            (4, 4, 2, true, false),
            (3, 3, 2, true, true),
            (3, 4, 0, true, true),
            (3, 4, 0, false, false),
            (4, 5, 0, true, false),
        ] {
            let template = observation(["0", "3/9", "0"]).nodes.remove(1);
            let mut running = Running {
                accept_quorum,
                has_pending_change,
                applied: LogIndex(8),
                ..template.running().unwrap().clone()
            };
            let first = running.members[0].clone();
            running.members = (1..=members)
                .map(|id: u64| Member {
                    id: MemberId(id),
                    node: id.to_string(),
                    votes: id <= voters,
                    ..first.clone()
                })
                .collect();
            let node = |id: u64| Node {
                name: id.to_string(),
                replica: Replica::Running(Running { member: MemberId(id), ..running.clone() }),
                ..template.clone()
            };
            let seen = Observation { nodes: (2..=voters).map(node).collect() };
            assert_eq!(has_quorum(&seen), !is_blocked);
            assert_eq!(matches!(plan_recovery(&seen, MemberId(2), |_| false), Step::Act { .. }), is_blocked);
        }
    }
}
