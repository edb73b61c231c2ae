//! The options of `synod dev`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use synod_controller::service::GroupKey;

use super::ports::Scheme;

/// Run groups on this host without Kubernetes, for development and tests.
///
/// The files contain PartitionGroup and Primitive manifests, in the same format as for Kubernetes. Other kinds are
/// skipped with a note, for example a RoleBinding. Without files, a group named "sample" with 3 partitions and 3 replicas is started.
///
/// Each replica of a group runs as a node, a separate process that hosts one replica of every partition. With spec.sets, each
/// node set has such nodes for its partitions. A node that crashes is restarted. A node that loses its data rejoins the group as a new member.
///
/// All data is in the data directory and survives restarts. Connections are not encrypted, even if the manifests
/// configure TLS, except with --etcd-tls-dir. Press Ctrl-C to stop all groups.
#[derive(clap::Args)]
#[command(after_long_help = EXAMPLES)]
pub struct Arguments {
    /// YAML or JSON files with PartitionGroup and Primitive manifests, directories of such files, or - to read standard input.
    #[arg(value_name = "FILES")]
    files: Vec<PathBuf>,

    /// Data directory.
    #[arg(long, value_name = "DIR", env = "SYNOD_DEV_DATA_DIR", default_value = ".synod")]
    data_dir: PathBuf,

    /// IP address to listen on. Every process that can reach it has full access to all groups.
    #[arg(long, value_name = "IP", default_value_t = IpAddr::V4(Ipv4Addr::LOCALHOST))]
    listen: IpAddr,

    /// First port to use instead of the standard ports. Applies only to new groups.
    #[arg(long, value_name = "PORT", conflicts_with = "ports")]
    port_base: Option<u16>,

    /// Choice of ports for new groups [default: standard].
    #[arg(long, value_name = "MODE")]
    ports: Option<PortChoice>,

    /// Port of the web console. If it is in use, or 0, the console takes a free port [default: see below].
    #[arg(long, value_name = "PORT")]
    console_port: Option<u16>,

    /// Directory with ca.crt, tls.crt and tls.key for the ports of etcd clients [default: no TLS].
    ///
    /// Client certificates are optional, unless spec.etcd.access is Certificate. They must be signed by ca.crt, and their
    /// common name is the etcd user.
    #[arg(long, value_name = "DIR")]
    etcd_tls_dir: Option<PathBuf>,

    /// Directory with the Secrets that spec.backup and spec.bootstrap name: a directory for each, with a file for each entry.
    #[arg(long, value_name = "DIR", default_value = "secrets")]
    secrets_dir: PathBuf,

    /// Bring back a deleted group. `synod dev` prints the directory when it deletes a group.
    #[arg(long, value_name = "DIR")]
    restore: Option<PathBuf>,

    /// Stop all groups when standard input closes. A test holds a pipe to it, so that the groups end even if the test is killed.
    #[arg(long, env = "SYNOD_DEV_UNTIL_STDIN_CLOSES", value_parser = clap::builder::FalseyValueParser::new())]
    until_stdin_closes: bool,

    /// Print the logs of the nodes.
    #[arg(long, short)]
    verbose: bool,
}

/// The values of `--ports`.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum PortChoice {
    /// The ports in the table below
    Standard,
    /// Free ports, which the group then keeps
    Auto,
}

const EXAMPLES: &str = "\
Ports:
  purpose                 standard     with --port-base B
  controller              5679         B + 1
  web console             5676         B + 7  (or a free port)
  node N: clients         5678 + 10 N  B + 10 N
  node N: other nodes     5680 + 10 N  B + 10 N + 2
  node N: administrators  5681 + 10 N  B + 10 N + 3
  node N: metrics         9090 + 10 N  B + 10 N + 4  (or a free port)
  node N: etcd clients    2379 + 10 N  B + 10 N + 5  (if the manifest has spec.etcd)
  partition N: Atomix     5677 + 10 N  B + 10 N + 6  (if the manifest has spec.atomix2019)

  N counts the nodes or partitions of all groups, from 0. The ports of a group cannot be changed.
  Administrators must be on this host, whatever --listen is.

Data directory:
  state.yaml                        specs, ports and bootstrap configurations
  <namespace>/<group>/node-<N>/     data of a node, which rejoins as a new member if you delete it
  <namespace>/<group>/node-<N>.log  log of the node
  <namespace>/<group>/node-<N>.pid  process ID of the node, which is restarted if you kill it

Examples:
  synod dev
  synod dev config/samples/partitiongroup.yaml config/samples/primitive.yaml
  synod dev --data-dir /tmp/synod --ports auto

