//! A group as on Kubernetes: a process for each replica, with a certificate only for its partition.

use std::net::SocketAddr;
use std::ops::Range;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use futures::future::join_all;
use rustix::process::{Pid, Signal, kill_process};
use synod_controller::service::ClientCertificate;
use synod_harness::{GROUP, Pair, ProcessGroup};
use synod_proto::controller::v1 as wire;
use synod_tests::running::binary;
use synod_types::slot_count;
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::controller::{self, Grants};
use super::proxy::{self, Mode};

pub(crate) const PARTITIONS: u32 = 2;
const REPLICAS: usize = 3;

pub(crate) struct Cluster {
    pub(crate) group: ProcessGroup,
    pub(crate) proxies: watch::Sender<Mode>,
    pub(crate) grants: Arc<Grants>,
}

impl Cluster {
    pub(crate) async fn start() -> Self {
        let mut group = ProcessGroup::default().with_tls(&format!("synod://{GROUP}/0"));
        group.settings.partitions = PARTITIONS;
        let mut cluster = Self { group, proxies: watch::Sender::new(Mode::Pass), grants: Arc::default() };
        let ca = cluster.group.ca().clone();
        std::fs::write(cluster.ca_file(), ca.pem()).unwrap();
        for node in (0..PARTITIONS).flat_map(nodes_of) {
            ca.write(
                &cluster.group.tls_dir(node).unwrap(),
                &[&format!("synod://{GROUP}/{}", node / REPLICAS)],
            );
            cluster.run(node).await;
            let listener = TcpListener::bind(cluster.proxy(node)).await.unwrap();
            tokio::spawn(proxy::serve(
                listener,
                cluster.group.ports[&node].client,
                cluster.proxies.subscribe(),
            ));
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

    pub(crate) fn ca_file(&self) -> PathBuf {
        self.group.dir.path().join("ca.crt")
    }

    /// The address at which clients reach a node. The last digits of the port are the partition and the replica.
    fn proxy(&self, node: usize) -> SocketAddr {
        (self.group.address, (6_100 + node / REPLICAS * 10 + node % REPLICAS) as u16).into()
    }

    /// Starts the process of a node.
    pub(crate) async fn run(&mut self, node: usize) {
        let own = self.proxy(node);
        let others: Vec<_> =
            (0..REPLICAS).map(|replica| format!("{}:61{{partition}}{replica}", own.ip())).collect();
        self.group.configure(move |command| {
            command.program = Command::new(binary());
            command.arguments = vec![
                "--wal-segment-bytes=4194304".to_owned(),
                format!("--client-address={own}"),
                format!("--partition-addresses={}", others.join(",")),
            ];
        });
        self.group.start(node).await;
    }

    async fn bootstrap(&self, partition: u32) -> wire::Partition {
        let behind_proxy = |node| {
            let mut contact = self.group.contact(node);
            contact.member.client_address = self.proxy(node).to_string();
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
        self.group.settings.raise_feature_level(&nodes, partition).await;
        wire::Partition { id: partition, members: members.collect(), ..Default::default() }
    }

    pub(crate) fn signal(&self, node: usize, signal: Signal) {
        let pid = Pid::from_raw(self.group.nodes[&node].process.id().cast_signed());
        kill_process(pid.unwrap(), signal).unwrap();
    }
}

fn nodes_of(partition: u32) -> Range<usize> {
    partition as usize * REPLICAS..(partition as usize + 1) * REPLICAS
}
