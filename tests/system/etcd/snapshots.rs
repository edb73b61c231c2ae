//! Snapshot files: `synod import etcd`, and the call `Snapshot`. In the ignored tests, a real etcd restores the files.

use std::io::Read as _;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use prost::Message as _;
use serde_json::{Value, json};
use synod_harness::DEADLINE;
use synod_proto::etcd::etcdserverpb::auth_client::AuthClient;
use synod_proto::etcd::etcdserverpb::maintenance_client::MaintenanceClient;
use synod_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use synod_proto::etcd::etcdserverpb::*;
use synod_proto::etcd::mvccpb::KeyValue;
use synod_tests::running::binary;
use tempfile::NamedTempFile;
use tokio::time::timeout;
use tokio_stream::StreamExt as _;
use tonic::{Code, Request, Status};

use super::server::{Clients, Etcd, Synod};

/// A file that `src/etcd-file/fixtures/generate` has written.
fn fixture(name: &str) -> Vec<u8> {
    let path = format!("{}/../src/etcd-file/fixtures/{name}.xz", env!("CARGO_MANIFEST_DIR"));
    let mut bytes = Vec::new();
    liblzma::read::XzDecoder::new(std::fs::File::open(path).unwrap()).read_to_end(&mut bytes).unwrap();
    bytes
}

fn file(bytes: &[u8]) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, bytes).unwrap();
    file
}

impl Synod {
    /// The output of a command, or its exit code and its error.
    async fn run(&self, arguments: &[&str]) -> Result<Value, (i32, String)> {
        let mut command = tokio::process::Command::new(binary());
        command.args(arguments).args([
            "-o",
            "json",
            "--timeout",
            "60s",
            "--controller",
            &self.dev.controller_address(),
        ]);
        let output = command.kill_on_drop(true).output().await.unwrap();
        if output.status.success() {
            return Ok(serde_json::from_slice(&output.stdout).unwrap());
        }
        Err((output.status.code().unwrap(), String::from_utf8(output.stderr).unwrap()))
    }

    async fn import(&self, path: impl AsRef<Path>) -> Result<Value, (i32, String)> {
        self.run(&["import", "etcd", path.as_ref().to_str().unwrap()]).await
    }
}

fn by<T>(token: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    if !token.is_empty() {
        request.metadata_mut().insert("token", token.parse().unwrap());
    }
    request
}

impl Clients {
    async fn login(&self, name: &str, password: &str) -> String {
        let request = AuthenticateRequest { name: name.into(), password: password.into() };
        AuthClient::new(self.channel.clone()).authenticate(request).await.unwrap().into_inner().token
    }

    /// All keys at a revision, and the current revision.
    async fn all(&self, token: &str, revision: i64) -> Result<(Vec<KeyValue>, i64), Status> {
        let range = RangeRequest { key: "\0".into(), range_end: "\0".into(), revision, ..Default::default() };
        let found = self.kv.clone().range(by(token, range)).await?.into_inner();
        Ok((found.kvs, found.header.unwrap().revision))
    }

    async fn write(&self, token: &str, key: &str, bytes: usize) -> Result<i64, Status> {
        let put =
            PutRequest { key: key.to_owned().into(), value: vec![b'v'; bytes].into(), ..Default::default() };
        Ok(self.kv.clone().put(by(token, put)).await?.into_inner().header.unwrap().revision)
    }

    /// The keys and revisions of the first changes from a revision on.
    async fn changes(&self, token: &str, start_revision: i64) -> Vec<KeyValue> {
        let create = WatchCreateRequest {
            key: "\0".into(),
            range_end: "\0".into(),
            start_revision,
            ..Default::default()
        };
        let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let requests = tokio_stream::once(create).chain(tokio_stream::pending());
        let responses = self.watch.clone().watch(by(token, requests)).await.unwrap().into_inner();
        let mut changes = responses.map(Result::unwrap).filter(|response| !response.created);
        let first = timeout(DEADLINE, changes.next()).await.unwrap().unwrap();
        first.events.into_iter().filter_map(|event| event.kv).collect()
    }

    /// Saves a snapshot. Returns the file and its revision.
    async fn save(&self, token: &str) -> Result<(NamedTempFile, i64), Status> {
        let mut maintenance = MaintenanceClient::new(self.channel.clone());
        let responses = maintenance.snapshot(by(token, SnapshotRequest {})).await?.into_inner();
        let responses: Vec<_> = responses.collect::<Result<_, _>>().await?;
        let bytes = Vec::from_iter(responses.iter().map(|response| &*response.blob)).concat();
        let first = &responses[0];
        assert_eq!(first.remaining_bytes as usize + first.blob.len() + 32, bytes.len());
        Ok((file(&bytes), first.header.unwrap().revision))
    }

