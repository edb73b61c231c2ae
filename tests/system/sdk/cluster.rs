//! A group as on Kubernetes: a process for each replica, with a certificate only for its partition.

use std::net::SocketAddr;
use std::ops::Range;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use futures::future::join_all;
use rustix::process::{Pid, Signal, kill_process};
use synod_client::{Client, ClientBuilder, Credentials};
use synod_controller::service::ClientCertificate;
use synod_harness::{Contact, GROUP, Pair, ProcessGroup, check, eventually};
use synod_proto::controller::v1 as wire;
use synod_tests::running::binary;
use synod_types::{Limits, SlotTable, slot_count};
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::controller::{self, Grants};
use super::proxy::{self, Mode};

pub(crate) const PARTITIONS: u32 = 2;
const REPLICAS: usize = 3;
pub(crate) const NODES: Range<usize> = 0..PARTITIONS as usize * REPLICAS;

pub(crate) struct Cluster {
    pub(crate) group: ProcessGroup,
    /// Those of all ports for clients.
    pub(crate) proxies: watch::Sender<Mode>,
    /// For each node, that of its port for other replicas.
    peer_proxies: Vec<watch::Sender<Mode>>,
    pub(crate) grants: Arc<Grants>,
    has_steady_leaders: bool,
}

impl Cluster {
    pub(crate) async fn start() -> Self {
        Self::with_limits(Limits::default()).await
    }

    /// For a test in which no node fails. Its leaders outlast a stall of the host, which also stops the proxies between replicas.
    pub(crate) async fn steady() -> Self {
        Self::new(Limits::default(), true).await
    }

    pub(crate) async fn with_limits(limits: Limits) -> Self {
        Self::new(limits, false).await
    }

    async fn new(limits: Limits, has_steady_leaders: bool) -> Self {
        // The first call builds the driver. Later, that would block the proxies, and cut off the replicas.
        synod_tests::running::rust_driver();
        let mut group = ProcessGroup::default().with_tls(&format!("synod://{GROUP}/0"));
        group.settings.partitions = PARTITIONS;
        group.settings.limits = Some((&limits).into());
        let peer_proxies = NODES.map(|_| watch::Sender::new(Mode::Pass)).collect();
        let proxies = watch::Sender::new(Mode::Pass);
        let mut cluster = Self { group, proxies, peer_proxies, grants: Arc::default(), has_steady_leaders };
        let ca = cluster.group.ca().clone();
        std::fs::write(cluster.ca_file(), ca.pem()).unwrap();
        for node in NODES {
            ca.write(
                &cluster.group.tls_dir(node).unwrap(),
                &[&format!("synod://{GROUP}/{}", node / REPLICAS)],
            );
            cluster.run(node).await;
            let ports = cluster.group.ports[&node];
            for (address, port, mode) in [
                (cluster.proxy(node), ports.client, &cluster.proxies),
                (cluster.peer_proxy(node), ports.peer, &cluster.peer_proxies[node]),
            ] {
                tokio::spawn(proxy::serve(TcpListener::bind(address).await.unwrap(), port, mode.clone()));
            }
        }
        let group = wire::Group {
            namespace: "default".into(),
            name: "sample".into(),
            protocol: "Raft".into(),
            replicas: REPLICAS as u32,
            slots: slot_count(PARTITIONS).unwrap(),
            partitions: join_all((0..PARTITIONS).map(|partition| cluster.bootstrap(partition))).await,
            ready: true,
            ca_pem: ca.pem(),
            requires_grant: true,
            ..Default::default()
        };
        let listener = TcpListener::bind((cluster.group.address, 5679)).await.unwrap();
        let Pair { certificate, key } = ca.issue(&[&synod_grants::signer_uri(GROUP)]);
        let certificate = ClientCertificate { certificate, key };
        tokio::spawn(controller::serve(listener, group, certificate, cluster.grants.clone()));
        cluster
    }

    pub(crate) fn controller(&self) -> String {
        format!("https://{}:5679", self.group.address)
    }

    /// A client in the process of the test.
    pub(crate) fn client(&self) -> ClientBuilder {
        let builder = Client::builder().controller(self.controller()).controller_ca(self.group.ca().pem());
        builder.credentials(Credentials::Token(controller::TOKEN.into()))
    }

    pub(crate) fn ca_file(&self) -> PathBuf {
        self.group.dir.path().join("ca.crt")
    }

