//! Tests of the types whose data is more than one value under a key.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures::{FutureExt as _, TryStreamExt as _};
use synod_harness::soon;
use synod_types::ErrorCode;

use super::is_idle;
use crate::queue::End;
use crate::{Client, Group};

async fn group(partitions: u32) -> (Client, Group) {
    let client = Client::embedded().partitions(partitions).await.unwrap();
    let group = client.default_group().await.unwrap();
    (client, group)
}

#[tokio::test]
async fn put_omits_the_previous_value() {
    let (_client, group) = group(1).await;
    let map = group.map("m");
    map.put("k", "old").await.unwrap();
    let written = map.put("k", "new").skip_if_equal().omit_previous().await.unwrap();
    assert_eq!(written.previous, None);
    let previous = map.put("k", "next").await.unwrap().previous.unwrap();
    assert_eq!((previous.value, previous.version), ("new".into(), written.version));
}

#[tokio::test]
async fn keys_of_all_partitions_are_listed_in_pages() {
    let (_client, group) = group(3).await;
    let (map, hash) = (group.multimap("m"), group.hash("h"));
    let keys: BTreeSet<_> = (0..40).map(|number| format!("k{number}")).collect();
    for key in &keys {
        map.add(key, ["a", "b"]).await.unwrap();
        hash.set(key, [("f", "1")]).await.unwrap();
    }
    assert_eq!((map.len().await.unwrap(), hash.len().await.unwrap()), (40, 40));
    assert_eq!(map.keys().try_collect::<BTreeSet<_>>().await.unwrap(), keys);
    assert_eq!(hash.keys().try_collect::<BTreeSet<_>>().await.unwrap(), keys);
    assert_eq!((map.clear().await.unwrap(), map.len().await.unwrap()), (40, 0));
}

#[tokio::test]
async fn values_of_a_key_need_several_pages() {
    let (_client, group) = group(1).await;
    let map = group.multimap("m");
    let values: Vec<_> = (0..1_100).map(|number| format!("{number:04}")).collect();
    for some in values.chunks(100) {
        assert_eq!(map.add("k", some).await.unwrap(), 100);
    }
    assert_eq!(map.get("k").try_collect::<Vec<_>>().await.unwrap(), values);
    assert_eq!(map.count("k").await.unwrap(), 1_100);
    assert!(values.contains(&map.sample("k").await.unwrap().unwrap()));
    assert_eq!(map.sample("x").await.unwrap(), None);
    map.add("other", ["0001", "x"]).await.unwrap();
    assert_eq!(map.difference(["other", "k"]).await.unwrap(), BTreeSet::from(["x".to_owned()]));
    assert_eq!(map.intersection(["k", "other"]).await.unwrap(), BTreeSet::from(["0001".to_owned()]));
    assert_eq!(map.union(["k", "other"]).await.unwrap().len(), 1_101);
}

#[tokio::test]
async fn list_can_be_trimmed_from_both_ends_and_detects_other_writers() {
    let (_client, group) = group(1).await;
    let list = group.list("l");
    for first in (0..600).step_by(100) {
        list.append((first..first + 100).map(|number: u32| number.to_string())).await.unwrap();
    }
    list.trim(200..350).await.unwrap();
    let values: Vec<Bytes> = list.values(0).try_collect().await.unwrap();
    assert_eq!((values.len(), &*values[0], &*values[149]), (150, &b"200"[..], &b"349"[..]));
    let version = list.version().await.unwrap();
    list.set(0, "x").await.unwrap();
    let outdated = list.clone().if_version(version).remove(0).await.unwrap_err();
    assert_eq!(outdated.code(), ErrorCode::Conflict);
    assert_eq!(list.get(150).await.unwrap(), None);
}

#[tokio::test]
async fn waiting_client_gets_the_message_of_another_one() {
    let (_client, group) = group(1).await;
    let queue = group.queue("q");
    let receive = queue.receive().wait(Duration::from_secs(20)).into_future();
    let push = async {
        while queue.status().await.unwrap().waiting == 0 {
            tokio::task::yield_now().await;
        }
        queue.push(["a"]).await.unwrap();
    };
    let (received, ()) = tokio::join!(receive, push);
    let message = received.unwrap().pop().unwrap();
    assert_eq!((&*message.value, message.deliveries), (&b"a"[..], 1));
    assert!(message.reject(None, "").await.unwrap());
    assert!(!message.acknowledge().await.unwrap(), "the receipt is no longer valid");
    let again = queue.receive().await.unwrap().pop().unwrap();
    assert!(again.deliveries == 2 && again.acknowledge().await.unwrap());
    assert!(queue.receive().wait(Duration::from_millis(50)).await.unwrap().is_empty());
    assert!(is_idle(&queue).await);
}

#[tokio::test]
async fn semaphore_limits_the_number_of_holders() {
    let (_client, group) = group(1).await;
    let semaphore = group.semaphore("s").limit(3);
    let two = semaphore.acquire().permits(2).await.unwrap();
    let one = semaphore.acquire().lease(Duration::from_secs(5)).await.unwrap();
    let full = semaphore.acquire().wait(Duration::from_millis(50)).await.unwrap_err();
    assert_eq!(full.code(), ErrorCode::Expired);
    let waits = semaphore.acquire().into_future();
    let release = async {
        while semaphore.status().await.unwrap().queue.is_empty() {
            tokio::task::yield_now().await;
        }
        two.release().await.unwrap();
    };
    let (next, ()) = tokio::join!(waits, release);
    assert!(next.unwrap().fence() > one.fence());
}

