//! New leaders, and nodes that are killed.

use std::time::Duration;

use futures::StreamExt as _;
use futures::future::{join, try_join_all};
use synod_effort::by_effort;
use synod_harness::{DEADLINE, eventually};
use synod_proto::atomix_2019::counter::counter_service_client::CounterServiceClient;
use synod_proto::atomix_2019::counter::{CreateRequest, GetRequest, IncrementRequest};
use synod_proto::atomix_2019::headers::Timeout;
use synod_proto::atomix_2019::lock::{CloseRequest, KeepAliveRequest, LockRequest, UnlockRequest};
use synod_proto::atomix_2019::map::{EventRequest, PutRequest};
use synod_proto::lock::v1::GetRequest as GetLockRequest;
use synod_proto::lock::v1::lock_client::LockClient;
use synod_proto::primitive::v1::PrimitiveReference;
use tokio::time::{sleep, timeout};
use tonic::{Response, Status};

use super::client::{Primitive, Session, Synod, call};
use super::primitives::{open_lock, open_map};

/// Repeats a call until it succeeds.
pub(crate) async fn until_ok<T, F: Future<Output = Result<Response<T>, Status>>>(
    mut call: impl FnMut() -> F,
) -> T {
    eventually("the call succeeds", async || call().await).await.into_inner()
}

/// Waits until a request is in the queue of the lock "my-lock".
async fn until_queued(synod: &Synod) {
    let port = synod.dev.state().groups[0].nodes[0].ports.client;
    let mut locks = LockClient::connect(format!("http://127.0.0.1:{port}")).await.unwrap();
    let primitive = Some(PrimitiveReference { name: "my-lock".to_owned(), ..Default::default() });
    let get = GetLockRequest { primitive, fence: 0 };
    let is_queued = async || !locks.get(get.clone()).await.unwrap().into_inner().queue.is_empty();
    eventually("a request is in the queue", is_queued).await;
}

/// Kills each node in turn, so also the one that has the connections of a client.
async fn kill_all_nodes(synod: &Synod) {
    for node in ["node-0", "node-1", "node-2"] {
        synod.dev.kill_node("store", node).await;
    }
}

#[tokio::test]
async fn new_leaders_lose_no_event_and_repeat_no_increment() {
    let synod = Synod::start(1, 3).await;
    let channel = synod.partitions().await.remove(0);
    let mut map = open_map(channel.clone(), "", "my-map").await;
    let header = map.session.next_header();
    let mut events = map.client.events(EventRequest { header }).await.unwrap().into_inner();
    let (session, client) = (Session::new("", "my-counter"), CounterServiceClient::new(channel));
    let mut counter = Primitive { session, client };
    call!(counter, same create CreateRequest {});
    let writing = tokio::spawn(async move {
        let mut versions = Vec::new();
        for number in 1..=by_effort(200, 600) {
            // The clients never repeat a call, so none can fail.
            assert_eq!(call!(counter, next increment IncrementRequest { delta: 1 }).next_value, number);
            let value = number.to_string().into();
            let put = call!(map, next put PutRequest { key: "k".into(), value, version: 0, ttl: 0 });
            versions.push(put.header.as_ref().unwrap().index as i64);
        }
        versions
    });
    for node in ["node-0", "node-1", "node-2", "node-0", "node-1", "node-2"].into_iter().take(by_effort(3, 6))
    {
        synod.dev.make_leader(node).await;
    }
    let versions = timeout(DEADLINE, writing).await.unwrap().unwrap();
    for version in versions {
        let event = timeout(DEADLINE, events.next()).await.unwrap().unwrap().unwrap();
        assert_eq!(event.new_version, version);
    }
}

#[tokio::test]
async fn session_continues_on_another_node_without_repeating_an_increment() {
    let synod = Synod::start(1, 3).await;
    let channel = synod.partitions().await.remove(0);
    let (session, client) = (Session::new("", "my-counter"), CounterServiceClient::new(channel));
    let mut counter = Primitive { session, client };
    call!(counter, same create CreateRequest {});
    for number in 1..=300 {
        if number % 100 == 50 {
            synod.dev.kill_node("store", &format!("node-{}", number / 100)).await;
        }
        let header = counter.session.next_header();
        // A program that sends the same bytes again after a lost connection.
        let repeated = eventually("the increment succeeds", async || {
            let request = IncrementRequest { header: header.clone(), delta: 1 };
            timeout(Duration::from_secs(5), counter.client.increment(request)).await.ok()?.ok()
        });
        assert_eq!(repeated.await.into_inner().next_value, number);
    }
    assert_eq!(call!(counter, same get GetRequest {}).value, 300);
}

