//! Scenarios with complete groups. The group checks its invariants in every step.

use std::time::Duration;

use super::*;
use crate::Role;
use crate::tests::{Group, MS};

/// A group that member 1 leads.
fn started(voters: u64, accept_quorum: u32) -> Group {
    let mut group = Group::new(ProtocolKind::Paxos, 1);
    group.bootstrap(voters, accept_quorum);
    group.run(100 * MS);
    assert_eq!(group.leader(), Some(1));
    group
}

fn status(group: &Group, number: usize) -> Status {
    group.members[number].protocol.as_ref().unwrap().status()
}

/// Commits an entry. Returns how long that took.
#[track_caller]
fn write(group: &mut Group, leader: usize) -> u64 {
    let index = group.propose(leader).unwrap();
    group.run_until(|group| group.members[leader].applied.index >= index)
}

fn propose_change(group: &mut Group, change: &Change) -> LogIndex {
    group.call(1, |protocol, _| protocol.change(change)).unwrap().unwrap()
}

fn change(group: &mut Group, change: &Change) {
    let index = propose_change(group, change);
    group.run_until(|group| group.members[1].applied.index >= index);
}

fn add_learner(group: &mut Group) -> MemberId {
    let number = group.add_member();
    let member = MemberId(number as u64);
    change(group, &Change::AddLearner { member, context: Bytes::new() });
    group.run_until(|group| group.members[number].applied.index == group.history.last());
    group.run(300 * MS);
    member
}

#[test]
fn commit_takes_less_than_half_the_time_of_raft_if_three_of_five_are_far_away() {
    let [raft, paxos] = [(ProtocolKind::Raft, 0), (ProtocolKind::Paxos, 2)].map(|(kind, accept_quorum)| {
        let mut group = Group::new(kind, 1);
        group.bootstrap(5, accept_quorum);
        group.run_until(|group| group.leader() == Some(1));
        group.route =
            Box::new(|message| Some(if message.from.max(message.to).get() > 2 { 20 * MS } else { MS }));
        (0..100).map(|_| write(&mut group, 1)).sum::<u64>() / 100
    });
    eprintln!(
        "commit with 1 ms to one voter, 20 ms to three, and 1 ms per sync: Raft {raft} µs, Paxos {paxos} µs"
    );
    assert!(2 * paxos < raft);
}

#[test]
fn two_of_five_continue_while_the_other_three_elect_no_leader() {
    let mut group = started(5, 2);
    let before = status(&group, 1).leadership;
    group.partition(&[1, 2]);
    group.run(5_000 * MS);
    write(&mut group, 1);
    assert!(group.read(1) && group.members[1].reads.is_empty(), "the lease is valid");
    let transfer = group.call(1, |protocol, _| protocol.transfer(MemberId(2)));
    assert!(matches!(transfer, Some(Err(Rejected::Invalid(_)))), "{transfer:?}");
    group.partition(&[]);
    group.run_until(|group| group.members[5].applied.index == group.history.last());
    assert_eq!(status(&group, 1).leadership, before);
}

#[test]
fn election_waits_for_the_only_other_voter_with_a_write() {
    let mut group = started(5, 2);
    group.partition(&[1, 5]);
    write(&mut group, 1);
    group.crash(1);
    group.run(5_000 * MS);
    assert_eq!(group.leader(), None);
    group.partition(&[]);
    group.run_until(|group| group.leader() == Some(5));
}

#[test]
fn failover_takes_as_long_as_the_lease_and_the_isolated_leader_steps_down() {
    let mut group = started(5, 2);
    group.partition(&[1]);
    group.suspect(1);
    let failover = group.run_until(|group| group.leader() == Some(2));
    assert!(failover < 250 * MS, "{failover}");
    write(&mut group, 2);
    assert!(group.read(1));
    group.run_until(|group| status(group, 1).leadership.role != Role::Leader);
    assert_eq!(group.members[1].reads.len(), 1);
}

#[test]
fn single_promise_delays_an_election_even_after_a_restart() {
    // In some of the runs, a candidate polls while the promise lasts.
    for (restarts, wait_ms) in [false, true].into_iter().cycle().zip((2_000..2_250).step_by(25)) {
        let mut group = started(5, 2);
        group.partition(&[1, 5]);
        group.run(wait_ms * MS);
        group.partition(&[1]);
        group.run(2 * MS);
        group.suspect(1);
        if restarts {
            group.crash(5);
            group.start(5);
        }
        assert!(group.run_until(|group| group.leader() > Some(1)) > 130 * MS);
    }
}

