//! The cluster ID and the revisions of groups that restart, are upgraded, restored or created again.

use std::path::Path;

use synod_harness::{DEADLINE, eventually};
use synod_proto::etcd::etcdserverpb::maintenance_client::MaintenanceClient;
use synod_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use synod_proto::etcd::etcdserverpb::{
    PutRequest, ResponseHeader, SnapshotRequest, WatchCreateRequest, WatchRequest,
};
use synod_tests::running::{Dev, binary, command};
use tokio::time::timeout;
use tokio_stream::StreamExt as _;

use super::server::Clients;

/// Lua prints longer numbers rounded.
const REVISION_MAX: i64 = 10_i64.pow(14);

/// Starts a group that always has the same name.
async fn start(dir: &Path, fields: &str) -> Dev {
    std::fs::create_dir_all(dir).unwrap();
    Dev::with_group(dir, "store", &format!("partitions: 1, etcd: {{}}, {fields}"), &[]).await
}

async fn clients(dev: &Dev, node: usize) -> Clients {
    Clients::connect(dev.state().groups[0].nodes[node].ports.etcd).await
}

async fn put(dev: &Dev, node: usize) -> ResponseHeader {
    let kv = clients(dev, node).await.kv;
    let put = async || kv.clone().put(PutRequest { key: "key".into(), ..Default::default() }).await;
    eventually("a write succeeds", put).await.into_inner().header.unwrap()
}

async fn run(dev: &Dev, arguments: &[&str], file: &Path) {
    let mut synod = command(binary());
    synod.args(arguments).arg(file).args(["--timeout", "60s", "--controller", &dev.controller_address()]);
    let output = synod.output().await.unwrap();
    assert!(output.status.success(), "{output:?}");
}

async fn save_snapshot(dev: &Dev, file: &Path) {
    let mut maintenance = MaintenanceClient::new(clients(dev, 0).await.channel);
    let (mut chunks, mut bytes) =
        (maintenance.snapshot(SnapshotRequest {}).await.unwrap().into_inner(), Vec::new());
    while let Some(chunk) = chunks.message().await.unwrap() {
        bytes.extend_from_slice(&chunk.blob);
    }
    std::fs::write(file, bytes).unwrap();
}

/// Checks what a client needs that has seen a response of an earlier group. Returns a response of this one.
async fn check_new_epoch(dev: &Dev, seen: ResponseHeader) -> ResponseHeader {
    let header = put(dev, 0).await;
    assert_ne!(header.cluster_id, seen.cluster_id);
    assert!((seen.revision + 1..REVISION_MAX).contains(&header.revision), "{header:?} after {seen:?}");
    let create =
        WatchCreateRequest { key: "key".into(), start_revision: seen.revision + 1, ..Default::default() };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = tokio_stream::once(request).chain(tokio_stream::pending());
    let responses = clients(dev, 0).await.watch.watch(requests).await.unwrap().into_inner();
    let mut results = responses.map(Result::unwrap).filter(|it| it.canceled || !it.events.is_empty());
    let first = timeout(DEADLINE, results.next()).await.unwrap().unwrap();
    assert!(first.canceled && first.compact_revision > seen.revision, "{first:?}");
    header
}

#[tokio::test]
async fn bug_group_that_is_created_again_has_another_id_on_all_nodes_and_a_restart_keeps_it() {
    let dir = tempfile::tempdir().unwrap();
    let first = start(&dir.path().join("first"), "replicas: 1").await;
    let id = put(&first, 0).await.cluster_id;
    first.stop().await;
    let first = start(&dir.path().join("first"), "replicas: 1").await;
    assert_eq!(put(&first, 0).await.cluster_id, id);

    let second = start(&dir.path().join("second"), "replicas: 3").await;
    let other = put(&second, 0).await.cluster_id;
    assert_ne!(other, id);
    assert_eq!([put(&second, 1).await.cluster_id, put(&second, 2).await.cluster_id], [other; 2]);
}

#[tokio::test]
async fn group_that_is_created_again_repeats_no_revision_whoever_writes_first() {
    let dir = tempfile::tempdir().unwrap();
    let mut seen = put(&start(&dir.path().join("first"), "replicas: 1").await, 0).await;
    seen = check_new_epoch(&start(&dir.path().join("second"), "replicas: 1").await, seen).await;
    let third = start(&dir.path().join("third"), "replicas: 1").await;
    run(&third, &["keyspace", "put", "etcd", "other"], Path::new("value")).await;
    check_new_epoch(&third, seen).await;
}

