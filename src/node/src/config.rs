//! Configuration of a node.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use synod_protocol::{ProtocolKind, raft};
use synod_replica as replica;
use synod_storage::state::FileThresholds;
use tokio::runtime::Handle;

use crate::service::access::ClientAccess;
use crate::telemetry::audit::AuditLevel;

/// Maximum size of a frame from a client: the largest request and its overhead.
pub(crate) const FRAME_BYTES_MAX: usize = 9 << 20;

/// Configuration of a node. Nodes of a group can have different values: `docs/operate.md` describes the effect.
#[derive(Clone, Debug)]
pub struct Config {
    /// The node's name, unique in the group. On Kubernetes, the name of the pod.
    pub name: String,
    /// Directory for all persistent data. The node closes it to other users.
    pub data_dir: PathBuf,
    /// Directory that contains `data_dir` and the data directories of earlier groups. The status lists their replicas.
    pub volume_dir: Option<PathBuf>,
    /// Listen address for clients.
    pub client_listen: SocketAddr,
    /// Listen address for other nodes.
    pub peer_listen: SocketAddr,
    /// Listen address for administrators and the operator.
    pub admin_listen: SocketAddr,
    /// Listen address for metrics and health over HTTP. `None` disables them.
    pub metrics_listen: Option<SocketAddr>,
    /// The `host:port` that clients use to connect. Defaults to the bound address of `client_listen`.
    pub client_address: Option<String>,
    /// The `host:port` that other nodes use to connect. Defaults to the bound address of `peer_listen`.
    pub peer_address: Option<String>,
    /// The `host:port` of client ports of the partitions that this node does not host, tried in order. `{partition}` stands
    /// for the number of the partition. The node forwards calls there, and asks about the transactions of crashed clients.
    pub partition_addresses: Vec<String>,
    /// Directory with the files of a `kubernetes.io/tls` Secret: `ca.crt`, `tls.crt` and `tls.key`. The node reloads
    /// them when they change. Without it, connections are not encrypted, and other nodes and administrators are not
    /// authenticated.
    pub tls_dir: Option<PathBuf>,
    /// Who can use the port for clients if there are certificates. Without them, every client can.
    pub client_access: ClientAccess,
    /// Which accesses to primitives the node logs.
    pub audit: AuditLevel,
    /// Replication protocol. Must be the same on all nodes of a group, and must never change.
    pub protocol: ProtocolKind,
    /// Timing of the replication protocol.
    pub raft: raft::Options,
    /// Limits and intervals of replicas.
    pub replica: replica::Options,
    /// Size of a segment of the write-ahead log, in bytes. Must hold the largest request of every partition.
    pub wal_segment_bytes: u64,
    /// The sizes from which objects and past versions are in files instead of memory.
    pub file_thresholds: FileThresholds,
    /// Time between two background checks of the files of a replica.
    pub check_interval: Duration,
    /// Where the leaders on this node store the backups of their partitions.
    pub backup: Option<synod_backup::Settings>,
    /// The backups from which an administrator can restore a new group.
    pub restore_from: Option<synod_backup::Location>,
}

impl Config {
    /// The default configuration: listens on all addresses, with ports 5678 (clients), 5680 (nodes) and 5681
    /// (administrators). Port 9090 (metrics) is only on loopback.
    pub fn new(name: impl Into<String>, data_dir: impl Into<PathBuf>) -> Self {
        let any = |port| SocketAddr::from((Ipv6Addr::UNSPECIFIED, port));
        Self {
            name: name.into(),
            data_dir: data_dir.into(),
            volume_dir: None,
            client_listen: any(5678),
            peer_listen: any(5680),
            admin_listen: any(5681),
            metrics_listen: Some((Ipv4Addr::LOCALHOST, 9090).into()),
            client_address: None,
            peer_address: None,
            partition_addresses: Vec::new(),
            tls_dir: None,
            client_access: ClientAccess::default(),
            audit: AuditLevel::default(),
            protocol: ProtocolKind::default(),
            raft: raft::Options::default(),
            replica: replica::Options::default(),
            wal_segment_bytes: synod_types::space::SEGMENT_BYTES,
            file_thresholds: FileThresholds::default(),
            check_interval: Duration::from_secs(3_600),
            backup: None,
            restore_from: None,
        }
    }
}

/// How a node hosts its replicas. By default, everything runs on the runtime that starts the node, and replicas share nothing.
#[derive(Clone, Debug, Default)]
pub struct Hosting {
    /// The runtime of the port for clients and of the gateways, with their TLS.
    pub connections: Option<Handle>,
    /// The runtime of the replicas. With several threads, they use several cores.
    pub replicas: Option<Handle>,
    /// The node belongs to a set. Its replicas divide the buffers and the reserve of the volume, and their logs start small.
    /// Partitions can arrive, leave and fail while the node stays ready, and it passes their requests on.
    pub is_in_set: bool,
    /// In a set: the limit of the state applies to all replicas of the node together.
    pub shares_state_limit: bool,
    /// The node hands over leadership while it leads two more partitions than another one.
    pub balances_leaders: bool,
    /// The options from the file of a group on plain machines. The node only reports them.
    pub option_digests: Vec<synod_proto::admin::v1::OptionDigest>,
    /// The revocations in that file. The node applies them from its start, in addition to those that it has stored.
    pub revoked: Vec<synod_proto::access::v1::Revocation>,
}

/// The node cannot listen on an address.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {address} for {purpose}")]
pub struct ListenError {
    /// The listen address.
    pub address: SocketAddr,
    /// The purpose of the port, for example `clients`.
    pub purpose: &'static str,
    /// The error of the operating system.
    #[source]
    pub source: std::io::Error,
}
