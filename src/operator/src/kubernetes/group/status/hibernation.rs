//! The status of a group that hibernates or resumes. Pure.

use synod_api::conditions::{HIBERNATED, reasons};
use synod_api::v1alpha1::{MemberRole, PartitionPhase, PartitionStatus};

use super::{Report, truncated};
use crate::kubernetes::condition::NewCondition;
use crate::kubernetes::group::obstacle::ObstacleKind;
use crate::kubernetes::group::plan::hibernation;

/// What users and clients are told.
pub(crate) const HIBERNATION_MESSAGE: &str =
    "the group is hibernated: to start it, set spec.hibernated to false";

impl Report<'_> {
    pub(crate) fn is_resuming(&self) -> bool {
        hibernation::is_resuming(self, self.now)
    }

    /// The condition `Hibernated`, if the group has it. `is_ready`: all members are.
    pub(crate) fn hibernated(&self, is_ready: bool) -> Option<NewCondition> {
        let mut replicas = self.sets.iter().flat_map(|set| &set.replicas);
        if self.is_hibernated && replicas.all(|replica| replica.pod.is_none()) {
            Some(NewCondition::new(HIBERNATED, true, reasons::HIBERNATED, HIBERNATION_MESSAGE))
        } else if self.is_hibernated || self.group.spec.hibernated {
            let pending = self.obstacles.get(ObstacleKind::Pending).unwrap_or_default();
            Some(NewCondition::new(HIBERNATED, false, reasons::HIBERNATING, truncated(pending)))
        } else {
            let resuming = NewCondition::new(HIBERNATED, false, reasons::RESUMING, "the pods are starting");
            (self.is_resuming() && !is_ready).then_some(resuming)
        }
    }
}

/// The partitions as they were last seen, with stopped members. These have no addresses, so clients report the message at once.
pub(crate) fn stopped(mut partitions: Vec<PartitionStatus>) -> Vec<PartitionStatus> {
    for partition in &mut partitions {
        // The other phases say that this group has never seen a leader, which protects kept volumes.
        if matches!(partition.phase, PartitionPhase::Serving | PartitionPhase::Electing) {
            partition.phase = PartitionPhase::QuorumLost;
        }
        partition.leader = None;
        for member in &mut partition.members {
            member.role = MemberRole::Unknown;
            member.ready = false;
            member.lag = 0;
            member.endpoint = None;
            member.message = Some("hibernated".to_owned());
        }
    }
    partitions
}
