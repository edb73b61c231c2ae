//! All primitive types of Atomix v4 while a leader is killed, a replica is replaced, and the gateway restarts.

use bytes::Bytes;
use synod_harness::DEADLINE;
use synod_proto::atomix_v4::counter::v1 as counter;
use synod_proto::atomix_v4::counter::v1::counter_client::CounterClient;
use synod_proto::atomix_v4::countermap::v1 as countermap;
use synod_proto::atomix_v4::countermap::v1::counter_map_client::CounterMapClient;
use synod_proto::atomix_v4::election::v1 as election;
use synod_proto::atomix_v4::election::v1::leader_election_client::LeaderElectionClient;
use synod_proto::atomix_v4::indexedmap::v1 as indexedmap;
use synod_proto::atomix_v4::indexedmap::v1::indexed_map_client::IndexedMapClient;
use synod_proto::atomix_v4::list::v1 as list;
use synod_proto::atomix_v4::list::v1::list_client::ListClient;
use synod_proto::atomix_v4::lock::v1 as lock;
use synod_proto::atomix_v4::lock::v1::lock_client::LockClient;
use synod_proto::atomix_v4::map::v1 as map;
use synod_proto::atomix_v4::map::v1::map_client::MapClient;
use synod_proto::atomix_v4::multimap::v1 as multimap;
use synod_proto::atomix_v4::multimap::v1::multi_map_client::MultiMapClient;
use synod_proto::atomix_v4::set::v1 as set;
use synod_proto::atomix_v4::set::v1::set_client::SetClient;
use synod_proto::atomix_v4::topic::v1 as topic;
use synod_proto::atomix_v4::topic::v1::topic_client::TopicClient;
use synod_proto::atomix_v4::value::v1 as value;
use synod_proto::atomix_v4::value::v1::value_client::ValueClient;
use tokio::time::timeout;
use tonic::Streaming;
use tonic::transport::Channel;

use super::atomix::{Gateway, id};
use super::synod::Synod;

/// Sends a request to the primitive that is named after its type.
macro_rules! call {
    ($channel:expr, $Client:ident.$method:ident, $kind:ident::$Request:ident { $($field:ident $(: $value:expr)?),* $(,)? }) => {{
        #[allow(clippy::needless_update, reason = "only some requests have more fields")]
        let request = $kind::$Request { id: id(stringify!($kind)), $($field $(: $value)?,)* ..Default::default() };
        let mut client = $Client::new($channel.clone());
        timeout(DEADLINE, Box::pin(client.$method(request))).await.unwrap().unwrap().into_inner()
    }};
}

async fn next<T>(events: &mut Streaming<T>) -> T {
    timeout(DEADLINE, events.message()).await.expect("an event is missing").unwrap().unwrap()
}

/// Skips the empty first event.
async fn started<T>(mut events: Streaming<T>) -> Streaming<T> {
    next(&mut events).await;
    events
}

/// A program that watches all primitives, and holds the lock between its rounds.
struct Program {
    to: Channel,
    rounds: u32,
    fence: u64,
    countermap: Streaming<countermap::EventsResponse>,
    election: Streaming<election::WatchResponse>,
    indexedmap: Streaming<indexedmap::EventsResponse>,
    list: Streaming<list::EventsResponse>,
    map: Streaming<map::EventsResponse>,
    multimap: Streaming<multimap::EventsResponse>,
    set: Streaming<set::EventsResponse>,
    topic: Streaming<topic::SubscribeResponse>,
    value: Streaming<value::EventsResponse>,
}

impl Program {
    async fn start(to: Channel, rounds: u32) -> Self {
        Self {
            rounds,
            fence: call!(to, LockClient.lock, lock::LockRequest {}).version,
            countermap: started(call!(to, CounterMapClient.events, countermap::EventsRequest {})).await,
            election: call!(to, LeaderElectionClient.watch, election::WatchRequest {}),
            indexedmap: started(call!(to, IndexedMapClient.events, indexedmap::EventsRequest {})).await,
            list: started(call!(to, ListClient.events, list::EventsRequest {})).await,
            map: started(call!(to, MapClient.events, map::EventsRequest {})).await,
            multimap: started(call!(to, MultiMapClient.events, multimap::EventsRequest {})).await,
            set: started(call!(to, SetClient.events, set::EventsRequest {})).await,
            topic: call!(to, TopicClient.subscribe, topic::SubscribeRequest {}),
            value: started(call!(to, ValueClient.events, value::EventsRequest {})).await,
            to,
        }
    }