    /// Checks that a server has the data of the fixtures. Returns a token of the user `root`.
    async fn assert_has_fixture(&self, expected: &RangeResponse) -> String {
        let (root, alice) = (self.login("root", "secret").await, self.login("alice", "wonderland").await);
        assert_eq!(self.all(&root, 0).await.unwrap(), (expected.kvs.clone(), 15));
        assert_eq!(self.all("", 0).await.unwrap_err().message(), "etcdserver: user name is empty");
        assert_eq!(self.write(&alice, "/many/a001", 1).await.unwrap_err().code(), Code::PermissionDenied);
        let readable =
            RangeRequest { key: "/many/".into(), range_end: "/many0".into(), ..Default::default() };
        assert_eq!(self.kv.clone().range(by(&alice, readable)).await.unwrap().into_inner().count, 300);
        let users = AuthClient::new(self.channel.clone()).user_list(by(&root, AuthUserListRequest {})).await;
        assert_eq!(users.unwrap().into_inner().users, ["alice", "root", "service"]);
        let (mut client, mut leases) = (self.lease.clone(), Vec::new());
        for lease in client.lease_leases(by(&root, LeaseLeasesRequest {})).await.unwrap().into_inner().leases
        {
            let request = by(&root, LeaseTimeToLiveRequest { id: lease.id, keys: true });
            let found = client.lease_time_to_live(request).await.unwrap().into_inner();
            leases.push((found.granted_ttl, found.keys));
        }
        leases.sort();
        assert_eq!(leases, [(3_600, vec!["/leased".into()]), (7_200, Vec::new())]);
        let deletion = KeyValue { key: "/deleted/late".into(), mod_revision: 15, ..Default::default() };
        assert_eq!(self.changes(&root, 15).await, [deletion]);
        root
    }
}

#[tokio::test]
async fn snapshots_of_all_versions_are_imported_with_history_leases_and_users() {
    let synod = Synod::start(1).await;
    let clients = synod.clients().await;
    for version in ["3.4", "3.5", "3.6", "3.7"] {
        let snapshot = file(&fixture(&format!("{version}.db")));
        let expected = json!({
            "keyspace": "etcd", "revision": 15, "keys": 305, "leases": 2, "users": 3, "roles": 1, "authEnabled": true,
        });
        assert_eq!(synod.import(&snapshot).await, Ok(expected), "{version}");
        let range = RangeResponse::decode(&*fixture(&format!("{version}.range"))).unwrap();
        let root = clients.assert_has_fixture(&range).await;
        let (past, _) = clients.all(&root, 9).await.unwrap();
        assert_eq!([&past[0].key, &past[0].value, &past[1].key], ["/changed", "2", "/deleted/late"]);
        assert_eq!(clients.all(&root, 7).await.unwrap_err().code(), Code::OutOfRange);
        assert_eq!(clients.changes(&root, 10).await[0].value, "3");

        let (code, error) = synod.import(&snapshot).await.unwrap_err();
        assert!(code == 4 && error.contains("already written"), "{code}: {error}");
        assert_eq!(clients.write(&root, "next", 1).await.unwrap(), 16);
        let delete = ["primitive", "delete", "keyspace", "etcd"];
        let backup = tempfile::tempdir().unwrap();
        let copy = backup.path().join("copy.synod");
        let save = ["backup", "create", "--file", copy.to_str().unwrap()];
        for command in [&delete[..], &["keyspace", "get", "etcd", "next"], &save] {
            let (_, error) = synod.run(command).await.unwrap_err();
            assert!(error.contains("etcd's Auth protects keyspace"), "{command:?}: {error}");
        }
        AuthClient::new(clients.channel.clone())
            .auth_disable(by(&root, AuthDisableRequest {}))
            .await
            .unwrap();
        synod.run(&delete).await.unwrap();
    }
}

#[tokio::test]
async fn saved_snapshot_has_keys_leases_and_users_and_requires_root() {
    let (first, second) = tokio::join!(Synod::start(3), Synod::start(1));
    first.import(file(&fixture("3.7.db"))).await.unwrap();
    let expected = RangeResponse::decode(&*fixture("3.7.range")).unwrap();
    let mut saved = Vec::new();
    for port in first.ports() {
        let clients = Clients::connect(port).await;
        let alice = clients.login("alice", "wonderland").await;
        assert_eq!(clients.save(&alice).await.unwrap_err().code(), Code::PermissionDenied);
        assert_eq!(clients.save("").await.unwrap_err().message(), "etcdserver: user name is empty");
        saved.push(clients.save(&clients.login("root", "secret").await).await.unwrap().0);
    }
    assert!(saved.iter().all(|file| std::fs::read(file).unwrap() == std::fs::read(&saved[0]).unwrap()));
    second.import(&saved[0]).await.unwrap();
    second.clients().await.assert_has_fixture(&expected).await;
}

#[tokio::test]
#[ignore = "needs ETCD"]
async fn real_etcd_restores_a_saved_snapshot_with_keys_leases_and_users() {
    let synod = Synod::start(1).await;
    synod.import(file(&fixture("3.7.db"))).await.unwrap();
    let source = synod.clients().await;
    let (saved, _) = source.save(&source.login("root", "secret").await).await.unwrap();
    let etcd = Etcd::restore(saved.path());
    let clients = Clients::connect(etcd.port).await;
    let root = clients.assert_has_fixture(&RangeResponse::decode(&*fixture("3.7.range")).unwrap()).await;
    assert_eq!(clients.write(&root, "next", 1).await.unwrap(), 16);
}

