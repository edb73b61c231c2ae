//! Unary calls for all primitive types, sent to every node.

use futures::TryStreamExt as _;
use synod_proto::counter::v1 as counter;
use synod_proto::election::v1 as election;
use synod_proto::election::v1::election_client::ElectionClient;
use synod_proto::map::v1 as map;
use synod_proto::map::v1::map_client::MapClient;
use synod_proto::map::v1::transact_request::{Operation, operation};
use synod_proto::primitive::v1::Fence;
use synod_proto::session::v1::OpenRequest;
use synod_proto::session::v1::session_client::SessionClient;
use synod_proto::set::v1 as set;
use synod_proto::set::v1::set_client::SetClient;
use synod_proto::value::v1 as value;
use synod_proto::value::v1::value_client::ValueClient;
use synod_types::{PartitionId, partition_of_new_group};
use tonic::{Code, Request};

use super::*;

/// The partition of a primitive's name or key.
fn partition_of(name: &str, partitions: u32) -> u32 {
    let PartitionId(partition_of) = partition_of_new_group(name.as_bytes(), partitions);
    partition_of
}

#[tokio::test]
async fn counter_counts_through_every_node() {
    let cluster = Cluster::of_partitions(3, 2).await;
    for number in 0..3 {
        let mut client = cluster.counter(number).await;
        for _ in 0..5 {
            increment(&mut client, "hits").await.unwrap();
        }
    }
    let mut client = cluster.counter(0).await;
    assert_eq!(count(&mut client, "hits").await, 15);
    let set = counter::SetRequest { primitive: named("hits"), value: 7 };
    let set = client.set(set).await.unwrap().into_inner();
    assert_eq!((set.value, set.previous), (7, 15));
    let update = |expected| counter::UpdateRequest { primitive: named("hits"), expected, value: 9 };
    assert_eq!(client.update(update(7)).await.unwrap().into_inner().value, 9);
    assert_eq!(code(&client.update(update(7)).await.unwrap_err()), ErrorCode::Conflict);
    let decrement = counter::DecrementRequest { primitive: named("hits"), delta: 4, wrap: false };
    assert_eq!(client.decrement(decrement).await.unwrap().into_inner().value, 5);
    cluster.assert_consistent().await;
}

#[tokio::test]
async fn value_can_be_set_updated_and_deleted() {
    let cluster = Cluster::of_partitions(1, 1).await;
    let mut client = ValueClient::new(cluster.channel(0).await);
    let primitive = || named("motto");
    let get = || value::GetRequest { primitive: primitive() };
    assert_eq!(code(&client.get(get()).await.unwrap_err()), ErrorCode::NotFound);
    let insert = || value::InsertRequest { primitive: primitive(), value: "a".into(), ttl_ms: None };
    let first = client.insert(insert()).await.unwrap().into_inner().version;
    let error = client.insert(insert()).await.unwrap_err();
    assert_eq!((code(&error), error.code()), (ErrorCode::AlreadyExists, Code::AlreadyExists));
    let request = value::SetRequest { primitive: primitive(), value: "b".into(), ttl_ms: None };
    let set = client.set(request).await.unwrap().into_inner();
    assert_eq!(set.previous.unwrap().version, first);
    let update = |expected_version| value::UpdateRequest {
        primitive: primitive(),
        value: "c".into(),
        ttl_ms: None,
        expected_version,
    };
    assert_eq!(code(&client.update(update(first)).await.unwrap_err()), ErrorCode::Conflict);
    let updated = client.update(update(set.version)).await.unwrap().into_inner();
    let got = client.get(get()).await.unwrap().into_inner();
    assert_eq!((got.value, got.version), ("c".into(), updated.version));
    let delete = value::DeleteRequest { primitive: primitive(), expected_version: 0 };
    assert_eq!(client.delete(delete).await.unwrap().into_inner().previous.unwrap().value, "c");
}

