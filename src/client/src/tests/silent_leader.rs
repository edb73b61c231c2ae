//! Requests to a leader whose connections stay open, but deliver nothing.

use std::time::Duration;

use futures::TryStreamExt as _;
use synod_harness::{GROUP, eventually};
use synod_proto::admin::v1::TransferLeadershipRequest;

use super::cluster::{Cluster, Shape};
use super::proxy::Proxy;

/// Less than the time for which the client waits for a silent replica. A busy host needs several tries.
const TIMEOUT: Duration = Duration::from_millis(2_800);

#[tokio::test]
async fn write_and_listing_reach_the_successor_of_a_silent_leader() {
    let cluster = Cluster::new(Shape { proxies: true, ..Shape::default() }).await;
    eventually("the requests complete before the client gives up on the leader", async || {
        let client = cluster.builder().request_timeout(TIMEOUT).build().await?;
        let map = client.default_group().await?.map("map");
        map.put("a", "1").await?;
        let leader = cluster.nodes.leader_of(0).await;
        cluster.proxies().nth(leader).unwrap().pause();
        let transfer = TransferLeadershipRequest { group: GROUP.into(), ..Default::default() };
        let transferred = cluster.nodes.admin(leader).await.transfer_leadership(transfer).await;
        let listing = async { map.entries().map_ok(|it| it.key).try_collect::<Vec<_>>().await };
        let outcome = tokio::try_join!(map.put("a", "2"), listing);
        cluster.proxies().for_each(Proxy::resume);
        transferred?;
        assert_eq!(outcome?.1, ["a"]);
        Ok::<_, Box<dyn std::error::Error>>(())
    })
    .await;
}
