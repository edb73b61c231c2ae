//! The stage `status`: builds the status of a group, and [publishes](publish) it.

pub(crate) mod access;
pub(crate) mod backup;
pub(crate) mod conditions;
pub(crate) mod fault_tolerance;
pub(crate) mod generation;
pub(crate) mod hibernation;
pub(crate) mod node_sets;
pub(crate) mod placement;
pub(crate) mod pod_problem;
pub(crate) mod publish;
pub(crate) mod unapplied;
pub(crate) mod verdict;

use std::ops::Deref;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::Timestamp;
use synod_api::conditions::reasons;
use synod_api::labels;
use synod_api::v1alpha1::{
    MemberStatus, PartitionGroupStatus, PartitionPhase, PartitionStatus, RecoverySpec, RestoreStatus,
};
use synod_controller::decide;
use synod_controller::membership::{
    Action, CAUGHT_UP_ENTRIES, Observation, Replica, Step, has_quorum, snapshot_problems, state_difference,
};
use synod_controller::message::{self, Problem};
use synod_controller::service::{GroupView, PartitionView};
use synod_controller::sets::Obstacle;
use synod_proto::controller::v1 as wire;

use self::pod_problem::deleted_claim;
use super::node_set::{NodeSet, ReplicaObjects, SetId, replica_of};
use super::observe::neighbors;
use super::partition::Partition;
use super::plan::hibernation::has_begun;
use super::plan::{from_backup, replacement};
use super::state::GroupState;
use super::{Scope, registers};
use crate::kubernetes::cache::Cache;
use crate::kubernetes::condition::{merge, whole_seconds};

/// The inputs for the status.
pub(crate) struct Report<'a> {
    pub(crate) state: &'a GroupState<'a>,
    pub(crate) surroundings: Surroundings,
    pub(crate) now: Timestamp,
}

impl<'a> Deref for Report<'a> {
    type Target = GroupState<'a>;

    fn deref(&self) -> &Self::Target {
        self.state
    }
}

/// What the status says about the rest of the cluster.
#[derive(Default)]
pub(crate) struct Surroundings {
    /// The number of zones.
    pub(crate) zones: usize,
    /// The problem of a Service that an application uses too, with the fix.
    pub(crate) shared_service: Option<String>,
    /// Why the cache has been stale for a while.
    pub(crate) stale_cache: Option<String>,
}

impl Surroundings {
    pub(crate) fn of(cache: &Cache, scope: &Scope) -> Self {
        Self {
            zones: cache.zones(),
            shared_service: neighbors::shared_service(cache, scope),
            stale_cache: cache
                .freshness
                .stale(&scope.namespace)
                .filter(|it| it.is_lasting)
                .map(|it| it.message),
        }
    }
}

