//! The metrics for waiting messages.

use synod_proto::queue::v1::PushRequest;
use synod_proto::queue::v1::queue_client::QueueClient;
use synod_proto::stream::v1::stream_client::StreamClient;
use synod_proto::stream::v1::{ConsumerOptions, CreateConsumerRequest, NewMessage, PublishRequest};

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
