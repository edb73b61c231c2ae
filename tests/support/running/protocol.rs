//! The replication protocol under test.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use synod_controller::membership::register::{self, Poller};
use synod_controller::membership::{AdminChannel, Nodes};
use synod_protocol::ProtocolKind;

/// The protocol that `SYNOD_TEST_PROTOCOL` selects, as in manifests. Defaults to Raft.
pub fn protocol() -> &'static str {
    let Ok(name) = std::env::var("SYNOD_TEST_PROTOCOL") else { return "Raft" };
    let found = ["Raft", "Log", "Paxos"].into_iter().find(|protocol| protocol.eq_ignore_ascii_case(&name));
    found.expect("SYNOD_TEST_PROTOCOL must be raft, log or paxos")
}

/// The same protocol as [`protocol`], for nodes and simulations in this process.
pub fn protocol_kind() -> ProtocolKind {
    match protocol() {
        "Log" => ProtocolKind::Log,
        "Paxos" => ProtocolKind::Paxos,
        _ => ProtocolKind::Raft,
    }
}

/// The register for nodes that run protocol `Log` without `synod dev`. It is in memory, and ends when it is dropped.
pub struct Register {
    incomplete_polls: Arc<AtomicU64>,
}

impl Register {
    /// Starts the register of a group ("namespace/name"). `admins` has the name and the admin address of each node.
    pub fn start(group: String, partitions: usize, admins: Vec<(String, String)>) -> Self {
        let incomplete_polls = Arc::new(AtomicU64::new(0));
        let shared = Arc::downgrade(&incomplete_polls);
        let serve = async move {
            let mut nodes = Nodes::default();
            for (name, address) in &admins {
                nodes.insert(name, AdminChannel::new(address).unwrap());
            }
            let (nodes, mut poller, mut stored) = (vec![nodes; partitions], Poller::default(), Vec::new());
            while let Some(incomplete_polls) = shared.upgrade() {
                let observations = poller.poll(&group, &nodes).await;
                stored = register::next(&stored, &observations);
                register::report(&group, &stored, &observations, &nodes).await;
                let is_incomplete =
                    stored.iter().any(|stored| (1..admins.len()).contains(&stored.members.len()));
                incomplete_polls.fetch_add(is_incomplete.into(), Ordering::Relaxed);
            }
        };
        std::thread::spawn(|| {
            tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(serve)
        });
        Self { incomplete_polls }
    }

    /// A number that grows while a replica is excluded from its configuration.
    pub fn incomplete_polls(&self) -> u64 {
        self.incomplete_polls.load(Ordering::Relaxed)
    }
}
