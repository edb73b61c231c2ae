//! A short notation for observations and steps, used in tables of planning tests.
//!
//! A scenario is a line of nodes: `a=leader:1 b=follower:2 c=waiting:9 d-=uninitialized`. The number is the member
//! ID. A dash after the name means that the node is not desired, and `@x` at the end is its zone.
//! `new` is a follower without entries since the
//! bootstrap. `outdated` is a follower that still knows the removed member c3. `overdue` has been `stalled` for too long.
//!
//! Every running replica knows these members: `a1 b2 c3` are voters, `d4?` is a learner, and `~` marks a member that
//! is far behind.
//!
//! With protocol `Log`, `head` leads a configuration with all members, and `backup` knows that configuration. `primary` is
//! alone in its configuration, and `excluded` knows that. `restarted` knows none. `proposer` and `acceptor` are the leader
//! and a follower of Paxos with an accept quorum of 2.

use synod_api::v1alpha1::Configuration;
use synod_types::{Limits, LogIndex, MemberId, Term};

use super::observation::{Location, Member, Node, Observation, Replica, Role, Running, Stall};
use super::plan::{Action, Step};
use super::{BootstrapConfiguration, NewMember};

/// The commit index in every scenario.
const COMMIT: u64 = 20_000;

/// The size of a majority, independent of the code under test.
pub(super) const fn majority_of(voters: usize) -> usize {
    voters / 2 + 1
}

fn name_and_id(text: &str) -> (String, MemberId) {
    let digits = text.find(|c: char| c.is_ascii_digit()).unwrap();
    (text[..digits].to_owned(), MemberId(text[digits..].parse().unwrap()))
}

fn member(text: &str) -> Member {
    let votes = !text.contains('?');
    let behind = text.contains('~');
    let (node, id) = name_and_id(text.trim_end_matches(['?', '~']));
    let matched = LogIndex(if behind { COMMIT - 5_000 } else { COMMIT });
    Member { id, client_address: format!("{node}:1"), node, votes, matched, active: true }
}

/// A configuration whose first member is the primary.
pub(super) fn configuration(epoch: u64, term: u64, members: &[u64]) -> Configuration {
    Configuration { partition: 0, epoch, term, primary: members[0], members: members.to_vec() }
}

fn replica(text: &str, members: &[Member]) -> Replica {
    let (state, id) = text.split_once(':').unwrap_or((text, "0"));
    let id = MemberId(id.parse().unwrap());
    let is_leader = |other: &Member| other.id == MemberId(1);
    let leader = members.iter().find(|other| is_leader(other)).map(|leader| leader.id);
    let running = Running {
        member: id,
        role: Role::Follower,
        term: Term(2),
        leader,
        applied: LogIndex(COMMIT),
        commit: LogIndex(COMMIT),
        members: members.to_vec(),
        ..Running::default()
    };
    let all: Vec<_> = members.iter().map(|other| other.id.get()).collect();
    let configuration = |members: &[u64]| Some(Box::new(configuration(5, 2, members)));
    Replica::Running(match state {
        "down" => return Replica::Unreachable,
        "uninitialized" => return Replica::Uninitialized,
        "waiting" => {
            return Replica::Waiting {
                member: id,
                problem: String::new(),
                supported_level: Default::default(),
            };
        }
        "failed" | "damaged" => {
            let member = Some(id).filter(|id| id.get() != 0);
            return Replica::Failed { member, problem: "broken".into(), is_damaged: state == "damaged" };
        }
        "stalled" | "overdue" => {
            let cause = if state == "stalled" { Stall::DiskFull } else { Stall::DiskStaysFull };
            return Replica::Stalled { member: Some(id), problem: "full".into(), cause };
        }
        "leader" => Running { role: Role::Leader, ..running },
        "primary" => Running { role: Role::Leader, configuration: configuration(&[id.get()]), ..running },
        "backup" => Running { leader: None, configuration: configuration(&all), ..running },
        "head" => Running { role: Role::Leader, configuration: configuration(&all), ..running },
        "excluded" => Running { leader: None, configuration: configuration(&[1]), ..running },
        "restarted" => Running { leader: None, configuration: Some(Box::default()), ..running },
        "proposer" => Running { role: Role::Leader, accept_quorum: 2, ..running },
        "acceptor" => Running { leader: None, accept_quorum: 2, ..running },
        "candidate" => Running { role: Role::Candidate, leader: None, ..running },
        "learner" => Running { role: Role::Learner, ..running },
        "follower" => running,
        "outdated" => Running { members: [members, &[member("c3")]].concat(), ..running },
        "new" => {
            Running { leader: None, term: Term(1), applied: LogIndex(1), commit: LogIndex(1), ..running }
        }
        other => panic!("{other}"),
    })
}

