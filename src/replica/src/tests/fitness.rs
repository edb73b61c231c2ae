//! Three replicas whose disks are slow, hang or are full.

use synod_protocol::{ProtocolKind, Role};

use super::*;
use crate::wire::{message_from_wire, message_to_wire};
use crate::{Balancer, FitnessReport, Unfit};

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
            self.replica.handle(now, Input::Synced { took: self.sync, is_shared: false });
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

    fn unfit(&self) -> [Option<Unfit>; 3] {
        [0, 1, 2].map(|number: usize| self.nodes[number].replica.unfit())
    }

    /// Runs, and checks that all replicas stay fit and the leader stays.
    fn run_undisturbed(&mut self, seconds: u64) {
        let term = self.term();
        for _ in 0..seconds {
            self.run(1);
            assert_eq!((self.unfit(), self.term()), ([None; 3], term));
        }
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
            let mut wire = message_to_wire(message);
            self.nodes[from].replica.fitness_report().add_to(&mut wire);
            self.input(to, Input::PeerFitness(id(from), FitnessReport::of(&wire)));
            self.input(to, Input::Message(message_from_wire(wire).unwrap()));
        }
    }
}

/// Node 0 hands over after a fault, and gets the leadership only after the repair.
fn check_leads_only_when_fit(fault: impl Fn(&mut Group), repair: impl Fn(&mut Group)) {
    for mut group in Group::each() {
        fault(&mut group);
        group.run(12);
        assert!(matches!(group.leader(), Some(1 | 2)));
        let term = group.term();
        group.transfer(0);
        assert_eq!(group.term(), term);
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
fn writes_wait_for_space_under_a_leader_that_was_full_in_an_earlier_term() {
    let mut group = Group::new(ProtocolKind::Raft);
    (0..10).for_each(|_| group.step());
    group.input(0, Input::FreeBytes(0));
    group.run(1);
    group.input(0, Input::FreeBytes(u64::MAX));
    group.run(7);
    assert_ne!(group.leader(), Some(0));
    for number in 0..3 {
        group.input(number, Input::FreeBytes(0));
        group.run(1);
    }
    group.transfer(0);
    assert_eq!(group.leader(), Some(0));
    group.write(Operation::MapPut(map::PutRequest { key: "k".into(), ..Default::default() }));
    let reason = group.nodes[0].replica.flush(group.now).into_iter().find_map(|effect| match effect {
        Effect::Reply { body: reply::Body::Error(error), .. } => synod_types::Error::from(error).reason(),
        _ => None,
    });
    assert_eq!(reason, Some(synod_types::Reason::WriteInProgress));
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

#[test]
fn replica_with_hanging_disk_is_unfit_until_the_disk_works() {
    for hanging in [0, 2] {
        for mut group in Group::each() {
            group.nodes[hanging].sync = Duration::MAX;
            group.run(6);
            assert_eq!(group.unfit(), [0, 1, 2].map(|it| (it == hanging).then_some(Unfit::HangingDisk)));
            let leader = &group.nodes[group.leader().unwrap()].replica;
            assert_eq!(leader.unfit(), None);
            assert!(!leader.is_ready_voter(id(hanging)) && !leader.can_hand_over_to(id(hanging)));
            group.nodes[hanging].sync = ms(2);
            group.run(4);
            group.run_undisturbed(2);
        }
    }
}

#[test]
fn leader_stays_if_all_disks_hang() {
    let mut group = Group::new(ProtocolKind::Raft);
    (0..10).for_each(|_| group.step());
    group.nodes.iter_mut().for_each(|node| node.sync = Duration::MAX);
    group.run_undisturbed(9);
    group.run(3);
    assert_eq!((group.unfit(), group.leader()), ([Some(Unfit::HangingDisk); 3], Some(0)));
}

#[test]
fn no_replica_is_fit_while_the_leader_commits_nothing() {
    for hanging in [[1, 2], [0, 1]] {
        for mut group in Group::each() {
            (0..10).for_each(|_| group.step());
            let term = group.term();
            hanging.iter().for_each(|number| group.nodes[*number].sync = Duration::MAX);
            group.run_undisturbed(9);
            group.run(3);
            let cause = |it| Some(if hanging.contains(&it) { Unfit::HangingDisk } else { Unfit::NoCommits });
            assert_eq!((group.unfit(), group.term()), ([0, 1, 2].map(cause), term));
            assert!(group.nodes.iter().all(|node| node.replica.commits_nothing()));
            hanging.iter().for_each(|number| group.nodes[*number].sync = ms(2));
            group.run(4);
            group.run_undisturbed(2);
        }
    }
}

#[test]
fn idle_leader_and_one_that_commits_slowly_stay_fit() {
    for mut group in Group::each() {
        (0..600).for_each(|_| group.step());
        assert_eq!(group.unfit(), [None; 3]);
        group.nodes.iter_mut().for_each(|node| node.sync = ms(3_000));
        for _ in 0..30 {
            group.run(1);
            assert!(!group.nodes.iter().any(|node| node.replica.commits_nothing()));
        }
    }
}

#[test]
fn leader_that_commits_in_rare_steps_does_not_report_that_it_commits_nothing() {
    for mut group in Group::each() {
        for _ in 0..60 {
            group.write(increment());
            group.now = group.now + ms(1_500);
            group.nodes.iter_mut().for_each(|node| node.sync = Duration::ZERO);
            group.step();
            assert!(!group.nodes[0].replica.commits_nothing());
        }
        assert_eq!(group.leader(), Some(0));
    }
}

#[test]
fn replicas_stay_fit_if_all_become_slow_or_full() {
    let mut group = Group::new(ProtocolKind::Raft);
    group.run_undisturbed(5);
    for (sync, order) in [(150, [0_usize, 1, 2]), (2, [2, 1, 0])] {
        for number in order {
            group.nodes[number].sync = ms(sync);
            group.run_undisturbed(1);
        }
        group.run_undisturbed(12);
    }
    for number in [2, 1, 0] {
        group.input(number, Input::FreeBytes(0));
        group.run_undisturbed(1);
    }
    group.run_undisturbed(8);
}

#[test]
fn bursts_of_slow_syncs_and_pauses_of_the_host_leave_replicas_fit() {
    for seed in 0..synod_effort::by_effort(2_u64, 50) {
        let mut group = Group::new(ProtocolKind::Raft);
        for round in 0..6 {
            let drawn = xxhash_rust::xxh3::xxh3_64(&(seed * 6 + round).to_le_bytes());
            let number = (drawn % 3) as usize;
            group.nodes[number].sync = ms(50 + (drawn >> 8) % 300);
            group.run_undisturbed(1 + (drawn >> 24) % 3);
            group.nodes[number].sync = ms(2);
            group.run_undisturbed(4);
            group.write(increment());
            group.step();
            group.now = group.now + ms((drawn >> 32) % 20_000);
            group.step();
            assert_eq!(group.unfit(), [None; 3], "seed {seed}");
        }
    }
}

#[test]
fn slow_replica_is_fit_again_when_the_partition_needs_it() {
    let mut group = Group::new(ProtocolKind::Raft);
    group.nodes[1].sync = ms(150);
    group.run(12);
    assert_eq!(group.unfit(), [None, Some(Unfit::SlowDisk), None]);
    group.isolated = Some(2);
    group.run(7);
    assert_eq!(group.unfit(), [None, None, Some(Unfit::CutOff)]);
}

#[test]
fn balancer_offers_nothing_to_a_full_replica_or_to_a_node_with_a_slow_disk() {
    let (mut busy, idle) = (Group::new(ProtocolKind::Raft), Group::new(ProtocolKind::Raft));
    let offered = |busy: &Group| {
        let replicas = BTreeMap::from([("busy", &busy.nodes[0].replica), ("idle", &idle.nodes[0].replica)]);
        let views: BTreeMap<_, _> =
            replicas.iter().map(|(name, it)| ((*name).to_owned(), it.balance_view().unwrap())).collect();
        let mut balancer = Balancer::default();
        assert!(balancer.plan("node-0", &views, busy.now).is_empty(), "it must see the leaders twice");
        let mut offers = balancer.plan("node-0", &views, busy.now).concat();
        offers.retain(|it| replicas[it.partition.as_str()].can_hand_over_to(it.member));
        Vec::from_iter(offers.into_iter().map(|it| format!("{} to {}", it.partition, it.node)))
    };
    assert_eq!(offered(&busy).len(), 4);
    busy.input(1, Input::FreeBytes(0));
    busy.run(1);
    assert_eq!(offered(&busy), ["idle to node-1", "busy to node-2", "idle to node-2"]);
    busy.nodes[2].sync = ms(150);
    busy.run(12);
    assert_eq!(busy.unfit(), [None, Some(Unfit::FullVolume), Some(Unfit::SlowDisk)]);
    assert_eq!(offered(&busy), ["idle to node-1"]);
}
