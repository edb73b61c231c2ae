//! Replicas that share the syncs of a node.

use std::path::{Path, PathBuf};
use std::process::Command;

use futures::future::join_all;
use synod_storage::disk::RealDisk;
use synod_storage::needs_replay;

use super::*;

const PARTITIONS: u32 = 4;
const COUNTERS: usize = 16;

fn data_dir(cluster: &Cluster) -> PathBuf {
    cluster.dir.path().join("0")
}

/// How many logs have joined the journal.
fn members(data: &Path) -> u32 {
    let log = |partition| data.join(format!("replicas/{GROUP}/{partition}/log"));
    (0..PARTITIONS).map(|partition| u32::from(needs_replay(&RealDisk, &log(partition)).unwrap())).sum()
}

/// Increments counters of all partitions at once, and returns their common value.
async fn increment_all(cluster: &Cluster) -> i64 {
    let client = cluster.counter(0).await;
    let increments =
        (0..COUNTERS).map(async |name| increment(&mut client.clone(), &name.to_string()).await.unwrap());
    let values = join_all(increments).await;
    assert_eq!(values, [values[0]; COUNTERS]);
    values[0]
}

async fn with_journal() -> Cluster {
    let cluster = Cluster::default().at_oldest_level().started(1).await.bootstrapped(PARTITIONS).await;
    eventually("all logs have joined", async || {
        increment_all(&cluster).await > 0 && members(&data_dir(&cluster)) == PARTITIONS
    })
    .await;
    cluster
}

#[tokio::test]
async fn logs_need_no_journal_after_a_graceful_stop() {
    let mut cluster = with_journal().await;
    let value = increment_all(&cluster).await;
    cluster.stop(0).await;
    assert_eq!(members(&data_dir(&cluster)), 0);
    std::fs::remove_dir_all(data_dir(&cluster).join("journal")).unwrap();
    cluster.start(0).await;
    assert_eq!(increment_all(&cluster).await, value + 1);
}

#[tokio::test]
async fn idle_logs_leave_the_journal_and_join_again() {
    let cluster = with_journal().await;
    eventually("all logs have left", async || members(&data_dir(&cluster)) == 0).await;
    eventually("all logs have joined", async || {
        increment_all(&cluster).await > 0 && members(&data_dir(&cluster)) == PARTITIONS
    })
    .await;
}

#[tokio::test]
async fn replicas_whose_journal_is_missing_after_a_crash_are_damaged() {
    let mut cluster = with_journal().await;
    let (data, crashed) = (data_dir(&cluster), cluster.dir.path().join("crashed"));
    eventually("no file is renamed and no log leaves during the copy", async || {
        increment_all(&cluster).await;
        let is_copied = Command::new("cp").arg("-rT").args([&data, &crashed]).status().unwrap().success();
        is_copied && members(&crashed) == PARTITIONS
    })
    .await;
    cluster.stop(0).await;
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::remove_dir_all(crashed.join("journal")).unwrap();
    std::fs::rename(crashed, data).unwrap();
    cluster.start(0).await;
    let replicas = cluster.replicas(0).await;
    assert_eq!(replicas.len(), PARTITIONS as usize);
    for replica in replicas {
        assert!(replica.is_damaged && replica.problem.contains("journal"), "{replica:?}");
    }
}
