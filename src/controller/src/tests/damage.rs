//! Every kind of file, damaged or missing, on the leader or a follower, while it is read, sent, snapshotted or left alone.

use std::path::{Path, PathBuf};
use std::sync::Mutex;

use futures::{StreamExt as _, stream};
use prost::Message;
use synod_effort::by_effort;
use synod_harness::endpoint;
use synod_node::FileThresholds;
use synod_proto::admin::v1::admin_client::AdminClient;
use synod_proto::admin::v1::{Replica as Status, SnapshotRequest, StatusRequest, TransferLeadershipRequest};
use synod_proto::etcd::etcdserverpb::{PutRequest, RangeRequest, RequestOp, TxnRequest, request_op};
use synod_proto::keyspace::v1::keyspace_client::KeyspaceClient;
use synod_proto::objects::v1::objects_client::ObjectsClient;
use synod_proto::primitive::v1::query::Operation;
use synod_proto::primitive::v1::{PrimitiveReference, Query};
use synod_proto::session::v1 as session;
use synod_proto::{keyspace, objects};
use synod_types::{PrimitiveId, PrimitiveKind};
use tonic::transport::Channel;

use super::*;

/// Number of groups that run at the same time. They mostly wait.
const THREADS: usize = 12;

/// The content of the object and of the first version of the key, repeated.
const OBJECT: &[u8] = b"<object>";
const FIRST_VERSION: &[u8] = b"<first version>";
const REPEATED: usize = 600;

#[derive(Clone, Copy, Debug, PartialEq)]
enum File {
    Identity,
    Log,
    Snapshot,
    Chunk,
    Archive,
}

/// What happens after the damage.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Use {
    /// A client reads the value, or the replica restarts if only that reads the file.
    Read,
    /// The replica leads, and another one needs a snapshot.
    Sent,
    Snapshotted,
    Nothing,
}

#[derive(Clone, Copy, Debug)]
struct Case {
    file: File,
    is_missing: bool,
    on_leader: bool,
    then: Use,
}

impl Case {
    fn all() -> impl Iterator<Item = Self> {
        let files = [File::Identity, File::Log, File::Snapshot, File::Chunk, File::Archive];
        let uses = [Use::Read, Use::Sent, Use::Snapshotted, Use::Nothing];
        files.into_iter().flat_map(move |file| uses.map(|then| (file, then))).flat_map(|(file, then)| {
            [(false, false), (false, true), (true, false), (true, true)].map(|(is_missing, on_leader)| Self {
                file,
                is_missing,
                on_leader,
                then,
            })
        })
    }

    fn is_copy(self) -> bool {
        matches!(self.file, File::Chunk | File::Archive)
    }

    /// Whether the use itself finds the damage. The background check is off then.
    fn is_found_by_use(self) -> bool {
        match self.then {
            Use::Read => true,
            Use::Sent => self.is_copy() || self.file == File::Snapshot,
            Use::Snapshotted => self.is_copy(),
            Use::Nothing => false,
        }
    }

    /// Only a log that no running replica has in memory cannot be rebuilt.
    fn is_beyond_repair(self) -> bool {
        (self.file, self.then) == (File::Log, Use::Read)
    }
}

/// The stored data, and how to read it.
#[derive(Clone, Copy)]
struct Data {
    content: u64,
    revision: i64,
}

/// A file before and after the damage.
struct Damage {
    path: PathBuf,
    intact: Vec<u8>,
    damaged: Vec<u8>,
}

pub(super) fn configure(config: &mut Config) {
    config.file_thresholds = FileThresholds::SMALLEST;
    config.replica.log_tail_bytes = 0;
    config.replica.batch_bytes_max = 32 << 10;
    config.wal_segment_bytes = 128 << 10;
}

pub(super) fn configure_with_check(config: &mut Config) {
    configure(config);
    config.check_interval = Duration::ZERO;
}

pub(super) fn named(name: &str) -> Option<PrimitiveReference> {
    Some(PrimitiveReference { name: name.into(), ..PrimitiveReference::default() })
}

/// The files in a directory with their content, ordered by name.
pub(super) fn files_in(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let finished = paths.filter(|path| path.extension().is_some_and(|extension| extension != "tmp"));
    finished.filter_map(|path| Some((path.clone(), std::fs::read(path).ok()?))).collect()
}

pub(super) fn position(bytes: &[u8], part: &[u8]) -> Option<usize> {
    bytes.windows(part.len()).position(|window| window == part)
}

