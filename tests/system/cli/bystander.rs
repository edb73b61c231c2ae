//! One application floods a group, and a quiet one keeps working.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::join_all;
use synod_client::{Client, Group, Ownership};
use synod_harness::{DEADLINE, endpoint, eventually, ports};
use synod_proto::atomix_v4::map::v1 as atomix;
use synod_proto::etcd::etcdserverpb as etcd;
use synod_proto::etcd::etcdserverpb::kv_client::KvClient;
use synod_proto::etcd::etcdserverpb::watch_client::WatchClient;
use synod_proto::map::v1 as map;
use synod_proto::map::v1::map_client::MapClient;
use synod_proto::primitive::v1::PrimitiveReference;
use synod_tests::running::Dev;
use tokio::sync::{Mutex, MutexGuard};
use tokio::task::JoinSet;
use tokio::time::{interval, sleep, timeout};
use tonic::transport::Channel;

use super::atomix::{Gateway, id};
use super::synod::Synod;

/// The disks store 20 of these values a second, so the writers alone would fill a queue for 20 seconds.
const DISK_KB_PER_S: &str = "1000";
const VALUE_BYTES: usize = 50_000;
const WRITERS: usize = 400;
const READERS: usize = 200;
const WATCHES: usize = 200;

/// The application of the flood. It is that of etcd clients, too.
const FLOOD: &str = "default";

/// The flood gives up sooner than the bystander.
const FLOOD_TIMEOUT: Duration = Duration::from_secs(5);

/// A flood takes all CPU time that it gets. Beside further floods, the nodes of a small host starve, whatever their queues do.
static ONE_FLOOD: Mutex<()> = Mutex::const_new(());

/// How the requests of an application reach the leader.
#[derive(Clone)]
enum Path {
    Session(Group),
    Calls(Channel, &'static str),
    Etcd(Channel),
    Atomix(Channel),
}

fn reference(application: &str) -> Option<PrimitiveReference> {
    Some(PrimitiveReference { application: application.into(), name: "files".into(), ..Default::default() })
}

/// The bystander has the same time as in its session. The test measures its wait in writes of the flood.
fn call<T>(application: &str, message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    if application != FLOOD {
        request.set_timeout(DEADLINE);
    }
    request
}

fn outcome<T, E: ToString>(result: Result<T, E>) -> Result<(), String> {
    result.map(drop).map_err(|error| error.to_string())
}

impl Path {
    async fn put(&self, key: String, value: Bytes) -> Result<(), String> {
        match self.clone() {
            Self::Session(group) => outcome(group.map("files").put(key, value).await),
            Self::Calls(channel, application) => {
                let request =
                    map::PutRequest { primitive: reference(application), key, value, ..Default::default() };
                outcome(MapClient::new(channel).put(call(application, request)).await)
            }
            Self::Etcd(channel) => {
                let request = etcd::PutRequest { key: key.into(), value, ..Default::default() };
                outcome(KvClient::new(channel).put(request).await)
            }
            Self::Atomix(channel) => {
                let request = atomix::PutRequest { id: id("files"), key, value, ..Default::default() };
                outcome(atomix::map_client::MapClient::new(channel).put(request).await)
            }
        }
    }

    async fn get(&self, key: String) -> Result<(), String> {
        match self.clone() {
            Self::Session(group) => outcome(group.map("files").get(key).await),
            Self::Calls(channel, application) => {
                let request =
                    map::GetRequest { primitive: reference(application), key, ..Default::default() };
                outcome(MapClient::new(channel).get(call(application, request)).await)
            }
            Self::Etcd(channel) => outcome(
                KvClient::new(channel)
                    .range(etcd::RangeRequest { key: key.into(), ..Default::default() })
                    .await,
            ),
            Self::Atomix(channel) => {
                let request = atomix::GetRequest { id: id("files"), key };
                outcome(atomix::map_client::MapClient::new(channel).get(request).await)
            }
        }
    }

