//! The members of a group, the network between them, and the register of `Log`. Times are in microseconds.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_types::{LogIndex, MemberId, Monotonic, Term};

use super::history::History;
use super::member::{Member, store};
use crate::{
    Configuration, Entry, EntryKind, Membership, Message, Options, Output, Protocol, ProtocolKind, Rejected,
    SnapshotMetadata,
};

/// One millisecond.
pub(crate) const MS: u64 = 1_000;

/// The delay of a message, or `None` if it is lost.
type Route = Box<dyn Fn(&Message) -> Option<u64>>;

pub(crate) struct Group {
    pub(super) kind: ProtocolKind,
    pub(crate) options: Options,
    pub(crate) now: u64,
    /// By ID. There is no member 0.
    pub(crate) members: Vec<Member>,
    pub(crate) route: Route,
    /// Of 100 messages, how many are lost, doubled and delayed.
    pub(super) loss: [u64; 3],
    pub(super) register: Configuration,
    pub(crate) history: History,
    events: BTreeMap<(u64, u64), Event>,
    /// Makes events, writes and reads distinct.
    counter: u64,
    random: u64,
}

enum Event {
    Message(Box<Message>),
    /// All members read the register and send their proposals.
    Access,
    Configured(usize, Configuration),
    Proposed(Configuration),
}

/// Advances the generator and returns a random number below `below`.
pub(super) const fn draw(random: &mut u64, below: u64) -> u64 {
    *random = random.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(0x1405_7b7e_f767_814f);
    (*random >> 33) % below
}

impl Group {
    /// A group without members. A message takes 1 ms.
    pub(crate) fn new(kind: ProtocolKind, seed: u64) -> Self {
        Self {
            kind,
            options: Options::default(),
            now: 1,
            members: vec![Member::new()],
            route: Box::new(|_| Some(MS)),
            loss: [0; 3],
            register: Configuration::default(),
            history: History::default(),
            events: BTreeMap::new(),
            counter: 0,
            random: seed.wrapping_mul(0x9e37_79b9_7f4a_7c15),
        }
    }

    /// Starts the first members.
    pub(crate) fn bootstrap(&mut self, voters: u64, accept_quorum: u32) {
        let membership = Membership { accept_quorum, ..Membership::of_voters((1..=voters).map(MemberId)) };
        self.history.membership = membership.clone();
        self.register = Configuration::initial(membership.all());
        let snapshot = SnapshotMetadata { index: LogIndex(1), term: Term(1), membership };
        for _ in 0..voters {
            let number = self.add_member();
            self.members[number].disk.snapshot = snapshot.clone();
            self.start(number);
        }
        if self.kind == ProtocolKind::Log {
            self.schedule(0, Event::Access);
        }
    }

    /// Adds a member that waits for its first snapshot. Its clock is off by up to 4.5%.
    pub(crate) fn add_member(&mut self) -> usize {
        let rate = 955 + self.draw(91);
        self.members.push(Member { rate, ..Member::new() });
        self.members.len() - 1
    }

    /// A random number below `below`.
    pub(super) const fn draw(&mut self, below: u64) -> u64 {
        draw(&mut self.random, below)
    }

    /// Starts a member, if it is stopped and has data.
    pub(crate) fn start(&mut self, number: usize) {
        let member = &mut self.members[number];
        if member.protocol.is_none() && member.has_data() && !member.is_deleted {
            let (now, id) = (member.clock(self.now), MemberId(number as u64));
            member.protocol =
                Some(self.kind.start(now, id, self.options.clone(), member.disk.clone()).unwrap());
            member.applied = member.disk.snapshot.clone();
            member.starts += 1;
            self.settle(number);
        }
    }

    /// Stops a member. Its writes in progress are lost.
    pub(crate) fn crash(&mut self, number: usize) {
        let member = &mut self.members[number];
        (member.protocol, member.due) = (None, u64::MAX);
        member.writes.clear();
        member.reads.clear();
    }

