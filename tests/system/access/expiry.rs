//! Calls that are in progress when their grant expires.

use std::time::{Duration, SystemTime};

use futures::future::join_all;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use synod_grants::CLOCK_SKEW;
use synod_harness::{Certificates, DEADLINE, GROUP, check, eventually, soon};
use synod_node::ClientAccess;
use synod_proto::access::v1::Grant;
use synod_proto::group::v1::group_client::GroupClient;
use synod_proto::group::v1::{GetObjectRequest, ListPrimitivesRequest, PutObjectRequest};
use synod_proto::objects::v1::CommitRequest;
use synod_proto::primitive::v1::PrimitiveReference;
use synod_proto::session::v1::session_client::SessionClient;
use synod_proto::session::v1::{ClientFrame, Hello};
use synod_proto::types::v1::Error;
use synod_types::{AccessLevel, ErrorCode};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::data::{grant, now_s, sign, start, with_grant};
use super::start_node;

/// The size of each part of an upload.
const PART_BYTES: u64 = 256 << 10;

/// A grant that the nodes accept until this time.
fn grant_until(ca: &Certificates, end_s: u64) -> Vec<u8> {
    sign(ca, &Grant { expires_s: end_s - CLOCK_SKEW.as_secs(), ..grant(Some(AccessLevel::Write)) })
}

fn lasting_grant(ca: &Certificates) -> Vec<u8> {
    sign(ca, &grant(Some(AccessLevel::Write)))
}

fn named(name: &str) -> Option<PrimitiveReference> {
    Some(PrimitiveReference { name: name.into(), ..PrimitiveReference::default() })
}

/// Whether a node accepted the grant before it expired. On a busy host, it can arrive too late.
fn expired_during_call(ended: &Status) -> Result<String, String> {
    assert_eq!(ended.code(), Code::Unauthenticated, "{ended}");
    check(ended.message().to_owned(), |message| message.contains("the grant of this stream has expired"))
}

/// Opens a session stream, and returns the sender of its frames and the error with which the node ends it.
async fn open(
    channel: &Channel,
    signed: &[u8],
) -> (mpsc::Sender<ClientFrame>, impl Future<Output = Error> + use<>) {
    let (frames, outbound) = mpsc::channel(4);
    let hello = Hello { group: GROUP.into(), partition: 0, client: "test".into() };
    frames.send(ClientFrame { hello: Some(hello), ..ClientFrame::default() }).await.unwrap();
    let mut request = with_grant(ReceiverStream::new(outbound), Some(signed));
    request.metadata_mut().insert(synod_proto::CURRENT_IDS_METADATA, 1_u32.into());
    let mut replies = SessionClient::new(channel.clone()).stream(request).await.unwrap().into_inner();
    let end = async move {
        loop {
            match timeout(DEADLINE, replies.message()).await.expect("the stream does not end") {
                Ok(Some(_)) => {}
                Ok(None) => panic!("the stream ended without a reason"),
                Err(status) => return Error::from_status(&status),
            }
        }
    };
    (frames, end)
}

#[tokio::test]
async fn stream_ends_when_its_grant_expires_and_continues_with_a_new_one() {
    let (group, ca) = start().await;
    let channel = ca.connect(group.ports[&0].client, None).await.unwrap();
    let almost_expired = |later_s: u64| {
        let expires_s = now_s() + 5 + later_s - CLOCK_SKEW.as_secs();
        sign(&ca, &Grant { expires_s, ..grant(Some(AccessLevel::Read)) })
    };
    let (frames, renewed_end) = open(&channel, &almost_expired(0)).await;
    let renewed = sign(&ca, &grant(Some(AccessLevel::Read))).into();
    frames.send(ClientFrame { grant: renewed, ..ClientFrame::default() }).await.unwrap();
    let (_frames, later_end) = open(&channel, &almost_expired(1)).await;
    let error = tokio::select! {
        biased;
        error = renewed_end => panic!("the renewed stream ended: {error:?}"),
        error = later_end => error,
    };
    assert_eq!(ErrorCode::from_number(error.code), ErrorCode::Unauthenticated, "{error:?}");
    assert!(error.message.contains("has expired"), "{error:?}");

    let (frames, end) = open(&channel, &sign(&ca, &grant(Some(AccessLevel::Read)))).await;
    let bob = Grant { user: "bob".into(), ..grant(Some(AccessLevel::Read)) };
    frames.send(ClientFrame { grant: sign(&ca, &bob).into(), ..ClientFrame::default() }).await.unwrap();
    assert_eq!(ErrorCode::from_number(end.await.code), ErrorCode::Forbidden, "a stream keeps its user");
}

