//! The metrics for waiting messages.

use synod_proto::queue::v1::PushRequest;
use synod_proto::queue::v1::queue_client::QueueClient;
use synod_proto::stream::v1::stream_client::StreamClient;
use synod_proto::stream::v1::{ConsumerOptions, CreateConsumerRequest, NewMessage, PublishRequest};
use synod_proto::{queue, stream};

use super::*;

#[tokio::test]
async fn leader_reports_the_backlog_of_each_queue_and_consumer_and_their_sums() {
    let cluster = Cluster::of_partitions(3, 1).await;
    let leader = cluster.leader().await;
    let mut queues = QueueClient::new(cluster.channel(leader).await);
    for (name, count) in [("jobs-a", 2), ("jobs-b", 3)] {
        let values = vec!["job".into(); count];
        queues.push(PushRequest { primitive: named(name), values, ..PushRequest::default() }).await.unwrap();
    }
    let mut streams = StreamClient::new(cluster.channel(leader).await);
    for (name, filter) in [("all", ">"), ("europe", "orders.eu")] {
        let options = Some(ConsumerOptions { filters: vec![filter.into()], ..ConsumerOptions::default() });
        let request = CreateConsumerRequest { primitive: named("orders"), name: name.into(), options };
        streams.create_consumer(request).await.unwrap();
    }
    let message = |subject: &str| NewMessage { subject: subject.into(), ..NewMessage::default() };
    let messages = ["orders.eu", "orders.us", "orders.us"].map(message).into();
    streams
        .publish(PublishRequest { primitive: named("orders"), messages, ..PublishRequest::default() })
        .await
        .unwrap();

    let series = |kind: &str, count: u64| {
        format!(
            "synod_replica_backlog_messages{{group=\"{GROUP}\",partition=\"0\",kind=\"{kind}\"}} {count}\n"
        )
    };
    let is_counted = |page: &str| page.contains(&series("queue", 5)) && page.contains(&series("stream", 4));
    let page = http::page_where(&cluster.nodes[&leader], is_counted).await;
    let named = page.lines().filter(|line| line.starts_with("synod_backlog_messages{"));
    let mut named: Vec<_> = named.map(|line| line.split_once("name=").unwrap().1).collect();
    named.sort_unstable();
    let expected = [
        r#""jobs-a",consumer=""} 2"#,
        r#""jobs-b",consumer=""} 3"#,
        r#""orders",consumer="all"} 3"#,
        r#""orders",consumer="europe"} 1"#,
    ];
    assert_eq!(named, expected);
}

/// The reasons for a rejection with a delay: two failures, and one that is excused.
const EXCUSED: [bool; 3] = [false, false, true];

#[tokio::test]
async fn leader_reports_the_states_of_messages_and_their_age_grows_without_writes() {
    let cluster = Cluster::of_partitions(1, 1).await;
    let (primitive, count, delay_ms) = (named("jobs"), 6, Some(600_000));
    let mut queues = QueueClient::new(cluster.channel(0).await);
    queues
        .push(PushRequest { primitive, values: vec!["job".into(); 7], ..Default::default() })
        .await
        .unwrap();
    let (primitive, request_id) = (named("jobs"), "r".into());
    let receive = queue::v1::ReceiveRequest {
        primitive,
        request_id,
        count,
        visibility_ms: 600_000,
        ..Default::default()
    };
    for (message, excused) in
        queues.receive(receive).await.unwrap().into_inner().messages.into_iter().zip(EXCUSED)
    {
        let (primitive, receipts) = (named("jobs"), vec![message.receipt]);
        let reject =
            queue::v1::RejectRequest { primitive, receipts, delay_ms, excused, ..Default::default() };
        queues.reject(reject).await.unwrap();
    }

    let mut streams = StreamClient::new(cluster.channel(0).await);
    let options = Some(ConsumerOptions { acknowledgment_wait_ms: 600_000, ..Default::default() });
    let create = CreateConsumerRequest { primitive: named("orders"), name: "c".into(), options };
    streams.create_consumer(create).await.unwrap();
    let messages = vec![NewMessage { subject: "a".into(), ..Default::default() }; 7];
    let publish = PublishRequest { primitive: named("orders"), messages, ..Default::default() };
    streams.publish(publish).await.unwrap();
    let (primitive, request_id, consumer) = (named("orders"), "r".into(), "c".into());
    let fetch = stream::v1::FetchRequest { primitive, request_id, consumer, count, ..Default::default() };
    for (delivery, excused) in
        streams.fetch(fetch).await.unwrap().into_inner().deliveries.into_iter().zip(EXCUSED)
    {
        let (primitive, consumer, receipts) = (named("orders"), "c".into(), vec![delivery.receipt]);
        let reject = stream::v1::RejectRequest {
            primitive,
            consumer,
            receipts,
            delay_ms,
            excused,
            ..Default::default()
        };
        streams.reject(reject).await.unwrap();
    }

    http::page_where(&cluster.nodes[&0], |page| {
        let values = |name: &str| {
            let lines = page.lines().filter(|line| line.starts_with(&format!("synod_{name}{{")));
            Vec::from_iter(lines.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()))
        };
        matches!(values("oldest_ready_message_age_seconds")[..], [first, second] if first.min(second) > 0)
            && ["delayed_messages", "retrying_messages", "running_messages"].map(values)
                == [[1, 1], [2, 2], [3, 3]]
    })
    .await;
}