Exit codes:
  0    stopped
  1    error of this host, for example a port in use
  2    invalid files
  130  nodes killed after a second Ctrl-C";

/// The validated options of `synod dev`.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) files: Vec<PathBuf>,
    /// Absolute path.
    pub(crate) data_dir: PathBuf,
    pub(crate) listen: IpAddr,
    /// `None` if no option sets it.
    pub(crate) scheme: Option<Scheme>,
    pub(crate) console_port: Option<u16>,
    pub(crate) etcd_tls_dir: Option<PathBuf>,
    /// Absolute path.
    pub(crate) secrets_dir: PathBuf,
    /// The directory of a deleted group to bring back.
    pub(crate) restore: Option<PathBuf>,
    pub(crate) until_stdin_closes: bool,
    pub(crate) verbose: bool,
    /// The path of this binary, which the nodes run as well.
    pub(crate) executable: PathBuf,
}

impl Settings {
    pub(crate) fn new(arguments: Arguments) -> anyhow::Result<Self> {
        let Arguments {
            files,
            data_dir,
            listen,
            port_base,
            ports,
            console_port,
            etcd_tls_dir,
            secrets_dir,
            restore,
            until_stdin_closes,
            verbose,
        } = arguments;
        if let Some(dir) = &etcd_tls_dir {
            synod_node::check_tls_dir(dir).map_err(|error| anyhow::anyhow!("{error}"))?;
        }
        let chosen = ports.map(|choice| match choice {
            PortChoice::Standard => Scheme::Standard,
            PortChoice::Auto => Scheme::Auto,
        });
        let data_dir = std::path::absolute(&data_dir)
            .with_context(|| format!("invalid path of the data directory: \"{}\"", data_dir.display()))?;
        let secrets_dir = std::path::absolute(secrets_dir).context("invalid path in --secrets-dir")?;
        let executable = std::env::current_exe().context("cannot find the path of this program")?;
        let scheme = port_base.map(Scheme::From).or(chosen);
        Ok(Self {
            files,
            data_dir,
            listen,
            scheme,
            console_port,
            etcd_tls_dir,
            secrets_dir,
            restore,
            until_stdin_closes,
            verbose,
            executable,
        })
    }

    /// Returns the IP address that members and clients use for the nodes.
    pub(crate) fn host(&self) -> IpAddr {
        match self.listen {
            IpAddr::V4(ip) if ip.is_unspecified() => IpAddr::V4(Ipv4Addr::LOCALHOST),
            IpAddr::V6(ip) if ip.is_unspecified() => IpAddr::V6(Ipv6Addr::LOCALHOST),
            ip => ip,
        }
    }

    /// Returns the host:port that members and clients use for a port.
    pub(crate) fn address(&self, port: u16) -> String {
        SocketAddr::new(self.host(), port).to_string()
    }

    /// Returns the host:port at which a node serves administrators. They need no certificate, so the address is always a
    /// loopback address.
    pub(crate) fn admin_address(&self, port: u16) -> SocketAddr {
        let host = match self.host() {
            ip if ip.is_loopback() => ip,
            IpAddr::V4(_) => IpAddr::V4(Ipv4Addr::LOCALHOST),
            IpAddr::V6(_) => IpAddr::V6(Ipv6Addr::LOCALHOST),
        };
        SocketAddr::new(host, port)
    }

    /// Returns the directory of a group.
    pub(crate) fn group_dir(&self, (namespace, name): &GroupKey) -> PathBuf {
        self.data_dir.join(namespace).join(name)
    }

    /// Returns the data directory of a node.
    pub(crate) fn node_dir(&self, group: &GroupKey, node: &str) -> PathBuf {
        self.group_dir(group).join(node)
    }

    /// Returns the log file of a node. It is outside the directory of the node, which can be deleted.
    pub(crate) fn node_log(&self, group: &GroupKey, node: &str) -> PathBuf {
        self.group_dir(group).join(format!("{node}.log"))
    }

    /// Returns the file that contains the process ID of a node while it runs.
    pub(crate) fn node_pid(&self, group: &GroupKey, node: &str) -> PathBuf {
        self.group_dir(group).join(format!("{node}.pid"))
    }

    /// Returns the data directory for messages, relative to the working directory if possible.
    pub(crate) fn shown_data_dir(&self) -> String {
        let here = std::env::current_dir().unwrap_or_default();
        let shown: &Path = self.data_dir.strip_prefix(here).unwrap_or(&self.data_dir);
        shown.display().to_string()
    }
}
