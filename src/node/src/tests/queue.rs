//! Unary calls that wait for the messages of a queue.

use synod_proto::queue::v1::queue_client::QueueClient;
use synod_proto::queue::v1::{LenRequest, ReceiveRequest};

use super::*;

/// The leader logs the request and steps down. It has the longest log, so it is elected again and commits the request.
#[tokio::test]
async fn bug_receive_with_unknown_outcome_is_withdrawn() {
    let mut cluster = Cluster::of_partitions(3, 1).await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    let mut queue = QueueClient::new(cluster.channel(leader).await);
    cluster.stop(follower).await;
    cluster.nodes.retain(|number, _| *number == leader);
    let receive = ReceiveRequest {
        primitive: named("jobs"),
        request_id: "a".into(),
        visibility_ms: 60_000,
        max_wait_ms: Some(60_000),
        ..ReceiveRequest::default()
    };
    let failed = queue.receive(receive).await.unwrap_err();
    assert!(WireError::from_status(&failed).may_have_happened, "{failed}");

    cluster.start(follower).await;
    eventually("no request waits", async || {
        let len =
            queue.len(LenRequest { primitive: named("jobs") }).await.map_err(|error| error.to_string())?;
        check(len.into_inner(), |len| len.waiting == 0)
    })
    .await;
}
