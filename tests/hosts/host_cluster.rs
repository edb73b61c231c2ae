//! The group under test on isolated hosts: three nodes, each a `synod node` process, with a network and disks that can
//! fail.

use std::path::Path;
use std::process::Stdio;
use std::time::{SystemTime, UNIX_EPOCH};

use futures::future::try_join_all;
use synod_client::Result;
use synod_client::admin::{BootstrapRequest, Member, ReplicaName};
use synod_tests::running::{Host, Register, protocol, raise_feature_level};
use synod_types::{FeatureLevel, PartitionId, slot_count};
use tokio::process::Child;
use tokio::time::{sleep, timeout};

use crate::links::{Network, address};
use crate::view::{GROUP, NodeAddress, PARTITIONS, POLL_INTERVAL, TIMEOUT, View};

pub(crate) const NODES: usize = 3;

/// The host with the test itself and all clients. It is separate from the hosts of the nodes.
pub(crate) const CLIENTS: usize = NODES;

/// The configuration of the cluster.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Options {
    /// The size of each node's volume in bytes; `None` for no limit.
    pub(crate) volume_bytes: Option<u64>,
    /// Additional arguments of each node.
    pub(crate) arguments: &'static [&'static str],
    /// Whether the partitions start at the first feature level, instead of the latest one.
    pub(crate) is_first_level: bool,
}

/// A running group. Fields are dropped in this order.
pub(crate) struct HostCluster {
    nodes: Vec<Option<Child>>,
    pub(crate) network: Network,
    pub(crate) hosts: Vec<Host>,
    pub(crate) view: View,
    options: Options,
    dir: tempfile::TempDir,
}

/// Runs a test on the clients' host, with a group that is ready.
pub(crate) fn run_on_hosts(options: Options, test: impl AsyncFnOnce(&mut HostCluster) + Send) {
    let dir = tempfile::tempdir().unwrap();
    let host = |number: usize| {
        let volume_bytes = options.volume_bytes.filter(|_| number != CLIENTS);
        Host::start(&dir.path().join(number.to_string()), volume_bytes)
    };
    let hosts: Vec<_> = (0..=CLIENTS).map(host).collect();
    let network = Network::between(&hosts);
    let nodes = (0..NODES).map(|number| NodeAddress {
        name: name(number),
        client: format!("{}:5678", address(number)),
        admin: format!("{}:5681", address(number)),
    });
    let view = View { controller: None, nodes: nodes.collect() };
    // A thread cannot leave a network namespace that it has joined, so use a new thread.
    let run = move || {
        hosts[CLIENTS].join_network();
        let admins = view.nodes.iter().map(|node| (node.name.clone(), node.admin.clone())).collect();
        let _register =
            (protocol() == "Log").then(|| Register::start(format!("default/{GROUP}"), PARTITIONS, admins));
        let mut cluster =
            HostCluster { nodes: (0..NODES).map(|_| None).collect(), network, hosts, view, options, dir };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            cluster.begin().await;
            test(&mut cluster).await;
        });
    };
    let ended = std::thread::scope(|scope| scope.spawn(run).join());
    ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
}

fn name(node: usize) -> String {
    format!("node-{node}")
}

impl HostCluster {
    /// Starts all nodes and bootstraps every partition.
    async fn begin(&mut self) {
        for node in 0..NODES {
            self.start(node);
        }
        timeout(TIMEOUT, async {
            while let Err(error) = self.bootstrap().await {
                assert!(error.is_retryable(), "{error}");
                sleep(POLL_INTERVAL).await;
            }
        })
        .await
        .expect("the nodes did not start in time");
        self.view.wait_until_healthy().await;
        if !self.options.is_first_level {
            self.raise_feature_level().await;
        }
    }

