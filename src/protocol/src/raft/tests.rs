//! Tests with complete groups in one thread. The network can be partitioned, disks can stall, and time is simulated.

mod commit_broadcast;
mod invalid_messages;
mod mixed_options;
mod slow_disks;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use super::*;
use crate::{EntryKind, HardState, Persist};

/// Members with their disks, and the network between them. A message takes 1 ms.
struct Group {
    now: Monotonic,
    members: BTreeMap<MemberId, Member>,
    wire: VecDeque<(Monotonic, MemberId, Message)>,
    /// Pairs (from, to) whose messages are lost.
    cuts: BTreeSet<(MemberId, MemberId)>,
    /// The duration of a write.
    sync: Duration,
    trace: Vec<String>,
}

struct Member {
    raft: Raft,
    disk: Start,
    writes: VecDeque<(Monotonic, Persist)>,
    disk_stalls: bool,
    /// How much longer than those of the group its writes take.
    disk_lag: Duration,
    applied: Vec<(LogIndex, Bytes)>,
    reads: Vec<ReadReady>,
    membership: Membership,
}

fn id(number: u64) -> MemberId {
    MemberId(number)
}

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn initial_snapshot(voters: &[u64]) -> SnapshotMetadata {
    let membership = Membership::of_voters(voters.iter().copied().map(MemberId));
    SnapshotMetadata { index: INITIAL_INDEX, term: Term(1), membership }
}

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

impl Group {
    fn new(voters: &[u64]) -> Self {
        let mut group = Self {
            now: Monotonic::from_nanos(1),
            members: BTreeMap::new(),
            wire: VecDeque::new(),
            cuts: BTreeSet::new(),
            sync: ms(2),
            trace: Vec::new(),
        };
        for voter in voters {
            group.start(id(*voter), Start { snapshot: initial_snapshot(voters), ..Start::default() });
        }
        group
    }

    fn start(&mut self, member: MemberId, disk: Start) {
        self.start_with(Options::default(), member, disk);
    }

    fn start_with(&mut self, options: Options, member: MemberId, disk: Start) {
        let raft = Raft::new(self.now, member, options, disk.clone()).unwrap();
        let membership = disk.snapshot.membership.clone();
        self.members.insert(
            member,
            Member {
                raft,
                disk,
                writes: VecDeque::new(),
                disk_stalls: false,
                disk_lag: Duration::ZERO,
                applied: Vec::new(),
                reads: Vec::new(),
                membership,
            },
        );
    }

    fn crash(&mut self, member: u64) -> Start {
        self.members.remove(&id(member)).unwrap().disk
    }

    fn get(&mut self, member: u64) -> &mut Member {
        self.members.get_mut(&id(member)).unwrap()
    }

    /// Runs for this duration, one millisecond at a time.
    fn run(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.now < end {
            self.now = self.now + ms(1);
            self.step();
        }
    }

    /// Runs until the condition is true. Returns how long that took.
    fn run_until(&mut self, what: &str, condition: impl Fn(&Self) -> bool) -> Duration {
        let begin = self.now;
        while !condition(self) {
            assert!(self.now.since(begin) < ms(10_000), "{what}: did not happen within 10 s");
            self.run(ms(1));
        }
        self.now.since(begin)
    }

    fn step(&mut self) {
        while let Some((due, _, _)) = self.wire.front() {
            if *due > self.now {
                break;
            }
            let (_, to, message) = self.wire.pop_front().unwrap();
            if let Some(member) = self.members.get_mut(&to) {
                self.trace.push(format!("{:?} {to} {message:?}", self.now));
                // A late message from a removed member is dropped.
                if let Err(rejected @ Rejected::Fatal(_)) = member.raft.step(self.now, message) {
                    panic!("member {to} stopped: {rejected}");
                }
            }
        }
        for number in self.members.keys().copied().collect::<Vec<_>>() {
            let now = self.now;
            let member = self.members.get_mut(&number).unwrap();
            member.finish_writes(now);
            if member.raft.deadline() <= now {
                member.raft.tick(now);
            }
            self.settle(number);
        }
    }

