//! Five processes with protocol `Paxos` and an accept quorum of 2.

use std::time::{Duration, Instant};

use synod_client::admin::{Admin, Role};
use synod_harness::eventually;
use synod_tests::running::Dev;
use tokio::time::sleep;

use super::manifests::{group, write};

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// In this time, each candidate asks for support four times.
const CAMPAIGNS: Duration = Duration::from_secs(1);

async fn role(dev: &Dev, node: &str) -> Option<Role> {
    let port = dev.state().groups[0].nodes.iter().find(|other| other.name == node).unwrap().ports.admin;
    let address = format!("127.0.0.1:{port}");
    let status = Admin::new(&address).unwrap().status().await.ok()?;
    Some(status.replicas.first()?.role())
}

async fn wait_for_role(dev: &Dev, node: &str, expected: Role) {
    eventually(&format!("{node} is {expected:?}"), async || role(dev, node).await == Some(expected)).await;
}

#[tokio::test]
async fn writes_need_two_of_five_replicas_and_a_new_leader_needs_four() {
    let dir = tempfile::tempdir().unwrap();
    let manifest = group("sample", 1, 5) + "  protocol: {type: Paxos, acceptQuorum: 2}\n";
    let file = write(dir.path(), "group.yaml", &manifest);
    let dev = Dev::ready(&dir.path().join("data"), &[&file]).await;
    let client = dev.client().await;
    let counter = client.group("sample").await.unwrap().counter("writes");
    dev.make_leader("node-0").await;
    counter.increment(1).await.unwrap();
    let majority = ["node-2", "node-3", "node-4"];
    let paused = majority.map(|node| dev.pause_node("sample", node));
    counter.increment(1).await.unwrap();

    let [leader, follower] = ["node-0", "node-1"].map(|node| dev.pause_node("sample", node));
    for (node, _paused) in majority.into_iter().zip(paused) {
        // The writes in its sockets are lost.
        dev.kill_node("sample", node).await;
    }
    for node in majority {
        wait_for_role(&dev, node, Role::Candidate).await;
    }
    let started = Instant::now();
    while started.elapsed() < CAMPAIGNS {
        for node in majority {
            assert_ne!(role(&dev, node).await, Some(Role::Leader), "{node} lacks writes");
        }
        sleep(POLL_INTERVAL).await;
    }

    drop(follower);
    wait_for_role(&dev, "node-1", Role::Leader).await;
    drop(leader);
    assert_eq!(counter.get().await.unwrap(), 2);
}
