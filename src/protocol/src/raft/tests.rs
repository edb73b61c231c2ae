//! Tests with complete groups in one thread. The network can be partitioned, disks can stall, and time is simulated.

mod commit_broadcast;
mod group;
mod invalid_messages;
mod mixed_options;
mod slow_disks;

use std::collections::BTreeSet;

use self::group::Group;
use super::*;
use crate::tests::lockstep::{id, initial_snapshot, ms};
use crate::{EntryKind, HardState};

#[test]
fn restart_treats_all_but_the_last_membership_change_as_committed() {
    let membership =
        |index, data| Entry { term: Term(2), index: LogIndex(index), kind: EntryKind::Membership, data };
    let entries = vec![
        membership(
            2,
            change::encode(
                &Change::AddLearner { member: id(4), context: Bytes::new() },
                ConfChangeTransition::Implicit,
            ),
        ),
        membership(3, Bytes::new()),
        membership(4, change::encode(&Change::Promote(id(4)), ConfChangeTransition::Implicit)),
        membership(5, Bytes::new()),
    ];
    let hard_state = HardState { term: Term(2), vote: None, commit: LogIndex(1) };
    let start = Start { hard_state, snapshot: initial_snapshot(&[1, 2, 3]), entries };
    let raft = Raft::new(Monotonic::from_nanos(1), id(1), Options::default(), start).unwrap();
    // The leader that ended joint consensus had applied its start.
    assert_eq!(raft.commit(), LogIndex(4));
}

#[test]
fn group_elects_a_leader_and_replicates() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    group.propose(leader, "a").unwrap();
    group.propose(leader, "b").unwrap();
    group.run_until("both entries on all members", |group| (1..=3).all(|member| group.has(member, "b")));
    let expected = group[leader].applied.clone();
    assert_eq!(expected.iter().map(|(_, data)| data.clone()).collect::<Vec<_>>(), ["a", "b"]);
    assert!((1..=3).all(|member| group[member].applied == expected));
    let follower = leader % 3 + 1;
    assert_eq!(group.propose(follower, "c"), Err(Rejected::NotLeader));
}

#[test]
fn starting_group_elects_a_leader_without_election_timeout() {
    let mut group = Group::new(&[1, 2, 3]);
    let first_election = group.run_until("a leader", |group| group.leader().is_some());
    assert!(first_election < ms(20), "{first_election:?}");
    assert_eq!(group.leader(), Some(1), "the first voter campaigns first");
    group.run(ms(500));
    for member in 1..=3 {
        group.restart(member);
    }
    group.wire.clear();
    let restart = group.run_until("a leader again", |group| group.leader().is_some());
    let lease = Options::default().lease;
    assert!(restart >= lease && restart < lease + ms(20), "earlier promises must be kept: {restart:?}");
}

#[test]
fn restarted_member_does_not_depose_the_leader() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    group.run(ms(300));
    let term = group[leader].protocol.term();
    group.restart(leader % 3 + 1);
    // It campaigns before it hears from the leader.
    group.cuts.insert((leader, leader % 3 + 1));
    group.run(ms(600));
    assert_eq!(group[leader % 3 + 1].protocol.leadership().role, Role::Candidate);
    group.cuts.clear();
    group.run(ms(1_000));
    assert_eq!((group.leader(), group[leader].protocol.term()), (Some(leader), term));
    assert_eq!(group[leader % 3 + 1].protocol.leader(), Some(id(leader)));
}

#[test]
fn equal_inputs_give_equal_outputs() {
    let run = || {
        let mut group = Group::new(&[11, 22, 33]);
        let leader = group.elect();
        group.propose(leader, "a").unwrap();
        group.isolate(leader);
        group.run(ms(5_000));
        group.cuts.clear();
        group.run(ms(3_000));
        group.trace
    };
    assert_eq!(run(), run());
}

