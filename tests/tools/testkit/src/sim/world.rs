//! The state of a run and its event loop.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use synod_primitives::{Placement, UnfinishedTransaction};
use synod_proto::session::v1::reply;
use synod_proto::types::v1::Member;
use synod_protocol::{Configuration as ReplicationConfiguration, Message, ProtocolKind};
use synod_replica::{BootstrapConfiguration, ClientId, Configuration, Features, FitnessReport, Tag};
use synod_storage::PieceId;
use synod_storage::disk::SimDisk;
use synod_types::{
    Error, Index, LogIndex, LogTime, MemberId, Monotonic, PartitionId, Position, Random as _, SlotTable,
};

use super::client::Client;
use super::clock::NodeClock;
use super::direct::Received;
use super::history::Recorder;
use super::invariant_checker::InvariantChecker;
use super::invariants::Violation;
use super::invariants::capacity::Capacity;
use super::library_client::{LIBRARY_CLIENTS, LibraryClient};
use super::network::{Endpoint, Network};
use super::node::{Mail, Node};
use super::operator::Operator;
use super::plan::{Fault, Plan};
use super::random::SeededRandom;
use super::register::Register;
use super::trace::Trace;
use crate::oracle::ClockBound;

/// The group of the simulated partition 0.
pub(super) const GROUP: &str = "default/simulated";

/// A scheduled event.
pub(super) enum Event {
    /// The thread of a replica processes its mailbox.
    Turn { node: usize, incarnation: u64 },
    /// A message arrives in the mailbox of a replica.
    Arrival { node: usize, incarnation: Option<u64>, mail: Mail },
    /// A protocol message arrives at a node.
    Peer { from: usize, to: usize, message: Message, fitness: FitnessReport },
    /// The log writer processes pending writes.
    Write { node: usize, incarnation: u64 },
    /// The disk completes a sync.
    Sync { node: usize, incarnation: u64, took: Duration },
    /// There were no writes for a while.
    Idle { node: usize, incarnation: u64, syncs: u64 },
    /// The pending snapshot is written.
    Save { node: usize, incarnation: u64 },
    /// A snapshot arrives at a node.
    Offer { from: usize, from_incarnation: u64, to: usize, message: Message, file: Bytes },
    /// The process of a node starts.
    Start { node: usize },
    /// A message arrives at a client.
    ToClient { client: usize, incoming: Incoming },
    /// A client wakes up.
    Client { client: usize },
    /// The register is read.
    AccessRegister,
    /// A proposal arrives at the register.
    Configure(ReplicationConfiguration),
    /// The operator wakes up.
    Operator,
    /// The persistent readers send reads to all nodes that consider themselves leader.
    Readers,
    /// The nemesis injects a fault.
    InjectFault,
    /// A fault ends.
    Heal(Heal),
}

/// The end of a fault.
#[derive(Clone, Copy, Debug)]
pub(super) enum Heal {
    Links,
    Pace { node: usize },
    Space { node: usize },
    StateLimit,
}

/// A message to a client. Replies come with the last change in the state of the replica, for the checkers.
pub(super) enum Incoming {
    Reply { stream: ClientId, tag: Tag, index: Index, position: Position, body: reply::Body },
    Listing { stream: ClientId, tag: Tag, index: Index, position: Position, chunks: Vec<Bytes> },
    Delivery { stream: ClientId, tag: Tag, events: Vec<Bytes>, position: Position },
    Broken { stream: ClientId },
}

/// A connection from a client to a node.
#[derive(Debug)]
pub(super) struct Stream {
    pub(super) client: usize,
    pub(super) node: usize,
    pub(super) incarnation: u64,
    pub(super) is_broken: bool,
    /// The last arrival time in each direction, so that messages stay in order.
    pub(super) last_arrival: [Monotonic; 2],
    /// When the client will have received all events sent so far.
    pub(super) read_until: Monotonic,
}