    /// Processes the output of a member until it is empty.
    fn settle(&mut self, number: MemberId) {
        let now = self.now;
        loop {
            let member = self.members.get_mut(&number).unwrap();
            let output = member.raft.output(now);
            if output.is_empty() {
                return;
            }
            member.reads.extend(output.reads);
            if output.snapshot_needed {
                let status = member.raft.status();
                let (index, membership) = (status.commit, member.membership.clone());
                let term = Term(member.raft.node.raft.raft_log.term(index.get()).unwrap());
                member.raft.snapshot_saved(SnapshotMetadata { index, term, membership }, index);
            }
            if let Some(persist) = output.persist {
                member.writes.push_back((now + self.sync + member.disk_lag, persist));
            }
            if let Some(restored) = output.restored {
                member.membership = restored.membership;
            }
            for entry in output.committed {
                if entry.kind == EntryKind::Membership {
                    member.membership = member.raft.apply_membership(&entry).unwrap().0;
                } else if !entry.data.is_empty() {
                    member.applied.push((entry.index, entry.data));
                }
                member.raft.applied(entry.index);
            }
            for (to, message) in output.send.into_iter().chain(output.send_snapshot) {
                if !self.cuts.contains(&(number, to)) {
                    self.wire.push_back((now + ms(1), to, message));
                }
            }
        }
    }

    fn leader(&self) -> Option<u64> {
        let is_leader = |member: &&MemberId| self.members[*member].raft.is_settled_leader();
        let newest =
            self.members.keys().filter(is_leader).max_by_key(|member| self.members[member].raft.term());
        newest.map(|member| member.get())
    }

    fn elect(&mut self) -> u64 {
        self.run_until("a leader", |group| group.leader().is_some());
        self.leader().unwrap()
    }

    fn isolate(&mut self, member: u64) {
        for other in self.members.keys().copied().filter(|other| *other != id(member)).collect::<Vec<_>>() {
            self.cuts.insert((id(member), other));
            self.cuts.insert((other, id(member)));
        }
    }

    fn propose(&mut self, member: u64, data: &'static str) -> Result<LogIndex, Rejected> {
        let index = self.get(member).raft.propose(Bytes::from_static(data.as_bytes()));
        self.settle(id(member));
        index
    }

    fn change(&mut self, leader: u64, change: &Change) {
        self.get(leader).raft.change(change).unwrap();
        self.settle(id(leader));
    }

    fn has(&self, member: u64, data: &str) -> bool {
        self.members[&id(member)].applied.iter().any(|(_, applied)| applied == data)
    }

    /// Requests a read. Returns whether it can be served immediately.
    fn reads_at_once(&mut self, member: u64, context: u64) -> bool {
        let now = self.now;
        let requested = self.get(member).raft.read(now, context);
        self.settle(id(member));
        requested.is_ok() && self.get(member).reads.iter().any(|read| read.context == context)
    }
}

impl Member {
    fn finish_writes(&mut self, now: Monotonic) {
        while let Some((due, _)) = self.writes.front() {
            if *due > now || self.disk_stalls {
                return;
            }
            let (_, persist) = self.writes.pop_front().unwrap();
            if let Some(snapshot) = persist.snapshot {
                self.disk.entries.clear();
                self.disk.snapshot = snapshot;
            }
            for entry in persist.entries {
                self.disk.entries.retain(|kept| kept.index < entry.index);
                self.disk.entries.push(entry);
            }
            self.disk.hard_state = persist.hard_state.unwrap_or(self.disk.hard_state);
            self.raft.persisted(now, persist.token);
        }
    }
}

#[test]
fn group_elects_a_leader_and_replicates() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    group.propose(leader, "a").unwrap();
    group.propose(leader, "b").unwrap();
    group.run_until("both entries on all members", |group| (1..=3).all(|member| group.has(member, "b")));
    let expected = group.get(leader).applied.clone();
    assert_eq!(expected.iter().map(|(_, data)| data.clone()).collect::<Vec<_>>(), ["a", "b"]);
    assert!((1..=3).all(|member| group.members[&id(member)].applied == expected));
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
        let disk = group.crash(member);
        group.start(id(member), disk);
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
    let term = group.get(leader).raft.term();
    let disk = group.crash(leader % 3 + 1);
    group.start(id(leader % 3 + 1), disk);
    // It campaigns before it hears from the leader.
    group.cuts.insert((id(leader), id(leader % 3 + 1)));
    group.run(ms(600));
    assert_eq!(group.get(leader % 3 + 1).raft.leadership().role, Role::Candidate);
    group.cuts.clear();
    group.run(ms(1_000));
    assert_eq!((group.leader(), group.get(leader).raft.term()), (Some(leader), term));
    assert_eq!(group.get(leader % 3 + 1).raft.leader(), Some(id(leader)));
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
        group.get(follower).disk_stalls = true;
    }
    group.propose(leader, "a").unwrap();
    group.run(ms(500));
    assert!(!group.has(leader, "a"));
    assert_eq!(group.leader(), Some(leader), "heartbeats are acknowledged while the disks stall");
    group.get(leader % 3 + 1).disk_stalls = false;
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
    assert!(group.get(leader).raft.is_leader(), "its election timeout has not expired yet");
    group.run(ms(2_500));
    assert!(!group.get(leader).raft.is_leader(), "it heard from no majority for an election timeout");
}

