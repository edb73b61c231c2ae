//! A group for scenarios with exact timing. All members share one clock, which advances 1 ms per step.
//!
//! Unlike in [`super::Group`], a test has access to the concrete protocol, and a member processes all events of a step
//! before its output is collected.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::{Index, IndexMut};
use std::time::Duration;

use bytes::Bytes;
use synod_types::{LogIndex, MemberId, Monotonic, Term};

use super::group::draw;
use super::member::store;
use crate::replication::INITIAL_INDEX;
use crate::{
    Change, Configuration, Entry, EntryKind, Membership, Message, Options, Persist, Protocol, ReadReady,
    Rejected, Role, SnapshotMetadata, Start,
};

pub(crate) const fn id(number: u64) -> MemberId {
    MemberId(number)
}

pub(crate) const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

pub(crate) fn initial_snapshot(voters: &[u64]) -> SnapshotMetadata {
    let membership = Membership::of_voters(voters.iter().copied().map(id));
    SnapshotMetadata { index: INITIAL_INDEX, term: Term(1), membership }
}

/// The parts of the simulation that depend on the protocol.
pub(crate) trait Simulated: Protocol + Sized {
    /// Whether the group calls [`Protocol::snapshot_sent`].
    const REPORTS_SENT_SNAPSHOTS: bool;

    fn start(now: Monotonic, id: MemberId, options: Options, disk: Start) -> Result<Self, Rejected>;

    fn save_snapshot(member: &mut Member<Self>);

    /// Checks invariants before a member applies this entry.
    fn check_committed(_group: &Group<Self>, _entry: &Entry) {}

    /// Checks invariants after each step.
    fn check_step(_group: &Group<Self>) {}
}

/// A message takes 1 ms, and an access to the register 5 ms. `group[number]` is a running member.
pub(crate) struct Group<P> {
    pub(crate) now: Monotonic,
    pub(crate) members: BTreeMap<u64, Member<P>>,
    /// The duration of a write.
    pub(crate) sync: Duration,
    /// Messages in flight, and when they arrive.
    pub(crate) wire: Vec<(Monotonic, Message)>,
    /// Received messages, and when they arrived.
    pub(crate) trace: Vec<(Monotonic, Message)>,
    /// Pairs (from, to) whose messages are lost.
    pub(crate) cuts: BTreeSet<(u64, u64)>,
    /// Of 100 messages, how many are lost, doubled and delayed.
    pub(crate) loss: [u64; 3],
    pub(crate) random: u64,
    /// Only `Log` uses the register.
    pub(crate) register: Configuration,
    pub(crate) register_is_reachable: bool,
    /// Proposals on their way to the register.
    proposals: Vec<(Monotonic, Configuration)>,
    /// The first member that applied an entry determines it for all.
    committed: BTreeMap<LogIndex, Entry>,
    leaders: BTreeMap<Term, u64>,
}

pub(crate) struct Member<P> {
    pub(crate) protocol: P,
    pub(crate) disk: Start,
    writes: VecDeque<(Monotonic, Persist)>,
    pub(crate) disk_stalls: bool,
    /// How much longer than [`Group::sync`] its writes take.
    pub(crate) disk_lag: Duration,
    pub(crate) applied: Vec<(LogIndex, Bytes)>,
    reads: Vec<ReadReady>,
    pub(crate) membership: Membership,
}

impl<P> Index<u64> for Group<P> {
    type Output = Member<P>;

    fn index(&self, number: u64) -> &Member<P> {
        &self.members[&number]
    }
}

impl<P> IndexMut<u64> for Group<P> {
    fn index_mut(&mut self, number: u64) -> &mut Member<P> {
        self.members.get_mut(&number).unwrap()
    }
}