/// The state of a run.
pub(super) struct World {
    pub(super) plan: Plan,
    pub(super) now: Monotonic,
    pub(super) schedule: super::schedule::Schedule<Event>,
    pub(super) random: SeededRandom,
    pub(super) network: Network,
    pub(super) nodes: Vec<Node>,
    pub(super) clients: Vec<Client>,
    /// The clients that run the real library. Their numbers follow those of the other clients.
    pub(super) library_clients: Vec<LibraryClient>,
    pub(super) streams: BTreeMap<ClientId, Stream>,
    pub(super) last_stream: ClientId,
    /// The direct requests, and their replies until they are taken.
    pub(super) direct_replies: BTreeMap<ClientId, Option<reply::Body>>,
    /// The same for direct administrative requests.
    pub(super) admin_replies: BTreeMap<u64, Option<Result<u64, Error>>>,
    /// What the connections of scripted clients have received.
    pub(super) direct_streams: BTreeMap<ClientId, Received>,
    /// The transactions that leaders have asked to end.
    pub(super) unfinished: Vec<UnfinishedTransaction>,
    /// When the last late duplicate of a request arrives.
    pub(super) last_duplicate_at: Monotonic,
    /// Number of reads sent by the persistent readers.
    pub(super) reads_sent: Tag,
    pub(super) checker: InvariantChecker,
    pub(super) recorder: Recorder,
    pub(super) operator: Operator,
    /// Set if the partition has a primary and backups.
    pub(super) register: Option<Register>,
    pub(super) trace: Trace,
    pub(super) bootstrap_configuration: BootstrapConfiguration,
    /// Number of injected faults, by type.
    pub(super) injected: BTreeMap<Fault, u64>,
    pub(super) events: u64,
    /// Number of recorded replies.
    pub(super) answers: u64,
    /// Number of damaged values that nodes have received from others.
    pub(super) repaired: u64,
    /// For each value that was selected for damage, an entry up to which the log has created it.
    pub(super) values_created_by: BTreeMap<PieceId, LogIndex>,
    /// Number of faults that have hit a leader before it had raised an old level.
    pub(super) interrupted_raises: u64,
    /// Whether all faults have ended.
    pub(super) faults_ended: bool,
    /// Whether all primitives exist.
    pub(super) is_set_up: bool,
}

impl World {
    /// Creates a simulation from a seed.
    pub(super) fn new(protocol: ProtocolKind, seed: u64, trace: bool) -> Result<Self, Violation> {
        let mut random = SeededRandom::new(seed);
        Self::of(Plan::with_protocol(protocol, &mut random), random, trace)
    }

    /// Creates a simulation from a plan. The initial nodes have an identity and know the bootstrap configuration.
    pub(super) fn of(plan: Plan, random: SeededRandom, trace: bool) -> Result<Self, Violation> {
        Self::on_disks(plan, random, trace, &[], 0)
    }

    /// As [`World::of`], in the directory with this number on the disks of a cluster.
    pub(super) fn on_disks(
        plan: Plan,
        mut random: SeededRandom,
        trace: bool,
        disks: &[SimDisk],
        number: usize,
    ) -> Result<Self, Violation> {
        let mut nodes: Vec<_> = (0..plan.replicas + plan.spares)
            .map(|_| {
                let clock = NodeClock::starting_at(Monotonic::from_nanos(random.below(1 << 40)));
                Node::new(random.next_u64(), clock, plan.segment_bytes)
            })
            .collect();
        for (node, disk) in nodes.iter_mut().zip(disks) {
            (node.disk, node.share) = (disk.clone(), Some(number));
            node.reopen_replica_dir();
        }
        let mut members = Vec::new();
        for (node, new_member) in nodes.iter_mut().enumerate().take(plan.replicas) {
            let prepared = new_member.replica_dir.prepare(&address(node), GROUP, plan.partition, &mut random);
            let identity = prepared.map_err(|error| Violation::new("bootstrap", error.to_string()))?;
            members.push(member(node, identity.member.get()));
        }
        let bootstrap_configuration = bootstrap_configuration(&plan, members)?;
        let mut clients: Vec<_> =
            (0..plan.clients).map(|client| Client::new(client, &plan.limits, random.split())).collect();
        for client in &mut clients {
            client.workload.moves_messages = plan.damages_values;
        }
        let numbers = plan.clients..plan.clients + LIBRARY_CLIENTS;
        let library_clients =
            numbers.map(|client| LibraryClient::new(client, &plan.limits, random.split())).collect();
        let network = Network::new(random.split());
        let capacity = Capacity::new(plan.replica.clone());
        let checker = InvariantChecker::new(&bootstrap_configuration, clock_bound(&plan), capacity)?;
        let desired = (0..plan.replicas).collect();
        let ids = bootstrap_configuration.members.iter().map(|member| MemberId(member.id));
        let register = (plan.protocol == ProtocolKind::Log).then(|| Register::new(ids));
        Ok(Self {
            operator: Operator::new(desired),
            register,
            plan,
            now: Monotonic::from_nanos(0),
            schedule: super::schedule::Schedule::new(),
            random,
            network,
            nodes,
            clients,
            library_clients,
            streams: BTreeMap::new(),
            last_stream: 0,
            direct_replies: BTreeMap::new(),
            admin_replies: BTreeMap::new(),
            direct_streams: BTreeMap::new(),
            unfinished: Vec::new(),
            last_duplicate_at: Monotonic::default(),
            reads_sent: 0,
            checker,
            recorder: Recorder::default(),
            trace: Trace::new(trace),
            bootstrap_configuration,
            injected: BTreeMap::new(),
            events: 0,
            answers: 0,
            repaired: 0,
            values_created_by: BTreeMap::new(),
            interrupted_raises: 0,
            faults_ended: false,
            is_set_up: false,
        })
    }

