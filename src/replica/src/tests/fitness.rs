//! Three replicas whose disks are slow, hang or are full.

use synod_protocol::{ProtocolKind, Role};

use super::*;
use crate::wire::{message_from_wire, message_to_wire};

const STEP: Duration = Duration::from_millis(25);

struct Node {
    replica: Replica,
    /// The duration of a sync.
    sync: Duration,
    /// The writes that wait for the next sync.
    queued: Vec<Persist>,
    /// The start and the writes of the sync in progress.
    syncing: Option<(Monotonic, Vec<Persist>)>,
    durable: Start,
}

impl Node {
    fn start(kind: ProtocolKind, now: Monotonic, number: usize, options: Options, durable: Start) -> Self {
        let mut bootstrap = bootstrap_configuration(Limits::default());
        bootstrap.members.extend([2, 3].map(|id| Member {
            id,
            node: format!("node-{}", id - 1),
            ..Member::default()
        }));
        let mut store = MemoryStore::default();
        bootstrap.write(&mut store).unwrap();
        let durable = Start { snapshot: bootstrap.metadata(), ..durable };
        let protocol = kind.start(now, id(number), raft::Options::default(), durable.clone()).unwrap();
        let machine = Machine::load(Box::new(store), History::default(), Features::default()).unwrap();
        let replica = Replica::new(now, id(number), options, protocol, machine, bootstrap.metadata(), 0);
        Self { replica, sync: ms(2), queued: Vec::new(), syncing: None, durable }
    }

    fn run_disk(&mut self, now: Monotonic) {
        if let Some((_, writes)) = self.syncing.take_if(|(began, _)| now.since(*began) >= self.sync) {
            for write in writes {
                for entry in write.entries {
                    while self.durable.entries.pop_if(|last| last.index >= entry.index).is_some() {}
                    self.durable.entries.push(entry);
                }
                self.durable.hard_state = write.hard_state.unwrap_or(self.durable.hard_state);
                self.replica.handle(now, Input::Persisted(write.token));
            }
        }
        if self.syncing.is_none() && !self.queued.is_empty() {
            self.syncing = Some((now, std::mem::take(&mut self.queued)));
        }
    }
}

fn id(number: usize) -> MemberId {
    MemberId(number as u64 + 1)
}

fn hits() -> PrimitiveId {
    PrimitiveId::of("default", PrimitiveKind::Counter, "hits")
}

struct Group {
    nodes: Vec<Node>,
    now: Monotonic,
    /// A node whose messages are lost.
    isolated: Option<usize>,
}

impl Group {
    /// A group that node 0 leads.
    fn new(kind: ProtocolKind) -> Self {
        let now = Monotonic::from_nanos(1);
        let nodes = (0..3).map(|it| Node::start(kind, now, it, Options::default(), Start::default()));
        let mut group = Self { nodes: nodes.collect(), now, isolated: None };
        group.run(3);
        group.transfer(0);
        assert_eq!(group.leader(), Some(0));
        let (application, name) = ("default".into(), "hits".into());
        group.write(Operation::Create(Create {
            application,
            kind: PrimitiveKind::Counter.number(),
            name,
            options: None,
        }));
        group.run(1);
        group
    }

    fn each() -> [Self; 2] {
        [ProtocolKind::Raft, ProtocolKind::Paxos].map(Self::new)
    }

    fn leader(&self) -> Option<usize> {
        self.nodes.iter().position(|node| node.replica.leadership().role == Role::Leader)
    }

    fn term(&self) -> u64 {
        self.nodes.iter().map(|node| node.replica.leadership().term.get()).max().unwrap()
    }

    fn input(&mut self, number: usize, input: Input) {
        self.nodes[number].replica.handle(self.now, input);
    }

    fn transfer(&mut self, to: usize) {
        self.input(self.leader().unwrap(), Input::Admin(1, Admin::Transfer(Some(id(to)))));
        self.run(2);
    }

    fn write(&mut self, operation: Operation) {
        let propose = Propose { command: command(hits(), operation), ..Propose::default() };
        let request = Request { tag: 1, body: Some(request::Body::Propose(propose)) };
        self.input(self.leader().unwrap_or(0), Input::Request(CLIENT, request));
    }

    /// Runs with 4 writes each second.
    fn run(&mut self, seconds: u64) {
        for _ in 0..4 * seconds {
            self.write(increment());
            (0..10).for_each(|_| self.step());
        }
    }

    fn step(&mut self) {
        let now = self.now + STEP;
        self.now = now;
        for from in 0..3 {
            self.nodes[from].run_disk(now);
            for effect in self.nodes[from].replica.flush(now) {
                match effect {
                    Effect::Persist(persist) => self.nodes[from].queued.push(persist),
                    Effect::Send(to, message) => self.send(from, to.get() as usize - 1, message),
                    Effect::Failed(error) => panic!("{error}"),
                    _ => {}
                }
            }
            self.nodes[from].run_disk(now);
        }
    }

    fn send(&mut self, from: usize, to: usize, message: synod_protocol::Message) {
        if self.isolated.is_none_or(|it| it != from && it != to) {
            let wire = message_to_wire(message);
            self.input(to, Input::PeerVolumeFull(id(from), self.nodes[from].replica.is_volume_full()));
            self.input(to, Input::Message(message_from_wire(wire).unwrap()));
        }
    }
}

/// Node 0 hands over after a fault, and gets the leadership only after the repair.
fn check_leads_only_when_fit(fault: impl Fn(&mut Group), repair: impl Fn(&mut Group)) {
    for mut group in Group::each() {
        let term = group.term();
        fault(&mut group);
        group.run(12);
        assert!(matches!(group.leader(), Some(1 | 2)));
        group.transfer(0);
        assert_eq!(group.term(), term + 1);
        repair(&mut group);
        group.run(8);
        group.transfer(0);
        assert_eq!(group.leader(), Some(0));
    }
}

#[test]
fn replica_with_slow_disk_hands_over_and_gets_no_leadership() {
    check_leads_only_when_fit(|it| it.nodes[0].sync = ms(150), |it| it.nodes[0].sync = ms(2));
}

#[test]
fn replica_with_full_volume_hands_over_and_gets_no_leadership() {
    check_leads_only_when_fit(
        |it| it.input(0, Input::FreeBytes(0)),
        |it| it.input(0, Input::FreeBytes(u64::MAX)),
    );
}

#[test]
fn restarted_replica_serves_no_read_before_it_has_applied_its_log() {
    let mut group = Group::new(ProtocolKind::Raft);
    group.run(2);
    let seen = group.nodes[1].replica.machine().applied().index;
    group.run(1);
    let (options, durable) =
        (Options { step_work_max: 1, ..Options::default() }, group.nodes[1].durable.clone());
    let mut replica = Node::start(ProtocolKind::Raft, group.now, 1, options, durable).replica;
    let read = Request { tag: 1, body: Some(get(hits(), Consistency::Sequential, 0)) };
    replica.handle(group.now, Input::Request(CLIENT, read));
    let served = (0..100).flat_map(|_| replica.flush(group.now)).find_map(|effect| match effect {
        Effect::Reply { index, body: reply::Body::Result(_), .. } => Some(index),
        _ => None,
    });
    assert!(served >= Some(seen), "{served:?} after {seen}");
}
