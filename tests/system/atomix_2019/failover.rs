//! All primitive types while a leader is killed, a replica is replaced, and the node of the connection restarts.

use bytes::Bytes;
use rustix::process::{Signal, kill_process};
use synod_harness::{DEADLINE, http};
use synod_proto::atomix_2019::counter::counter_service_client::CounterServiceClient;
use synod_proto::atomix_2019::counter::{self, IncrementRequest};
use synod_proto::atomix_2019::election::leader_election_service_client::LeaderElectionServiceClient;
use synod_proto::atomix_2019::election::{self, EnterRequest, WithdrawRequest};
use synod_proto::atomix_2019::lock::lock_service_client::LockServiceClient;
use synod_proto::atomix_2019::lock::{LockRequest, UnlockRequest};
use synod_proto::atomix_2019::log::log_service_client::LogServiceClient;
use synod_proto::atomix_2019::log::{ConsumeRequest, ConsumeResponse, ProduceRequest};
use synod_proto::atomix_2019::map::{self, PutRequest};
use synod_proto::atomix_2019::set::set_service_client::SetServiceClient;
use synod_proto::atomix_2019::set::{self, AddRequest};
use synod_proto::atomix_2019::value::value_service_client::ValueServiceClient;
use synod_proto::atomix_2019::value::{self, SetRequest};
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Streaming};

use super::client::{Primitive, Session, Synod, call};
use super::failures::until_ok;
use super::primitives::{Map, next, open_lock, open_map};

/// A program that holds the lock between its rounds. As the real clients, it never repeats a call.
struct Program {
    rounds: i64,
    fence: u64,
    offset: u64,
    counter: Primitive<CounterServiceClient<Channel>>,
    election: Primitive<LeaderElectionServiceClient<Channel>>,
    lock: Primitive<LockServiceClient<Channel>>,
    log: LogServiceClient<Channel>,
    map: Map,
    set: Primitive<SetServiceClient<Channel>>,
    value: Primitive<ValueServiceClient<Channel>>,
}

struct Events {
    election: Streaming<election::EventResponse>,
    log: Streaming<ConsumeResponse>,
    map: Streaming<map::EventResponse>,
    set: Streaming<set::EventResponse>,
    value: Streaming<value::EventResponse>,
}

impl Program {
    async fn start(channel: Channel) -> Self {
        macro_rules! open {
            ($kind:ident, $Client:ident, $($field:tt)*) => {{
                use $kind::CreateRequest;
                let (session, client) = (Session::new("", stringify!($kind)), $Client::new(channel.clone()));
                let mut primitive = Primitive { session, client };
                call!(primitive, same create CreateRequest { $($field)* });
                primitive
            }};
        }
        let mut lock = open_lock(&channel).await;
        Self {
            rounds: 0,
            fence: call!(lock, next lock LockRequest { timeout: None }).version,
            offset: 0,
            counter: open!(counter, CounterServiceClient,),
            election: open!(election, LeaderElectionServiceClient, timeout: None),
            lock,
            log: LogServiceClient::new(channel.clone()),
            set: open!(set, SetServiceClient, timeout: None),
            value: open!(value, ValueServiceClient, timeout: None),
            map: open_map(channel, "", "map").await,
        }
    }

    async fn listen(&mut self) -> Events {
        macro_rules! events {
            ($kind:ident.$method:ident) => {{
                let header = self.$kind.session.next_header();
                self.$kind.client.$method($kind::EventRequest { header }).await.unwrap().into_inner()
            }};
        }
        Events {
            election: events!(election.events),
            log: self.log.consume(ConsumeRequest { offset: self.offset }).await.unwrap().into_inner(),
            map: events!(map.events),
            set: events!(set.listen),
            value: events!(value.event),
        }
    }