    /// Raises every partition to the latest feature level, as the operator does. Waits until all replicas have it.
    pub(crate) async fn raise_feature_level(&self) {
        let admins: Vec<_> = self.view.admins().into_iter().map(|(_, admin)| admin).collect();
        for partition in (0..PARTITIONS as u32).map(PartitionId) {
            raise_feature_level(&admins, ReplicaName { group: &format!("default/{GROUP}"), partition }).await;
        }
        let raised = self.view.wait_for("all replicas have the latest feature level", |seen| {
            let raised = seen.iter().filter(|seen| seen.replica.feature_level == FeatureLevel::LATEST.get());
            (raised.count() == NODES * PARTITIONS).then_some(())
        });
        raised.await;
    }

    async fn bootstrap(&self) -> Result<()> {
        let (admins, group) = (self.view.admins(), format!("default/{GROUP}"));
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        let partitions = PARTITIONS as u32;
        for partition in 0..partitions {
            let replica = ReplicaName { group: &group, partition: PartitionId(partition) };
            let prepared = try_join_all(admins.iter().map(|(_, admin)| admin.prepare(replica))).await?;
            let members = prepared.iter().enumerate().map(|(node, prepared)| Member {
                id: prepared.member.get(),
                node: name(node),
                peer_address: format!("{}:5680", address(node)),
                client_address: format!("{}:5678", address(node)),
                role: 0,
            });
            let request = BootstrapRequest {
                group: group.clone(),
                partition,
                members: members.collect(),
                partitions,
                slots: slot_count(partitions).unwrap(),
                limits: None,
                bootstrapped_ms: u64::try_from(now.as_millis()).unwrap(),
                accept_quorum: 0,
            };
            try_join_all(admins.iter().map(|(_, admin)| admin.bootstrap(request.clone()))).await?;
        }
        Ok(())
    }

    /// Starts a node that is not running.
    pub(crate) fn start(&mut self, node: usize) {
        let address = address(node);
        let listen = |port: u16| format!("{address}:{port}");
        let log = std::fs::File::options().create(true).append(true).open(self.log(node)).unwrap();
        let (program, arguments) = crate::versions::program(self.options.arguments);
        let mut command = self.hosts[node].command(&program);
        command.args(["node", "--exit-with-parent", "--name", &name(node), "--data-dir"]);
        command.arg(self.hosts[node].data_dir());
        command.args(["--protocol", &protocol().to_lowercase()]);
        command.args(["--client-listen", &listen(5678), "--peer-listen", &listen(5680)]);
        command.args(["--admin-listen", &listen(5681), "--metrics-listen", &listen(9090)]).args(arguments);
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log).kill_on_drop(true);
        self.nodes[node] = Some(command.spawn().unwrap());
    }

    /// Restarts a node, and all later ones, with other arguments.
    pub(crate) async fn restart_with(&mut self, node: usize, arguments: &'static [&'static str]) {
        self.kill(node).await;
        self.start_with(node, arguments);
    }

    /// Starts a node that is not running, and all later ones, with other arguments.
    pub(crate) fn start_with(&mut self, node: usize, arguments: &'static [&'static str]) {
        self.options.arguments = arguments;
        self.start(node);
    }

    /// Kills the process of a node.
    pub(crate) async fn kill(&mut self, node: usize) {
        let mut child = self.nodes[node].take().unwrap();
        child.kill().await.unwrap();
    }

    /// The node that leads a partition.
    pub(crate) async fn leader(&self, partition: u32) -> usize {
        let leader = self.view.leader(partition).await;
        self.view.nodes().position(|name| name == leader).unwrap()
    }

    fn log(&self, node: usize) -> std::path::PathBuf {
        self.dir.path().join(node.to_string()).join("log")
    }
}

impl Drop for HostCluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            (0..NODES).for_each(|node| show_end(&name(node), &self.log(node)));
        }
    }
}

/// Prints the last lines of a node's log.
fn show_end(name: &str, log: &Path) {
    const LINES: usize = 40;
    let text = std::fs::read_to_string(log).unwrap_or_default();
    let lines: Vec<_> = text.lines().collect();
    let end = &lines[lines.len().saturating_sub(LINES)..];
    println!("-- last log lines of {name}:\n{}", end.join("\n"));
}
