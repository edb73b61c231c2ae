//! What one reconciliation knows about a group. Each stage adds to it.

use synod_api::v1alpha1::{CanaryStatus, PartitionGroup};
use synod_controller::sets::Layout;

use super::Scope;
use super::apply::certificates::Certificates;
use super::apply::revocations::Revocations;
use super::node_set::NodeSet;
use super::observe::upgrade::UpgradeCheck;
use super::obstacle::{ObstacleKind, Obstacles};
use super::partition::Partition;
use super::plan::hibernation;

/// A group with its node sets and partitions, what they report, and their plans.
pub(crate) struct GroupState<'a> {
    pub(crate) scope: Scope,
    pub(crate) group: &'a PartitionGroup,
    /// In the order of their IDs. There are as many as partitions, but set N need not host partition N.
    pub(crate) sets: Vec<NodeSet>,
    /// In the order of their IDs.
    pub(crate) partitions: Vec<Partition>,
    pub(crate) obstacles: Obstacles,
    pub(crate) certificates: Certificates,
    pub(crate) revocations: Revocations,
    pub(crate) upgrade: UpgradeCheck,
    /// Set if the partitions share sets.
    pub(crate) layout: Option<Layout>,
    /// The next value of `status.canary`.
    pub(crate) canary: Option<CanaryStatus>,
    /// Whether the volumes change their storage class in place from now on, because spare pods find no room.
    pub(crate) gives_up_spares: bool,
    /// A node that has the current pod template, and does not work.
    pub(crate) failing: Option<String>,
    /// Whether the pods are stopped for `spec.hibernated`, or stop now.
    pub(crate) is_hibernated: bool,
}

impl<'a> GroupState<'a> {
    pub(crate) fn new(
        scope: Scope,
        group: &'a PartitionGroup,
        sets: Vec<NodeSet>,
        partitions: Vec<Partition>,
    ) -> Self {
        Self {
            is_hibernated: hibernation::has_begun(group, &sets),
            scope,
            group,
            sets,
            partitions,
            obstacles: Obstacles::default(),
            certificates: Certificates::default(),
            revocations: Revocations::default(),
            upgrade: UpgradeCheck::default(),
            layout: None,
            canary: None,
            gives_up_spares: false,
            failing: None,
        }
    }

    /// Whether the operator only reports the status, and renews certificates.
    pub(crate) fn is_read_only(&self) -> bool {
        self.group.spec.paused || self.obstacles.has(ObstacleKind::InvalidSpec)
    }

    /// Whether each partition can be on any set.
    pub(crate) const fn is_shared(&self) -> bool {
        self.layout.is_some()
    }
}