    /// Stops a member, and drops its messages in flight.
    pub(super) fn lose(&mut self, number: usize) {
        self.crash(number);
        self.events.retain(|_, event| !matches!(event, Event::Message(it) if it.from.get() == number as u64));
    }

    /// Cuts the network between these members and the others.
    pub(crate) fn partition(&mut self, side: &[usize]) {
        let side: Vec<_> = side.iter().map(|number| MemberId(*number as u64)).collect();
        self.route = Box::new(move |message| {
            (side.contains(&message.from) == side.contains(&message.to)).then_some(MS)
        });
    }

    /// Calls a member if it runs, and processes its output.
    pub(crate) fn call<T>(
        &mut self,
        number: usize,
        call: impl FnOnce(&mut dyn Protocol, Monotonic) -> T,
    ) -> Option<T> {
        let member = &mut self.members[number];
        let now = member.clock(self.now);
        let result = call(member.protocol.as_deref_mut()?, now);
        self.settle(number);
        Some(result)
    }

    pub(crate) fn propose(&mut self, number: usize) -> Option<LogIndex> {
        self.counter += 1;
        let data = Bytes::copy_from_slice(&self.counter.to_be_bytes());
        self.call(number, |protocol, _| protocol.propose(data))?.ok()
    }

    /// Starts a read. Returns whether the member has accepted it.
    pub(crate) fn read(&mut self, number: usize) -> bool {
        self.counter += 1;
        let context = self.counter;
        self.members[number].reads.push((context, self.history.last()));
        let is_accepted = self.call(number, |protocol, now| protocol.read(now, context)) == Some(Ok(()));
        if !is_accepted {
            self.members[number].reads.clear();
        }
        is_accepted
    }

    /// Reports to all members that this one has probably crashed.
    pub(crate) fn suspect(&mut self, suspected: usize) {
        for number in 1..self.members.len() {
            self.call(number, |protocol, now| protocol.suspect(now, MemberId(suspected as u64)));
        }
    }

    /// The latest leader that can serve requests.
    pub(crate) fn leader(&self) -> Option<usize> {
        let term = |number: usize| {
            let protocol = self.members[number].protocol.as_ref()?;
            protocol.is_settled_leader().then(|| (protocol.leadership().term, number))
        };
        (1..self.members.len()).filter_map(term).max().map(|(_, number)| number)
    }

    pub(crate) fn run(&mut self, duration: u64) {
        let end = self.now + duration;
        while self.step(end) {}
        self.now = end;
    }

    /// Runs until the condition is true. Returns how long that took.
    #[track_caller]
    pub(crate) fn run_until(&mut self, condition: impl Fn(&Self) -> bool) -> u64 {
        let begin = self.now;
        while !condition(self) {
            assert!(self.step(begin + 10_000 * MS), "did not happen within 10 s:\n{}", self.describe());
        }
        self.now - begin
    }

    pub(super) fn describe(&self) -> String {
        let status = |number: usize| {
            Some(format!("{number}: {:?}\n", self.members[number].protocol.as_ref()?.status()))
        };
        (1..self.members.len()).filter_map(status).collect()
    }

