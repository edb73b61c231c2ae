//! Reads with large responses.

use futures::{StreamExt as _, poll};
use http_body_util::BodyExt as _;
use prost::Message as _;
use synod_harness::{Group, endpoint, soon};
use synod_proto::etcd::etcdserverpb::kv_client::KvClient;
use synod_proto::etcd::etcdserverpb::range_request::{SortOrder, SortTarget};
use synod_proto::etcd::etcdserverpb::request_op::Request as Operation;
use synod_proto::etcd::etcdserverpb::response_op::Response as Answer;
use synod_proto::etcd::etcdserverpb::*;
use synod_proto::keyspace::v1 as keyspace;
use synod_proto::primitive::v1::scan::Operation as Scan;
use synod_proto::types::v1::Limits;
use tonic::body::Body;
use tonic::transport::Channel;
use tower::ServiceExt as _;

use super::super::caller::Gateway;
use super::super::reading::WAITING_BYTES;
use super::Server;

#[tokio::test]
async fn streamed_range_waits_for_memory_for_unread_responses() {
    let server = Server::start().await;
    let mut clients = server.clients();
    let put = PutRequest { key: "a".into(), value: vec![0_u8; 100_000].into(), ..Default::default() };
    clients.kv.put(put).await.unwrap();
    let range = RangeRequest { key: "a".into(), ..Default::default() };
    let all = server.primitives.reserve(128 << 20).unwrap();
    let mut waiting = Box::pin(clients.kv.range_stream(range));
    assert_waits(&mut waiting, &server).await;
    drop(all);
    let mut chunks = waiting.await.unwrap().into_inner();
    assert_eq!(chunks.message().await.unwrap().unwrap().range_response.unwrap().count, 1);
}

/// Checks that a call does not finish while many later ones do.
async fn assert_waits(call: &mut (impl Future + Unpin), server: &Server) {
    let mut clients = server.clients();
    for _ in 0..50 {
        assert!(poll!(&mut *call).is_pending());
        clients.put("", "other").await.unwrap();
    }
}

/// Puts 6 keys of 1 MB from `k` to `l`.
async fn put_large_values(server: &Server) -> KvClient<Channel> {
    let mut kv = server.clients().kv.max_decoding_message_size(64 << 20);
    for number in 0..6 {
        let key = format!("k{number}").into();
        let value = vec![number; 1_000_000].into();
        kv.put(PutRequest { key, value, ..Default::default() }).await.unwrap();
    }
    kv
}

#[tokio::test]
async fn large_deletion_returns_the_values_that_it_has_deleted_while_another_client_writes() {
    let server = Server::start().await;
    let mut kv = put_large_values(&server).await;
    let mut other = server.clients();
    let delete = DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: true };
    let deleting = tokio::spawn(async move { kv.delete_range(delete).await });
    let mut written = Vec::new();
    while !deleting.is_finished() {
        written.push(other.put("", "k9").await.unwrap());
    }
    let deleted = deleting.await.unwrap().unwrap().into_inner();
    let last = written.into_iter().rfind(|it| *it < deleted.header.unwrap().revision);
    let revisions = Vec::from_iter(deleted.prev_kvs.iter().map(|it| it.mod_revision));
    assert_eq!(revisions, Vec::from_iter((2..8).chain(last)));
    assert_eq!(deleted.deleted, revisions.len() as i64);
    assert!((0..6).zip(&deleted.prev_kvs).all(|(number, it)| it.value == vec![number; 1_000_000]));
}

fn large_values() -> RangeRequest {
    RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() }
}

#[tokio::test]
async fn parallel_ranges_wait_for_memory() {
    let server = Server::start().await;
    let kv = put_large_values(&server).await;
    // Each range fits only alone.
    let _taken = server.primitives.reserve((64 << 20) - 1).unwrap();
    let other = server.primitives.reserve(1 << 20).unwrap();
    let lists = (0..4).map(|_| async { kv.clone().range(large_values()).await.unwrap().into_inner() });
    let mut lists = Box::pin(futures::future::join_all(lists));
    assert_waits(&mut lists, &server).await;
    drop(other);
    assert!(lists.await.iter().all(|list| list.kvs.len() == 6));
}

#[tokio::test]
async fn bug_range_starts_in_the_last_free_memory_of_a_small_state() {
    let mut group = Group::default();
    group.settings.limits = Some(Limits { state_bytes: 9 << 20, ..Default::default() });
    let server = Server::of(group).await;
    let mut kv = put_large_values(&server).await;
    let _taken = server.primitives.reserve((10 << 20) - 1).unwrap();
    assert_eq!(soon("the range", kv.range(large_values())).await.unwrap().into_inner().count, 6);
}

