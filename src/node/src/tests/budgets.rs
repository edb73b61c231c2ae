//! Budgets of clients on a real node: memory for replies, and capacity for keep-alives.

use prost::Message as _;
use synod_proto::map::v1::TransactRequest;
use synod_proto::map::v1::map_client::MapClient;
use synod_proto::primitive::v1::query::Operation;
use synod_proto::primitive::v1::{Command, Query as PrimitiveQuery, command};
use synod_proto::session::v1::request::Body;
use synod_proto::session::v1::session_client::SessionClient;
use synod_proto::session::v1::{
    ClientFrame, Consistency, Hello, KeepAliveRequest, OpenRequest, Propose, Query, Request, ServerFrame,
};
use synod_proto::value::v1::value_client::ValueClient;
use synod_proto::value::v1::{GetRequest as ValueGet, SetRequest};
use synod_types::{PrimitiveId, PrimitiveKind};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::*;
use crate::host::driver::Mail;

/// Opens a session stream, and sends requests on it.
async fn stream(
    cluster: &Cluster,
    client: &str,
    requests: Vec<Request>,
) -> Result<(mpsc::Sender<ClientFrame>, Streaming<ServerFrame>), Status> {
    let (sender, frames) = mpsc::channel(8);
    let hello = Hello { group: GROUP.into(), partition: 0, client: client.into() };
    sender.send(ClientFrame { hello: Some(hello), requests, ..Default::default() }).await.unwrap();
    let mut client = SessionClient::new(cluster.channel(0).await).max_decoding_message_size(4 << 20);
    let replies = client.stream(synod_proto::session_stream(ReceiverStream::new(frames))).await?.into_inner();
    Ok((sender, replies))
}

fn read(tag: u64, consistency: Consistency, seen_index: u64, query: &PrimitiveQuery) -> Request {
    let query = query.encode_to_vec().into();
    Request { tag, body: Some(Body::Query(Query { consistency: consistency as i32, seen_index, query })) }
}

fn get_value(name: &str) -> PrimitiveQuery {
    let primitive = PrimitiveId::of("default", PrimitiveKind::Value, name).get();
    PrimitiveQuery {
        primitive,
        operation: Some(Operation::ValueGet(ValueGet::default())),
        ..Default::default()
    }
}

/// A read that the leader answers at once.
pub(super) fn read_value(tag: u64) -> Request {
    read(tag, Consistency::Linearizable, 0, &get_value("any"))
}

/// Replies of 1 MB each arrive in frames of limited size, however many a client asks for at once.
#[tokio::test]
async fn large_replies_arrive_in_small_frames() {
    const READS: u64 = 200;
    let cluster = Cluster::of_partitions(1, 1).await;
    let mut value = ValueClient::new(cluster.channel(0).await);
    let set =
        SetRequest { primitive: named("big"), value: vec![7; 1_000_000].into(), ..SetRequest::default() };
    value.set(set).await.unwrap();
    let reads = (1..=READS).map(|tag| read(tag, Consistency::Linearizable, 0, &get_value("big")));
    let (_requests, mut replies) = stream(&cluster, "test", reads.collect()).await.unwrap();
    let mut received = 0;
    while received < READS {
        // The limit for decoding is 4 MiB.
        received += replies.message().await.unwrap().unwrap().replies.len() as u64;
    }
    assert_eq!(received, READS);
}

/// Reads that wait for an index that does not exist must not take the capacity of keep-alives.
#[tokio::test]
async fn session_survives_clients_whose_reads_wait() {
    let cluster = Cluster::of_partitions(1, 1).await;
    let mut sessions = SessionClient::new(cluster.channel(0).await);
    let open = OpenRequest { group: GROUP.into(), partition: 0, timeout_ms: 60_000, client: "test".into() };
    let session_id = sessions.open(open).await.unwrap().into_inner().session_id;
    let mut streams = Vec::new();
    for _ in 0..9 {
        let reads = (1..=8_192).map(|tag| read(tag, Consistency::Sequential, u64::MAX, &get_value("any")));
        streams.push(stream(&cluster, "greedy", reads.collect()).await.unwrap());
    }
    // The replies to the reads that exceed the capacity show that the others are waiting.
    let (_, last) = streams.last_mut().unwrap();
    assert!(!last.message().await.unwrap().unwrap().replies.is_empty());
    let keep_alive = KeepAliveRequest { group: GROUP.into(), partition: 0, session_id };
    sessions.keep_alive(keep_alive).await.unwrap();
    let mut counter = cluster.counter(0).await;
    increment(&mut counter, "hits").await.unwrap();
    assert_eq!(count(&mut counter, "hits").await, 1, "linearizable reads have capacity, too");
}

