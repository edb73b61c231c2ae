//! Tests for faults that are rare or need several clients at the same time.

use std::sync::Arc;

use bytes::Bytes;
use futures::poll;
use synod_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use synod_proto::etcd::etcdserverpb::*;
use synod_proto::keyspace::v1::{GrantLeaseRequest, GrantLeaseResponse};
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::{Delete, DeleteResponse};
use synod_types::{ErrorCode, PrimitiveKind};
use tonic::Code;
use tonic::transport::Endpoint;

use super::super::caller::Gateway;
use super::super::feed::Feed;
use super::{Clients, Server, Watching};

/// The version of the key of a lock: how many calls have written it. 0 if it does not exist.
async fn version(clients: &mut Clients, lease: i64) -> i64 {
    let range = RangeRequest { key: format!("deploy/{lease:x}").into(), ..Default::default() };
    let found = clients.kv.range(range).await.unwrap().into_inner();
    found.kvs.first().map_or(0, |key| key.version)
}

async fn leases(clients: &mut Clients) -> [i64; 2] {
    for id in [7, 8] {
        clients.lease.lease_grant(LeaseGrantRequest { ttl: 60, id }).await.unwrap();
    }
    [7, 8]
}

/// Runs a call until it has finished, or has continued after the key had this version. Returns whether it has finished.
async fn run(call: &mut (impl Future + Unpin), clients: &mut Clients, lease: i64, written: i64) -> bool {
    loop {
        let is_written = version(clients, lease).await >= written;
        let is_finished = poll!(&mut *call).is_ready();
        if is_finished || is_written {
            return is_finished;
        }
    }
}

/// Runs what other tasks have started, and checks that the lock is still held.
async fn assert_stays(clients: &mut Clients, lease: i64) {
    for _ in 0..50 {
        clients.put("", "other").await.unwrap();
        assert!(version(clients, lease).await > 0, "the lock is free, although it was granted");
    }
}

#[tokio::test]
async fn lock_stays_when_another_call_with_its_lease_is_cancelled() {
    let server = Server::start().await;
    let mut clients = server.clients();
    let gateway = Arc::new(Gateway::new(server.primitives.clone(), "etcd".to_owned(), 2379));
    let [holder, _] = leases(&mut clients).await;
    let caller = gateway.trusted_caller();
    gateway.wait_in_queue(&caller, b"deploy", holder, Bytes::new()).await.unwrap();
    let mut again = Box::pin(gateway.wait_in_queue(&caller, b"deploy", holder, Bytes::new()));
    run(&mut again, &mut clients, holder, 2).await;
    drop(again);
    assert_stays(&mut clients, holder).await;
}