#[tokio::test]
async fn map_is_distributed_over_all_partitions() {
    const PARTITIONS: u32 = 3;
    let cluster = Cluster::of_partitions(3, PARTITIONS).await;
    let mut client = MapClient::new(cluster.channel(1).await);
    let primitive = || named("users");
    let keys: Vec<_> = (0..60).map(|number| format!("key-{number:02}")).collect();
    for key in &keys {
        let request = map::PutRequest {
            primitive: primitive(),
            key: key.clone(),
            value: "v".into(),
            ..Default::default()
        };
        client.put(request).await.unwrap();
    }
    let mut client = MapClient::new(cluster.channel(2).await);
    for key in &keys {
        let request = map::GetRequest { primitive: primitive(), key: key.clone(), ..Default::default() };
        assert_eq!(client.get(request).await.unwrap().into_inner().value, "v");
    }
    let mut listed = Vec::new();
    for partition in 0..PARTITIONS {
        let request =
            map::LenRequest { primitive: primitive(), partition: Some(partition), ..Default::default() };
        let entries = client.len(request).await.unwrap().into_inner().entries;
        let request = map::ListRequest {
            primitive: primitive(),
            partition: Some(partition),
            prefix: "key-".into(),
            ..Default::default()
        };
        let chunks: Vec<_> = client.list(request).await.unwrap().into_inner().try_collect().await.unwrap();
        let here: Vec<_> =
            chunks.into_iter().flat_map(|chunk| chunk.entries).map(|entry| entry.key).collect();
        assert_eq!(here.len() as u64, entries);
        assert!(here.iter().all(|key| partition_of(key, PARTITIONS) == partition));
        listed.extend(here);
    }
    listed.sort();
    assert_eq!(listed, keys);

    let request = map::ClearRequest { primitive: primitive(), partition: Some(0) };
    let removed = client.clear(request).await.unwrap().into_inner().removed;
    assert_eq!(removed, keys.iter().filter(|key| partition_of(key, PARTITIONS) == 0).count() as u64);
    cluster.assert_consistent().await;
}

#[tokio::test]
async fn map_supports_conditional_writes_and_transactions() {
    let cluster = Cluster::of_partitions(1, 3).await;
    let mut client = MapClient::new(cluster.channel(0).await);
    let primitive = || named("users");
    let insert = |key: &str| map::InsertRequest {
        primitive: primitive(),
        key: key.into(),
        value: "a".into(),
        ttl_ms: None,
    };
    let version = client.insert(insert("k")).await.unwrap().into_inner().version;
    assert_eq!(code(&client.insert(insert("k")).await.unwrap_err()), ErrorCode::AlreadyExists);
    let update = |expected_version| map::UpdateRequest {
        primitive: primitive(),
        key: "k".into(),
        value: "b".into(),
        ttl_ms: None,
        expected_version,
    };
    let updated = client.update(update(version)).await.unwrap().into_inner();
    assert_eq!(updated.previous.unwrap().value, "a");
    assert_eq!(code(&client.update(update(version)).await.unwrap_err()), ErrorCode::Conflict);
    let remove =
        |key: &str| map::RemoveRequest { primitive: primitive(), key: key.into(), expected_version: 0 };
    assert_eq!(client.remove(remove("k")).await.unwrap().into_inner().removed.unwrap().value, "b");
    assert_eq!(code(&client.remove(remove("k")).await.unwrap_err()), ErrorCode::NotFound);

    let same = |partition| {
        (0..).map(|number| format!("t{number}")).filter(move |key| partition_of(key, 3) == partition)
    };
    let put = |key: String| Operation {
        number: 0,
        operation: Some(operation::Operation::Put(map::PutRequest {
            key,
            value: "t".into(),
            ..Default::default()
        })),
    };
    let transact = |operations| map::TransactRequest { primitive: primitive(), operations };
    let together = same(2).take(3).map(put).collect();
    assert_eq!(client.transact(transact(together)).await.unwrap().into_inner().results.len(), 3);
    let apart = same(1).take(1).chain(same(2).take(1)).map(put).collect();
    let mut of_session = Request::new(transact(apart));
    of_session.metadata_mut().insert("synod-session", 1.into());
    of_session.metadata_mut().insert("synod-sequence", 1.into());
    assert_eq!(code(&client.transact(of_session).await.unwrap_err()), ErrorCode::Invalid);
    let apart = same(1).take(1).chain(same(2).take(1)).map(put).collect();
    assert_eq!(client.transact(transact(apart)).await.unwrap().into_inner().results.len(), 2);
    for partition in [1, 2] {
        let request =
            map::LenRequest { primitive: primitive(), partition: Some(partition), ..Default::default() };
        assert_ne!(client.len(request).await.unwrap().into_inner().entries, 0, "{partition}");
    }
    assert!(client.transact(transact(Vec::new())).await.unwrap().into_inner().results.is_empty());
}