/// A follower forwards the requests of a call, and a leader executes them.
#[tokio::test]
async fn expiry_of_a_grant_loses_no_message_and_no_result_on_a_leader_or_a_follower() {
    let mut group = start_node(ClientAccess::Restricted).await;
    group.start(1).await;
    group.start(2).await;
    let group = group.bootstrapped(1).await;
    let (ca, leader) = (group.ca(), group.leader().await);
    for (name, node) in [("leader", leader), ("follower", (leader + 1) % 3)] {
        let channel = ca.connect(group.ports[&node].client, None).await.unwrap();
        let end_s = now_s() + 5;
        let (queue, counter) = (format!("jobs-{name}"), format!("count-{name}"));
        tokio::join!(
            messages_reach_their_caller_or_return(ca, &channel, &queue, end_s),
            rejected_writes_have_no_effect(ca, &channel, &counter, end_s),
        );
    }
}

/// A message that goes to a request whose caller is gone stays hidden until its timeout.
async fn messages_reach_their_caller_or_return(ca: &Certificates, channel: &Channel, name: &str, end_s: u64) {
    use synod_proto::queue::v1::queue_client::QueueClient;
    use synod_proto::queue::v1::{LenRequest, PushRequest, ReceiveRequest};

    let queue = QueueClient::new(channel.clone());
    let (brief, valid) = (grant_until(ca, end_s), lasting_grant(ca));
    let receive = async |number: u32| {
        let (request_id, max_wait_ms) = (number.to_string(), Some(600_000));
        let (primitive, count, visibility_ms) = (named(name), 1, 600_000);
        let request =
            ReceiveRequest { primitive, request_id, count, max_wait_ms, visibility_ms, ..Default::default() };
        match queue.clone().receive(with_grant(request, Some(&brief))).await {
            Ok(response) => response.into_inner().messages.len() as u64,
            Err(status) if status.code() == Code::Unauthenticated => 0,
            Err(status) => panic!("{status}"),
        }
    };
    // One message for each request, spread over the half second around the expiry.
    let push = async |number: u64| {
        let at = SystemTime::UNIX_EPOCH + Duration::from_millis(end_s * 1_000 - 250 + 5 * number);
        sleep(at.duration_since(SystemTime::now()).unwrap_or_default()).await;
        let request =
            PushRequest { primitive: named(name), values: vec!["job".into()], ..Default::default() };
        queue.clone().push(with_grant(request, Some(&valid))).await.unwrap();
    };
    let (received, _) = tokio::join!(join_all((0..100).map(receive)), join_all((0..100).map(push)));
    let len = queue.clone().len(with_grant(LenRequest { primitive: named(name) }, Some(&valid))).await;
    let len = len.unwrap().into_inner();
    assert_eq!((len.received, len.waiting), (received.iter().sum(), 0), "{name}");
}

/// Writes are in flight as the grant expires.
async fn rejected_writes_have_no_effect(ca: &Certificates, channel: &Channel, name: &str, end_s: u64) {
    use synod_proto::counter::v1::counter_client::CounterClient;
    use synod_proto::counter::v1::{GetRequest, IncrementRequest};

    let counter = CounterClient::new(channel.clone());
    let (brief, valid) = (grant_until(ca, end_s), lasting_grant(ca));
    let write_until_rejected = async |_| {
        let mut written = 0;
        loop {
            let request = IncrementRequest { primitive: named(name), delta: 1, wrap: false };
            match counter.clone().increment(with_grant(request, Some(&brief))).await {
                Ok(_) => written += 1,
                Err(status) if status.code() == Code::Unauthenticated => return written,
                Err(status) => panic!("{status}"),
            }
        }
    };
    let written: i64 = join_all((0..4).map(write_until_rejected)).await.iter().sum();
    let found = counter.clone().get(with_grant(GetRequest { primitive: named(name) }, Some(&valid))).await;
    assert_eq!(found.unwrap().into_inner().value, written, "{name}");
}

