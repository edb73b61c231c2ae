//! Any node serves any request: a group whose two nodes host one partition each.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures::{TryStreamExt as _, stream};
use prost::Message as _;
use synod_proto::election::v1::election_client::ElectionClient;
use synod_proto::group::v1::group_client::GroupClient;
use synod_proto::group::v1::{
    self as group, WholeRequest, acquire_all_request, combine_request, consume_request,
};
use synod_proto::map::v1::map_client::MapClient;
use synod_proto::map::v1::transact_request::{Operation as Part, operation};
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::{MoveRequest, Options};
use synod_proto::queue::v1::queue_client::QueueClient;
use synod_proto::session::v1::OpenRequest;
use synod_proto::session::v1::session_client::SessionClient;
use synod_proto::types::v1::Kind;
use synod_proto::{election, lock, map, multimap, objects, queue};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Request;

use super::*;

/// Names and keys of partition 0 and 1.
const NAMES: [&str; 2] = ["bar", "foo"];

async fn start() -> (Cluster, [Channel; 2]) {
    let mut cluster = Cluster::new(2).await;
    bootstrap_separately(&mut cluster).await;
    let channels = [cluster.channel(0).await, cluster.channel(1).await];
    (cluster, channels)
}

fn in_session<T>(sequence: u64, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("synod-session", "019b5d3a-7c00-7d21-8f3e-5a1c9b0e4d27".parse().unwrap());
    request.metadata_mut().insert("synod-sequence", sequence.into());
    request
}

fn whole(name: &str, kind: Kind) -> WholeRequest {
    WholeRequest { primitive: named(name), kind: kind.into() }
}

fn put(key: &str) -> map::v1::PutRequest {
    map::v1::PutRequest { primitive: named("m"), key: key.into(), value: "v".into(), ..Default::default() }
}

