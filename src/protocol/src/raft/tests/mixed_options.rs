//! Members with different options, as during a rolling update that changes them.

use super::*;

/// The options that `synod node --heartbeat-ms` sets.
fn options(heartbeat: u64) -> Options {
    Options { tick: ms(heartbeat), election_ticks: 5, lease: ms(4 * heartbeat), ..Options::default() }
}

impl Group {
    /// Asserts that no member can serve reads from its lease while a later leader can commit writes.
    #[track_caller]
    fn assert_leases_are_exclusive(&self) {
        let leaders: Vec<_> = self
            .members
            .values()
            .map(|member| &member.protocol)
            .filter(|raft| raft.is_settled_leader())
            .collect();
        for leader in leaders.iter().filter(|leader| leader.lease.is_valid(self.now)) {
            let later = leaders.iter().find(|other| other.term() > leader.term()).map(|later| later.id());
            assert_eq!(later, None, "member {} still serves reads from its lease", leader.id());
        }
    }

    fn run_with_exclusive_leases(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.now < end {
            self.run(ms(1));
            self.assert_leases_are_exclusive();
        }
    }
}

/// Restarts the followers with these heartbeat intervals, then isolates the leader.
fn fail_over(group: &mut Group, leader: u64, heartbeats: [u64; 2], wait: Duration) {
    let followers: Vec<_> = (1..=3).filter(|member| *member != leader).collect();
    for (follower, heartbeat) in followers.iter().zip(heartbeats) {
        group.restart_with(*follower, options(heartbeat));
    }
    group.run_with_exclusive_leases(wait);
    group.isolate(leader);
    for follower in &followers {
        group.suspect(*follower, leader);
    }
    group.run_with_exclusive_leases(ms(400));
    group.cuts.clear();
}

#[test]
fn lease_excludes_a_later_leader_with_any_mix_of_heartbeats() {
    let heartbeats = [10, 50, 500];
    for own in heartbeats {
        for others in heartbeats.iter().flat_map(|one| heartbeats.map(|other| [*one, other])) {
            for wait in [5, 60, 300] {
                let mut group = Group::new(&[1, 2, 3]);
                for member in 1..=3 {
                    group.restart_with(member, options(own));
                }
                let leader = group.elect();
                group.run_with_exclusive_leases(ms(600));
                assert_eq!(group.leader(), Some(leader));
                fail_over(&mut group, leader, others, ms(wait));
            }
        }
    }
}

/// A member with a shorter election timeout can take over from a leader with rare heartbeats. After that, the leader's
/// heartbeats are frequent enough for everyone.
#[test]
fn group_keeps_a_leader_while_heartbeats_change() {
    for (before, after) in [(50, 5_000), (5_000, 50), (10, 500), (500, 10)] {
        let mut group = Group::new(&[1, 2, 3]);
        for member in 1..=3 {
            group.restart_with(member, options(before));
        }
        let leader = group.elect();
        group.run(ms(6_000));
        for member in (1..=3).filter(|member| *member != leader).chain([leader]) {
            group.restart_with(member, options(after));
            for other in (1..=3).filter(|other| *other != member) {
                group.suspect(other, member);
            }
            let (mut without, mut terms) = (ms(0), BTreeSet::new());
            for _ in 0..12_000 {
                group.run(ms(1));
                match group.leader() {
                    Some(leader) => _ = terms.insert(group[leader].protocol.term()),
                    None => without += ms(1),
                }
            }
            let what = format!("{before} to {after}, member {member}");
            assert!(without < ms(300), "{what}: no leader for {without:?}");
            assert!(terms.len() <= 2, "{what}: leaders in the terms {terms:?}");
        }
    }
}