#[test]
fn read_without_a_lease_needs_an_accept_quorum_and_no_entry() {
    let mut group = Group::new(ProtocolKind::Paxos, 1);
    group.options.lease = Duration::ZERO;
    group.bootstrap(5, 2);
    group.run(100 * MS);
    add_learner(&mut group);
    let last = status(&group, 1).last_index;
    group.partition(&[1, 6]);
    assert!(group.read(1));
    group.run(300 * MS);
    assert_eq!(group.members[1].reads.len(), 1, "a learner confirms nothing");
    group.partition(&[1, 2]);
    group.run_until(|group| group.members[1].reads.is_empty());
    assert_eq!(status(&group, 1).last_index, last);
}

#[test]
fn transfer_does_not_wait_for_the_lease() {
    let mut group = started(5, 2);
    let term = status(&group, 1).leadership.term;
    group.call(1, |protocol, _| protocol.transfer(MemberId(4))).unwrap().unwrap();
    // The old leader does not learn of the election.
    group.partition(&[1]);
    assert!(group.run_until(|group| group.leader() == Some(4)) < 20 * MS);
    assert_eq!(status(&group, 4).leadership.term.get(), term.get() + 1);
}

#[test]
fn group_grows_from_fewer_voters_than_the_accept_quorum_and_shrinks_again() {
    let mut group = started(1, 3);
    for _ in 2..=6 {
        let learner = add_learner(&mut group);
        change(&mut group, &Change::Promote(learner));
    }
    assert_eq!(status(&group, 6).membership.accept_quorum, 3);
    for number in 2..=6 {
        change(&mut group, &Change::Remove(MemberId(number as u64)));
        group.crash(number);
    }
    group.crash(1);
    group.start(1);
    group.run_until(|group| group.leader() == Some(1));
}

#[test]
fn leader_replaces_three_lost_voters_of_five() {
    let mut group = started(5, 2);
    (3..=5).for_each(|number| group.crash(number));
    for lost in 3..=5 {
        change(&mut group, &Change::Remove(MemberId(lost)));
        let learner = add_learner(&mut group);
        change(&mut group, &Change::Promote(learner));
    }
    group.crash(1);
    group.run_until(|group| group.leader().is_some());
}

#[test]
fn leader_and_new_voter_alone_do_not_commit_the_promotion() {
    let mut group = started(4, 2);
    let learner = add_learner(&mut group);
    group.partition(&[1, 5]);
    let index = propose_change(&mut group, &Change::Promote(learner));
    group.run_until(|group| group.leader() > Some(1));
    assert!(status(&group, 1).commit < index);
}

#[test]
fn old_voters_alone_elect_no_leader_after_a_promotion() {
    let mut group = started(4, 2);
    let learner = add_learner(&mut group);
    propose_change(&mut group, &Change::Promote(learner));
    // The others acknowledge the change, but never learn that it is committed.
    group.run(2 * MS);
    group.partition(&[1, 5]);
    group.run(5_000 * MS);
    assert_eq!(group.leader(), Some(1));
    write(&mut group, 1);
}

#[test]
fn promise_of_a_removed_voter_grants_no_lease() {
    let mut group = started(5, 2);
    group.partition(&[1, 5]);
    group.run(300 * MS);
    group.route = Box::new(|message| (!message.has_kind(MessageKind::Heartbeat)).then_some(MS));
    change(&mut group, &Change::Remove(MemberId(5)));
    group.run(5 * MS);
    group.partition(&[1]);
    group.suspect(1);
    assert!(group.run_until(|group| group.leader() == Some(2)) < 20 * MS);
}

#[test]
fn entry_of_an_earlier_term_is_not_committed_by_its_copies() {
    let mut group = started(5, 2);
    group.partition(&[1]);
    let index = group.propose(1).unwrap();
    group.run(5 * MS);
    group.crash(1);
    group.options.append_bytes_max = 1;
    group.start(1);
    group.suspect(1);
    group.route = Box::new(move |message| {
        let is_rival = message.has_kind(MessageKind::Poll) && message.from.get() > 1;
        (!is_rival).then_some(MS)
    });
    group.run_until(|group| {
        status(group, 1).progress.get(1).is_some_and(|progress| progress.matched == index)
    });
    assert!(status(&group, 1).commit < index);
}

#[test]
fn members_with_another_accept_quorum_or_protocol_take_no_part() {
    let mut group = started(5, 3);
    group.crash(5);
    let disk = group.members[5].disk.clone();
    for kind in [ProtocolKind::Raft, ProtocolKind::Log] {
        assert!(kind.start(Monotonic::default(), MemberId(5), Options::default(), disk.clone()).is_err());
    }
    group.members[5].disk.snapshot.membership.accept_quorum = 1;
    group.start(5);
    group.run(1_000 * MS);
    assert_eq!(status(&group, 5).leadership.leader, None);
}