async fn push(channel: &Channel, name: &str, values: &[&'static str]) {
    let values = values.iter().map(|value| Bytes::from(*value)).collect();
    let push = queue::v1::PushRequest { primitive: named(name), values, ..Default::default() };
    QueueClient::new(channel.clone()).push(push).await.unwrap();
}

/// Clients end a watch or a candidacy after `WRONG_PARTITION`.
#[tokio::test]
async fn call_for_another_partition_that_outlasts_its_node_must_use_the_next_one() {
    let (mut cluster, _) = start().await;
    let client = crate::service::group_client::GroupClient::of_node(&cluster.nodes[&0].host, GROUP).unwrap();
    assert!(matches!(client.locate(1), Ok(None)));
    cluster.stop(0).await;
    assert_eq!(client.locate(1).err().map(|error| error.code()), Some(ErrorCode::Unavailable));
}

#[tokio::test]
async fn retry_on_another_node_counts_once() {
    let (_cluster, nodes) = start().await;
    push(&nodes[1], "bar", &["1", "2"]).await;
    let insert = |key: &str| Part {
        operation: Some(operation::Operation::Insert(map::v1::InsertRequest {
            key: key.into(),
            ..Default::default()
        })),
        number: 0,
    };
    let transact = map::v1::TransactRequest { primitive: named("m"), operations: NAMES.map(insert).into() };
    let to_foo = MoveRequest { primitive: named("bar"), destination: "foo".into(), ..Default::default() };
    let mut results = Vec::new();
    for node in nodes.iter().cycle().take(3) {
        let increment = in_session(1, IncrementRequest { primitive: named("c"), delta: 1, wrap: false });
        results.push((
            CounterClient::new(node.clone()).increment(increment).await.unwrap().into_inner().value,
            MapClient::new(node.clone())
                .transact(in_session(2, transact.clone()))
                .await
                .unwrap()
                .into_inner(),
            QueueClient::new(node.clone())
                .r#move(in_session(3, to_foo.clone()))
                .await
                .unwrap()
                .into_inner()
                .value,
        ));
    }
    results.dedup();
    assert!(matches!(&results[..], [(1, _, Some(moved))] if moved == "1"), "{results:?}");
    for name in NAMES {
        let len =
            QueueClient::new(nodes[0].clone()).len(queue::v1::LenRequest { primitive: named(name) }).await;
        assert_eq!(len.unwrap().into_inner().ready, 1, "{name}");
    }
    let again = MapClient::new(nodes[0].clone()).transact(in_session(4, transact)).await.unwrap_err();
    assert!(code(&again) == ErrorCode::AlreadyExists && WireError::from_status(&again).is_final, "{again}");
}

#[tokio::test]
async fn move_that_the_destination_rejects_keeps_the_message() {
    let (_cluster, nodes) = start().await;
    let options = Some(Options {
        of_type: Some(OfType::Queue(queue::v1::Options { max_len: 1, ..Default::default() })),
    });
    let configure = group::ConfigureRequest {
        primitive: named("foo"),
        kind: Kind::Queue.into(),
        options: options.clone(),
    };
    let mut group = GroupClient::new(nodes[0].clone());
    assert!(group.configure(configure).await.unwrap().into_inner().created);
    assert_eq!(group.get_options(whole("foo", Kind::Queue)).await.unwrap().into_inner().options, options);
    push(&nodes[0], "foo", &["full"]).await;
    push(&nodes[0], "bar", &["1", "2"]).await;
    let mut queues = QueueClient::new(nodes[1].clone());
    let to_foo = MoveRequest { primitive: named("bar"), destination: "foo".into(), ..Default::default() };
    assert_eq!(code(&queues.r#move(to_foo).await.unwrap_err()), ErrorCode::ResourceExhausted);
    let left = queues.pop(queue::v1::PopRequest { primitive: named("bar"), count: 9, back: false }).await;
    assert_eq!(left.unwrap().into_inner().values, ["1", "2"]);
}

#[tokio::test]
async fn sessions_of_one_partition_have_distinct_ids_and_name_their_partition() {
    let (_cluster, nodes) = start().await;
    let mut ids = BTreeSet::new();
    for partition in [0, 1].into_iter().cycle().take(10) {
        let open = OpenRequest { partition, timeout_ms: 60_000, ..Default::default() };
        assert!(
            ids.insert(
                SessionClient::new(nodes[0].clone()).open(open).await.unwrap().into_inner().session_id
            )
        );
    }
    let mut request = in_session(1, IncrementRequest { primitive: named("foo"), delta: 1, wrap: false });
    request.metadata_mut().insert("synod-session", (*ids.iter().find(|id| *id % 2 == 0).unwrap()).into());
    let refused = CounterClient::new(nodes[0].clone()).increment(request).await.unwrap_err();
    assert!(refused.message().contains("it was opened for partition 0"), "{refused}");
}

#[tokio::test]
async fn whole_map_is_listed_watched_counted_and_cleared() {
    let (_cluster, nodes) = start().await;
    let (mut group, mut maps) = (GroupClient::new(nodes[0].clone()), MapClient::new(nodes[1].clone()));
    for key in ["a", "ba", "bb", "bc", "bd", "c"] {
        maps.put(put(key)).await.unwrap();
    }
    let all = group::ListRequest { primitive: named("m"), kind: Kind::Map.into(), ..Default::default() };
    let mut list = async |request| {
        group.list(request).await.unwrap().into_inner().try_collect::<Vec<_>>().await.unwrap().remove(0)
    };
    let keys = |chunk: group::ListResponse| Vec::from_iter(chunk.entries.into_iter().map(|entry| entry.key));
    let part = group::ListRequest { prefix: "b".into(), after: "ba".into(), limit: 2, ..all.clone() };
    assert_eq!(keys(list(part).await), ["bb", "bc"]);
    let listed = list(all).await;
    let after = listed.cursor.clone();
    assert_eq!(keys(listed), ["a", "ba", "bb", "bc", "bd", "c"]);

    for key in NAMES {
        maps.put(put(key)).await.unwrap();
    }
    let watch = group::WatchRequest {
        primitive: named("m"),
        kind: Kind::Map.into(),
        after: after.clone(),
        ..Default::default()
    };
    let mut changes = group.watch(watch).await.unwrap().into_inner();
    assert_eq!(changes.message().await.unwrap().unwrap().cursor, after);
    let mut partitions = BTreeSet::new();
    while partitions.len() < 2 {
        let response = changes.message().await.unwrap().unwrap();
        assert!(response.events.iter().all(|_| partitions.insert(response.partition)), "{response:?}");
    }

    assert_eq!(group.len(whole("m", Kind::Map)).await.unwrap().into_inner().len, 8);
    let of_first = maps
        .clear(map::v1::ClearRequest { primitive: named("m"), partition: Some(0) })
        .await
        .unwrap()
        .into_inner()
        .removed;
    assert_eq!((of_first, group.clear(whole("m", Kind::Map)).await.unwrap().into_inner().removed), (5, 3));
    assert_eq!(code(&group.len(whole("m", Kind::Queue)).await.unwrap_err()), ErrorCode::Invalid);
    for (existed, primitives) in [(true, 1), (false, 0)] {
        let pages =
            group.list_primitives(group::ListPrimitivesRequest::default()).await.unwrap().into_inner();
        assert_eq!(pages.map_ok(|page| page.primitives).try_concat().await.unwrap().len(), primitives);
        assert_eq!(group.delete(whole("m", Kind::Map)).await.unwrap().into_inner().deleted, existed);
    }
}

#[tokio::test]
async fn map_exists_on_all_partitions_if_that_of_its_name_knows_it() {
    let (_cluster, nodes) = start().await;
    let mut maps = MapClient::new(nodes[0].clone());
    let primitive = Some(PrimitiveReference { existing: true, ..named("bar").unwrap() });
    let (get, put) = (
        map::v1::GetRequest { primitive: primitive.clone(), key: "foo".into(), ..Default::default() },
        map::v1::PutRequest { primitive, ..put("foo") },
    );
    assert_eq!(code(&maps.put(put.clone()).await.unwrap_err()), ErrorCode::UnknownPrimitive);
    let create = group::ConfigureRequest { primitive: named("bar"), kind: Kind::Map.into(), options: None };
    GroupClient::new(nodes[1].clone()).configure(create).await.unwrap();
    assert_eq!(code(&maps.get(get).await.unwrap_err()), ErrorCode::NotFound);
    maps.put(put).await.unwrap();
}

#[tokio::test]
async fn clear_changes_nothing_if_one_partition_has_ended_its_session() {
    let (_cluster, nodes) = start().await;
    let mut group = GroupClient::new(nodes[0].clone());
    for (sequence, key) in (1..).zip(NAMES) {
        MapClient::new(nodes[0].clone()).put(in_session(sequence, put(key))).await.unwrap();
    }
    let session = 0x019b5d3a_7c00_7d21_8f3e_5a1c9b0e4d27_u128.to_be_bytes().to_vec().into();
    group.close_session(group::CloseSessionRequest { primitive: named("foo"), session }).await.unwrap();
    let refused = group.clear(in_session(3, whole("m", Kind::Map))).await.unwrap_err();
    assert!(
        code(&refused) == ErrorCode::SessionNotFound && !WireError::from_status(&refused).may_have_happened
    );
    assert_eq!(group.len(whole("m", Kind::Map)).await.unwrap().into_inner().len, 2);
}

#[tokio::test]
async fn set_operations_cover_keys_of_all_partitions() {
    use combine_request::Operation::{Difference, Intersection, Union};
    let (_cluster, nodes) = start().await;
    for (key, values) in NAMES.into_iter().zip([["a", "b"], ["b", "c"]]) {
        let add = multimap::v1::AddRequest {
            primitive: named("tags"),
            key: key.into(),
            values: values.map(String::from).into(),
        };
        multimap::v1::multi_map_client::MultiMapClient::new(nodes[0].clone()).add(add).await.unwrap();
    }
    for (operation, expected) in [(Union, &["a", "b", "c"][..]), (Intersection, &["b"]), (Difference, &["a"])]
    {
        let keys = NAMES.map(String::from).into();
        let request = group::CombineRequest {
            primitive: named("tags"),
            operation: operation.into(),
            keys,
            after: String::new(),
        };
        let chunks = GroupClient::new(nodes[1].clone()).combine(request).await.unwrap().into_inner();
        assert_eq!(chunks.map_ok(|chunk| chunk.values).try_concat().await.unwrap(), expected);
    }
}

#[tokio::test]
async fn several_locks_are_acquired_all_or_none() {
    let (_cluster, nodes) = start().await;
    let (mut group, mut locks) =
        (GroupClient::new(nodes[0].clone()), lock::v1::lock_client::LockClient::new(nodes[1].clone()));
    let all = |request_id: &str, names: &[&str], max_wait_ms| group::AcquireAllRequest {
        locks: names
            .iter()
            .map(|name| acquire_all_request::Wanted { name: (*name).into(), mode: 0 })
            .collect(),
        request_id: request_id.into(),
        max_wait_ms,
        lease_ms: 600_000,
        ..Default::default()
    };
    let fence = group.acquire_all(all("first", &["foo"], Some(0))).await.unwrap().into_inner().fences[0];
    assert_eq!(
        code(&group.acquire_all(all("second", &NAMES, Some(50))).await.unwrap_err()),
        ErrorCode::Expired
    );
    let release = lock::v1::ReleaseRequest {
        primitive: named("foo"),
        request_id: "first".into(),
        fence,
        ..Default::default()
    };
    // It gets "bar" only if the second call has released it.
    let (third, released) =
        tokio::join!(group.acquire_all(all("third", &["foo", "bar"], Some(20_000))), locks.release(release));
    released.unwrap();
    for (name, fence) in ["foo", "bar"].into_iter().zip(third.unwrap().into_inner().fences) {
        let check = lock::v1::CheckFenceRequest { primitive: named(name), fence };
        assert!(locks.check_fence(check).await.unwrap().into_inner().current, "{name}");
    }
}

#[tokio::test]
async fn object_is_stored_only_after_its_last_message() {
    let (_cluster, nodes) = start().await;
    let mut group = GroupClient::new(nodes[0].clone());
    let object =
        Some(objects::v1::CommitRequest { primitive: named("foo"), name: "o".into(), ..Default::default() });
    let first = group::PutObjectRequest { object, data: vec![1; 300_000].into(), last: false };
    let get = group::GetObjectRequest { primitive: named("foo"), name: "o".into() };
    assert_eq!(code(&group.put_object(stream::iter([first.clone()])).await.unwrap_err()), ErrorCode::Invalid);
    assert_eq!(code(&group.get_object(get.clone()).await.unwrap_err()), ErrorCode::NotFound);
    let last = group::PutObjectRequest { object: None, data: vec![2; 300_000].into(), last: true };
    group.put_object(stream::iter([first, last])).await.unwrap();
    let content = group
        .get_object(get)
        .await
        .unwrap()
        .into_inner()
        .map_ok(|part| part.data.to_vec())
        .try_concat()
        .await;
    assert!(content.unwrap() == [[1; 300_000], [2; 300_000]].concat());
}

#[tokio::test]
async fn consumer_gets_no_more_messages_than_its_credit() {
    let (_cluster, nodes) = start().await;
    let receive = queue::v1::ReceiveRequest {
        primitive: named("foo"),
        count: 10,
        visibility_ms: 600_000,
        ..Default::default()
    };
    let (credit, requests) = mpsc::unbounded_channel();
    credit
        .send(group::ConsumeRequest {
            source: Some(consume_request::Source::Queue(receive)),
            credit: 2,
            stop: false,
        })
        .unwrap();
    let mut pushed = GroupClient::new(nodes[0].clone())
        .consume(UnboundedReceiverStream::new(requests))
        .await
        .unwrap()
        .into_inner();
    let mut next = async || {
        Some(Vec::from_iter(pushed.message().await.unwrap()?.messages.into_iter().map(|it| it.value)))
    };
    assert!(next().await.unwrap().is_empty());
    push(&nodes[0], "foo", &["1", "2", "3", "4"]).await;
    assert_eq!(next().await.unwrap(), ["1", "2"]);
    credit.send(group::ConsumeRequest { credit: 1, ..Default::default() }).unwrap();
    drop(credit);
    assert_eq!(next().await.unwrap(), ["3"]);
    assert_eq!(next().await, None);
}

#[tokio::test]
async fn batch_answers_each_call_and_withdraws_a_canceled_one() {
    let (_cluster, nodes) = start().await;
    let call = |tag, method: &str, request: Vec<u8>| group::Call {
        tag,
        method: method.into(),
        request: request.into(),
        // On a busy host, the last puts take longer than the default.
        timeout_ms: 120_000,
        ..Default::default()
    };
    let wait = queue::v1::ReceiveRequest {
        primitive: named("foo"),
        request_id: "r".into(),
        visibility_ms: 1_000,
        max_wait_ms: Some(600_000),
        ..Default::default()
    };
    let mut calls = vec![
        call(0, "/synod.queue.v1.Queue/Receive", wait.encode_to_vec()),
        call(1, "/synod.admin.v1.Admin/Status", Vec::new()),
        call(2, "/synod.map.v1.Map/Put", vec![0xFF]),
    ];
    calls.extend(
        (3..2_000).map(|tag| call(tag, "/synod.map.v1.Map/Put", put(&tag.to_string()).encode_to_vec())),
    );
    let (sender, requests) = mpsc::unbounded_channel();
    sender.send(group::BatchRequest { calls, canceled: Vec::new() }).unwrap();
    let mut responses = GroupClient::new(nodes[0].clone())
        .batch(UnboundedReceiverStream::new(requests))
        .await
        .unwrap()
        .into_inner();
    let mut codes = BTreeMap::new();
    while codes.len() < 1_999 {
        let results = responses.message().await.unwrap().unwrap().results;
        codes.extend(
            results.into_iter().map(|it| (it.tag, it.error.map(|error| ErrorCode::from_number(error.code)))),
        );
    }
    codes.retain(|_, code| code.is_some());
    assert_eq!(codes, [1, 2].map(|tag| (tag, Some(ErrorCode::Invalid))).into());

    sender.send(group::BatchRequest { calls: Vec::new(), canceled: vec![0] }).unwrap();
    drop(sender);
    assert_eq!(responses.map_ok(|response| response.results).try_concat().await.unwrap().len(), 1);
    let mut queues = QueueClient::new(nodes[1].clone());
    let len = queue::v1::LenRequest { primitive: named("foo") };
    eventually("no request waits", async || queues.len(len.clone()).await.unwrap().get_ref().waiting == 0)
        .await;
}

#[tokio::test]
async fn enter_has_no_effect_after_the_close_of_its_session() {
    let (_cluster, nodes) = start().await;
    let session = 0x019b5d3a_7c00_7d21_8f3e_5a1c9b0e4d27_u128.to_be_bytes().to_vec().into();
    let close = group::CloseSessionRequest { primitive: named("foo"), session };
    let mut election = ElectionClient::new(nodes[0].clone());
    for _ in 0..2 {
        GroupClient::new(nodes[0].clone()).close_session(close.clone()).await.unwrap();
        let enter = election::v1::EnterRequest { primitive: named("foo"), candidate: "late".into() };
        assert_eq!(
            code(&election.enter(in_session(1, enter)).await.unwrap_err()),
            ErrorCode::SessionNotFound
        );
    }
}

#[tokio::test]
async fn consumer_ends_after_its_stop_and_after_the_withdrawal_of_its_request() {
    let (_cluster, nodes) = start().await;
    let (primitive, request_id) = (named("foo"), "chosen".to_owned());
    let waiting = async || {
        let len = queue::v1::LenRequest { primitive: named("foo") };
        QueueClient::new(nodes[0].clone()).len(len).await.unwrap().into_inner().waiting
    };
    for is_stopped in [true, false] {
        let (primitive, request_id) = (primitive.clone(), request_id.clone());
        let withdraw = queue::v1::WithdrawRequest {
            primitive: primitive.clone(),
            request_id: request_id.clone(),
            ..Default::default()
        };
        let receive =
            queue::v1::ReceiveRequest { primitive, request_id, visibility_ms: 600_000, ..Default::default() };
        let ((requests, sent), source) =
            (mpsc::unbounded_channel(), Some(consume_request::Source::Queue(receive)));
        requests.send(group::ConsumeRequest { source, credit: 5, stop: false }).unwrap();
        let pushed =
            GroupClient::new(nodes[0].clone()).consume(UnboundedReceiverStream::new(sent)).await.unwrap();
        eventually("the request waits", async || waiting().await == 1).await;
        if is_stopped {
            requests.send(group::ConsumeRequest { stop: true, ..Default::default() }).unwrap();
        } else {
            QueueClient::new(nodes[1].clone()).withdraw(withdraw).await.unwrap();
        }
        let responses = synod_harness::soon("the end", pushed.into_inner().try_collect::<Vec<_>>()).await;
        let expected = if is_stopped {
            Ok(vec![group::ConsumeResponse::default()])
        } else {
            Err(ErrorCode::Unavailable)
        };
        assert_eq!((responses.map_err(|status| code(&status)), waiting().await), (expected, 0));
    }
}

#[tokio::test]
async fn call_beyond_the_waiting_ones_of_a_connection_gets_the_limit_and_others_continue() {
    let (cluster, nodes) = start().await;
    // A consumer without credit is the cheapest call that waits.
    let consume = async |channel: Channel| {
        let receive = queue::v1::ReceiveRequest { primitive: named("bar"), ..Default::default() };
        let first = group::ConsumeRequest {
            source: Some(consume_request::Source::Queue(receive)),
            ..Default::default()
        };
        let (requests, sent) = mpsc::unbounded_channel();
        requests.send(first).unwrap();
        GroupClient::new(channel).consume(UnboundedReceiverStream::new(sent)).await.map(|it| (requests, it))
    };
    let mut calls = Vec::new();
    for _ in 0..100 {
        calls.extend(
            futures::future::try_join_all((0..100).map(|_| consume(nodes[0].clone()))).await.unwrap(),
        );
    }
    let rejected = consume(nodes[0].clone()).await.unwrap_err();
    assert_eq!(code(&rejected), ErrorCode::ResourceExhausted);
    assert!(rejected.message().contains("at most 10000"), "{rejected}");
    push(&nodes[0], "bar", &["1"]).await;
    consume(cluster.channel(0).await).await.unwrap();
    calls.pop();
    eventually("a place is free", async || consume(nodes[0].clone()).await).await;
}
