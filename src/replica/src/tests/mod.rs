//! Tests of a replica with a single-member partition, in one thread. The simulator tests groups of several members.

mod access;
mod admission;
mod budgets;
mod chosen_sessions;
mod clock;
mod etcd_auth;
mod eviction;
mod expiry;
mod feature_level;
mod fitness;
mod leadership;
mod limits;
mod payloads;
mod placement;
mod reads;
mod sessions;
mod snapshots;
mod state_check;
mod transactions;
mod upgrade;
mod volume;
mod wall_time;
mod watches;
mod work;
mod writes;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use synod_primitives::{Placement, UnfinishedTransaction};
use synod_proto::counter::v1 as counter;
use synod_proto::lock::v1 as lock;
use synod_proto::log::v1::Batch;
use synod_proto::map::v1 as map;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::{Command, Create, Event, Query, query};
use synod_proto::session::v1::{
    CancelWatch, Close, Consistency, KeepAlive, Open, Propose, Request, Watch, reply, request, watch,
};
use synod_proto::types::v1::Member;
use synod_protocol::raft::{self, Raft};
use synod_protocol::{Persist, SnapshotMetadata, Start};
use synod_storage::Piece;
use synod_storage::state::{MemoryStore, StateStore, Table};
use synod_types::{
    ErrorCode, FeatureLevel, Index, Limits, LogTime, MemberId, Monotonic, PartitionId, Position, PrimitiveId,
    PrimitiveKind, SlotTable,
};

use crate::event::{ClientId, Effect, Input, Options, SnapshotJob, Tag};
use crate::machine::Machine;
use crate::{Admin, BootstrapConfiguration, Configuration, Features, History, Replica, payload_bytes};

const MEMBER: MemberId = MemberId(1);
const CLIENT: ClientId = 10;

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// One replica, its disk, and everything that was sent to its clients.
struct Partition {
    replica: Replica,
    now: Monotonic,
    /// Disk writes that are not durable yet.
    writes: Vec<Persist>,
    /// Whether disk writes become durable immediately.
    disk_works: bool,
    replies: BTreeMap<(ClientId, Tag), Vec<(Index, reply::Body)>>,
    events: BTreeMap<(ClientId, Tag), Vec<Event>>,
    positions: BTreeMap<(ClientId, Tag), Position>,
    unsent_bytes: BTreeMap<ClientId, usize>,
    /// Whether clients receive their replies and events.
    clients_read: bool,
    snapshots: Vec<SnapshotJob>,
    /// The payloads that the test must load. `None` if each load ends immediately.
    held_payloads: Option<Vec<Piece>>,
    unfinished: Vec<UnfinishedTransaction>,
    admin_replies: BTreeMap<u64, Result<u64, ErrorCode>>,
    failed: Option<String>,
    last_tag: Tag,
}

fn bootstrap_configuration(limits: Limits) -> BootstrapConfiguration {
    let slots = SlotTable::new(1).unwrap();
    BootstrapConfiguration {
        accept_quorum: 0,
        configuration: Configuration {
            group: "default/sample".into(),
            limits,
            placement: Placement { partition: PartitionId(0), slots },
            bootstrapped_at: LogTime(1_000_000),
            feature_level: FeatureLevel::LATEST,
        },
        members: vec![Member { id: MEMBER.get(), node: "node-0".into(), ..Member::default() }],
    }
}

impl Partition {
    fn new() -> Self {
        Self::with(Limits::default(), Options::default())
    }

    fn with(limits: Limits, options: Options) -> Self {
        let bootstrap_configuration = bootstrap_configuration(limits);
        let mut store = MemoryStore::default();
        bootstrap_configuration.write(&mut store).unwrap();
        Self::start(Box::new(store), History::default(), bootstrap_configuration.metadata(), options)
    }

    /// Starts a replica from a snapshot and waits until it is leader.
    fn start(
        store: Box<dyn StateStore>,
        history: History,
        snapshot: SnapshotMetadata,
        options: Options,
    ) -> Self {
        Self::start_with_raft(store, history, snapshot, options, raft::Options::default())
    }

    fn start_with_raft(
        store: Box<dyn StateStore>,
        history: History,
        snapshot: SnapshotMetadata,
        options: Options,
        raft: raft::Options,
    ) -> Self {
        let now = Monotonic::from_nanos(1);
        let start = Start { snapshot: snapshot.clone(), ..Start::default() };
        let protocol = Raft::new(now, MEMBER, raft, start).unwrap();
        let machine = Machine::load(store, history, options.features).unwrap();
        let mut partition =
            Self::of(Replica::new(now, MEMBER, options, Box::new(protocol), machine, snapshot, 0));
        partition.run_until_leading();
        partition
    }

