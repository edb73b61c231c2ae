//! Deliveries to callers without a session, while nodes stop and leaders change.

use std::collections::BTreeSet;

use synod_effort::by_effort;
use synod_proto::group::v1::consume_request::Source;
use synod_proto::group::v1::group_client::GroupClient;
use synod_proto::group::v1::{ConsumeRequest, ConsumeResponse};
use synod_proto::queue::v1::queue_client::QueueClient;
use synod_proto::queue::v1::{LenRequest, LenResponse, Message, PushRequest, ReceiveRequest};
use synod_proto::stream::v1::stream_client::StreamClient;
use synod_proto::stream::v1::{CreateConsumerRequest, FetchRequest, ListConsumersRequest};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Streaming;

use super::*;

fn receive(request_id: &str) -> ReceiveRequest {
    ReceiveRequest {
        primitive: named("jobs"),
        request_id: request_id.into(),
        visibility_ms: 600_000,
        max_wait_ms: Some(600_000),
        max_deliveries: 1,
        ..Default::default()
    }
}

fn push(count: usize) -> PushRequest {
    PushRequest { primitive: named("jobs"), values: vec!["job".into(); count], ..Default::default() }
}

async fn len(node: &Channel) -> LenResponse {
    let mut queue = QueueClient::new(node.clone());
    eventually("the length", async || queue.len(LenRequest { primitive: named("jobs") }).await)
        .await
        .into_inner()
}

/// A consumer after its first response.
async fn consume(
    node: &Channel,
    source: Source,
    credit: u64,
) -> (mpsc::UnboundedSender<ConsumeRequest>, Streaming<ConsumeResponse>) {
    let (requests, sent) = mpsc::unbounded_channel();
    requests.send(ConsumeRequest { source: Some(source), credit, stop: false }).unwrap();
    let responses = GroupClient::new(node.clone()).consume(UnboundedReceiverStream::new(sent)).await;
    let mut responses = responses.unwrap().into_inner();
    responses.message().await.unwrap();
    (requests, responses)
}

#[tokio::test]
async fn bug_stopped_node_leaves_no_waiting_request() {
    let mut cluster = Cluster::of_partitions(1, 1).await;
    let node = cluster.channel(0).await;
    let (mut queue, mut stream) = (QueueClient::new(node.clone()), StreamClient::new(node.clone()));
    let create = CreateConsumerRequest { primitive: named("orders"), name: "c".into(), options: None };
    stream.create_consumer(create).await.unwrap();
    let fetch = FetchRequest { primitive: named("orders"), consumer: "c".into(), ..Default::default() };
    let mut calls = JoinSet::new();
    for source in [Source::Queue(receive("")), Source::Stream(fetch.clone())] {
        let (_, mut responses) = consume(&node, source, 1).await;
        calls.spawn(async move { responses.message().await.unwrap_err() });
    }
    let fetch = FetchRequest { request_id: "r".into(), max_wait_ms: Some(600_000), ..fetch };
    calls.spawn(async move { stream.fetch(fetch).await.unwrap_err() });
    calls.spawn(async move { queue.receive(receive("r")).await.unwrap_err() });
    let waiting = async |node: &Channel| {
        let of_queue = len(node).await.waiting;
        let list = ListConsumersRequest { primitive: named("orders"), ..Default::default() };
        let listed = StreamClient::new(node.clone()).list_consumers(list).await.unwrap().into_inner();
        (of_queue, listed.consumers[0].waiting)
    };
    eventually("all requests wait", async || waiting(&node).await == (2, 2)).await;

    cluster.stop(0).await;
    for end in soon("the calls end", calls.join_all()).await {
        assert_eq!(code(&end), ErrorCode::Unavailable, "{end}");
    }
    cluster.start(0).await;
    assert_eq!(waiting(&cluster.channel(0).await).await, (0, 0));
}

/// Starts callers that receive until their first error, and never withdraw a request.
async fn start_workers(node: &Channel, round: usize, seen: mpsc::UnboundedSender<Vec<Message>>) {
    for worker in 0..4 {
        let (_, mut responses) = consume(node, Source::Queue(receive("")), u64::MAX).await;
        let (mut queue, consumed, received) = (QueueClient::new(node.clone()), seen.clone(), seen.clone());
        tokio::spawn(async move {
            while let Ok(Some(response)) = responses.message().await {
                consumed.send(response.messages).unwrap();
            }
        });
        tokio::spawn(async move {
            for call in 0_u64.. {
                let request = receive(&format!("{round}/{worker}/{call}"));
                let Ok(response) = queue.receive(request).await else { break };
                received.send(response.into_inner().messages).unwrap();
            }
        });
    }
}

#[tokio::test]
async fn bug_stopping_node_sends_every_message_that_it_has_taken() {
    let cluster = Cluster::default().with_config(|config| config.raft.election_ticks *= 3);
    let mut cluster = cluster.started(3).await.bootstrapped(1).await;
    let mut receipts = BTreeSet::new();
    for round in 0..by_effort(2, 12) {
        // The leader and a follower stop in turn.
        let stopped = (cluster.leader().await + round % 2) % 3;
        let other = cluster.channel((stopped + 1) % 3).await;
        let (seen, mut responses) = mpsc::unbounded_channel();
        start_workers(&cluster.channel(stopped).await, round, seen).await;
        let mut queue = QueueClient::new(other.clone());
        let producer = tokio::spawn(async move { while queue.push(push(4)).await.is_ok() {} });
        eventually("the workers are busy", async || responses.len() >= 16).await;
        cluster.stop(stopped).await;
        producer.abort();
        while let Some(messages) = soon("the workers end", responses.recv()).await {
            assert!(messages.iter().all(|it| it.deliveries == 1 && receipts.insert(it.receipt)));
        }
        let LenResponse { received, dead, waiting, .. } = len(&other).await;
        assert_eq!((received, dead, waiting), (receipts.len() as u64, 0, 0), "round {round}");
        cluster.start(stopped).await;
    }
}

/// The leader logs the second request and steps down. It has the longest log, so it is elected again and commits the request.
#[tokio::test]
async fn bug_request_with_unknown_outcome_returns_only_its_unseen_message() {
    let mut cluster = Cluster::of_partitions(3, 1).await;
    let leader = cluster.leader().await;
    let (node, follower) = (cluster.channel(leader).await, (leader + 1) % 3);
    let mut queue = QueueClient::new(node.clone());
    queue.push(push(2)).await.unwrap();
    let (requests, mut responses) = consume(&node, Source::Queue(receive("chosen")), 1).await;
    assert_eq!(responses.message().await.unwrap().unwrap().messages.len(), 1);
    cluster.stop(follower).await;
    cluster.nodes.retain(|number, _| *number == leader);
    requests.send(ConsumeRequest { credit: 1, ..Default::default() }).unwrap();
    let failed = responses.message().await.unwrap_err();
    assert!(WireError::from_status(&failed).may_have_happened, "{failed}");

    cluster.start(follower).await;
    eventually("one message has returned", async || {
        check(len(&node).await, |it| (it.ready, it.received) == (1, 1))
    })
    .await;
    assert_eq!(queue.receive(receive("next")).await.unwrap().into_inner().messages[0].deliveries, 1);
}