#[tokio::test]
async fn lock_stays_when_another_call_that_waited_for_it_is_cancelled() {
    let server = Server::start().await;
    let mut clients = server.clients();
    let gateway = Arc::new(Gateway::new(server.primitives.clone(), "etcd".to_owned(), 2379));
    let [holder, next] = leases(&mut clients).await;
    let caller = gateway.trusted_caller();
    gateway.wait_in_queue(&caller, b"deploy", holder, Bytes::new()).await.unwrap();
    let mut first = Box::pin(gateway.wait_in_queue(&caller, b"deploy", next, Bytes::new()));
    assert!(!run(&mut first, &mut clients, next, 1).await);
    let mut second = Box::pin(gateway.wait_in_queue(&caller, b"deploy", next, Bytes::new()));
    assert!(!run(&mut second, &mut clients, next, 2).await);
    clients.lease.lease_revoke(LeaseRevokeRequest { id: holder }).await.unwrap();
    first.await.unwrap();
    drop(second);
    assert_stays(&mut clients, next).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn progress_notification_never_overtakes_events() {
    let server = Server::start().await;
    let mut clients = server.clients();
    let mut watching = Watching::open(&mut clients, "").await;
    let mut seen = watching.create("w", "x").await.header.unwrap().revision;
    let last = seen + 400;
    let writing = tokio::spawn(async move {
        let value = Bytes::from(vec![b'x'; 20_000]);
        for _ in 0..400 {
            let put = PutRequest { key: "w".into(), value: value.clone(), ..Default::default() };
            clients.kv.put(put).await.unwrap();
        }
    });
    let mut notifications = 0;
    while seen < last {
        watching.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
        let response = watching.next().await.unwrap();
        match response.events.last() {
            Some(event) => seen = event.kv.as_ref().unwrap().mod_revision,
            // Every revision has an event.
            None => {
                assert_eq!(response.header.unwrap().revision, seen, "events are missing");
                notifications += 1;
            }
        }
    }
    writing.await.unwrap();
    assert!(notifications > 0);
}

#[tokio::test]
async fn requests_continue_after_the_keyspace_was_deleted() {
    let server = Server::start().await;
    let mut clients = server.clients();
    for _ in 0..5 {
        clients.put("", "a").await.unwrap();
    }
    let mut watching = Watching::open(&mut clients, "").await;
    assert!(watching.create("a", "").await.created);
    let keyspace = server.primitives.open(PrimitiveKind::Keyspace, "etcd").unwrap();
    let _: (DeleteResponse, _) = keyspace.write(Operation::Delete(Delete {})).await.unwrap();
    let ended = watching.next().await.unwrap();
    assert!(ended.canceled && ended.compact_revision > 0, "the client must read everything again: {ended:?}");
    assert_eq!(watching.next().await.unwrap_err().code(), Code::Unavailable);

    assert_eq!(clients.get("", "a", "").await.unwrap(), 0);
    let mut watching = Watching::open(&mut clients, "").await;
    assert!(watching.create("a", "").await.created);
    assert_eq!(clients.put("", "a").await.unwrap(), 2, "the first revision of a new keyspace");
    assert_eq!(watching.next().await.unwrap().events.len(), 1);
    clients.lease.lease_grant(LeaseGrantRequest { ttl: 60, id: 7 }).await.unwrap();
}

#[tokio::test]
async fn feed_that_lags_ends_if_a_new_keyspace_has_passed_its_revision() {
    let server = Server::start().await;
    let mut clients = server.clients();
    let seen = clients.put("", "old").await.unwrap();
    let keyspace = || server.primitives.open(PrimitiveKind::Keyspace, "etcd").unwrap();
    let gateway = Gateway::new(server.primitives.clone(), "etcd".to_owned(), 2379);
    let (feed, task) = Feed::new(keyspace(), gateway.watch_memory.clone());
    let (mut task, mut progress) = (Box::pin(task), feed.progress());
    tokio::select! {
        () = &mut task => panic!("the feed has ended"),
        started = progress.wait_for(|progress| progress.revision == seen) => drop(started.unwrap()),
    }
    let _: (DeleteResponse, _) = keyspace().write(Operation::Delete(Delete {})).await.unwrap();
    while clients.put("", "new").await.unwrap() <= seen {}
    tokio::spawn(task);
    progress.changed().await.unwrap();
    let progress = progress.borrow();
    let code = progress.error.as_ref().map(synod_types::Error::code);
    assert_eq!((progress.revision, code), (seen, Some(ErrorCode::UnknownPrimitive)));
}

#[tokio::test]
async fn clients_can_retry_after_the_end_of_a_node() {
    let mut server = Server::start().await;
    let mut clients = server.clients();
    clients.put("", "a").await.unwrap();
    let mut watching = Watching::open(&mut clients, "").await;
    assert!(watching.create("a", "").await.created);
    let ((), ended) = tokio::join!(server.group.stop(0), watching.next());
    // Clients of etcd resume a watch on another node only after this error.
    assert_eq!(ended.unwrap_err().code(), Code::Unavailable);
    assert_eq!(clients.put("", "a").await.unwrap_err().code(), Code::Unavailable);
}

#[tokio::test]
async fn watches_of_all_streams_share_a_limit_in_bytes() {
    let server = Server::start().await;
    let mut clients = server.clients();
    clients.put("", "a").await.unwrap();
    let mut first = Watching::open(&mut clients, "").await;
    let mut second = Watching::open(&mut clients, "").await;
    let key = "k".repeat(9_000);
    let fitting = (128 << 20) / (key.len() + 256);
    let create = WatchCreateRequest { key: key.clone().into(), ..Default::default() };
    (0..fitting).for_each(|_| first.send(RequestUnion::CreateRequest(create.clone())));
    for _ in 0..fitting {
        assert_eq!(first.next().await.unwrap().cancel_reason, "");
    }
    assert!(second.create(&key, "").await.cancel_reason.contains("no memory"));
    first.send(RequestUnion::CancelRequest(WatchCancelRequest { watch_id: 0 }));
    assert!(first.next().await.unwrap().canceled);
    assert!(!second.create(&key, "").await.canceled);
}

/// Opens a stream that watches the key `a` from revision 2 on.
async fn watch_from_start(clients: &mut Clients) -> Watching {
    let mut watching = Watching::open(clients, "").await;
    let create = WatchCreateRequest { key: "a".into(), start_revision: 2, ..Default::default() };
    watching.send(RequestUnion::CreateRequest(create));
    assert!(watching.next().await.unwrap().created);
    watching
}

/// Checks that the revisions 2 to 5 come once each and in order, until the stream ends with an error.
async fn read_revisions(watching: &mut Watching, value: &Bytes) -> Result<(), Code> {
    for revision in 2..=5 {
        let events = watching.next().await.map_err(|status| status.code())?.events;
        let found: Vec<_> = events.into_iter().filter_map(|event| event.kv).collect();
        assert_eq!(found.iter().map(|key| key.mod_revision).collect::<Vec<_>>(), [revision]);
        assert!(found[0].value == *value, "the value of revision {revision} is different");
    }
    Ok(())
}

#[tokio::test]
async fn unread_watch_streams_end_at_the_memory_limit_and_others_continue() {
    let server = Server::start().await;
    let mut clients = server.clients();
    let value: Bytes = (0..=250_u8).cycle().take(1_000_000).collect();
    for _ in 2..=5 {
        let put = PutRequest { key: "a".into(), value: value.clone(), ..Default::default() };
        clients.kv.put(put).await.unwrap();
    }
    let endpoint = Endpoint::from_shared(format!("http://{}", server.address)).unwrap();
    let endpoint =
        endpoint.initial_stream_window_size(65_535_u32).initial_connection_window_size(64_u32 << 20);
    let (mut slow, mut unread) = (Clients::new(endpoint.connect_lazy()), Vec::new());
    // Each stream keeps a page of 3 MB: two values, and a previous one.
    for _ in 0..55 {
        unread.push(watch_from_start(&mut slow).await);
    }
    assert_eq!(read_revisions(&mut watch_from_start(&mut clients).await, &value).await, Ok(()));
    let results = unread.iter_mut().map(|watching| read_revisions(watching, &value));
    let results = futures::future::join_all(results).await;
    assert!(results.contains(&Err(Code::Unavailable)), "no stream has ended");
    assert!(results.iter().all(|result| matches!(result, Ok(()) | Err(Code::Unavailable))), "{results:?}");
}

#[tokio::test]
async fn metrics_have_the_names_of_etcd() {
    let server = Server::start().await;
    server.clients().put("", "a").await.unwrap();
    let gateway = Gateway::new(server.primitives.clone(), "etcd".to_owned(), 2379);
    let page = super::super::metrics::page(&gateway).await;
    for line in [
        "etcd_server_has_leader 1",
        "etcd_server_is_leader 1",
        "etcd_server_leader_changes_seen_total 1",
        "etcd_debugging_mvcc_current_revision 2",
    ] {
        assert!(page.lines().any(|found| found == line), "{line} is missing:\n{page}");
    }
    // The page needs no credential, and the metrics of the node name applications and primitives.
    let mut of_synod = page.lines().filter(|line| line.starts_with("synod_"));
    assert!(of_synod.all(|line| line.starts_with("synod_etcd_")), "{page}");
    assert_eq!(page.matches("# EOF").count(), 1);
}

/// The Go client cannot send this.
#[tokio::test]
async fn client_version_that_is_not_utf_8_is_rejected() {
    let server = Server::start().await;
    let mut request = tonic::Request::new(synod_proto::etcd::etcdserverpb::TxnRequest::default());
    request.metadata_mut().insert("client-api-version", b"\xff".try_into().unwrap());
    let rejected = server.clients().kv.txn(request).await.unwrap_err();
    assert_eq!(rejected.message(), "etcdserver: invalid client api version");
}

#[tokio::test]
async fn node_without_data_is_unavailable() {
    let mut group = synod_harness::Group::default().started(1).await;
    let (any, node) = ((group.address, 0).into(), group.nodes.get_mut(&0).unwrap());
    let address = super::super::serve(node, any, super::options(), Default::default()).await.unwrap();
    let mut clients = Clients::new(synod_harness::endpoint(address).connect_lazy());
    assert_eq!(clients.get("", "a", "").await.unwrap_err().code(), Code::Unavailable);
    assert_eq!(clients.put("", "a").await.unwrap_err().code(), Code::Unavailable);
    let watch = clients.watch.watch(futures::stream::pending()).await;
    assert_eq!(watch.unwrap_err().code(), Code::Unavailable);
}

#[tokio::test]
async fn remaining_time_of_a_lease_is_rounded_down() {
    let server = Server::start().await;
    let mut clients = server.clients();
    clients.put("", "a").await.unwrap();
    let keyspace = server.primitives.open(PrimitiveKind::Keyspace, "etcd").unwrap();
    let grant = GrantLeaseRequest { id: 7, ttl_ms: 599_999, ..Default::default() };
    let _: (GrantLeaseResponse, _) = keyspace.write(Operation::KeyspaceGrantLease(grant)).await.unwrap();
    let found = clients.lease.lease_time_to_live(LeaseTimeToLiveRequest { id: 7, keys: false }).await;
    let remaining = found.unwrap().into_inner().ttl;
    assert!((1..600).contains(&remaining), "{remaining}");
}

#[tokio::test]
async fn call_that_waits_for_a_lock_keeps_the_feed_while_it_reads_the_queue() {
    let server = Server::start().await;
    let mut clients = server.clients();
    let gateway = Gateway::new(server.primitives.clone(), "etcd".to_owned(), 2379);
    let [holder, next] = leases(&mut clients).await;
    let (caller, feed) = (gateway.trusted_caller(), gateway.feed().unwrap());
    gateway.wait_in_queue(&caller, b"deploy", holder, Bytes::new()).await.unwrap();
    let mut waiting = Box::pin(gateway.wait_in_queue(&caller, b"deploy", next, Bytes::new()));
    while Arc::strong_count(&feed) == 1 {
        assert!(!run(&mut waiting, &mut clients, next, 1).await);
    }
    clients.lease.lease_revoke(LeaseRevokeRequest { id: holder }).await.unwrap();
    while !run(&mut waiting, &mut clients, next, 1).await {
        assert!(Arc::strong_count(&feed) > 1, "the next wait would start another feed");
    }
}

/// Locks and elections wait on the same feed as watches.
#[tokio::test]
async fn watch_continues_if_one_entry_has_more_revisions_than_the_event_history() {
    let mut group = synod_harness::Group::default();
    group.settings.limits = Some(synod_proto::types::v1::Limits { history_changes: 1, ..Default::default() });
    let server = Server::of(group).await;
    let mut clients = server.clients();
    let mut seen = clients.put("", "k").await.unwrap();
    let mut watching = Watching::open(&mut clients, "").await;
    assert!(watching.create("k", "").await.created);
    let puts = (0..50).map(async |_| clients.clone().put("", "k").await.unwrap());
    let last = futures::future::join_all(puts).await.into_iter().max().unwrap();
    while seen < last {
        let response = watching.next().await.unwrap();
        assert!(!response.canceled, "{response:?}");
        for event in response.events {
            seen += 1;
            assert_eq!(event.kv.unwrap().mod_revision, seen);
        }
    }
}
