//! The loss of a leader, with each protocol.

use synod_tests::running::Dev;
use synod_tests::workload::entries::{assert_filled, fill};

use crate::ONE_PARTITION;

async fn kill_the_leader(protocol: &str) {
    let dir = tempfile::tempdir().unwrap();
    let spec = format!("{ONE_PARTITION}, protocol: {{type: {protocol}}}");
    let dev = Dev::with_group(dir.path(), "sample", &spec, &[]).await;
    let client = dev.client().await;
    let group = client.default_group().await.unwrap();
    let writes = group.counter("writes");
    dev.make_leader("node-1").await;
    fill(&group, 10).await;
    assert_eq!(writes.increment(1).await.unwrap(), 1);

    dev.kill_node("sample", "node-1").await;
    assert_eq!(writes.increment(1).await.unwrap(), 2);
    assert_filled(&group, 10).await;

    // This succeeds only after the node has caught up.
    dev.make_leader("node-1").await;
    assert_eq!(writes.increment(1).await.unwrap(), 3);
    assert_filled(&group, 10).await;
}

#[tokio::test]
async fn raft_group_loses_no_write_when_its_leader_is_killed() {
    kill_the_leader("Raft").await;
}

#[tokio::test]
async fn paxos_group_loses_no_write_when_its_leader_is_killed() {
    kill_the_leader("Paxos").await;
}

#[tokio::test]
async fn log_group_loses_no_write_when_its_leader_is_killed() {
    kill_the_leader("Log").await;
}
