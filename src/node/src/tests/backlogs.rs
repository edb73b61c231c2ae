//! The metrics for waiting messages.

use synod_proto::queue::v1::PushRequest;
use synod_proto::queue::v1::queue_client::QueueClient;
use synod_proto::stream::v1::stream_client::StreamClient;
use synod_proto::stream::v1::{ConsumerOptions, CreateConsumerRequest, NewMessage, PublishRequest};

use super::*;

#[tokio::test]
async fn leader_sums_up_the_backlogs_of_queues_and_consumers_without_their_names() {
    let cluster = Cluster::of_partitions(3, 1).await;
    let leader = cluster.leader().await;
    let mut queues = QueueClient::new(cluster.channel(leader).await);
    for (name, count) in [("secret-a", 2), ("secret-b", 3)] {
        let values = vec!["job".into(); count];
        queues.push(PushRequest { primitive: named(name), values, ..PushRequest::default() }).await.unwrap();
    }
    let mut streams = StreamClient::new(cluster.channel(leader).await);
    for (name, filter) in [("all", ">"), ("europe", "orders.eu")] {
        let options = Some(ConsumerOptions { filters: vec![filter.into()], ..ConsumerOptions::default() });
        let request = CreateConsumerRequest { primitive: named("secret"), name: name.into(), options };
        streams.create_consumer(request).await.unwrap();
    }
    let message = |subject: &str| NewMessage { subject: subject.into(), ..NewMessage::default() };
    let messages = ["orders.eu", "orders.us", "orders.us"].map(message).into();
    streams
        .publish(PublishRequest { primitive: named("secret"), messages, ..PublishRequest::default() })
        .await
        .unwrap();

    let series = |kind: &str, count: u64| {
        format!(
            "synod_replica_backlog_messages{{group=\"{GROUP}\",partition=\"0\",kind=\"{kind}\"}} {count}\n"
        )
    };
    let is_counted = |page: &str| page.contains(&series("queue", 5)) && page.contains(&series("stream", 4));
    assert!(!http::page_where(&cluster.nodes[&leader], is_counted).await.contains("secret"));
}
