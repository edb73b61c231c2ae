//! Counts the syncs that a put waits for. Three nodes run the product's replicas, without faults.
//!
//! A node has one round at a time, as the server has. A sync takes about ten times as long as a round trip, and computing takes no time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use synod_primitives::Placement;
use synod_proto::map::v1::PutRequest;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::session::v1::{Request, reply};
use synod_proto::types::v1::Member;
use synod_protocol::raft::{self, Raft};
use synod_protocol::{Role, Start, Token};
use synod_replica::machine::Machine;
use synod_replica::{
    Admin, BootstrapConfiguration, ClientId, Configuration, Effect, Features, History, Input, Options,
    Replica,
};
use synod_storage::state::MemoryStore;
use synod_types::{
    Error, FeatureLevel, Limits, LogTime, MemberId, Monotonic, PartitionId, PrimitiveKind, SlotTable,
};

use super::direct::{self, Purpose, Target};
use super::random::SeededRandom;
use super::schedule::Schedule;

const NODES: usize = 3;
const CLIENT: ClientId = 1;

/// The mean times of a sync, of a message between two processes, and from an input to the step of its replica.
const SYNC: Duration = Duration::from_millis(2);
const HOP: Duration = Duration::from_micros(80);
const STEP: Duration = Duration::from_micros(30);

/// Long enough for an election, and for a transfer of the leadership.
const SETTLING: Duration = Duration::from_secs(3);
const WARM_UP: Duration = Duration::from_millis(200);
const MEASURED: Duration = Duration::from_millis(400);

/// How puts arrive. Each goes to a random partition.
#[derive(Clone, Copy, Debug)]
pub enum Arrivals {
    /// Each of this many clients writes again as soon as it has its answer.
    Clients(u32),
    /// This many each second on average, at random times.
    PerSecond(u32),
}

/// What the puts of a run have cost.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Latency {
    /// The mean time from the start of a put to its answer, in syncs.
    pub syncs_waited: f64,
    /// The syncs of one node for each put.
    pub syncs_per_put: f64,
}

/// Runs puts on a group with this number of partitions.
///
/// # Errors
/// If a replica or a put fails.
pub fn measure_latency(partitions: usize, arrivals: Arrivals, seed: u64) -> Result<Latency, Error> {
    let mut group = Group::new(partitions, arrivals, seed)?;
    group.run(SETTLING)?;
    for (number, replica) in group.replicas.iter_mut().enumerate() {
        if replica.leadership().role == Role::Leader {
            let leader = member(leader_of(number / NODES));
            replica.handle(group.now, Input::Admin(1, Admin::Transfer(Some(leader))));
            group.schedule.at(group.now, Event::Step(number));
        }
    }
    group.run(SETTLING)?;
    let first = match arrivals {
        Arrivals::Clients(clients) => clients,
        Arrivals::PerSecond(_) => 1,
    };
    for _ in 0..first {
        let start = group.now + group.random.duration(Duration::ZERO, 3 * SYNC);
        group.schedule.at(start, Event::Put);
    }
    group.run(WARM_UP)?;
    group.totals = Totals::default();
    group.run(MEASURED)?;
    let Totals { puts, waited, syncs } = group.totals;
    Ok(Latency {
        syncs_waited: waited.div_duration_f64(SYNC) / f64::from(puts),
        syncs_per_put: f64::from(syncs) / NODES as f64 / f64::from(puts),
    })
}

enum Event {
    /// A client starts a put.
    Put,
    /// A client gets the answer to the put with this tag.
    Answer(u64),
    Arrival(usize, Box<Input>),
    Step(usize),
    /// The deadline of a replica, unless it has another one by now.
    Timer(usize),
    /// A node considers a round.
    Round(usize),
    /// The sync of a node has ended after this time.
    Synced(usize, Duration, BTreeMap<usize, Token>),
}

#[derive(Default)]
struct Disk {
    /// The last write of each replica that waits for a round.
    queued: BTreeMap<usize, Token>,
    is_syncing: bool,
}

#[derive(Clone, Copy, Default)]
struct Totals {
    puts: u32,
    waited: Duration,
    syncs: u32,
}

struct Group {
    arrivals: Arrivals,
    random: SeededRandom,
    now: Monotonic,
    schedule: Schedule<Event>,
    /// By partition, then by node.
    replicas: Vec<Replica>,
    timers: Vec<Monotonic>,
    /// The replicas whose next step is scheduled.
    stepping: BTreeSet<usize>,
    disks: [Disk; NODES],
    /// The arrival of the last message from one node at another, because connections keep the order.
    links: [[Monotonic; NODES]; NODES],
    /// The start of each put, by its tag.
    started: Vec<Monotonic>,
    totals: Totals,
}

const fn member(node: usize) -> MemberId {
    MemberId(node as u64 + 1)
}

const fn leader_of(partition: usize) -> usize {
    partition % NODES
}

/// The partitions know nothing of each other, so each can have the whole map.
fn replica(node: usize) -> Result<Replica, Error> {
    let describe =
        |node| Member { id: member(node).get(), node: format!("node-{node}"), ..Member::default() };
    let bootstrap = BootstrapConfiguration {
        accept_quorum: 0,
        configuration: Configuration {
            group: super::world::GROUP.into(),
            limits: Limits::default(),
            placement: Placement { partition: PartitionId(0), slots: SlotTable::new(1)? },
            bootstrapped_at: LogTime(1_000_000),
            feature_level: FeatureLevel::LATEST,
        },
        members: (0..NODES).map(describe).collect(),
    };
    let mut store = MemoryStore::default();
    bootstrap.write(&mut store)?;
    let now = Monotonic::default();
    let start = Start { snapshot: bootstrap.metadata(), ..Start::default() };
    let protocol = Raft::new(now, member(node), raft::Options::default(), start).map_err(failure)?;
    let machine = Machine::load(Box::new(store), History::default(), Features::default())?;
    let protocol = Box::new(protocol);
    Ok(Replica::new(now, member(node), Options::default(), protocol, machine, bootstrap.metadata(), 0))
}

