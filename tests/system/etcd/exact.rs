//! Responses that clients of etcd depend on, as measured on etcd.

use futures::StreamExt as _;
use synod_effort::{by_effort, variable_or};
use synod_harness::{DEADLINE, eventually};
use synod_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use synod_proto::etcd::etcdserverpb::*;
use synod_proto::etcd::v3lockpb::LockRequest;
use synod_proto::etcd::v3lockpb::lock_client::LockClient;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Code, Streaming};

use super::server::{Clients, Synod, test_with_both};

/// An open stream of watches.
struct Watching {
    requests: mpsc::UnboundedSender<WatchRequest>,
    responses: Streaming<WatchResponse>,
}

impl Watching {
    async fn open(clients: &mut Clients) -> Self {
        let (requests, receiver) = mpsc::unbounded_channel();
        let responses =
            clients.watch.watch(UnboundedReceiverStream::new(receiver)).await.unwrap().into_inner();
        Self { requests, responses }
    }

    fn send(&self, request: RequestUnion) {
        self.requests.send(WatchRequest { request_union: Some(request) }).unwrap();
    }

    /// Creates a watch of all keys that start with "w".
    fn create(&self, start_revision: i64) {
        let create = WatchCreateRequest {
            key: "w".into(),
            range_end: "x".into(),
            start_revision,
            prev_kv: true,
            ..Default::default()
        };
        self.send(RequestUnion::CreateRequest(create));
    }

    async fn next(&mut self) -> WatchResponse {
        let next = timeout(DEADLINE, self.responses.next()).await;
        next.expect("no response").expect("the stream has ended").unwrap()
    }

    /// The revisions of the events up to one of them. Checks that no response splits a revision.
    async fn revisions_until(&mut self, last: i64) -> Vec<i64> {
        let mut revisions: Vec<i64> = Vec::new();
        while revisions.last().is_none_or(|seen| *seen < last) {
            let response = self.next().await;
            let next: Vec<_> =
                response.events.iter().map(|it| it.kv.as_ref().unwrap().mod_revision).collect();
            assert!(next.first().is_none_or(|first| revisions.last().is_none_or(|seen| seen < first)));
            assert!(next.last().is_none_or(|last| *last <= response.header.unwrap().revision));
            revisions.extend(next);
        }
        revisions
    }
}

async fn put(clients: &mut Clients, key: &str) -> i64 {
    let request = PutRequest { key: key.to_owned().into(), value: "v".into(), ..Default::default() };
    clients.kv.put(request).await.unwrap().into_inner().header.unwrap().revision
}

#[tokio::test]
async fn watch_continues_from_every_revision_until_it_is_compacted() {
    let synod = Synod::start(3).await;
    let mut clients = synod.clients().await;
    let first = put(&mut clients, "w1").await;
    for number in 0..20 {
        put(&mut clients, &format!("w{number}")).await;
    }
    let last = put(&mut clients, "w1").await;
    // Another node serves the same history.
    let mut other = Clients::connect(synod.ports()[1]).await;
    let mut watching = Watching::open(&mut other).await;
    watching.create(first + 5);
    let created = watching.next().await;
    assert!(created.created && created.events.is_empty() && created.watch_id == 0);
    assert_eq!(watching.revisions_until(last).await, (first + 5..=last).collect::<Vec<_>>());

    let compact = CompactionRequest { revision: last, physical: false };
    clients.kv.compact(compact).await.unwrap();
    let mut watching = Watching::open(&mut clients).await;
    watching.create(last);
    assert!(watching.next().await.created);
    assert_eq!(watching.revisions_until(last).await, [last], "the compacted revision itself is still there");
    watching.create(first);
    let created = watching.next().await;
    assert!(created.created && created.compact_revision == 0);
    let canceled = watching.next().await;
    assert!(canceled.canceled && canceled.cancel_reason.is_empty());
    assert_eq!(canceled.compact_revision, last);
}

