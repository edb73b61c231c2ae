//! Replicas of a partition that share a Kubernetes node or a zone, and therefore fail together. Pure.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use synod_types::PartitionId;

use super::observe::{Location, ObservedPartition};
use super::{Scope, replacement};
use synod_controller::internal::membership::tolerated_failures;

/// Something that fails as a whole.
#[derive(Clone, Copy)]
pub(super) enum Domain {
    Node,
    Zone,
}

impl Domain {
    pub(super) const fn noun(self) -> &'static str {
        match self {
            Self::Node => "Kubernetes node",
            Self::Zone => "zone",
        }
    }

    fn of(self, location: &Location) -> Option<&str> {
        match self {
            Self::Node => Some(&location.node),
            Self::Zone => location.zone.as_deref(),
        }
    }
}

/// A partition that tolerates the loss of fewer domains than replicas.
pub(super) struct Sharing<'a> {
    /// How many domains it can lose.
    pub(super) tolerated: usize,
    partition: PartitionId,
    domain: Domain,
    /// The domain with the most voters.
    name: &'a str,
    /// The sets and ordinals of these voters.
    ordinals: Vec<(PartitionId, u32)>,
}

impl<'a> Sharing<'a> {
    /// The partition that tolerates the loss of the fewest domains.
    pub(super) fn worst(observed: &'a [ObservedPartition], domain: Domain) -> Option<Self> {
        let all =
            (0..).zip(observed).filter_map(|(id, observed)| Self::of(PartitionId(id), observed, domain));
        all.min_by_key(|sharing| sharing.tolerated)
    }

    fn of(partition: PartitionId, observed: &'a ObservedPartition, domain: Domain) -> Option<Self> {
        let replicas = tolerated_failures(&observed.observation)?;
        let (_, leader) = observed.observation.leader()?;
        let mut domains: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for voter in leader.members.iter().filter(|member| member.votes) {
            let is_running = observed.observation.node(&voter.node).is_some_and(|it| it.running().is_some());
            if is_running
                && let Some(location) = observed.locations.get(&voter.node)
                && let Some(name) = domain.of(location)
            {
                domains.entry(name).or_default().push(location.pod);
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
        (tolerated < replicas).then_some(Self { tolerated, partition, domain, name, ordinals })
    }

    /// For example "zone a has 2 replicas of partition 0".
    pub(super) fn describe(&self) -> String {
        let Self { domain, name, ordinals, partition, .. } = self;
        format!("{} {name} has {} replicas of partition {partition}", domain.noun(), ordinals.len())
    }
}

/// The problem, with the fix, if the loss of one Kubernetes node can stop a partition that tolerates the loss of a replica.
pub(super) fn shared_node(scope: &Scope, observed: &[ObservedPartition]) -> Option<String> {
    let sharing = Sharing::worst(observed, Domain::Node).filter(|sharing| sharing.tolerated == 0)?;
    let (set, ordinal) = *sharing.ordinals.iter().max()?;
    let command = replacement::command(scope, set, ordinal, observed)?;
    Some(format!(
        "{}, which stops if the node fails: when another node can run a replica, delete pod {}; if its volume is \
         local, replace the member with {command}",
        sharing.describe(),
        synod_api::names::pod(&scope.name, set, ordinal)
    ))
}
