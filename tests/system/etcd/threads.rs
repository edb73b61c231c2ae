//! Nodes whose connections have their own threads, as with three or more cores.

use std::fs::{read_dir, read_to_string};

use futures::StreamExt as _;
use futures::future::join_all;
use synod_harness::DEADLINE;
use synod_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use synod_proto::etcd::etcdserverpb::{PutRequest, RangeRequest, WatchCreateRequest, WatchRequest};
use synod_tests::running::Dev;
use tokio::time::timeout;

use super::server::Clients;

const MANIFEST: &str = "apiVersion: synod.dev/v1alpha1\nkind: PartitionGroup\nmetadata: {name: store}\n\
                        spec: {partitions: 1, replicas: 3, etcd: {}}\n";

const NODES: [&str; 3] = ["node-0", "node-1", "node-2"];

/// Number of clients of each kind.
const WRITERS: usize = 6;

fn writes_each() -> usize {
    synod_effort::by_effort(10, 40)
}

/// How often each thread for connections of a node has waited, and was woken again.
fn wake_ups(dev: &Dev, node: &str) -> Vec<usize> {
    let pid = dev.node_pid("store", node).unwrap().as_raw_nonzero();
    let threads = read_dir(format!("/proc/{pid}/task")).unwrap();
    // Other threads can end in between.
    let statuses = threads.filter_map(|thread| read_to_string(thread.ok()?.path().join("status")).ok());
    let count = |status: String| {
        let count = status.lines().find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"));
        count.unwrap().trim().parse::<usize>().unwrap()
    };
    statuses.filter(|status| status.starts_with("Name:\tconnections\n")).map(count).collect()
}

/// Writes a key repeatedly. After each write, reads it from the replica of the same node, and linearizably on another node.
async fn write_and_read(key: String, mut own: Clients, mut other: Clients) {
    for number in 0..writes_each() {
        let value = number.to_string();
        let put = PutRequest { key: key.clone().into(), value: value.clone().into(), ..Default::default() };
        own.kv.put(put).await.unwrap();
        for (clients, serializable) in [(&mut own, true), (&mut other, false)] {
            let range = RangeRequest { key: key.clone().into(), serializable, ..Default::default() };
            let found = clients.kv.range(range).await.unwrap().into_inner();
            assert_eq!(found.kvs[0].value, value, "{key}, serializable: {serializable}");
        }
    }
}

#[tokio::test]
async fn connection_threads_serve_all_clients_and_stop_gracefully() {
    let dir = tempfile::tempdir().unwrap();
    let (manifest, data) = (dir.path().join("group.yaml"), dir.path().join("data"));
    std::fs::write(&manifest, MANIFEST).unwrap();
    let arguments = ["--ports", "auto", manifest.to_str().unwrap()];
    let dev = Dev::start_with_variable("SYNOD_CONNECTION_THREADS=2", &data, &arguments);
    dev.wait_for_stdout("Press Ctrl-C to stop").await;
    let state = dev.state();
    let nodes = join_all(state.groups[0].nodes.iter().map(|node| Clients::connect(node.ports.etcd))).await;
    let create = WatchCreateRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let mut watcher = nodes[0].watch.clone();
    let requests = futures::stream::iter([create]).chain(futures::stream::pending());
    let mut events = watcher.watch(requests).await.unwrap().into_inner();
    assert!(events.message().await.unwrap().unwrap().created);

    let client = dev.client().await;
    let counter = client.default_group().await.unwrap().counter("writes");
    let native = join_all((0..WRITERS).map(|_| async {
        for _ in 0..writes_each() {
            let written = counter.increment(1).await.unwrap();
            assert!(counter.get().await.unwrap() >= written);
        }
    }));
    let etcd = join_all((0..WRITERS).map(|writer| {
        write_and_read(format!("key-{writer}"), nodes[writer % 3].clone(), nodes[(writer + 1) % 3].clone())
    }));
    let watched = async {
        let mut revisions = Vec::new();
        while revisions.len() < WRITERS * writes_each() {
            let response = events.message().await.unwrap().unwrap();
            revisions.extend(response.events.into_iter().map(|event| event.kv.unwrap().mod_revision));
        }
        revisions
    };
    let (_, _, revisions) = timeout(DEADLINE, async { tokio::join!(native, etcd, watched) }).await.unwrap();
    assert!(revisions.windows(2).all(|pair| pair[1] == pair[0] + 1), "{revisions:?}");
    assert_eq!(usize::try_from(counter.get().await.unwrap()).unwrap(), WRITERS * writes_each());
    for node in NODES {
        let counts = wake_ups(&dev, node);
        assert!(counts.len() == 2 && counts.iter().sum::<usize>() >= writes_each(), "{node}: {counts:?}");
    }

    // The watch and the session are still open.
    let logs = dev.group_dir("store");
    let output = dev.stop().await;
    assert!(output.status.success(), "{output:?}");
    for node in NODES {
        let log = read_to_string(logs.join(format!("{node}.log"))).unwrap();
        assert!(log.contains("node stopped") && !log.contains("panicked"), "{log}");
    }
}
