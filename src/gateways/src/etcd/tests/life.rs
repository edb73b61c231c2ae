//! The response to each call, and to the health checks, in each state of the gateway.

use std::net::SocketAddr;

use futures::{StreamExt as _, stream};
use synod_harness::{Group, check, eventually, http, soon};
use synod_node::{Primitive, Primitives};
use synod_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use synod_proto::etcd::etcdserverpb::*;
use synod_proto::etcd::mvccpb::KeyValue;
use synod_proto::keyspace::v1::import_request::{Abort, Add, Begin, BeginMove, Commit, Step};
use synod_proto::keyspace::v1::record::{Item, Lease};
use synod_proto::keyspace::v1::{
    FreezeRequest, FreezeResponse, ImportRequest, ImportResponse, Record, Source,
};
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::{Delete, DeleteResponse};
use synod_types::PrimitiveKind;
use tonic::{Code, Status};

use super::super::{Settings, serve};
use super::{Server, Watching, options};

const AWAITING: &str = "synod: the keyspace is awaiting an import";
const CATCHING_UP: &str = "synod: the keyspace is catching up with etcd";
const FROZEN: &str = "synod: the keyspace is frozen";

/// Calls of the JSON gateway, with their requests.
const READS: &[(&str, &str)] = &[
    ("kv/range", r#"{"key":"YQ=="}"#),
    ("kv/range", r#"{"key":"YQ==","serializable":true}"#),
    ("kv/txn", "{}"),
    ("lease/timetolive", r#"{"ID":7}"#),
    ("lease/leases", "{}"),
    ("cluster/member/list", "{}"),
    ("maintenance/status", "{}"),
    ("maintenance/alarm", "{}"),
    ("maintenance/hash", "{}"),
    ("auth/status", "{}"),
];
const WRITES: &[(&str, &str)] = &[
    ("kv/put", r#"{"key":"YQ=="}"#),
    ("kv/deleterange", r#"{"key":"YQ=="}"#),
    ("kv/compaction", r#"{"revision":1}"#),
    ("lease/grant", r#"{"TTL":600}"#),
    ("lease/revoke", r#"{"ID":7}"#),
    ("lock/lock", r#"{"name":"bA==","lease":7}"#),
    ("election/campaign", r#"{"name":"bA=="}"#),
    ("auth/role/add", r#"{"name":"a"}"#),
];
/// An empty keyspace would reject these, and their clients would not try again.
const OTHERS: &[(&str, &str)] = &[
    ("auth/authenticate", r#"{"name":"a"}"#),
    ("election/leader", r#"{"name":"bA=="}"#),
    ("maintenance/transfer-leadership", "{}"),
];

/// Serves clients of etcd on a follower, if there is one.
async fn start(mut group: Group, settings: Settings) -> Server {
    let number = (group.leader().await + 1) % group.nodes.len();
    let any = SocketAddr::from((group.address, 0));
    let node = group.nodes.get_mut(&number).unwrap();
    let primitives = node.primitives();
    let address = serve(node, any, options(), settings).await.unwrap();
    Server { group, address, primitives }
}

fn keyspace(node: &Primitives) -> Primitive {
    node.open(PrimitiveKind::Keyspace, "etcd").unwrap()
}

pub(super) async fn freeze(node: &Primitives, frozen: bool) {
    keyspace(node)
        .write::<FreezeResponse>(Operation::KeyspaceFreeze(FreezeRequest { frozen }))
        .await
        .unwrap();
}

async fn import(server: &Server, begun: &ImportResponse, step: Step) -> ImportResponse {
    let run = begun.progress.as_ref().map_or(0, |progress| progress.run);
    let request = ImportRequest { import_id: begun.import_id, run, step: Some(step) };
    keyspace(&server.primitives).write(Operation::KeyspaceImport(request)).await.unwrap().0
}

async fn post(server: &Server, (path, body): (&str, &str)) -> http::Response {
    let request = http::Request::new("POST", server.address, &format!("/v3/{path}"));
    soon(path, request.body(body).send()).await.unwrap()
}

/// Renews the lease 7, and returns its TTL.
async fn renew(server: &Server) -> Result<i64, Status> {
    let requests = stream::iter([LeaseKeepAliveRequest { id: 7 }]);
    let mut responses = server.clients().lease.lease_keep_alive(requests).await?.into_inner();
    Ok(responses.message().await?.unwrap().ttl)
}

#[track_caller]
fn assert_unavailable(status: &Status, text: &str) {
    assert_eq!((status.code(), status.message()), (Code::Unavailable, text));
}

async fn assert_rejects(server: &Server, calls: &[(&str, &str)], text: &str) {
    for call in calls {
        let response = post(server, *call).await;
        assert!(response.status == 503 && response.body.contains(text), "{call:?}: {response:?}");
    }
    assert_unavailable(&renew(server).await.unwrap_err(), text);
}

async fn assert_rejects_all(server: &Server, text: &str) {
    assert_rejects(server, &[READS, WRITES, OTHERS].concat(), text).await;
    let mut clients = server.clients();
    assert_unavailable(&clients.maintenance.snapshot(SnapshotRequest {}).await.unwrap_err(), text);
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(Default::default())) };
    let requests = stream::iter([create]).chain(stream::pending());
    let watched = async { clients.watch.watch(requests).await?.into_inner().message().await };
    assert_unavailable(&soon("the watch ends", watched).await.unwrap_err(), text);
}

/// An empty reason stands for a healthy node.
async fn assert_health(server: &Server, reason: &str) {
    for path in ["/health", "/readyz"] {
        let response = http::get(server.address, path).await.unwrap();
        let status = if reason.is_empty() { 200 } else { 503 };
        assert!(response.status == status && response.body.contains(reason), "{path}: {response:?}");
    }
    for path in ["/health?serializable=true", "/livez", "/version", "/metrics"] {
        assert_eq!(http::get(server.address, path).await.unwrap().status, 200, "{path}");
    }
}

#[tokio::test]
async fn bug_early_clients_wait_for_the_import_and_do_not_prevent_it() {
    let server =
        start(Group::of_partitions(3, 1).await, Settings { await_import: true, ..Settings::default() }).await;
    assert_rejects_all(&server, AWAITING).await;
    assert_health(&server, "AWAITING IMPORT").await;

    let begin = Step::Begin(Begin { revision: 2, compacted_revision: 0 });
    let begun = import(&server, &ImportResponse::default(), begin).await;
    let key =
        KeyValue { key: "a".into(), create_revision: 2, mod_revision: 2, version: 1, ..Default::default() };
    let items = [Item::Lease(Lease { id: 7, ttl_ms: 600_000 }), Item::Version(key)];
    let records = items.map(|item| Record { item: Some(item) }).to_vec();
    import(&server, &begun, Step::Add(Add { records, through_revision: 0 })).await;
    assert_rejects_all(&server, AWAITING).await;
    import(&server, &begun, Step::Commit(Commit::default())).await;
    let local = RangeRequest { key: "a".into(), serializable: true, ..Default::default() };
    assert_eq!(server.clients().kv.range(local).await.unwrap().into_inner().count, 1);
    assert_eq!(renew(&server).await.unwrap(), 600);
    assert_health(&server, "").await;

    keyspace(&server.primitives).write::<DeleteResponse>(Operation::Delete(Delete {})).await.unwrap();
    eventually("the gateway waits again", async || server.clients().get("", "a", "").await.is_err()).await;
    assert_rejects_all(&server, AWAITING).await;
}

#[tokio::test]
async fn all_calls_are_unavailable_during_a_move() {
    for await_import in [false, true] {
        let server =
            start(Group::of_partitions(1, 1).await, Settings { await_import, ..Settings::default() }).await;
        let source = Some(Source { cluster_id: 1, endpoints: vec![format!("http://{}", server.address)] });
        let begin = Step::BeginMove(BeginMove { revision: 2, compacted_revision: 0, source });
        let begun = import(&server, &ImportResponse::default(), begin).await;
        assert_rejects_all(&server, CATCHING_UP).await;
        assert_health(&server, "CATCHING UP").await;
        import(&server, &begun, Step::Abort(Abort {})).await;
        assert_eq!(server.clients().put("", "a").await.is_err(), await_import);
        assert_health(&server, if await_import { "AWAITING IMPORT" } else { "" }).await;
    }
}

#[tokio::test]
async fn frozen_keyspace_serves_reads_and_keeps_its_watches() {
    let server = Server::start().await;
    let mut clients = server.clients();
    clients.lease.lease_grant(LeaseGrantRequest { ttl: 600, id: 7 }).await.unwrap();
    let revision = clients.put("", "a").await.unwrap();
    let mut watching = Watching::open(&mut clients, "").await;
    assert!(!watching.create("a", "").await.canceled);

    freeze(&server.primitives, true).await;
    assert_rejects(&server, WRITES, FROZEN).await;
    for call in READS {
        assert_eq!(post(&server, *call).await.status, 200, "{call:?}");
    }
    assert_eq!(clients.maintenance.status(StatusRequest {}).await.unwrap().into_inner().errors, [FROZEN]);
    assert_health(&server, "FROZEN").await;

    freeze(&server.primitives, false).await;
    assert_eq!(clients.put("", "a").await.unwrap(), revision + 1);
    assert_eq!(watching.next().await.unwrap().events.len(), 1);
    assert_health(&server, "").await;
}

#[tokio::test]
async fn revisions_by_clock_start_without_a_client() {
    let group = Group::default().at_oldest_level().started(1).await.bootstrapped(1).await;
    let server =
        start(group, Settings { first_revision: crate::etcd::FirstRevision::ByClock, ..Settings::default() })
            .await;
    let health = async || check(http::get(server.address, "/health").await.unwrap(), |it| it.status == 200);
    eventually("the gateway skips revisions without a client", health).await;
    let revision = server.clients().put("", "a").await.unwrap();
    assert!((1_000_000..100_000_000_000_000).contains(&revision), "{revision}");
}

#[tokio::test]
async fn draining_node_is_unhealthy_and_ends_idle_renewal_streams() {
    let mut server = Server::start().await;
    let mut clients = server.clients();
    let mut renewals = clients.lease.lease_keep_alive(stream::pending()).await.unwrap().into_inner();
    let (finish, finished) = tokio::sync::oneshot::channel::<()>();
    server.primitives.spawn_before_stop(async { finished.await.unwrap() });
    let (node, address) = (server.primitives.clone(), server.address);
    let client = async {
        node.until_draining().await;
        let response = http::get(address, "/health").await.unwrap();
        assert!(response.status == 503 && response.body.contains("DRAINING"), "{response:?}");
        finish.send(()).unwrap();
        assert_unavailable(&renewals.message().await.unwrap_err(), "etcdserver: leader changed");
    };
    tokio::join!(server.group.stop(0), client);
}

#[tokio::test]
async fn bug_stopping_node_ends_a_watch_with_an_error_that_clients_retry() {
    let mut server = Server::start().await;
    let create = WatchCreateRequest { key: "a".into(), ..Default::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let mut request = tonic::Request::new(stream::iter([create]).chain(stream::pending()));
    request.metadata_mut().insert("hasleader", "true".parse().unwrap());
    let mut clients = server.clients();
    let mut events = clients.watch.watch(request).await.unwrap().into_inner();
    assert!(events.message().await.unwrap().unwrap().created);
    let (_, ended) = tokio::join!(server.group.stop(0), events.message());
    assert_unavailable(&ended.unwrap_err(), "etcdserver: leader changed");
}