#[test]
fn late_acknowledgments_give_no_lease_beyond_their_promises() {
    let reads_after = |delay| {
        let mut group = Group::new(&[1, 2, 3]);
        let leader = group.elect();
        group.run(ms(200));
        group.run_until("acknowledgments", |group| group.wire.iter().any(|(_, to, _)| *to == id(leader)));
        group.isolate(leader);
        group.wire.iter_mut().for_each(|(due, ..)| *due = *due + delay);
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
    group.get(3).disk_stalls = true;
    let leader = group.elect();
    group.run(ms(200));
    assert!(group.reads_at_once(leader, 1));
    group.isolate(3 - leader);
    group.run(ms(300));
    assert!(!group.reads_at_once(leader, 2), "the only connected follower has made no promise yet");
    group.get(3).disk_stalls = false;
    group.run(ms(200));
    assert!(group.reads_at_once(leader, 3));
}

/// F6: the leader is paused, another member takes over, and the old leader resumes with outdated state.
#[test]
fn paused_leader_serves_no_stale_read() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    group.run(ms(200));
    let paused = group.members.remove(&id(leader)).unwrap();
    group.run_until("another leader", |group| group.leader().is_some());
    group.members.insert(id(leader), paused);
    assert!(group.get(leader).raft.is_leader());
    assert!(!group.reads_at_once(leader, 1), "the lease counts real time, not ticks");
    group.run(ms(500));
    assert!(!group.get(leader).raft.is_leader());
    assert!(group.get(leader).reads.iter().all(|read| read.context != 1));
}

#[test]
fn restarted_follower_keeps_its_earlier_promise() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    group.run(ms(200));
    let followers: Vec<_> = (1..=3).filter(|member| *member != leader).collect();
    for member in &followers {
        let disk = group.crash(*member);
        group.start(id(*member), disk);
    }
    group.isolate(leader);
    let now = group.now;
    for member in &followers {
        // As if they had heard from the leader just before it seemed to crash.
        let raft = &mut group.get(*member).raft;
        raft.node.raft.leader_id = leader;
        raft.suspect(now, id(leader));
    }
    let is_elected =
        |group: &Group| followers.iter().any(|member| group.members[&id(*member)].raft.is_leader());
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
    let now = group.now;
    for member in group.members.values_mut() {
        member.raft.suspect(now, id(leader));
    }
    let gap = group.run_until("another leader", |group| group.leader().is_some());
    assert!(gap < ms(280), "{gap:?}");
}

#[test]
fn false_suspicion_keeps_leader_and_term() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    group.run(ms(300));
    let term = group.get(leader).raft.term();
    let now = group.now;
    for member in group.members.values_mut() {
        member.raft.suspect(now, id(leader));
    }
    group.run(ms(2_000));
    assert_eq!(group.leader(), Some(leader));
    assert_eq!(group.get(leader).raft.term(), term);
}

/// F16: with pre-vote, a member that was isolated does not depose the leader when it returns.
#[test]
fn isolated_member_does_not_depose_the_leader_when_it_returns() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    let term = group.get(leader).raft.term();
    group.isolate(leader % 3 + 1);
    group.run(ms(8_000));
    group.cuts.clear();
    group.run(ms(3_000));
    assert_eq!((group.leader(), group.get(leader).raft.term()), (Some(leader), term));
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
    group.get(leader).raft.compact(last.next(), u64::MAX);
    assert_eq!(group.get(leader).raft.status().first_index, on_all_members.next());
    group.cuts.clear();
    group.run_until("the entries on the lagging member", |group| group.has(lacking, "d"));
    assert_eq!(group.members[&id(lacking)].applied, group.members[&id(leader)].applied);
    group.run(ms(100));
    group.get(leader).raft.compact(last.next(), u64::MAX);
    assert_eq!(group.get(leader).raft.status().first_index, last.next());
}

#[test]
fn log_for_a_lagging_member_is_bounded() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    group.run(ms(100));
    group.isolate(leader % 3 + 1);
    let entries = ["aaa", "bbb", "ccc"].map(|data| group.propose(leader, data).unwrap());
    group.run_until("the entries on the leader", |group| group.has(leader, "ccc"));
    group.get(leader).raft.compact(entries[2].next(), 6);
    assert_eq!(group.get(leader).raft.status().first_index, entries[1], "two entries have 6 bytes");
}

