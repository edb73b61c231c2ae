//! A running group as seen from outside.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use synod_client::admin::{Admin, Phase, Replica, Role};
use synod_client::resolver::FixedResolver;
use synod_client::{Client, Group};
use synod_harness::{DEADLINE, eventually};

use crate::running::Dev;

pub const PARTITIONS: usize = 3;
pub const GROUP: &str = "sample";

const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// The addresses of a group with three partitions and three replicas each.
#[derive(Clone, Debug)]
pub struct View {
    /// The host:port of the controller; `None` if clients get the addresses of the nodes directly.
    pub controller: Option<String>,
    pub nodes: Vec<NodeAddress>,
}

/// The name of a node, and its host:port for clients and for administrators.
#[derive(Clone, Debug)]
pub struct NodeAddress {
    pub name: String,
    pub client: String,
    pub admin: String,
}

/// The status of a replica as reported by a node.
#[derive(Debug)]
pub struct Seen {
    pub node: String,
    pub replica: Replica,
}

impl View {
    /// The first group of a `synod dev`.
    pub fn of(dev: &Dev) -> Self {
        let address = |port: u16| format!("127.0.0.1:{port}");
        let nodes = dev.state().groups.remove(0).nodes.into_iter().map(|node| NodeAddress {
            name: node.name,
            client: address(node.ports.client),
            admin: address(node.ports.admin),
        });
        Self { controller: Some(dev.controller_address()), nodes: nodes.collect() }
    }

    /// A client of the group. Its timeout is that of the test, so that few outcomes remain unknown.
    pub async fn client(&self) -> (Client, Group) {
        let builder = Client::builder().request_timeout(DEADLINE);
        let builder = match &self.controller {
            Some(controller) => builder.controller(format!("http://{controller}")),
            None => {
                let endpoints = self.nodes.iter().map(|node| &node.client);
                builder.resolver(FixedResolver::new("default", GROUP, PARTITIONS as u32, endpoints).unwrap())
            }
        };
        let client = builder.build().await.unwrap();
        let group = client.group(GROUP).await.unwrap();
        (client, group)
    }

    /// The names of the nodes.
    pub fn nodes(&self) -> impl Iterator<Item = String> {
        self.nodes.iter().map(|node| node.name.clone())
    }

    /// The admin service of each node.
    pub fn admins(&self) -> Vec<(String, Admin)> {
        self.nodes.iter().map(|node| (node.name.clone(), Admin::new(&node.admin).unwrap())).collect()
    }

    /// The status of all replicas. Waits for a response of every node.
    pub async fn replica_statuses(&self) -> Vec<Seen> {
        let mut seen = Vec::new();
        for (node, admin) in self.admins() {
            let status = eventually(&format!("{node} responds"), async || admin.status().await).await;
            seen.extend(status.replicas.into_iter().map(|replica| Seen { node: node.clone(), replica }));
        }
        seen
    }

    /// Waits until the status of the replicas on the nodes that respond satisfies a condition.
    pub async fn wait_for<T>(&self, what: &str, mut find: impl FnMut(&[Seen]) -> Option<T>) -> T {
        let start = Instant::now();
        eventually(what, async || {
            // The time grows, because a slow node looks like one that is paused or cut off.
            let seen = replica_statuses_within(&self.admins(), STATUS_TIMEOUT + start.elapsed() / 4).await;
            find(&seen).ok_or(seen)
        })
        .await
    }

    /// The node that leads a partition.
    pub async fn leader(&self, partition: u32) -> String {
        self.wait_for(&format!("a leader of partition {partition}"), |seen| {
            let leads =
                |seen: &&Seen| seen.replica.partition == partition && seen.replica.role() == Role::Leader;
            seen.iter().filter(leads).max_by_key(|seen| seen.replica.term).map(|seen| seen.node.clone())
        })
        .await
    }

    /// Waits until every replica is running, is a member, and has a leader.
    pub async fn wait_until_healthy(&self) {
        self.wait_for("every replica runs", |seen| {
            let running = seen.iter().filter(|seen| {
                let Replica { leader, members, configuration, .. } = &seen.replica;
                let has_all_backups = configuration.as_ref().is_none_or(|known| known.members.len() == 3);
                seen.replica.phase() == Phase::Running
                    && *leader != 0
                    && members.len() == 3
                    && has_all_backups
            });
            let nodes: BTreeSet<_> = seen.iter().map(|seen| &seen.node).collect();
            (running.count() == 3 * PARTITIONS && nodes.len() == 3).then_some(())
        })
        .await;
    }
}

/// The status of all replicas on nodes that respond.
pub async fn replica_statuses(admins: &[(String, Admin)]) -> Vec<Seen> {
    replica_statuses_within(admins, STATUS_TIMEOUT).await
}

async fn replica_statuses_within(admins: &[(String, Admin)], timeout: Duration) -> Vec<Seen> {
    let ask = admins.iter().map(async |(node, admin)| {
        let status = tokio::time::timeout(timeout, admin.status()).await;
        let replicas = status.ok().and_then(Result::ok).map(|status| status.replicas).unwrap_or_default();
        replicas.into_iter().map(|replica| Seen { node: node.clone(), replica }).collect::<Vec<_>>()
    });
    futures::future::join_all(ask).await.into_iter().flatten().collect()
}
