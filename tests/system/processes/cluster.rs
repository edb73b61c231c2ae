//! The group under test: three partitions with three replicas each, on three nodes of one `synod dev`.

use std::path::PathBuf;

use rustix::process::{Pid, Signal, kill_process};
use synod_harness::eventually;
use synod_tests::running::{Dev, is_running, protocol};
use synod_tests::workload::view::{GROUP, PARTITIONS, View};

/// A running group and its data directory.
pub(crate) struct Cluster {
    dir: tempfile::TempDir,
    spec: String,
    dev: Dev,
    pub(crate) view: View,
}

impl Cluster {
    /// Starts a group and waits until it is ready. `options` are those of the protocol under test.
    pub(crate) async fn start(options: &str) -> Self {
        Self::with_protocol(protocol(), options).await
    }

    pub(crate) async fn with_protocol(protocol: &str, options: &str) -> Self {
        Self::with_spec(protocol, options, PARTITIONS, "").await
    }

    /// As [`Cluster::start`], with one partition and these limits.
    pub(crate) async fn with_one_partition(options: &str, limits: &str) -> Self {
        Self::with_spec(protocol(), options, 1, limits).await
    }

    async fn with_spec(protocol: &str, options: &str, partitions: usize, limits: &str) -> Self {
        let protocol = format!("{{type: {protocol}, {}: {{{options}}}}}", protocol.to_lowercase());
        let spec =
            format!("partitions: {partitions}, replicas: 3, limits: {{{limits}}}, protocol: {protocol}");
        let dir = tempfile::tempdir().unwrap();
        let dev = Dev::with_group(dir.path(), GROUP, &spec, &[]).await;
        Self { view: View::of(&dev), dir, spec, dev }
    }

    /// The data directory of a node.
    pub(crate) fn node_dir(&self, node: &str) -> PathBuf {
        self.dev.group_dir(GROUP).join(node)
    }

    pub(crate) fn pid(&self, node: &str) -> Option<Pid> {
        self.dev.node_pid(GROUP, node)
    }

    /// Kills the processes of several nodes at the same time, and waits until new ones have replaced them.
    pub(crate) async fn kill(&self, nodes: &[String]) {
        let mut pids = Vec::new();
        for node in nodes {
            pids.push(eventually("the node is running", async || self.pid(node)).await);
        }
        for pid in &pids {
            kill_process(*pid, Signal::KILL).unwrap();
        }
        for (node, old) in nodes.iter().zip(pids) {
            eventually("the node is restarted", async || self.pid(node).is_some_and(|pid| pid != old)).await;
        }
    }

    /// Kills all processes, including the supervisor, and restarts everything.
    pub(crate) async fn kill_all(self) -> Self {
        let Self { dir, spec, mut dev, view } = self;
        // The supervisor must not restart the nodes.
        dev.signal(Signal::STOP);
        let pids: Vec<_> = view.nodes().filter_map(|node| dev.node_pid(GROUP, &node)).collect();
        assert_eq!(pids.len(), view.nodes.len(), "every node must be running");
        for pid in &pids {
            kill_process(*pid, Signal::KILL).unwrap();
        }
        dev.signal(Signal::KILL);
        dev.ended().await;
        eventually("all nodes have ended", async || pids.iter().all(|pid| !is_running(*pid))).await;
        let dev = Dev::with_group(dir.path(), GROUP, &spec, &[]).await;
        Self { dir, spec, dev, view }
    }
}

/// The maximum resident memory of a process since its start.
pub(crate) fn peak_memory_kb(pid: Pid) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", pid.as_raw_nonzero())).unwrap();
    let line = status.lines().find(|line| line.starts_with("VmHWM:")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse().unwrap()
}