#[test]
fn transfer_moves_leadership_and_revokes_the_lease() {
    let mut group = Group::new(&[1, 2, 3]);
    let leader = group.elect();
    group.run(ms(300));
    let successor = leader % 3 + 1;
    group.get(leader).raft.transfer(id(successor)).unwrap();
    group.settle(id(leader));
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
    group.run_until("removed", |group| !group.members[&id(leader)].membership.voters.contains(&id(removed)));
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
    group.start(id(4), Start::default());
    // The new member receives earlier entries as a snapshot. This test harness has no other state.
    let learner = Change::AddLearner { member: id(4), context: Bytes::from_static(b"four") };
    group.change(leader, &learner);
    assert_eq!(group.get(leader).raft.change(&learner), Err(Rejected::Busy));
    group.run_until("the snapshot", |group| group.members[&id(4)].membership.learners.contains(&id(4)));
    group.propose(leader, "b").unwrap();
    group.run_until("caught up", |group| group.has(4, "b"));
    assert_eq!(group.get(4).raft.leadership().role, Role::Learner);
    group.change(leader, &Change::Promote(id(4)));
    group.run_until("a voter", |group| {
        let membership = &group.members[&id(4)].membership;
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
        group.run_until("committed", |group| group.members[&id(leader)].raft.commit() >= index);
    }
    let status = group.get(leader).raft.status();
    let (index, membership) = (status.commit, status.membership);
    let term = status.leadership.term;
    group.get(leader).raft.snapshot_saved(SnapshotMetadata { index, term, membership }, index.next());
    group.start(id(slow), disk);
    group.get(slow).disk_stalls = true;
    group.run_until("the snapshot", |group| group.members[&id(slow)].raft.commit() == index);
    let now = group.now;
    group.get(slow).raft.suspect(now, id(leader));
    group.isolate(slow);
    group.run(ms(3_000));
    assert_eq!(group.get(slow).raft.leadership().role, Role::Follower, "its log is not durable yet");
    group.get(slow).disk_stalls = false;
    group.cuts.clear();
    group.crash(leader);
    group.run_until("another leader", |group| group.leader().is_some());
    assert!(group.propose(group.leader().unwrap(), "b").is_ok() && group.members.contains_key(&id(other)));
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
    let now = group.now;
    group.get(removed).raft.suspect(now, id(leader));
    group.run_until("the member to be removed is the leader", |group| group.leader() == Some(removed));
    group.start(id(leader), disk);
    group.run_until("another member is the leader", |group| {
        group.leader().is_some_and(|leader| leader != removed)
    });
    let new_leader = group.leader().unwrap();
    assert!(!group.get(new_leader).membership.all().contains(&id(removed)));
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
    assert!(matches!(group.get(leader).raft.change(&Change::Remove(id(leader))), Err(Rejected::Invalid(_))));
    group.change(leader, &Change::Remove(id(removed)));
    group.run_until("left", |group| {
        let membership = &group.members[&id(leader)].membership;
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
    group.start(id(follower), Start { entries: Vec::new(), hard_state: HardState::default(), ..disk });
    let (now, commit) = (group.now, group.get(leader).raft.status().commit);
    let heartbeat = Message {
        kind: MessageType::MsgHeartbeat as u32,
        from: id(leader),
        to: id(follower),
        term: group.get(leader).raft.term(),
        commit,
        ..Message::default()
    };
    let rejected = group.get(follower).raft.step(now, heartbeat);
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
        |group: &mut Group| group.get(leader).raft.status().progress.iter().filter(|it| it.active).count();
    group.run(ms(500));
    for elapsed_ms in 0..3_000 {
        group.run(ms(1));
        assert_eq!(active(&mut group), 3, "after {elapsed_ms} ms");
    }
    group.isolate(leader % 3 + 1);
    let Options { tick, election_ticks, .. } = Options::default();
    group.run(tick * (u32::try_from(election_ticks).unwrap() + 2));
    assert_eq!(active(&mut group), 2);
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
                for member in group.members.values_mut().filter(|it| it.raft.next_tick <= now) {
                    skipped += 1;
                    if takes_all_ticks {
                        member.raft.tick(now);
                    }
                }
            }
            assert!(skipped > 0);
            group.run_until("a new leader", |group| group.members.values().any(|it| it.raft.is_leader()));
            group.trace
        });
        assert_eq!(plain, skipping, "crash after {crash_ms} ms");
    }
}
