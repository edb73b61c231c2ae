//! Requests with many keys or large values have the same results as in etcd. `SYNOD_ETCD_KEYS` sets the number of keys.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use synod_effort::{by_effort, variable_or};
use synod_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use synod_proto::etcd::etcdserverpb::*;
use synod_proto::etcd::mvccpb::event::EventType;
use tonic::Streaming;

use super::server::{Clients, test_with_both};

const LEASE: i64 = 7;

fn keys() -> i64 {
    variable_or("SYNOD_ETCD_KEYS", 1_000, 21_000)
}

fn deadline() -> std::time::Duration {
    synod_harness::DEADLINE * (1 + keys() as u32 / 20_000)
}

fn key(number: i64) -> String {
    format!("k/{number:08}")
}

/// Puts the keys with a lease, and returns the revision after the last one.
async fn fill(clients: &mut Clients, keys: i64, value_bytes: usize) -> i64 {
    clients.lease.lease_grant(LeaseGrantRequest { ttl: 36_000, id: LEASE }).await.unwrap();
    let put = |number| {
        let (key, value) = (key(number).into(), vec![b'x'; value_bytes].into());
        let put = PutRequest { key, value, lease: LEASE, ..Default::default() };
        RequestOp { request: Some(request_op::Request::RequestPut(put)) }
    };
    let writes = stream::iter((0..keys).step_by(100)).map(async |first| {
        let success = (first..keys.min(first + 100)).map(put).collect();
        clients.kv.clone().txn(TxnRequest { success, ..Default::default() }).await.map(drop)
    });
    writes.buffer_unordered(4).try_collect::<()>().await.unwrap();
    count(clients, 0).await.1
}

/// The number of keys at a revision, and the current revision.
async fn count(clients: &Clients, revision: i64) -> (i64, i64) {
    let (key, range_end) = ("k/".into(), "k0".into());
    let range = RangeRequest { key, range_end, revision, count_only: true, ..Default::default() };
    let found = clients.kv.clone().range(range).await.unwrap().into_inner();
    (found.count, found.header.unwrap().revision)
}

async fn watch(clients: &Clients, start_revision: i64) -> Streaming<WatchResponse> {
    let (key, range_end) = ("k/".into(), "k0".into());
    let create = WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let mut client = clients.watch.clone().max_decoding_message_size(usize::MAX);
    let mut responses =
        client.watch(stream::iter([create]).chain(stream::pending())).await.unwrap().into_inner();
    assert!(responses.message().await.unwrap().unwrap().created);
    responses
}

