//! `synod node`: runs a node until SIGTERM or SIGINT.

mod etcd_port;
mod group_file;
mod listeners;
mod verification;

use std::io::Read as _;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, bail};
use synod_gateways::{atomix_2019, etcd};
use synod_node::{AuditLevel, ClientAccess, Config, Hosting, Node};
use synod_protocol::{ProtocolKind, raft};
use synod_replica::{self as replica, Features};
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::SignalKind;

use self::group_file::Declared;
use self::verification::Verifier;
use synod_cli::signals::SignalReceiver;

/// The options of a node.
#[derive(clap::Args)]
#[command(mut_args(group_file::exclude_replaced))]
pub(crate) struct Arguments {
    /// Name of this node, unique in its group.
    #[arg(long, env = "SYNOD_NODE_NAME")]
    name: String,

    /// Directory for all data of this node. The node closes it to other users.
    #[arg(long, value_name = "DIR", env = "SYNOD_DATA_DIR")]
    data_dir: PathBuf,

    #[command(flatten)]
    group_file: group_file::Options,

    /// Directory that contains the data directory and those of earlier groups. The node reports their replicas to the
    /// operator.
    #[arg(long, value_name = "DIR", env = "SYNOD_VOLUME_DIR")]
    volume_dir: Option<PathBuf>,

    /// Listen address for clients.
    #[arg(long, value_name = "ADDRESS", env = "SYNOD_CLIENT_LISTEN", default_value = "[::]:5678")]
    client_listen: SocketAddr,

    /// Listen address for other nodes.
    #[arg(long, value_name = "ADDRESS", env = "SYNOD_PEER_LISTEN", default_value = "[::]:5680")]
    peer_listen: SocketAddr,

    /// Listen address for administrators and the operator.
    #[arg(long, value_name = "ADDRESS", env = "SYNOD_ADMIN_LISTEN", default_value = "[::]:5681")]
    admin_listen: SocketAddr,

    /// Listen address for metrics and health checks over HTTP [default: 127.0.0.1:9090]
    ///
    /// This port has no authentication, and its metrics name applications, queues and consumers.
    #[arg(long, value_name = "ADDRESS", env = "SYNOD_METRICS_LISTEN")]
    metrics_listen: Option<SocketAddr>,

    /// Listen address for etcd v3 clients [default: disabled].
    #[arg(long, value_name = "ADDRESS", env = "SYNOD_ETCD_LISTEN")]
    etcd_listen: Option<SocketAddr>,

    /// Directory with ca.crt, tls.crt and tls.key for the etcd port only [default: as --tls-dir].
    ///
    /// With restricted access, this port admits every client with a certificate of that CA. Its common name is the etcd user.
    #[arg(long, value_name = "DIR", env = "SYNOD_ETCD_TLS_DIR")]
    etcd_tls_dir: Option<PathBuf>,

    /// Access control of the etcd port only [default: as the client port].
    ///
    /// Use open for clients that have passwords instead of certificates.
    #[arg(long, value_name = "MODE", env = "SYNOD_ETCD_ACCESS")]
    etcd_access: Option<Access>,

    /// Do not encrypt the etcd port. Requires --etcd-access open.
    #[arg(long, env = "SYNOD_ETCD_PLAIN_TEXT")]
    etcd_plain_text: bool,

    /// Client URLs in etcd's list of members, at most 32 [default: the address of each node].
    ///
    /// Each member has all of them. {node} stands for its name.
    #[arg(long, value_name = "URL", env = "SYNOD_ETCD_ADVERTISE_URLS", value_delimiter = ',', value_parser = etcd_port::url)]
    etcd_advertise_urls: Vec<String>,

    /// Let etcd clients list the members without a user, as Patroni 3.0 requires.
    #[arg(long, env = "SYNOD_ETCD_PUBLIC_MEMBER_LIST")]
    etcd_public_member_list: bool,

    /// Reject the calls of etcd clients until `synod import etcd` has finished.
    ///
    /// If their port is in use, the node opens it after the import, as soon as it is free.
    #[arg(long, env = "SYNOD_ETCD_AWAIT_IMPORT")]
    etcd_await_import: bool,

