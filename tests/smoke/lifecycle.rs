//! Restarts, crashes and lost data directories.

use rustix::process::Signal;
use synod_harness::eventually;
use synod_tests::running::{Dev, is_running};
use synod_tests::workload::entries::{assert_filled, fill};

use crate::ONE_PARTITION;

#[tokio::test]
async fn dev_prints_addresses_and_keeps_data_after_restart() {
    let dir = tempfile::tempdir().unwrap();
    let dev = Dev::ready(dir.path(), &[]).await;
    let (stdout, state) = (dev.stdout(), dev.state());
    let nodes = &state.groups[0].nodes;
    for expected in [
        "group       default/sample: 3 partitions, 3 replicas each".to_owned(),
        format!("controller  {}", dev.controller_address()),
        format!("export SYNOD_CONTROLLER={}", dev.controller_address()),
        format!("127.0.0.1:{}", nodes[2].ports.client),
        "synod map put users alice 1".to_owned(),
        "Press Ctrl-C to stop".to_owned(),
    ] {
        assert!(stdout.contains(&expected), "{expected}: {stdout}");
    }
    let client = dev.client().await;
    fill(&client.default_group().await.unwrap(), 30).await;
    client.close().await;
    let pids: Vec<_> = nodes.iter().map(|node| dev.node_pid("sample", &node.name).unwrap()).collect();
    let ended = dev.stop().await;
    assert_eq!(ended.status.code(), Some(0), "{ended:?}");
    assert!(!pids.into_iter().any(is_running), "a node outlives its supervisor");

    let mut dev = Dev::ready(dir.path(), &[]).await;
    assert_eq!(dev.state(), state, "ports or nodes changed");
    assert_filled(&dev.client().await.default_group().await.unwrap(), 30).await;
    dev.signal(Signal::TERM);
    let ended = dev.ended().await;
    assert!(ended.status.success(), "{ended:?}");
}

#[tokio::test]
async fn killed_node_is_restarted() {
    let dir = tempfile::tempdir().unwrap();
    let dev = Dev::ready(dir.path(), &[]).await;
    let before = dev.group_is_ready("sample").await;
    let client = dev.client().await;
    let group = client.default_group().await.unwrap();
    fill(&group, 10).await;
    for node in ["node-0", "node-1", "node-2"] {
        dev.kill_node("sample", node).await;
        group.counter("kills").increment(1).await.unwrap();
        dev.wait_for_stdout(&format!("{node} of default/sample is running again")).await;
        dev.group_is_ready("sample").await;
    }
    assert_eq!(group.counter("kills").get().await.unwrap(), 3);
    assert_filled(&group, 10).await;
    let ids = |group: &synod_client::controller::Group| {
        let members = group.partitions.iter().flat_map(|partition| &partition.members);
        let mut ids: Vec<_> = members.map(|member| member.id).collect();
        ids.sort_unstable();
        ids
    };
    assert_eq!(ids(&dev.group_is_ready("sample").await), ids(&before), "the members changed");
    let ended = dev.stop().await;
    assert!(ended.err.contains("was killed by signal 9; restarting it in 100 ms"), "{ended:?}");
}

#[tokio::test]
async fn node_without_data_rejoins_as_new_member() {
    let dir = tempfile::tempdir().unwrap();
    let dev = Dev::with_group(dir.path(), "sample", ONE_PARTITION, &[]).await;
    let client = dev.client().await;
    let group = client.default_group().await.unwrap();
    fill(&group, 30).await;
    let before = dev.group_is_ready("sample").await;
    dev.replace_node("sample", "node-1").await;
    dev.wait_for_stdout("node-1 of default/sample lost its data; restarting it without data").await;
    let after = dev.group_is_ready("sample").await;
    let member = |group: &synod_client::controller::Group, node: &str| {
        group.partitions[0].members.iter().find(|member| member.node == node).unwrap().id
    };
    assert_ne!(member(&before, "node-1"), member(&after, "node-1"));
    assert_eq!(member(&before, "node-0"), member(&after, "node-0"));
    let snapshots = dev.group_dir("sample").join("node-1/replicas/default/sample/0/snapshots");
    assert!(std::fs::read_dir(snapshots).unwrap().count() > 0, "the new member did not receive a snapshot");

    // The new member is a full voter: with one old member it forms a majority.
    dev.replace_node("sample", "node-0").await;
    dev.group_is_ready("sample").await;
    assert_filled(&group, 30).await;
}

#[tokio::test]
async fn nodes_exit_when_supervisor_is_killed() {
    let dir = tempfile::tempdir().unwrap();
    let mut dev = Dev::with_group(dir.path(), "sample", ONE_PARTITION, &[]).await;
    let client = dev.client().await;
    fill(&client.default_group().await.unwrap(), 5).await;
    let pids = ["node-0", "node-1", "node-2"].map(|node| dev.node_pid("sample", node).unwrap());
    dev.signal(Signal::KILL);
    dev.ended().await;
    eventually("all nodes end", async || !pids.into_iter().any(is_running)).await;
    let dev = Dev::with_group(dir.path(), "sample", ONE_PARTITION, &[]).await;
    assert_filled(&dev.client().await.default_group().await.unwrap(), 5).await;
}