#[tokio::test]
async fn progress_notification_follows_all_events_up_to_its_revision() {
    let synod = Synod::start(3).await;
    let mut clients = synod.clients().await;
    let mut other = Clients::connect(synod.ports()[2]).await;
    let mut watching = Watching::open(&mut other).await;
    watching.create(1);
    assert!(watching.next().await.created);
    let mut seen = 1;
    for number in 0..by_effort(10, 50) {
        let written = put(&mut clients, &format!("w{number}")).await;
        // As the API server of Kubernetes does: ask until the notification covers the write.
        loop {
            watching.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
            let response = watching.next().await;
            if let Some(last) = response.events.last() {
                seen = last.kv.as_ref().unwrap().mod_revision;
                continue;
            }
            assert_eq!(response.watch_id, -1);
            assert!(response.header.unwrap().revision <= seen, "events are missing before the notification");
            if response.header.unwrap().revision >= written {
                break;
            }
        }
    }
}

#[tokio::test]
async fn invalid_watches_are_rejected_as_by_etcd() {
    let synod = Synod::start(1).await;
    let mut clients = synod.clients().await;
    let mut watching = Watching::open(&mut clients).await;
    let create = |key: &'static str, range_end: &'static str, start_revision, watch_id| {
        let (key, range_end) = (key.into(), range_end.into());
        RequestUnion::CreateRequest(WatchCreateRequest {
            key,
            range_end,
            start_revision,
            watch_id,
            ..Default::default()
        })
    };
    watching.send(create("a", "", 0, 5));
    assert_eq!(watching.next().await.watch_id, 5);
    for (request, reason) in [
        (create("b", "a", 0, 0), "mvcc: watcher range is empty"),
        (create("b", "", 0, 5), "mvcc: duplicate watch ID provided on the WatchStream"),
        (create("b", "", -1, 0), "etcdserver: mvcc: required revision has been compacted"),
    ] {
        watching.send(request);
        let rejected = watching.next().await;
        assert!(rejected.created && rejected.canceled && rejected.watch_id == -1);
        assert_eq!(rejected.cancel_reason, reason);
    }
    watching.send(RequestUnion::CancelRequest(WatchCancelRequest { watch_id: 9 }));
    watching.send(RequestUnion::CancelRequest(WatchCancelRequest { watch_id: 5 }));
    let canceled = watching.next().await;
    assert_eq!((canceled.watch_id, canceled.canceled), (5, true), "an unknown ID has no response");
}

#[tokio::test]
async fn write_with_an_invalid_client_api_version_is_rejected() {
    let synod = Synod::start(1).await;
    let mut clients = synod.clients().await;
    let request = |version: &[u8]| {
        let mut request = tonic::Request::new(PutRequest { key: "a".into(), ..Default::default() });
        request.metadata_mut().insert("client-api-version", version.try_into().unwrap());
        request
    };
    let rejected = clients.kv.put(request(b"3.\xff")).await.unwrap_err();
    let expected = (Code::InvalidArgument, "etcdserver: invalid client api version");
    assert_eq!((rejected.code(), rejected.message()), expected);
    let accepted = clients.kv.put(request(b"3.7")).await.unwrap().into_inner();
    assert_eq!(accepted.header.unwrap().revision, 2, "this is the first write");
}

#[tokio::test]
async fn lock_passes_to_the_next_client_when_the_lease_of_its_holder_ends() {
    let synod = Synod::start(1).await;
    let mut clients = synod.clients().await;
    let grant = async |clients: &mut Clients| {
        let granted = clients.lease.lease_grant(LeaseGrantRequest { ttl: 60, id: 0 }).await.unwrap();
        granted.into_inner().id
    };
    let (first, second) = (grant(&mut clients).await, grant(&mut clients).await);
    let endpoint = format!("http://127.0.0.1:{}", synod.ports()[0]);
    let mut locks = LockClient::connect(endpoint).await.unwrap();
    let lock = |lease| LockRequest { name: "deploy".into(), lease };
    let held = locks.lock(lock(first)).await.unwrap().into_inner();
    assert_eq!(held.key, format!("deploy/{first:x}"));
    let mut waiting = locks.clone();
    let waiting = tokio::spawn(async move { waiting.lock(lock(second)).await });
    let queue = RangeRequest { key: "deploy/".into(), range_end: "deploy0".into(), ..Default::default() };
    let queued = async || clients.kv.range(queue.clone()).await.unwrap().into_inner().count >= 2;
    eventually("the second client waits", queued).await;
    assert!(!waiting.is_finished());
    clients.lease.lease_revoke(LeaseRevokeRequest { id: first }).await.unwrap();
    let granted = timeout(DEADLINE, waiting).await.unwrap().unwrap().unwrap().into_inner();
    assert_eq!(granted.key, format!("deploy/{second:x}"));
    let unknown = locks.lock(lock(99)).await.unwrap_err();
    assert_eq!((unknown.code(), unknown.message()), (Code::Unknown, "etcdserver: requested lease not found"));
}