    /// Derive the first revision of a new keyspace from the clock, so that a group that is created again repeats none [default: true, except for an import].
    #[arg(long, value_name = "BOOL", env = "SYNOD_ETCD_REVISIONS_BY_CLOCK")]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    etcd_revisions_by_clock: Option<bool>,

    /// Name of the keyspace that etcd v3 clients use.
    #[arg(long, value_name = "NAME", env = "SYNOD_ETCD_KEYSPACE", default_value = "etcd")]
    etcd_keyspace: String,

    /// Time for which etcd clients can read and watch past revisions, in hours. 0 keeps them until a client compacts them.
    #[arg(long, value_name = "HOURS", env = "SYNOD_ETCD_HISTORY_HOURS", default_value_t = 24)]
    etcd_history_hours: u32,

    /// Interval between the progress notifications of an etcd watch without events, 100 to 86400000 ms.
    #[arg(long, value_name = "MS", env = "SYNOD_ETCD_PROGRESS_INTERVAL_MS", default_value_t = 600_000, value_parser = clap::value_parser!(u64).range(100..=86_400_000))]
    etcd_progress_interval_ms: u64,

    /// Origins of the web pages that can use the etcd port, as SCHEME://HOST:PORT. * allows all [default: none].
    #[arg(
        long,
        value_name = "ORIGIN",
        env = "SYNOD_ETCD_ALLOWED_ORIGINS",
        value_delimiter = ',',
        value_parser = origin
    )]
    etcd_allowed_origins: Vec<String>,

    /// Partitions and their listen addresses for Atomix clients of 2019 [default: disabled].
    ///
    /// These clients use neither encryption nor authentication: every process that can connect has access to all data, whatever
    /// --tls-dir and --client-access are. Nodes on the same host can share an address.
    #[arg(long, value_name = "PARTITION=ADDRESS", env = "SYNOD_ATOMIX_2019_LISTEN", value_delimiter = ',', value_parser = partition_address)]
    atomix_2019_listen: Vec<(u32, SocketAddr)>,

    /// Address at which clients reach this node [default: the listen address for clients].
    #[arg(long, value_name = "HOST:PORT", env = "SYNOD_CLIENT_ADDRESS")]
    client_address: Option<String>,

    /// Address at which other nodes reach this node [default: the listen address for other nodes].
    #[arg(long, value_name = "HOST:PORT", env = "SYNOD_PEER_ADDRESS")]
    peer_address: Option<String>,

    /// Client addresses of the partitions that this node does not host, tried in order [default: none].
    ///
    /// {partition} stands for the number of the partition. Leaders use them to end the map transactions of crashed clients.
    #[arg(long, value_name = "HOST:PORT", env = "SYNOD_PARTITION_ADDRESSES", value_delimiter = ',')]
    partition_addresses: Vec<String>,

    /// Directory with ca.crt, tls.crt and tls.key, as in a Secret of type kubernetes.io/tls.
    ///
    /// With this option, clients must use TLS and authenticate. Other nodes must present a certificate with the URI of the same
    /// partition as the certificate of this node: synod://NAMESPACE/GROUP/PARTITION. Administrators must present a
    /// certificate with the URI synod://NAMESPACE/GROUP/admin. Changed files are loaded without a restart.
    ///
    /// An optional file ca.crl has the revocation lists of the CAs. Without this option, the node needs --plain-text, unless it
    /// listens only on loopback addresses.
    #[arg(long, value_name = "DIR", env = "SYNOD_TLS_DIR")]
    tls_dir: Option<PathBuf>,

    /// Run without TLS: every process that can reach the ports can read, change and delete the group
    ///
    /// Nodes with and without TLS cannot connect to each other.
    #[arg(long, env = "SYNOD_PLAIN_TEXT")]
    plain_text: bool,

    /// Access control of the client port. Without --tls-dir, the port is always open.
    #[arg(long, value_name = "MODE", env = "SYNOD_CLIENT_ACCESS", default_value = "restricted")]
    client_access: Access,

    /// Accesses to primitives to log: with user, address, operation, key and result, but without values.
    #[arg(long, value_name = "LEVEL", env = "SYNOD_AUDIT", default_value = "none")]
    audit: Audit,

    /// Number of threads for client connections, 0 to 64 [default: 0 with 1 or 2 cores, otherwise cores minus 1, at most 8]
    ///
    /// These threads serve the ports for clients and for etcd clients, including TLS. With 0, the thread of the replicas serves
    /// them. A CPU limit counts as the number of cores.
    #[arg(long, value_name = "N", env = "SYNOD_CONNECTION_THREADS", value_parser = clap::value_parser!(u8).range(..=64))]
    connection_threads: Option<u8>,

    /// Number of threads for the replicas, 0 to 64 [default: in a node set with 3 or more cores, half of them, at most 8; otherwise 0]
    ///
    /// With 0, the replicas run on the thread of the connections between nodes, which is fastest for few of them.
    #[arg(long, value_name = "N", env = "SYNOD_REPLICA_THREADS", value_parser = clap::value_parser!(u8).range(..=64))]
    replica_threads: Option<u8>,
    /// Host several partitions as part of a node set.
    ///
    /// The replicas divide the buffers and the reserve of the volume, and their logs have segments of at most 8 MiB. Partitions can
    /// arrive, leave and fail while the node stays ready.
    #[arg(long, env = "SYNOD_IN_SET")]
    in_set: bool,
    /// With --in-set: apply the limit of the state to all replicas of this node together.
    #[arg(long, env = "SYNOD_SHARED_STATE_LIMIT", requires = "in_set")]
    shared_state_limit: bool,
    /// Hand over leadership while this node leads two more partitions than another one [default: true in a node set, and with --config].
    #[arg(long, value_name = "BOOL", env = "SYNOD_BALANCE_LEADERS")]
    balance_leaders: Option<bool>,
    /// Size of a segment of the write-ahead log, in bytes.
    #[arg(long, value_name = "BYTES", env = "SYNOD_WAL_SEGMENT_BYTES", default_value_t = 64 << 20, value_parser = synod_cli::size::<u64>(0..=u64::MAX))]
    wal_segment_bytes: u64,

    /// Replication protocol. Must be the same on all nodes of the group, and must never change.
    #[arg(long, value_name = "PROTOCOL", env = "SYNOD_PROTOCOL", default_value = "raft")]
    protocol: Protocol,

    /// How the leader confirms linearizable reads
    ///
    /// Nodes of a group can have different values. The leader uses a lease only if it and its quorum allow that.
    #[arg(long, value_name = "MODE", env = "SYNOD_READS", value_enum, default_value_t = DEFAULT_READS)]
    reads: Reads,

    /// Interval between heartbeats, 10 to 5000 ms [default: 50]
    ///
    /// Nodes of a group can have different values, for example during a rolling update.
    #[arg(long, value_name = "MS", env = "SYNOD_HEARTBEAT_MS", value_parser = clap::value_parser!(u64).range(10..=5_000))]
    heartbeat_ms: Option<u64>,

    /// Time without heartbeats before an election, 50 to 60000 ms [default: 1000]
    ///
    /// Nodes of a group can have different values, for example during a rolling update.
    #[arg(long, value_name = "MS", env = "SYNOD_ELECTION_TIMEOUT_MS", value_parser = clap::value_parser!(u64).range(50..=60_000))]
    election_timeout_ms: Option<u64>,

    /// Log size in bytes that triggers a snapshot, 1 MiB to 16 GiB [default: 67108864].
    #[arg(long, value_name = "BYTES", env = "SYNOD_SNAPSHOT_LOG_BYTES", value_parser = synod_cli::size::<u64>(1 << 20..=1 << 34))]
    snapshot_log_bytes: Option<u64>,

    /// Log size in bytes that stays in memory after a snapshot, at most 1 GiB [default: 4194304]
    ///
    /// Followers that lag by less than this do not need the snapshot.
    #[arg(long, value_name = "BYTES", env = "SYNOD_LOG_TAIL_BYTES", value_parser = synod_cli::size::<u64>(0..=1 << 30))]
    log_tail_bytes: Option<u64>,

    #[command(flatten)]
    backup: crate::backup::Arguments,

    /// Exit as soon as standard input is closed, which means that the parent process has ended.
    #[arg(long)]
    exit_with_parent: bool,

    /// For tests of upgrades: simulate the old or the new one of two versions. Only the new one can decrement counters.
    #[arg(long, hide = true, env = "SYNOD_SIMULATED_VERSION", value_parser = ["old", "new"])]
    simulated_version: Option<String>,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Access {
    /// Clients with a grant of the controller, or with a certificate of the group
    Restricted,
    /// Every client
    Open,
}

