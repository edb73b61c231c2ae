//! TTLs expire on time, regardless of leader changes.

use std::time::{Duration, Instant};

use synod_client::admin::ReplicaName;
use synod_harness::{DEADLINE, eventually};
use synod_tests::workload::view::GROUP;
use synod_types::PartitionId;

use super::cluster::Cluster;

const TTL: Duration = Duration::from_secs(8);

/// Every new leader must continue the TTL of an entry, not restart it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn f11_leader_changes_do_not_restart_ttls() {
    let cluster = Cluster::start("").await;
    let (client, group) = cluster.view.client().await;
    let map = group.map("sessions");
    let partition = map.partition_of("k").get();
    let before = Instant::now();
    map.put("k", "v").ttl(TTL).await.unwrap();
    let handed_over_at = loop {
        let leader = cluster.view.leader(partition).await;
        let (_, admin) = cluster.view.admins().into_iter().find(|(node, _)| *node == leader).unwrap();
        let full_name = format!("default/{GROUP}");
        let replica = ReplicaName { group: &full_name, partition: PartitionId(partition) };
        let handed_over = admin.transfer_leadership(replica, None).await.is_ok();
        assert!(
            map.get("k").await.unwrap().is_some() || before.elapsed() >= TTL,
            "the entry expired too early"
        );
        // The last transfer is late enough that a restarted TTL would end clearly too late.
        if handed_over && before.elapsed() >= TTL / 2 {
            break Instant::now();
        }
        assert!(before.elapsed() < DEADLINE);
    };
    eventually("the entry expires", async || {
        let asked_at = Instant::now();
        if map.get("k").await.unwrap().is_none() {
            return true;
        }
        assert!(
            asked_at.duration_since(handed_over_at) < TTL,
            "the entry still exists {:?} after the last leader change: its TTL was restarted",
            asked_at.duration_since(handed_over_at)
        );
        false
    })
    .await;
    assert!(before.elapsed() >= TTL, "the entry expired after {:?}", before.elapsed());
    client.close().await;
}
