//! A group of nodes with real sockets and disks.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use futures::future::join_all;
use synod_proto::admin::v1::admin_client::AdminClient;
use synod_proto::admin::v1::{Phase, Replica, StatusRequest};
use synod_proto::counter::v1::counter_client::CounterClient;
use synod_proto::types::v1::Member;
use tempfile::TempDir;
use tokio::net::TcpSocket;
use tonic::transport::{Channel, Endpoint};

use crate::ports::{hold, unique_address};
use crate::{Addresses, Bootstrap, Certificates, Contact, Place, TestNode, check, endpoint, eventually};

/// A group whose nodes run on the runtime of the test.
pub type Group = GroupOf<synod_node::Node>;

type Change<Config> = Box<dyn Fn(&mut Config) + Send + Sync>;

/// Nodes by their numbers. A node keeps its directory and its ports while it is stopped. The default has no nodes.
pub struct GroupOf<N: TestNode> {
    /// The running nodes. To crash one, remove it.
    pub nodes: BTreeMap<usize, N>,
    /// The ports of all nodes that have started.
    pub ports: BTreeMap<usize, Addresses>,
    /// The address of all nodes.
    pub address: IpAddr,
    /// The name, the partitions and the limits of the group.
    pub settings: Bootstrap,
    /// The issuer of the nodes' certificates, if connections are encrypted.
    pub ca: Option<Certificates>,
    /// Contains the data directory of each node, named by its number.
    pub dir: TempDir,
    node_uri: String,
    changes: Vec<Change<N::Config>>,
    held_ports: Vec<TcpSocket>,
}

impl<N: TestNode> Default for GroupOf<N> {
    fn default() -> Self {
        Self {
            nodes: BTreeMap::new(),
            ports: BTreeMap::new(),
            address: unique_address(),
            settings: Bootstrap::default(),
            ca: None,
            dir: tempfile::tempdir().unwrap(),
            node_uri: String::new(),
            changes: Vec::new(),
            held_ports: Vec::new(),
        }
    }
}

impl<N: TestNode> GroupOf<N> {
    /// Nodes without replicas.
    pub async fn new(size: usize) -> Self {
        Self::default().started(size).await
    }

    /// Nodes that each host all partitions. Every partition has a leader.
    pub async fn of_partitions(size: usize, partitions: u32) -> Self {
        Self::new(size).await.bootstrapped(partitions).await
    }

    /// Partitions that are bootstrapped from now on have the oldest level that is served, instead of the latest one.
    pub fn at_oldest_level(mut self) -> Self {
        self.settings.feature_level = synod_types::FeatureLevel::OLDEST_SERVED;
        self
    }

    /// Nodes that start from now on use TLS, with a certificate for this URI from a new CA.
    pub fn with_tls(self, node_uri: &str) -> Self {
        Self { ca: Some(Certificates::for_host(self.address)), node_uri: node_uri.to_owned(), ..self }
    }

    /// Changes the settings of the nodes that start from now on, after all earlier changes.
    pub fn configure(&mut self, change: impl Fn(&mut N::Config) + Send + Sync + 'static) {
        self.changes.push(Box::new(change));
    }

    /// As [`GroupOf::configure`].
    pub fn with_config(mut self, change: impl Fn(&mut N::Config) + Send + Sync + 'static) -> Self {
        self.configure(change);
        self
    }

    /// Starts the nodes `0..size`.
    pub async fn started(mut self, size: usize) -> Self {
        for number in 0..size {
            self.start(number).await;
        }
        self
    }

    /// Bootstraps all partitions on all nodes, and waits for their leaders.
    pub async fn bootstrapped(mut self, partitions: u32) -> Self {
        self.settings.partitions = partitions;
        for partition in 0..partitions {
            self.bootstrap(partition).await;
        }
        for partition in 0..partitions {
            self.leader_of(partition).await;
        }
        self
    }

    /// The settings for the next start of a node.
    pub fn config(&self, number: usize) -> N::Config {
        self.config_with(number, [SocketAddr::from((self.address, 0)); 3])
    }

    /// The settings of a node, with the ports for its first start.
    fn config_with(&self, number: usize, [client, peer, admin]: [SocketAddr; 3]) -> N::Config {
        let mut config = N::config(Place {
            name: format!("node-{number}"),
            data_dir: self.dir.path().join(number.to_string()),
            tls_dir: self.tls_dir(number),
            listen: self.ports.get(&number).copied().unwrap_or(Addresses { client, peer, admin }),
            partition_addresses: self.ports.values().map(|ports| ports.client.to_string()).collect(),
        });
        self.changes.iter().for_each(|change| change(&mut config));
        config
    }

    /// Starts a new or a stopped node.
    pub async fn start(&mut self, number: usize) {
        let config = if cfg!(target_os = "linux") && !self.ports.contains_key(&number) {
            let held = [self.address; 3].map(hold);
            let ports = held.each_ref().map(|socket| socket.local_addr().unwrap());
            self.held_ports.extend(held);
            self.config_with(number, ports)
        } else {
            self.config(number)
        };
        let node = N::launch(config).await;
        self.ports.insert(number, node.addresses());
        self.nodes.insert(number, node);
    }