    /// Changes all primitives at the same time, so that a failure hits a request of each. Each change has one event.
    async fn round(&mut self, events: &mut Events) {
        self.rounds += 1;
        let round = self.rounds;
        let (key, bytes) = (|| round.to_string(), || Bytes::from(round.to_string()));
        tokio::join!(
            async {
                let done = call!(self.counter, next increment IncrementRequest { delta: 1 });
                assert_eq!(done.next_value, round);
            },
            async {
                call!(self.election, next enter EnterRequest { candidate_id: key() });
                assert_eq!(next(&mut events.election).await.leader, key());
                call!(self.election, next withdraw WithdrawRequest { candidate_id: key() });
                assert_eq!(next(&mut events.election).await.leader, "");
            },
            async {
                assert!(call!(self.lock, next unlock UnlockRequest { version: 0 }).unlocked);
                let fence = call!(self.lock, next lock LockRequest { timeout: None }).version;
                assert!(std::mem::replace(&mut self.fence, fence) < fence);
            },
            async {
                self.log.produce(futures::stream::iter([ProduceRequest { value: bytes() }])).await.unwrap();
                let record = next(&mut events.log).await;
                assert_eq!(record.value, bytes());
                self.offset = record.offset + 1;
            },
            async {
                let put =
                    call!(self.map, next put PutRequest { key: key(), value: bytes(), version: 0, ttl: 0 });
                assert_eq!((put.previous_version, next(&mut events.map).await.key), (0, key()));
            },
            async {
                assert!(call!(self.set, next add AddRequest { values: vec![key()] }).added);
                assert_eq!(next(&mut events.set).await.value, key());
            },
            async {
                let version = call!(self.value, next set SetRequest { value: bytes() }).version;
                assert_eq!(next(&mut events.value).await.new_version, version);
            },
        );
    }
}

/// Whether the node with this port for metrics has a connection of an Atomix client.
async fn has_client(port: u16) -> bool {
    let page = http::get(format!("127.0.0.1:{port}"), "/metrics").await.unwrap().body;
    page.contains("connections{port=\"atomix-2019\"} 1\n")
}

#[tokio::test]
async fn every_type_survives_failures_of_leaders_and_of_the_connected_node() {
    let synod = Synod::start(1, 3).await;
    let mut program = Box::pin(Program::start(synod.partitions().await.remove(0))).await;
    let mut events = Box::pin(program.listen()).await;
    let mut nodes = Vec::new();
    for node in synod.dev.state().groups.remove(0).nodes {
        nodes.push((has_client(node.ports.metrics).await, node.name));
    }
    nodes.sort();
    let [(false, one), (false, two), (true, connected)] = &nodes[..] else { panic!("{nodes:?}") };
    let round = async || Box::pin(program.round(&mut events)).await;
    synod.dev.during_leader_failures("store", [one, two], round).await;

    synod.dev.kill_node("store", connected).await;
    let Primitive { session, client } = &program.counter;
    let copy =
        || async { client.clone().increment(IncrementRequest { header: session.header(), delta: 1 }).await };
    assert_eq!(until_ok(copy).await.next_value, program.rounds);
    // Streams end with their connection. The sessions and the lock continue.
    let mut events = Box::pin(program.listen()).await;
    Box::pin(program.round(&mut events)).await;
}

#[tokio::test]
async fn every_stream_ends_with_an_error_when_its_node_stops_gracefully() {
    let synod = Synod::start(1, 1).await;
    let mut program = Box::pin(Program::start(synod.partitions().await.remove(0))).await;
    let mut events = Box::pin(program.listen()).await;
    Box::pin(program.round(&mut events)).await;
    kill_process(synod.dev.node_pid("store", "node-0").unwrap(), Signal::TERM).unwrap();
    macro_rules! assert_fails {
        ($($kind:ident),+) => {$(
            let end = timeout(DEADLINE, events.$kind.message()).await.unwrap();
            // After a regular end, a client waits forever for the next event.
            let error = end.expect_err(stringify!($kind));
            assert_eq!(error.code(), Code::Unavailable, "{error}");
            assert!(error.message().contains("listen again"), "{error}");
        )+};
    }
    assert_fails!(election, log, map, set, value);
}