fn failure(what: impl std::fmt::Debug) -> Error {
    Error::new(synod_types::ErrorCode::Internal, format!("{what:?}"))
}

impl Group {
    fn new(partitions: usize, arrivals: Arrivals, seed: u64) -> Result<Self, Error> {
        let count = partitions * NODES;
        let mut schedule = Schedule::new();
        (0..count).for_each(|number| schedule.at(Monotonic::default(), Event::Step(number)));
        Ok(Self {
            arrivals,
            random: SeededRandom::new(seed),
            now: Monotonic::default(),
            schedule,
            replicas: (0..count).map(|number| replica(number % NODES)).collect::<Result<_, _>>()?,
            timers: vec![Monotonic::default(); count],
            stepping: BTreeSet::new(),
            disks: Default::default(),
            links: Default::default(),
            started: Vec::new(),
            totals: Totals::default(),
        })
    }

    /// The time after a delay with this mean.
    fn after(&mut self, mean: Duration) -> Monotonic {
        self.now + self.random.duration(mean / 2, mean * 3 / 2)
    }

    fn run(&mut self, time: Duration) -> Result<(), Error> {
        let end = self.now + time;
        while let Some((at, event)) = self.schedule.next_until(end) {
            self.now = at;
            match event {
                Event::Put => self.put(),
                Event::Answer(tag) => self.answer(tag),
                Event::Arrival(number, input) => self.arrive(number, *input),
                Event::Timer(number) if self.timers[number] != at => {}
                Event::Step(number) | Event::Timer(number) => self.step(number)?,
                Event::Round(node) => self.round(node),
                Event::Synced(node, took, written) => self.synced(node, took, written),
            }
        }
        self.now = end;
        Ok(())
    }

    fn put(&mut self) {
        let partition = self.random.below((self.replicas.len() / NODES) as u64) as usize;
        let put = PutRequest { key: "key".into(), value: Bytes::from_static(b"value"), ..Default::default() };
        let map = Target { kind: PrimitiveKind::Map, purpose: Purpose::Work };
        let body = Some(direct::write(&map.first_use(Operation::MapPut(put))));
        let request = Input::Request(CLIENT, Request { tag: self.started.len() as u64, body });
        self.started.push(self.now);
        let at = self.after(HOP);
        self.schedule.at(at, Event::Arrival(partition * NODES + leader_of(partition), request.into()));
        if let Arrivals::PerSecond(rate) = self.arrivals {
            let uniform = self.random.between(1, 1_000_000) as f64 / 1e6;
            self.schedule.at(self.now + Duration::from_secs_f64(-uniform.ln() / f64::from(rate)), Event::Put);
        }
    }

    fn answer(&mut self, tag: u64) {
        self.totals.puts += 1;
        self.totals.waited += self.now.since(self.started[tag as usize]);
        if let Arrivals::Clients(_) = self.arrivals {
            self.put();
        }
    }

    fn arrive(&mut self, number: usize, input: Input) {
        self.replicas[number].handle(self.now, input);
        if self.stepping.insert(number) {
            let at = self.after(STEP);
            self.schedule.at(at, Event::Step(number));
        }
    }

    fn step(&mut self, number: usize) -> Result<(), Error> {
        self.stepping.remove(&number);
        let node = number % NODES;
        for effect in self.replicas[number].flush(self.now) {
            match effect {
                Effect::Persist(persist) => self.queue(number, persist.token),
                Effect::Send(to, message) => {
                    let to = to.get() as usize - 1;
                    self.links[node][to] = self.after(HOP).max(self.links[node][to]);
                    let arrival = Event::Arrival(number - node + to, Input::Message(message).into());
                    self.schedule.at(self.links[node][to], arrival);
                }
                Effect::Reply { tag, body: reply::Body::Result(_), .. } => {
                    let at = self.after(HOP);
                    self.schedule.at(at, Event::Answer(tag));
                }
                Effect::Reply { body, .. } => return Err(failure(body)),
                Effect::Failed(error) => return Err(error),
                _ => {}
            }
        }
        let deadline = self.replicas[number].deadline().max(self.now + STEP);
        if std::mem::replace(&mut self.timers[number], deadline) != deadline {
            self.schedule.at(deadline, Event::Timer(number));
        }
        Ok(())
    }

    fn queue(&mut self, number: usize, token: Token) {
        self.disks[number % NODES].queued.insert(number, token);
        self.schedule.at(self.now, Event::Round(number % NODES));
    }

    fn round(&mut self, node: usize) {
        let disk = &mut self.disks[node];
        if disk.is_syncing || disk.queued.is_empty() {
            return;
        }
        disk.is_syncing = true;
        self.totals.syncs += 1;
        let took = self.random.duration(SYNC * 19 / 20, SYNC * 21 / 20);
        self.schedule.at(self.now + took, Event::Synced(node, took, std::mem::take(&mut disk.queued)));
    }

    fn synced(&mut self, node: usize, took: Duration, written: BTreeMap<usize, Token>) {
        self.disks[node].is_syncing = false;
        let is_shared = self.replicas.len() > NODES;
        for (number, token) in written {
            self.arrive(number, Input::Synced { took, is_shared });
            self.arrive(number, Input::Persisted(token));
        }
        self.round(node);
    }
}
