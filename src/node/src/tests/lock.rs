//! Unary calls for locks. An acquiring call waits until the lock is granted.

use synod_effort::by_effort;
use synod_proto::lock::v1::acquire_response::Outcome;
use synod_proto::lock::v1::event::{Event, Renewed};
use synod_proto::lock::v1::lock_client::LockClient;
use synod_proto::lock::v1::{
    AcquireRequest, AcquireResponse, CheckFenceRequest, ForceReleaseRequest, GetRequest, Mode,
    ReleaseRequest, RenewRequest, WatchRequest,
};
use synod_proto::primitive::v1::Fence;
use synod_proto::session::v1::OpenRequest;
use synod_proto::session::v1::session_client::SessionClient;
use tokio::time::timeout;
use tonic::{Code, Request};

use super::*;

fn acquire(request_id: &str) -> AcquireRequest {
    AcquireRequest {
        primitive: named("deploy"),
        request_id: request_id.into(),
        mode: Mode::Write.into(),
        lease_ms: Some(60_000),
        ..AcquireRequest::default()
    }
}

fn release(request_id: &str, fence: u64) -> ReleaseRequest {
    let (primitive, request_id) = (named("deploy"), request_id.into());
    ReleaseRequest { primitive, request_id, fence, ..ReleaseRequest::default() }
}

fn fence(response: &AcquireResponse) -> u64 {
    match &response.outcome {
        Some(Outcome::Granted(granted)) => granted.fence,
        other => panic!("{other:?}"),
    }
}

async fn locks(cluster: &Cluster, number: usize) -> LockClient<Channel> {
    LockClient::new(cluster.channel(number).await)
}

/// Waits until the queue has this many requests.
async fn until_queued(client: &mut LockClient<Channel>, count: usize) {
    eventually("the queue has the length", async || {
        let get = GetRequest { primitive: named("deploy"), fence: 0 };
        let queue = client.get(get).await.unwrap().into_inner().queue;
        check(queue, |queue| queue.len() == count)
    })
    .await;
}

#[tokio::test]
async fn acquire_waits_until_lock_is_granted() {
    let cluster = Cluster::of_partitions(3, 1).await;
    let mut client = locks(&cluster, 0).await;
    let first = fence(&client.acquire(acquire("a")).await.unwrap().into_inner());
    let mut waiting = Vec::new();
    for (number, request_id) in [(0, "b"), (1, "c"), (2, "d")] {
        let mut waiter = locks(&cluster, number).await;
        waiting.push(tokio::spawn(async move { waiter.acquire(acquire(request_id)).await }));
        until_queued(&mut client, number + 1).await;
    }
    let mut last = first;
    for (request_id, waiter) in ["a", "b", "c"].into_iter().zip(waiting) {
        client.release(release(request_id, last)).await.unwrap();
        let granted = fence(&waiter.await.unwrap().unwrap().into_inner());
        assert!(granted > last);
        last = granted;
    }
    let check = |fence| CheckFenceRequest { primitive: named("deploy"), fence };
    assert!(client.check_fence(check(last)).await.unwrap().into_inner().current);
    assert!(!client.check_fence(check(first)).await.unwrap().into_inner().current);
    let renew = RenewRequest {
        primitive: named("deploy"),
        request_id: "d".into(),
        fence: last,
        lease_ms: Some(90_000),
    };
    assert_eq!(client.renew(renew).await.unwrap().into_inner().lease_ms, 90_000);
    let force = ForceReleaseRequest { primitive: named("deploy"), fence: last };
    client.force_release(force).await.unwrap();
    assert!(!client.check_fence(check(last)).await.unwrap().into_inner().current);
}

