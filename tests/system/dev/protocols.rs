//! Failures that only the protocols `Log` and `Paxos` tolerate.

use std::pin::pin;
use std::time::{Duration, Instant};

use rustix::process::{Signal, kill_process};
use synod_harness::eventually;
use synod_tests::running::{Dev, is_running};
use tokio::time::timeout;

use super::manifests::{group, write};

const PAIR: [&str; 2] = ["node-0", "node-1"];

/// Sends a signal to nodes.
fn signal(dev: &Dev, nodes: &[&str], signal: Signal) {
    for node in nodes {
        kill_process(dev.node_pid("sample", node).unwrap(), signal).unwrap();
    }
}

#[tokio::test]
async fn two_replicas_survive_the_loss_of_either() {
    let dir = tempfile::tempdir().unwrap();
    let file = write(dir.path(), "group.yaml", &(group("sample", 1, 2) + "  protocol: {type: Log}\n"));
    let data = dir.path().join("data");
    let dev = Dev::ready(&data, &[&file]).await;
    let client = dev.client().await;
    let counter = client.default_group().await.unwrap().counter("writes");
    let members = || dev.state().groups[0].configurations[0].members.len();
    // First the backup is lost, then the primary.
    dev.make_leader("node-1").await;
    for node in PAIR {
        counter.increment(1).await.unwrap();
        signal(&dev, &[node], Signal::STOP);
        let (written, remaining) = (counter.increment(1).await, members());
        dev.kill_node("sample", node).await;
        written.unwrap();
        assert_eq!(remaining, 1, "the change is on disk before a write relies on it");
        eventually("the replica is a backup again", async || members() == 2).await;
    }
    client.close().await;
    dev.stop().await;

    let dev = Dev::ready(&data, &[&file]).await;
    let client = dev.client().await;
    assert_eq!(client.default_group().await.unwrap().counter("writes").get().await.unwrap(), 4);
}

#[tokio::test]
async fn two_replicas_survive_the_loss_of_either_disk() {
    let dir = tempfile::tempdir().unwrap();
    let file = write(dir.path(), "group.yaml", &(group("sample", 1, 2) + "  protocol: {type: Log}\n"));
    let dev = Dev::ready(&dir.path().join("data"), &[&file]).await;
    let client = dev.client().await;
    let counter = client.default_group().await.unwrap().counter("writes");
    // First the backup is lost, then the primary.
    dev.make_leader("node-1").await;
    for node in PAIR {
        counter.increment(1).await.unwrap();
        dev.replace_node("sample", node).await;
    }
    assert_eq!(counter.get().await.unwrap(), 2);
}

#[tokio::test]
async fn log_group_serves_without_its_register_until_a_backup_fails() {
    /// Longer than a lease, and than the two election timeouts after which an isolated primary stops.
    const OUTAGE: Duration = Duration::from_secs(3);

    let dir = tempfile::tempdir().unwrap();
    let file = write(dir.path(), "group.yaml", &(group("sample", 1, 2) + "  protocol: {type: Log}\n"));
    let dev = Dev::ready(&dir.path().join("data"), &[&file]).await;
    let client = dev.client().await;
    let counter = client.default_group().await.unwrap().counter("writes");
    let members = || dev.state().groups[0].configurations[0].members.len();
    dev.make_leader("node-1").await;
    counter.increment(1).await.unwrap();
    eventually("the primary has a backup", async || members() == 2).await;
    dev.signal(Signal::STOP);
    let (started, mut expected) = (Instant::now(), 1);
    while started.elapsed() < OUTAGE {
        counter.increment(1).await.unwrap();
        expected += 1;
        assert_eq!(counter.get().await.unwrap(), expected);
    }

    let backup = dev.node_pid("sample", "node-0").unwrap();
    kill_process(backup, Signal::KILL).unwrap();
    eventually("the backup has ended", async || !is_running(backup)).await;
    let mut increment = pin!(counter.increment(1));
    let early = timeout(OUTAGE, &mut increment).await;
    assert!(early.is_err(), "the write must wait until the backup is excluded: {early:?}");
    dev.signal(Signal::CONT);
    increment.await.unwrap();
    assert_eq!(counter.get().await.unwrap(), expected + 1);
}

#[tokio::test]
async fn two_of_five_replicas_acknowledge_writes_with_paxos() {
    let dir = tempfile::tempdir().unwrap();
    let manifest = group("sample", 1, 5) + "  protocol: {type: Paxos, acceptQuorum: 2}\n";
    let file = write(dir.path(), "group.yaml", &manifest);
    let dev = Dev::ready(&dir.path().join("data"), &[&file]).await;
    let client = dev.client().await;
    let counter = client.default_group().await.unwrap().counter("writes");
    dev.make_leader("node-0").await;
    counter.increment(1).await.unwrap();
    let majority = ["node-2", "node-3", "node-4"];
    signal(&dev, &majority, Signal::STOP);
    let written = counter.increment(1).await;
    signal(&dev, &majority, Signal::CONT);
    written.unwrap();
    dev.replace_node("sample", "node-0").await;
    assert_eq!(counter.get().await.unwrap(), 2);
}
