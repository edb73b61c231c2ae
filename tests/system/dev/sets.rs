//! Partitions that share the nodes of sets.

use std::collections::BTreeMap;
use std::path::Path;

use futures::future::{join_all, try_join_all};
use synod_client::controller::Group;
use synod_client::{ErrorCode, Map};
use synod_harness::{check, eventually, http};
use synod_tests::running::Dev;
use synod_types::{PartitionId, SlotTable};

async fn start(dir: &Path, spec: &str) -> (Dev, Map) {
    let dev = Dev::with_group(dir, "sample", spec, &[]).await;
    let map = dev.client().await.default_group().await.unwrap().map("m");
    (dev, map)
}

async fn described(dev: &Dev) -> Group {
    dev.controller().group("default", "sample").await.unwrap()
}

/// The set of each partition.
fn sets(group: &Group) -> Vec<u32> {
    group.partitions.iter().map(|it| it.placement.as_ref().map_or(0, |placement| placement.set)).collect()
}

async fn grow_and_shrink(protocol: &str, replicas: usize) {
    let (dir, mut keys) = (tempfile::tempdir().unwrap(), 0);
    for (field, count, expected) in [("", 1, [0; 3]), ("sets: 2", 2, [0, 1, 0]), ("sets: 1", 1, [0; 3])] {
        let spec = format!("partitions: 3, replicas: {replicas}, protocol: {{type: {protocol}}}, {field}");
        let (dev, map) = start(dir.path(), &spec).await;
        eventually("the partitions have moved", async || {
            try_join_all((keys..keys + 3).map(|key| map.put(key.to_string(), "v").into_future()))
                .await
                .unwrap();
            keys += 3;
            let is_settled = |it: &Group| it.ready && it.sets.as_ref().is_none_or(|sets| sets.moving == 0);
            let nodes = dev.state().groups[0].nodes.len();
            check(described(&dev).await, |it| {
                is_settled(it) && sets(it) == expected && nodes == count * replicas
            })
        })
        .await;
        assert_eq!(map.len().await.unwrap(), keys);
        dev.stop().await;
    }
}

#[tokio::test]
async fn partitions_move_with_log() {
    grow_and_shrink("Log", 2).await;
}

#[tokio::test]
async fn partitions_move_with_paxos() {
    grow_and_shrink("Paxos", 3).await;
}

#[tokio::test]
async fn full_set_names_the_sets_that_fit_and_refuses_fewer() {
    let dir = tempfile::tempdir().unwrap();
    let spec = |sets| format!("partitions: 4, replicas: 1, sets: {sets}, limits: {{stateBytes: 16777216}}");
    let (dev, map) = start(dir.path(), &spec(1)).await;
    let mut keys = 0;
    let error = loop {
        match map.put(keys.to_string(), vec![7; 64 << 10]).await {
            Ok(_) => keys += 1,
            Err(error) => break error,
        }
    };
    assert_eq!(error.code(), ErrorCode::ResourceExhausted, "{error}");
    assert!((230..=260).contains(&keys), "{keys} values of 64 KiB: {error}");
    map.remove("0").await.unwrap();
    dev.wait_for_stderr("2 node sets would fit").await;
    dev.stop().await;

    let (dev, map) = start(dir.path(), &spec(2)).await;
    eventually("the partitions have moved", async || {
        check(sets(&described(&dev).await), |it| *it == [0, 1, 1, 0])
    })
    .await;
    eventually("there is space", async || map.put("0", vec![7; 64 << 10]).await).await;
    dev.stop().await;

    let (dev, map) = start(dir.path(), &spec(1)).await;
    dev.wait_for_stderr("the data does not fit into 1, so no partition moves").await;
    assert_eq!((sets(&described(&dev).await), map.len().await.unwrap()), (vec![0, 1, 1, 0], keys));
}

#[tokio::test]
async fn full_set_looks_full_in_the_status_the_warnings_and_the_metrics() {
    let dir = tempfile::tempdir().unwrap();
    let (dev, map) =
        start(dir.path(), "partitions: 4, replicas: 1, sets: 1, limits: {stateBytes: 16Mi}").await;
    let mut keys = 0;
    while map.put(keys.to_string(), vec![7; 64 << 10]).await.is_ok() {
        keys += 1;
    }
    let full = "the state has reached the limit of 16777216 bytes";
    eventually("each partition reports the limit", async || {
        check(described(&dev).await.partitions, |all| {
            all.iter().all(|it| it.members[0].message.contains(full))
        })
    })
    .await;
    dev.wait_for_stderr(full).await;
    let address = format!("127.0.0.1:{}", dev.state().groups[0].nodes[0].ports.metrics);
    eventually("the metrics show the use of the set", async || {
        let page = http::get(&address, "/metrics").await.unwrap().body;
        let values = ["bytes", "limit_bytes"].map(|name| {
            let line = page.lines().find(|it| it.starts_with(&format!("synod_replica_shared_state_{name}")));
            line.unwrap().rsplit(' ').next().unwrap().parse::<u64>().unwrap()
        });
        check(values, |[used, limit]| *limit == 16 << 20 && *used >= limit / 100 * 99)
    })
    .await;
}

