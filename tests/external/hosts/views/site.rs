//! `synod dev` and Prometheus on one isolated host. Groups on plain machines have no console.

use std::path::{Path, PathBuf};

use synod_tests::running::{Dev, Host, Node, binary};
use synod_types::SlotTable;

use super::prometheus;
use crate::view::{GROUP, PARTITIONS, View};

/// A running group whose nodes each have a volume. Fields are dropped in this order.
pub(super) struct Site {
    pub(super) dev: Dev,
    pub(super) host: Host,
    pub(super) nodes: Vec<Node>,
    pub(super) view: View,
}

/// Runs a test in the network of the host, with these additional fields in the spec of the group.
pub(super) fn run_on_site(spec: &str, test: impl AsyncFnOnce(&Site) + Send) {
    // A build can need the real network.
    binary();
    // A thread cannot leave a network namespace that it has joined, so use a new thread.
    let run = move || {
        let dir = tempfile::tempdir().unwrap();
        let host = Host::start(dir.path(), None);
        host.join_network();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let site = Site::start(host, dir.path(), spec).await;
            let _prometheus = prometheus::start(dir.path(), &site.nodes);
            test(&site).await;
        });
    };
    let ended = std::thread::scope(|scope| scope.spawn(run).join());
    ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
}

/// Runs a script in a directory of a host.
pub(super) fn shell(host: &Host, dir: &Path, script: &str) {
    let mut command = host.command(Path::new("sh"));
    command.arg("-ec").arg(format!("cd \"$0\"; {script}")).arg(dir);
    assert!(command.status().unwrap().success(), "{script}");
}

impl Site {
    async fn start(host: Host, dir: &Path, spec: &str) -> Self {
        // The rules of a fault must come before the one for local addresses.
        shell(&host, dir, "ip link set lo up; ip rule add pref 2 lookup local; ip rule del pref 0");
        // A new `synod dev` rejects existing directories of nodes, so the data moves to the volumes after a first run.
        let spec = format!("partitions: {PARTITIONS}, replicas: 3, etcd: {{}}, {spec}");
        let first = Dev::with_group(dir, GROUP, &spec, &[]).await;
        let (nodes, group_dir) = (first.state().groups.remove(0).nodes, first.group_dir(GROUP));
        first.stop().await;
        for Node { name, .. } in &nodes {
            let mount = format!("mv {name} old; mkdir {name}; mount -t tmpfs -o size=1G synod {name}");
            shell(&host, &group_dir, &format!("{mount}; cp -a --sparse=never old/. {name}; rm -r old"));
        }
        let dev = Dev::start_on(&host, &host.data_dir(), &[dir.join("group.yaml").to_str().unwrap()]);
        dev.wait_for_stdout("Press Ctrl-C to stop").await;
        // Clients reach a controller from one thread of the process, which stays in the network of the first test.
        Self { view: View { controller: None, ..View::of(&dev) }, dev, host, nodes }
    }

    /// The volume of a node, as seen on the host.
    pub(super) fn volume(&self, node: usize) -> PathBuf {
        self.dev.group_dir(GROUP).join(&self.nodes[node].name)
    }

    /// The node that leads the partition of etcd's keyspace.
    pub(super) async fn etcd_leader(&self) -> usize {
        let partition = SlotTable::new(PARTITIONS as u32).unwrap().partition_of(b"etcd");
        let leader = self.view.leader(partition.get()).await;
        self.nodes.iter().position(|node| node.name == leader).unwrap()
    }
}
