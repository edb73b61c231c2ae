//! A keyspace with more past versions than the replicas keep in memory.

use std::path::Path;

use futures::TryStreamExt as _;
use synod_client::keyspace::Keys;
use synod_client::{Keyspace, PrimitiveKind};
use synod_harness::eventually;

use super::cluster::Cluster;

/// Together, these are more than the 16 MiB that stay in memory.
const VERSIONS: u8 = 48;
const VALUE_BYTES: usize = 512 << 10;

/// The number of files with past versions at a path or below it. A node can remove files meanwhile.
fn files_at(path: &Path) -> usize {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| files_at(&entry.path())).sum(),
        Err(_) => usize::from(path.extension().is_some_and(|extension| extension == "chunk")),
    }
}

/// The same for each node.
fn files(cluster: &Cluster) -> Vec<usize> {
    cluster.view.nodes().map(|node| files_at(&cluster.node_dir(&node))).collect()
}

async fn assert_readable(keyspace: &Keyspace, revisions: &[i64]) {
    for (number, revision) in (0..).zip(revisions) {
        let found: Vec<_> = keyspace.range_at(Keys::all(), *revision).try_collect().await.unwrap();
        let is_equal = found.len() == 1 && found[0].value == vec![number; VALUE_BYTES];
        assert!(is_equal, "revision {revision} differs");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn past_versions_in_files_survive_a_restart_and_are_removed_by_a_compaction() {
    let cluster = Cluster::start("snapshotLogBytes: 1048576").await;
    let (client, group) = cluster.view.client().await;
    let (keyspace, mut revisions) = (group.keyspace("k"), Vec::new());
    for number in 0..VERSIONS {
        revisions.push(keyspace.put("key", vec![number; VALUE_BYTES]).await.unwrap());
    }
    eventually("every node has files", async || !files(&cluster).contains(&0)).await;
    assert_readable(&keyspace, &revisions).await;
    client.close().await;

    let cluster = cluster.kill_all().await;
    let (client, group) = cluster.view.client().await;
    let keyspace = group.keyspace("k");
    assert_readable(&keyspace, &revisions).await;
    eventually("every node has files again", async || !files(&cluster).contains(&0)).await;
    keyspace.compact(*revisions.last().unwrap()).await.unwrap();
    eventually("no node has files", async || files(&cluster) == [0; 3]).await;
    client.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(short_effort, ignore = "needs the full effort")]
async fn deleting_a_keyspace_removes_its_files_in_several_steps() {
    let cluster = Cluster::start("").await;
    let (client, group) = cluster.view.client().await;
    let keyspace = group.keyspace("k");
    // One step removes 100 versions, and the newest 64 stay in memory.
    for _ in 0..200 {
        keyspace.put("key", vec![0; 256 << 10]).await.unwrap();
    }
    eventually("every node has files for two steps", async || {
        files(&cluster).iter().all(|count| *count > 100)
    })
    .await;
    assert!(group.delete(PrimitiveKind::Keyspace, "k").await.unwrap());
    eventually("no node has files", async || files(&cluster) == [0; 3]).await;
    client.close().await;
}