#[tokio::test]
async fn damaged_partition_leaves_its_neighbor_serving() {
    let (dir, spec) = (tempfile::tempdir().unwrap(), "partitions: 2, replicas: 1, sets: 1");
    let (dev, map) = start(dir.path(), spec).await;
    for key in 0..20 {
        map.put(key.to_string(), vec![b'x'; 1_000]).await.unwrap();
    }
    let log = dev.group_dir("sample").join("node-0/replicas/default/sample/0/log/0000000000000001.wal");
    dev.stop().await;
    let mut bytes = std::fs::read(&log).unwrap();
    let middle = bytes.windows(100).position(|window| window == [b'x'; 100]).unwrap();
    bytes[middle] = b'y';
    std::fs::write(&log, &bytes).unwrap();

    let dev = Dev::start(&dir.path().join("data"), &[dir.path().join("group.yaml").to_str().unwrap()]);
    dev.wait_for_stderr("0000000000000001.wal").await;
    let map = dev.client().await.default_group().await.unwrap().map("m");
    let slots = SlotTable::new(2).unwrap();
    let mut keys = (0..20).map(|key| key.to_string());
    let key = keys.find(|key| slots.partition_of(key.as_bytes()) == PartitionId(1)).unwrap();
    assert_eq!(map.get(&key).await.unwrap().unwrap().value, vec![b'x'; 1_000]);
    map.put(&key, "new").await.unwrap();
    assert_eq!(std::fs::read(&log).unwrap(), bytes, "the damaged log was changed");
}

#[tokio::test]
async fn replicas_on_several_threads_count_each_write_once_and_stop_gracefully() {
    let dir = tempfile::tempdir().unwrap();
    let (manifest, data) = (dir.path().join("group.yaml"), dir.path().join("data"));
    let group = "{apiVersion: synod.dev/v1alpha1, kind: PartitionGroup, metadata: {name: sample}, spec: {partitions: 4, sets: 1}}";
    std::fs::write(&manifest, group).unwrap();
    let arguments = ["--ports", "auto", manifest.to_str().unwrap()];
    let dev = Dev::start_with_variable("SYNOD_REPLICA_THREADS=2", &data, &arguments);
    dev.wait_for_stdout("Press Ctrl-C to stop").await;
    if cfg!(target_os = "linux") {
        let pid = dev.node_pid("sample", "node-0").unwrap().as_raw_nonzero();
        let threads = std::fs::read_dir(format!("/proc/{pid}/task")).unwrap();
        let names =
            threads.filter_map(|thread| std::fs::read_to_string(thread.ok()?.path().join("comm")).ok());
        assert!(names.filter(|name| name == "replicas\n").count() >= 2);
    }
    let group = dev.client().await.default_group().await.unwrap();
    let writers = join_all((0..12).map(|name| group.counter(format!("c{name}"))).map(async |counter| {
        for expected in 1..=synod_effort::by_effort(15, 50) {
            assert_eq!(counter.increment(1).await.unwrap(), expected);
        }
    }));
    tokio::join!(writers, dev.kill_node("sample", "node-1"));
    let ended = dev.stop().await;
    assert!(ended.status.success(), "{ended:?}");
}

#[tokio::test]
async fn leaders_are_balanced_after_a_node_returns() {
    let dir = tempfile::tempdir().unwrap();
    let (dev, _) = start(dir.path(), "partitions: 6, replicas: 3").await;
    let leaders = async || {
        let mut counts = BTreeMap::<_, usize>::new();
        for partition in described(&dev).await.partitions {
            let leader = partition.members.into_iter().find(|member| member.id == partition.leader);
            *counts.entry(leader.map(|member| member.node)).or_default() += 1;
        }
        counts
    };
    let paused = dev.pause_node("sample", "node-0");
    let is_led_by_others =
        |it: &BTreeMap<_, _>| !it.contains_key(&None) && !it.contains_key(&Some("node-0".to_owned()));
    eventually("the others lead", async || check(leaders().await, is_led_by_others)).await;
    drop(paused);
    eventually("each node leads two", async || check(leaders().await, |it| it.values().eq(&[2; 3]))).await;
}
