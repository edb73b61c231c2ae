//! A client of etcd.

use futures::{StreamExt as _, stream};
use synod_harness::{endpoint, eventually, soon};
use synod_proto::etcd::etcdserverpb::kv_client::KvClient;
use synod_proto::etcd::etcdserverpb::watch_client::WatchClient;
use synod_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use synod_proto::etcd::etcdserverpb::{PutRequest, RangeRequest, WatchCreateRequest, WatchRequest};
use synod_tests::running::Dev;

use crate::ONE_PARTITION;

#[tokio::test]
async fn etcd_client_writes_reads_and_watches_after_the_manifest_enables_it() {
    let dir = tempfile::tempdir().unwrap();
    Dev::with_group(dir.path(), "sample", ONE_PARTITION, &[]).await.stop().await;
    let dev = Dev::with_group(dir.path(), "sample", &format!("{ONE_PARTITION}, etcd: {{}}"), &[]).await;
    let node = |number: usize| {
        let port = dev.state().groups[0].nodes[number].ports.etcd;
        endpoint(format!("127.0.0.1:{port}")).connect_lazy()
    };

    // Like those of etcd, these calls fail while a leader is elected, and clients repeat them.
    let put = PutRequest { key: "greeting".into(), value: "hello".into(), ..Default::default() };
    let written = eventually("the put", async || KvClient::new(node(0)).put(put.clone()).await).await;
    let revision = written.into_inner().header.unwrap().revision;

    let range = RangeRequest { key: "greeting".into(), revision, ..Default::default() };
    let found = eventually("the read", async || KvClient::new(node(1)).range(range.clone()).await).await;
    let found = found.into_inner().kvs;
    assert_eq!((&found[0].value, found[0].mod_revision), (&put.value, revision));

    let create =
        WatchCreateRequest { key: "greeting".into(), start_revision: revision, ..Default::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = stream::iter([create]).chain(stream::pending());
    let mut responses = WatchClient::new(node(2)).watch(requests).await.unwrap().into_inner();
    assert!(soon("the watch", responses.message()).await.unwrap().unwrap().created);
    let events = soon("the event", responses.message()).await.unwrap().unwrap().events;
    assert_eq!(events[0].kv.as_ref(), found.first());
}