#[test]
fn entry_is_committed_only_when_durable_on_a_majority() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    group.run(ms(100));
    for follower in (1..=3).filter(|member| *member != leader) {
        group[follower].disk_stalls = true;
    }
    group.propose(leader, "a").unwrap();
    group.run(ms(500));
    assert!(!group.has(leader, "a"));
    assert_eq!(group.leader(), Some(leader), "heartbeats are acknowledged while the disks stall");
    group[leader % 3 + 1].disk_stalls = false;
    group.run_until("committed", |group| group.has(leader, "a"));
}

#[test]
fn read_with_lease_needs_no_round_trip() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    group.run(ms(200));
    assert!(group.reads_at_once(leader, 1));
    assert!(!group.reads_at_once(leader % 3 + 1, 1), "followers do not confirm reads");
}

#[test]
fn isolated_leader_serves_no_reads_after_its_lease_expires() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    group.run(ms(200));
    group.isolate(leader);
    group.run(ms(200));
    assert!(!group.reads_at_once(leader, 1));
    assert!(group[leader].protocol.is_leader(), "its election timeout has not expired yet");
    group.run(ms(2_500));
    assert!(!group[leader].protocol.is_leader(), "it heard from no majority for an election timeout");
}

#[test]
fn late_acknowledgments_give_no_lease_beyond_their_promises() {
    let reads_after = |delay| {
        let mut group = Group::new(&[1, 2, 3]);
        let leader = group.elect();
        group.run(ms(200));
        group.run_until("acknowledgments", |group| {
            group.wire.iter().any(|(_, message)| message.to == id(leader))
        });
        group.isolate(leader);
        group.wire.iter_mut().for_each(|(due, _)| *due = *due + delay);
        group.run(delay + ms(2));
        group.reads_at_once(leader, 1)
    };
    assert!(reads_after(ms(150)), "the earlier lease has expired, and these renew it");
    assert!(!reads_after(Options::default().lease));
}

/// A crash would make the member forget the term, and a member that knows only the initial term has made no promise.
#[test]
fn heartbeat_is_not_acknowledged_before_its_term_is_durable() {
    let mut group = Group::new(&[1, 2, 3]);
    group[3].disk_stalls = true;
    let leader = group.elect();
    group.run(ms(200));
    assert!(group.reads_at_once(leader, 1));
    group.isolate(3 - leader);
    group.run(ms(300));
    assert!(!group.reads_at_once(leader, 2), "the only connected follower has made no promise yet");
    group[3].disk_stalls = false;
    group.run(ms(200));
    assert!(group.reads_at_once(leader, 3));
}

/// F6: the leader is paused, another member takes over, and the old leader resumes with outdated state.
#[test]
fn paused_leader_serves_no_stale_read() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    group.run(ms(200));
    let paused = group.members.remove(&leader).unwrap();
    group.run_until("another leader", |group| group.leader().is_some());
    group.members.insert(leader, paused);
    assert!(group[leader].protocol.is_leader());
    assert!(!group.reads_at_once(leader, 1), "the lease counts real time, not ticks");
    group.run(ms(500));
    assert!(!group[leader].protocol.is_leader());
    assert!(!group.has_read(leader, 1));
}

#[test]
fn restarted_follower_keeps_its_earlier_promise() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    group.run(ms(200));
    let followers: Vec<_> = (1..=3).filter(|member| *member != leader).collect();
    for member in &followers {
        group.restart(*member);
    }
    group.isolate(leader);
    let now = group.now;
    for member in &followers {
        // As if they had heard from the leader just before it seemed to crash.
        let raft = &mut group[*member].protocol;
        raft.node.raft.leader_id = leader;
        raft.suspect(now, id(leader));
    }
    let is_elected = |group: &Group| followers.iter().any(|member| group[*member].protocol.is_leader());
    for context in 1.. {
        let serves = group.reads_at_once(leader, context);
        assert!(!(serves && is_elected(&group)), "two members could serve reads");
        if is_elected(&group) {
            break;
        }
        group.run(ms(1));
    }
    assert!(group.now.since(now) < ms(300), "the followers must campaign early");
}

