//! Copied data, scaling and shutdown. The target `smoke` has restarts and crashes.

use rustix::process::Signal;
use synod_harness::eventually;
use synod_tests::running::{Dev, is_running};
use synod_tests::workload::entries::{assert_filled, fill};

use super::manifests::{group, write};

#[tokio::test]
async fn node_with_copied_data_names_the_original_and_rejoins_after_deletion() {
    let dir = tempfile::tempdir().unwrap();
    let file = write(dir.path(), "group.yaml", &group("sample", 1, 3));
    let data = dir.path().join("data");
    let dev = Dev::ready(&data, &[&file]).await;
    fill(&dev.client().await.default_group().await.unwrap(), 30).await;
    let (original, copy) = (dev.group_dir("sample").join("node-0"), dev.group_dir("sample").join("node-1"));
    dev.stop().await;
    std::fs::remove_dir_all(&copy).unwrap();
    let copied = std::process::Command::new("cp").arg("-r").args([&original, &copy]).status().unwrap();
    assert!(copied.success());

    let dev = Dev::start(&data, &[&file]);
    dev.wait_for_stderr("node-1 has failed: its files were copied from partition 0").await;
    dev.wait_for_stderr("on node-0: move \"").await;
    let members = dev.controller().group("default", "sample").await.unwrap().partitions[0].members.clone();
    assert_eq!(members.len(), 3, "the group has lost a voter: {members:?}");
    std::fs::remove_dir_all(&copy).unwrap();
    dev.wait_for_stdout("node-1 of default/sample has caught up as a new member").await;
    dev.group_is_ready("sample").await;
    assert_filled(&dev.client().await.default_group().await.unwrap(), 30).await;
}

#[tokio::test]
async fn replicas_follow_the_manifest() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    for replicas in [1, 3, 1] {
        let file = write(dir.path(), "group.yaml", &group("sample", 1, replicas));
        let dev = Dev::ready(&data, &[&file]).await;
        let client = dev.client().await;
        let group = client.default_group().await.unwrap();
        let count = group.counter("starts").increment(1).await.unwrap();
        // The group is ready before the last surplus member is removed.
        let settled =
            async || dev.group_is_ready("sample").await.partitions[0].members.len() == replicas as usize;
        eventually("surplus members are removed", settled).await;
        eventually("surplus nodes are removed", async || {
            dev.state().groups[0].nodes.len() == replicas as usize
        })
        .await;
        assert_eq!(group.counter("starts").get().await.unwrap(), count);
        let names =
            std::fs::read_dir(dev.group_dir("sample")).unwrap().map(|entry| entry.unwrap().file_name());
        let kept = names.filter(|name| name.to_string_lossy().contains(".removed-")).count();
        assert_eq!(kept, if count == 3 { 2 } else { 0 }, "the data of removed nodes is kept");
        client.close().await;
        assert!(dev.stop().await.status.success());
    }
}

#[tokio::test]
async fn second_signal_kills_nodes() {
    let dir = tempfile::tempdir().unwrap();
    let file = write(dir.path(), "group.yaml", &group("sample", 1, 1));
    let mut dev = Dev::ready(&dir.path().join("data"), &[&file]).await;
    let node = dev.node_pid("sample", "node-0").unwrap();
    // A suspended node does not react to SIGTERM.
    rustix::process::kill_process(node, Signal::STOP).unwrap();
    dev.signal(Signal::TERM);
    dev.wait_for_stdout("stopping").await;
    dev.signal(Signal::TERM);
    let ended = dev.ended().await;
    assert_eq!(ended.status.code(), Some(130), "{ended:?}");
    assert!(!is_running(node));
}

#[tokio::test]
async fn group_under_nohup_survives_a_hangup() {
    let dir = tempfile::tempdir().unwrap();
    let file = write(dir.path(), "group.yaml", &group("sample", 1, 1));
    let dev = Dev::start_without_hangup(&dir.path().join("data"), &["--ports", "auto", &file]);
    dev.wait_for_stdout("Press Ctrl-C to stop").await;
    let node = dev.node_pid("sample", "node-0").unwrap();
    dev.signal(Signal::HUP);
    rustix::process::kill_process(node, Signal::HUP).unwrap();
    let client = dev.client().await;
    fill(&client.default_group().await.unwrap(), 10).await;
    client.close().await;
    assert!(is_running(node));
    assert!(dev.stop().await.status.success());
}