/// Checks that the next response has the deletions of all keys.
async fn assert_all_deleted(mut watch: Streaming<WatchResponse>, revision: i64) {
    let events = watch.message().await.unwrap().unwrap().events;
    assert_eq!(events.len() as i64, keys());
    for (number, event) in (0..).zip(events) {
        assert_eq!(event.r#type(), EventType::Delete);
        let deleted = event.kv.unwrap();
        assert_eq!((deleted.key, deleted.mod_revision), (key(number).into(), revision));
    }
}

/// Checks that `delete` removes all keys in one revision, which it returns, while other clients read, write and watch.
async fn assert_atomic(mut clients: Clients, delete: impl AsyncFnOnce(Clients) -> i64) {
    fill(&mut clients, keys(), 16).await;
    let live = watch(&clients, 0).await;
    let read = async {
        let mut seen = vec![count(&clients, 0).await];
        while seen.last().unwrap().0 > 0 {
            seen.push(count(&clients, 0).await);
        }
        seen
    };
    let deleting = futures::FutureExt::shared(delete(clients.clone()));
    let write = async {
        while deleting.peek().is_none() {
            clients.kv.clone().put(PutRequest { key: "other".into(), ..Default::default() }).await.unwrap();
        }
    };
    let (revision, seen, ()) = tokio::join!(deleting.clone(), read, write);
    for (count, at) in seen {
        assert_eq!(count, if at < revision { keys() } else { 0 }, "at {at}, with the deletion at {revision}");
    }
    assert_eq!((count(&clients, revision - 1).await.0, count(&clients, revision).await.0), (keys(), 0));
    assert_all_deleted(live, revision).await;
    assert_all_deleted(watch(&clients, revision).await, revision).await;
}

fn delete_all(prev_kv: bool) -> DeleteRangeRequest {
    DeleteRangeRequest { key: "k/".into(), range_end: "k0".into(), prev_kv }
}

async fn prefix_of_many_keys_is_deleted_in_one_revision(port: u16) {
    let delete = async |mut clients: Clients| {
        let deleted = clients.kv.delete_range(delete_all(false)).await.unwrap().into_inner();
        assert_eq!(deleted.deleted, keys());
        deleted.header.unwrap().revision
    };
    assert_atomic(Clients::connect(port).await, delete).await;
}

async fn lease_with_many_keys_is_revoked_in_one_revision(port: u16) {
    let revoke = async |mut clients: Clients| {
        let revoked = clients.lease.lease_revoke(LeaseRevokeRequest { id: LEASE }).await.unwrap();
        revoked.into_inner().header.unwrap().revision
    };
    assert_atomic(Clients::connect(port).await, revoke).await;
}

async fn deletion_returns_more_than_4_mib_of_previous_values(port: u16) {
    let mut clients = Clients::connect(port).await;
    let before = fill(&mut clients, 600, 10_000).await;
    let range = RangeRequest { key: "k/".into(), range_end: "k0".into(), ..Default::default() };
    let stored = clients.kv.range(range).await.unwrap().into_inner().kvs;
    let deleted = clients.kv.delete_range(delete_all(true)).await.unwrap().into_inner();
    assert_eq!((deleted.deleted, deleted.header.unwrap().revision), (600, before + 1));
    assert!(deleted.prev_kvs == stored);
}

/// With the full effort, the responses are larger than all memory for responses.
async fn bug_reads_of_any_size_are_served(port: u16) {
    let mut clients = Clients::connect(port).await;
    let count = by_effort(600, 14_000);
    fill(&mut clients, count, 10_000).await;
    let mut kv = clients.kv.max_decoding_message_size(usize::MAX);
    let range = RangeRequest { key: "k/".into(), range_end: "k0".into(), ..Default::default() };
    let mut stored = kv.range(range.clone()).await.unwrap().into_inner().kvs;
    assert!(stored.iter().map(|it| it.key.clone()).eq((0..count).map(key)));
    stored.reverse();
    let descending = RangeRequest { sort_order: range_request::SortOrder::Descend.into(), ..range };
    let success = vec![RequestOp { request: Some(request_op::Request::RequestRange(descending)) }];
    let mut done = kv.txn(TxnRequest { success, ..Default::default() }).await.unwrap().into_inner();
    assert!(
        matches!(done.responses.remove(0).response, Some(response_op::Response::ResponseRange(it)) if it.kvs == stored)
    );
}

/// With `SYNOD_ETCD_KEYS=200000`, this passes more keys than a logged command can.
async fn bug_last_key_of_many_is_found(port: u16) {
    let mut clients = Clients::connect(port).await;
    fill(&mut clients, keys(), 1).await;
    let sort_order = range_request::SortOrder::Descend.into();
    let last =
        RangeRequest { key: "k/".into(), range_end: "k0".into(), limit: 1, sort_order, ..Default::default() };
    let found = clients.kv.range(last).await.unwrap().into_inner();
    assert_eq!((&found.kvs[0].key[..], found.count, found.more), (key(keys() - 1).as_bytes(), keys(), true));
}

test_with_both!(
    within super::deadline();
    prefix_of_many_keys_is_deleted_in_one_revision,
    lease_with_many_keys_is_revoked_in_one_revision,
    deletion_returns_more_than_4_mib_of_previous_values,
    bug_reads_of_any_size_are_served,
    bug_last_key_of_many_is_found,
);