#[tokio::test]
async fn write_with_an_outdated_fencing_token_is_rejected() {
    let (_client, group) = group(3).await;
    let (lock, map) = (group.lock("l"), group.map("m"));
    let old = lock.acquire().await.unwrap();
    map.clone().if_fence(&old).put("a", "1").await.unwrap();
    lock.force_release(old.fence()).await.unwrap();
    let new = lock.acquire().await.unwrap();
    map.clone().if_fence(&new).put("a", "2").await.unwrap();
    let late = map.clone().if_fence(&old).put("a", "3").await.unwrap_err();
    assert_eq!(late.code(), ErrorCode::NotHeld);
    assert_eq!(map.get("a").await.unwrap().unwrap().value, "2");
}

#[tokio::test]
async fn blocking_pop_gets_a_message_that_is_moved_from_another_queue() {
    let (_client, group) = group(1).await;
    let (from, to) = (group.queue("from"), group.queue("to"));
    from.push(["a", "b"]).await.unwrap();
    let moved = async {
        while to.status().await.unwrap().waiting == 0 {
            tokio::task::yield_now().await;
        }
        from.move_to("to", End::Back, End::Back).await
    };
    let (popped, moved) = tokio::join!(to.pop_wait(Duration::from_secs(20)), moved);
    assert_eq!((popped.unwrap(), moved.unwrap()), (Some("b".into()), Some("b".into())));
    assert!(is_idle(&to).await);
    from.push(["c"]).await.unwrap();
    assert_eq!(from.pop_back_wait(Duration::ZERO).await.unwrap().unwrap(), "c");
    assert_eq!(from.pop(5).await.unwrap(), ["a"]);
}

#[tokio::test]
async fn stored_limit_of_a_semaphore_replaces_those_of_handles() {
    let (_client, group) = group(1).await;
    let semaphore = group.semaphore("s");
    semaphore.configure(crate::semaphore::Options { limit: 2 }).await.unwrap();
    let _held = semaphore.acquire().permits(2).await.unwrap();
    assert!(semaphore.limit(9).acquire().if_free().await.unwrap().is_none());
}

#[tokio::test]
async fn receive_is_withdrawn_before_its_response_and_with_an_outdated_token() {
    let (_client, group) = group(1).await;
    let [old, new] = [1, 2].map(|fence| group.queue("q").if_fence_of(&group.lock("l"), crate::Fence(fence)));
    old.ensure().await.unwrap();
    let mut receive = old.receive().wait(Duration::from_secs(3_600)).into_future();
    while old.status().await.unwrap().waiting == 0 {
        assert!((&mut receive).now_or_never().is_none());
        // This write follows the request, so the future is not polled again.
        old.clear().await.unwrap();
    }
    new.clear().await.unwrap();
    drop(receive);
    soon("the withdrawal", async { while new.status().await.unwrap().waiting > 0 {} }).await;
}

#[tokio::test]
async fn configure_does_not_create_a_primitive_that_must_exist() {
    let (_client, group) = group(1).await;
    let configured = group.list("l").existing().configure(Default::default()).await;
    assert_eq!(configured.unwrap_err().code(), ErrorCode::NotFound);
}

#[tokio::test]
async fn field_of_a_hash_is_removed_only_with_its_current_version() {
    let (_client, group) = group(3).await;
    let hash = group.hash("h");
    let remove = |version| hash.remove("k", ["f"]).if_version(version);
    assert_eq!(hash.remove("k", ["f"]).await.unwrap(), 0);
    assert_eq!(remove(crate::Version(1)).await.unwrap_err().code(), ErrorCode::Conflict);
    hash.set("k", [("f", "1")]).await.unwrap();
    let old = hash.get("k", "f").await.unwrap().unwrap().version;
    hash.set("k", [("f", "2")]).await.unwrap();
    assert_eq!(remove(old).await.unwrap_err().code(), ErrorCode::Conflict);
    let new = hash.get("k", "f").await.unwrap().unwrap().version;
    assert_eq!(remove(new).await.unwrap(), 1);
}

#[tokio::test]
async fn element_of_a_set_changes_only_with_its_current_version() {
    let (_client, group) = group(3).await;
    let set = group.set("s");
    let at = |version| set.clone().if_version(version);
    let missing = set.version("a").await.unwrap();
    assert!(at(missing).add("a").await.unwrap());
    assert_eq!(at(missing).add("a").await.unwrap_err().code(), ErrorCode::Conflict);
    let first = set.version("a").await.unwrap();
    set.add("a").ttl(Duration::from_secs(3_600)).await.unwrap();
    assert_eq!(at(first).remove("a").await.unwrap_err().code(), ErrorCode::Conflict);
    assert!(at(set.version("a").await.unwrap()).remove("a").await.unwrap());
}

#[tokio::test]
async fn move_to_another_partition_checks_its_conditions_and_moves_the_value() {
    let (_client, group) = group(2).await;
    let here = group.partition_of(b"from");
    let mut names = (0..).map(|number| format!("to-{number}"));
    let name = names.find(|name| group.partition_of(name.as_bytes()) != here).unwrap();
    let (from, to) = (group.list("from"), group.list(name.as_str()));
    from.append(["a", "b"]).await.unwrap();
    let missing = from.clone().existing().move_to(&name, End::Front, End::Back).await.unwrap_err();
    assert_eq!((missing.code(), from.len().await.unwrap()), (ErrorCode::NotFound, 2));
    for moved in [Some("b"), Some("a"), None] {
        assert_eq!(from.move_to(&name, End::Back, End::Front).await.unwrap(), moved.map(Into::into));
    }
    assert_eq!((from.len().await.unwrap(), to.len().await.unwrap()), (0, 2));
}
