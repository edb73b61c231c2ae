//! Elections in a group whose disks are all slow, such as those of one overloaded host.

use super::*;

const SYNCS_MS: [u64; 4] = [100, 400, 900, 1_500];

/// Checks that the first campaign wins: it takes the writes of two votes and of one entry.
fn assert_elected_at_once(group: &mut Group, old: u64) {
    let term = group.members.values().map(|member| member.raft.term()).max().unwrap();
    let what = format!("an election with writes of {:?}", group.sync);
    let took = group.run_until(&what, |group| group.leader().is_some_and(|leader| leader != old));
    assert!(took < group.sync * 3 + ms(500), "{what} took {took:?}");
    let leader = group.elect();
    assert_eq!(group.get(leader).raft.term(), term.next(), "{what}");
}

#[test]
fn first_campaign_after_a_leader_crash_wins() {
    for sync in SYNCS_MS {
        let mut group = Group::new(&[1, 2, 3]);
        let old = group.elect();
        group.run(ms(100));
        group.sync = ms(sync);
        group.crash(old);
        for member in group.members.values_mut() {
            member.raft.suspect(group.now, id(old));
        }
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
        group.get(old).raft.transfer(id(old % 3 + 1)).unwrap();
        assert_elected_at_once(&mut group, old);
    }
}
