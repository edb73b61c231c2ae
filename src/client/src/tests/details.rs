//! Tests of ages, sizes and TTLs, and of the deprecated methods that return them.
#![allow(deprecated)]

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use synod_proto::keyspace::v1::import_request::{Begin, Step};
use synod_proto::keyspace::v1::{ExportRequest, ImportRequest};

use crate::queue::Message;
use crate::{Client, PrimitiveKind};

const HOUR: Duration = Duration::from_secs(3_600);

fn is_about_an_hour(left: Duration) -> bool {
    (HOUR / 2..=HOUR).contains(&left)
}

#[tokio::test]
async fn details_have_the_ages_of_holders_and_waiters() {
    let client = Client::embedded().partitions(1).await.unwrap();
    let group = client.default_group().await.unwrap();
    let (lock, semaphore) = (group.lock("deploy"), group.semaphore("uploads").limit(3));
    let guard = lock.acquire().await.unwrap();
    let mut events = lock.events().await.unwrap();
    tokio::spawn(lock.acquire().metadata("second").into_future());
    events.next().await.unwrap().unwrap();

    let details = lock.details().await.unwrap();
    let (first, second) = (&details.holders[0], &details.queue[0]);
    assert_eq!((first.holder.fence, &*second.waiter.metadata), (guard.fence(), "second"));
    assert!(first.held.unwrap() >= second.waited.unwrap());
    assert!(lock.status_with_ages().await.unwrap().queue[0].waited_ms.is_some());

    let _permits = semaphore.acquire().permits(2).await.unwrap();
    let first = &semaphore.details().await.unwrap().holders[0];
    assert_eq!((first.holder.permits, first.held.is_some()), (2, true));
    assert_eq!(semaphore.status_with_ages().await.unwrap().holders[0].permits, 2);
}

#[tokio::test]
async fn usage_and_ttls_cover_all_partitions() {
    let client = Client::embedded().partitions(3).await.unwrap();
    let group = client.default_group().await.unwrap();
    let (map, hash, keys) = (group.map("users"), group.hash("roles"), ["a", "b", "c", "d", "e", "f"]);
    for key in keys {
        map.put(key, "1").ttl(HOUR).await.unwrap();
    }
    map.put("permanent", "1").await.unwrap();
    let found = group.primitive_details(None).await.unwrap().remove(0);
    assert!(found.description.partitions.len() > 1);
    assert_eq!(found.usage.unwrap().length, Some(7));
    assert_eq!(group.primitives_with_usage(None).await.unwrap(), [(found.description, found.usage)]);

    let check = |ttls: BTreeMap<String, Duration>| {
        assert!(ttls.keys().eq(keys) && ttls.values().copied().all(is_about_an_hour), "{ttls:?}");
    };
    let asked: Vec<String> = keys.into_iter().chain(["permanent", "missing"]).map(Into::into).collect();
    check(group.ttls_left(PrimitiveKind::Map, "users", &asked).await.unwrap());
    hash.set("alice", keys.map(|field| (field, "1"))).ttl(HOUR).await.unwrap();
    check(hash.ttls_left("alice", &asked).await.unwrap());
    check(group.ttls(PrimitiveKind::Hash, "roles", Some("alice"), asked).await.unwrap());
}

#[tokio::test]
async fn listing_of_a_queue_has_the_ttls() {
    let client = Client::embedded().partitions(1).await.unwrap();
    let queue = client.default_group().await.unwrap().queue("jobs");
    queue.push(["a"]).ttl(HOUR).await.unwrap();
    queue.push(["b"]).await.unwrap();
    let ready: Vec<_> = queue.messages_with_ttls().try_collect().await.unwrap();
    assert_eq!(Vec::from_iter(ready.iter().map(|it| it.ttl_left.map(is_about_an_hour))), [Some(true), None]);
    let listed: Vec<Message> = queue.list::<Message>(false).try_collect().await.unwrap();
    assert_eq!(listed, Vec::from_iter(ready.into_iter().map(|it| it.message)));
    assert_eq!(queue.list::<Message>(true).count().await, 0);
}

#[tokio::test]
async fn deprecated_methods_begin_an_import_and_export_a_keyspace() {
    let client = Client::embedded().partitions(1).await.unwrap();
    let group = client.default_group().await.unwrap();
    let begin = ImportRequest {
        import_id: 0,
        run: 0,
        step: Some(Step::Begin(Begin { revision: 5, compacted_revision: 1 })),
    };
    assert_ne!(group.keyspace("copy").import_step(begin).await.unwrap().import_id, 0);
    let keyspace = group.keyspace("etcd");
    keyspace.put("a", "1").await.unwrap();
    assert_eq!(keyspace.export_page(ExportRequest::default()).await.unwrap().records.len(), 1);
}
