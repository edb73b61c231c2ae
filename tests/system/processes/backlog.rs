//! A stream whose backlog is on disk survives a killed leader and a replaced member, and is consumed whole.
//!
//! `SYNOD_BACKLOG_MIB` sets its size. The test prints the figures of `docs/performance.md`.

use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

use futures::{StreamExt as _, stream};
use rustix::process::{Signal, kill_process};
use synod_client::admin::{Phase, ReplicaName, Role};
use synod_client::stream::{Acknowledgment, NewMessage, Stream};
use synod_client::{ErrorCode, Group};
use synod_harness::eventually;
use synod_tests::workload::view::GROUP;
use synod_types::{FeatureLevel, PartitionId};

use super::cluster::{Cluster, peak_memory_kb};

const MESSAGE_BYTES: u64 = 4_096;
const BATCH: u64 = 128;

/// The memory of a pod, and the `stateBytes` that the operator derives from it.
const MEMORY_KB_MAX: u64 = 1 << 20;
const STATE_BYTES: u64 = 448 << 20;

fn payload(number: u64) -> Vec<u8> {
    number.to_le_bytes().repeat(MESSAGE_BYTES as usize / 8)
}

fn batch(number: u64) -> impl Iterator<Item = NewMessage> {
    (number * BATCH..(number + 1) * BATCH).map(|number| NewMessage::new("orders", payload(number)))
}

async fn publish(orders: &Stream, batches: Range<u64>) {
    let publish = async |number| orders.publish_all(batch(number)).await.unwrap();
    stream::iter(batches).map(publish).buffer_unordered(2).for_each(async |_| {}).await;
}

/// The size of the files below a directory.
fn size_of(dir: &Path) -> u64 {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let size = |entry: std::fs::DirEntry| {
        let metadata = entry.metadata().ok()?;
        Some(if metadata.is_dir() { size_of(&entry.path()) } else { metadata.len() })
    };
    entries.filter_map(size).sum()
}

/// The CPU time of all nodes so far, in microseconds.
fn cpu_us(cluster: &Cluster) -> u64 {
    let of = |node: String| {
        let stat =
            std::fs::read_to_string(format!("/proc/{}/stat", cluster.pid(&node).unwrap().as_raw_nonzero()));
        let (stat, ticks_per_second) = (stat.unwrap(), 100);
        let ticks = stat.rsplit(") ").next().unwrap().split(' ').skip(11).take(2);
        ticks.map(|ticks| ticks.parse::<u64>().unwrap()).sum::<u64>() * 1_000_000 / ticks_per_second
    };
    cluster.view.nodes().map(of).sum()
}

/// Publishes, and prints the cost.
async fn measure(cluster: &Cluster, orders: &Stream, batches: Range<u64>) {
    let (begin, before, messages) = (Instant::now(), cpu_us(cluster), (batches.end - batches.start) * BATCH);
    publish(orders, batches.clone()).await;
    let (rate, cpu) =
        (messages as f64 / begin.elapsed().as_secs_f64(), (cpu_us(cluster) - before) / messages);
    println!(
        "up to {} MiB: {rate:.0} messages/s, {cpu} µs of CPU each",
        (batches.end * BATCH * MESSAGE_BYTES) >> 20
    );
}

fn check_memory(cluster: &Cluster) {
    for node in cluster.view.nodes() {
        let peak_kb = peak_memory_kb(cluster.pid(&node).unwrap());
        println!("{node}: at most {} MiB of memory", peak_kb >> 10);
        assert!(peak_kb < MEMORY_KB_MAX, "{node} had {peak_kb} kB in memory");
    }
}