#[tokio::test]
async fn acquire_fails_after_maximum_wait_or_release() {
    let cluster = Cluster::of_partitions(1, 1).await;
    let mut client = locks(&cluster, 0).await;
    client.acquire(acquire("a")).await.unwrap();
    for max_wait_ms in [0, 50] {
        let request_id = format!("waits {max_wait_ms}");
        let request = AcquireRequest { max_wait_ms: Some(max_wait_ms), ..acquire(&request_id) };
        let ended = client.acquire(request).await.unwrap_err();
        assert_eq!((code(&ended), ended.code()), (ErrorCode::Expired, Code::DeadlineExceeded), "{ended}");
    }
    let mut other = locks(&cluster, 0).await;
    let waiter = tokio::spawn(async move { other.acquire(acquire("b")).await });
    until_queued(&mut client, 1).await;
    client.release(release("b", 0)).await.unwrap();
    assert_eq!(code(&waiter.await.unwrap().unwrap_err()), ErrorCode::Cancelled);
}

#[tokio::test]
async fn request_of_disconnected_caller_is_withdrawn() {
    let cluster = Cluster::of_partitions(3, 1).await;
    let mut client = locks(&cluster, 0).await;
    let held = fence(&client.acquire(acquire("a")).await.unwrap().into_inner());

    // One caller reaches its deadline, the other one loses its connection.
    let mut late = locks(&cluster, 1).await;
    let mut request = Request::new(acquire("late"));
    request.set_timeout(Duration::from_millis(200));
    late.acquire(request).await.unwrap_err();
    let mut gone = locks(&cluster, 2).await;
    let call = tokio::spawn(async move { gone.acquire(acquire("gone")).await });
    let mut patient = locks(&cluster, 2).await;
    eventually("the request waits", async || {
        let get = GetRequest { primitive: named("deploy"), fence: 0 };
        let queue = client.get(get).await.unwrap().into_inner().queue;
        check(queue, |queue| queue.iter().any(|waiter| waiter.request_id == "gone"))
    })
    .await;
    call.abort();
    until_queued(&mut client, 0).await;

    let waiter = tokio::spawn(async move { patient.acquire(acquire("patient")).await });
    until_queued(&mut client, 1).await;
    client.release(release("a", held)).await.unwrap();
    waiter.await.unwrap().unwrap();
    let withdrawn = client.acquire(acquire("gone")).await.unwrap_err();
    assert_eq!(code(&withdrawn), ErrorCode::NotHeld);
}

/// A caller gives up at a random moment and sends the request again through another node, while the first node still withdraws
/// the first call.
#[tokio::test]
async fn withdrawal_of_a_call_does_not_release_the_grant_of_its_repetition() {
    let cluster = Cluster::of_partitions(3, 1).await;
    let leader = cluster.leader().await;
    let mut client = locks(&cluster, leader).await;
    let mut impatient = locks(&cluster, (leader + 1) % 3).await;
    for turn in (0..200_u64).step_by(by_effort(5, 1)) {
        let id = format!("r{turn}");
        let mut request = Request::new(acquire(&id));
        request.set_timeout(Duration::from_micros(50 * turn));
        let _ = impatient.acquire(request).await;
        // NOT_HELD: the withdrawal came first.
        let Ok(granted) = client.acquire(acquire(&id)).await else { continue };
        let fence = fence(&granted.into_inner());
        for _ in 0..10 {
            let check = CheckFenceRequest { primitive: named("deploy"), fence };
            assert!(client.check_fence(check).await.unwrap().into_inner().current, "turn {turn}");
        }
        assert!(client.release(release(&id, fence)).await.unwrap().into_inner().was_held);
    }
}

/// The lease begins when the leader grants the lock, which can be long before the event arrives on the node of the caller.
#[tokio::test]
async fn lease_of_a_grant_from_the_queue_is_renewed_before_the_caller_counts_on_it() {
    let cluster = Cluster::of_partitions(1, 1).await;
    let mut client = locks(&cluster, 0).await;
    let held = fence(&client.acquire(acquire("a")).await.unwrap().into_inner());
    let request_id = Some("b".to_owned());
    let watch = WatchRequest { primitive: named("deploy"), after_position: 0, request_id };
    let mut events = client.watch(watch).await.unwrap().into_inner();
    let mut waiter = locks(&cluster, 0).await;
    let call = tokio::spawn(async move { waiter.acquire(acquire("b")).await });
    until_queued(&mut client, 1).await;
    client.release(release("a", held)).await.unwrap();
    let granted = fence(&call.await.unwrap().unwrap().into_inner());
    let renewed = Event::Renewed(Renewed { fence: granted, lease_ms: 60_000 });
    loop {
        let change = timeout(DEADLINE, events.message()).await.unwrap().unwrap().unwrap();
        if change.event.is_some_and(|event| event.event == Some(renewed)) {
            return;
        }
    }
}