/// A reference to a primitive, with the fencing token of a lock.
fn fenced(name: &str, lock: &str, fence: u64) -> Option<PrimitiveReference> {
    Some(PrimitiveReference { if_fence: Some(Fence { lock: lock.into(), fence }), ..named(name).unwrap() })
}

#[tokio::test]
async fn if_fence_rejects_outdated_tokens_through_every_node() {
    let cluster = Cluster::of_partitions(3, 1).await;
    let add = |lock: &str, fence| IncrementRequest {
        primitive: fenced("hits", lock, fence),
        delta: 1,
        wrap: false,
    };
    let mut first = cluster.counter(0).await;
    first.increment(add("deploy", 7)).await.unwrap();
    for number in 0..3 {
        let mut client = cluster.counter(number).await;
        assert_eq!(code(&client.increment(add("deploy", 6)).await.unwrap_err()), ErrorCode::NotHeld);
        client.increment(add("deploy", 7)).await.unwrap();
    }
    // Each lock has its own tokens.
    first.increment(add("other", 1)).await.unwrap();
    assert_eq!(code(&first.increment(add("", 7)).await.unwrap_err()), ErrorCode::Invalid);
    assert_eq!(count(&mut first, "hits").await, 5);
    cluster.assert_consistent().await;
}

#[tokio::test]
async fn if_fence_applies_to_every_partition_of_a_transaction() {
    let cluster = Cluster::of_partitions(1, 2).await;
    let mut client = MapClient::new(cluster.channel(0).await);
    let keys = [0, 1].map(|partition| {
        (0..100).map(|number| format!("k{number}")).find(|key| partition_of(key, 2) == partition).unwrap()
    });
    let put = |key: &str| map::PutRequest { key: key.into(), value: "v".into(), ..Default::default() };
    let part = |key: &str| Operation { number: 0, operation: Some(operation::Operation::Put(put(key))) };
    let transact = |fence| map::TransactRequest {
        primitive: fenced("users", "deploy", fence),
        operations: vec![part(&keys[0]), part(&keys[1])],
    };
    // Only the second partition knows the newer token.
    client.put(map::PutRequest { primitive: fenced("users", "deploy", 7), ..put(&keys[1]) }).await.unwrap();
    assert_eq!(code(&client.transact(transact(6)).await.unwrap_err()), ErrorCode::NotHeld);
    let get = || map::GetRequest { primitive: named("users"), key: keys[0].clone(), ..Default::default() };
    assert_eq!(code(&client.get(get()).await.unwrap_err()), ErrorCode::NotFound);
    client.transact(transact(7)).await.unwrap();
    assert_eq!(client.get(get()).await.unwrap().into_inner().value, "v");
}

#[tokio::test]
async fn set_contains_each_element_once() {
    let cluster = Cluster::of_partitions(1, 2).await;
    let mut client = SetClient::new(cluster.channel(0).await);
    let primitive = || named("tags");
    let add =
        |element: &str| set::AddRequest { primitive: primitive(), element: element.into(), ttl_ms: None };
    assert!(client.add(add("red")).await.unwrap().into_inner().added);
    assert!(!client.add(add("red")).await.unwrap().into_inner().added);
    let contains = |element: &str| set::ContainsRequest { primitive: primitive(), element: element.into() };
    assert!(client.contains(contains("red")).await.unwrap().into_inner().contains);
    assert!(!client.contains(contains("blue")).await.unwrap().into_inner().contains);
    let partition = partition_of("red", 2);
    let list = set::ListRequest { primitive: primitive(), partition: Some(partition), ..Default::default() };
    let chunks: Vec<_> = client.list(list).await.unwrap().into_inner().try_collect().await.unwrap();
    assert_eq!(chunks.iter().flat_map(|chunk| &chunk.elements).collect::<Vec<_>>(), ["red"]);
    let len = set::LenRequest { primitive: primitive(), partition: Some(partition) };
    assert_eq!(client.len(len).await.unwrap().into_inner().elements, 1);
    let remove = set::RemoveRequest { primitive: primitive(), element: "red".into() };
    assert!(client.remove(remove).await.unwrap().into_inner().removed);
    let clear = set::ClearRequest { primitive: primitive(), partition: Some(partition) };
    assert_eq!(client.clear(clear).await.unwrap().into_inner().removed, 0);
}

