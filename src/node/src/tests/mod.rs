//! Tests with groups of complete nodes in one process, with real sockets and disks.

mod backlogs;
mod backup;
mod budgets;
mod copies;
mod discard;
mod drain;
mod group;
mod http;
mod legacy;
mod lock;
mod peers;
mod ports;
mod protocol;
mod queue;
mod recovery;
mod replication;
mod services;
mod sessions;
mod tls;
mod transactions;
mod unary;
mod volume;
mod watches;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use synod_proto::admin::v1::admin_client::AdminClient;
use synod_proto::admin::v1::{BootstrapRequest, Phase, PrepareRequest, Replica, StatusRequest};
use synod_proto::counter::v1::counter_client::CounterClient;
use synod_proto::counter::v1::{GetRequest, IncrementRequest};
use synod_proto::primitive::v1::PrimitiveReference;
use synod_proto::types::v1::{Error as WireError, Limits, Member};
use synod_types::{ErrorCode, slot_count};
use tempfile::TempDir;
use tokio::time::{Instant, sleep};
use tonic::Status;
use tonic::transport::Channel;

use self::tls::{CertificateAuthority, Leaf};
use crate::{Config, Node};

const GROUP: &str = "default/sample";

/// Maximum time to wait for any expected result.
const TIMEOUT: Duration = Duration::from_secs(20);

/// A loopback address for a single cluster. Outgoing connections use 127.0.0.1, so the cluster's ports remain free
/// while a node restarts.
fn unique_address() -> IpAddr {
    static LAST: AtomicU8 = AtomicU8::new(1);
    IpAddr::from([127, 0, 1, LAST.fetch_add(1, Ordering::Relaxed)])
}

/// Nodes and their directories. The directories remain when nodes stop.
struct Cluster {
    dir: TempDir,
    address: IpAddr,
    nodes: BTreeMap<usize, Node>,
    ports: BTreeMap<usize, (SocketAddr, SocketAddr)>,
    limits: Option<Limits>,
    /// The issuer of the nodes' certificates, if connections are encrypted.
    ca: Option<CertificateAuthority>,
    /// Changes the configuration of each node that starts.
    configure: Box<dyn Fn(&mut Config) + Send + Sync>,
}

impl Cluster {
    /// Nodes without replicas.
    async fn new(size: usize) -> Self {
        Self::with_ca(size, None).await
    }

    async fn with_ca(size: usize, ca: Option<CertificateAuthority>) -> Self {
        let address = ca.as_ref().map_or_else(unique_address, |ca| ca.address);
        Self::on(address, size, ca).await
    }

    /// Nodes without replicas that listen on this address.
    async fn on(address: IpAddr, size: usize, ca: Option<CertificateAuthority>) -> Self {
        let (nodes, ports) = (BTreeMap::new(), BTreeMap::new());
        let dir = tempfile::tempdir().unwrap();
        let mut cluster = Self { dir, address, nodes, ports, limits: None, ca, configure: Box::new(|_| {}) };
        for number in 0..size {
            cluster.start(number).await;
        }
        cluster
    }

    /// Nodes that host a group in which every partition has a leader.
    async fn of_partitions(size: usize, partitions: u32) -> Self {
        Self::new(size).await.bootstrapped(partitions).await
    }

    /// Bootstraps a group on these nodes and waits until every partition has a leader.
    async fn bootstrapped(self, partitions: u32) -> Self {
        let cluster = self;
        for partition in 0..partitions {
            cluster.bootstrap(partition, partitions).await;
        }
        for partition in 0..partitions {
            cluster.leader_of(partition).await;
        }
        cluster
    }

    async fn start(&mut self, number: usize) {
        let any = SocketAddr::from((self.address, 0));
        let (client_listen, peer_listen) = self.ports.get(&number).copied().unwrap_or((any, any));
        let mut config = Config {
            client_listen,
            peer_listen,
            admin_listen: any,
            metrics_listen: Some(any),
            partition_addresses: self.ports.values().map(|(client, _)| client.to_string()).collect(),
            tls_dir: self.tls_dir(number),
            wal_segment_bytes: 2 << 20,
            ..Config::new(format!("node-{number}"), self.dir.path().join(number.to_string()))
        };
        config.replica.progress_interval = Duration::from_millis(100);
        (self.configure)(&mut config);
        let node = Node::start(config).await.unwrap();
        self.ports.insert(number, (node.client_address(), node.peer_address()));
        self.nodes.insert(number, node);
    }

    async fn stop(&mut self, number: usize) {
        self.nodes.remove(&number).unwrap().stop().await;
    }

    async fn channel(&self, number: usize) -> Channel {
        let address = self.ports[&number].0;
        match &self.ca {
            Some(ca) => ca.connect_as(&Leaf::default(), address).await.unwrap(),
            None => connect(address).await,
        }
    }

    /// The directory of a node's certificates. Issues valid ones if there are none.
    fn tls_dir(&self, number: usize) -> Option<PathBuf> {
        let ca = self.ca.as_ref()?;
        let dir = self.dir.path().join(format!("{number}-tls"));
        if !dir.exists() {
            ca.issue(&Leaf::default()).write(&dir, &ca.pem);
        }
        Some(dir)
    }

    /// The admin service of a running node.
    async fn admin(&self, number: usize) -> AdminClient<Channel> {
        let address = self.nodes[&number].admin_address();
        AdminClient::new(match &self.ca {
            Some(ca) => ca.connect_as(&Leaf::default(), address).await.unwrap(),
            None => connect(address).await,
        })
    }

