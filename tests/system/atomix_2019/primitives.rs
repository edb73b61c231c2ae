//! Every primitive, as the clients use it.

use std::time::Duration;

use futures::StreamExt as _;
use synod_harness::DEADLINE;
use synod_proto::atomix_2019::counter::counter_service_client::CounterServiceClient;
use synod_proto::atomix_2019::headers::Timeout;
use synod_proto::atomix_2019::lock::lock_service_client::LockServiceClient;
use synod_proto::atomix_2019::log::log_service_client::LogServiceClient;
use synod_proto::atomix_2019::log::{ConsumeRequest, ProduceRequest};
use synod_proto::atomix_2019::map::map_service_client::MapServiceClient;
use synod_proto::atomix_2019::set::set_service_client::SetServiceClient;
use synod_proto::atomix_2019::value::value_service_client::ValueServiceClient;
use synod_proto::atomix_2019::{counter, election, lock, map, set, value};
use tokio::time::timeout;
use tonic::Streaming;
use tonic::transport::Channel;

use super::client::{Primitive, Session, Synod, WRAPPED_30_S, call, partition_of};

pub(crate) async fn next<T>(events: &mut Streaming<T>) -> T {
    let next = timeout(DEADLINE, events.next()).await;
    next.expect("no event").expect("the stream has ended").unwrap()
}

pub(crate) type Map = Primitive<MapServiceClient<Channel>>;

pub(crate) async fn open_map(channel: Channel, application: &str, name: &str) -> Map {
    use map::CreateRequest;
    let session = Session::new(application, name);
    let mut map = Primitive { session, client: MapServiceClient::new(channel) };
    call!(map, same create CreateRequest { timeout: WRAPPED_30_S });
    assert!(map.session.id > 0);
    map
}

#[tokio::test]
async fn map_spreads_over_partitions_and_its_versions_are_indexes() {
    use map::*;
    let synod = Synod::start(3, 1).await;
    let mut partitions = Vec::new();
    for channel in synod.partitions().await {
        partitions.push(open_map(channel, "", "my-map").await);
    }
    for key in ["foo", "bar", "baz", "ключ"] {
        let map = &mut partitions[partition_of(key, 3)];
        let put = call!(map, next put PutRequest { key: key.into(), value: "1".into(), version: 0, ttl: 0 });
        let version = put.header.as_ref().unwrap().index as i64;
        assert_eq!((put.status(), put.previous_version), (ResponseStatus::Ok, 0));
        let found = call!(map, same get GetRequest { key: key.into() });
        assert_eq!((&found.value[..], found.version), (&b"1"[..], version));

        let again =
            call!(map, next put PutRequest { key: key.into(), value: "1".into(), version: 0, ttl: 0 });
        assert_eq!((again.status(), again.previous_version), (ResponseStatus::Noop, version));
        let put = |version| PutRequest { key: key.into(), value: "2".into(), version, ..Default::default() };
        for (wrong, status) in
            [(version + 1, ResponseStatus::PreconditionFailed), (version, ResponseStatus::Ok)]
        {
            let request = PutRequest { header: map.session.next_header(), ..put(wrong) };
            let done = map.client.put(request).await.unwrap().into_inner();
            assert_eq!((done.status(), done.previous_version), (status, version));
        }
    }
    let mut sizes = Vec::new();
    for map in &mut partitions {
        sizes.push(call!(map, same size SizeRequest {}).size);
    }
    assert_eq!(sizes, [1, 1, 2]);

    let map = &mut partitions[0];
    let missing = call!(map, same get GetRequest { key: "missing".into() });
    assert_eq!((missing.value.len(), missing.version), (0, 0));
    let wrong_value = || RemoveRequest { key: "foo".into(), value: "1".into(), ..Default::default() };
    let request = RemoveRequest { header: map.session.next_header(), ..wrong_value() };
    let kept = map.client.remove(request).await.unwrap().into_inner();
    assert_eq!(kept.status(), ResponseStatus::PreconditionFailed);
    let replace = ReplaceRequest {
        key: "foo".into(),
        previous_value: "2".into(),
        new_value: "3".into(),
        ..Default::default()
    };
    let request = ReplaceRequest { header: map.session.next_header(), ..replace };
    assert_eq!(map.client.replace(request).await.unwrap().into_inner().status(), ResponseStatus::Ok);
    let removed = call!(map, next remove RemoveRequest { key: "foo".into(), value: "".into(), version: 0 });
    assert_eq!((removed.status(), &removed.previous_value[..]), (ResponseStatus::Ok, &b"3"[..]));
    let removed = call!(map, next remove RemoveRequest { key: "foo".into(), value: "".into(), version: 0 });
    assert_eq!(removed.status(), ResponseStatus::Noop);
    assert!(!call!(map, same exists ExistsRequest { key: "foo".into() }).contains_key);
}