#[test]
fn failover_after_reported_crash_takes_a_lease_instead_of_an_election_timeout() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    group.run(ms(300));
    group.crash(leader);
    group.all_suspect(leader);
    let gap = group.run_until("another leader", |group| group.leader().is_some());
    assert!(gap < ms(280), "{gap:?}");
}

#[test]
fn false_suspicion_keeps_leader_and_term() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    group.run(ms(300));
    let term = group[leader].protocol.term();
    group.all_suspect(leader);
    group.run(ms(2_000));
    assert_eq!(group.leader(), Some(leader));
    assert_eq!(group[leader].protocol.term(), term);
}

/// F16: with pre-vote, a member that was isolated does not depose the leader when it returns.
#[test]
fn isolated_member_does_not_depose_the_leader_when_it_returns() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    let term = group[leader].protocol.term();
    group.isolate(leader % 3 + 1);
    group.run(ms(8_000));
    group.cuts.clear();
    group.run(ms(3_000));
    assert_eq!((group.leader(), group[leader].protocol.term()), (Some(leader), term));
}

/// Entries that a member does not have stay in memory, so it catches up without a snapshot.
#[test]
fn compact_keeps_entries_that_a_member_does_not_have() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    let lacking = leader % 3 + 1;
    let on_all_members = group.propose(leader, "a").unwrap();
    group.run_until("the entry on all members", |group| (1..=3).all(|member| group.has(member, "a")));
    group.run(ms(100));
    group.isolate(lacking);
    let last = ["b", "c", "d"].map(|data| group.propose(leader, data).unwrap())[2];
    group.run_until("the entries on the leader", |group| group.has(leader, "d"));
    group[leader].protocol.compact(last.next(), u64::MAX);
    assert_eq!(group[leader].protocol.status().first_index, on_all_members.next());
    group.cuts.clear();
    group.run_until("the entries on the lagging member", |group| group.has(lacking, "d"));
    assert_eq!(group[lacking].applied, group[leader].applied);
    group.run(ms(100));
    group[leader].protocol.compact(last.next(), u64::MAX);
    assert_eq!(group[leader].protocol.status().first_index, last.next());
}

#[test]
fn log_for_a_lagging_member_is_bounded() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    group.run(ms(100));
    group.isolate(leader % 3 + 1);
    let entries = ["aaa", "bbb", "ccc"].map(|data| group.propose(leader, data).unwrap());
    group.run_until("the entries on the leader", |group| group.has(leader, "ccc"));
    group[leader].protocol.compact(entries[2].next(), 6);
    assert_eq!(group[leader].protocol.status().first_index, entries[1], "two entries have 6 bytes");
}

#[test]
fn transfer_moves_leadership_and_revokes_the_lease() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    group.run(ms(300));
    let successor = leader % 3 + 1;
    group[leader].protocol.transfer(id(successor)).unwrap();
    group.settle(leader);
    assert!(!group.reads_at_once(leader, 1), "the successor can become the leader at any moment");
    let gap = group.run_until("the successor is the leader", |group| group.leader() == Some(successor));
    assert!(gap < ms(50), "{gap:?}");
    assert_eq!(group.propose(leader, "late"), Err(Rejected::NotLeader));
}

#[test]
fn membership_change_revokes_the_lease() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    group.run(ms(300));
    let removed = leader % 3 + 1;
    group.change(leader, &Change::Remove(id(removed)));
    group.run_until("removed", |group| !group[leader].membership.voters.contains(&id(removed)));
    assert!(!group.reads_at_once(leader, 1), "members with a promise might no longer be voters");
    group.run(ms(300));
    assert!(group.reads_at_once(leader, 2));
}

