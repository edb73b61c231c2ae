//! Tests with clients of etcd and a node in the same process.

mod access;
mod auth;
mod faults;
mod tls;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use futures::StreamExt as _;
use synod_node::{Config, Node, Primitives};
use synod_proto::admin::v1::admin_client::AdminClient;
use synod_proto::admin::v1::{BootstrapRequest, PrepareRequest, RaiseFeatureLevelRequest};
use synod_proto::etcd::etcdserverpb::auth_client::AuthClient;
use synod_proto::etcd::etcdserverpb::kv_client::KvClient;
use synod_proto::etcd::etcdserverpb::lease_client::LeaseClient;
use synod_proto::etcd::etcdserverpb::maintenance_client::MaintenanceClient;
use synod_proto::etcd::etcdserverpb::watch_client::WatchClient;
use synod_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use synod_proto::etcd::etcdserverpb::*;
use synod_proto::types::v1::Member;
use synod_types::{FeatureLevel, slot_count};
use tempfile::TempDir;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Response, Status, Streaming};

use super::{Options, routes};

const GROUP: &str = "default/sample";

/// Maximum time to wait for any expected result.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A node with one replica that serves clients of etcd.
struct Server {
    node: Node,
    /// The port for clients of etcd.
    address: SocketAddr,
    primitives: Primitives,
    _dir: TempDir,
}

fn options() -> Options {
    Options { keyspace: "etcd".to_owned(), port: 2379, history: None }
}

impl Server {
    async fn start() -> Self {
        Self::with_tls(None, connect).await
    }

    /// Starts a node with these certificates. `connect` connects to its port for administrators.
    async fn with_tls(tls_dir: Option<PathBuf>, connect: impl FnOnce(SocketAddr) -> Channel) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let any = SocketAddr::from(([127, 0, 0, 1], 0));
        let config = Config {
            client_listen: any,
            peer_listen: any,
            admin_listen: any,
            metrics_listen: None,
            tls_dir,
            wal_segment_bytes: 4 << 20,
            ..Config::new("node-0", dir.path().join("data"))
        };
        let mut node = Node::start(config).await.unwrap();
        let mut admin = AdminClient::new(connect(node.admin_address()));
        let prepare = PrepareRequest { group: GROUP.into(), partition: 0 };
        let prepared = admin.prepare(prepare).await.unwrap().into_inner();
        let member = Member {
            id: prepared.member_id,
            node: "node-0".into(),
            peer_address: node.peer_address().to_string(),
            client_address: node.client_address().to_string(),
            role: 0,
        };
        let bootstrap = BootstrapRequest {
            group: GROUP.into(),
            partition: 0,
            members: vec![member],
            partitions: 1,
            slots: slot_count(1).unwrap(),
            limits: None,
            bootstrapped_ms: 1,
            accept_quorum: 0,
        };
        admin.bootstrap(bootstrap).await.unwrap();
        let raise =
            RaiseFeatureLevelRequest { group: GROUP.into(), partition: 0, level: FeatureLevel::LATEST.get() };
        // Only a leader accepts it.
        let raising = async { while admin.raise_feature_level(raise.clone()).await.is_err() {} };
        timeout(Duration::from_secs(60), raising).await.unwrap();
        let mut found = None;
        let gateway = |primitives: Primitives| {
            found = Some(primitives.clone());
            routes(primitives, options())
        };
        let front = |routes| super::front::layer(routes, Vec::new());
        let address = node.add_gateway_with_front(any, "etcd", None, gateway, front).await.unwrap();
        Self { node, address, primitives: found.unwrap(), _dir: dir }
    }

    fn clients(&self) -> Clients {
        Clients::new(connect(self.address))
    }
}

fn connect(address: SocketAddr) -> Channel {
    Endpoint::from_shared(format!("http://{address}")).unwrap().connect_lazy()
}

/// The clients of one server.
#[derive(Clone)]
struct Clients {
    kv: KvClient<Channel>,
    lease: LeaseClient<Channel>,
    watch: WatchClient<Channel>,
    auth: AuthClient<Channel>,
    maintenance: MaintenanceClient<Channel>,
}

impl Clients {
    fn new(channel: Channel) -> Self {
        Self {
            kv: KvClient::new(channel.clone()),
            lease: LeaseClient::new(channel.clone()),
            watch: WatchClient::new(channel.clone()),
            auth: AuthClient::new(channel.clone()),
            maintenance: MaintenanceClient::new(channel),
        }
    }

    async fn put(&mut self, token: &str, key: &str) -> Result<i64, Status> {
        let put = PutRequest { key: key.to_owned().into(), value: "v".into(), ..Default::default() };
        let done = self.kv.put(by(token, put)).await?;
        Ok(done.into_inner().header.unwrap().revision)
    }

    async fn get(&mut self, token: &str, key: &str, range_end: &str) -> Result<i64, Status> {
        let (key, range_end) = (key.to_owned().into(), range_end.to_owned().into());
        let found = self.kv.range(by(token, RangeRequest { key, range_end, ..Default::default() })).await?;
        Ok(found.into_inner().count)
    }
}

/// A request with a token. Without one if it is empty.
fn by<T>(token: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    if !token.is_empty() {
        request.metadata_mut().insert("token", token.parse().unwrap());
    }
    request
}

/// An open stream of watches.
struct Watching {
    requests: mpsc::UnboundedSender<WatchRequest>,
    responses: Streaming<WatchResponse>,
}

impl Watching {
    async fn open(clients: &mut Clients, token: &str) -> Self {
        let (requests, receiver) = mpsc::unbounded_channel();
        let opened = clients.watch.watch(by(token, UnboundedReceiverStream::new(receiver))).await;
        Self { requests, responses: opened.map(Response::into_inner).unwrap() }
    }

    fn send(&self, request: RequestUnion) {
        self.requests.send(WatchRequest { request_union: Some(request) }).unwrap();
    }

    /// Creates a watch and returns the first response.
    async fn create(&mut self, key: &str, range_end: &str) -> WatchResponse {
        let (key, range_end) = (key.to_owned().into(), range_end.to_owned().into());
        self.send(RequestUnion::CreateRequest(WatchCreateRequest { key, range_end, ..Default::default() }));
        self.next().await.unwrap()
    }

    async fn next(&mut self) -> Result<WatchResponse, Status> {
        timeout(TIMEOUT, self.responses.next()).await.expect("no response").expect("the stream has ended")
    }
}