    /// Drives a replica that has not been flushed yet.
    fn of(replica: Replica) -> Self {
        Self {
            now: replica.now(),
            replica,
            writes: Vec::new(),
            disk_works: true,
            replies: BTreeMap::new(),
            events: BTreeMap::new(),
            positions: BTreeMap::new(),
            unsent_bytes: BTreeMap::new(),
            clients_read: true,
            snapshots: Vec::new(),
            held_payloads: None,
            unfinished: Vec::new(),
            admin_replies: BTreeMap::new(),
            failed: None,
            last_tag: 0,
        }
    }

    fn run_until_leading(&mut self) {
        let start = self.now;
        while !self.replica.is_leading() {
            assert!(self.now.since(start) < ms(5_000), "a single member elects itself");
            self.run(ms(1));
        }
    }

    /// Advances time and calls the replica at its deadlines, as the driver of a real process does.
    fn run(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.now < end {
            self.now = self.replica.deadline().max(self.now + ms(1)).min(end);
            self.flush();
        }
    }

    /// Passes an input without a flush.
    fn report(&mut self, input: Input) {
        self.replica.handle(self.now, input);
    }

    fn input(&mut self, input: Input) {
        self.report(input);
        self.flush();
    }

    fn flush(&mut self) {
        loop {
            let effects = self.replica.flush(self.now);
            if effects.is_empty() && (self.writes.is_empty() || !self.disk_works) {
                return;
            }
            for effect in effects {
                self.carry_out(effect);
            }
            if self.disk_works {
                for write in std::mem::take(&mut self.writes) {
                    self.replica.handle(self.now, Input::Persisted(write.token));
                }
            }
        }
    }

    fn carry_out(&mut self, effect: Effect) {
        match effect {
            Effect::Persist(persist) => self.writes.push(persist),
            Effect::Reply { client, tag, index, body } => {
                if self.clients_read {
                    self.replica.handle(self.now, Input::RepliesSent(client, payload_bytes(&body)));
                }
                self.replies.entry((client, tag)).or_default().push((index, body));
            }
            Effect::Deliver { client, tag, events, position } => {
                let bytes: usize = events.iter().map(Bytes::len).sum();
                let decoded = events.into_iter().map(|event| Event::decode(event).unwrap());
                self.events.entry((client, tag)).or_default().extend(decoded);
                self.positions.insert((client, tag), position);
                if self.clients_read {
                    self.replica.handle(self.now, Input::EventsSent(client, bytes));
                } else {
                    *self.unsent_bytes.entry(client).or_default() += bytes;
                }
            }
            Effect::SaveSnapshot { job, .. } => self.snapshots.push(job),
            Effect::LoadPayloads(pieces) => match &mut self.held_payloads {
                Some(held) => held.extend(pieces),
                // The replica reads the pieces that were not loaded.
                None => self.report(Input::PayloadsLoaded),
            },
            Effect::Applied(_) => panic!("no backup has asked for entries"),
            Effect::AdminReply(request, answer) => {
                self.admin_replies.insert(request, answer.map_err(|error| error.code()));
            }
            Effect::Failed(error) => self.failed = Some(error.to_string()),
            Effect::Unfinished(unfinished) => self.unfinished.push(unfinished),
            Effect::TruncateLog(..) | Effect::Members(_) | Effect::Role { .. } | Effect::Scan { .. } => {}
            Effect::Send(..) | Effect::SendSnapshot(..) => {
                let members = self.replica.machine().members().membership().all().len();
                assert!(members > 1, "a single member must not send messages");
            }
        }
    }

    /// Sends a request and returns its tag.
    fn send(&mut self, body: request::Body) -> Tag {
        self.last_tag += 1;
        let request = Request { tag: self.last_tag, body: Some(body) };
        self.input(Input::Request(CLIENT, request));
        self.last_tag
    }

    /// Takes the reply to a request, if there is one.
    fn reply(&mut self, tag: Tag) -> Option<Result<reply::Body, ErrorCode>> {
        let (_, body) = self.replies.get_mut(&(CLIENT, tag))?.pop()?;
        Some(match body {
            reply::Body::Error(error) => Err(ErrorCode::from_number(error.code)),
            body => Ok(body),
        })
    }