#[test]
fn learner_joins_catches_up_and_becomes_a_voter() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    group.propose(leader, "a").unwrap();
    group.run(ms(100));
    group.start(4, Start::default());
    // The new member receives earlier entries as a snapshot. This test harness has no other state.
    let learner = Change::AddLearner { member: id(4), context: Bytes::from_static(b"four") };
    group.change(leader, &learner);
    assert_eq!(group[leader].protocol.change(&learner), Err(Rejected::Busy));
    group.run_until("the snapshot", |group| group[4].membership.learners.contains(&id(4)));
    group.propose(leader, "b").unwrap();
    group.run_until("caught up", |group| group.has(4, "b"));
    assert_eq!(group[4].protocol.leadership().role, Role::Learner);
    group.change(leader, &Change::Promote(id(4)));
    group.run_until("a voter", |group| {
        let membership = &group[4].membership;
        membership.voters.contains(&id(4)) && membership.voters_outgoing.is_empty()
    });
}

#[test]
fn member_does_not_campaign_before_its_received_snapshot_is_durable() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    let (slow, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let disk = group.crash(slow);
    for _ in 0..5 {
        let index = group.propose(leader, "a").unwrap();
        group.run_until("committed", |group| group[leader].protocol.commit() >= index);
    }
    let status = group[leader].protocol.status();
    let (index, membership) = (status.commit, status.membership);
    let term = status.leadership.term;
    group[leader].protocol.snapshot_saved(SnapshotMetadata { index, term, membership }, index.next());
    group.start(slow, disk);
    group[slow].disk_stalls = true;
    group.run_until("the snapshot", |group| group[slow].protocol.commit() == index);
    group.suspect(slow, leader);
    group.isolate(slow);
    group.run(ms(3_000));
    assert_eq!(group[slow].protocol.leadership().role, Role::Follower, "its log is not durable yet");
    group[slow].disk_stalls = false;
    group.cuts.clear();
    group.crash(leader);
    group.run_until("another leader", |group| group.leader().is_some());
    assert!(group.propose(group.leader().unwrap(), "b").is_ok() && group.members.contains_key(&other));
}

#[test]
fn leader_steps_down_when_its_removal_is_applied() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    let (removed, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    group.run(ms(100));
    group.change(leader, &Change::Remove(id(removed)));
    // The other members have the entry, but the leader has not received their responses.
    group.run(ms(3));
    let disk = group.crash(leader);
    group.suspect(removed, leader);
    group.run_until("the member to be removed is the leader", |group| group.leader() == Some(removed));
    group.start(leader, disk);
    group.run_until("another member is the leader", |group| {
        group.leader().is_some_and(|leader| leader != removed)
    });
    let new_leader = group.leader().unwrap();
    assert!(!group[new_leader].membership.all().contains(&id(removed)));
    group.propose(new_leader, "a").unwrap();
    group.run_until("an entry on both remaining members", |group| {
        group.has(leader, "a") && group.has(other, "a")
    });
}

#[test]
fn candidate_stops_campaigning_when_removed() {
    let start = Start { snapshot: initial_snapshot(&[1, 2, 3]), ..Start::default() };
    let now = Monotonic::from_nanos(1);
    let mut raft = Raft::new(now, id(1), Options::default(), start).unwrap();
    raft.tick(now + ms(60));
    assert_eq!(raft.leadership().role, Role::Candidate);
    for data in [change::encode(&Change::Remove(id(1)), ConfChangeTransition::Implicit), Bytes::new()] {
        let entry = Entry { term: Term(1), index: LogIndex(2), kind: EntryKind::Membership, data };
        raft.apply_membership(&entry).unwrap();
    }
    assert_eq!(raft.leadership().role, Role::Learner);
    raft.tick(now + ms(5_000));
    assert_eq!(raft.leadership().role, Role::Learner, "it must not campaign again");
}

