//! Tests of the delayed broadcast of the commit index.

use raft::eraftpb::MessageType;

use super::*;

/// The number of appends that a member has received.
fn appends(group: &Group, member: u64) -> usize {
    received(group, member, MessageType::MsgAppend)
}

fn received(group: &Group, member: u64, kind: MessageType) -> usize {
    group.trace.iter().filter(|(_, message)| message.to == id(member) && message.kind == kind as u32).count()
}

#[test]
fn followers_learn_the_commit_index_within_4_ms_without_further_entries() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    group.run(ms(500));
    group.propose(leader, "a").unwrap();
    group.run_until("committed on the leader", |group| group.has(leader, "a"));
    let took =
        group.run_until("applied on all members", |group| (1..=3).all(|member| group.has(member, "a")));
    assert!(took <= ms(4), "{took:?}");
}

#[test]
fn follower_responds_to_a_broadcast_only_if_its_acknowledgment_is_missing() {
    for is_lost in [false, true] {
        let mut group = Group::new(&[1, 2, 3]);
        let leader = group.elect();
        group.run(ms(500));
        // No heartbeat is in flight during the rest of the test.
        group.run_until("10 ms after a tick", |group| group.now.as_nanos() / 1_000_000 % 50 == 10);
        group.trace.clear();
        let follower = leader % 3 + 1;
        group.cuts.extend(is_lost.then_some((follower, leader)));
        let index = group.propose(leader, "a").unwrap();
        group.run_until("committed on the leader", |group| group.has(leader, "a"));
        group.cuts.clear();
        group.run(ms(10));
        assert!((1..=3).all(|member| group.has(member, "a")));
        assert!(group[leader].protocol.status().progress.iter().all(|it| it.matched == index));
        assert_eq!(appends(&group, follower), 2);
        assert_eq!(received(&group, leader, MessageType::MsgAppendResponse), 2, "lost: {is_lost}");
    }
}

#[test]
fn later_appends_carry_the_commit_index() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    group.run(ms(500));
    let follower = leader % 3 + 1;
    let before = appends(&group, follower);
    for _ in 0..100 {
        group.propose(leader, "a").unwrap();
        group.run(ms(1));
    }
    let sent = appends(&group, follower) - before;
    assert!((95..=105).contains(&sent), "expected one append per entry and none per commit: {sent}");
}

#[test]
fn restarted_follower_knows_how_far_it_lags_as_soon_as_it_knows_the_leader() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    group.run(ms(500));
    let follower = leader % 3 + 1;
    let disk = group.crash(follower);
    for _ in 0..50 {
        group.propose(leader, "a").unwrap();
        group.run(ms(10));
    }
    let commit = group[leader].protocol.commit();
    group.start(follower, disk);
    group.run_until("the follower knows the leader", |group| group[follower].protocol.leader().is_some());
    let raft = &group[follower].protocol;
    assert!(raft.commit() < commit, "the follower lacks entries");
    assert_eq!(raft.known_commit(), commit);
}
