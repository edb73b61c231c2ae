//! Transactions of maps, on one partition and over several.

use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt as _, TryStreamExt as _};
use synod_harness::soon;
use synod_proto::map::v1 as wire;
use synod_proto::map::v1::transact_request::Operation;
use synod_proto::map::v1::transact_request::operation::Operation as Part;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_types::{ErrorCode, PartitionId};

use super::cluster::{Cluster, LEASE, Shape};
use crate::map::{Change, TransactionResult};
use crate::{Consistency, Group, Map, Versioned};

async fn three_partitions() -> (Cluster, Group) {
    Cluster::with_group(Shape { nodes: 1, partitions: 3, ..Shape::default() }).await
}

/// One key on each partition.
fn spread(map: &Map) -> [String; 3] {
    [0, 1, 2].map(|partition| {
        let mut keys = (0..).map(|key| format!("k{key}"));
        keys.find(|key| map.partition_of(key) == PartitionId(partition)).unwrap()
    })
}

/// Prepares a transaction that puts "2" under each key. The keys are on the partitions 0, 1 and so on.
async fn prepare(map: &Map, keys: &[&String], timeout_ms: u64) -> wire::Transaction {
    let mut transaction = None;
    for (partition, key) in keys.iter().enumerate() {
        let put = wire::PutRequest { key: (*key).clone(), value: "2".into(), ..Default::default() };
        let operations = vec![Operation { operation: Some(Part::Put(put)), number: 0 }];
        let request = wire::PrepareRequest { transaction, operations, timeout_ms };
        let partition = PartitionId(u32::try_from(partition).unwrap());
        let prepared: wire::PrepareResponse =
            map.handle.write(partition, Write::MapPrepare(request)).await.unwrap();
        transaction = prepared.transaction;
    }
    transaction.unwrap()
}

/// As [`prepare`], and commits the transaction. The client stops before it has told partition 1.
async fn commit_and_stop(map: &Map, keys: &[&String], timeout_ms: u64) {
    let begun_at = prepare(map, keys, timeout_ms).await.begun_at;
    let decide = wire::DecideRequest { begun_at, commit: true, participants: vec![1] };
    let _: wire::OutcomeResponse = map.handle.write(PartitionId(0), Write::MapDecide(decide)).await.unwrap();
}

#[tokio::test]
async fn transaction_on_one_partition_is_atomic() {
    let (_cluster, group) = three_partitions().await;
    let map = group.map("m");
    let home = map.partition_of("a");
    let keys: Vec<_> =
        (0..).map(|key| format!("{key}")).filter(|key| map.partition_of(key) == home).take(3).collect();

    assert_eq!(map.transaction().commit().await.unwrap(), []);
    let version = map.put("a", "1").await.unwrap().version;
    let results = map
        .transaction()
        .check("a", version)
        .check_absent(&keys[2])
        .insert(&keys[0], "x")
        .put(&keys[1], "y")
        .ttl(Duration::from_secs(60))
        .commit()
        .await
        .unwrap();
    assert_eq!(
        results[0],
        TransactionResult {
            version: Some(version),
            previous: Some(Versioned { value: "1".into(), version })
        }
    );
    assert_eq!((results[1].version, &results[1].previous), (None, &None));
    assert!(results[2].version > Some(version));

    let code = |error: crate::Error| error.code();
    let failing = map.transaction().remove("a").if_version(version).update(&keys[2], "z");
    let error = failing.commit().await.unwrap_err();
    assert_eq!(error.code(), ErrorCode::NotFound);
    assert!(error.to_string().starts_with("operation 2"), "{error}");
    assert_eq!(map.get("a").await.unwrap().unwrap().version, version, "nothing was done");
    let twice = map.transaction().put("a", "1").remove("a").commit().await;
    assert_eq!(twice.map_err(code), Err(ErrorCode::Conflict));
    let misused = map.transaction().insert("b", "1").if_version(version).commit().await;
    assert_eq!(misused.map_err(code), Err(ErrorCode::Invalid));
}

#[tokio::test]
async fn transaction_over_several_partitions_is_atomic() {
    let (_cluster, group) = three_partitions().await;
    let map = group.map("m");
    let [a, b, c] = spread(&map);
    let version = map.put(&b, "old").await.unwrap().version;
    let mut events = map.events().await.unwrap();
    let results =
        map.transaction().put(&c, "1").update(&b, "2").if_version(version).get(&a).commit().await.unwrap();
    assert_eq!(results[1].previous, Some(Versioned { value: "old".into(), version }));
    assert_eq!(results[2], TransactionResult::default());
    for (key, value, result) in [(&c, "1", &results[0]), (&b, "2", &results[1])] {
        let found = map.get(key).await.unwrap().unwrap();
        assert_eq!((&*found.value, Some(found.version)), (value.as_bytes(), result.version));
    }
    let sequential = map.clone().consistency(Consistency::Sequential);
    assert_eq!(sequential.get(&b).await.unwrap().unwrap().value, "2", "own writes are visible");
    for _ in 0..2 {
        let event = soon("an event", events.next()).await.unwrap().unwrap();
        assert!(matches!(event.change, Change::Inserted { .. } | Change::Updated { .. }), "{event:?}");
    }

    let failed = map.transaction().put(&a, "3").put(&b, "3").if_version(version).commit().await.unwrap_err();
    assert_eq!((failed.code(), failed.may_have_happened()), (ErrorCode::Conflict, false));
    assert!(failed.to_string().starts_with("operation 2"), "{failed}");
    assert_eq!(map.get(&a).await.unwrap(), None);
    map.put(&a, "4").await.unwrap();
    assert_eq!(map.len().await.unwrap(), 3);
    assert_eq!(map.clear().await.unwrap(), 3);
}