#[test]
fn removed_voter_does_not_count_toward_the_majority() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    let (removed, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    assert!(matches!(group[leader].protocol.change(&Change::Remove(id(leader))), Err(Rejected::Invalid(_))));
    group.change(leader, &Change::Remove(id(removed)));
    group.run_until("left", |group| {
        let membership = &group[leader].membership;
        membership.voters.len() == 2 && membership.voters_outgoing.is_empty()
    });
    group.isolate(other);
    group.propose(leader, "a").unwrap();
    group.run(ms(500));
    assert!(!group.has(leader, "a"), "one of two voters is not a majority, even with the removed member");
}

#[test]
fn member_stops_if_it_lost_acknowledged_entries() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    group.propose(leader, "a").unwrap();
    group.run(ms(200));
    let follower = leader % 3 + 1;
    let disk = group.crash(follower);
    group.start(follower, Start { entries: Vec::new(), hard_state: HardState::default(), ..disk });
    let commit = group[leader].protocol.status().commit;
    let heartbeat = Message {
        kind: MessageType::MsgHeartbeat as u32,
        from: id(leader),
        to: id(follower),
        term: group[leader].protocol.term(),
        commit,
        ..Message::default()
    };
    let rejected = group.deliver(follower, heartbeat);
    assert!(matches!(rejected, Err(Rejected::Fatal(_))), "{rejected:?}");
}

#[test]
fn start_fails_if_the_log_is_inconsistent() {
    let entry =
        |index| Entry { term: Term(2), index: LogIndex(index), kind: EntryKind::Normal, data: Bytes::new() };
    let start = |commit, entries: Vec<Entry>| {
        let hard_state = HardState { term: Term(2), vote: None, commit: LogIndex(commit) };
        let start = Start { hard_state, snapshot: initial_snapshot(&[1]), entries };
        Raft::new(Monotonic::default(), id(1), Options::default(), start).map(|_| ())
    };
    assert_eq!(start(3, vec![entry(2), entry(3)]), Ok(()));
    assert!(matches!(start(4, vec![entry(2), entry(3)]), Err(Rejected::Fatal(_))));
    assert!(matches!(start(1, vec![entry(3)]), Err(Rejected::Fatal(_))));
}

#[test]
fn single_member_becomes_the_leader() {
    let mut group = Group::new(&[7]);
    assert_eq!(group.elect(), 7);
    group.propose(7, "a").unwrap();
    group.run_until("committed", |group| group.has(7, "a"));
    assert!(group.reads_at_once(7, 1));
}

#[test]
fn followers_stay_active_across_quorum_checks_until_they_are_silent() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    let active =
        |group: &Group| group[leader].protocol.status().progress.iter().filter(|it| it.active).count();
    group.run(ms(500));
    for elapsed_ms in 0..3_000 {
        group.run(ms(1));
        assert_eq!(active(&group), 3, "after {elapsed_ms} ms");
    }
    group.isolate(leader % 3 + 1);
    let Options { tick, election_ticks, .. } = Options::default();
    group.run(tick * (u32::try_from(election_ticks).unwrap() + 2));
    assert_eq!(active(&group), 2);
}

#[test]
fn ticks_that_followers_skip_change_no_message_of_a_failover() {
    for crash_ms in (300..350).step_by(7) {
        let [plain, skipping] = [true, false].map(|takes_all_ticks| {
            let mut group = Group::new(&[1, 2, 3]);
            let leader = group.elect();
            let mut skipped = 0;
            for passed_ms in 0..3_000 {
                if passed_ms == crash_ms {
                    group.crash(leader);
                }
                group.run(ms(1));
                let now = group.now;
                for member in group.members.values_mut().filter(|it| it.protocol.next_tick <= now) {
                    skipped += 1;
                    if takes_all_ticks {
                        member.protocol.tick(now);
                    }
                }
            }
            assert!(skipped > 0);
            group.run_until("a new leader", |group| group.members.values().any(|it| it.protocol.is_leader()));
            group.trace
        });
        assert_eq!(plain, skipping, "crash after {crash_ms} ms");
    }
}