impl From<Access> for ClientAccess {
    fn from(access: Access) -> Self {
        match access {
            Access::Restricted => Self::Restricted,
            Access::Open => Self::Open,
        }
    }
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Protocol {
    /// A write needs a majority
    Raft,
    /// A primary with followers; requires the operator or `synod dev`
    Log,
    /// A write needs the accept quorum of the partition
    Paxos,
}

impl From<Protocol> for ProtocolKind {
    fn from(protocol: Protocol) -> Self {
        match protocol {
            Protocol::Raft => Self::Raft,
            Protocol::Log => Self::Log,
            Protocol::Paxos => Self::Paxos,
        }
    }
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Reads {
    /// By its clock, without a round trip; a pause of its virtual machine can cause stale reads
    Lease,
    /// By a round trip to a quorum, which relies on no clock
    Quorum,
}

/// Also applies to groups without `spec.protocol.reads`.
const DEFAULT_READS: Reads = Reads::Quorum;

#[derive(Clone, Copy, clap::ValueEnum)]
enum Audit {
    /// None
    None,
    /// Writes
    Writes,
    /// Writes and reads
    All,
}

impl From<Audit> for AuditLevel {
    fn from(audit: Audit) -> Self {
        match audit {
            Audit::None => Self::None,
            Audit::Writes => Self::Writes,
            Audit::All => Self::All,
        }
    }
}

/// Length of the leader lease, in heartbeats, up to the maximum of the protocol. Must be shorter than an election
/// timeout.
const LEASE_HEARTBEATS: u32 = 4;

/// Minimum length of an election timeout, in heartbeats: one late heartbeat must not start an election.
const ELECTION_HEARTBEATS_MIN: u128 = 5;

/// Maximum default number of threads for connections, and for replicas. More would only wait for the other threads.
const THREADS_DEFAULT_MAX: usize = 8;

/// With one or two cores, waking another thread costs more than that thread saves.
fn default_connection_threads(cores: usize) -> usize {
    if cores <= 2 { 0 } else { (cores - 1).min(THREADS_DEFAULT_MAX) }
}

fn default_replica_threads(cores: usize) -> usize {
    if cores <= 2 { 0 } else { cores.div_ceil(2).min(THREADS_DEFAULT_MAX) }
}

/// The runtime for the connections of clients or for the replicas, if they have their own threads.
fn own_runtime(
    name: &str,
    threads: Option<u8>,
    default: impl FnOnce(usize) -> usize,
) -> anyhow::Result<Option<Runtime>> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let threads = threads.map_or_else(|| default(cores), usize::from);
    if threads == 0 {
        return Ok(None);
    }
    let runtime = Builder::new_multi_thread().worker_threads(threads).thread_name(name).enable_all().build();
    runtime.map(Some).with_context(|| format!("cannot start the threads for {name}"))
}

impl Arguments {
    fn replica(&self, default: &replica::Options) -> replica::Options {
        replica::Options {
            snapshot_log_bytes: self.snapshot_log_bytes.unwrap_or(default.snapshot_log_bytes),
            log_tail_bytes: self.log_tail_bytes.unwrap_or(default.log_tail_bytes),
            features: self
                .simulated_version
                .as_ref()
                .map_or(default.features, |version| Features::simulated(version == "new")),
            clock_keyspace: self.clock_keyspace(),
            ..*default
        }
    }
    fn raft(&self) -> anyhow::Result<raft::Options> {
        let default = raft::Options::default();
        let tick = self.heartbeat_ms.map_or(default.tick, Duration::from_millis);
        let default_timeout = default.tick * u32::try_from(default.election_ticks)?;
        let timeout = self.election_timeout_ms.map_or(default_timeout, Duration::from_millis);
        let ticks = timeout.as_millis().checked_div(tick.as_millis()).unwrap_or(0);
        if ticks < ELECTION_HEARTBEATS_MIN {
            bail!(
                "the election timeout of {} ms is too short for a heartbeat interval of {} ms: use at least \
                 {ELECTION_HEARTBEATS_MIN} times the interval",
                timeout.as_millis(),
                tick.as_millis()
            );
        }
        let election_ticks = usize::try_from(ticks)?;
        let lease = match self.reads {
            Reads::Lease => tick * LEASE_HEARTBEATS,
            Reads::Quorum => Duration::ZERO,
        };
        Ok(raft::Options { tick, election_ticks, lease, ..default })
    }
}

/// Checks the origin of a web page. Browsers send none with a path, so it would never match.
fn origin(text: &str) -> Result<String, &'static str> {
    let host = text.split_once("://").map(|(_, host)| host);
    if matches!(text, "" | "*") || host.is_some_and(|host| !host.is_empty() && !host.contains(['/', ' '])) {
        return Ok(text.to_owned());
    }
    Err("expected * or a scheme and a host without a path, such as https://shop.example:8443")
}