#[tokio::test]
async fn acquire_continues_to_wait_on_another_node() {
    let mut cluster = Cluster::of_partitions(3, 1).await;
    let leader = cluster.leader().await;
    let (one, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let mut client = locks(&cluster, leader).await;
    let held = fence(&client.acquire(acquire("a")).await.unwrap().into_inner());
    let mut waiter = locks(&cluster, one).await;
    let call = tokio::spawn(async move { waiter.acquire(acquire("b")).await });
    until_queued(&mut client, 1).await;
    cluster.stop(one).await;
    let interrupted = call.await.unwrap().unwrap_err();
    assert_eq!(interrupted.code(), Code::Unavailable, "{interrupted}");

    let mut waiter = locks(&cluster, other).await;
    let call = tokio::spawn(async move { waiter.acquire(acquire("b")).await });
    until_queued(&mut client, 1).await;
    client.release(release("a", held)).await.unwrap();
    assert!(fence(&call.await.unwrap().unwrap().into_inner()) > held);
}

#[tokio::test]
async fn node_confirms_a_forgotten_token_and_writes_once_in_every_kind_of_session() {
    let mut cluster = Cluster::new(2).await;
    bootstrap_separately(&mut cluster).await;
    let (mut counter, mut client) = (cluster.counter(0).await, locks(&cluster, 0).await);
    // This name belongs to partition 0, and "foo" to partition 1.
    let add = |lock: &str, fence: u64| {
        let if_fence = Some(Fence { lock: lock.into(), fence });
        IncrementRequest {
            primitive: Some(PrimitiveReference { if_fence, ..named("bar").unwrap() }),
            delta: 1,
            wrap: false,
        }
    };
    for round in 0..50 {
        let writes = (0..100).map(|number| {
            let (mut counter, request) = (counter.clone(), add(&format!("{round}/{number}"), u64::MAX));
            async move { counter.increment(request).await }
        });
        futures::future::try_join_all(writes).await.unwrap();
    }
    let open = OpenRequest { timeout_ms: 600_000, ..Default::default() };
    let opened = SessionClient::new(cluster.channel(0).await)
        .open(open)
        .await
        .unwrap()
        .into_inner()
        .session_id
        .to_string();
    let (chosen, locked) = ("019b5d3a-7c00-7d21-8f3e-5a1c9b0e4d27", Err(ErrorCode::Locked));
    for (lock, session, attempts) in [
        ("foo", None, vec![(0_u64, Ok(5_001))]),
        ("b", Some(chosen), vec![(1, Ok(5_002)), (1, Ok(5_002))]),
        ("c", Some(opened.as_str()), vec![(1, locked), (1, locked), (2, Ok(5_003))]),
    ] {
        let request = AcquireRequest { primitive: named(lock), ..acquire("a") };
        let held = fence(&client.acquire(request).await.unwrap().into_inner());
        assert_eq!(code(&counter.increment(add(lock, held - 1)).await.unwrap_err()), ErrorCode::NotHeld);
        for (sequence, expected) in attempts {
            let mut request = Request::new(add(lock, held));
            if let Some(session) = session {
                request.metadata_mut().insert("synod-session", session.parse().unwrap());
                request.metadata_mut().insert("synod-sequence", sequence.into());
            }
            let written = counter.increment(request).await;
            assert_eq!(written.map(|it| it.into_inner().value).map_err(|it| code(&it)), expected, "{lock}");
        }
    }
}