#[tokio::test]
async fn large_range_is_complete_and_large_requests_are_rejected() {
    let synod = Synod::start(1).await;
    let mut clients = synod.clients().await;
    let value = bytes::Bytes::from(vec![b'x'; 100_000]);
    for number in 0..50 {
        let put =
            PutRequest { key: format!("{number:03}").into(), value: value.clone(), ..Default::default() };
        clients.kv.put(put).await.unwrap();
    }
    let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
    let found = clients.kv.range(all.clone()).await.unwrap().into_inner();
    assert_eq!((found.kvs.len(), found.count, found.more), (50, 50, false));
    let limited = clients.kv.range(RangeRequest { limit: 30, ..all.clone() }).await.unwrap().into_inner();
    assert_eq!((limited.kvs.len(), limited.count, limited.more), (30, 50, true));
    let mut streamed = clients.kv.range_stream(all).await.unwrap().into_inner();
    let mut count = 0;
    while let Some(chunk) = streamed.next().await {
        count += chunk.unwrap().range_response.unwrap().kvs.len();
    }
    assert_eq!(count, 50);
    let put = PutRequest { key: "k".into(), value: vec![0; 2_000_000].into(), ..Default::default() };
    let rejected = clients.kv.put(put).await.unwrap_err();
    let expected = (Code::InvalidArgument, "etcdserver: request is too large");
    assert_eq!((rejected.code(), rejected.message()), expected);
}

#[tokio::test]
async fn local_reads_and_new_watches_reflect_the_writes_through_their_node() {
    let synod = Synod::start(3).await;
    for port in synod.ports() {
        let mut clients = Clients::connect(port).await;
        for _ in 0..10 {
            let written = put(&mut clients, "w").await;
            let local = RangeRequest { key: "w".into(), serializable: true, ..Default::default() };
            assert_eq!(clients.kv.range(local).await.unwrap().into_inner().kvs[0].mod_revision, written);
            let mut watching = Watching::open(&mut clients).await;
            let written = put(&mut clients, "w").await;
            watching.create(0);
            assert_eq!(watching.next().await.header.unwrap().revision, written);
        }
    }
}

#[tokio::test]
async fn progress_covers_the_writes_through_its_node() {
    let synod = Synod::start(3).await;
    for port in synod.ports() {
        let mut clients = Clients::connect(port).await;
        let mut watching = Watching::open(&mut clients).await;
        watching.create(0);
        assert!(watching.next().await.created);
        for _ in 0..30 {
            let written = put(&mut clients, "other").await;
            watching.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
            let response = watching.next().await;
            assert_eq!((response.watch_id, response.header.unwrap().revision), (-1, written));
        }
    }
}

#[tokio::test]
async fn interval_of_progress_and_size_of_requests_are_settings() {
    let spec = "replicas: 1, limits: {requestBytes: 6291456}, etcd: {progressIntervalMs: 100}";
    let synod = Synod::with_spec(spec, &[]).await;
    let mut clients = synod.clients().await;
    let large = |bytes| PutRequest { key: "k".into(), value: vec![0; bytes].into(), ..Default::default() };
    let written = clients.kv.put(large(6_290_000)).await.unwrap().into_inner().header.unwrap().revision;
    let found = clients.kv.range(RangeRequest { key: "k".into(), ..Default::default() }).await.unwrap();
    assert_eq!(found.into_inner().kvs[0].value.len(), 6_290_000);
    let rejected = clients.kv.put(large(6_300_000)).await.unwrap_err();
    assert_eq!(rejected.message(), "etcdserver: request is too large");

    let mut watching = Watching::open(&mut clients).await;
    let create = WatchCreateRequest { key: "w".into(), progress_notify: true, ..Default::default() };
    watching.send(RequestUnion::CreateRequest(create));
    assert!(watching.next().await.created);
    for _ in 0..2 {
        let response = watching.next().await;
        assert_eq!((response.watch_id, response.header.unwrap().revision), (0, written));
    }
}