/// Parses PARTITION=ADDRESS.
fn partition_address(text: &str) -> Result<(u32, SocketAddr), String> {
    let (partition, address) =
        text.split_once('=').ok_or("use PARTITION=ADDRESS, for example 0=[::]:5677")?;
    let partition =
        partition.parse().map_err(|_| format!("invalid partition \"{partition}\": use a number"))?;
    let address = address.parse().map_err(|_| format!("invalid address \"{address}\": use IP:PORT"))?;
    Ok((partition, address))
}

/// Exits as soon as standard input is closed. This is as safe as a crash: no acknowledged write is lost.
fn exit_with_parent() -> anyhow::Result<()> {
    std::thread::Builder::new().name("parent".to_owned()).spawn(|| {
        let mut buffer = [0; 64];
        while std::io::stdin().lock().read(&mut buffer).is_ok_and(|read| read > 0) {}
        // No message: standard error ended with the parent process.
        std::process::exit(1);
    })?;
    Ok(())
}

/// Runs a node until SIGTERM or SIGINT, then transfers its leaderships and stops.
pub(crate) fn run(mut arguments: Arguments) -> anyhow::Result<()> {
    if arguments.exit_with_parent {
        exit_with_parent()?;
    }
    let declared = arguments.read_group_file()?;
    arguments.check_plain_text()?;
    let metrics_listen = Some(arguments.metrics_address());
    let (raft, etcd_settings) = (arguments.raft()?, arguments.etcd_settings(declared.is_some())?);
    let config = Config::new(&arguments.name, &arguments.data_dir);
    let replica = arguments.replica(&config.replica);
    let config = Config {
        protocol: arguments.protocol.into(),
        raft,
        replica,
        volume_dir: arguments.volume_dir,
        client_listen: arguments.client_listen,
        peer_listen: arguments.peer_listen,
        admin_listen: arguments.admin_listen,
        metrics_listen,
        client_address: arguments.client_address,
        peer_address: arguments.peer_address,
        partition_addresses: arguments.partition_addresses,
        tls_dir: arguments.tls_dir,
        client_access: arguments.client_access.into(),
        audit: arguments.audit.into(),
        wal_segment_bytes: arguments.wal_segment_bytes,
        backup: arguments.backup.settings()?,
        restore_from: arguments.backup.source()?,
        ..config
    };
    let verifier = Verifier::of(&config, arguments.backup.verify_interval());
    let runtime = Builder::new_current_thread().enable_all().build()?;
    // Dropped first, so that their threads never use a runtime that has ended.
    let replica_threads = arguments.replica_threads.or((!arguments.in_set).then_some(0));
    let replicas = own_runtime("replicas", replica_threads, default_replica_threads)?;
    let connections = own_runtime("connections", arguments.connection_threads, default_connection_threads)?;
    let mut hosting = Hosting::default();
    [hosting.connections, hosting.replicas] =
        [&connections, &replicas].map(|it| Some(it.as_ref()?.handle().clone()));
    (hosting.is_in_set, hosting.shares_state_limit) = (arguments.in_set, arguments.shared_state_limit);
    hosting.balances_leaders = arguments.balance_leaders.unwrap_or(arguments.in_set);
    if let Some(declared) = &declared {
        declared.configure(&config.name, &mut hosting);
    }
    runtime.block_on(async {
        let mut terminate =
            SignalReceiver::new(SignalKind::terminate()).context("cannot wait for SIGTERM")?;
        let mut interrupt = SignalReceiver::new(SignalKind::interrupt()).context("cannot wait for SIGINT")?;
        let mut node = Node::start_with(config, hosting).await?;
        if let Some(declared) = &declared
            && !declared.wait_for_data(&node, [&mut terminate, &mut interrupt]).await?
        {
            node.stop().await;
            return Ok(());
        }
        if let Some(address) = arguments.etcd_listen {
            let history = Duration::from_secs(3_600 * u64::from(arguments.etcd_history_hours));
            let options = etcd::Options {
                keyspace: arguments.etcd_keyspace,
                port: address.port(),
                history: Some(history).filter(|history| !history.is_zero()),
            };
            etcd::serve(&mut node, address, options, etcd_settings).await?;
        }
        for (partition, address) in arguments.atomix_2019_listen {
            let routes = |primitives| atomix_2019::routes(primitives, partition);
            node.add_plain_text_gateway(address, "atomix-2019", routes).await?;
        }
        let signal = until_signal(&node, declared.as_ref(), verifier, [&mut terminate, &mut interrupt]).await;
        tracing::info!("received {signal}, stopping");
        node.stop().await;
        Ok(())
    })
}