#[tokio::test]
async fn import_into_a_new_group_keeps_its_revisions_and_ends_earlier_watches() {
    let dir = tempfile::tempdir().unwrap();
    let (source, file) =
        (start(&dir.path().join("source"), "replicas: 1, featureLevel: 3").await, dir.path().join("etcd.db"));
    assert_eq!(put(&source, 0).await.revision, 2);
    save_snapshot(&source, &file).await;

    let new = start(&dir.path().join("new"), "replicas: 1").await;
    let create = WatchCreateRequest { key: "key".into(), ..Default::default() };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = tokio_stream::once(request).chain(tokio_stream::pending());
    let mut watch = clients(&new, 0).await.watch.watch(requests).await.unwrap().into_inner();
    assert!(watch.next().await.unwrap().unwrap().header.unwrap().revision > 1 << 32);
    run(&new, &["import", "etcd"], &file).await;
    assert_eq!(put(&new, 0).await.revision, 3);
    let ended = timeout(DEADLINE, watch.next()).await.unwrap().unwrap();
    assert!(ended.as_ref().is_ok_and(|it| it.canceled), "{ended:?}");
}

#[tokio::test]
async fn bug_restore_of_level_3_begins_an_epoch_unless_the_level_is_held_and_an_upgrade_begins_none() {
    let dir = tempfile::tempdir().unwrap();
    let [original, restored, held] = ["original", "restored", "held"].map(|name| dir.path().join(name));
    let dev = start(&original, "replicas: 1, featureLevel: 3").await;
    let id = put(&dev, 0).await.cluster_id;
    dev.stop().await;
    let lost = put(&start(&original, "replicas: 1").await, 0).await;
    assert!(lost.cluster_id == id && lost.revision < 100, "{lost:?}");

    // This version writes no backup below level 5. Release `f33d055c` wrote this one with `backup create --file`, after one put
    // into a group with the same name and spec.
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("system/etcd/level-3.synod");
    let from =
        format!("replicas: 1, bootstrap: {{fromBackup: {{source: {{url: 'file://{}'}}}}}}", file.display());
    check_new_epoch(&start(&restored, &from).await, lost).await;
    let header = put(&start(&held, &format!("{from}, featureLevel: 3")).await, 0).await;
    assert!(header.cluster_id == id && header.revision > REVISION_MAX, "{header:?}");
}

#[tokio::test]
async fn declared_copy_begins_an_epoch_and_ends_its_running_watches() {
    let dir = tempfile::tempdir().unwrap();
    let dev = start(dir.path(), "replicas: 3").await;
    let seen = put(&dev, 0).await;
    // The node of the watch might not have applied the put yet.
    let create =
        WatchCreateRequest { key: "key".into(), start_revision: seen.revision + 1, ..Default::default() };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = tokio_stream::once(request).chain(tokio_stream::pending());
    let mut watch = clients(&dev, 1).await.watch.watch(requests).await.unwrap().into_inner();
    assert!(watch.next().await.unwrap().unwrap().created);

    run(&dev, &["group"], Path::new("begin-epoch")).await;
    // The client resumes, and then learns of the compaction.
    let ended = timeout(DEADLINE, watch.next()).await.unwrap().unwrap().unwrap_err();
    assert_eq!(ended.code(), tonic::Code::Unavailable, "{ended:?}");
    eventually("the node knows the epoch", async || put(&dev, 0).await.cluster_id != seen.cluster_id).await;
    check_new_epoch(&dev, seen).await;
}

#[tokio::test]
async fn bug_each_import_of_a_snapshot_with_a_bump_begins_an_epoch() {
    let dir = tempfile::tempdir().unwrap();
    let (dev, file) = (start(dir.path(), "replicas: 1").await, dir.path().join("backup.db"));
    put(&dev, 0).await;
    save_snapshot(&dev, &file).await;
    let mut seen = put(&dev, 0).await;
    for name in ["first", "second"] {
        let new = start(&dir.path().join(name), "replicas: 1").await;
        run(&new, &["import", "etcd", "--bump-revision"], &file).await;
        seen = check_new_epoch(&new, seen).await;
    }
}
