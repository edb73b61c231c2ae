//! Groups of real nodes in this process, optionally behind proxies.

use std::sync::Arc;
use std::time::Duration;

use synod_harness::{DEADLINE, GroupOf, Killable};
use synod_node::Config;

use super::proxy::Proxy;
use crate::admin::{Limits, Replica};
use crate::connection::resolver::FixedResolver;
use crate::{Client, ClientBuilder, Group};

const NAMESPACE: &str = "default";
const GROUP: &str = "sample";

/// A lease or a timeout that a test waits for, but that must not expire early on a busy host.
pub(super) const LEASE: Duration = Duration::from_secs(3);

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

/// A group and its nodes.
pub(super) struct Cluster {
    pub(super) nodes: GroupOf<Killable>,
    proxies: Vec<Proxy>,
    /// The addresses of the proxies, or else of the nodes.
    endpoints: Vec<String>,
}

impl Cluster {
    pub(super) async fn new(shape: Shape) -> Self {
        let cluster = Self::start(GroupOf::default(), shape).await;
        for partition in 0..cluster.nodes.settings.partitions {
            cluster.nodes.leader_of(partition).await;
        }
        cluster
    }

    pub(super) async fn at_oldest_level(shape: Shape) -> Self {
        Self::start(GroupOf::default().at_oldest_level(), shape).await
    }

    async fn start(nodes: GroupOf<Killable>, shape: Shape) -> Self {
        let mut nodes = nodes.with_config(shape.adjust).started(shape.nodes).await;
        (nodes.settings.partitions, nodes.settings.limits) = (shape.partitions, shape.limits);
        let (mut contacts, mut proxies) = (nodes.contacts(), Vec::new());
        if shape.proxies {
            for (contact, ports) in contacts.iter_mut().zip(nodes.ports.values()) {
                let proxy = Proxy::start(ports.client).await;
                contact.member.client_address = proxy.address().to_string();
                proxies.push(proxy);
            }
        }
        for partition in 0..shape.partitions {
            nodes.settings.run(&contacts, partition).await;
        }
        Self { nodes, proxies, endpoints: contacts.into_iter().map(|it| it.member.client_address).collect() }
    }

    /// A cluster, and its group as seen by a new client.
    pub(super) async fn with_group(shape: Shape) -> (Self, Group) {
        let cluster = Self::new(shape).await;
        let group = cluster.group().await;
        (cluster, group)
    }

    pub(super) fn proxies(&self) -> impl Iterator<Item = &Proxy> {
        self.proxies.iter()
    }

    /// A client that finds the group without a controller.
    pub(super) fn builder(&self) -> ClientBuilder {
        self.builder_for(self.endpoints.clone())
    }

    fn builder_for(&self, endpoints: Vec<String>) -> ClientBuilder {
        let resolver =
            FixedResolver::new(NAMESPACE, GROUP, self.nodes.settings.partitions, endpoints).unwrap();
        Client::builder().resolver(resolver).namespace(NAMESPACE).group(GROUP).request_timeout(DEADLINE)
    }

    pub(super) async fn client(&self) -> Client {
        self.builder().build().await.unwrap()
    }

    pub(super) async fn group(&self) -> Group {
        self.client().await.default_group().await.unwrap()
    }

    /// The group as seen by a client that bypasses the proxies.
    pub(super) async fn direct_group(&self) -> Group {
        let addresses = self.nodes.ports.values().map(|ports| ports.client.to_string()).collect();
        self.builder_for(addresses).build().await.unwrap().group(GROUP).await.unwrap()
    }

    /// The status of a replica on a running node.
    pub(super) async fn replica(&self, number: usize, partition: u32) -> Replica {
        self.nodes.replicas(number).await.into_iter().find(|replica| replica.partition == partition).unwrap()
    }

    /// Kills a node, and starts it with another configuration.
    pub(super) async fn restart_with(&mut self, number: usize, adjust: fn(&mut Config)) {
        self.kill(number).await;
        self.nodes.configure(adjust);
        self.nodes.start(number).await;
    }

    /// Stops a node as in a crash.
    pub(super) async fn kill(&mut self, number: usize) {
        self.nodes.stop(number).await;
    }
}

/// A counter shared by several tasks.
pub(super) type Count = Arc<std::sync::atomic::AtomicU64>;