impl<P: Simulated> Group<P> {
    pub(crate) fn new(voters: &[u64]) -> Self {
        let mut group = Self {
            now: Monotonic::from_nanos(1),
            members: BTreeMap::new(),
            sync: ms(2),
            wire: Vec::new(),
            trace: Vec::new(),
            cuts: BTreeSet::new(),
            loss: [0; 3],
            random: 1,
            register: Configuration::initial(voters.iter().copied().map(id)),
            register_is_reachable: true,
            proposals: Vec::new(),
            committed: BTreeMap::new(),
            leaders: BTreeMap::new(),
        };
        for voter in voters {
            group.start(*voter, Start { snapshot: initial_snapshot(voters), ..Start::default() });
        }
        group
    }

    pub(crate) fn start(&mut self, number: u64, disk: Start) {
        self.start_with(number, Options::default(), disk);
    }

    fn start_with(&mut self, number: u64, options: Options, disk: Start) {
        let member = Member {
            protocol: P::start(self.now, id(number), options, disk.clone()).unwrap(),
            membership: disk.snapshot.membership.clone(),
            disk,
            writes: VecDeque::new(),
            disk_stalls: false,
            disk_lag: Duration::ZERO,
            applied: Vec::new(),
            reads: Vec::new(),
        };
        self.members.insert(number, member);
    }

    /// Stops a member and returns its disk. Its writes in progress are lost.
    pub(crate) fn crash(&mut self, number: u64) -> Start {
        self.members.remove(&number).unwrap().disk
    }

    pub(crate) fn restart(&mut self, number: u64) {
        self.restart_with(number, Options::default());
    }

    pub(crate) fn restart_with(&mut self, number: u64, options: Options) {
        let disk = self.crash(number);
        self.start_with(number, options, disk);
    }

    pub(crate) fn save_snapshot(&mut self, number: u64) {
        P::save_snapshot(&mut self[number]);
    }

    pub(crate) fn isolate(&mut self, number: u64) {
        for other in self.members.keys().filter(|other| **other != number) {
            self.cuts.extend([(number, *other), (*other, number)]);
        }
    }

    /// Passes a message to a member, without processing its output.
    pub(crate) fn deliver(&mut self, number: u64, message: Message) -> Result<(), Rejected> {
        let now = self.now;
        self[number].protocol.step(now, message)
    }

    /// Reports to a member that `suspected` has probably crashed, without processing its output.
    pub(crate) fn suspect(&mut self, number: u64, suspected: u64) {
        let now = self.now;
        self[number].protocol.suspect(now, id(suspected));
    }

    pub(crate) fn propose(&mut self, number: u64, data: &str) -> Result<LogIndex, Rejected> {
        let index = self[number].protocol.propose(Bytes::copy_from_slice(data.as_bytes()));
        self.settle(number);
        index
    }

    pub(crate) fn change(&mut self, leader: u64, change: &Change) {
        self[leader].protocol.change(change).unwrap();
        self.settle(leader);
    }

    /// Requests a read. Returns whether it can be served immediately.
    pub(crate) fn reads_at_once(&mut self, number: u64, context: u64) -> bool {
        let now = self.now;
        let requested = self[number].protocol.read(now, context);
        self.settle(number);
        requested.is_ok() && self.has_read(number, context)
    }

    pub(crate) fn has_read(&self, number: u64, context: u64) -> bool {
        self[number].reads.iter().any(|read| read.context == context)
    }

    /// Whether a member has applied this entry since its start.
    pub(crate) fn has(&self, number: u64, data: &str) -> bool {
        self[number].applied.iter().any(|(_, applied)| applied == data)
    }

    /// A random number below `below`.
    pub(crate) const fn draw(&mut self, below: u64) -> u64 {
        draw(&mut self.random, below)
    }

    pub(crate) fn run(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.now < end {
            self.step();
        }
    }

    /// Runs until the condition is true. Returns how long that took.
    #[track_caller]
    pub(crate) fn run_until(&mut self, what: &str, condition: impl Fn(&Self) -> bool) -> Duration {
        let begin = self.now;
        while !condition(self) {
            assert!(self.now.since(begin) < ms(10_000), "{what}: did not happen within 10 s");
            self.step();
        }
        self.now.since(begin)
    }