    /// Receives the changes of all keys until the watch ends.
    async fn watch(&self) -> Result<(), String> {
        match self.clone() {
            Self::Session(group) => outcome(Ok::<_, String>(group.map("files").watch().count().await)),
            Self::Calls(channel, application) => {
                let request = map::WatchRequest { primitive: reference(application), ..Default::default() };
                drain(MapClient::new(channel).watch(request).await).await
            }
            Self::Etcd(channel) => {
                let all = Bytes::from_static(b"\0");
                let create =
                    etcd::WatchCreateRequest { key: all.clone(), range_end: all, ..Default::default() };
                let request_union = Some(etcd::watch_request::RequestUnion::CreateRequest(create));
                let requests = futures::stream::iter([etcd::WatchRequest { request_union }]);
                drain(WatchClient::new(channel).watch(requests.chain(futures::stream::pending())).await).await
            }
            Self::Atomix(channel) => {
                let request = atomix::EventsRequest { id: id("files"), key: String::new() };
                drain(atomix::map_client::MapClient::new(channel).events(request).await).await
            }
        }
    }
}

async fn drain<T>(started: tonic::Result<tonic::Response<tonic::Streaming<T>>>) -> Result<(), String> {
    let mut messages = started.map_err(|status| status.to_string())?.into_inner();
    while messages.message().await.map_err(|status| status.to_string())?.is_some() {}
    Ok(())
}

/// A group with one partition, whose leader is `node-0`.
struct Shared {
    synod: Synod,
    /// The connections to each node. The flood and the bystander have one each.
    flood: Vec<Channel>,
    quiet: Vec<Channel>,
    _turn: MutexGuard<'static, ()>,
}

impl Shared {
    async fn start() -> Self {
        let turn = ONE_FLOOD.lock().await;
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("group.yaml");
        let spec = "{partitions: 1, replicas: 3, etcd: {}, limits: {applicationBytes: 48Mi}}";
        let head = "apiVersion: synod.dev/v1alpha1\nkind: PartitionGroup\nmetadata: {name: sample}";
        std::fs::write(&file, format!("{head}\nspec: {spec}\n")).unwrap();
        let base = format!("--port-base={}", ports::reserve_for(dir.path()));
        let dev =
            Dev::start_with_faults(dir.path(), &dir.path().join("data"), &[file.to_str().unwrap(), &base]);
        dev.wait_for_stdout("Press Ctrl-C to stop").await;
        dev.make_leader("node-0").await;
        let nodes = dev.state().groups.remove(0).nodes;
        let channels = || nodes.iter().map(|node| connect(node.ports.client)).collect();
        Self { flood: channels(), quiet: channels(), synod: Synod::of(dir, dev), _turn: turn }
    }

    async fn session(&self, application: &str) -> (Client, Group) {
        let builder = Client::builder().controller(format!("http://{}", self.synod.dev.controller_address()));
        let timeout = if application == FLOOD { FLOOD_TIMEOUT * 4 / 5 } else { DEADLINE };
        let client = builder.request_timeout(timeout).build().await.unwrap();
        let group = client.group("sample").await.unwrap().with_application(application).unwrap();
        (client, group)
    }