fn damage(dir: &Path, case: Case) -> Damage {
    let with = |subdir, part| {
        let mut files = files_in(&dir.join(subdir)).into_iter();
        files.find_map(|(path, bytes)| Some((path, position(&bytes, part)?))).unwrap()
    };
    let (path, offset) = match case.file {
        File::Identity => (dir.join("identity"), 20),
        File::Log => with("log", OBJECT),
        File::Snapshot => (files_in(&dir.join("snapshots")).pop_last().unwrap().0, 5_000),
        File::Chunk => with("chunks", OBJECT),
        File::Archive => with("chunks", FIRST_VERSION),
    };
    let intact = std::fs::read(&path).unwrap();
    let mut damaged = intact.clone();
    damaged[offset] ^= 1;
    if case.is_missing {
        std::fs::remove_file(&path).unwrap();
    } else {
        let file = std::fs::File::options().write(true).open(&path).unwrap();
        std::os::unix::fs::FileExt::write_all_at(&file, &damaged[offset..=offset], offset as u64).unwrap();
    }
    Damage { path, intact, damaged }
}

/// Whether an intact file has taken the place of the damaged one.
fn is_healed(dir: &Path, case: Case, Damage { path, intact, damaged }: &Damage) -> bool {
    let files = files_in(path.parent().unwrap());
    let has = |part: &[u8]| files.values().any(|bytes| position(bytes, &part.repeat(REPEATED)).is_some());
    match case.file {
        File::Identity => std::fs::read(path).is_ok_and(|bytes| bytes == *intact),
        File::Log if case.is_beyond_repair() => dir.with_extension("damaged").join("snapshots").exists(),
        // A spare segment starts with zeros.
        File::Log => !files.contains_key(path) && files.values().next().is_some_and(|bytes| bytes[0] != 0),
        // After a restart, nothing shows that there was a newer snapshot, and the log has its entries.
        File::Snapshot if case.is_missing && case.then == Use::Read => true,
        File::Snapshot => files.keys().any(|it| it >= path) && files.values().all(|bytes| bytes != damaged),
        File::Chunk => has(OBJECT),
        File::Archive => has(FIRST_VERSION),
    }
}

impl Cluster {
    pub(super) fn admin(&self, node: &str) -> AdminClient<Channel> {
        AdminClient::new(endpoint(self.servers.ports[&number(node)].admin).connect_lazy())
    }

    pub(super) fn channel(&self, node: &str) -> Channel {
        endpoint(self.servers.ports[&number(node)].client).connect_lazy()
    }

    pub(super) async fn status(&self, node: &str) -> Status {
        let status = self.admin(node).status(StatusRequest {}).await.unwrap();
        status.into_inner().replicas.pop().unwrap_or_default()
    }

    pub(super) async fn stop(&mut self, node: &str) {
        self.servers.stop(number(node)).await;
    }

    pub(super) async fn snapshot(&self, node: &str) -> Result<(), tonic::Status> {
        self.admin(node).snapshot(SnapshotRequest { group: GROUP.into(), partition: 0 }).await.map(drop)
    }

    async fn put(&self, node: &str, value: &[u8]) -> i64 {
        let put =
            PutRequest { key: "key".into(), value: value.repeat(REPEATED).into(), ..Default::default() };
        let success = vec![RequestOp { request: Some(request_op::Request::RequestPut(put)) }];
        let transaction = Some(TxnRequest { success, ..Default::default() });
        let request = keyspace::v1::TransactRequest { primitive: named("keys"), transaction, identity: None };
        let mut client = KeyspaceClient::new(self.channel(node));
        eventually("the put", async || client.transact(request.clone()).await).await.into_inner().revision
    }