    /// Ends a running node.
    pub async fn stop(&mut self, number: usize) {
        self.nodes.remove(&number).unwrap().end().await;
    }

    /// The CA of a group with TLS.
    pub fn ca(&self) -> &Certificates {
        self.ca.as_ref().unwrap()
    }

    /// The directory of a node's certificates. Issues them if there are none.
    pub fn tls_dir(&self, number: usize) -> Option<PathBuf> {
        let (ca, dir) = (self.ca.as_ref()?, self.dir.path().join(format!("{number}-tls")));
        if !dir.exists() {
            ca.write(&dir, &[&self.node_uri]);
        }
        Some(dir)
    }

    /// A port of a node, for a client with all permissions.
    pub fn endpoint(&self, address: SocketAddr) -> Endpoint {
        let Some(ca) = &self.ca else { return endpoint(address) };
        ca.endpoint(address, Some(&ca.issue(&[&format!("synod://{}", self.settings.group)])))
    }

    /// A connection to a node's port for clients, with all permissions.
    pub async fn channel(&self, number: usize) -> Channel {
        self.endpoint(self.ports[&number].client).connect().await.unwrap()
    }

    /// The counters of the group, through a node.
    pub async fn counter(&self, number: usize) -> CounterClient<Channel> {
        CounterClient::new(self.channel(number).await)
    }

    /// The admin service of a running node.
    pub async fn admin(&self, number: usize) -> AdminClient<Channel> {
        AdminClient::new(self.endpoint(self.ports[&number].admin).connect().await.unwrap())
    }

    /// How to reach a node.
    pub fn contact(&self, number: usize) -> Contact {
        let Addresses { client, peer, admin } = self.ports[&number];
        Contact::new(format!("node-{number}"), client, peer, &self.endpoint(admin))
    }

    /// How to reach the running nodes.
    pub fn contacts(&self) -> Vec<Contact> {
        self.nodes.keys().map(|number| self.contact(*number)).collect()
    }

    /// Prepares a replica on a node, and returns it as a member.
    pub async fn prepare(&self, number: usize, partition: u32) -> Member {
        self.settings.prepare(&self.contact(number), partition).await
    }

    /// Bootstraps a partition on all nodes. Does not wait for a leader.
    pub async fn bootstrap(&self, partition: u32) {
        self.settings.run(&self.contacts(), partition).await;
    }

    /// Raises all partitions to the latest feature level.
    pub async fn raise_feature_level(&self) {
        for partition in 0..self.settings.partitions {
            self.settings.raise_feature_level(&self.contacts(), partition).await;
        }
    }

    /// The replicas on a node.
    pub async fn replicas(&self, number: usize) -> Vec<Replica> {
        self.admin(number).await.status(StatusRequest {}).await.unwrap().into_inner().replicas
    }

    /// The first replica on a node.
    pub async fn replica(&self, number: usize) -> Replica {
        self.replicas(number).await.remove(0)
    }

    /// Waits until the first replica on a node meets a condition.
    pub async fn until(&self, number: usize, what: &str, condition: impl Fn(&Replica) -> bool) -> Replica {
        eventually(what, async || check(self.replica(number).await, &condition)).await
    }

    /// The node that leads partition 0.
    pub async fn leader(&self) -> usize {
        self.leader_of(0).await
    }

    /// The node that leads a partition. Waits until all running replicas agree on it.
    pub async fn leader_of(&self, partition: u32) -> usize {
        let contacts = self.contacts();
        eventually("the replicas agree on a leader", async || {
            let replicas = join_all(contacts.iter().map(|node| node.running_replica(partition))).await;
            let leads = |it: &Replica| replicas.iter().flatten().all(|other| other.leader == it.member_id);
            let leader = self.nodes.keys().zip(&replicas).find(|(_, it)| it.as_ref().is_ok_and(leads));
            leader.map(|(number, _)| *number).ok_or(replicas)
        })
        .await
    }

    /// Asserts that all replicas run, apply their whole logs, and then have the same state.
    pub async fn assert_consistent(&self) {
        let all = async || join_all(self.nodes.keys().map(|number| self.replicas(*number))).await.concat();
        let mut ends: BTreeMap<u32, u64> = BTreeMap::new();
        for replica in all().await {
            assert_eq!(replica.phase(), Phase::Running, "{replica:?}");
            let end = ends.entry(replica.partition).or_default();
            *end = replica.last_log_index.max(*end);
        }
        for (partition, end) in ends {
            eventually("the replicas have the same state", async || {
                let replicas = all().await.into_iter().filter(|it| it.partition == partition);
                let states: Vec<_> = replicas.map(|it| (it.applied_log_index, it.state_hash)).collect();
                assert_eq!(states.len(), self.nodes.len(), "a node lacks partition {partition}");
                check(states, |states| states.iter().all(|it| it.0 >= end && *it == states[0]))
            })
            .await;
        }
    }
}
