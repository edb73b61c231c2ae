//! Tests with clients of etcd and a node in the same process.

mod access;
mod auth;
mod faults;
mod life;
mod port;
mod queue;
mod reads;
mod shortcut;
mod tls;

use std::net::SocketAddr;
use std::sync::Arc;

use futures::StreamExt as _;
use synod_harness::{DEADLINE, Group, endpoint, soon};
use synod_node::Primitives;
use synod_proto::etcd::etcdserverpb::auth_client::AuthClient;
use synod_proto::etcd::etcdserverpb::kv_client::KvClient;
use synod_proto::etcd::etcdserverpb::lease_client::LeaseClient;
use synod_proto::etcd::etcdserverpb::maintenance_client::MaintenanceClient;
use synod_proto::etcd::etcdserverpb::watch_client::WatchClient;
use synod_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use synod_proto::etcd::etcdserverpb::*;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

use super::{Gateway, Options, routes_of};

/// A node with one replica that serves clients of etcd.
struct Server {
    group: Group,
    /// The port for clients of etcd.
    address: SocketAddr,
    primitives: Primitives,
}

fn options() -> Options {
    Options { keyspace: "etcd".to_owned(), port: 2379, history: None }
}

impl Server {
    async fn start() -> Self {
        Self::of(Group::default()).await
    }

    /// Starts the only node of a group.
    async fn of(group: Group) -> Self {
        let mut group = group.started(1).await.bootstrapped(1).await;
        let (node, any) = (group.nodes.get_mut(&0).unwrap(), SocketAddr::from((group.address, 0)));
        let primitives = node.primitives();
        let gateway = Arc::new(Gateway::new(primitives.clone(), options().keyspace, options().port));
        let port = super::port::of(&gateway, any, None).await;
        let front = |routes| super::front::layer(routes, Vec::new(), false);
        let address = node.add_gateway(port, |_| routes_of(gateway, None), front).unwrap();
        Self { group, address, primitives }
    }

    fn clients(&self) -> Clients {
        Clients::new(endpoint(self.address).connect_lazy())
    }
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
    // The hashes of passwords wait for those of all other tests in the process, which can outlast the default deadline.
    request.set_timeout(DEADLINE);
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
        soon("a response", self.responses.next()).await.expect("the stream has ended")
    }
}
