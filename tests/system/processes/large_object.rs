//! An object that is larger than the memory that the replicas use for it.
//!
//! `SYNOD_OBJECT_MIB` sets its size, 128 to 1024. `make large` uses 1024, which needs up to 21 GiB of disk space.

use futures::TryStreamExt as _;
use synod_client::Objects;
use synod_client::objects::Info;
use tokio::io::AsyncWriteExt as _;

use super::cluster::{Cluster, peak_memory_kb};

const CHUNK_BYTES: usize = 256 << 10;

/// Maximum memory of a node, for an object of any size.
const MEMORY_KB_MAX: u64 = 256 << 10;

/// A part of the content. All parts are different.
fn chunk(number: u64) -> Vec<u8> {
    number.to_le_bytes().repeat(CHUNK_BYTES / 8)
}

async fn upload(objects: &Objects, chunks: u64) -> Info {
    let (mut writer, reader) = tokio::io::duplex(CHUNK_BYTES);
    let write = async move {
        for number in 0..chunks {
            writer.write_all(&chunk(number)).await?;
        }
        writer.shutdown().await
    };
    let put = objects.put("large", reader).chunk_bytes(CHUNK_BYTES).into_future();
    let (stored, written) = tokio::join!(put, write);
    let stored = stored.unwrap();
    written.unwrap();
    stored
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(short_effort, ignore = "needs the full effort")]
async fn large_object_is_not_kept_in_the_memory_of_replicas() {
    let mib: u64 = std::env::var("SYNOD_OBJECT_MIB").map_or(128, |text| text.parse().unwrap());
    assert!((128..=1_024).contains(&mib), "SYNOD_OBJECT_MIB must be 128 to 1024");
    let bytes = mib << 20;
    // The log in memory keeps its ratio to the object. For 1 GiB, this is the default size.
    let cluster = Cluster::start(&format!("snapshotLogBytes: {}", bytes / 16)).await;
    let (client, group) = cluster.view.client().await;
    let objects = group.objects("files");
    objects.put("small", &b"content"[..]).await.unwrap();
    let mut nodes = Vec::new();
    for node in cluster.view.nodes() {
        let pid = cluster.pid(&node).unwrap();
        nodes.push((node, pid, peak_memory_kb(pid)));
    }

    let chunks = bytes / CHUNK_BYTES as u64;
    let stored = upload(&objects, chunks).await;
    assert_eq!(stored.size, bytes);

    // The stream ends with an error unless the content has the SHA-256 of the upload.
    let mut object = objects.get("large").await.unwrap().unwrap();
    assert_eq!(object.info().sha256.0, stored.sha256.0);
    for number in 0..chunks {
        let part = object.try_next().await.unwrap().unwrap();
        let is_equal = part == chunk(number);
        assert!(is_equal, "chunk {number} differs");
    }
    assert!(object.try_next().await.unwrap().is_none());

    // The memory of a follower counts only when it has the whole object.
    for seen in cluster.view.replica_statuses().await {
        let (partition, applied) = (seen.replica.partition, seen.replica.applied_log_index);
        let caught_up = cluster.view.wait_for("every replica has applied the upload", |all| {
            let replicas = all.iter().map(|other| &other.replica);
            let current = replicas.filter(|it| it.partition == partition && it.applied_log_index >= applied);
            (current.count() == nodes.len()).then_some(())
        });
        caught_up.await;
    }
    for (node, pid, before_kb) in nodes {
        assert_eq!(cluster.pid(&node), Some(pid), "{node} was restarted");
        let peak_kb = peak_memory_kb(pid);
        println!("{node}: peak memory {before_kb} kB before, {peak_kb} kB after an object of {mib} MiB");
        let max_kb = MEMORY_KB_MAX.min(before_kb + (bytes >> 10) * 7 / 8);
        assert!(peak_kb <= max_kb, "{node} had {peak_kb} kB in memory, more than {max_kb} kB");
    }
    client.close().await;
}
