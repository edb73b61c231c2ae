//! The feature level at which a partition starts.
//!
//! Only a partition that starts at a level with epochs begins one. A later raise must not, because an upgrade keeps the cluster ID.
//! Its numbers must follow the clock before its first client arrives, or they are below those of a group that it replaces.

use synod_api::v1alpha1::PartitionGroupSpec;
use synod_types::{Feature, FeatureLevel, PastFeature};

use crate::membership::{BootstrapConfiguration, NewMember, Observation, Replica};

/// The levels with features that must be in effect from the first entry on, the latest first.
const FROM_THE_START: [FeatureLevel; 2] = [Feature::TokensByClock.level(), PastFeature::Epochs.level()];

impl BootstrapConfiguration {
    /// Lets the partition start at the highest such level that the spec allows and all initial members support. A member that was
    /// just bootstrapped has decided it for the others.
    #[must_use]
    pub fn with_first_level(self, spec: &PartitionGroupSpec, observation: &Observation) -> Self {
        let supports = |member: &NewMember, level| {
            let replica = observation.node(&member.node).map(|node| &node.replica);
            matches!(replica, Some(Replica::Waiting { supported_level, .. }) if *supported_level >= level)
        };
        // Not `feature_level_max`: a restore with `featureLevel: 3` selects the numbering of revisions from before epochs.
        let is_allowed =
            |level: FeatureLevel| spec.feature_level.is_none_or(|highest| highest >= level.get());
        let first = FROM_THE_START.into_iter().find(|&level| match observation.running().next() {
            _ if self.initial_members.is_empty() => false,
            // A leader raises a partition to this level by itself, so it does not show where the partition has started.
            Some((_, first)) if first.feature_level == FeatureLevel::OLDEST_SERVED => {
                level <= first.feature_level && is_allowed(level)
            }
            Some((_, first)) => level <= first.feature_level,
            None => is_allowed(level) && self.initial_members.iter().all(|member| supports(member, level)),
        });
        Self { feature_level: first.map(FeatureLevel::get), ..self }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json, to_value};
    use synod_types::{Limits, MemberId, PartitionId};

    use super::*;
    use crate::membership::Running;
    use crate::membership::scenario::observation;

    #[test]
    fn partition_starts_with_an_epoch_only_if_no_older_release_needs_to_read_it() {
        let waiting = |level| Replica::Waiting {
            member: MemberId(1),
            problem: String::new(),
            supported_level: FeatureLevel(level),
        };
        let running =
            |level| Replica::Running(Running { feature_level: FeatureLevel(level), ..Running::default() });
        for (first, held, members, expected) in [
            (waiting(6), None, 2, Some(6)),
            (waiting(6), Some(5), 2, Some(4)),
            (running(6), None, 2, Some(6)),
            (waiting(4), None, 2, Some(4)),
            (waiting(5), Some(4), 2, Some(4)),
            (waiting(4), Some(3), 2, None),
            (waiting(0), None, 2, None),
            (running(1), None, 2, None),
            (running(4), Some(3), 2, Some(4)),
            (running(5), Some(3), 2, None),
            (running(5), Some(5), 2, Some(4)),
            (running(4), None, 0, None),
        ] {
            let mut observed = observation("a=waiting:1 b=waiting:2", "");
            (observed.nodes[0].replica, observed.nodes[1].replica) = (first, waiting(6));
            let spec: PartitionGroupSpec =
                from_value(json!({"partitions": 1, "featureLevel": held})).unwrap();
            let initial = observed.nodes.iter().take(members).map(|node| node.new_member(MemberId(1)));
            let new = BootstrapConfiguration::new(initial.collect(), 1, &Limits::default(), 7).unwrap();
            let new = new.with_first_level(&spec, &observed);
            assert_eq!(new.feature_level, expected, "{held:?} {observed:?}");
            assert_eq!(to_value(&new).unwrap().get("featureLevel").is_some(), expected.is_some());
            let request = new.request("default/sample", PartitionId(0));
            assert_eq!(request.members.len(), if expected.is_some() { 0 } else { members });
        }
    }
}