    /// Floods the group through a path, with writes, reads and watches, and then fills the limit of the application.
    async fn check(&self, path: Path) {
        let (_client, group) = self.session("quiet").await;
        let lock = group.lock("of-session").acquire().await.unwrap();
        let leased = group.lock("renewed").acquire().lease(Duration::from_secs(10)).await.unwrap();
        let (candidacy, _) = group.election("leader").campaign("quiet").await.unwrap();
        let calls = self.quiet.iter().map(|channel| Path::Calls(channel.clone(), "quiet"));
        let quiet: Vec<_> = calls.chain([Path::Session(group)]).collect();
        let round = async || {
            let calls = quiet.iter().map(async |path| {
                path.put("key".to_owned(), Bytes::from_static(b"value")).await?;
                path.get("key".to_owned()).await
            });
            let outcomes = timeout(DEADLINE, join_all(calls)).await.expect("the bystander is served");
            assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
            assert!(
                [lock.state(), leased.state(), candidacy.state()].iter().all(|it| *it != Ownership::Lost)
            );
        };

        let speed = self.synod.dir.path().join("kb-per-s");
        std::fs::write(&speed, DISK_KB_PER_S).unwrap();
        let writes = Flood::start(&path, WRITERS, |path, number| async move {
            path.put((number % 20).to_string(), value()).await
        });
        self.synod
            .wait_until("status", |it| it.to_string().contains(r#"from application \"default\""#))
            .await;
        let mut seconds = interval(Duration::from_secs(1));
        let end = writes.successes() + 100;
        while writes.successes() < end {
            seconds.tick().await;
            let before = writes.successes();
            round().await;
            let passed = writes.successes() - before;
            assert!(passed < WRITERS / 4, "the bystander has waited for {passed} writes");
        }
        drop(writes);
        std::fs::remove_file(speed).unwrap();
        self.synod.wait_until("status", |it| !it.to_string().contains("overloaded")).await;
        // The queue can still expect the slow disk for the next write of the flood.
        eventually("the flood can write again", async || path.put("0".to_owned(), value()).await).await;

        let reads = Flood::start(&path, READERS, |path, _| async move { path.get("0".to_owned()).await });
        while reads.successes() < 10 * READERS {
            round().await;
        }
        drop(reads);

        let watches = Flood::start(&path, WATCHES, |path, _| async move { path.watch().await });
        for _ in 0..20 {
            // The events of its own watches can delay a put of the flood beyond its short timeout.
            let put = async { while path.put("0".to_owned(), value()).await.is_err() {} };
            timeout(DEADLINE, put).await.expect("the flood gets an event");
            round().await;
        }
        drop(watches);

        for number in 0.. {
            let Err(error) = path.put(format!("large-{number}"), value().repeat(20).into()).await else {
                continue;
            };
            assert!(
                number > 5 && (error.contains("applicationBytes") || error.contains("space exceeded")),
                "{error}"
            );
            break;
        }
        round().await;
        assert!(lock.check().await.unwrap() && leased.check().await.unwrap() && candidacy.is_leader());
    }
}

fn connect(port: u16) -> Channel {
    endpoint(format!("127.0.0.1:{port}")).connect_lazy()
}

fn value() -> Bytes {
    b"0123456789".repeat(VALUE_BYTES / 10).into()
}

/// Callers that repeat a request until this is dropped.
struct Flood {
    successes: Arc<AtomicUsize>,
    _callers: JoinSet<()>,
}

impl Flood {
    fn start<F>(path: &Path, callers: usize, call: fn(Path, usize) -> F) -> Self
    where
        F: Future<Output = Result<(), String>> + Send + 'static,
    {
        let successes = Arc::new(AtomicUsize::new(0));
        let caller = |number| {
            let path = path.clone();
            let successes = successes.clone();
            async move {
                loop {
                    match timeout(FLOOD_TIMEOUT, call(path.clone(), number)).await {
                        Ok(Ok(())) => drop(successes.fetch_add(1, Ordering::Relaxed)),
                        // The back-off of a client.
                        Ok(Err(_)) => sleep(Duration::from_secs(1)).await,
                        Err(_) => {}
                    }
                }
            }
        };
        Self { _callers: (0..callers).map(caller).collect(), successes }
    }

    fn successes(&self) -> usize {
        self.successes.load(Ordering::Relaxed)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bystander_works_during_floods_in_a_session() {
    let shared = Shared::start().await;
    let (_client, group) = shared.session(FLOOD).await;
    shared.check(Path::Session(group)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bystander_works_during_floods_of_calls_to_the_leader() {
    let shared = Shared::start().await;
    shared.check(Path::Calls(shared.flood[0].clone(), FLOOD)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bystander_works_during_floods_of_forwarded_calls() {
    let shared = Shared::start().await;
    shared.check(Path::Calls(shared.flood[1].clone(), FLOOD)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bystander_works_during_floods_of_etcd_clients() {
    let shared = Shared::start().await;
    shared.check(Path::Etcd(connect(shared.synod.dev.state().groups[0].nodes[1].ports.etcd))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bystander_works_during_floods_of_atomix_clients() {
    let shared = Shared::start().await;
    let gateway = Gateway::start(&shared.synod, &["--application", FLOOD]).await;
    shared.check(Path::Atomix(gateway.connect())).await;
}