impl Report<'_> {
    /// Builds the current status.
    pub(crate) fn status(&self) -> PartitionGroupStatus {
        let spec = &self.group.spec;
        let before = self.group.status.clone().unwrap_or_default();
        let (view, problems) = self.view();
        let described = self.partitions.iter().zip(&view.partitions);
        let partitions: Vec<_> = described
            .map(|(it, view)| self.partition(it, view, before.partitions.get(view.id as usize)))
            .collect();
        let versions = self.partitions.iter().flat_map(|observed| observed.versions.values());
        let is_applied =
            self.was_applied() || ((view.ready || self.is_hibernated) && self.unapplied().is_none());
        let is_adopted = spec.storage.restore_from.is_none() && self.scope.data_of != self.scope.uid;
        let mut status = PartitionGroupStatus::default();
        status.observed_generation = self.group.metadata.generation;
        status.applied_generation = if is_applied {
            self.group.metadata.generation
        } else {
            before.applied_generation.filter(|it| Some(*it) != self.group.metadata.generation)
        };
        status.service = self.scope.service.clone().filter(|name| *name != self.scope.name);
        status.adopted_from = is_adopted.then(|| self.scope.data_of.clone());
        status.selector = labels::pod_selector(&self.scope.name);
        status.version = oldest(versions).cloned();
        status.feature_level = self.feature_level().or(before.feature_level);
        status.ca_pem = self.certificates.ca_pem.clone();
        status.revoked_users = self.revocations.users.clone();
        status.fault_tolerance = fault_tolerance::describe(
            spec.protocol.protocol,
            registers::configurations(self.group),
            &self.sets,
            &self.partitions,
        );
        status.configurations = before.configurations;
        // Until the StatefulSets have recorded the hibernation, their pods serve.
        let mut conditions = if has_begun(self.group, &self.sets) {
            status.partitions = hibernation::stopped(before.partitions);
            status.sets = before.sets;
            status.version = before.version;
            "none: the group is hibernated".clone_into(&mut status.fault_tolerance);
            self.conditions(true, &[], &[])
        } else {
            status.partitions = partitions;
            status.sets = node_sets::status(self, self.now);
            status.restore = view.restore.map(|it| RestoreStatus::new(it.percent, it.failure));
            self.conditions(view.ready, &problems, &status.partitions)
        };
        status.count(spec.partitions);
        conditions.extend(self.upgrade.condition());
        conditions.extend(self.hibernated(view.ready));
        conditions.extend(self.revocations.outcome.as_ref().map(access::revocations_applied));
        status.conditions = merge(&before.conditions, conditions, self.group.metadata.generation, self.now);
        status
    }

    /// The highest feature level that a running replica reports.
    fn feature_level(&self) -> Option<u32> {
        let running = self.partitions.iter().flat_map(|observed| observed.observation.running());
        running.map(|(_, running)| running.feature_level.get()).max().filter(|level| *level > 0)
    }

    /// Whether the partitions with these problems only wait for their feature level to be raised.
    fn only_raises_level(&self, problems: &[Problem]) -> bool {
        let raises = |problem: &Problem| {
            let step = self.partitions.get(problem.partition as usize).map(|it| &it.step);
            matches!(step, Some(Step::Act { action: Action::RaiseFeatureLevel { .. }, .. }))
        };
        !problems.is_empty() && problems.iter().all(raises)
    }

    /// The problem of the pod of a replica in a set.
    fn problem_of_pod(&self, set: &NodeSet, replica: &ReplicaObjects) -> Option<String> {
        let replace = replacement::command(&self.scope, set.id, replica.ordinal, &self.partitions);
        if let Some(problem) =
            set.unknown_class.as_ref().filter(|_| replica.gives_up_volume && replace.is_some())
        {
            return Some(format!("keeping {}, because {problem}", self.scope.claim(set.id, replica.ordinal)));
        }
        pod_problem::pod_problem(replica, replace.as_deref(), self.now)
    }

    /// The first claim of a desired replica that was deleted, with the fix.
    fn deleted_claim(&self) -> Option<String> {
        self.sets.iter().find_map(|set| {
            set.replicas.iter().filter(|it| it.desired && it.is_claim_deleted()).find_map(|replica| {
                let replace = replacement::command(&self.scope, set.id, replica.ordinal, &self.partitions);
                deleted_claim(replica, replica.pod.as_deref()?, replace.as_deref())
            })
        })
    }

    /// Why the operator cannot observe a partition, although its pods respond.
    fn rejected_certificate(&self) -> Option<String> {
        let error = self.partitions.iter().find_map(Partition::rejected_certificate)?;
        Some(format!(
            "the operator and the replicas do not trust each other's certificates: after a Secret was replaced, wait until \
             Kubernetes has updated it in the pods ({error})"
        ))
    }

    /// The group as clients see it, and its problems.
    fn view(&self) -> (wire::Group, Vec<Problem>) {
        let view = GroupView {
            namespace: &self.scope.namespace,
            name: &self.scope.name,
            protocol: String::new(),
            replicas: self.group.spec.replicas,
            slots: 0,
            partitions: self
                .partitions
                .iter()
                .map(|it| PartitionView { observation: &it.observation, step: &it.step })
                .collect(),
        };
        let mut group = view.describe();
        let problems = view.problems(&group.partitions);
        for (partition, observed) in group.partitions.iter_mut().zip(&self.partitions) {
            observed.usage.annotate(partition, &observed.observation);
            for member in partition.members.iter_mut().filter(|it| it.role() == wire::Role::Leader) {
                decide::status::append(&mut member.message, self.certificates.expiry.clone());
            }
        }
        (group, problems)
    }

    fn partition(
        &self,
        partition: &Partition,
        view: &wire::Partition,
        before: Option<&PartitionStatus>,
    ) -> PartitionStatus {
        let bootstrapped = partition.stored_configuration().and_then(|configuration| {
            Timestamp::from_millisecond(i64::try_from(configuration.bootstrapped_ms).ok()?).ok()
        });
        let bootstrapped_at =
            before.and_then(|before| before.bootstrapped_at.clone()).or(bootstrapped.map(whole_seconds));
        let mut status = PartitionStatus::default();
        status.id = view.id;
        status.phase = self.phase(partition, view, before, bootstrapped_at.is_some());
        status.leader = (view.leader != 0).then(|| view.leader.to_string());
        status.term = view.term;
        status.members = view.members.iter().map(|member| self.member(partition, member)).collect();
        status.bootstrapped_at = bootstrapped_at;
        status.recovered_from = self.recovered_from(view, before);
        status
    }

    /// The survivor from which the partition was recovered. A recovery gives the survivor a new member ID. So the
    /// recovery is done if the survivor in the spec was a member while the quorum was lost, and the available replicas
    /// no longer know this ID. This does not wait for a leader: the next reconciliation could not detect the change,
    /// because the status then has only the new ID.
    fn recovered_from(&self, view: &wire::Partition, before: Option<&PartitionStatus>) -> Option<String> {
        let is_this = |recovery: &&RecoverySpec| recovery.partition == view.id;
        let named = self.group.spec.recovery.iter().find(is_this).map(|recovery| &recovery.survivor);
        let lost = before.filter(|before| before.phase == PartitionPhase::QuorumLost);
        let was_member =
            |id: &&String| lost.is_some_and(|before| before.members.iter().any(|member| member.id == **id));
        let is_available = view.members.iter().any(|member| member.ready);
        let is_gone = |id: &&String| is_available && view.members.iter().all(|it| it.id.to_string() != **id);
        let done = named.filter(|id| was_member(id) && is_gone(id)).cloned();
        done.or_else(|| before.and_then(|before| before.recovered_from.clone()))
    }

    fn phase(
        &self,
        partition: &Partition,
        view: &wire::Partition,
        before: Option<&PartitionStatus>,
        is_bootstrapped: bool,
    ) -> PartitionPhase {
        let is_bootstrapping = before.is_none_or(|before| {
            matches!(before.phase, PartitionPhase::Pending | PartitionPhase::Bootstrapping)
        });
        let can_elect = has_quorum(&partition.observation);
        match (view.leader != 0, is_bootstrapped) {
            (true, _) => PartitionPhase::Serving,
            (false, false) => PartitionPhase::Pending,
            (false, true) if is_bootstrapping => PartitionPhase::Bootstrapping,
            (false, true) if can_elect || self.is_resuming() && !partition.step.is_stuck() => {
                PartitionPhase::Electing
            }
            (false, true) => PartitionPhase::QuorumLost,
        }
    }

    fn member(&self, partition: &Partition, member: &wire::Member) -> MemberStatus {
        let prefix = format!("{}/", self.scope.namespace);
        let name = member.node.strip_prefix(&prefix).unwrap_or(&member.node);
        let pod = replica_of(&self.sets, &member.node).filter(|_| !member.message.is_empty());
        let pod_problem = pod.and_then(|(set, replica)| self.problem_of_pod(set, replica));
        let mut status = decide::status::member(member);

        status.node = name.to_owned();
        // A small lag changes constantly under load. Reporting it would cause a write each time.
        status.lag = if member.lag > CAUGHT_UP_ENTRIES { member.lag } else { 0 };
        status.version = partition.versions.get(&member.node).cloned();
        status.message = status.message.map(|message| pod_problem.unwrap_or(message));
        status
    }

    /// The problems that `find` returns for each partition.
    fn problems_of(&self, find: fn(&Observation) -> Option<(String, &'static str)>) -> Vec<Problem> {
        let problems = self.partitions.iter().filter_map(|partition| {
            let (problem, next) = find(&partition.observation)?;
            Some(Problem { partition: partition.id.get(), problem, next: Some(next.to_owned()) })
        });
        problems.collect()
    }

    /// The reason why the group is not ready: the most severe problem.
    fn reason(&self, partitions: &[PartitionStatus]) -> &'static str {
        let is_any = |phase| partitions.iter().any(|partition| partition.phase == phase);
        let is_rolling = self.sets.iter().any(|set| !set.rollout.is_idle());
        let is_scaling = self.partitions.iter().any(|it| matches!(it.step, Step::Act { .. }));
        let is_lost = |(status, partition): (&PartitionStatus, &Partition)| {
            status.phase == PartitionPhase::QuorumLost && partition.step.is_stuck()
        };
        let mut nodes = self.partitions.iter().flat_map(|observed| &observed.observation.nodes);
        if partitions.iter().zip(&self.partitions).any(is_lost) {
            reasons::MAJORITY_LOST
        } else if is_any(PartitionPhase::QuorumLost) {
            reasons::NO_QUORUM
        } else if nodes.any(|node| matches!(node.replica, Replica::Failed { .. } | Replica::Stalled { .. })) {
            reasons::MEMBERS_FAILED
        } else if partitions
            .iter()
            .zip(&self.partitions)
            .any(|(status, partition)| cannot_start(status, partition))
        {
            reasons::MAJORITY_LOST
        } else if !self.problems_of(state_difference).is_empty() {
            reasons::STATES_DIFFER
        } else if self.pod_problem(partitions).is_some() {
            reasons::PODS_BLOCKED
        } else if !self.problems_of(snapshot_problems).is_empty() {
            reasons::SNAPSHOTS_FAILED
        } else if any_bootstrapping(partitions) {
            from_backup::reason(&self.group.spec, &self.partitions).unwrap_or(reasons::BOOTSTRAPPING)
        } else if self.is_resuming() {
            reasons::RESUMING
        } else if is_any(PartitionPhase::Electing) {
            reasons::NO_LEADER
        } else if self.partitions.iter().any(Partition::is_moving) {
            reasons::MOVING
        } else if is_rolling {
            reasons::ROLLING
        } else if is_scaling {
            reasons::SCALING
        } else if decide::status::lost_data(self.partitions.iter().map(|it| &it.usage)).is_some() {
            reasons::DATA_LOST
        } else {
            reasons::MEMBERS_MISSING
        }
    }

    /// The next move, and what it does or waits for. The problem of a pod on its target goes first.
    fn next_move(&self) -> Option<String> {
        let moves = self.partitions.iter().filter_map(|partition| {
            let placement = partition.placement.as_ref()?;
            Some((partition.id, placement, placement.activity(&partition.step)?))
        });
        let (id, placement, activity) =
            moves.min_by_key(|(_, it, _)| matches!(it.obstacle, Some(Obstacle::Queued(_))))?;
        let target = SetId(placement.target).find(&self.sets)?;
        let pod_problem = target.replicas.iter().find_map(|replica| self.problem_of_pod(target, replica));
        Some(format!(
            "partition {id} moves to node set {}: {}",
            placement.target,
            pod_problem.unwrap_or(activity)
        ))
    }

    /// The first problem of a pod, if a member is not ready.
    fn pod_problem(&self, partitions: &[PartitionStatus]) -> Option<String> {
        let mut members = partitions.iter().flat_map(|partition| &partition.members);
        let lacks_members = partitions.iter().any(|it| it.members.len() < self.group.spec.replicas as usize);
        (lacks_members || members.any(|member| !member.ready)).then(|| self.any_pod_problem()).flatten()
    }

    /// The pods that can have data go first.
    fn any_pod_problem(&self) -> Option<String> {
        let pods = self.sets.iter().flat_map(|set| set.replicas.iter().map(move |pod| (set, pod)));
        let (empty, others): (Vec<_>, Vec<_>) = pods.partition(|(_, replica)| replica.is_empty());
        others.into_iter().chain(empty).find_map(|(set, replica)| self.problem_of_pod(set, replica))
    }
}