    fn step(&mut self) {
        self.now = self.now + ms(1);
        let now = self.now;
        for (_, message) in self.wire.extract_if(.., |(due, _)| *due <= now) {
            let to = message.to.get();
            let Some(member) = self.members.get_mut(&to) else { continue };
            self.trace.push((now, message.clone()));
            // Other rejections are normal, for example of a late message from a removed member.
            if let Err(rejected @ Rejected::Fatal(_)) = member.protocol.step(now, message) {
                panic!("member {to} stopped: {rejected}");
            }
        }
        if self.register_is_reachable {
            self.access_register();
        }
        for number in self.members.keys().copied().collect::<Vec<_>>() {
            let member = &mut self[number];
            while let Some((_, persist)) =
                member.writes.pop_front_if(|(due, _)| *due <= now && !member.disk_stalls)
            {
                let token = persist.token;
                store(&mut member.disk, persist);
                member.protocol.persisted(now, token);
            }
            if member.protocol.deadline() <= now {
                member.protocol.tick(now);
            }
            self.settle(number);
            let leadership = self[number].protocol.leadership();
            if leadership.role == Role::Leader {
                let first = *self.leaders.entry(leadership.term).or_insert(number);
                assert_eq!(first, number, "two leaders of {}", leadership.term);
            }
        }
        P::check_step(self);
    }

    /// Carries out the proposals by compare-and-swap. Every 5 ms, all members read the register.
    fn access_register(&mut self) {
        let now = self.now;
        for (_, proposal) in self.proposals.extract_if(.., |(due, _)| *due <= now) {
            if proposal.can_replace(&self.register) {
                self.register = proposal;
            }
        }
        if (now.as_nanos() / 1_000_000).is_multiple_of(5) {
            for member in self.members.values_mut() {
                member.protocol.configured(now, &self.register);
                let proposal = member.protocol.proposal().cloned();
                self.proposals.extend(proposal.map(|proposal| (now + ms(5), proposal)));
            }
        }
    }

    /// Processes the output of a member until it is empty.
    pub(crate) fn settle(&mut self, number: u64) {
        let now = self.now;
        let durable = now + self.sync + self[number].disk_lag;
        for _ in 0..1_000 {
            let member = &mut self[number];
            let output = member.protocol.output(now);
            if output.is_empty() {
                return;
            }
            member.reads.extend(output.reads);
            member.writes.extend(output.persist.map(|persist| (durable, persist)));
            if let Some(restored) = output.restored {
                member.membership = restored.membership;
            }
            output.committed.into_iter().for_each(|entry| self.apply(number, entry));
            if output.snapshot_needed {
                self.save_snapshot(number);
            }
            output.send.iter().for_each(|(to, message)| self.send(number, *to, message));
            for (to, message) in output.send_snapshot {
                self.send(number, to, &message);
                if P::REPORTS_SENT_SNAPSHOTS {
                    self[number].protocol.snapshot_sent(to, true);
                }
            }
        }
        panic!("the output of member {number} never becomes empty");
    }

    fn apply(&mut self, number: u64, entry: Entry) {
        let first = self.committed.entry(entry.index).or_insert_with(|| entry.clone());
        assert_eq!(*first, entry, "member {number} commits a different entry");
        P::check_committed(self, &entry);
        let member = &mut self[number];
        if entry.kind == EntryKind::Membership {
            member.membership = member.protocol.apply_membership(&entry).unwrap().0;
        } else if !entry.data.is_empty() {
            member.applied.push((entry.index, entry.data));
        }
        member.protocol.applied(entry.index);
    }

    fn send(&mut self, from: u64, to: MemberId, message: &Message) {
        assert_eq!(to, message.to);
        let [lost, doubled, delayed] = self.loss;
        if self.cuts.contains(&(from, to.get())) || self.draw(100) < lost {
            return;
        }
        let copies = if self.draw(100) < doubled { 2 } else { 1 };
        for _ in 0..copies {
            let delay = if self.draw(100) < delayed { self.draw(60) } else { 1 };
            self.wire.push((self.now + ms(delay), message.clone()));
        }
    }
}