/// Follows the sets in the group file and verifies the backup until a signal arrives, and returns its name.
async fn until_signal(
    node: &Node,
    declared: Option<&Declared>,
    verifier: Option<Verifier>,
    [terminate, interrupt]: [&mut SignalReceiver; 2],
) -> &'static str {
    let follow = async {
        match declared {
            Some(declared) => declared.follow_sets(node).await,
            None => std::future::pending().await,
        }
    };
    let verify = async {
        match verifier {
            Some(verifier) => verifier.run(node).await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        never = verify => match never {},
        () = terminate.recv() => "SIGTERM",
        () = interrupt.recv() => "SIGINT",
        never = follow => match never {},
    }
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, FromArgMatches as _};
    use synod_api::v1alpha1::{ProtocolOptions, ReadConfirmation};

    use super::*;

    #[test]
    fn reads_of_the_custom_resource_select_the_lease() {
        for (reads, lease_ms) in [(ReadConfirmation::Lease, 200), (ReadConfirmation::Quorum, 0)] {
            let words = ["node", "--name", "a", "--data-dir", "data", "--reads", reads.as_str()];
            let matches = Arguments::augment_args(clap::Command::new("node")).try_get_matches_from(words);
            let arguments = Arguments::from_arg_matches(&matches.unwrap()).unwrap();
            assert_eq!(arguments.raft().unwrap().lease, Duration::from_millis(lease_ms));
        }
    }

    #[test]
    fn connections_get_their_own_threads_with_three_or_more_cores() {
        assert_eq!([1, 2, 3, 8, 9, 64].map(default_connection_threads), [0, 0, 2, 7, 8, 8]);
    }

    /// The defaults of the custom resource, of this command and of its help are the same.
    #[test]
    fn defaults_match_custom_resource_and_help() {
        let raft = raft::Options::default();
        let replica = replica::Options::default();
        let election_timeout = raft.tick * u32::try_from(raft.election_ticks).unwrap();
        let mut expected = ProtocolOptions::default();
        expected.heartbeat_ms = u32::try_from(raft.tick.as_millis()).unwrap();
        expected.election_timeout_ms = u32::try_from(election_timeout.as_millis()).unwrap();
        expected.snapshot_log_bytes = replica.snapshot_log_bytes;
        expected.log_tail_bytes = replica.log_tail_bytes;
        assert_eq!(ProtocolOptions::default(), expected);
        assert_eq!(raft.lease, raft.tick * LEASE_HEARTBEATS);
        let help =
            Arguments::augment_args(clap::Command::new("node").term_width(0)).render_long_help().to_string();
        let ProtocolOptions { heartbeat_ms, election_timeout_ms, snapshot_log_bytes, log_tail_bytes, .. } =
            expected;
        for default in [heartbeat_ms.into(), election_timeout_ms.into(), snapshot_log_bytes, log_tail_bytes] {
            assert!(help.contains(&format!("[default: {default}]")), "{default}: {help}");
        }
    }
}
