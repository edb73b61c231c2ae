//! The trace ID of a slow request reaches the log of the leader, also in a batch that another node forwards.

use std::time::Duration;

use futures::stream;
use prost::Message as _;
use synod_harness::eventually;
use synod_proto::counter::v1::IncrementRequest;
use synod_proto::group::v1::group_client::GroupClient;
use synod_proto::group::v1::{BatchRequest, Call};
use synod_proto::primitive::v1::PrimitiveReference;

use super::cluster::{Cluster, name_on, nodes_of};

const TRACE_ID: [u8; 16] = [0xab; 16];

/// Repeats a write while the leader gets no responses of its followers for a moment, until a log has the ID.
async fn until_logged(cluster: &Cluster, partition: u32, write: impl AsyncFn(usize)) {
    eventually("the log has the trace ID", async || {
        let leader = cluster.group.leader_of(partition).await;
        cluster.isolate(leader, true);
        let heal = async {
            // The length of the fault.
            tokio::time::sleep(Duration::from_millis(700)).await;
            cluster.isolate(leader, false);
        };
        tokio::join!(write(leader), heal);
        let log = std::fs::read_to_string(cluster.group.dir.path().join(format!("{leader}.log"))).unwrap();
        log.lines().any(|line| {
            line.contains("slow request") && line.contains(&format!("trace_id={}", "ab".repeat(16)))
        })
    })
    .await;
}

#[tokio::test]
async fn trace_id_is_in_the_log_of_slow_requests() {
    let cluster = Cluster::start().await;
    let builder = cluster.client().tracing(|_| Some(TRACE_ID));
    let counter = builder.build().await.unwrap().default_group().await.unwrap().counter(name_on(0, "n"));
    counter.increment(1).await.unwrap();
    let of_rust = until_logged(&cluster, 0, async |_| drop(counter.increment(1).await));
    let in_batch = until_logged(&cluster, 1, async |leader| {
        let primitive = Some(PrimitiveReference { name: name_on(1, "n"), ..Default::default() });
        let call = Call {
            method: "/synod.counter.v1.Counter/Increment".into(),
            request: IncrementRequest { primitive, delta: 1, wrap: false }.encode_to_vec().into(),
            trace_id: TRACE_ID.to_vec().into(),
            ..Default::default()
        };
        let follower = cluster.group.channel(nodes_of(1).find(|node| *node != leader).unwrap()).await;
        let requests = stream::iter([BatchRequest { calls: vec![call], ..Default::default() }]);
        GroupClient::new(follower).batch(requests).await.unwrap().into_inner().message().await.unwrap();
    });
    tokio::join!(of_rust, in_batch);
}