pub(crate) fn observation(nodes: &str, members: &str) -> Observation {
    let members: Vec<_> = members.split_whitespace().map(member).collect();
    let nodes = nodes.split_whitespace().map(|text| {
        let (name, state) = text.split_once('=').unwrap();
        let (state, zone) = state.split_once('@').map_or((state, None), |(state, zone)| (state, Some(zone)));
        let location = Location { host: None, zone: zone.map(str::to_owned) };
        let desired = !name.ends_with('-');
        let name = name.trim_end_matches('-').to_owned();
        let (peer_address, client_address) = (format!("{name}:2"), format!("{name}:1"));
        Node { name, peer_address, client_address, desired, location, replica: replica(state, &members) }
    });
    Observation { nodes: nodes.collect() }
}

pub(super) fn bootstrap_configuration(initial_members: &str) -> Option<BootstrapConfiguration> {
    let new_member = |text| {
        let (node, id) = name_and_id(text);
        NewMember { id, peer_address: format!("{node}:2"), client_address: format!("{node}:1"), node }
    };
    let initial_members: Vec<_> = initial_members.split_whitespace().map(new_member).collect();
    (!initial_members.is_empty())
        .then(|| BootstrapConfiguration::new(initial_members, 1, &Limits::default(), 7).unwrap())
}

/// The step in short notation.
pub(super) fn summary(step: Step) -> String {
    let initial_members = |initial_members: Vec<NewMember>| {
        let each =
            initial_members.into_iter().map(|new_member| format!("{}{}", new_member.node, new_member.id));
        each.collect::<Vec<_>>().join(" ")
    };
    match step {
        Step::Nothing => "nothing".to_owned(),
        Step::Restore(progress) => format!("restore: {progress}"),
        Step::Wait(why) => format!("wait: {why}"),
        Step::Stuck { problem, next } => format!("stuck: {problem}; {next}"),
        Step::Bootstrap { initial_members: first } => format!("initial members {}", initial_members(first)),
        Step::Act { action, .. } => match action {
            Action::Prepare { nodes } => format!("prepare {}", nodes.join(" ")),
            Action::Bootstrap { nodes, .. } => format!("bootstrap {}", nodes.join(" ")),
            Action::Remove { leader, member } => format!("{leader}: remove {member}"),
            Action::AddLearner { leader, learner } => {
                format!("{leader}: add {}{}", learner.node, learner.id)
            }
            Action::Promote { leader, member } => format!("{leader}: promote {member}"),
            Action::Swap { leader, learner, voter } => format!("{leader}: swap {voter} for {learner}"),
            Action::Discard { node, member, .. } => format!("{node}: discard {node}{member}"),
            Action::Recover { node, member } => format!("{node}: continue as {member}"),
            Action::RaiseFeatureLevel { leader, level } => format!("{leader}: raise to {level}"),
            Action::SetLimits { leader, .. } => format!("{leader}: set limits"),
            Action::TransferLeadership { leader, to } => format!("{leader}: transfer to {to}"),
        },
    }
}