    /// Changes all primitives at the same time, so that a failure hits a request of each. Each change has one event.
    async fn round(&mut self) {
        let (to, before) = (&self.to, self.rounds);
        let (key, bytes) = (|| before.to_string(), || Bytes::from(before.to_string()));
        tokio::join!(
            async {
                let done = call!(to, CounterClient.increment, counter::IncrementRequest { delta: 1 });
                assert_eq!(done.value, i64::from(before) + 1);
            },
            async {
                let done = call!(
                    to,
                    CounterMapClient.increment,
                    countermap::IncrementRequest { key: key(), delta: 1 }
                );
                assert_eq!(
                    (done.prev_value, next(&mut self.countermap).await.event.unwrap().key),
                    (0, key())
                );
            },
            async {
                call!(to, LeaderElectionClient.enter, election::EnterRequest { candidate: key() });
                assert_eq!(next(&mut self.election).await.term.unwrap().leader, key());
                call!(to, LeaderElectionClient.withdraw, election::WithdrawRequest { candidate: key() });
                assert_eq!(next(&mut self.election).await.term.unwrap().leader, "");
            },
            async {
                call!(to, IndexedMapClient.append, indexedmap::AppendRequest { key: key() });
                assert_eq!(next(&mut self.indexedmap).await.event.unwrap().key, key());
            },
            async {
                let value = Some(list::Value { value: bytes() });
                call!(to, ListClient.append, list::AppendRequest { value });
                assert_eq!(next(&mut self.list).await.event.unwrap().index, before);
            },
            async {
                call!(to, LockClient.unlock, lock::UnlockRequest {});
                let fence = call!(to, LockClient.lock, lock::LockRequest {}).version;
                assert!(std::mem::replace(&mut self.fence, fence) < fence);
            },
            async {
                call!(to, MapClient.insert, map::InsertRequest { key: key() });
                assert_eq!(next(&mut self.map).await.event.unwrap().key, key());
            },
            async {
                call!(to, MultiMapClient.put, multimap::PutRequest { key: key(), value: key() });
                assert_eq!(next(&mut self.multimap).await.event.unwrap().key, key());
            },
            async {
                let element = Some(set::Element { value: key() });
                call!(to, SetClient.add, set::AddRequest { element: element.clone() });
                let added = set::event::Event::Added(set::event::Added { element });
                assert_eq!(next(&mut self.set).await.event.unwrap().event, Some(added));
            },
            async {
                call!(to, TopicClient.publish, topic::PublishRequest { payload: bytes() });
                assert_eq!(next(&mut self.topic).await.payload, bytes());
            },
            async {
                let done = call!(to, ValueClient.set, value::SetRequest { value: bytes() });
                let changed = match next(&mut self.value).await.event.unwrap().event.unwrap() {
                    value::event::Event::Created(created) => created.value,
                    value::event::Event::Updated(updated) => updated.value,
                    value::event::Event::Deleted(_) => None,
                };
                assert_eq!(changed.unwrap().version, done.version);
            },
        );
        self.rounds += 1;
    }
}

#[tokio::test]
async fn every_type_survives_failures_of_leaders_and_of_the_gateway() {
    let synod = Synod::start(1, 3).await;
    let gateway = Gateway::start(&synod, &[]).await;
    let mut program = Box::pin(Program::start(gateway.connect(), 0)).await;
    let round = async || Box::pin(program.round()).await;
    synod.dev.during_leader_failures("sample", ["node-0", "node-1"], round).await;

    drop(gateway);
    let gateway = Gateway::start(&synod, &[]).await;
    // This waits until the lock of the killed gateway has expired.
    let mut again = Box::pin(Program::start(gateway.connect(), program.rounds)).await;
    assert!(again.fence > program.fence);
    Box::pin(again.round()).await;
    let sizes = [
        call!(again.to, CounterMapClient.size, countermap::SizeRequest {}).size,
        call!(again.to, IndexedMapClient.size, indexedmap::SizeRequest {}).size,
        call!(again.to, ListClient.size, list::SizeRequest {}).size,
        call!(again.to, MapClient.size, map::SizeRequest {}).size,
        call!(again.to, MultiMapClient.size, multimap::SizeRequest {}).size,
        call!(again.to, SetClient.size, set::SizeRequest {}).size,
    ];
    assert_eq!(sizes, [again.rounds; 6]);
}