#[tokio::test]
async fn keep_alives_are_delayed_by_a_node_that_has_not_opened_the_session() {
    let synod = Synod::start(1, 1).await;
    let lock = open_lock(&synod.partitions().await.remove(0)).await;
    synod.dev.kill_node("store", "node-0").await;
    let keep_alive =
        || async { lock.client.clone().keep_alive(KeepAliveRequest { header: lock.session.header() }).await };
    until_ok(keep_alive).await;
    let five = async {
        for _ in 0..5 {
            keep_alive().await.unwrap();
        }
    };
    timeout(Duration::from_secs(3), five).await.expect_err("the node assumes the shortest timeout");
}

#[tokio::test]
async fn lock_passes_to_the_next_client_after_the_node_of_a_waiting_one_was_killed() {
    let synod = Synod::start(1, 3).await;
    let channel = synod.partitions().await.remove(0);
    let (mut one, mut two) = (open_lock(&channel).await, open_lock(&channel).await);
    call!(one, next lock LockRequest { timeout: None });
    let (mut client, header) = (two.client.clone(), two.session.next_header());
    let waiting = tokio::spawn(async move { client.lock(LockRequest { header, timeout: None }).await });
    until_queued(&synod).await;
    kill_all_nodes(&synod).await;
    timeout(DEADLINE, waiting).await.unwrap().unwrap().unwrap_err();

    // The session of the client that no longer waits continues.
    let header = two.session.header();
    until_ok(|| async { two.client.clone().keep_alive(KeepAliveRequest { header: header.clone() }).await })
        .await;
    let header = one.session.next_header();
    until_ok(|| async {
        one.client.clone().unlock(UnlockRequest { header: header.clone(), version: 0 }).await
    })
    .await;
    let mut three = open_lock(&channel).await;
    let max_wait = Some(Timeout { seconds: 20, nanos: 0 });
    assert!(call!(three, next lock LockRequest { timeout: max_wait }).version > 0);
}

#[tokio::test]
async fn lock_is_released_only_if_its_client_has_not_received_the_grant() {
    let synod = Synod::start(1, 3).await;
    let channel = synod.partitions().await.remove(0);
    for (is_received, max_wait_s) in [(true, by_effort(3, 10)), (false, 60)] {
        let mut one = open_lock(&channel).await;
        let header = one.session.next_header();
        let granted = one.client.lock(LockRequest { header, timeout: None }).await.unwrap().into_inner();
        if is_received {
            one.session.update(&granted.header);
        }
        kill_all_nodes(&synod).await;
        let header = one.session.header();
        let keep_alive =
            || async { one.client.clone().keep_alive(KeepAliveRequest { header: header.clone() }).await };
        until_ok(keep_alive).await;
        let mut two = open_lock(&channel).await;
        let header = two.session.next_header();
        let max_wait = Some(Timeout { seconds: max_wait_s, nanos: 0 });
        let lock = || async {
            two.client.clone().lock(LockRequest { header: header.clone(), timeout: max_wait }).await
        };
        let keep_alives = async {
            loop {
                until_ok(keep_alive).await;
            }
        };
        let second = tokio::select! {
            second = until_ok(lock) => second.version,
            () = keep_alives => unreachable!(),
        };
        assert_eq!(second > 0, !is_received);
        // The session has not expired.
        until_ok(keep_alive).await;
        let header = one.session.header();
        until_ok(|| async {
            one.client.clone().close(CloseRequest { header: header.clone(), delete: false }).await
        })
        .await;
        call!(two, next unlock UnlockRequest { version: 0 });
    }
}

#[tokio::test]
async fn event_streams_start_after_a_loss_of_the_majority() {
    let synod = Synod::start(1, 3).await;
    // Each connection leads to any of the nodes.
    let mut maps = Vec::new();
    for _ in 0..8 {
        maps.push(open_map(synod.partitions().await.remove(0), "", "my-map").await);
    }
    let paused = ["node-1", "node-2"].map(|node| synod.dev.pause_node("store", node));
    let events = maps.iter_mut().map(|map| {
        let header = map.session.next_header();
        map.client.events(EventRequest { header })
    });
    let pause = async {
        // Longer than the timeout of a single attempt.
        sleep(Duration::from_secs(12)).await;
        drop(paused);
    };
    let (started, ()) = timeout(DEADLINE, join(try_join_all(events), pause)).await.unwrap();
    started.unwrap();
}