#[tokio::test]
async fn request_for_a_lock_keeps_its_place_when_its_grant_expires() {
    use synod_proto::lock::v1::lock_client::LockClient;
    use synod_proto::lock::v1::{AcquireRequest, GetRequest, Mode, ReleaseRequest};

    let (group, ca) = start().await;
    let lock = LockClient::new(ca.connect(group.ports[&0].client, None).await.unwrap());
    let valid = lasting_grant(&ca);
    let acquire = async |id: &str, signed: &[u8]| {
        let (primitive, mode, lease_ms) = (named("deploy"), Mode::Write.into(), Some(600_000));
        let request =
            AcquireRequest { primitive, request_id: id.into(), mode, lease_ms, ..Default::default() };
        soon("the wait ends", lock.clone().acquire(with_grant(request, Some(signed)))).await
    };
    let queue = async || {
        let request = with_grant(GetRequest { primitive: named("deploy"), fence: 0 }, Some(&valid));
        let queue = lock.clone().get(request).await.unwrap().into_inner().queue;
        queue.into_iter().map(|waiter| waiter.request_id).collect::<Vec<_>>()
    };
    acquire("holder", &valid).await.unwrap();
    for id in ["first", "second", "first"] {
        eventually("the grant arrives before its expiry", async || {
            expired_during_call(&acquire(id, &grant_until(&ca, now_s() + 2)).await.unwrap_err())
        })
        .await;
    }
    assert_eq!(queue().await, ["first", "second"]);

    let release =
        ReleaseRequest { primitive: named("deploy"), request_id: "holder".into(), ..Default::default() };
    lock.clone().release(with_grant(release, Some(&valid))).await.unwrap();
    acquire("first", &valid).await.unwrap();
    assert_eq!(queue().await, ["second"]);
}

/// The messages that upload the object "a" of the primitive "files".
fn parts(count: usize) -> impl Iterator<Item = PutObjectRequest> {
    let mut object =
        Some(CommitRequest { primitive: named("files"), name: "a".into(), ..Default::default() });
    (1..=count).map(move |number| PutObjectRequest {
        object: object.take(),
        data: (0..PART_BYTES).map(|_| b'x').collect(),
        last: number == count,
    })
}

#[tokio::test]
async fn upload_ends_and_leaves_no_chunks_when_its_grant_expires() {
    let (group, ca) = start().await;
    let client = GroupClient::new(ca.connect(group.ports[&0].client, None).await.unwrap());
    let valid = lasting_grant(&ca);
    let stored_bytes = async || {
        let request =
            with_grant(ListPrimitivesRequest { with_usage: true, ..Default::default() }, Some(&valid));
        let pages = client.clone().list_primitives(request).await.unwrap().into_inner();
        let primitives = pages.map_ok(|page| page.primitives).try_concat().await.unwrap();
        primitives.into_iter().map(|primitive| primitive.usage.unwrap().bytes).sum::<u64>()
    };
    eventually("a chunk is stored before the expiry", async || {
        let incomplete = stream::iter(parts(2).take(1)).chain(stream::pending());
        let request = with_grant(incomplete, Some(&grant_until(&ca, now_s() + 2)));
        let mut upload = std::pin::pin!(async { client.clone().put_object(request).await.unwrap_err() });
        tokio::select! {
            ended = &mut upload => Err(ended.to_string()),
            () = eventually("a chunk is stored", async || stored_bytes().await >= PART_BYTES) => {
                expired_during_call(&upload.await)
            }
        }
    })
    .await;
    eventually("the chunk is removed", async || check(stored_bytes().await, |bytes| *bytes < PART_BYTES))
        .await;
}

/// No other node checks the grant for the reads of a leader.
#[tokio::test]
#[cfg_attr(short_effort, ignore = "needs the full effort")]
async fn download_from_a_leader_ends_within_30_seconds_of_the_expiry_of_its_grant() {
    let (group, ca) = start().await;
    let client = GroupClient::new(ca.connect(group.ports[&0].client, None).await.unwrap());
    // More than the connection buffers.
    let upload = with_grant(stream::iter(parts(32)), Some(&lasting_grant(&ca)));
    client.clone().put_object(upload).await.unwrap();
    let download = eventually("the grant arrives before its expiry", async || {
        let request = GetObjectRequest { primitive: named("files"), name: "a".into() };
        client.clone().get_object(with_grant(request, Some(&grant_until(&ca, now_s() + 2)))).await
    })
    .await;
    // The time of the grant, and the time in which a node can still use it.
    sleep(Duration::from_secs(2 + 30)).await;
    let rest = download.into_inner().try_for_each(async |_| Ok(()));
    expired_during_call(&soon("the download ends", rest).await.unwrap_err()).unwrap();
}
