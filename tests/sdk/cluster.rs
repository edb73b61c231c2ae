//! A group as on Kubernetes: a process for each replica, with a certificate only for its partition.

use std::hash::{BuildHasher as _, RandomState};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, SanType};
use rustix::process::{Pid, Signal, kill_process};
use synod_client::Trust;
use synod_client::admin::{Admin, BootstrapRequest, Member, ReplicaName, Role};
use synod_controller::service::ClientCertificate;
use synod_proto::controller::v1 as wire;
use synod_tests::running::{binary, raise_feature_level};
use synod_types::{PartitionId, slot_count};
use tokio::net::TcpListener;
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio::time::sleep;

use super::controller::{self, Grants};
use super::proxy::{self, Mode};
use super::soon;

pub(crate) const PARTITIONS: u32 = 2;
const REPLICAS: u32 = 3;
const GROUP: &str = "default/sample";

/// The last digit of the ports of a node. The digits before it are the partition and the replica.
#[derive(Clone, Copy)]
enum Port {
    Proxy,
    Clients,
    Peers,
    Administrators,
    Metrics,
}

/// A partition, and the number of one of its replicas.
pub(crate) type Node = (u32, u32);

pub(crate) struct Cluster {
    processes: std::collections::BTreeMap<Node, Child>,
    /// A loopback address for this cluster alone. Outgoing connections use another one, so its ports stay free.
    ip: Ipv4Addr,
    ca: CertifiedIssuer<'static, KeyPair>,
    trust: Trust,
    pub(crate) proxies: watch::Sender<Mode>,
    pub(crate) grants: Arc<Grants>,
    dir: tempfile::TempDir,
}

