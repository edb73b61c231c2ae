//! Members with their disks, the network between them, and the register. Invariants are checked in every step.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use super::super::*;
use crate::replication::INITIAL_INDEX;
use crate::{Persist, ReadReady};

pub(super) fn id(number: u64) -> MemberId {
    MemberId(number)
}

pub(super) const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// A message takes 1 ms, a write 2 ms, and an access to the register 5 ms.
pub(super) struct Group {
    pub(super) now: Monotonic,
    pub(super) members: BTreeMap<MemberId, Member>,
    pub(super) wire: Vec<(Monotonic, MemberId, Message)>,
    /// Pairs (from, to) whose messages are lost.
    pub(super) cuts: BTreeSet<(MemberId, MemberId)>,
    pub(super) register: Configuration,
    pub(super) register_is_reachable: bool,
    /// Proposals on their way to the register.
    proposals: Vec<(Monotonic, Configuration)>,
    /// Of 100 messages, how many are lost, doubled and delayed.
    pub(super) loss: [u64; 3],
    pub(super) random: u64,
    /// The first member that applied an entry determines it for all.
    committed: BTreeMap<LogIndex, Entry>,
    leaders: BTreeMap<Term, MemberId>,
}

pub(super) struct Member {
    pub(super) log: Log,
    disk: Start,
    writes: VecDeque<(Monotonic, Persist)>,
    pub(super) disk_stalls: bool,
    pub(super) applied: Vec<(LogIndex, Bytes)>,
    reads: Vec<ReadReady>,
    membership: Membership,
}

impl Group {
    pub(super) fn new(voters: &[u64]) -> Self {
        let mut group = Self {
            now: Monotonic::from_nanos(1),
            members: BTreeMap::new(),
            wire: Vec::new(),
            cuts: BTreeSet::new(),
            register: Configuration::initial(voters.iter().copied().map(id)),
            register_is_reachable: true,
            proposals: Vec::new(),
            loss: [0; 3],
            random: 1,
            committed: BTreeMap::new(),
            leaders: BTreeMap::new(),
        };
        let membership = Membership::of_voters(voters.iter().copied().map(id));
        let snapshot = SnapshotMetadata { index: INITIAL_INDEX, term: Term(1), membership };
        for voter in voters {
            group.start(id(*voter), Start { snapshot: snapshot.clone(), ..Start::default() });
        }
        group
    }

    pub(super) fn start(&mut self, member: MemberId, disk: Start) {
        let log = Log::new(self.now, member, Options::default(), disk.clone()).unwrap();
        let membership = disk.snapshot.membership.clone();
        let (applied, reads, writes) = (Vec::new(), Vec::new(), VecDeque::new());
        let member_state = Member { log, disk, writes, disk_stalls: false, applied, reads, membership };
        self.members.insert(member, member_state);
    }

    pub(super) fn crash(&mut self, member: u64) -> Start {
        self.members.remove(&id(member)).unwrap().disk
    }

    pub(super) fn restart(&mut self, member: u64) {
        let disk = self.crash(member);
        self.start(id(member), disk);
    }

    pub(super) fn get(&mut self, member: u64) -> &mut Member {
        self.members.get_mut(&id(member)).unwrap()
    }

    /// Runs for this duration, one millisecond at a time.
    pub(super) fn run(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.now < end {
            self.now = self.now + ms(1);
            self.step();
        }
    }

    /// Runs until the condition is true. Returns how long that took.
    pub(super) fn run_until(&mut self, what: &str, condition: impl Fn(&Self) -> bool) -> Duration {
        let begin = self.now;
        while !condition(self) {
            assert!(self.now.since(begin) < ms(10_000), "{what}: did not happen within 10 s");
            self.run(ms(1));
        }
        self.now.since(begin)
    }

    fn step(&mut self) {
        let now = self.now;
        let arrived: Vec<_> = self.wire.extract_if(.., |(due, ..)| *due <= now).collect();
        for (_, to, message) in arrived {
            if let Some(member) = self.members.get_mut(&to)
                && let Err(rejected @ Rejected::Fatal(_)) = member.log.step(now, message)
            {
                panic!("member {to} stopped: {rejected}");
            }
        }
        self.access_register();
        for number in self.members.keys().copied().collect::<Vec<_>>() {
            let member = self.members.get_mut(&number).unwrap();
            member.finish_writes(now);
            if member.log.deadline() <= now {
                member.log.tick(now);
            }
            self.settle(number);
        }
        self.check_leases();
    }

    /// Carries out the proposals by compare-and-swap. Every 5 ms, all members read the register.
    fn access_register(&mut self) {
        if !self.register_is_reachable {
            return;
        }
        let now = self.now;
        for (_, proposal) in self.proposals.extract_if(.., |(due, _)| *due <= now) {
            if proposal.can_replace(&self.register) {
                self.register = proposal;
            }
        }
        if (now.as_nanos() / 1_000_000).is_multiple_of(5) {
            for member in self.members.values_mut() {
                member.log.configured(now, &self.register);
                let proposal = member.log.proposal().cloned();
                self.proposals.extend(proposal.map(|proposal| (now + ms(5), proposal)));
            }
        }
    }

