//! The measured nodes. Each hosts all partitions, and serves the API of etcd.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use futures::future::join_all;
use synod_gateways::etcd;
use synod_harness::{Bootstrap, Certificates, Contact, GROUP, endpoint, eventually};
use synod_node::{Config, Node};
use synod_proto::admin::v1::TransferLeadershipRequest;
use synod_proto::types::v1::Limits;
use synod_types::FeatureLevel;
use tempfile::TempDir;
use tokio::runtime::Handle;

pub(crate) const NODES: usize = 3;

/// The memory for the event history, and for past versions and messages. A short load fills it, as a long one fills the default.
const RECENT_BYTES: u64 = 128 << 10;

/// The node that leads a partition.
pub(crate) const fn leader_of(partition: u32) -> usize {
    partition as usize % NODES
}

pub(crate) struct Group {
    /// Each with its address for clients of etcd.
    pub(crate) nodes: Vec<(Node, SocketAddr)>,
    /// Set if the nodes use TLS.
    pub(crate) ca: Option<Certificates>,
    _dir: TempDir,
}

impl Group {
    pub(crate) async fn start(
        runtimes: impl Iterator<Item = &Handle>,
        partitions: u32,
        has_tls: bool,
    ) -> Self {
        let ca = has_tls.then(Certificates::default);
        let uri = format!("synod://{GROUP}");
        let (dir, mut nodes, mut contacts) = (tempfile::tempdir().unwrap(), Vec::new(), Vec::new());
        for (number, runtime) in runtimes.enumerate() {
            let name = format!("node-{number}");
            let mut config = config(&name, dir.path(), partitions);
            if let Some(ca) = &ca {
                ca.write(config.tls_dir.insert(dir.path().join(format!("{name}-tls"))), &[&uri]);
            }
            let (node, etcd) = runtime.spawn(start_node(config)).await.unwrap();
            let address = node.admin_address();
            let admin = ca
                .as_ref()
                .map_or_else(|| endpoint(address), |ca| ca.endpoint(address, Some(&ca.issue(&[&uri]))));
            contacts.push(Contact::new(name, node.client_address(), node.peer_address(), &admin));
            nodes.push((node, etcd));
        }
        let limits = Some(Limits { history_bytes: RECENT_BYTES, ..Limits::default() });
        let bootstrapped_ms = UNIX_EPOCH.elapsed().unwrap().as_secs() * 1_000;
        let settings = Bootstrap {
            partitions,
            limits,
            bootstrapped_ms,
            feature_level: FeatureLevel::OLDEST_SERVED,
            ..Bootstrap::default()
        };
        join_all((0..partitions).map(|partition| bootstrap(&settings, &contacts, partition))).await;
        Self { nodes, ca, _dir: dir }
    }
}

fn any_port() -> SocketAddr {
    (Ipv4Addr::LOCALHOST, 0).into()
}

fn config(name: &str, dir: &Path, partitions: u32) -> Config {
    let mut config = Config::new(name, dir.join(name));
    [config.client_listen, config.peer_listen, config.admin_listen] = [any_port(); 3];
    // The scheduler cannot tell when the thread of that port is idle.
    config.metrics_listen = None;
    // A quorum confirms reads, as by default in `synod node`.
    config.raft.lease = Duration::ZERO;
    config.wal_segment_bytes /= u64::from(partitions);
    config.file_thresholds.recent_bytes = RECENT_BYTES;
    config
}

async fn start_node(config: Config) -> (Node, SocketAddr) {
    let mut node = Node::start(config).await.unwrap();
    let options = etcd::Options { keyspace: "etcd".to_owned(), port: 0, history: None };
    let address = etcd::serve(&mut node, any_port(), options, etcd::Settings::default()).await.unwrap();
    (node, address)
}

/// Starts a partition at the latest feature level, with the same leader in each run.
async fn bootstrap(settings: &Bootstrap, nodes: &[Contact], partition: u32) {
    let member_id = settings.run(nodes, partition).await[leader_of(partition)].id;
    let request = TransferLeadershipRequest { group: GROUP.to_owned(), partition, member_id };
    let mut admins = nodes.iter().map(|node| node.admin.clone()).cycle();
    let transfer = async || admins.next().unwrap().transfer_leadership(request.clone()).await;
    eventually("the leadership is transferred", transfer).await;
    settings.raise_feature_level(nodes, partition).await;
}