#[tokio::test]
async fn election_orders_candidates_and_changes_leaders() {
    let cluster = Cluster::of_partitions(3, 2).await;
    let primitive = || named("boss");
    let mut sessions = SessionClient::new(cluster.channel(0).await);
    let open = OpenRequest {
        group: GROUP.into(),
        partition: partition_of("boss", 2),
        timeout_ms: 60_000,
        client: String::new(),
    };
    let session = sessions.open(open).await.unwrap().into_inner().session_id;
    let mut client = ElectionClient::new(cluster.channel(1).await);
    let enter =
        |candidate: &str| election::EnterRequest { primitive: primitive(), candidate: candidate.into() };
    assert_eq!(code(&client.enter(enter("a")).await.unwrap_err()), ErrorCode::Invalid, "no session");
    for (sequence, candidate) in [(1, "a"), (2, "b"), (3, "c")] {
        let mut request = Request::new(enter(candidate));
        request.metadata_mut().insert("synod-session", session.into());
        request.metadata_mut().insert("synod-sequence", sequence.into());
        client.enter(request).await.unwrap();
    }
    let mut last = 0;
    let mut check = |term: Option<election::Term>, leader: &str, queue: &[&str], is_new: bool| {
        let term = term.unwrap();
        assert_eq!(
            (term.leader.as_str(), &term.queue[..]),
            (leader, &queue.iter().map(|c| c.to_string()).collect::<Vec<_>>()[..])
        );
        assert_eq!(term.id > last, is_new, "each leader has a greater term");
        last = term.id;
    };
    let candidate = |candidate: &str| (primitive(), candidate.to_owned());
    let get = election::GetRequest { primitive: primitive() };
    check(client.get(get).await.unwrap().into_inner().term, "a", &["b", "c"], true);
    let (primitive, c) = candidate("c");
    let promote = election::PromoteRequest { primitive: primitive.clone(), candidate: c.clone() };
    check(client.promote(promote).await.unwrap().into_inner().term, "a", &["c", "b"], false);
    let anoint = election::AnointRequest { primitive: primitive.clone(), candidate: c.clone() };
    check(client.anoint(anoint).await.unwrap().into_inner().term, "c", &["a", "b"], true);
    let demote = election::DemoteRequest { primitive: primitive.clone(), candidate: c.clone() };
    check(client.demote(demote).await.unwrap().into_inner().term, "a", &["c", "b"], true);
    let evict = election::EvictRequest { primitive: primitive.clone(), candidate: c };
    check(client.evict(evict).await.unwrap().into_inner().term, "a", &["b"], false);
    let mut withdraw = Request::new(election::WithdrawRequest { primitive, candidate: "a".into() });
    withdraw.metadata_mut().insert("synod-session", session.into());
    withdraw.metadata_mut().insert("synod-sequence", 4.into());
    check(client.withdraw(withdraw).await.unwrap().into_inner().term, "b", &[], true);
}

#[tokio::test]
async fn first_write_creates_primitive_and_reserves_its_name() {
    let existing = |name: &str| Some(PrimitiveReference { existing: true, ..named(name).unwrap() });
    let cluster = Cluster::of_partitions(1, 3).await;
    let mut counters = cluster.counter(0).await;
    assert_eq!(count(&mut counters, "users").await, 0, "creates nothing");
    let increment = counter::IncrementRequest { primitive: existing("users"), delta: 1, wrap: false };
    assert_eq!(counters.increment(increment).await.unwrap_err().code(), Code::NotFound);
    super::increment(&mut counters, "users").await.unwrap();
    let mut maps = MapClient::new(cluster.channel(0).await);
    for partition in 0..3 {
        let request =
            map::LenRequest { primitive: named("users"), partition: Some(partition), ..Default::default() };
        assert_eq!(code(&maps.len(request).await.unwrap_err()), ErrorCode::Forbidden, "{partition}");
    }
    let get = |name| counter::GetRequest { primitive: existing(name) };
    assert_eq!(counters.get(get("users")).await.unwrap().into_inner().value, 1);
    let missing = counters.get(get("missing")).await.unwrap_err();
    assert_eq!((code(&missing), missing.code()), (ErrorCode::UnknownPrimitive, Code::NotFound));
    let list = map::ListRequest { primitive: existing("missing"), partition: Some(0), ..Default::default() };
    assert_eq!(maps.list(list).await.unwrap_err().code(), Code::NotFound);
    // The same name in another application is a different primitive.
    let other = Some(PrimitiveReference { application: "other".into(), ..named("users").unwrap() });
    let len = map::LenRequest { primitive: other, partition: Some(0), ..Default::default() };
    assert_eq!(maps.len(len).await.unwrap().into_inner().entries, 0);
}

