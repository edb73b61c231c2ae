//! Groups of real nodes in this process, optionally behind proxies.
//!
//! Each node has its own runtime, so a test can kill it with all its sockets and threads.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use synod_node::{Config, Node};
use synod_types::{PartitionId, slot_count};
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};
use tokio::time::{Instant, sleep};

use super::proxy::Proxy;
use crate::admin::{Admin, BootstrapRequest, Limits, Member, Phase, Replica, ReplicaName};
use crate::connection::resolver::FixedResolver;
use crate::{Client, ClientBuilder, Group};

const NAMESPACE: &str = "default";
const GROUP: &str = "sample";
const FULL_NAME: &str = "default/sample";

/// Time limit for anything that a test waits for.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The configuration of a cluster.
#[derive(Clone)]
pub(super) struct Shape {
    pub(super) nodes: usize,
    pub(super) partitions: u32,
    /// Put a proxy in front of each node.
    pub(super) proxies: bool,
    pub(super) limits: Option<Limits>,
    pub(super) adjust: fn(&mut Config),
}

impl Default for Shape {
    fn default() -> Self {
        Self { nodes: 3, partitions: 1, proxies: false, limits: None, adjust: |_| {} }
    }
}

/// A node, running or stopped.
struct TestNode {
    running: Option<(Node, Runtime)>,
    client_address: SocketAddr,
    peer_address: SocketAddr,
    proxy: Option<Proxy>,
}

impl TestNode {
    /// The address for clients.
    fn endpoint(&self) -> String {
        self.proxy.as_ref().map_or(self.client_address, Proxy::address).to_string()
    }
}

/// A loopback address that only one cluster uses. Outgoing loopback connections take their ports from 127.0.0.1, so the
/// ports of a stopped node stay free until it starts again.
fn unique_address() -> IpAddr {
    static LAST: AtomicU8 = AtomicU8::new(1);
    IpAddr::from([127, 0, 1, LAST.fetch_add(1, Ordering::Relaxed)])
}

/// A group and its nodes.
pub(super) struct Cluster {
    dir: TempDir,
    shape: Shape,
    nodes: Vec<TestNode>,
}

impl Cluster {
    pub(super) async fn new(shape: Shape) -> Self {
        let mut cluster = Self { dir: tempfile::tempdir().unwrap(), shape, nodes: Vec::new() };
        let address = unique_address();
        for number in 0..cluster.shape.nodes {
            let any = SocketAddr::from((address, 0));
            let running = cluster.launch(number, any, any).await;
            let (client_address, peer_address) = (running.0.client_address(), running.0.peer_address());
            let proxy = if cluster.shape.proxies { Some(Proxy::start(client_address).await) } else { None };
            cluster.nodes.push(TestNode { running: Some(running), client_address, peer_address, proxy });
        }
        for partition in 0..cluster.shape.partitions {
            cluster.bootstrap(partition).await;
        }
        cluster
    }

    /// A cluster, and its group as seen by a new client.
    pub(super) async fn with_group(shape: Shape) -> (Self, Group) {
        let cluster = Self::new(shape).await;
        let group = cluster.group().await;
        (cluster, group)
    }

    async fn launch(&self, number: usize, client: SocketAddr, peer: SocketAddr) -> (Node, Runtime) {
        let mut config = Config {
            client_listen: client,
            peer_listen: peer,
            admin_listen: SocketAddr::from((client.ip(), 0)),
            metrics_listen: None,
            wal_segment_bytes: 4 << 20,
            ..Config::new(format!("node-{number}"), self.dir.path().join(number.to_string()))
        };
        (self.shape.adjust)(&mut config);
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let node = runtime.spawn(Node::start(config)).await.unwrap().unwrap();
        (node, runtime)
    }

    async fn bootstrap(&self, partition: u32) {
        let replica = ReplicaName { group: FULL_NAME, partition: PartitionId(partition) };
        let mut members = Vec::new();
        for (number, node) in self.nodes.iter().enumerate() {
            members.push(Member {
                id: self.admin(number).prepare(replica).await.unwrap().member.get(),
                node: format!("node-{number}"),
                peer_address: node.peer_address.to_string(),
                client_address: node.endpoint(),
                role: 0,
            });
        }
        for number in 0..self.nodes.len() {
            let request = BootstrapRequest {
                group: FULL_NAME.to_owned(),
                partition,
                members: members.clone(),
                partitions: self.shape.partitions,
                slots: slot_count(self.shape.partitions).unwrap(),
                limits: self.shape.limits,
                bootstrapped_ms: 1_700_000_000_000,
                accept_quorum: 0,
            };
            // A member that was bootstrapped earlier might already send a snapshot to this one. The call is then
            // rejected, and the replica runs all the same.
            let _ = self.admin(number).bootstrap(request).await;
            until("the replica runs", async || {
                let replica = self.replica(number, partition).await;
                (replica.phase == Phase::Running as i32).then_some(())
            })
            .await;
        }
        until("the leader raises the feature level", async || {
            for number in 0..self.nodes.len() {
                if self
                    .admin(number)
                    .raise_feature_level(replica, synod_types::FeatureLevel::LATEST)
                    .await
                    .is_ok()
                {
                    return Some(());
                }
            }
            None
        })
        .await;
    }

