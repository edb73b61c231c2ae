//! Elections in a group whose disks are slow: all of them, as on one overloaded host, or a single one.

use super::*;

const SYNCS_MS: [u64; 4] = [100, 400, 900, 1_500];

/// Checks that the first campaign wins: it takes the writes of two votes and of one entry.
fn assert_elected_at_once(group: &mut Group, old: u64) {
    let term = group.members.values().map(|member| member.protocol.term()).max().unwrap();
    let what = format!("an election with writes of {:?}", group.sync);
    let took = group.run_until(&what, |group| group.leader().is_some_and(|leader| leader != old));
    assert!(took < group.sync * 3 + ms(500), "{what} took {took:?}");
    let leader = group.elect();
    assert_eq!(group[leader].protocol.term(), term.next(), "{what}");
}

#[test]
fn first_campaign_after_a_leader_crash_wins() {
    for sync in SYNCS_MS {
        let mut group = Group::new(&[1, 2, 3]);
        let old = group.elect();
        group.run(ms(100));
        group.sync = ms(sync);
        group.crash(old);
        group.all_suspect(old);
        assert_elected_at_once(&mut group, old);
    }
}

#[test]
fn target_of_a_leadership_transfer_wins() {
    for sync in SYNCS_MS {
        let mut group = Group::new(&[1, 2, 3]);
        let old = group.elect();
        group.run(ms(100));
        group.sync = ms(sync);
        group[old].protocol.transfer(id(old % 3 + 1)).unwrap();
        assert_elected_at_once(&mut group, old);
    }
}

#[test]
fn first_campaign_wins_although_a_needed_voter_is_much_slower_than_the_candidate() {
    for voters in [&[1, 2, 3][..], &[1, 2, 3, 4, 5]] {
        for lag in [300, 1_500, 8_000].map(ms) {
            let mut group = Group::new(voters);
            let old = group.elect();
            group.run(ms(100));
            let term = group[old].protocol.term();
            group.crash(old);
            while group.members.len() > voters.len() / 2 + 1 {
                group.members.pop_last();
            }
            group.members.values_mut().last().unwrap().disk_lag = lag;
            group.all_suspect(old);
            let what = format!("an election of {voters:?} with a lag of {lag:?}");
            let leader = |group: &Group| group.members.values().find_map(|member| member.protocol.leader());
            let took = group.run_until(&what, |group| leader(group).is_some());
            assert!(took < lag + ms(300), "{what} took {took:?}");
            assert_eq!(group[leader(&group).unwrap().get()].protocol.term(), term.next(), "{what}");
        }
    }
}

#[test]
fn bug_split_vote_ends_before_an_election_timeout() {
    for (voters, running) in [(&[1, 2, 3][..], 2), (&[1, 2, 3, 4, 5], 3), (&[1, 2, 3, 4, 5], 4)] {
        for sync in [1, 100, 400].map(ms) {
            let mut group = Group::new(voters);
            let old = group.elect();
            group.run(ms(100));
            group.sync = sync;
            group.crash(old);
            while group.members.len() > running {
                group.members.pop_last();
            }
            group.all_suspect(old);
            // As on a busy host, the polls of all members arrive together.
            let arrival = group.now + ms(600);
            while group.now < arrival {
                group.wire.iter_mut().for_each(|(at, _)| *at = arrival);
                group.run(ms(1));
            }
            group.run(ms(5));
            let has_voted_for_itself = |it: &Raft| it.node.raft.vote == it.id().get();
            assert!(group.members.values().all(|member| has_voted_for_itself(&member.protocol)));
            let took = group.run_until("a leader", |group| group.leader().is_some());
            assert!(
                took < sync * 4 + ms(400),
                "{running} of {voters:?} with writes of {sync:?} took {took:?}"
            );
        }
    }
}

#[test]
fn former_leader_does_not_lead_its_term_again_after_a_late_vote() {
    let mut group = Group::new(&[1, 2, 3]);
    let old = group.elect();
    let term = group[old].protocol.term();
    group.isolate(old);
    group.run_until("the poll", |group| group[old].protocol.leadership().role == Role::Candidate);
    for voter in (1..=3).filter(|voter| *voter != old) {
        let kind = MessageType::MsgRequestVoteResponse as u32;
        let vote = Message { kind, from: id(voter), to: id(old), term, ..Message::default() };
        group.deliver(old, vote).unwrap();
    }
    assert_eq!(group[old].protocol.leadership().role, Role::Candidate);
}