#[tokio::test]
#[ignore = "needs ETCD and the full effort"]
async fn snapshot_during_writes_is_of_one_revision_and_is_imported_whole_or_not_at_all() {
    let (source, small, roomy) = tokio::join!(
        Synod::start(1),
        Synod::with_spec("replicas: 1, limits: {stateBytes: 16Mi}", &[]),
        Synod::with_spec("replicas: 1, limits: {requestBytes: 128Ki, valueBytes: 64Ki}", &[]),
    );
    let clients = source.clients().await;
    let key = |number: usize| format!("{:03}", number * 7 % 300);
    for writes in Vec::from_iter(0..300).chunks(30) {
        futures::future::try_join_all(
            writes.iter().map(async |number| clients.write("", &key(*number), 60_000).await),
        )
        .await
        .unwrap();
    }
    let is_saved = AtomicBool::new(false);
    let writing = async {
        for number in (0..).take_while(|_| !is_saved.load(Ordering::Relaxed)) {
            clients.write("", &key(number), 59_000).await.unwrap();
        }
    };
    let saving = async {
        let saved = clients.save("").await;
        is_saved.store(true, Ordering::Relaxed);
        saved.unwrap()
    };
    let ((), (snapshot, revision)) = tokio::join!(writing, saving);
    let expected = (clients.all("", revision).await.unwrap().0, revision);

    let (code, error) = small.import(&snapshot).await.unwrap_err();
    assert!(code != 0 && error.contains("nothing was imported: the partition is full"), "{error}");
    assert_eq!(small.clients().await.all("", 0).await.unwrap(), (Vec::new(), 1));
    roomy.import(&snapshot).await.unwrap();
    assert!(roomy.clients().await.all("", 0).await.unwrap() == expected);
    let etcd = Etcd::restore(snapshot.path());
    let mut clients = Clients::connect(etcd.port).await;
    assert!(clients.all("", 0).await.unwrap() == expected);
    // bbolt now merges and frees the pages of the file.
    let delete = DeleteRangeRequest { key: "001".into(), range_end: "\0".into(), prev_kv: false };
    clients.kv.delete_range(delete).await.unwrap();
    let revision = clients.write("", "new", 1).await.unwrap();
    clients.kv.compact(CompactionRequest { revision, physical: true }).await.unwrap();
    assert_eq!(clients.all("", 0).await.unwrap().0.len(), 2);
}

#[tokio::test]
#[ignore = "needs ETCD"]
async fn real_etcd_restores_the_snapshot_of_an_unused_keyspace() {
    let synod = Synod::start(1).await;
    let (empty, _) = synod.clients().await.save("").await.unwrap();
    let etcd = Etcd::restore(empty.path());
    assert_eq!(Clients::connect(etcd.port).await.write("", "first", 1).await.unwrap(), 2);
}

#[tokio::test]
async fn import_of_bad_files_changes_nothing() {
    let synod = Synod::start(1).await;
    let (clients, good) = (synod.clients().await, fixture("3.7.db"));
    let mut damaged = good.clone();
    damaged[20_000] ^= 1;
    for (bytes, cause) in [
        (&b"key,value\n"[..], "is not a snapshot of etcd"),
        (br#"{"header":{"revision":2},"kvs":[{"key":"YQ==","value":"Yg=="}],"count":1}"#, "--format etcdctl"),
        (&good[..50_000], "is truncated"),
        (&good[..good.len() - 32], "--skip-hash-check"),
        (&damaged, "SHA-256"),
    ] {
        let (code, error) = synod.import(file(bytes)).await.unwrap_err();
        assert!(code == 2 && error.contains(cause), "{code}: {error}");
    }
    let (code, error) = synod.import(std::env::temp_dir()).await.unwrap_err();
    assert!(code == 2 && error.contains("not a regular file"), "{code}: {error}");
    assert_eq!(clients.save("").await.unwrap().1, 1);
    let copy = file(&good[..good.len() - 32]);
    let imported = synod.run(&["import", "etcd", "--skip-hash-check", copy.path().to_str().unwrap()]).await;
    assert_eq!(imported.unwrap()["revision"], 15);
}

#[tokio::test]
async fn key_above_a_limit_is_named_and_nothing_is_imported() {
    let (source, target) =
        tokio::join!(Synod::start(1), Synod::with_spec("replicas: 1, limits: {keyBytes: 256}", &[]));
    let clients = source.clients().await;
    for key in ["a", "b", "c", &"/long".repeat(60), "d"] {
        clients.write("", key, 10).await.unwrap();
    }
    let (code, error) = target.import(clients.save("").await.unwrap().0).await.unwrap_err();
    let parts = ["/long/long", "of revision 5", "300 bytes: use at most 256", "keyBytes"];
    assert!(code == 2 && parts.iter().all(|part| error.contains(part)), "{code}: {error}");
    assert_eq!(target.clients().await.all("", 0).await.unwrap(), (Vec::new(), 1));
}