/// Waits until three voters have applied all that the leader has now, and none of them is the member `gone`.
async fn caught_up(cluster: &Cluster, gone: u64, timeout: Duration) {
    let seen = cluster.view.replica_statuses().await;
    let (begin, applied) = (Instant::now(), seen.iter().map(|seen| seen.replica.applied_log_index).max());
    loop {
        let seen: Vec<_> =
            cluster.view.replica_statuses().await.into_iter().map(|seen| seen.replica).collect();
        let current = seen.iter().filter(|replica| {
            let votes =
                replica.phase() == Phase::Running && matches!(replica.role(), Role::Leader | Role::Follower);
            votes && replica.member_id != gone && Some(replica.applied_log_index) >= applied
        });
        if current.count() == 3 {
            return;
        }
        assert!(begin.elapsed() < timeout, "the members do not catch up: {seen:#?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// The bytes that all processes of the host have sent over loopback, in KiB.
fn loopback_kib() -> u64 {
    let devices = std::fs::read_to_string("/proc/net/dev").unwrap();
    let line = devices.lines().find_map(|line| line.trim().strip_prefix("lo:")).unwrap();
    line.split_whitespace().next().unwrap().parse::<u64>().unwrap() >> 10
}

/// Lets a follower miss some batches, and the leader drop them from its log. Prints the traffic of its return.
async fn miss(cluster: &Cluster, orders: &Stream, batches: Range<u64>, timeout: Duration) {
    let leader = cluster.view.leader(0).await;
    let follower = [cluster.view.nodes().find(|node| *node != leader).unwrap()];
    let missed_kib = ((batches.end - batches.start) * BATCH * MESSAGE_BYTES) >> 10;
    kill_process(cluster.pid(&follower[0]).unwrap(), Signal::STOP).unwrap();
    publish(orders, batches).await;
    let (_, admin) = cluster.view.admins().into_iter().find(|(node, _)| *node == leader).unwrap();
    for _ in 0..2 {
        orders.consumer("all").acknowledgment(Acknowledgment::All).await.unwrap();
        admin.snapshot(ReplicaName { group: GROUP, partition: PartitionId(0) }).await.unwrap();
    }
    let before = loopback_kib();
    cluster.kill(&follower).await;
    caught_up(cluster, 0, timeout).await;
    println!("a follower that missed {missed_kib} KiB has caught up with {} KiB", loopback_kib() - before);
}

/// Changes one byte in the oldest file of the leader. Prints the traffic of its repair.
async fn damage(cluster: &Cluster, orders: &Stream) {
    let chunks = cluster.node_dir(&cluster.view.leader(0).await).join("replicas/default/sample/0/chunks");
    let oldest = std::fs::read_dir(chunks).unwrap().map(|entry| entry.unwrap().path()).min().unwrap();
    let (mut bytes, before) = (std::fs::read(&oldest).unwrap(), loopback_kib());
    // In the first message.
    bytes[1_000] ^= 1;
    std::fs::write(&oldest, bytes).unwrap();
    eventually("the repair", async || orders.get(1).await.is_ok()).await;
    println!("a damaged byte was repaired with {} KiB", loopback_kib() - before);
}

/// Acquires and releases a lock until `work` has ended. Returns the 99th percentile of that time.
async fn lock_latency(group: &Group, work: impl Future<Output = ()>) -> Duration {
    let (lock, mut samples) = (group.lock("lock"), Vec::new());
    let sample = async {
        loop {
            let begin = Instant::now();
            lock.acquire().await.unwrap().release().await.unwrap();
            samples.push(begin.elapsed());
        }
    };
    tokio::select! {
        () = work => {}
        () = sample => {}
    }
    samples.sort_unstable();
    samples.get(samples.len() * 99 / 100).copied().unwrap_or_default()
}

/// Fetches and acknowledges all messages.
async fn consume(orders: &Stream, messages: u64) {
    let consumer = orders.consumer("all").acknowledgment(Acknowledgment::All).await.unwrap();
    let (begin, mut is_seen, mut sequence) = (Instant::now(), vec![false; messages as usize], 0);
    while sequence < messages {
        let deliveries = consumer.fetch().max(BATCH).await.unwrap();
        for message in deliveries.iter().map(|delivery| &delivery.message) {
            sequence += 1;
            let number = u64::from_le_bytes(*message.payload.first_chunk().unwrap());
            assert!(message.sequence == sequence && message.payload == payload(number), "message {sequence}");
            assert!(!std::mem::replace(&mut is_seen[number as usize], true), "{number} was stored twice");
        }
        assert!(deliveries.last().unwrap().acknowledge().await.unwrap());
    }
    println!("consumed {:.0} messages/s", messages as f64 / begin.elapsed().as_secs_f64());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(short_effort, ignore = "needs the full effort")]
async fn backlog_on_disk_survives_a_killed_leader_and_a_replaced_member() {
    let mib: u64 = std::env::var("SYNOD_BACKLOG_MIB").map_or(120, |text| text.parse().unwrap());
    assert!((120..=100 << 10).contains(&mib), "SYNOD_BACKLOG_MIB must be 120 to 102400");
    let (bytes, timeout) = (mib << 20, Duration::from_secs(120 + mib / 10));
    let (batches, tenth) = (bytes / MESSAGE_BYTES / BATCH, bytes / MESSAGE_BYTES / BATCH / 10);
    // A stored message has about 20 bytes more than its payload. A limit below `stateBytes` would not apply.
    let limits = format!("stateBytes: {}, objectBytes: {}", STATE_BYTES.min(bytes), bytes + bytes / 100);
    let options = format!("snapshotLogBytes: {}", (bytes / 16).min(64 << 20));
    let cluster = Cluster::with_one_partition(&options, &limits).await;
    cluster
        .view
        .wait_for("the feature level is raised", |seen| {
            seen.iter().any(|seen| seen.replica.feature_level == FeatureLevel::LATEST.get()).then_some(())
        })
        .await;
    let (client, group) = cluster.view.client().await;
    let orders = group.stream("orders");

    measure(&cluster, &orders, 0..tenth).await;
    publish(&orders, tenth..8 * tenth).await;
    measure(&cluster, &orders, 8 * tenth..9 * tenth).await;
    check_memory(&cluster);
    let (leader, begin) = ([cluster.view.leader(0).await], Instant::now());
    tokio::join!(publish(&orders, 9 * tenth..9 * tenth + 8), cluster.kill(&leader));
    caught_up(&cluster, 0, timeout).await;
    println!("the killed leader has caught up after {:.1?}", begin.elapsed());

    let (leader, begin) = (cluster.view.leader(0).await, Instant::now());
    let lost = cluster.view.replica_statuses().await.into_iter().find(|seen| seen.node != leader).unwrap();
    let volume = cluster.node_dir(&lost.node);
    // At once, because the node continues to create files.
    std::fs::rename(&volume, volume.with_extension("lost")).unwrap();
    cluster.kill(std::slice::from_ref(&lost.node)).await;
    std::fs::remove_dir_all(volume.with_extension("lost")).unwrap();
    let replace = async {
        caught_up(&cluster, lost.replica.member_id, timeout).await;
        println!("the new member has caught up after {:.1?}", begin.elapsed());
    };
    tokio::join!(replace, publish(&orders, 9 * tenth + 8..batches - tenth / 10));
    caught_up(&cluster, lost.replica.member_id, timeout).await;
    miss(&cluster, &orders, batches - tenth / 10..batches, timeout).await;
    damage(&cluster, &orders).await;

    let messages = batches * BATCH;
    assert_eq!(orders.info().await.unwrap().messages, messages);
    let sizes = |part: &str| {
        let dir = |node: &str| cluster.node_dir(node).join("replicas/default/sample/0").join(part);
        cluster.view.nodes().map(|node| size_of(&dir(&node)) >> 20).collect::<Vec<_>>()
    };
    println!("MiB on the volumes: {:?}", sizes(""));
    assert!(
        sizes("chunks").iter().all(|chunks| (mib * 3 / 4..mib * 5 / 4).contains(chunks)),
        "{:?}",
        sizes("chunks")
    );

    let idle = lock_latency(&group, tokio::time::sleep(Duration::from_millis(mib))).await;
    let busy = lock_latency(&group, consume(&orders, messages)).await;
    println!("99th percentile of a lock and its release: {idle:.1?} alone, {busy:.1?} with the consumer");
    caught_up(&cluster, 0, timeout).await;
    check_memory(&cluster);
    assert!(sizes("snapshots").iter().all(|snapshots| *snapshots < mib), "{:?}", sizes("snapshots"));

    let full = loop {
        if let Err(error) = orders.publish_all(batch(0)).await {
            break error;
        }
    };
    assert!(full.code() == ErrorCode::ResourceExhausted && full.message().contains("objectBytes"), "{full}");
    assert!(orders.purge().await.unwrap() >= messages);
    let begin = Instant::now();
    while orders.publish("orders", payload(0)).await.is_err()
        || sizes("chunks").iter().any(|chunks| *chunks > mib / 2)
    {
        assert!(begin.elapsed() < timeout, "the purge frees no space: {:?}", sizes("chunks"));
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    client.close().await;
}