#[tokio::test]
async fn calls_that_wait_do_not_stop_the_stream_of_another_node() {
    const WAITING: u64 = 8_192;
    let cluster = Cluster::of_partitions(1, 1).await;
    let reads = (1..=WAITING).map(|tag| read(tag, Consistency::Sequential, u64::MAX, &get_value("any")));
    let (frames, mut replies) = stream(&cluster, "another node", reads.collect()).await.unwrap();
    frames.send(ClientFrame { requests: vec![read_value(WAITING + 1)], ..Default::default() }).await.unwrap();
    let first = replies.message().await.unwrap().unwrap().replies;
    assert_eq!(first[0].tag, WAITING + 1, "{:?}", first[0]);
}

#[tokio::test]
async fn full_inbox_rejects_large_requests_first_and_keep_alives_last() {
    let cluster = Cluster::of_partitions(1, 1).await;
    let host = &cluster.nodes[&0].host;
    let replica = host.running(GROUP, 0).unwrap();
    // Holds a replica that has a thread of its own. On this thread, it cannot run until the test waits.
    let (resume, resumed) = std::sync::mpsc::channel::<()>();
    replica.send(Mail::Inspect(Box::new(move |_| assert!(resumed.recv().is_err()))));
    let client = host.next_client();
    let accepts = |body: &Body| {
        replica.send_requests(client, vec![Request { tag: 1, body: Some(body.clone()) }]).is_ok()
    };
    let write = |bytes| Body::Propose(Propose { command: vec![0; bytes].into(), ..Default::default() });
    for body in [write(1 << 20), write(8 << 10)] {
        let accepted = (0..100_000).take_while(|_| accepts(&body)).count();
        assert!((1..100_000).contains(&accepted), "{accepted}");
    }
    assert!(accepts(&Body::KeepAlive(Default::default())));
    drop(resume);
}

#[tokio::test]
async fn stream_rejects_long_client_name() {
    let cluster = Cluster::of_partitions(1, 1).await;
    let error = stream(&cluster, &"n".repeat(256), Vec::new()).await.unwrap_err();
    assert_eq!(code(&error), ErrorCode::Invalid, "{error}");
    let mut sessions = SessionClient::new(cluster.channel(0).await);
    let client = "n".repeat(4_200_000);
    let open = OpenRequest { group: GROUP.into(), partition: 0, timeout_ms: 10_000, client };
    let error = sessions.open(open).await.unwrap_err();
    assert_eq!(code(&error), ErrorCode::Invalid, "{error}");
    let mut counter = cluster.counter(0).await;
    assert_eq!(increment(&mut counter, "hits").await.unwrap(), 1, "the partition still works");
}

/// 6 MB of empty elements needed more than 1 GiB of memory.
#[tokio::test]
async fn bug_frames_calls_and_commands_with_too_many_fields_are_rejected() {
    const ELEMENTS: usize = synod_proto::REQUEST_PARTS_MAX / 2 + 1;
    let cluster = Cluster::of_partitions(1, 1).await;
    let error = stream(&cluster, "test", vec![Request::default(); ELEMENTS]).await.unwrap_err();
    assert!(error.message().contains("too many fields"), "{error}");

    // Without a name, the call does not become a command.
    let transaction = TransactRequest { primitive: None, operations: vec![Default::default(); ELEMENTS] };
    let error = MapClient::new(cluster.channel(0).await).transact(transaction.clone()).await.unwrap_err();
    assert!(error.message().contains("too many fields"), "{error}");

    let command =
        Command { operation: Some(command::Operation::MapTransact(transaction)), ..Default::default() };
    let body = Some(Body::Propose(Propose { command: command.encode_to_vec().into(), ..Default::default() }));
    let (_requests, mut replies) = stream(&cluster, "test", vec![Request { tag: 1, body }]).await.unwrap();
    let reply = format!("{:?}", replies.message().await.unwrap());
    assert!(reply.contains("too many fields"), "{reply}");
}

#[tokio::test]
async fn bug_stream_ends_with_the_reason_why_a_later_frame_is_rejected() {
    let cluster = Cluster::of_partitions(1, 1).await;
    let requests = vec![Request::default(); synod_proto::REQUEST_PARTS_MAX / 2 + 1];
    for (frame, reason) in [
        (ClientFrame { requests, ..Default::default() }, "too many fields"),
        (ClientFrame { hello: Some(Hello::default()), ..Default::default() }, "only the first frame"),
    ] {
        let (frames, mut replies) = stream(&cluster, "test", Vec::new()).await.unwrap();
        frames.send(frame).await.unwrap();
        let error = replies.message().await.unwrap_err();
        assert_eq!(code(&error), ErrorCode::Invalid, "{error}");
        assert!(error.message().contains(reason), "{error}");
    }
}
