//! Tests of writes with a fencing token.

use std::time::Duration;

use synod_types::ErrorCode;

use crate::queue::End;
use crate::{Client, Fence, Result};

#[track_caller]
fn assert_outdated<T>(written: Result<T>) {
    assert_eq!(written.err().map(|error| error.code()), Some(ErrorCode::NotHeld));
}

#[tokio::test]
async fn bug_write_that_finds_nothing_records_its_token() {
    let client = Client::embedded().partitions(3).await.unwrap();
    let group = client.default_group().await.unwrap();
    let lock = group.lock("l");

    let [old, new] = [6, 7].map(|fence| group.queue("queue").if_fence_of(&lock, Fence(fence)));
    assert_eq!(new.clear().await.unwrap(), 0);
    assert_outdated(old.push(["a"]).await);

    let [old, new] = [6, 7].map(|fence| group.value("value").if_fence_of(&lock, Fence(fence)));
    new.delete().await.unwrap();
    assert_outdated(old.set("a").await);

    let [old, new] = [6, 7].map(|fence| group.set("set").if_fence_of(&lock, Fence(fence)));
    assert_eq!(new.clear().await.unwrap(), 0);
    for element in ["a", "b", "c", "d"] {
        assert_outdated(old.add(element).await);
    }

    let [old, new] = [6, 7].map(|fence| group.map("map").if_fence_of(&lock, Fence(fence)));
    old.put("a", "1").await.unwrap();
    old.remove("a").await.unwrap();
    assert!(new.existing().remove("a").await.unwrap().is_none());
    assert_outdated(old.put("a", "2").await);

    let missing = group.map("missing").if_fence_of(&lock, Fence(7)).existing();
    assert_eq!(missing.remove("a").await.unwrap_err().code(), ErrorCode::NotFound);
}

#[tokio::test]
async fn bug_configure_and_move_from_an_empty_queue_record_their_token() {
    let client = Client::embedded().partitions(1).await.unwrap();
    let group = client.default_group().await.unwrap();
    let lock = group.lock("l");

    let [old, new] = [6, 7].map(|fence| group.stream("stream").if_fence_of(&lock, Fence(fence)));
    new.configure(crate::stream::Options::default()).await.unwrap();
    assert_outdated(old.publish("a", "x").await);

    let [old, new] = [6, 7].map(|fence| group.queue("from").if_fence_of(&lock, Fence(fence)));
    assert_eq!(new.move_to("to", End::Back, End::Back).await.unwrap(), None);
    assert_outdated(old.push(["a"]).await);
}

#[tokio::test]
async fn bug_waiting_receive_with_an_outdated_token_gets_no_message() {
    let client = Client::embedded().partitions(1).await.unwrap();
    let group = client.default_group().await.unwrap();
    let [old, new] = [6, 7].map(|fence| group.queue("q").if_fence_of(&group.lock("l"), Fence(fence)));
    let push = async {
        while new.status().await.unwrap().waiting == 0 {}
        new.push(["a"]).await.unwrap();
    };
    let (received, ()) = tokio::join!(old.pop_wait(Duration::from_secs(60)), push);
    assert_outdated(received);
    assert_eq!(new.pop(5).await.unwrap(), ["a"]);
}

#[tokio::test]
async fn only_the_latest_holders_write_after_a_primitive_has_forgotten_their_tokens() {
    let client = Client::embedded().partitions(3).await.unwrap();
    let group = client.default_group().await.unwrap();
    let queue = || group.queue("q");
    for round in 0..20 {
        let writes = (0..250).map(|number| {
            let fenced = queue().if_fence_of(&group.lock(format!("{round}/{number}")), Fence(u64::MAX));
            async move { fenced.push(["a"]).await }
        });
        futures::future::try_join_all(writes).await.unwrap();
    }
    let (lock, election) = (group.lock("l"), group.election("e"));
    let first = lock.acquire().await.unwrap();
    let old = queue().if_fence(&first);
    first.release().await.unwrap();
    assert_outdated(old.clear().await);
    let second = lock.acquire().await.unwrap();
    assert_outdated(old.clear().await);
    queue().if_fence(&second).push(["a"]).await.unwrap();

    let (_candidacy, term) = election.campaign("a").await.unwrap();
    queue().if_term(&election, term).push(["a"]).await.unwrap();
    let permit = group.semaphore("s").limit(1).acquire().await.unwrap();
    queue().if_fence(&permit).push(["a"]).await.unwrap();

    for is_near in [false, true] {
        let mut names = (0..100).map(|number| format!("from{number}"));
        let name = names
            .find(|it| (group.partition_of(it.as_bytes()) == group.partition_of(b"q")) == is_near)
            .unwrap();
        let held = group.lock(format!("{name}/lock")).acquire().await.unwrap();
        let source = group.queue(name).if_fence(&held);
        source.push(["a"]).await.unwrap();
        source.move_to("q", End::Back, End::Back).await.unwrap();
    }
    assert_eq!(queue().clear().await.unwrap(), 5_005);
}

#[tokio::test]
async fn clear_that_only_some_partitions_reject_might_have_happened() {
    let client = Client::embedded().partitions(2).await.unwrap();
    let group = client.default_group().await.unwrap();
    let [old, new] = [6, 7].map(|fence| group.map("m").if_fence_of(&group.lock("l"), Fence(fence)));
    // The keys are on different partitions.
    old.put("foo", "").await.unwrap();
    new.put("bar", "").await.unwrap();
    let outcome = |error: crate::Error| (error.code(), error.may_have_happened());
    assert_eq!(old.clear().await.map_err(outcome), Err((ErrorCode::NotHeld, true)));
    new.ensure().await.unwrap();
    assert_eq!(old.clear().await.map_err(outcome), Err((ErrorCode::NotHeld, false)));
}
