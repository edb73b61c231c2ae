//! Conditions of a group. Pure.

use std::collections::BTreeSet;

use synod_api::conditions::{self, reasons};
use synod_api::v1alpha1::{PartitionPhase, PartitionStatus, TlsType};
use synod_controller::decide::status::{self, lost_data, state_pressure, storage_pressure};
use synod_controller::membership::{Action, Step, snapshot_problems, state_difference};
use synod_controller::message::{Problem, join_names, summarize};
use synod_controller::sets::Resource;

use super::access::access_controlled;
use super::{
    Report, all_have_leaders, any_bootstrapping, cannot_start, hibernation, placement, truncated, verdict,
};
use crate::kubernetes::condition::NewCondition;
use crate::kubernetes::group::apply::certificates::Certificates;
use crate::kubernetes::group::node_set::SetId;
use crate::kubernetes::group::obstacle::ObstacleKind;
use crate::kubernetes::group::partition::Partition;
use crate::kubernetes::group::plan::rollout::Rollout;
use crate::kubernetes::group::plan::{limits, storage_class};

impl Report<'_> {
    pub(crate) fn conditions(
        &self,
        is_ready: bool,
        problems: &[Problem],
        partitions: &[PartitionStatus],
    ) -> Vec<NewCondition> {
        let mut differences = self.problems_of(state_difference);
        differences.retain(|difference| !problems.contains(difference));
        let snapshot_problems = self.problems_of(snapshot_problems);
        // Pod problems come first, then snapshot problems.
        let lead = self.pod_problem(partitions).unwrap_or_default();
        let message = summarize(&lead, &[differences.as_slice(), &snapshot_problems, problems].concat());
        let only_raises_level = self.only_raises_level(problems);
        let reason = if only_raises_level { reasons::ROLLING } else { self.reason(partitions) };
        // A move adds a member before it removes one.
        let only_moves = reason == reasons::MOVING
            && partitions.iter().all(|it| {
                it.members.iter().filter(|it| it.ready).count() >= self.group.spec.replicas as usize
            });
        let degraded = self.degraded(
            is_ready || only_raises_level || only_moves || reason == reasons::RESUMING,
            partitions,
            reason,
            message.clone(),
        );
        let quorum_lost = self.quorum_lost(reason, problems, partitions);
        let rejected = match self.obstacles.get(ObstacleKind::InvalidSpec) {
            Some(problem) => {
                NewCondition::new(conditions::SPEC_REJECTED, true, reasons::INVALID_SPEC, truncated(problem))
            }
            None if let Some(refusal) = self.layout.as_ref().and_then(|layout| layout.refusal.as_ref()) => {
                NewCondition::new(conditions::SPEC_REJECTED, true, reasons::TOO_FEW_SETS, truncated(refusal))
            }
            None => NewCondition::new(conditions::SPEC_REJECTED, false, reasons::RECONCILED, ""),
        };
        let paused = if self.group.spec.paused {
            let message = "the operator only renews certificates while spec.paused is true";
            NewCondition::new(conditions::PAUSED, true, reasons::PAUSED_BY_SPEC, message)
        } else {
            NewCondition::new(conditions::PAUSED, false, reasons::RECONCILED, "")
        };
        let certificates_ready = self.certificates_ready();
        let spec = &self.group.spec;
        let access = access_controlled(&spec.security, spec.atomix_2019.is_some(), spec.etcd.as_ref());
        let (pressure, advice) = state_pressure(self.partitions.iter().map(|it| {
            (&it.observation, it.serving_set().find(&self.sets).and_then(|set| limits::advice(spec, set)))
        }));
        let (storage, warning) =
            storage_pressure(self.partitions.iter().map(|it| (&it.observation, &it.usage)));
        let (pressure, advice) = self.with_advice(Resource::Memory, pressure, advice);
        let (storage, warning) = self.with_advice(Resource::Volume, storage, warning);
        // `kubectl get` shows only the message of this condition.
        let full = [(pressure, &advice), (storage, &warning)].into_iter().filter(|it| it.0 == reasons::FULL);
        let mut if_ready = "all members are ready".to_owned();
        status::append(&mut if_ready, full.map(|(_, text)| text.clone()));
        // The partitions of a node have the same notice about its ports.
        let notices = self.partitions.iter().filter_map(|it| it.usage.gateway_notice());
        status::append(&mut if_ready, BTreeSet::from_iter(notices));
        status::append(&mut if_ready, self.partitions.iter().find_map(|it| it.usage.overload()));
        let ready = self.ready(is_ready, reason, if is_ready { truncated(&if_ready) } else { message });
        let progressing = self.progressing(partitions);
        vec![
            ready,
            progressing,
            degraded,
            quorum_lost,
            NewCondition::new(conditions::STATE_PRESSURE, pressure != reasons::RECONCILED, pressure, advice),
            NewCondition::new(conditions::STORAGE_PRESSURE, storage != reasons::RECONCILED, storage, warning),
            certificates_ready,
            access,
            rejected,
            paused,
        ]
    }

    fn quorum_lost(
        &self,
        reason: &str,
        problems: &[Problem],
        partitions: &[PartitionStatus],
    ) -> NewCondition {
        let lost = partitions.iter().zip(&self.partitions).filter(|(status, partition)| {
            (status.phase == PartitionPhase::QuorumLost || cannot_start(status, partition))
                && partition.rejected_certificate().is_none()
        });
        let lost: Vec<_> = lost.map(|(status, _)| status.id.to_string()).collect();
        if lost.is_empty() {
            return NewCondition::new(conditions::QUORUM_LOST, false, reasons::RECONCILED, "");
        }
        let lead = format!("partitions without quorum: {}", join_names(&lost));
        NewCondition::new(conditions::QUORUM_LOST, true, reason, summarize(&lead, problems))
    }

    /// The reason and the message of a condition about a resource, with what the sets need of it.
    fn with_advice(
        &self,
        resource: Resource,
        reason: &'static str,
        message: String,
    ) -> (&'static str, String) {
        let advice = self
            .layout
            .as_ref()
            .and_then(|layout| layout.advice.as_ref())
            .filter(|it| it.resource == resource);
        let Some(advice) = advice else { return (reason, message) };
        let of_set = status::reason(advice.pressure);
        let reason =
            [reasons::FULL, reasons::ABOVE_85_PERCENT].into_iter().find(|it| [reason, of_set].contains(it));
        let separator = if message.is_empty() { "" } else { "; " };
        (reason.unwrap_or(of_set), truncated(&format!("{}{separator}{message}", advice.message)))
    }

    fn ready(&self, is_ready: bool, reason: &'static str, message: String) -> NewCondition {
        // These states cannot end while the operator is kept from acting.
        let waits_for_operator = !is_ready && verdict::patience(reason).is_none();
        let ready = match self.unapplied() {
            _ if waits_for_operator && let Some(error) = self.obstacles.get(ObstacleKind::WriteFailed) => {
                NewCondition::new(conditions::READY, false, reasons::CANNOT_WRITE, truncated(error))
            }
            Some((reasons::NOT_APPLIED, cause)) if waits_for_operator => {
                NewCondition::new(conditions::READY, false, reasons::NOT_APPLIED, cause)
            }
            _ if !is_ready => NewCondition::new(conditions::READY, false, reason, message),
            Some((reason, message)) => NewCondition::new(conditions::READY, false, reason, message),
            None if self.is_hibernated => NewCondition::new(
                conditions::READY,
                true,
                reasons::HIBERNATED,
                hibernation::HIBERNATION_MESSAGE,
            ),
            None => NewCondition::new(conditions::READY, true, reasons::RECONCILED, message),
        };
        match &self.certificates.problem {
            _ if let Some(problem) = self.obstacles.kept_volumes() => {
                NewCondition::new(conditions::READY, false, reasons::VOLUMES_KEPT, truncated(problem))
            }
            // The missing certificate is the only reason why these replicas do not start.
            Some(problem) if !self.certificates.without_certificate.is_empty() => {
                NewCondition::new(conditions::READY, false, reasons::CERTIFICATE_REJECTED, truncated(problem))
            }
            _ if let Some(problem) = self.rejected_certificate() => NewCondition::new(
                conditions::READY,
                false,
                reasons::CERTIFICATE_REJECTED,
                truncated(&problem),
            ),
            _ => ready,
        }
    }

    /// `reason` and `message` are those of a group that is not ready.
    fn degraded(
        &self,
        is_ready: bool,
        partitions: &[PartitionStatus],
        reason: &'static str,
        message: String,
    ) -> NewCondition {
        let differences = self.problems_of(state_difference);
        let snapshot_problems = self.problems_of(snapshot_problems);
        match (
            self.obstacles.get(ObstacleKind::WriteFailed),
            self.obstacles.get(ObstacleKind::VolumeNotExpanded),
        ) {
            _ if let Some(problem) = self.deleted_claim() => {
                NewCondition::new(conditions::DEGRADED, true, reasons::VOLUMES_DELETED, truncated(&problem))
            }
            _ if let Some(problem) = &self.surroundings.stale_cache => {
                NewCondition::new(conditions::DEGRADED, true, reasons::STALE_CACHE, truncated(problem))
            }
            (Some(error), _) => {
                NewCondition::new(conditions::DEGRADED, true, reasons::CANNOT_WRITE, truncated(error))
            }
            _ if !differences.is_empty() => NewCondition::new(
                conditions::DEGRADED,
                true,
                reasons::STATES_DIFFER,
                summarize("", &differences),
            ),
            _ if let Some(lost) = lost_data(self.partitions.iter().map(|it| &it.usage)) => {
                NewCondition::new(conditions::DEGRADED, true, reasons::DATA_LOST, lost)
            }
            _ if !is_ready && all_have_leaders(partitions) => {
                NewCondition::new(conditions::DEGRADED, true, reason, message)
            }
            (_, Some(problem)) => NewCondition::new(
                conditions::DEGRADED,
                true,
                reasons::VOLUMES_NOT_EXPANDED,
                truncated(problem),
            ),
            _ if is_ready && !snapshot_problems.is_empty() => NewCondition::new(
                conditions::DEGRADED,
                true,
                reasons::SNAPSHOTS_FAILED,
                summarize("", &snapshot_problems),
            ),
            // The members of a move share nodes for a moment, and the advice would delete one of them.
            _ if is_ready
                && !self.partitions.iter().any(Partition::is_moving)
                && let Some((reason, problem)) = placement::problem(
                    &self.scope,
                    &self.group.spec,
                    &self.partitions,
                    self.surroundings.zones,
                ) =>
            {
                NewCondition::new(conditions::DEGRADED, true, reason, truncated(&problem))
            }
            _ if let Some(problem) =
                storage_class::problem(&self.scope, &self.group.spec, &self.sets, &self.partitions) =>
            {
                NewCondition::new(conditions::DEGRADED, true, reasons::VOLUMES_NOT_MOVED, truncated(&problem))
            }
            _ if let Some(problem) = &self.surroundings.shared_service => {
                NewCondition::new(conditions::DEGRADED, true, reasons::SHARED_SERVICE, problem)
            }
            _ => NewCondition::new(conditions::DEGRADED, false, reasons::RECONCILED, ""),
        }
    }

    fn certificates_ready(&self) -> NewCondition {
        let condition = |is_true, reason, message: &str| {
            NewCondition::new(conditions::CERTIFICATES_READY, is_true, reason, truncated(message))
        };
        let Certificates { problem, without_certificate, .. } = &self.certificates;
        match problem {
            _ if self.group.spec.security.tls.tls_type == TlsType::PlainText => condition(
                true,
                reasons::PLAIN_TEXT,
                "connections are not encrypted, because spec.security.tls.type is PlainText",
            ),
            Some(problem) if without_certificate.is_empty() => condition(
                false,
                reasons::CERTIFICATE_REJECTED,
                &format!("{problem}; replicas keep the last valid certificate"),
            ),
            Some(problem) => condition(false, reasons::CERTIFICATE_REJECTED, problem),
            None if let Some(problem) = self.rejected_certificate() => {
                condition(false, reasons::CERTIFICATE_REJECTED, &problem)
            }
            None if let Some(problem) = &self.certificates.unloaded => {
                condition(false, reasons::CERTIFICATE_REJECTED, problem)
            }
            None if let Some(expiry) = &self.certificates.expiry => {
                condition(without_certificate.is_empty(), reasons::CERTIFICATE_EXPIRING, expiry)
            }
            None if without_certificate.is_empty() => {
                condition(true, reasons::RECONCILED, "every replica has a valid certificate")
            }
            None => {
                condition(false, reasons::BOOTSTRAPPING, "waiting for the operator to issue certificates")
            }
        }
    }

    fn progressing(&self, partitions: &[PartitionStatus]) -> NewCondition {
        if let Some(message) = self
            .next_move()
            .filter(|_| !self.is_hibernated && self.sets.iter().all(|set| set.rollout.is_idle()))
        {
            return NewCondition::new(conditions::PROGRESSING, true, reasons::MOVING, truncated(&message));
        }
        let of_plan = |partition: &Partition| {
            // Messages call a set by the partition in its name.
            let set = SetId::home_of(partition.id).find(&self.sets)?;
            let (reason, message) = match (&partition.step, &set.rollout) {
                (Step::Bootstrap { .. }, _) => (reasons::BOOTSTRAPPING, "bootstrapping"),
                (Step::Act { action: Action::Recover { .. }, reason }, _) => {
                    (reasons::RECOVERING, reason.as_str())
                }
                (Step::Act { action: Action::SetLimits { .. }, .. }, _) => return None,
                (Step::Act { reason, .. }, _) if any_bootstrapping(partitions) => {
                    (reasons::BOOTSTRAPPING, reason.as_str())
                }
                (Step::Act { action: Action::RaiseFeatureLevel { .. }, reason }, _) => {
                    (reasons::ROLLING, reason.as_str())
                }
                (Step::Act { reason, .. }, _) => (reasons::SCALING, reason.as_str()),
                (
                    _,
                    Rollout::Replace { reason, .. }
                    | Rollout::TransferLeadership { reason, .. }
                    | Rollout::Wait(reason),
                ) => (reasons::ROLLING, reason.as_str()),
                (_, Rollout::Held(reason)) => (reasons::WAITING_FOR_CANARY, reason.as_str()),
                _ => return None,
            };
            Some((reason, format!("partition {}: {message}", partition.id)))
        };
        if let Some((reason, message)) = self.partitions.iter().find_map(of_plan) {
            return NewCondition::new(conditions::PROGRESSING, true, reason, truncated(&message));
        }
        match any_bootstrapping(partitions) {
            true => NewCondition::new(
                conditions::PROGRESSING,
                true,
                reasons::BOOTSTRAPPING,
                "waiting for the first leader of each partition",
            ),
            false
                if let Some((reason @ (reasons::APPLYING | reasons::HIBERNATING), message)) =
                    self.unapplied() =>
            {
                NewCondition::new(conditions::PROGRESSING, true, reason, message)
            }
            false => NewCondition::new(conditions::PROGRESSING, false, reasons::RECONCILED, ""),
        }
    }
}
