//! Replicas of a partition that share a Kubernetes node or a zone, and therefore fail together. Pure.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use synod_api::conditions::reasons;
use synod_api::v1alpha1::PartitionGroupSpec;
use synod_controller::membership::{Location, tolerated_failures};
use synod_types::PartitionId;

use crate::kubernetes::group::Scope;
use crate::kubernetes::group::node_set::{SetId, parse_pod};
use crate::kubernetes::group::partition::Partition;
use crate::kubernetes::group::plan::replacement;

/// Something that fails as a whole.
#[derive(Clone, Copy)]
pub(crate) enum Domain {
    Node,
    Zone,
}

impl Domain {
    pub(crate) const fn noun(self) -> &'static str {
        match self {
            Self::Node => "Kubernetes node",
            Self::Zone => "zone",
        }
    }

    fn of(self, location: &Location) -> Option<&str> {
        match self {
            Self::Node => location.host.as_deref(),
            Self::Zone => location.zone.as_deref(),
        }
    }
}

/// A partition that tolerates the loss of fewer domains than replicas.
pub(crate) struct Sharing<'a> {
    /// How many domains it can lose.
    pub(crate) tolerated: usize,
    partition: PartitionId,
    domain: Domain,
    /// The domain with the most voters.
    name: &'a str,
    /// The sets and ordinals of these voters.
    ordinals: Vec<(SetId, u32)>,
}

impl<'a> Sharing<'a> {
    /// The partition that tolerates the loss of the fewest domains.
    pub(crate) fn worst(partitions: &'a [Partition], domain: Domain) -> Option<Self> {
        let all = partitions.iter().filter_map(|partition| Self::of(partition, domain));
        all.min_by_key(|sharing| sharing.tolerated)
    }

    fn of(observed: &'a Partition, domain: Domain) -> Option<Self> {
        let replicas = tolerated_failures(&observed.observation)?;
        let (_, leader) = observed.observation.leader()?;
        let mut domains: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for voter in leader.members.iter().filter(|member| member.votes) {
            if let Some(node) = observed.observation.node(&voter.node).filter(|it| it.running().is_some())
                && let Some(name) = domain.of(&node.location)
            {
                domains.entry(name).or_default().extend(parse_pod(&node.name));
            }
        }
        let mut domains: Vec<_> = domains.into_iter().collect();
        domains.sort_by_key(|(_, ordinals)| Reverse(ordinals.len()));
        let mut lost = 0;
        let tolerated = domains.iter().position(|(_, ordinals)| {
            lost += ordinals.len();
            lost > replicas
        })?;
        let (name, ordinals) = domains.into_iter().next()?;
        (tolerated < replicas).then_some(Self { tolerated, partition: observed.id, domain, name, ordinals })
    }

    /// For example "zone a has 2 replicas of partition 0".
    pub(crate) fn describe(&self) -> String {
        let Self { domain, name, ordinals, partition, .. } = self;
        format!("{} {name} has {} replicas of partition {partition}", domain.noun(), ordinals.len())
    }
}

/// The reason and the message, with the fix, if the loss of one Kubernetes node or zone can stop a partition that tolerates the loss
/// of a replica. A zone counts only in a cluster that has three, and not if the spec might keep all pods in one.
pub(crate) fn problem(
    scope: &Scope,
    spec: &PartitionGroupSpec,
    partitions: &[Partition],
    zones: usize,
) -> Option<(&'static str, String)> {
    let worst = |domain| Sharing::worst(partitions, domain).filter(|sharing| sharing.tolerated == 0);
    let selects_nodes =
        spec.pod.as_ref().is_some_and(|pod| !pod.node_selector.is_empty() || pod.affinity.is_some());
    let is_avoidable =
        |it: &Sharing<'_>| zones >= 3 && !(selects_nodes && it.ordinals.len() == spec.replicas as usize);
    let sharing = worst(Domain::Node).or_else(|| worst(Domain::Zone).filter(is_avoidable))?;
    let (reason, noun, volume) = match sharing.domain {
        Domain::Node => (reasons::SHARED_NODE, "node", "is local"),
        Domain::Zone => (reasons::SHARED_ZONE, "zone", "cannot leave the zone"),
    };
    let (set, ordinal) = *sharing.ordinals.iter().max()?;
    let command = replacement::command(scope, set, ordinal, partitions)?;
    let message = format!(
        "{}, which stops if the {noun} fails: when another {noun} can run a replica, delete pod {}; if its volume {volume}, \
         replace the member with {command}",
        sharing.describe(),
        scope.pod(set, ordinal)
    );
    Some((reason, message))
}