#[tokio::test]
async fn invalid_and_misdirected_calls_are_rejected_with_reason() {
    let mut cluster = Cluster::new(1).await;
    cluster.settings.partitions = 2;
    cluster.bootstrap(0).await;
    cluster.leader().await;
    let mut client = cluster.counter(0).await;
    let elsewhere = (0..).map(|number| format!("c{number}")).find(|name| partition_of(name, 2) == 1).unwrap();
    let error = increment(&mut client, &elsewhere).await.unwrap_err();
    assert_eq!((code(&error), error.code()), (ErrorCode::WrongPartition, Code::FailedPrecondition));
    assert_eq!(
        error.message(),
        "partition 1 of group \"default/sample\" is not hosted on this node: connect to a node that hosts it"
    );
    let mut maps = MapClient::new(cluster.channel(0).await);
    let len = map::LenRequest { primitive: named("m"), partition: Some(2), ..Default::default() };
    let error = maps.len(len).await.unwrap_err();
    assert_eq!((code(&error), error.message()), (ErrorCode::Invalid, "invalid partition 2: use 0 to 1"));

    let reference = |group: &str, name: &str| {
        Some(PrimitiveReference { group: group.into(), name: name.into(), ..Default::default() })
    };
    let long = "x".repeat(300);
    for (primitive, expected) in [
        (None, ErrorCode::Invalid),
        (reference("", ""), ErrorCode::Invalid),
        (reference("", "a\nb"), ErrorCode::Invalid),
        (reference("", &long), ErrorCode::Invalid),
        (reference("missing", "hits"), ErrorCode::NotFound),
        (reference("default/missing", "hits"), ErrorCode::NotFound),
    ] {
        let error = client.get(counter::GetRequest { primitive }).await.unwrap_err();
        assert_eq!(code(&error), expected, "{error}");
        assert!(error.message().len() < 300, "{error}");
    }
    for group in ["", "sample", GROUP] {
        let here = (0..).map(|number| format!("c{number}")).find(|name| partition_of(name, 2) == 0).unwrap();
        client.get(counter::GetRequest { primitive: reference(group, &here) }).await.unwrap();
    }
}

#[tokio::test]
async fn calls_continue_after_leader_crash() {
    let mut cluster = Cluster::of_partitions(3, 1).await;
    let leader = cluster.leader().await;
    let mut client = cluster.counter((leader + 1) % 3).await;
    for expected in 1..=10 {
        assert_eq!(increment(&mut client, "hits").await.unwrap(), expected);
    }
    // Dropped without a graceful shutdown, so leadership is not handed over.
    drop(cluster.nodes.remove(&leader));
    let value = eventually("a write succeeds", async || increment(&mut client, "hits").await).await;
    assert!(value >= 11, "{value}");
}

#[tokio::test]
async fn call_without_majority_fails_at_its_deadline() {
    let mut cluster = Cluster::of_partitions(3, 1).await;
    let leader = cluster.leader().await;
    let mut client = cluster.counter(leader).await;
    increment(&mut client, "hits").await.unwrap();
    for number in (0..3).filter(|number| *number != leader) {
        drop(cluster.nodes.remove(&number));
    }
    tokio::time::pause();
    let begin = Instant::now();
    let mut request = Request::new(IncrementRequest { primitive: named("hits"), delta: 1, wrap: false });
    request.set_timeout(Duration::from_millis(400));
    let failed = client.increment(request).await.unwrap_err();
    assert!(begin.elapsed() < Duration::from_secs(3), "{failed}");
    assert!(WireError::from_status(&failed).may_have_happened, "{failed}");
}