#[test]
fn voter_supports_one_candidate_per_term_even_after_a_restart() {
    let mut group = started(5, 2);
    group.partition(&[5]);
    for from in [2, 3].map(MemberId) {
        let request = Message {
            protocol: ProtocolKind::Paxos,
            accept_quorum: 2,
            kind: MessageKind::VoteRequest as u32,
            from,
            to: MemberId(5),
            term: Term(9),
            log_term: Term(8),
            ..Message::default()
        };
        group.call(5, |protocol, now| protocol.step(now, request)).unwrap().unwrap();
        group.run(300 * MS);
        assert_eq!(group.members[5].disk.hard_state.vote, Some(MemberId(2)));
        group.crash(5);
        group.start(5);
    }
}

#[test]
fn candidate_learns_from_the_voters_that_a_removal_is_committed() {
    let mut group = started(5, 2);
    let removal = propose_change(&mut group, &Change::Remove(MemberId(5)));
    // Member 2 has the longest log, but only the others learn the commit index.
    group.route = Box::new(move |message| match message.to.get() {
        2 => (message.has_kind(MessageKind::Append) && message.commit < removal).then_some(MS),
        _ => message.entries.is_empty().then_some(MS),
    });
    group.propose(1).unwrap();
    group.run(100 * MS);
    assert!(status(&group, 2).commit < removal);
    group.crash(1);
    group.crash(5);
    group.partition(&[]);
    group.run_until(|group| group.leader() == Some(2));
}

#[test]
fn election_succeeds_if_a_needed_vote_takes_longer_than_the_timeout() {
    let mut group = started(5, 2);
    group.crash(1);
    group.route = Box::new(|message| {
        let is_slow = message.has_kind(MessageKind::VoteResponse) && message.from.get() >= 4;
        Some(if is_slow { 1_500 * MS } else { MS })
    });
    group.run(10_000 * MS);
    assert!(group.leader().is_some());
}

#[test]
fn voters_report_a_promotion_that_blocks_their_majority() {
    let mut group = started(3, 0);
    let learner = add_learner(&mut group);
    assert!(!status(&group, 2).has_pending_change);
    propose_change(&mut group, &Change::Promote(learner));
    group.crash(1);
    group.crash(4);
    group.run(5_000 * MS);
    assert_eq!(group.leader(), None);
    assert!(status(&group, 2).has_pending_change);
}

/// A group in which member 1 has stepped down, and only it and the members 2 and 3 run.
fn with_suspended_leader(before: impl FnOnce(&mut Group)) -> Group {
    let mut group = started(5, 2);
    before(&mut group);
    group.crash(4);
    group.crash(5);
    group.partition(&[1]);
    group.run(3_000 * MS);
    assert_eq!(group.leader(), None);
    group
}

#[test]
fn leader_continues_in_its_term_when_its_accept_quorum_returns() {
    let mut group = with_suspended_leader(|group| {
        group.partition(&[1]);
        group.propose(1).unwrap();
    });
    let before = status(&group, 1);
    group.partition(&[]);
    assert!(group.run_until(|group| group.leader() == Some(1)) <= 600 * MS);
    write(&mut group, 1);
    assert_eq!(status(&group, 1).leadership.term, before.leadership.term);
    assert!(group.history.last() > before.last_index && group.read(1));
    group.run_until(|group| group.members[1].reads.is_empty());
}

#[test]
fn leader_that_has_restarted_does_not_continue_in_its_term() {
    let mut group = with_suspended_leader(|_| {});
    group.crash(1);
    group.start(1);
    group.partition(&[]);
    group.run(5_000 * MS);
    assert_eq!(group.leader(), None);
}

#[test]
fn leader_that_continues_has_no_lease_from_late_acknowledgments() {
    let mut group = with_suspended_leader(|_| {});
    group.route = Box::new(|message| (!message.has_kind(MessageKind::Heartbeat)).then_some(MS));
    group.run_until(|group| group.leader() == Some(1));
    write(&mut group, 1);
    // The first round of the term.
    let late = Message {
        protocol: ProtocolKind::Paxos,
        accept_quorum: 2,
        kind: MessageKind::HeartbeatResponse as u32,
        from: MemberId(2),
        to: MemberId(1),
        term: status(&group, 1).leadership.term,
        context: Bytes::copy_from_slice(&1_u64.to_be_bytes()),
        promise: Options::default().lease,
        ..Message::default()
    };
    group.call(1, |protocol, now| protocol.step(now, late)).unwrap().unwrap();
    assert_eq!(group.members[1].protocol.as_ref().unwrap().lease_until(), None);
}