    async fn counter(&self, number: usize) -> CounterClient<Channel> {
        CounterClient::new(self.channel(number).await)
    }

    /// Prepares a replica on a node and returns its description as a member.
    async fn prepare(&self, number: usize, partition: u32) -> Member {
        let request = PrepareRequest { group: GROUP.into(), partition };
        let prepared = self.admin(number).await.prepare(request).await.unwrap().into_inner();
        Member {
            id: prepared.member_id,
            node: format!("node-{number}"),
            peer_address: self.nodes[&number].peer_address().to_string(),
            client_address: self.nodes[&number].client_address().to_string(),
            role: 0,
        }
    }

    async fn bootstrap(&self, partition: u32, partitions: u32) {
        let mut members = Vec::new();
        for number in self.nodes.keys() {
            members.push(self.prepare(*number, partition).await);
        }
        for number in self.nodes.keys() {
            let bootstrap_configuration =
                self.bootstrap_configuration(partition, partitions, members.clone());
            self.admin(*number).await.bootstrap(bootstrap_configuration).await.unwrap();
        }
    }

    fn bootstrap_configuration(
        &self,
        partition: u32,
        partitions: u32,
        members: Vec<Member>,
    ) -> BootstrapRequest {
        BootstrapRequest {
            group: GROUP.into(),
            partition,
            members,
            partitions,
            slots: slot_count(partitions).unwrap(),
            limits: self.limits,
            bootstrapped_ms: 1_700_000_000_000,
            accept_quorum: 0,
        }
    }

    async fn replicas(&self, number: usize) -> Vec<Replica> {
        let status = self.admin(number).await.status(StatusRequest {}).await.unwrap();
        status.into_inner().replicas
    }

    /// The replica of partition 0 on a node.
    async fn replica(&self, number: usize) -> Replica {
        self.replicas(number).await.into_iter().next().unwrap()
    }

    /// Waits until the replica of partition 0 on a node meets a condition.
    async fn until(&self, number: usize, what: &str, condition: impl Fn(&Replica) -> bool) -> Replica {
        let begin = Instant::now();
        loop {
            let replica = self.replica(number).await;
            if condition(&replica) {
                return replica;
            }
            assert!(begin.elapsed() < TIMEOUT, "{what}: {replica:?}");
            sleep(Duration::from_millis(10)).await;
        }
    }

    /// The node that leads partition 0.
    async fn leader(&self) -> usize {
        self.leader_of(0).await
    }

    /// The node that leads a partition. Waits until all replicas agree on it.
    async fn leader_of(&self, partition: u32) -> usize {
        let begin = Instant::now();
        loop {
            let mut leaders = Vec::new();
            let mut leading = None;
            for number in self.nodes.keys() {
                let running =
                    self.replicas(*number).await.into_iter().find(|replica| {
                        replica.partition == partition && replica.phase == Phase::Running as i32
                    });
                let Some(replica) = running else { continue };
                if replica.leader == replica.member_id {
                    leading = Some(*number);
                }
                leaders.push(replica.leader);
            }
            leaders.dedup();
            if let (Some(number), [leader]) = (leading, leaders.as_slice())
                && *leader != 0
            {
                return number;
            }
            assert!(begin.elapsed() < TIMEOUT, "no leader: {leaders:?}");
            sleep(Duration::from_millis(10)).await;
        }
    }

    /// Asserts that every replica is running and that the states of all replicas are identical.
    async fn assert_consistent(&self) {
        let mut partitions: BTreeMap<u32, u64> = BTreeMap::new();
        for number in self.nodes.keys() {
            for replica in self.replicas(*number).await {
                assert_eq!(Phase::try_from(replica.phase), Ok(Phase::Running), "{replica:?}");
                let last = partitions.entry(replica.partition).or_default();
                *last = (*last).max(replica.last_log_index);
            }
        }
        for (partition, last) in partitions {
            let begin = Instant::now();
            loop {
                let mut states = Vec::new();
                for number in self.nodes.keys() {
                    let replicas = self.replicas(*number).await;
                    let replica =
                        replicas.into_iter().find(|replica| replica.partition == partition).unwrap();
                    states.push((replica.applied_log_index, replica.state_hash));
                }
                let first = states[0].clone();
                if first.0 >= last && states.iter().all(|state| *state == first) {
                    break;
                }
                assert!(begin.elapsed() < TIMEOUT, "{states:?}");
                sleep(Duration::from_millis(10)).await;
            }
        }
    }
}

async fn connect(address: SocketAddr) -> Channel {
    Channel::from_shared(format!("http://{address}")).unwrap().connect().await.unwrap()
}

/// A reference to a primitive of the only group.
fn named(name: &str) -> Option<PrimitiveReference> {
    Some(PrimitiveReference { name: name.into(), ..PrimitiveReference::default() })
}

/// The error code of a failed call.
fn code(status: &Status) -> ErrorCode {
    ErrorCode::from_number(WireError::from_status(status).code)
}

async fn increment(client: &mut CounterClient<Channel>, name: &str) -> Result<i64, Status> {
    let request = IncrementRequest { primitive: named(name), delta: 1 };
    client.increment(request).await.map(|response| response.into_inner().value)
}

async fn count(client: &mut CounterClient<Channel>, name: &str) -> i64 {
    client.get(GetRequest { primitive: named(name) }).await.unwrap().into_inner().value
}
