//! Tests with complete groups in one thread, and with the register that contains their configuration.

mod failures;
mod fences;
mod group;
mod random;

use self::group::Group;
use super::*;
use crate::tests::lockstep::{id, ms};
use crate::{HardState, MessageKind};

#[test]
fn group_starts_with_the_first_member_as_primary_and_replicates() {
    let mut group = Group::new(&[1, 2]);
    let startup = group.run_until("a primary", |group| group.primary().is_some());
    assert!(startup < ms(50), "{startup:?}");
    assert_eq!(group.primary(), Some(1));
    group.propose(1, "a").unwrap();
    group.propose(1, "b").unwrap();
    group.run_until("both entries on both members", |group| group.has(1, "b") && group.has(2, "b"));
    assert_eq!(group[1].applied, group[2].applied);
    assert_eq!(group.propose(2, "c"), Err(Rejected::NotLeader));
}

#[test]
fn single_member_commits_alone() {
    let mut group = Group::new(&[7]);
    group.run_until("a primary", |group| group.primary() == Some(7));
    group.propose(7, "a").unwrap();
    group.run_until("committed", |group| group.has(7, "a"));
    assert!(group.reads_at_once(7, 1));
}

#[test]
fn entry_is_committed_only_when_durable_on_every_member() {
    let mut group = Group::new(&[1, 2, 3]);
    group.run(ms(100));
    for stalled in 1..=3 {
        group[stalled].disk_stalls = true;
        let index = group.propose(1, "a").unwrap();
        group.run(ms(300));
        assert!(group[1].protocol.commit() < index, "member {stalled} does not have the entry");
        group[stalled].disk_stalls = false;
        group.run_until("committed", |group| group[1].protocol.commit() >= index);
    }
}

#[test]
fn reads_need_no_log_entry() {
    let mut group = Group::new(&[1, 2]);
    group.run(ms(200));
    let last = group[1].protocol.status().last_index;
    assert!(group.reads_at_once(1, 1), "the lease is valid");
    group[1].protocol.core.options.lease = ms(0);
    group.run(ms(300));
    assert!(!group.reads_at_once(1, 2), "without a lease, the backup must confirm the read");
    group.run_until("the read is confirmed", |group| group.has_read(1, 2));
    assert_eq!(group[1].protocol.status().last_index, last);
    let now = group.now;
    assert_eq!(group[2].protocol.read(now, 1), Err(Rejected::NotLeader));
}

#[test]
fn unconfirmed_read_is_never_served() {
    let mut group = Group::new(&[1, 2]);
    group.run(ms(200));
    group.isolate(1);
    group.register_is_reachable = false;
    group.run(ms(300));
    assert!(!group.reads_at_once(1, 1));
    group.run(ms(5_000));
    assert!(!group.has_read(1, 1));
}

#[test]
fn new_member_joins_by_snapshot_and_becomes_a_backup() {
    let mut group = Group::new(&[1, 2]);
    group.run(ms(100));
    group.propose(1, "a").unwrap();
    group.run(ms(100));
    group.start(3, Start::default());
    group.change(1, &Change::AddLearner { member: id(3), context: Bytes::new() });
    group.run_until("the snapshot", |group| group[3].protocol.commit() > LogIndex(1));
    group.run(ms(3_000));
    assert_eq!(group.register.members, [id(1), id(2)], "a learner is not a backup");
    group.change(1, &Change::Promote(id(3)));
    group.run_until("the new backup", |group| group.register.members == [id(1), id(2), id(3)]);
}

#[test]
fn removed_member_leaves_the_configuration_first() {
    let mut group = Group::new(&[1, 2, 3]);
    group.run(ms(100));
    let removal = Change::Remove(id(3));
    assert_eq!(group[1].protocol.change(&removal), Err(Rejected::Busy));
    group.run_until("a smaller configuration", |group| group.register.members == [id(1), id(2)]);
    group.run(ms(50));
    group.change(1, &removal);
    group.run(ms(5_000));
    assert_eq!(group.register.members, [id(1), id(2)]);
    assert_eq!(group[2].protocol.status().membership.voters, [id(1), id(2)]);
}

#[test]
fn primary_hands_over_on_request() {
    let mut group = Group::new(&[1, 2]);
    group.run(ms(200));
    group.propose(1, "a").unwrap();
    group[1].protocol.transfer(id(2)).unwrap();
    let took = group.run_until("the other primary", |group| group.primary() == Some(2));
    assert!(took < ms(500), "{took:?}");
    group.run_until("the entry", |group| group.has(2, "a"));
    assert_eq!(group.register.members, [id(1), id(2)]);
}

#[test]
fn messages_of_other_protocols_and_members_are_rejected() {
    let mut group = Group::new(&[1, 2]);
    group.run(ms(100));
    let heartbeat = Message {
        protocol: ProtocolKind::Log,
        kind: MessageKind::Heartbeat as u32,
        from: id(1),
        to: id(2),
        term: Term(2),
        ..Message::default()
    };
    assert_eq!(group.deliver(2, heartbeat.clone()), Ok(()));
    let invalid = [
        Message { protocol: ProtocolKind::Raft, ..heartbeat.clone() },
        Message { from: id(3), ..heartbeat.clone() },
        Message { from: id(3), term: Term(9), ..heartbeat.clone() },
        Message { to: id(1), ..heartbeat.clone() },
        Message { term: Term(u64::MAX), ..heartbeat.clone() },
        Message { kind: MessageKind::VoteResponse as u32, ..heartbeat.clone() },
        Message { kind: MessageKind::AppendResponse as u32, from: id(3), ..heartbeat },
    ];
    for message in invalid {
        let rejected = group.deliver(2, message.clone());
        assert!(matches!(rejected, Err(Rejected::Invalid(_))), "{message:?}");
    }
}

#[test]
fn member_stops_if_it_lost_acknowledged_entries() {
    let mut group = Group::new(&[1, 2]);
    group.run(ms(100));
    group.propose(1, "a").unwrap();
    group.run(ms(200));
    let disk = group.crash(2);
    group.start(2, Start { entries: Vec::new(), hard_state: HardState::default(), ..disk });
    let commit = group[1].protocol.commit();
    let heartbeat = Message {
        protocol: ProtocolKind::Log,
        kind: MessageKind::Heartbeat as u32,
        from: id(1),
        to: id(2),
        term: Term(2),
        commit,
        ..Message::default()
    };
    let rejected = group.deliver(2, heartbeat);
    assert!(matches!(rejected, Err(Rejected::Fatal(_))), "{rejected:?}");
}