    fn call(&mut self, body: request::Body) -> Result<reply::Body, ErrorCode> {
        let tag = self.send(body);
        self.reply(tag).expect("no immediate reply")
    }

    fn open(&mut self, timeout_ms: u64) -> u64 {
        let open = Open { timeout_ms, client: "test".into() };
        match self.call(request::Body::Open(open)) {
            Ok(reply::Body::Opened(opened)) => opened.session_id,
            other => panic!("not opened: {other:?}"),
        }
    }

    fn close(&mut self, session_id: u64) -> Result<reply::Body, ErrorCode> {
        self.call(request::Body::Close(Close { session_id }))
    }

    fn keep_alive(&mut self, session_id: u64) -> Result<(), ErrorCode> {
        self.call(request::Body::KeepAlive(KeepAlive { session_id })).map(|_| ())
    }

    fn create(&mut self, kind: PrimitiveKind, name: &str) -> PrimitiveId {
        let primitive = PrimitiveId::of("default", kind, name);
        let create =
            Create { application: "default".into(), kind: kind.number(), name: name.into(), options: None };
        self.propose(0, 0, 0, primitive, Operation::Create(create)).unwrap();
        primitive
    }

    fn propose(
        &mut self,
        session_id: u64,
        sequence: u64,
        acknowledged: u64,
        primitive: PrimitiveId,
        operation: Operation,
    ) -> Result<Bytes, ErrorCode> {
        let command = command(primitive, operation);
        let propose = Propose { session_id, sequence, acknowledged, command };
        match self.call(request::Body::Propose(propose))? {
            reply::Body::Result(result) => Ok(result),
            other => panic!("not a result: {other:?}"),
        }
    }

    /// Increments a counter by one with this sequence number, and returns the new count.
    fn increment(
        &mut self,
        session: u64,
        sequence: u64,
        acknowledged: u64,
        counter: PrimitiveId,
    ) -> Result<i64, ErrorCode> {
        let result = self.propose(session, sequence, acknowledged, counter, increment())?;
        Ok(counter::IncrementResponse::decode(result).unwrap().value)
    }

    fn put(&mut self, map: PrimitiveId, key: &str, value: &str) {
        self.propose(0, 0, 0, map, put(key, value)).unwrap();
    }

    fn count(&mut self, counter: PrimitiveId) -> Result<i64, ErrorCode> {
        match self.call(get(counter, Consistency::Linearizable, 0))? {
            reply::Body::Result(result) => Ok(counter::GetResponse::decode(result).unwrap().value),
            other => panic!("not a result: {other:?}"),
        }
    }

    fn watch(&mut self, primitive: PrimitiveId, after: u64, filter: Option<watch::Filter>) -> Tag {
        let watch = Watch { primitive: primitive.get(), after_position: after, filter, ..Watch::default() };
        self.send(request::Body::Watch(watch))
    }

    /// The keys of the map events that were delivered to a watch.
    fn keys(&self, tag: Tag) -> Vec<String> {
        use synod_proto::primitive::v1::event::Event as Inner;
        let events = self.events.get(&(CLIENT, tag)).into_iter().flatten();
        events
            .map(|event| match &event.event {
                Some(Inner::Map(event)) => event.key.clone(),
                other => panic!("not a map event: {other:?}"),
            })
            .collect()
    }
}

fn command(primitive: PrimitiveId, operation: Operation) -> Bytes {
    Command { primitive: primitive.get(), operation: Some(operation), ..Default::default() }
        .encode_to_vec()
        .into()
}

fn increment() -> Operation {
    Operation::CounterIncrement(counter::IncrementRequest { delta: 1, ..Default::default() })
}

fn put(key: &str, value: &str) -> Operation {
    let value = Bytes::copy_from_slice(value.as_bytes());
    Operation::MapPut(map::PutRequest { key: key.into(), value, ..Default::default() })
}

fn get(counter: PrimitiveId, consistency: Consistency, seen_index: u64) -> request::Body {
    let query = Query {
        primitive: counter.get(),
        operation: Some(query::Operation::CounterGet(counter::GetRequest::default())),
        ..Default::default()
    };
    request::Body::Query(synod_proto::session::v1::Query {
        consistency: consistency as i32,
        seen_index,
        query: query.encode_to_vec().into(),
    })
}