#[tokio::test]
async fn bug_unread_range_delays_no_other_read_and_outlasts_a_compaction() {
    let server = Server::start().await;
    let mut kv = put_large_values(&server).await;
    let expected = kv.range(large_values()).await.unwrap().into_inner();
    // Less is left than the unread response has.
    let _taken = server.primitives.reserve(62 << 20).unwrap();
    let slow = endpoint(server.address).initial_stream_window_size(65_535_u32).connect_lazy();
    let message = large_values().encode_to_vec();
    let frame = [&[0, 0, 0, 0, message.len() as u8][..], &message].concat();
    let request =
        axum::http::Request::post("/etcdserverpb.KV/Range").header("content-type", "application/grpc");
    let request = request.body(Body::new(http_body_util::Full::new(bytes::Bytes::from(frame)))).unwrap();
    let unread = soon("the response begins", slow.oneshot(request)).await.unwrap();

    let one = RangeRequest { key: "k0".into(), ..Default::default() };
    assert_eq!(soon("another read", kv.range(one)).await.unwrap().into_inner().count, 1);
    kv.delete_range(DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false })
        .await
        .unwrap();
    let revision = server.clients().put("", "k9").await.unwrap();
    kv.compact(CompactionRequest { revision, physical: true }).await.unwrap();

    let body = soon("the rest", unread.into_body().collect()).await.unwrap();
    assert_eq!(body.trailers().unwrap()["grpc-status"], "0");
    assert!(RangeResponse::decode(body.to_bytes().slice(5..)).unwrap() == expected);
}

#[tokio::test]
async fn bug_sorted_range_and_transaction_return_more_than_4_mib_without_the_log() {
    let server = Server::start().await;
    let mut kv = put_large_values(&server).await;
    let gateway = Gateway::new(server.primitives.clone(), "etcd".to_owned(), 2379);
    let logged = async || {
        gateway.trusted_caller().keyspace.read::<()>(super::super::life::READ_STATE).await.unwrap().1
    };
    let before = logged().await;
    let sorted = RangeRequest {
        sort_order: SortOrder::Descend.into(),
        sort_target: SortTarget::Value.into(),
        ..large_values()
    };
    let found = kv.range(sorted.clone()).await.unwrap().into_inner();
    assert_eq!(Vec::from_iter(found.kvs.iter().map(|it| it.value[0])), [5, 4, 3, 2, 1, 0]);
    let success = vec![RequestOp { request: Some(Operation::RequestRange(sorted)) }];
    let mut done = kv.txn(TxnRequest { success, ..Default::default() }).await.unwrap().into_inner();
    let Some(Answer::ResponseRange(nested)) = done.responses.remove(0).response else {
        panic!("not a range")
    };
    assert!(done.succeeded && done.header == found.header && nested.kvs == found.kvs);
    assert_eq!(logged().await, before);
}

#[tokio::test]
async fn streamed_range_has_all_keys_and_only_its_last_chunk_has_the_count() {
    let server = Server::start().await;
    let mut kv = put_large_values(&server).await;
    let range = RangeRequest { limit: 5, ..large_values() };
    let mut chunks = kv.range_stream(range.clone()).await.unwrap().into_inner();
    let mut joined = RangeResponse::default();
    while let Some(chunk) = chunks.message().await.unwrap() {
        let chunk = chunk.range_response.unwrap();
        assert!(joined.header.is_none() && joined.count == 0 && !joined.more && chunk.kvs.len() <= 2);
        joined = RangeResponse { kvs: [joined.kvs, chunk.kvs].concat(), ..chunk };
    }
    assert!(joined == kv.range(range).await.unwrap().into_inner() && joined.more && joined.count == 6);
}

#[tokio::test]
async fn stalled_read_ends_and_frees_its_memory() {
    let server = Server::start().await;
    put_large_values(&server).await;
    let gateway = Gateway::new(server.primitives.clone(), "etcd".to_owned(), 2379);
    let caller = gateway.trusted_caller();
    let scan =
        Scan::KeyspaceRange(keyspace::RangeRequest { range: Some(large_values()), ..Default::default() });
    let (reading, _waiting) = gateway.read(&caller, &scan, false, WAITING_BYTES).await.unwrap();
    let _others = server.primitives.reserve((64 << 20) - (100 << 10)).unwrap();
    let has_space = || server.primitives.reserve_page(&mut None, 1 << 20).is_ok();
    assert!(!has_space());
    // The limit of 5 minutes is what this tests. The paused clock skips it.
    tokio::time::pause();
    tokio::time::sleep(std::time::Duration::from_secs(301)).await;
    tokio::time::resume();
    synod_harness::eventually("the memory is free", async || has_space()).await;
    let parts: Vec<_> = reading.into_parts().collect().await;
    assert_eq!(parts.last().unwrap().as_ref().unwrap_err().code(), tonic::Code::DeadlineExceeded);
}