#[tokio::test]
async fn keys_of_an_abandoned_transaction_can_be_read_at_once_and_written_after_its_timeout() {
    let (_cluster, group) = three_partitions().await;
    let abandon = async |name: &str, timeout_ms| {
        let map = group.map(name);
        let [a, b, _] = spread(&map);
        map.put(&a, "1").await.unwrap();
        map.put(&b, "1").await.unwrap();
        prepare(&map, &[&a, &b], timeout_ms).await;
        (map, a, b)
    };
    let (map, _, b) = abandon("long", 60_000).await;
    assert_eq!(map.get(&b).await.unwrap().unwrap().value, "1");
    assert_eq!(map.clone().consistency(Consistency::Sequential).len().await.unwrap(), 2);
    let error = map.request_timeout(LEASE).put(&b, "3").await.unwrap_err();
    assert_eq!((error.code(), error.may_have_happened()), (ErrorCode::Locked, false), "{error}");

    let (map, a, b) = abandon("short", 1_000).await;
    assert_eq!(map.put(&b, "3").await.unwrap().previous.unwrap().value, "1");
    let entries: Vec<_> = map.entries().try_collect().await.unwrap();
    assert_eq!(entries.len(), 2);
    assert_eq!(map.get(&a).await.unwrap().unwrap().value, "1");
}

#[tokio::test]
async fn sequential_read_never_returns_less_than_an_earlier_read() {
    let (_cluster, group) = three_partitions().await;
    let map = group.map("m");
    let sequential = map.clone().consistency(Consistency::Sequential);
    let [a, b, _] = spread(&map);
    commit_and_stop(&map, &[&a, &b], 60_000).await;
    assert_eq!(sequential.len().await.unwrap(), 2);
    assert_eq!(map.get(&b).await.unwrap().unwrap().value, "2");
    assert_eq!(sequential.get(&b).await.unwrap().unwrap().value, "2");

    commit_and_stop(&group.map("other"), &[&a, &b], 60_000).await;
    let other = group.map("other").consistency(Consistency::Sequential);
    assert_eq!(other.get(&b).await.unwrap().unwrap().value, "2");
    let entries: Vec<_> = other.entries().try_collect().await.unwrap();
    assert_eq!(entries.len(), 2);
}

#[tokio::test]
async fn leaders_end_a_transaction_whose_client_has_stopped() {
    let (_cluster, group) = three_partitions().await;
    let map = group.map("m");
    let [a, b, _] = spread(&map);
    let mut events = map.events().key(&b).await.unwrap();
    commit_and_stop(&map, &[&a, &b], 3_000).await;
    let event = soon("the change of the other partition", events.next()).await.unwrap().unwrap();
    assert_eq!(event.change.key(), b);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_transfers_never_change_the_sum() {
    const EACH: u64 = 100;
    let (cluster, group) = three_partitions().await;
    let map = group.map("accounts");
    let keys = spread(&map);
    for key in &keys {
        map.put(key, EACH.to_string()).await.unwrap();
    }
    let number = |found: Option<Versioned>| -> u64 {
        std::str::from_utf8(&found.unwrap().value).unwrap().parse().unwrap()
    };
    let clients = (0..6).map(|client| {
        let (cluster, keys) = (&cluster, &keys);
        async move {
            let map = cluster.group().await.map("accounts");
            for round in 0..15 {
                let (from, to) = (&keys[(client + round) % 3], &keys[(client + round * 2 + 1) % 3]);
                if from == to {
                    let read = map.transaction().get(&keys[0]).get(&keys[1]).get(&keys[2]).commit().await;
                    let sum: u64 = read.unwrap().into_iter().map(|result| number(result.previous)).sum();
                    assert_eq!(sum, 3 * EACH);
                    continue;
                }
                let (payer, payee) = (map.get(from).await.unwrap(), map.get(to).await.unwrap());
                let versions = [&payer, &payee].map(|found| found.as_ref().unwrap().version);
                let transfer = map
                    .transaction()
                    .put(from, (number(payer) - 1).to_string())
                    .if_version(versions[0])
                    .put(to, (number(payee) + 1).to_string())
                    .if_version(versions[1]);
                if let Err(error) = transfer.commit().await {
                    assert_eq!(error.code(), ErrorCode::Conflict, "{error}");
                }
            }
        }
    });
    join_all(clients).await;
    let entries: Vec<_> = map.entries().try_collect().await.unwrap();
    let sum: u64 =
        entries.into_iter().map(|it| number(Some(Versioned { value: it.value, version: it.version }))).sum();
    assert_eq!(sum, 3 * EACH);
}