    /// Processes the next event, unless it is after `end`.
    pub(super) fn step(&mut self, end: u64) -> bool {
        let (due, number) = self.members.iter().map(|member| member.due).zip(0..).min().unwrap();
        if let Some(event) = self.events.first_entry().filter(|event| event.key().0 <= due.min(end)) {
            self.now = event.key().0;
            let event = event.remove();
            self.handle(event);
            return true;
        }
        if due > end {
            return false;
        }
        self.now = due;
        if let Some((_, persist)) = self.members[number].writes.pop_front_if(|(at, _)| *at <= due) {
            let token = persist.token;
            store(&mut self.members[number].disk, persist);
            self.call(number, |protocol, now| protocol.persisted(now, token));
        } else {
            self.call(number, |protocol, now| protocol.tick(now));
        }
        true
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Message(message) => self.deliver(*message),
            Event::Access => {
                self.schedule(60 * MS, Event::Access);
                for number in 1..self.members.len() {
                    let Some(protocol) = &self.members[number].protocol else { continue };
                    let proposed = protocol.proposal().cloned().map(Event::Proposed);
                    for event in
                        proposed.into_iter().chain([Event::Configured(number, self.register.clone())])
                    {
                        self.transmit(MS, event);
                    }
                }
            }
            Event::Configured(number, content) => {
                self.call(number, |protocol, now| protocol.configured(now, &content));
            }
            Event::Proposed(proposal) if proposal.can_replace(&self.register) => {
                self.register = proposal;
                self.check_register();
            }
            Event::Proposed(_) => {}
        }
    }

    fn deliver(&mut self, message: Message) {
        let number = message.to.get() as usize;
        if self.members[number].has_data() {
            let result = self.call(number, |protocol, now| protocol.step(now, message));
            assert!(!matches!(result, Some(Err(Rejected::Fatal(_)))), "member {number}: {result:?}");
        } else if let Some(snapshot) = message.snapshot {
            self.members[number].disk.snapshot = snapshot;
            self.history.snapshots += 1;
            self.start(number);
        } else if let Some(response) = message.response_without_log() {
            self.send(response);
        }
    }

    fn schedule(&mut self, delay: u64, event: Event) {
        self.counter += 1;
        self.events.insert((self.now + delay, self.counter), event);
    }

    /// Schedules an event that can be lost or late.
    fn transmit(&mut self, delay: u64, event: Event) {
        let [lost, _, delayed] = self.loss;
        if self.draw(100) >= lost {
            let longest = if self.draw(8) == 0 { 1_000 * MS } else { 60 * MS };
            let extra = if self.draw(100) < delayed { self.draw(longest) } else { 0 };
            self.schedule(delay + extra, event);
        }
    }

    fn send(&mut self, message: Message) {
        let Some(delay) = (self.route)(&message) else { return };
        if self.draw(100) < self.loss[1] {
            self.transmit(delay, Event::Message(Box::new(message.clone())));
        }
        self.transmit(delay, Event::Message(Box::new(message)));
    }

    /// Processes the output of a member until it is empty.
    fn settle(&mut self, number: usize) {
        for _ in 0..1_000 {
            let member = &mut self.members[number];
            let now = member.clock(self.now);
            let protocol = member.protocol.as_mut().unwrap();
            let output = protocol.output(now);
            if output.is_empty() {
                let timer = protocol.deadline().as_nanos().div_ceil(member.rate).max(self.now + 1);
                member.due = member.writes.front().map_or(timer, |(at, _)| timer.min(*at).max(self.now));
                return self.check_leader(number);
            }
            self.carry_out(number, output);
        }
        panic!("the output of member {number} never becomes empty");
    }

    fn carry_out(&mut self, number: usize, output: Output) {
        let member = &mut self.members[number];
        member.writes.extend(output.persist.map(|persist| (self.now + member.sync, persist)));
        if let Some(restored) = output.restored {
            assert!(restored.index > member.applied.index, "a snapshot takes member {number} back");
            member.applied = restored;
            self.history.snapshots += 1;
        }
        output.committed.into_iter().for_each(|entry| self.apply(number, entry));
        output.reads.into_iter().for_each(|ready| self.check_read(number, ready));
        for (_, message) in output.send {
            self.check_sent(number, &message);
            self.send(message);
        }
        for (to, message) in output.send_snapshot {
            let success = (self.route)(&message).is_some();
            self.send(message);
            self.members[number].protocol.as_mut().unwrap().snapshot_sent(to, success);
        }
        if output.snapshot_needed {
            self.members[number].save_snapshot();
        }
    }

    fn apply(&mut self, number: usize, entry: Entry) {
        let Member { protocol, applied, .. } = &mut self.members[number];
        let protocol = protocol.as_mut().unwrap();
        assert_eq!(entry.index, applied.index.next());
        if entry.kind == EntryKind::Membership {
            applied.membership = protocol.apply_membership(&entry).unwrap().0;
        }
        (applied.index, applied.term) = (entry.index, entry.term);
        protocol.applied(entry.index);
        self.check_applied(number, entry);
    }
}