/// Whether a partition that never had a leader in this group lacks the data that it expects.
const fn cannot_start(status: &PartitionStatus, partition: &Partition) -> bool {
    matches!(
        (status.phase, &partition.step),
        (PartitionPhase::Pending | PartitionPhase::Bootstrapping, Step::Stuck { .. })
    )
}

fn any_bootstrapping(partitions: &[PartitionStatus]) -> bool {
    partitions
        .iter()
        .any(|partition| matches!(partition.phase, PartitionPhase::Pending | PartitionPhase::Bootstrapping))
}

fn all_have_leaders(partitions: &[PartitionStatus]) -> bool {
    partitions.iter().all(|partition| partition.phase == PartitionPhase::Serving)
}

pub(crate) fn truncated(text: &str) -> String {
    message::truncated(text, message::BYTES_MAX)
}

/// The partitions that were recovered since the previous status, with their survivors.
pub(crate) fn recoveries(
    before: Option<&PartitionGroupStatus>,
    after: &PartitionGroupStatus,
) -> Vec<(u32, String)> {
    let known = before.map_or(&[][..], |before| &before.partitions);
    let has_changed = |partition: &&PartitionStatus| {
        let last = known.iter().find(|last| last.id == partition.id);
        last.is_some_and(|last| last.recovered_from != partition.recovered_from)
    };
    let changed = after.partitions.iter().filter(has_changed);
    changed.filter_map(|partition| Some((partition.id, partition.recovered_from.clone()?))).collect()
}

/// The conditions whose status or reason has changed since the previous status.
pub(crate) fn changed_conditions(
    before: Option<&PartitionGroupStatus>,
    after: &PartitionGroupStatus,
) -> Vec<Condition> {
    let known = before.map_or(&[][..], |before| &before.conditions);
    let has_changed = |condition: &&Condition| {
        let last = known.iter().find(|last| last.type_ == condition.type_);
        match last {
            Some(last) => (&last.status, &last.reason) != (&condition.status, &condition.reason),
            None => condition.status == "True",
        }
    };
    after.conditions.iter().filter(has_changed).cloned().collect()
}

/// The oldest of several versions of Synod.
fn oldest<'a>(versions: impl Iterator<Item = &'a String>) -> Option<&'a String> {
    versions.min_by_key(|version| semver::Version::parse(version).ok())
}

#[cfg(test)]
mod tests;