    /// The admin service of a running node.
    pub(super) fn admin(&self, number: usize) -> Admin {
        let (node, _) = self.nodes[number].running.as_ref().unwrap();
        Admin::new(&node.admin_address().to_string()).unwrap()
    }

    /// The addresses of all nodes for clients.
    pub(super) fn endpoints(&self) -> Vec<String> {
        self.nodes.iter().map(TestNode::endpoint).collect()
    }

    pub(super) fn proxies(&self) -> impl Iterator<Item = &Proxy> {
        self.nodes.iter().filter_map(|node| node.proxy.as_ref())
    }

    /// A client that finds the group without a controller.
    pub(super) fn builder(&self) -> ClientBuilder {
        let resolver = FixedResolver::new(NAMESPACE, GROUP, self.shape.partitions, self.endpoints()).unwrap();
        Client::builder().resolver(resolver).namespace(NAMESPACE).group(GROUP)
    }

    pub(super) async fn client(&self) -> Client {
        self.builder().build().await.unwrap()
    }

    pub(super) async fn group(&self) -> Group {
        self.client().await.default_group().await.unwrap()
    }

    /// The group as seen by a client that bypasses the proxies.
    pub(super) async fn direct_group(&self) -> Group {
        let addresses = self.nodes.iter().map(|node| node.client_address.to_string());
        let resolver = FixedResolver::new(NAMESPACE, GROUP, self.shape.partitions, addresses).unwrap();
        let client = Client::builder().resolver(resolver).build().await.unwrap();
        client.group(GROUP).await.unwrap()
    }

    /// The status of a replica on a running node.
    pub(super) async fn replica(&self, number: usize, partition: u32) -> Replica {
        let status = self.admin(number).status().await.unwrap();
        status.replicas.into_iter().find(|replica| replica.partition == partition).unwrap()
    }

    /// The node that leads a partition.
    pub(super) async fn leader(&self, partition: u32) -> usize {
        let begin = Instant::now();
        loop {
            for number in self.running() {
                let replica = self.replica(number, partition).await;
                if replica.leader == replica.member_id && replica.member_id != 0 {
                    return number;
                }
            }
            assert!(begin.elapsed() < TIMEOUT, "no leader");
            sleep(Duration::from_millis(5)).await;
        }
    }

    fn running(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|number| self.nodes[*number].running.is_some()).collect()
    }

    /// Stops a node like a crash: immediately and without notice. Returns when all its threads and sockets are gone.
    pub(super) async fn kill(&mut self, number: usize) {
        let Some((node, runtime)) = self.nodes[number].running.take() else { return };
        let end = move || {
            drop(node);
            runtime.shutdown_timeout(TIMEOUT);
        };
        tokio::task::spawn_blocking(end).await.unwrap();
    }

    /// Kills a node, and starts it with another configuration.
    pub(super) async fn restart_with(&mut self, number: usize, adjust: fn(&mut Config)) {
        self.kill(number).await;
        self.shape.adjust = adjust;
        self.start(number).await;
    }

    pub(super) async fn start(&mut self, number: usize) {
        let TestNode { client_address, peer_address, .. } = self.nodes[number];
        let running = self.launch(number, client_address, peer_address).await;
        self.nodes[number].running = Some(running);
    }
}

impl Drop for Cluster {
    /// A runtime must not be dropped in async code.
    fn drop(&mut self) {
        for node in &mut self.nodes {
            if let Some((node, runtime)) = node.running.take() {
                drop(node);
                runtime.shutdown_background();
            }
        }
    }
}

/// Polls until `look` returns a value.
pub(crate) async fn until<T>(what: &str, mut look: impl AsyncFnMut() -> Option<T>) -> T {
    let begin = Instant::now();
    loop {
        if let Some(seen) = look().await {
            return seen;
        }
        assert!(begin.elapsed() < TIMEOUT, "{what}: not in {TIMEOUT:?}");
        sleep(Duration::from_millis(5)).await;
    }
}

/// Awaits a future with a time limit.
pub(super) async fn soon<T>(what: &str, future: impl IntoFuture<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, future.into_future())
        .await
        .unwrap_or_else(|_| panic!("{what}: not in {TIMEOUT:?}"))
}

/// A counter shared by several tasks.
pub(super) type Count = Arc<std::sync::atomic::AtomicU64>;