    async fn write(&self, node: &str) -> Data {
        let (mut client, data) = (ObjectsClient::new(self.channel(node)), OBJECT.repeat(REPEATED));
        let commit = objects::v1::CommitRequest {
            primitive: named("files"),
            name: "one".into(),
            upload_id: "upload".into(),
            chunks: 1,
            size: data.len() as u64,
            sha256: aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, &data).as_ref().to_vec().into(),
            ..Default::default()
        };
        let (primitive, upload_id) = (named("files"), commit.upload_id.clone());
        let append = objects::v1::AppendRequest { primitive, upload_id, number: 0, data: data.into() };
        eventually("the append", async || client.append(append.clone()).await).await;
        let object =
            eventually("the commit", async || client.commit(commit.clone()).await).await.into_inner().object;
        let revision = self.put(node, FIRST_VERSION).await;
        for _ in 0..4 {
            self.put(node, b"<later>").await;
        }
        Data { content: object.unwrap().content, revision }
    }

    /// A sequential read, which the replica on this node serves in any role.
    async fn query<T: Message + Default>(
        &self,
        node: &str,
        primitive: PrimitiveId,
        operation: Operation,
    ) -> Option<T> {
        let query = Query { primitive: primitive.get(), operation: Some(operation), ..Default::default() };
        let (consistency, query) = (session::Consistency::Sequential.into(), query.encode_to_vec().into());
        let body = Some(session::request::Body::Query(session::Query { consistency, seen_index: 0, query }));
        let hello = Some(session::Hello { group: GROUP.into(), ..Default::default() });
        let requests = vec![session::Request { tag: 1, body }];
        let frames = stream::iter([session::ClientFrame { hello, requests, ..Default::default() }]);
        let mut client = session::session_client::SessionClient::new(self.channel(node));
        let mut replies = client
            .stream(synod_proto::session_stream(frames.chain(stream::pending())))
            .await
            .ok()?
            .into_inner();
        match replies.message().await.ok()??.replies.pop()?.body? {
            session::reply::Body::Result(result) => Some(T::decode(result).unwrap()),
            _ => None,
        }
    }

    /// Reads the object and the first version from the replica on a node. `None` if it fails.
    async fn read(&self, node: &str, Data { content, revision }: Data) -> Option<()> {
        let read = Operation::ObjectsRead(objects::v1::ReadRequest { primitive: None, content, number: 0 });
        let files = PrimitiveId::of("default", PrimitiveKind::Objects, "files");
        let chunk: objects::v1::ReadResponse = self.query(node, files, read).await?;
        assert_eq!(chunk.data, OBJECT.repeat(REPEATED));
        let range = Some(RangeRequest { key: "key".into(), revision, ..Default::default() });
        let read = Operation::KeyspaceRange(keyspace::v1::RangeRequest { range, ..Default::default() });
        let keys = PrimitiveId::of("default", PrimitiveKind::Keyspace, "keys");
        let found: keyspace::v1::RangeResponse = self.query(node, keys, read).await?;
        assert_eq!(found.kvs[0].value, FIRST_VERSION.repeat(REPEATED));
        Some(())
    }

    /// Waits until the replicas on all running nodes have the same state.
    pub(super) async fn await_equal_states(&self) {
        eventually("the states are equal", async || {
            let mut hashes = Vec::new();
            for node in self.servers.contacts() {
                hashes.push(self.status(&node.member.node).await.state_hash);
            }
            hashes.iter().all(|hash| !hash.is_empty() && *hash == hashes[0]).then_some(()).ok_or(hashes)
        })
        .await;
    }

    /// Makes the member on a node the leader.
    pub(super) async fn lead(&self, node: &str) {
        eventually("the node leads", async || {
            let status = self.status(node).await;
            if status.leader == status.member_id && status.leader != 0 {
                return Ok(());
            }
            for mut other in self.servers.contacts() {
                let (group, member_id) = (GROUP.into(), status.member_id);
                let request = TransferLeadershipRequest { group, partition: 0, member_id };
                let _ = other.admin.transfer_leadership(request).await;
            }
            Err(status)
        })
        .await;
    }
}

async fn run(case: Case) {
    let (victim, other, lagging) = ("node-0", "node-1", "node-2");
    let mut cluster =
        Cluster::with(3, 1, if case.is_found_by_use() { configure } else { configure_with_check }).await;
    cluster.limits.request_bytes = 32 << 10;
    cluster.settle().await;
    let dir = cluster.data_dir(victim).join("replicas").join(GROUP).join("0");
    let member = cluster.status(victim).await.member_id;
    if case.then == Use::Sent {
        cluster.stop(lagging).await;
    }
    cluster.lead(if case.on_leader { victim } else { other }).await;
    let data = cluster.write(other).await;
    cluster.await_equal_states().await;
    cluster.snapshot(victim).await.unwrap();
    let damage = damage(&dir, case);
    match case.then {
        Use::Read if case.is_copy() => assert_eq!(cluster.read(victim, data).await, None),
        Use::Read => {
            cluster.stop(victim).await;
            cluster.start(victim).await;
        }
        Use::Sent => {
            cluster.lead(victim).await;
            // A new member needs a new snapshot, and a lagging one gets the existing file.
            if case.is_copy() {
                std::fs::remove_dir_all(cluster.data_dir(lagging)).unwrap();
            }
            cluster.start(lagging).await;
        }
        Use::Snapshotted => drop(cluster.snapshot(victim).await),
        Use::Nothing => {}
    }
    cluster.settle().await;
    // After an election on a busy host, another replica sends its snapshot instead, and nothing reads the file.
    if !(case.then == Use::Sent && case.is_found_by_use()) {
        eventually("the file is healed", async || {
            cluster.reconcile().await;
            is_healed(&dir, case, &damage)
        })
        .await;
    }
    cluster.put(other, b"<last>").await;
    cluster.await_equal_states().await;
    // A start reads all files.
    cluster.stop(victim).await;
    cluster.start(victim).await;
    cluster.settle().await;
    cluster.await_equal_states().await;
    cluster.read(victim, data).await.unwrap();
    assert_eq!(cluster.status(victim).await.member_id != member, case.is_beyond_repair(), "a new member");
}

#[test]
fn every_damaged_or_missing_file_heals() {
    // Each seventh case still has every file, every use and both kinds of damage.
    let cases = Mutex::new(Case::all().step_by(by_effort(7, 1)));
    let next = || cases.lock().unwrap().next();
    let work = || {
        let fails = |case: &Case| {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| runtime.block_on(run(*case)))).is_err()
        };
        std::iter::from_fn(next).filter(fails).collect::<Vec<_>>()
    };
    let failed: Vec<_> = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..THREADS).map(|_| scope.spawn(work)).collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    assert!(failed.is_empty(), "{failed:?}");
}