impl Cluster {
    pub(crate) async fn start() -> Self {
        let [a, b, ..] = RandomState::new().hash_one(0).to_le_bytes();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "CA");
        let mut cluster = Self {
            processes: Default::default(),
            ip: Ipv4Addr::new(127, a.max(1), b, 1),
            ca: CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap(),
            trust: Trust::plain_text(),
            proxies: watch::Sender::new(Mode::Pass),
            grants: Arc::default(),
            dir: tempfile::tempdir().unwrap(),
        };
        std::fs::write(cluster.ca_file(), cluster.ca.pem()).unwrap();
        let ClientCertificate { certificate, key } = cluster.certificate(&format!("synod://{GROUP}/admin"));
        cluster.trust = Trust::ca(cluster.ca.pem()).unwrap().with_certificate(&certificate, &key);
        for node in (0..PARTITIONS).flat_map(nodes_of) {
            let listener = TcpListener::bind(cluster.address(node, Port::Proxy)).await.unwrap();
            tokio::spawn(proxy::serve(
                listener,
                cluster.address(node, Port::Clients),
                cluster.proxies.subscribe(),
            ));
            cluster.run(node);
        }
        let partitions =
            futures::future::join_all((0..PARTITIONS).map(|partition| cluster.bootstrap(partition)));
        let group = wire::Group {
            namespace: "default".into(),
            name: "sample".into(),
            protocol: "Raft".into(),
            replicas: REPLICAS,
            slots: slot_count(PARTITIONS).unwrap(),
            partitions: soon("the group starts", partitions).await,
            ready: true,
            ca_pem: cluster.ca.pem(),
            requires_grant: true,
            ..Default::default()
        };
        let (listener, certificate) = (
            TcpListener::bind((cluster.ip, 5679)).await.unwrap(),
            cluster.certificate(&synod_grants::signer_uri(GROUP)),
        );
        tokio::spawn(controller::serve(listener, group, certificate, cluster.grants.clone()));
        cluster
    }

    pub(crate) fn controller(&self) -> String {
        format!("https://{}:5679", self.ip)
    }

    pub(crate) fn ca_file(&self) -> PathBuf {
        self.dir.path().join("ca.crt")
    }

    fn certificate(&self, uri: &str) -> ClientCertificate {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(vec![self.ip.to_string()]).unwrap();
        params.subject_alt_names.push(SanType::URI(uri.try_into().unwrap()));
        ClientCertificate {
            certificate: params.signed_by(&key, &self.ca).unwrap().pem(),
            key: key.serialize_pem(),
        }
    }

    fn address(&self, (partition, replica): Node, port: Port) -> SocketAddr {
        (self.ip, (6_000 + 100 * partition + 10 * replica) as u16 + port as u16).into()
    }

    fn admin(&self, node: Node) -> Admin {
        Admin::with_trust(&self.trust, &self.address(node, Port::Administrators).to_string()).unwrap()
    }

    /// Starts the process of a node.
    pub(crate) fn run(&mut self, node: Node) {
        let dir = self.dir.path().join(name(node));
        std::fs::create_dir_all(&dir).unwrap();
        let ClientCertificate { certificate, key } = self.certificate(&format!("synod://{GROUP}/{}", node.0));
        for (file, text) in [("ca.crt", self.ca.pem()), ("tls.crt", certificate), ("tls.key", key)] {
            std::fs::write(dir.join(file), text).unwrap();
        }
        let mut command = Command::new(binary());
        command.args(["node", "--exit-with-parent", "--name", &name(node), "--wal-segment-bytes", "4194304"]);
        command.arg("--data-dir").arg(dir.join("data")).arg("--tls-dir").arg(&dir);
        for (flag, port) in [
            ("--client-address", Port::Proxy),
            ("--client-listen", Port::Clients),
            ("--peer-listen", Port::Peers),
            ("--admin-listen", Port::Administrators),
            ("--metrics-listen", Port::Metrics),
        ] {
            command.args([flag, &self.address(node, port).to_string()]);
        }
        let others = (0..REPLICAS).map(|replica| format!("{}:6{{partition}}{replica}0", self.ip));
        command.args(["--partition-addresses", &others.collect::<Vec<_>>().join(",")]);
        let log = std::fs::File::options().create(true).append(true).open(dir.join("log")).unwrap();
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log).kill_on_drop(true);
        self.processes.insert(node, command.spawn().unwrap());
    }

    async fn bootstrap(&self, partition: u32) -> wire::Partition {
        let (replica, mut members) =
            (ReplicaName { group: GROUP, partition: PartitionId(partition) }, Vec::new());
        let admins: Vec<_> = nodes_of(partition).map(|node| self.admin(node)).collect();
        for (node, admin) in nodes_of(partition).zip(&admins) {
            let prepared = loop {
                match admin.prepare(replica).await {
                    Ok(prepared) => break prepared,
                    Err(error) => assert!(error.is_retryable(), "{error}"),
                }
                sleep(Duration::from_millis(50)).await;
            };
            members.push(Member {
                id: prepared.member.get(),
                node: name(node),
                peer_address: self.address(node, Port::Peers).to_string(),
                client_address: self.address(node, Port::Proxy).to_string(),
                role: 0,
            });
        }
        let request = BootstrapRequest {
            group: GROUP.into(),
            partition,
            members: members.clone(),
            partitions: PARTITIONS,
            slots: slot_count(PARTITIONS).unwrap(),
            bootstrapped_ms: SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64,
            ..Default::default()
        };
        futures::future::try_join_all(admins.iter().map(|admin| admin.bootstrap(request.clone())))
            .await
            .unwrap();
        raise_feature_level(&admins, replica).await;
        let member = |it: Member| wire::Member {
            id: it.id,
            node: it.node,
            endpoint: it.client_address,
            ready: true,
            ..Default::default()
        };
        wire::Partition {
            id: partition,
            members: members.into_iter().map(member).collect(),
            ..Default::default()
        }
    }

    pub(crate) async fn leader(&self, partition: u32) -> Node {
        let found = async {
            for node in nodes_of(partition).cycle() {
                let status = self.admin(node).status().await;
                if status
                    .is_ok_and(|status| status.replicas.iter().any(|replica| replica.role() == Role::Leader))
                {
                    return node;
                }
                sleep(Duration::from_millis(20)).await;
            }
            unreachable!()
        };
        soon("a leader", found).await
    }

    pub(crate) async fn kill(&mut self, node: Node) {
        self.processes.remove(&node).unwrap().kill().await.unwrap();
    }

    pub(crate) fn signal(&self, node: Node, signal: Signal) {
        kill_process(Pid::from_raw(self.processes[&node].id().unwrap().cast_signed()).unwrap(), signal)
            .unwrap();
    }
}

fn nodes_of(partition: u32) -> impl Iterator<Item = Node> + Clone {
    (0..REPLICAS).map(move |replica| (partition, replica))
}

fn name((partition, replica): Node) -> String {
    format!("sample-p{partition}-{replica}")
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in (0..PARTITIONS).flat_map(nodes_of).filter(|_| std::thread::panicking()) {
            let log =
                std::fs::read_to_string(self.dir.path().join(name(node)).join("log")).unwrap_or_default();
            let lines: Vec<_> = log.lines().collect();
            println!(
                "-- last log lines of {}:\n{}",
                name(node),
                lines[lines.len().saturating_sub(10)..].join("\n")
            );
        }
    }
}