    /// Processes all events until `end`.
    pub(super) fn run_until(&mut self, end: Monotonic) -> Result<(), Violation> {
        while let Some((at, event)) = self.schedule.next_until(end) {
            self.now = self.now.max(at);
            self.events += 1;
            self.handle(event)?;
        }
        self.now = self.now.max(end);
        Ok(())
    }

    pub(super) fn handle(&mut self, event: Event) -> Result<(), Violation> {
        match event {
            Event::Turn { node, incarnation } => self.turn(node, incarnation),
            Event::Arrival { node, incarnation, mail } => {
                self.arrive(node, incarnation, mail);
                Ok(())
            }
            Event::Peer { from, to, message, fitness } => {
                self.peer_message(from, to, message, fitness);
                Ok(())
            }
            Event::Write { node, incarnation } => self.write(node, incarnation),
            Event::Sync { node, incarnation, took } => self.sync(node, incarnation, took),
            Event::Idle { node, incarnation, syncs } => self.idle(node, incarnation, syncs),
            Event::Save { node, incarnation } => self.save(node, incarnation),
            Event::Offer { from, from_incarnation, to, message, file } => {
                self.offer(from, from_incarnation, to, message, &file)
            }
            Event::Start { node } => self.start(node),
            Event::ToClient { client, incoming } => match self.library_client(client) {
                Some(client) => self.deliver_to_library(client, incoming),
                None => self.deliver_to_client(client, incoming),
            },
            Event::Client { client } => match self.library_client(client) {
                Some(client) => self.run_library_client(client),
                None => self.run_client(client),
            },
            Event::Operator => self.run_operator(),
            Event::AccessRegister => {
                self.access_register();
                Ok(())
            }
            Event::Configure(proposal) => {
                self.configure(&proposal);
                Ok(())
            }
            Event::Readers => {
                self.send_reads();
                Ok(())
            }
            Event::InjectFault => self.inject_random_fault(),
            // It would heal a lasting fault.
            Event::Heal(_) if self.faults_ended => Ok(()),
            Event::Heal(heal) => {
                self.heal(heal);
                Ok(())
            }
        }
    }

    /// Adds a line about a node to the event log.
    pub(super) fn note(&mut self, node: usize, what: std::fmt::Arguments<'_>) {
        self.trace.line(self.now, Endpoint::Node(node), what);
    }
}

/// The description of a member on a node.
pub(super) fn member(node: usize, id: u64) -> Member {
    let address = address(node);
    Member {
        id,
        node: address.clone(),
        peer_address: address.clone(),
        client_address: address,
        ..Member::default()
    }
}

/// The name and address of a node.
pub(super) fn address(node: usize) -> String {
    format!("node-{node}")
}

/// The node at an address.
pub(super) fn node_at(address: &str) -> Option<usize> {
    address.strip_prefix("node-")?.parse().ok()
}

fn bootstrap_configuration(plan: &Plan, members: Vec<Member>) -> Result<BootstrapConfiguration, Violation> {
    let slots =
        SlotTable::new(plan.partitions).map_err(|error| Violation::new("bootstrap", error.to_string()))?;
    let supported = Features::simulated(!plan.has(Fault::Upgrade)).supported();
    Ok(BootstrapConfiguration {
        configuration: Configuration {
            group: GROUP.to_owned(),
            limits: plan.limits.clone(),
            placement: Placement { partition: PartitionId(plan.partition), slots },
            bootstrapped_at: LogTime(1_000_000),
            feature_level: plan.old_level.or(plan.level).unwrap_or(supported),
        },
        members,
        accept_quorum: plan.accept_quorum,
    })
}

/// The clock accuracy that the checkers can assume in a run.
pub(super) fn clock_bound(plan: &Plan) -> ClockBound {
    let slack =
        if plan.has(Fault::ClockJump) { Duration::from_secs(1 << 20) } else { Duration::from_millis(2) };
    ClockBound { drift_ppm: plan.drift_ppm, slack }
}