#[tokio::test]
async fn map_streams_events_and_entries_and_is_deleted_on_request() {
    use map::event_response::Type;
    use map::*;
    let synod = Synod::start(1, 3).await;
    let channel = synod.partitions().await.remove(0);
    let mut map = open_map(channel.clone(), "", "my-map").await;
    let mut client = map.client.clone();
    let header = map.session.next_header();
    // The clients do not wait for a response before they send the next command.
    let listening =
        tokio::spawn(async move { client.events(EventRequest { header }).await.unwrap().into_inner() });
    let mut versions = Vec::new();
    for (key, value) in [("foo", "1"), ("bar", "2"), ("baz", "3"), ("foo", "4")] {
        let put =
            call!(map, next put PutRequest { key: key.into(), value: value.into(), version: 0, ttl: 0 });
        versions.push(put.header.as_ref().unwrap().index as i64);
    }
    call!(map, next remove RemoveRequest { key: "bar".into(), value: "".into(), version: 0 });
    let mut events = listening.await.unwrap();
    for (position, (r#type, key)) in
        [(Type::Inserted, "foo"), (Type::Inserted, "bar"), (Type::Inserted, "baz"), (Type::Updated, "foo")]
            .into_iter()
            .enumerate()
    {
        let event = next(&mut events).await;
        map.session.update(&event.header);
        assert_eq!((event.r#type(), &*event.key, event.new_version), (r#type, key, versions[position]));
    }
    let removed = next(&mut events).await;
    assert_eq!((removed.r#type(), removed.old_version), (Type::Removed, versions[1]));

    let header = map.session.header();
    let entries = map.client.entries(EntriesRequest { header }).await.unwrap().into_inner();
    let entries: Vec<_> = entries.map(|entry| entry.unwrap()).map(|it| (it.key, it.version)).collect().await;
    assert_eq!(entries, [("baz".to_owned(), versions[2]), ("foo".to_owned(), versions[3])]);

    let mut other = open_map(channel.clone(), "", "my-map").await;
    call!(map, same close CloseRequest { delete: true });
    assert_eq!(call!(other, same size SizeRequest {}).size, 0);
    // Clients that have the map open can continue.
    let put = call!(other, next put PutRequest { key: "a".into(), value: "1".into(), version: -1, ttl: 0 });
    assert_eq!(put.status(), ResponseStatus::Ok);
    let put = call!(other, next put PutRequest { key: "a".into(), value: "2".into(), version: -1, ttl: 0 });
    assert_eq!(put.status(), ResponseStatus::PreconditionFailed);
    call!(other, next clear ClearRequest {});
    assert_eq!(call!(other, same size SizeRequest {}).size, 0);
}

#[tokio::test]
async fn large_values_can_be_replaced_many_times() {
    use map::*;
    let synod = Synod::start(1, 1).await;
    let mut map = open_map(synod.partitions().await.remove(0), "", "my-map").await;
    for number in 0..100 {
        let put = PutRequest { key: "a".into(), value: vec![number; 1 << 20].into(), ..Default::default() };
        let request = PutRequest { header: map.session.next_header(), ..put };
        let replaced =
            map.client.put(request).await.unwrap_or_else(|status| panic!("put {number}: {status}"));
        assert_eq!(replaced.into_inner().status(), ResponseStatus::Ok);
    }
}

#[tokio::test]
async fn applications_have_their_own_primitives() {
    use map::*;
    let synod = Synod::start(1, 1).await;
    let channel = synod.partitions().await.remove(0);
    let mut one = open_map(channel.clone(), "one", "my-map").await;
    let mut two = open_map(channel.clone(), "two", "my-map").await;
    call!(one, next put PutRequest { key: "a".into(), value: "1".into(), version: 0, ttl: 0 });
    assert_eq!(call!(two, same get GetRequest { key: "a".into() }).version, 0);
    assert_eq!(call!(one, same size SizeRequest {}).size, 1);
}

#[tokio::test]
async fn set_reports_changes() {
    use set::event_response::Type;
    use set::*;
    let synod = Synod::start(1, 1).await;
    let channel = synod.partitions().await.remove(0);
    let mut set = Primitive { session: Session::new("", "my-set"), client: SetServiceClient::new(channel) };
    call!(set, same create CreateRequest { timeout: None });
    let header = set.session.next_header();
    let mut events = set.client.listen(EventRequest { header }).await.unwrap().into_inner();
    for added in [true, false] {
        assert_eq!(call!(set, next add AddRequest { values: vec!["a".into()] }).added, added);
    }
    assert!(call!(set, next contains ContainsRequest { values: vec!["a".into()] }).contains);
    assert!(!call!(set, next contains ContainsRequest { values: vec!["b".into()] }).contains);
    assert_eq!(call!(set, same size SizeRequest {}).size, 1);
    let header = set.session.header();
    let elements = set.client.iterate(IterateRequest { header }).await.unwrap().into_inner();
    assert_eq!(elements.map(|element| element.unwrap().value).collect::<Vec<_>>().await, ["a"]);
    for removed in [true, false] {
        assert_eq!(call!(set, next remove RemoveRequest { values: vec!["a".into()] }).removed, removed);
    }
    assert_eq!(next(&mut events).await.r#type(), Type::Added);
    assert_eq!(next(&mut events).await.r#type(), Type::Removed);
}

#[tokio::test]
async fn counter_counts() {
    use counter::*;
    let synod = Synod::start(1, 1).await;
    let channel = synod.partitions().await.remove(0);
    let (session, client) = (Session::new("", "my-counter"), CounterServiceClient::new(channel));
    let mut counter = Primitive { session, client };
    call!(counter, same create CreateRequest {});
    assert_eq!(call!(counter, same get GetRequest {}).value, 0);
    let incremented = call!(counter, next increment IncrementRequest { delta: 5 });
    assert_eq!((incremented.previous_value, incremented.next_value), (0, 5));
    let decremented = call!(counter, next decrement DecrementRequest { delta: 2 });
    assert_eq!((decremented.previous_value, decremented.next_value), (5, 3));
    assert_eq!(call!(counter, next set SetRequest { value: 7 }).previous_value, 3);
    for succeeded in [true, false] {
        let done = call!(counter, next check_and_set CheckAndSetRequest { expect: 7, update: 8 });
        assert_eq!(done.succeeded, succeeded);
    }
    call!(counter, same close CloseRequest { delete: false });
    // A counter needs no session.
    assert_eq!(call!(counter, next increment IncrementRequest { delta: 1 }).next_value, 9);
    let wrapped = call!(counter, next increment IncrementRequest { delta: i64::MAX });
    assert_eq!((wrapped.previous_value, wrapped.next_value), (9, i64::MIN + 8));
    assert_eq!(call!(counter, next decrement DecrementRequest { delta: 9 }).next_value, i64::MAX);
}

pub(crate) type Lock = Primitive<LockServiceClient<Channel>>;

pub(crate) async fn open_lock(channel: &Channel) -> Lock {
    use lock::CreateRequest;
    let (session, client) = (Session::new("", "my-lock"), LockServiceClient::new(channel.clone()));
    let mut lock = Primitive { session, client };
    call!(lock, same create CreateRequest { timeout: WRAPPED_30_S });
    lock
}

#[tokio::test]
async fn lock_excludes_and_passes_to_the_next_client() {
    use lock::*;
    let synod = Synod::start(1, 3).await;
    let channel = synod.partitions().await.remove(0);
    let (mut one, mut two) = (open_lock(&channel).await, open_lock(&channel).await);
    let first = call!(one, next lock LockRequest { timeout: None }).version;
    assert!(first > 0);
    assert!(call!(two, same is_locked IsLockedRequest { version: 0 }).is_locked);
    assert!(call!(two, same is_locked IsLockedRequest { version: first }).is_locked);
    let no_wait = Some(Timeout::default());
    assert_eq!(call!(two, next lock LockRequest { timeout: no_wait }).version, 0, "the lock is held");
    assert!(!call!(two, next unlock UnlockRequest { version: 0 }).unlocked, "another client holds it");

    // A client that no longer waits does not get the lock.
    let mut gone = open_lock(&channel).await;
    let header = gone.session.next_header();
    let call = gone.client.lock(LockRequest { header, timeout: None });
    assert!(timeout(Duration::from_millis(200), call).await.is_err());

    let mut waiter = two.clone();
    let waiting = tokio::spawn(async move { call!(waiter, next lock LockRequest { timeout: None }).version });
    // A waiting command does not delay the next one of its session.
    two.session.sequence += 1;
    assert!(call!(two, next unlock UnlockRequest { version: first }).unlocked);
    let second = timeout(DEADLINE, waiting).await.unwrap().unwrap();
    assert!(second > first);
    assert!(!call!(one, same is_locked IsLockedRequest { version: first }).is_locked);
    assert!(call!(one, same is_locked IsLockedRequest { version: second }).is_locked);

    let mut next = one.clone();
    let waiting = tokio::spawn(async move { call!(next, next lock LockRequest { timeout: None }).version });
    call!(two, same close CloseRequest { delete: false });
    assert!(timeout(DEADLINE, waiting).await.unwrap().unwrap() > second);
}

#[tokio::test]
async fn leadership_passes_to_the_next_session_of_the_same_host() {
    use election::leader_election_service_client::LeaderElectionServiceClient;
    use election::*;
    let synod = Synod::start(1, 1).await;
    let channel = synod.partitions().await.remove(0);
    let mut sessions = Vec::new();
    for _ in 0..3 {
        let (session, client) =
            (Session::new("", "my-election"), LeaderElectionServiceClient::new(channel.clone()));
        let mut election = Primitive { session, client };
        call!(election, same create CreateRequest { timeout: WRAPPED_30_S });
        sessions.push(election);
    }
    let [one, two, three] = &mut sessions[..] else { panic!() };
    let header = three.session.next_header();
    let mut events = three.client.events(EventRequest { header }).await.unwrap().into_inner();
    let first = call!(one, next enter EnterRequest { candidate_id: "host=".into() });
    assert_eq!((&*first.leader, &first.candidates[..]), ("host=", &["host=".to_owned()][..]));
    // Another process on the same host has the same ID, and does not lead.
    let second = call!(two, next enter EnterRequest { candidate_id: "host=".into() });
    let leader = format!("host=#{}", one.session.id);
    assert_eq!((second.term, &second.leader), (first.term, &leader));
    assert_eq!(second.candidates, [leader, "host=".to_owned()]);
    let third = call!(three, next enter EnterRequest { candidate_id: "other".into() });
    assert_eq!(
        (&*third.leader, &third.candidates[..]),
        ("host=", &["host=".to_owned(), "other".to_owned()][..])
    );

    call!(one, same close CloseRequest { delete: false });
    let now = call!(two, same get_leadership GetLeadershipRequest {});
    assert_eq!(&*now.leader, "host=");
    assert!(now.term > first.term);
    assert!(call!(two, next anoint AnointRequest { candidate_id: "other".into() }).succeeded);
    assert!(!call!(two, next anoint AnointRequest { candidate_id: "missing".into() }).succeeded);
    let last = call!(two, same get_leadership GetLeadershipRequest {});
    assert_eq!(last.leader, "other");
    assert!(call!(two, next withdraw WithdrawRequest { candidate_id: "host=".into() }).succeeded);
    assert!(!call!(two, next withdraw WithdrawRequest { candidate_id: "host=".into() }).succeeded);
    // The first event of this stream has no leader.
    let header = two.session.next_header();
    let mut late_events = two.client.events(EventRequest { header }).await.unwrap().into_inner();
    assert!(call!(two, next evict EvictRequest { candidate_id: "other".into() }).succeeded);
    let vacant = call!(two, same get_leadership GetLeadershipRequest {});
    assert_eq!((&*vacant.leader, vacant.term), ("", last.term));
    assert_eq!(next(&mut late_events).await.term, last.term);
    let mut terms: Vec<(String, u64)> = Vec::new();
    while terms.last().is_none_or(|(leader, _)| !leader.is_empty()) {
        let event = next(&mut events).await;
        terms.push((event.leader, event.term));
    }
    assert_eq!(terms[0], ("host=".to_owned(), first.term));
    assert!(terms.is_sorted_by_key(|(_, term)| *term));
    assert_eq!(terms.last().unwrap().1, last.term);
}

#[tokio::test]
async fn value_is_set_and_compared() {
    use value::*;
    let synod = Synod::start(1, 1).await;
    let channel = synod.partitions().await.remove(0);
    let (session, client) = (Session::new("", "my-value"), ValueServiceClient::new(channel));
    let mut value = Primitive { session, client };
    call!(value, same create CreateRequest { timeout: None });
    let header = value.session.next_header();
    let mut events = value.client.event(EventRequest { header }).await.unwrap().into_inner();
    assert_eq!(call!(value, same get GetRequest {}).version, 0);
    let set = call!(value, next set SetRequest { value: "a".into() });
    assert!(set.version > 0 && set.previous_version == 0);
    let done = call!(value, next check_and_set CheckAndSetRequest { check: "a".into(), update: "b".into(), version: 0 });
    assert!(done.succeeded && done.version > set.version);
    let old = set.version;
    let done = call!(value, next check_and_set CheckAndSetRequest { check: "".into(), update: "c".into(), version: old });
    assert!(!done.succeeded);
    assert_eq!(call!(value, same get GetRequest {}).value, "b");
    assert_eq!(next(&mut events).await.new_value, "a");
    let second = next(&mut events).await;
    assert_eq!((&second.previous_value[..], &second.new_value[..]), (&b"a"[..], &b"b"[..]));
}

#[tokio::test]
async fn log_delivers_records_from_an_offset_on() {
    let synod = Synod::start(3, 1).await;
    for (partition, channel) in synod.partitions().await.into_iter().enumerate() {
        let mut log = LogServiceClient::new(channel);
        let record = move |number: usize| ProduceRequest { value: format!("{partition}/{number}").into() };
        log.produce(futures::stream::iter((1..=150).map(record))).await.unwrap();
        let mut records = log.consume(ConsumeRequest { offset: 149 }).await.unwrap().into_inner();
        for number in 149..=150 {
            let found = next(&mut records).await;
            assert_eq!((found.offset, found.value), (number, format!("{partition}/{number}").into()));
            assert!(found.timestamp > 0);
        }
        log.produce(futures::stream::iter([record(151)])).await.unwrap();
        assert_eq!(next(&mut records).await.offset, 151);
        let mut all = log.consume(ConsumeRequest { offset: 0 }).await.unwrap().into_inner();
        assert_eq!(next(&mut all).await.offset, 1);
    }
}
