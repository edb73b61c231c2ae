//! A partition: one replicated log with its members. They run on the pods of one [node set](super::node_set), or of two during a
//! move.

use std::collections::BTreeMap;
use std::fmt::Debug;

use synod_controller::decide::usage::Usage;
use synod_controller::membership::{BootstrapConfiguration, Node, Nodes, Observation, Replica, Step};
use synod_controller::sets::Placement;
use synod_proto::admin::v1::BackupStatus;
use synod_types::PartitionId;

use super::node_set::SetId;

/// The configuration of a partition, what its replicas report, and its plan.
#[derive(Clone, Debug)]
pub(crate) struct Partition {
    pub(crate) id: PartitionId,
    /// The bootstrap configuration, `None` before the bootstrap, or why it cannot be read.
    pub(crate) configuration: Result<Option<BootstrapConfiguration>, String>,
    /// Its members, and the nodes that can have one.
    pub(crate) observation: Observation,
    pub(crate) usage: Usage,
    /// The connections to these nodes.
    pub(crate) nodes: Nodes,
    /// The Synod version of each node that responds.
    pub(crate) versions: BTreeMap<String, String>,
    /// Why a TLS handshake with a node has failed.
    pub(crate) tls_error: Option<String>,
    /// Set if the partitions share sets.
    pub(crate) placement: Option<Placement>,
    /// The state of the backup, by the nodes that report one.
    pub(crate) backups: BTreeMap<String, BackupStatus>,
    /// The planned step for its members.
    pub(crate) step: Step,
}

impl Partition {
    /// A partition whose replicas have not reported yet.
    pub(crate) fn new(
        id: PartitionId,
        configuration: Result<Option<BootstrapConfiguration>, String>,
    ) -> Self {
        Self {
            id,
            configuration,
            observation: Observation::default(),
            usage: Usage::default(),
            nodes: Nodes::default(),
            versions: BTreeMap::new(),
            tls_error: None,
            placement: None,
            backups: BTreeMap::new(),
            step: Step::Nothing,
        }
    }

    /// The bootstrap configuration, if it exists and can be read.
    pub(crate) fn stored_configuration(&self) -> Option<&BootstrapConfiguration> {
        self.configuration.as_ref().ok()?.as_ref()
    }

    /// The state of the backup, as its leader reports it.
    pub(crate) fn backup(&self) -> Option<&BackupStatus> {
        self.backups.get(&self.observation.leader()?.0.name)
    }

    /// Whether it has a member on a set, or is about to get one.
    pub(crate) fn is_on(&self, set: SetId) -> bool {
        let placement = self.placement.as_ref();
        placement.map_or(SetId::home_of(self.id) == set, |placement| placement.hosts.contains(&set.get()))
    }

    /// The set that has most of its voters.
    pub(crate) fn serving_set(&self) -> SetId {
        self.placement.as_ref().map_or(SetId::home_of(self.id), |placement| SetId(placement.serving))
    }

    /// Whether it is on its way to another set.
    pub(crate) fn changes_sets(&self) -> bool {
        self.placement.as_ref().is_some_and(Placement::is_moving)
    }

    /// The error of TLS, if no pod responds.
    pub(crate) fn rejected_certificate(&self) -> Option<&str> {
        self.tls_error.as_deref().filter(|_| self.versions.is_empty())
    }

    /// Whether members change places: to another set, or between the pods of one.
    pub(crate) fn is_moving(&self) -> bool {
        let exchanges = self.observation.leader().is_some_and(|(_, leader)| {
            let votes = |node: &Node| leader.members.iter().any(|it| it.votes && it.node == node.name);
            let has = |desired| {
                self.observation.nodes.iter().any(|it| it.desired == desired && votes(it) != desired)
            };
            has(true) && has(false)
        });
        exchanges || self.changes_sets()
    }
}

/// The partitions that a set hosts.
pub(crate) fn hosted(partitions: &[Partition], set: SetId) -> impl Iterator<Item = &Partition> + Clone {
    partitions.iter().filter(move |partition| partition.is_on(set))
}

/// The replica that says most about the process of a node: it works if any replica runs.
pub(crate) fn typical_replica<'a>(
    hosted: impl Iterator<Item = &'a Partition>,
    node: &str,
) -> Option<&'a Replica> {
    let replicas = hosted.filter_map(|partition| Some(&partition.observation.node(node)?.replica));
    replicas.min_by_key(|replica| match replica {
        Replica::Running(_) => 0,
        Replica::Stalled { .. } | Replica::Failed { .. } => 1,
        Replica::Unreachable | Replica::Waiting { .. } | Replica::Uninitialized => 2,
    })
}
