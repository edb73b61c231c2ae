//! The group under test on isolated hosts: three nodes, each a `synod node` process, with a network and disks that can
//! fail.

use synod_harness::{Addresses, NodeProcess, ProcessGroup};
use synod_tests::running::{Host, Register, protocol};
use synod_types::FeatureLevel;

use crate::links::{Network, address};
use crate::view::{GROUP, NodeAddress, PARTITIONS, View};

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
    /// The feature level at which the partitions start; `None` for the latest one.
    pub(crate) feature_level: Option<FeatureLevel>,
}

/// A running group. Fields are dropped in this order.
pub(crate) struct HostCluster {
    group: ProcessGroup,
    pub(crate) network: Network,
    pub(crate) hosts: Vec<Host>,
    pub(crate) view: View,
    options: Options,
    _dir: tempfile::TempDir,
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
    let mut group = ProcessGroup::default();
    group.settings.partitions = PARTITIONS as u32;
    group.settings.feature_level = options.feature_level.unwrap_or(FeatureLevel::LATEST);
    for node in 0..NODES {
        let [client, peer, admin] = [5678, 5680, 5681].map(|port| (address(node), port).into());
        group.ports.insert(node, Addresses { client, peer, admin });
    }
    let nodes = group.ports.iter().map(|(node, ports)| NodeAddress {
        name: format!("node-{node}"),
        client: ports.client.to_string(),
        admin: ports.admin.to_string(),
    });
    let view = View { controller: None, nodes: nodes.collect() };
    // A thread cannot leave a network namespace that it has joined, so use a new thread.
    let run = move || {
        hosts[CLIENTS].join_network();
        let admins = view.nodes.iter().map(|node| (node.name.clone(), node.admin.clone())).collect();
        let _register =
            (protocol() == "Log").then(|| Register::start(format!("default/{GROUP}"), PARTITIONS, admins));
        let mut cluster = HostCluster { group, network, hosts, view, options, _dir: dir };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            cluster.begin().await;
            test(&mut cluster).await;
        });
    };
    let ended = std::thread::scope(|scope| scope.spawn(run).join());
    ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
}

impl HostCluster {
    /// Starts all nodes and bootstraps every partition.
    async fn begin(&mut self) {
        for node in 0..NODES {
            self.start(node);
        }
        for partition in 0..PARTITIONS as u32 {
            self.group.bootstrap(partition).await;
        }
        self.view.wait_until_healthy().await;
    }

    /// Raises every partition to the latest feature level, as the operator does. Waits until all replicas have it.
    pub(crate) async fn raise_feature_level(&self) {
        self.group.raise_feature_level().await;
        self.wait_for_feature_level(FeatureLevel::LATEST).await;
    }

    /// Waits until all replicas have exactly this feature level.
    pub(crate) async fn wait_for_feature_level(&self, level: FeatureLevel) {
        let what = format!("all replicas have feature level {}", level.get());
        let reached = self.view.wait_for(&what, |seen| {
            let at_level = seen.iter().filter(|seen| seen.replica.feature_level == level.get());
            (at_level.count() == NODES * PARTITIONS).then_some(())
        });
        reached.await;
    }

    /// Starts a node that is not running.
    pub(crate) fn start(&mut self, node: usize) {
        let (program, arguments) = crate::versions::program(self.options.arguments);
        let mut command = self.group.config(node);
        command.program = self.hosts[node].command(&program);
        command.place.data_dir = self.hosts[node].data_dir();
        command.arguments.push(format!("--protocol={}", protocol().to_lowercase()));
        command.arguments.extend(arguments.iter().map(ToString::to_string));
        self.group.nodes.insert(node, NodeProcess::spawn(command));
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
        self.group.stop(node).await;
    }

    /// The node that leads a partition.
    pub(crate) async fn leader(&self, partition: u32) -> usize {
        let leader = self.view.leader(partition).await;
        self.view.nodes().position(|name| name == leader).unwrap()
    }
}