    /// Starts the Service of the group, for these nodes. Returns its address.
    pub(crate) async fn service(&self, nodes: watch::Receiver<Vec<usize>>) -> SocketAddr {
        let (address, ports) = (SocketAddr::from((self.group.address, 6_300)), self.group.ports.clone());
        let backends = move || nodes.borrow().iter().map(|node| ports[node].client).collect();
        tokio::spawn(proxy::balance(
            TcpListener::bind(address).await.unwrap(),
            backends,
            self.proxies.clone(),
        ));
        address
    }

    /// The node that leads a partition.
    pub(crate) async fn leader_of(&self, partition: u32) -> usize {
        eventually("the partition has a leader", async || {
            for node in nodes_of(partition) {
                let replica = self.group.contact(node).running_replica(partition).await;
                if replica.is_ok_and(|it| it.leader == it.member_id) {
                    return Ok(node);
                }
            }
            Err("an election")
        })
        .await
    }

    /// The address at which clients reach a node. The last digits of the port are the partition and the replica.
    fn proxy(&self, node: usize) -> SocketAddr {
        (self.group.address, (6_100 + node / REPLICAS * 10 + node % REPLICAS) as u16).into()
    }

    fn peer_proxy(&self, node: usize) -> SocketAddr {
        (self.group.address, 6_200 + node as u16).into()
    }

    /// Keeps the messages of other replicas from a node, or lets them pass again. Clients still reach it.
    pub(crate) fn isolate(&self, node: usize, is_isolated: bool) {
        self.peer_proxies[node].send_replace(if is_isolated { Mode::Stall } else { Mode::Pass });
    }

    /// Stops a node as Kubernetes does, and waits for its end.
    pub(crate) async fn terminate(&mut self, node: usize) {
        self.signal(node, Signal::TERM);
        let process = &mut self.group.nodes.get_mut(&node).unwrap().process;
        eventually("the node has ended", async || process.has_ended()).await;
        self.group.stop(node).await;
    }

    /// Starts a stopped node, and waits until it has a leader.
    pub(crate) async fn rejoin(&mut self, node: usize) {
        self.run(node).await;
        let (contact, partition) = (self.group.contact(node), (node / REPLICAS) as u32);
        let has_leader =
            async || check(contact.running_replica(partition).await?.leader, |leader| *leader != 0);
        eventually("the node has a leader", has_leader).await;
    }

    /// Starts the process of a node.
    pub(crate) async fn run(&mut self, node: usize) {
        let (own, peer) = (self.proxy(node), self.peer_proxy(node));
        let others: Vec<_> =
            (0..REPLICAS).map(|replica| format!("{}:61{{partition}}{replica}", own.ip())).collect();
        let election_timeout = self.has_steady_leaders.then_some("--election-timeout-ms=8000");
        self.group.configure(move |command| {
            command.program = Command::new(binary());
            command.arguments = vec![
                "--wal-segment-bytes=4194304".to_owned(),
                format!("--client-address={own}"),
                format!("--peer-address={peer}"),
                format!("--partition-addresses={}", others.join(",")),
            ];
            command.arguments.extend(election_timeout.map(String::from));
        });
        self.group.start(node).await;
    }

    async fn bootstrap(&self, partition: u32) -> wire::Partition {
        let behind_proxy = |node| {
            let mut contact = self.group.contact(node);
            contact.member.client_address = self.proxy(node).to_string();
            contact.member.peer_address = self.peer_proxy(node).to_string();
            contact
        };
        let nodes: Vec<_> = nodes_of(partition).map(behind_proxy).collect();
        let members = self.group.settings.run(&nodes, partition).await.into_iter().map(|it| wire::Member {
            id: it.id,
            node: it.node,
            endpoint: it.client_address,
            ready: true,
            ..Default::default()
        });
        let leads = async |node: &Contact| {
            node.running_replica(partition).await.is_ok_and(|it| it.leader == it.member_id)
        };
        eventually("the partition has a leader", async || {
            join_all(nodes.iter().map(leads)).await.contains(&true)
        })
        .await;
        wire::Partition { id: partition, members: members.collect(), ..Default::default() }
    }

    pub(crate) fn signal(&self, node: usize, signal: Signal) {
        let pid = Pid::from_raw(self.group.nodes[&node].process.id().cast_signed());
        kill_process(pid.unwrap(), signal).unwrap();
    }
}

/// A name with this beginning that belongs to a partition.
pub(crate) fn name_on(partition: u32, beginning: &str) -> String {
    let slots = SlotTable::new(PARTITIONS).unwrap();
    let mut names = (0..).map(|number| format!("{beginning}.{number}"));
    names.find(|name| slots.partition_of(name.as_bytes()).get() == partition).unwrap()
}

pub(crate) fn nodes_of(partition: u32) -> Range<usize> {
    partition as usize * REPLICAS..(partition as usize + 1) * REPLICAS
}
