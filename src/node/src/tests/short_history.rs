//! Calls that wait, while the history keeps only one change. So each command with two events ends their watches.

use synod_proto::lock::v1::acquire_response::Outcome;
use synod_proto::lock::v1::lock_client::LockClient;
use synod_proto::lock::v1::{self as lock, AcquireRequest, Mode, ReleaseRequest};
use synod_proto::queue::v1::queue_client::QueueClient;
use synod_proto::queue::v1::{self as queue, PushRequest, ReceiveRequest};
use synod_proto::session::v1::OpenRequest;
use synod_proto::session::v1::session_client::SessionClient;

use super::*;

const HOUR_MS: u64 = 3_600_000;

async fn cluster() -> Cluster {
    let mut cluster = Cluster::default();
    cluster.settings.limits = Some(Limits { history_changes: 1, ..Limits::default() });
    cluster.started(1).await.bootstrapped(1).await
}

async fn until_waiting(client: &mut QueueClient<Channel>, count: u64) {
    eventually("the requests wait", async || {
        let found = client.len(queue::LenRequest { primitive: named("jobs") }).await;
        check(found.unwrap().into_inner(), |it| it.waiting == count)
    })
    .await;
}

fn receive(request_id: &str) -> ReceiveRequest {
    let (primitive, request_id, max_wait_ms) = (named("jobs"), request_id.into(), Some(HOUR_MS));
    ReceiveRequest { primitive, request_id, max_wait_ms, visibility_ms: HOUR_MS, ..Default::default() }
}

async fn push(client: &mut QueueClient<Channel>) {
    let push = PushRequest { primitive: named("jobs"), values: vec!["job".into()], ..Default::default() };
    client.push(with_deadline(push)).await.unwrap();
}

#[tokio::test]
async fn waiters_of_a_lock_keep_their_order_and_get_their_grants() {
    let cluster = cluster().await;
    let mut client = LockClient::new(cluster.channel(0).await);
    let mut waiters = Vec::new();
    for (before, request_id) in ["a", "b", "c", "d"].into_iter().enumerate() {
        let (primitive, mode, lease_ms) = (named("deploy"), Mode::Write.into(), Some(HOUR_MS));
        let acquire =
            AcquireRequest { primitive, request_id: request_id.into(), mode, lease_ms, ..Default::default() };
        let mut waiter = client.clone();
        waiters.push((request_id, tokio::spawn(async move { waiter.acquire(acquire).await })));
        eventually("the request has arrived", async || {
            let found = client.get(lock::GetRequest { primitive: named("deploy"), fence: 0 }).await;
            check(found.unwrap().into_inner(), |it| it.holders.len() + it.queue.len() > before)
        })
        .await;
    }
    for (request_id, waiter) in waiters {
        let outcome = soon("the grant", waiter).await.unwrap().unwrap().into_inner().outcome;
        let Some(Outcome::Granted(granted)) = outcome else { panic!("{outcome:?}") };
        assert_eq!(granted.lease_ms, Some(HOUR_MS));
        let (primitive, request_id, fence) = (named("deploy"), request_id.into(), granted.fence);
        client.release(ReleaseRequest { primitive, request_id, fence, ..Default::default() }).await.unwrap();
    }
}

#[tokio::test]
async fn receives_continue_to_wait_and_get_each_message_as_its_first_delivery() {
    let cluster = cluster().await;
    let mut client = QueueClient::new(cluster.channel(0).await);
    let mut receives = tokio::task::JoinSet::new();
    for request_id in ["a", "b"] {
        let mut receiver = client.clone();
        receives.spawn(async move { receiver.receive(receive(request_id)).await });
    }
    for waiting in [2, 1] {
        until_waiting(&mut client, waiting).await;
        push(&mut client).await;
        let received = soon("the message", receives.join_next()).await.unwrap().unwrap().unwrap();
        let deliveries = Vec::from_iter(received.into_inner().messages.iter().map(|it| it.deliveries));
        assert_eq!(deliveries, [1]);
    }
}

#[tokio::test]
async fn receive_in_a_session_ends_early_and_returns_its_message() {
    let cluster = cluster().await;
    let mut client = QueueClient::new(cluster.channel(0).await);
    let open = OpenRequest { timeout_ms: HOUR_MS, ..Default::default() };
    let opened = SessionClient::new(cluster.channel(0).await).open(open).await.unwrap().into_inner();
    for session in [opened.session_id.to_string(), "ffffffff-7c00-7d21-8f3e-5a1c9b0e4d27".to_owned()] {
        let (mut receiver, mut request) = (client.clone(), tonic::Request::new(receive(&session)));
        request.metadata_mut().insert("synod-session", session.parse().unwrap());
        request.metadata_mut().insert("synod-sequence", 1.into());
        let received = tokio::spawn(async move { receiver.receive(request).await });
        until_waiting(&mut client, 1).await;
        push(&mut client).await;
        assert_eq!(soon("the end", received).await.unwrap().unwrap().into_inner().messages, []);
        let again = client.receive(receive("again")).await.unwrap().into_inner().messages;
        assert_eq!(Vec::from_iter(again.iter().map(|it| it.deliveries)), [1]);
    }
}