    /// Processes the output of a member until it is empty.
    pub(super) fn settle(&mut self, number: MemberId) {
        for _ in 0..1_000 {
            let (now, member) = (self.now, self.members.get_mut(&number).unwrap());
            let output = member.log.output(now);
            if output.is_empty() {
                return;
            }
            member.reads.extend(output.reads);
            if let Some(persist) = output.persist {
                member.writes.push_back((now + ms(2), persist));
            }
            if let Some(restored) = output.restored {
                member.membership = restored.membership;
            }
            for entry in output.committed {
                self.apply(number, entry);
            }
            if output.snapshot_needed {
                self.get(number.get()).save_snapshot();
            }
            for (to, message) in output.send {
                self.send(number, to, message);
            }
            for (to, message) in output.send_snapshot {
                self.send(number, to, message);
                self.get(number.get()).log.snapshot_sent(to, true);
            }
        }
        panic!("the output of member {number} never becomes empty");
    }

    fn apply(&mut self, number: MemberId, entry: Entry) {
        let first = self.committed.entry(entry.index).or_insert_with(|| entry.clone());
        assert_eq!(*first, entry, "member {number} commits a different entry");
        for member in &self.register.members {
            let Some(member) = self.members.get(member) else { continue };
            let disk = &member.disk;
            let is_durable = disk.snapshot.index >= entry.index || disk.entries.contains(&entry);
            assert!(is_durable, "{entry:?} is committed, but not on the disk of every member");
        }
        let member = self.members.get_mut(&number).unwrap();
        if entry.kind == EntryKind::Membership {
            member.membership = member.log.apply_membership(&entry).unwrap().0;
        } else if !entry.data.is_empty() {
            member.applied.push((entry.index, entry.data));
        }
        member.log.applied(entry.index);
    }

    /// A uniform random number below `below`.
    pub(super) fn draw(&mut self, below: u64) -> u64 {
        self.random = self.random.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(0x1405_7b7e_f767_814f);
        (self.random >> 33) % below
    }

    fn send(&mut self, from: MemberId, to: MemberId, message: Message) {
        let [lost, doubled, delayed] = self.loss;
        if self.cuts.contains(&(from, to)) || self.draw(100) < lost {
            return;
        }
        let copies = if self.draw(100) < doubled { 2 } else { 1 };
        for _ in 0..copies {
            let delay = if self.draw(100) < delayed { self.draw(60) } else { 1 };
            self.wire.push((self.now + ms(delay), to, message.clone()));
        }
    }

    /// A term has one leader, and while one has a lease, no other member leads in a later term.
    fn check_leases(&mut self) {
        let leaders: Vec<_> =
            self.members.iter().filter(|(_, member)| member.log.core.primary.is_some()).collect();
        for (number, member) in &leaders {
            let term = member.log.core.term;
            assert_eq!(*self.leaders.entry(term).or_insert(**number), **number, "two leaders of {term}");
            let has_lease = member.log.lease_until().is_some_and(|until| self.now < until);
            let is_replaced = leaders.iter().any(|(_, other)| other.log.core.term > term);
            assert!(!has_lease || !is_replaced, "member {number} has a lease and was replaced");
        }
    }

    /// The primary that can serve requests.
    pub(super) fn primary(&self) -> Option<u64> {
        let mut settled = self.members.iter().filter(|(_, member)| member.log.is_settled_leader());
        settled.next_back().map(|(number, _)| number.get())
    }

    pub(super) fn isolate(&mut self, member: u64) {
        for other in self.members.keys().copied().filter(|other| *other != id(member)).collect::<Vec<_>>() {
            self.cuts.insert((id(member), other));
            self.cuts.insert((other, id(member)));
        }
    }

    pub(super) fn propose(&mut self, member: u64, data: &str) -> Result<LogIndex, Rejected> {
        let index = self.get(member).log.propose(Bytes::copy_from_slice(data.as_bytes()));
        self.settle(id(member));
        index
    }

    pub(super) fn change(&mut self, primary: u64, change: &Change) {
        self.get(primary).log.change(change).unwrap();
        self.settle(id(primary));
    }

    pub(super) fn has(&self, member: u64, data: &str) -> bool {
        self.members[&id(member)].applied.iter().any(|(_, applied)| applied == data)
    }

    pub(super) fn has_read(&self, member: u64, context: u64) -> bool {
        self.members[&id(member)].reads.iter().any(|read| read.context == context)
    }

    /// Requests a read. Returns whether it can be served immediately.
    pub(super) fn reads_at_once(&mut self, member: u64, context: u64) -> bool {
        let now = self.now;
        let requested = self.get(member).log.read(now, context);
        self.settle(id(member));
        requested.is_ok() && self.has_read(member, context)
    }
}

impl Member {
    fn finish_writes(&mut self, now: Monotonic) {
        while !self.disk_stalls
            && let Some((_, persist)) = self.writes.pop_front_if(|(due, _)| *due <= now)
        {
            if let Some(snapshot) = persist.snapshot {
                self.disk.entries.clear();
                self.disk.snapshot = snapshot;
            }
            for entry in persist.entries {
                self.disk.entries.retain(|kept| kept.index < entry.index);
                self.disk.entries.push(entry);
            }
            self.disk.hard_state = persist.hard_state.unwrap_or(self.disk.hard_state);
            self.log.persisted(now, persist.token);
        }
    }

    /// Takes a snapshot after the last applied entry, and keeps no entry before it.
    pub(super) fn save_snapshot(&mut self) {
        let index = self.log.core.applied;
        let term = self.log.core.entries.term(index).unwrap();
        let snapshot = SnapshotMetadata { index, term, membership: self.membership.clone() };
        self.log.snapshot_saved(snapshot.clone(), index.next());
        self.disk.entries.retain(|entry| entry.index > index);
        self.disk.snapshot = snapshot;
    }
}