async fn leases_are_listed_in_the_order_of_their_expiry(port: u16) {
    let mut clients = Clients::connect(port).await;
    for (id, ttl) in [(1, 900), (2, 300), (-3, 600), (4, 100)] {
        clients.lease.lease_grant(LeaseGrantRequest { id, ttl }).await.unwrap();
    }
    let listed = clients.lease.lease_leases(LeaseLeasesRequest {}).await.unwrap().into_inner();
    assert_eq!(listed.leases.iter().map(|lease| lease.id).collect::<Vec<_>>(), [4, 2, -3, 1]);
}

#[tokio::test]
async fn longest_key_can_be_read_and_a_longer_one_is_rejected() {
    let synod = Synod::start(1).await;
    let mut clients = synod.clients().await;
    let key = "k".repeat(4_096);
    put(&mut clients, &key).await;
    let longer = PutRequest { key: format!("{key}k").into(), ..Default::default() };
    let range = RangeRequest { key: key.into(), range_end: longer.key.clone(), ..Default::default() };
    assert_eq!(clients.kv.range(range).await.unwrap().into_inner().count, 1);
    assert_eq!(clients.kv.put(longer).await.unwrap_err().code(), Code::InvalidArgument);
}

/// `SYNOD_ETCD_WATCHES=100000` reaches the limit.
#[tokio::test]
async fn stream_accepts_a_burst_of_small_frames_up_to_its_limit_of_watches() {
    let count = variable_or("SYNOD_ETCD_WATCHES", 1_000, 10_000);
    let synod = Synod::start(1).await;
    let mut clients = synod.clients().await;
    let requests = futures::stream::iter(0..=count).then(|number: i64| async move {
        // One frame for each request, as the Go client sends them.
        tokio::task::yield_now().await;
        let create = WatchCreateRequest { key: number.to_string().into(), ..Default::default() };
        WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
    });
    let responses = clients.watch.watch(requests).await.unwrap().into_inner();
    let mut watching = Watching { requests: mpsc::unbounded_channel().0, responses };
    for number in 0..count {
        assert_eq!(watching.next().await.watch_id, number);
    }
    assert_eq!(watching.next().await.canceled, count == 100_000);
    put(&mut clients, "77").await;
    assert_eq!(watching.next().await.watch_id, 77);
}

#[tokio::test]
async fn range_on_each_node_reflects_the_writes_through_other_nodes() {
    let synod = Synod::start(3).await;
    let (mut writer, mut count) = (synod.clients().await, 0);
    let all = RangeRequest { key: "w".into(), range_end: "x".into(), ..Default::default() };
    for port in synod.ports() {
        let mut reader = Clients::connect(port).await.kv;
        for _ in 0..10 {
            count += 1;
            let written = put(&mut writer, &format!("w{count}")).await;
            for (revision, expected) in [(0, count), (written - 1, count - 1)] {
                let found =
                    reader.range(RangeRequest { revision, ..all.clone() }).await.unwrap().into_inner();
                assert_eq!((found.kvs.len(), found.header.unwrap().revision), (expected, written));
            }
            let future = reader.range(RangeRequest { revision: written + 1, ..all.clone() }).await;
            assert_eq!(future.unwrap_err().code(), Code::OutOfRange);
        }
    }
}

#[tokio::test]
async fn many_watches_of_a_range_get_all_events_and_a_watch_of_a_key_gets_them_one_by_one() {
    let synod = Synod::start(1).await;
    let mut clients = synod.clients().await;
    let mut watching = Watching::open(&mut clients).await;
    watching.send(RequestUnion::CreateRequest(WatchCreateRequest { key: "w".into(), ..Default::default() }));
    (0..100).for_each(|_| watching.create(0));
    let mut next = [2; 101];
    for _ in next {
        assert!(watching.next().await.created);
    }
    let writers = vec![clients; 50].into_iter().map(async |mut clients| put(&mut clients, "w").await);
    futures::future::join_all(writers).await;
    while next != [52; 101] {
        let WatchResponse { watch_id, events, .. } = watching.next().await;
        assert!(watch_id > 0 || events.len() == 1);
        let next = &mut next[watch_id as usize];
        for event in events {
            assert_eq!(event.kv.unwrap().mod_revision, *next);
            assert_eq!(event.prev_kv.is_some(), watch_id > 0 && *next > 2);
            *next += 1;
        }
    }
}

test_with_both!(leases_are_listed_in_the_order_of_their_expiry);
