//! The status of a group that hibernates or resumes. Pure.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::SignedDuration;
use synod_api::conditions::{HIBERNATED, reasons};
use synod_api::v1alpha1::PartitionStatus;
use synod_api::{MemberRole, PartitionPhase};

use super::{Report, truncated};
use crate::kubernetes::condition::{NewCondition, find};
use crate::kubernetes::group::obstacle::ObstacleKind;

/// What users and clients are told.
pub(crate) const HIBERNATION_MESSAGE: &str =
    "the group is hibernated: to start it, set spec.hibernated to false";

/// After this time, partitions that have not resumed count as an outage.
const RESUME_TIME: SignedDuration = SignedDuration::from_mins(4);

impl Report<'_> {
    /// Whether the pods of a hibernated group were started a moment ago.
    pub(crate) fn is_resuming(&self) -> bool {
        let last = self.group.status.as_ref().and_then(|status| find(&status.conditions, HIBERNATED));
        let is_recent = |it: &Condition| {
            it.status == "True" || self.now.duration_since(it.last_transition_time.0) < RESUME_TIME
        };
        !self.is_hibernated && !self.group.spec.hibernated && last.is_some_and(is_recent)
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
