//! Tests of ages, sizes and TTLs.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};

use crate::queue::JobState;
use crate::{Client, PrimitiveKind};

const HOUR: Duration = Duration::from_secs(3_600);

fn is_about_an_hour(left: Duration) -> bool {
    (HOUR / 2..=HOUR).contains(&left)
}

#[tokio::test]
async fn status_has_the_ages_of_holders_and_waiters() {
    let client = Client::embedded().partitions(1).await.unwrap();
    let group = client.default_group().await.unwrap();
    let (lock, semaphore) = (group.lock("deploy"), group.semaphore("uploads").limit(3));
    let guard = lock.acquire().await.unwrap();
    let mut events = lock.events().await.unwrap();
    tokio::spawn(lock.acquire().metadata("second").into_future());
    events.next().await.unwrap().unwrap();

    let status = lock.status().await.unwrap();
    let (first, second) = (&status.holders[0], &status.queue[0]);
    assert_eq!((first.fence, &*second.metadata), (guard.fence(), "second"));
    assert!(first.held.unwrap() >= second.waited.unwrap());

    let _permits = semaphore.acquire().permits(2).await.unwrap();
    let first = &semaphore.status().await.unwrap().holders[0];
    assert_eq!((first.permits, first.held.is_some()), (2, true));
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
    let found = group.primitives(None).await.unwrap().remove(0);
    assert!(found.partitions.len() > 1);
    assert_eq!(found.usage.unwrap().length, Some(7));
    assert_eq!(group.primitive(PrimitiveKind::Map, "users").await.unwrap(), Some(found));
    assert_eq!(group.primitive(PrimitiveKind::Map, "missing").await.unwrap(), None);

    let check = |ttls: BTreeMap<String, Duration>| {
        assert!(ttls.keys().eq(keys) && ttls.values().copied().all(is_about_an_hour), "{ttls:?}");
    };
    let asked: Vec<String> = keys.into_iter().chain(["permanent", "missing"]).map(Into::into).collect();
    check(group.ttls_left(PrimitiveKind::Map, "users", &asked).await.unwrap());
    hash.set("alice", keys.map(|field| (field, "1"))).ttl(HOUR).await.unwrap();
    check(hash.ttls_left("alice", &asked).await.unwrap());
}

#[tokio::test]
async fn listing_of_a_queue_has_the_ttls() {
    let client = Client::embedded().partitions(1).await.unwrap();
    let queue = client.default_group().await.unwrap().queue("jobs");
    queue.push(["a"]).ttl(HOUR).await.unwrap();
    queue.push(["b"]).await.unwrap();
    let ready: Vec<_> = queue.jobs(JobState::Ready).try_collect().await.unwrap();
    assert_eq!(
        Vec::from_iter(ready.iter().map(|job| job.ttl_left.map(is_about_an_hour))),
        [Some(true), None]
    );
    assert_eq!(queue.jobs(JobState::Dead).count().await, 0);
}
