//! The guard of every step that removes a pod or destroys data. Pure. When in doubt, data stays.
//!
//! Planners propose such steps, and [`GroupState::restrict`] replaces those that are not safe by the reason. Caches can be outdated, so
//! [`crate::kubernetes::group::apply::destroy`] asks again, with objects that it has just read.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;
use synod_api::conditions::{self, reasons};
use synod_api::labels;
use synod_api::v1alpha1::{
    DeletionPolicy, PartitionGroup, PartitionGroupSpec, PartitionPhase, Primitive, VolumePolicy,
};
use synod_controller::membership::{Action, Replica, Step, can_decommission, copies, has_quorum};

use super::rollout::Rollout;
use crate::kubernetes::finalizer;
use crate::kubernetes::group::Scope;
use crate::kubernetes::group::apply::retention::has_data_of;
use crate::kubernetes::group::node_set::{NodeSet, ReplicaObjects, SetId, was_never_bound};
use crate::kubernetes::group::observe::pod_state::{PodState, pod_state};
use crate::kubernetes::group::obstacle::ObstacleKind;
use crate::kubernetes::group::partition::{Partition, hosted, typical_replica};
use crate::kubernetes::group::state::GroupState;
use crate::kubernetes::primitive::{FINALIZER, standing};

/// A step that removes a pod or destroys data.
#[derive(Clone, Copy)]
pub(crate) enum Destruction<'a> {
    /// Removes the pod with an ordinal. Its volume goes with it if the claim was deleted, or must move to another class.
    Pod(Guard<'a>, &'a NodeSet, u32),
    /// Deletes the claim with an ordinal, after its member has left.
    Claim(Guard<'a>, &'a NodeSet, u32),
    /// A membership action. Some remove a member, or discard its data.
    Action(Guard<'a>, &'a Partition, &'a Action),
    /// Deletes a claim of a set of a group that is being deleted. `is_orphaned`: the user keeps the group's objects.
    ClaimOfGroup {
        group: &'a PartitionGroup,
        set: SetId,
        claim: &'a PersistentVolumeClaim,
        is_orphaned: bool,
    },
    /// Deletes a claim that an earlier group with the same name has left.
    Leftover(&'a PersistentVolumeClaim),
    /// Deletes the data of a `Primitive` that is being deleted, if the object was in effect.
    Primitive { primitive: &'a Primitive, is_declared_by_another: bool },
}

/// What the guard knows about a group.
#[derive(Clone, Copy)]
pub(crate) struct Guard<'a> {
    scope: &'a Scope,
    spec: &'a PartitionGroupSpec,
    /// Can be newer than the reports of the partitions.
    sets: &'a [NodeSet],
    partitions: &'a [Partition],
    /// A node of the group that has the current pod template, and does not work.
    failing: Option<&'a str>,
    /// Why no step is safe at present.
    hold: Option<&'a str>,
}

impl GroupState<'_> {
    pub(crate) fn guard(&self) -> Guard<'_> {
        self.guard_with(&self.sets)
    }

    /// The guard with sets that were read again.
    pub(crate) fn guard_with<'a>(&'a self, sets: &'a [NodeSet]) -> Guard<'a> {
        let Self { scope, group, partitions, failing, .. } = self;
        let hold = self
            .obstacles
            .get(ObstacleKind::StaleCache)
            .or(self.is_hibernated.then_some("the group is hibernated"));
        Guard { scope, spec: &group.spec, sets, partitions, failing: failing.as_deref(), hold }
    }
}

/// Whether a step is safe. The error is the reason, for users.
pub(crate) fn permit(destruction: Destruction<'_>) -> Result<(), String> {
    match destruction {
        Destruction::Pod(Guard { hold: Some(reason), .. }, ..)
        | Destruction::Claim(Guard { hold: Some(reason), .. }, ..)
        | Destruction::Action(
            Guard { hold: Some(reason), .. },
            _,
            Action::Discard { .. } | Action::Remove { .. } | Action::Swap { .. } | Action::Recover { .. },
        ) => Err(reason.to_owned()),
        Destruction::Pod(guard, set, ordinal) => guard.can_remove_pod(set, replica(set, ordinal)?),
        Destruction::Claim(guard, set, ordinal) => guard.can_delete_claim(set, replica(set, ordinal)?),
        Destruction::Action(guard, partition, action) => guard.can_execute(partition, action),
        Destruction::ClaimOfGroup { group, set, claim, is_orphaned } => {
            let deletes = group.spec.storage.when_deleted == VolumePolicy::Delete && !is_orphaned;
            require(deletes && group.metadata.deletion_timestamp.is_some(), "the group keeps its volumes")?;
            require(is_claim_of(group, set, claim), "the volume might have the data of another group")
        }
        Destruction::Leftover(claim) => require(was_never_bound(claim), "the volume might have data"),
        Destruction::Primitive { primitive, is_declared_by_another } => require(
            primitive.spec.deletion_policy == DeletionPolicy::Delete
                && primitive.metadata.deletion_timestamp.is_some()
                && finalizer::has(primitive, FINALIZER)
                && !standing::is_rejected(primitive)
                && standing::retained(primitive).is_none()
                && !is_declared_by_another,
            "an object keeps the primitive",
        ),
    }
}

fn require(condition: bool, otherwise: impl Into<String>) -> Result<(), String> {
    if condition { Ok(()) } else { Err(otherwise.into()) }
}

fn replica(set: &NodeSet, ordinal: u32) -> Result<&ReplicaObjects, String> {
    set.replica(ordinal).ok_or_else(|| "the replica is unknown".to_owned())
}

/// Only a leader shows that a claim which the group has not created was in its use.
fn is_claim_of(group: &PartitionGroup, set: SetId, claim: &PersistentVolumeClaim) -> bool {
    let scope = Scope::of(group);
    let status = group.status.clone().unwrap_or_default();
    let scope = Scope { data_of: status.adopted_from.unwrap_or(scope.data_of), ..scope };
    let has_other_data = status
        .conditions
        .iter()
        .any(|it| it.type_ == conditions::READY && it.reason == reasons::VOLUMES_KEPT);
    let had_leader = status.partitions.iter().any(|it| {
        it.id == set.namesake().get()
            && !matches!(it.phase, PartitionPhase::Pending | PartitionPhase::Bootstrapping)
    });
    let is_created = claim.annotations().get(labels::DATA_OF) == Some(&scope.uid);
    !has_other_data && has_data_of(claim, &scope) && (is_created || had_leader)
}

/// The first node of a group that has the current pod template, and does not work.
pub(crate) fn failing_node(scope: &Scope, sets: &[NodeSet], partitions: &[Partition]) -> Option<String> {
    sets.iter().find_map(|set| failing_in(scope, set, partitions))
}

fn failing_in(scope: &Scope, set: &NodeSet, partitions: &[Partition]) -> Option<String> {
    let mut pods = set.replicas.iter().map(|replica| pod_state(scope, set, replica));
    pods.find(|pod| {
        pod.exists && !pod.is_outdated && !pod.is_ready && !runs_without_quorum(pod, set, partitions)
    })
    .map(|pod| pod.node)
}

/// No pod can become ready without a vote in a partition that has a quorum. Then it is enough that the node and its replicas run.
fn runs_without_quorum(pod: &PodState, set: &NodeSet, partitions: &[Partition]) -> bool {
    if hosted(partitions, set.id).next().is_none() {
        return set.report(pod.ordinal).is_some();
    }
    hosted(partitions, set.id).all(|partition @ Partition { observation, .. }| {
        let replica = observation.node(&pod.node).map(|node| &node.replica);
        let runs =
            matches!(replica, Some(Replica::Running(_) | Replica::Waiting { .. } | Replica::Uninitialized));
        let mut members = observation.leader().into_iter().flat_map(|(_, leader)| &leader.members);
        let is_passed_by_move = (partition.is_moving() || set.spares.is_some())
            && !members.any(|it| it.votes && it.node == pod.node);
        runs && (is_passed_by_move || !has_quorum(observation))
    })
}

impl<'a> Guard<'a> {
    /// The planned step of a partition, or why it is not safe.
    pub(crate) fn restrict_step(self, partition: &Partition) -> Step {
        match &partition.step {
            Step::Act { action, .. }
                if let Err(reason) = permit(Destruction::Action(self, partition, action)) =>
            {
                Step::Wait(reason)
            }
            step => step.clone(),
        }
    }

    /// The planned step of a set, or why it is not safe.
    pub(crate) fn restrict_rollout(self, set: &NodeSet) -> Rollout {
        match &set.rollout {
            Rollout::Replace { ordinal, .. }
                if let Err(reason) = permit(Destruction::Pod(self, set, *ordinal)) =>
            {
                Rollout::Wait(reason)
            }
            rollout => rollout.clone(),
        }
    }

    /// The replicas whose claims were deleted, with their nodes, in the sets that host a partition.
    fn deleted_claims(self, partition: &Partition) -> impl Iterator<Item = (String, &'a ReplicaObjects)> {
        self.sets.iter().filter(move |set| partition.is_on(set.id)).flat_map(move |set| {
            let deleted = set.replicas.iter().filter(|replica| replica.is_claim_deleted());
            deleted.map(move |replica| (self.scope.node(set.id, replica.ordinal), replica))
        })
    }

    /// The copies of a partition on other nodes that no deleted claim takes with it, and how many the partition needs.
    fn lasting_copies(self, partition: &Partition, without: &str) -> Option<(usize, usize)> {
        let is_deleted = |node: &str| self.deleted_claims(partition).any(|(deleted, _)| deleted == node);
        copies(&partition.observation, |node| node != without && !is_deleted(node))
    }

    fn can_remove_pod(self, set: &NodeSet, replica: &ReplicaObjects) -> Result<(), String> {
        if replica.is_empty() {
            return Ok(());
        }
        let pod = pod_state(self.scope, set, replica);
        let node = &pod.node;
        if let Some(problem) = set.unknown_class.as_ref().filter(|_| pod.needs_new_claim) {
            return Err(format!("keeping the volume of {node}, because {problem}"));
        }
        if replica.is_claim_deleted() || pod.needs_new_claim {
            let survives = |it: &Partition| {
                self.lasting_copies(it, node).is_some_and(|(copies, needed)| copies >= needed)
                    && it.usage.is_intact()
            };
            // Only a leader shows on which sets a partition is.
            let might_be_here = |Partition { observation, .. }: &Partition| {
                observation.leader().is_none()
                    && observation.node(node).is_some_and(|it| it.replica != Replica::Uninitialized)
            };
            require(
                hosted(self.partitions, set.id).all(survives) && !self.partitions.iter().any(might_be_here),
                format!(
                    "keeping {node}: its volume would be deleted, and too few other members have the data"
                ),
            )?;
        }
        match typical_replica(hosted(self.partitions, set.id), node) {
            _ if replica.gives_up_volume || self.hides_partition(set, &pod) => Ok(()),
            Some(Replica::Uninitialized | Replica::Waiting { .. }) => Ok(()),
            Some(Replica::Running(_)) => self.are_others_ready(set, &pod),
            _ if !pod.has_worked => Ok(()),
            Some(Replica::Stalled { .. } | Replica::Failed { .. }) => {
                self.can_give_up_revision(set, &pod, false)
            }
            Some(Replica::Unreachable) | None => self.can_give_up_revision(set, &pod, pod.is_started),
        }
    }

    /// Whether a pod has started on the volume of a set without its settings. Its members of other partitions then reach no
    /// peer, so an update would wait for them forever.
    pub(crate) fn hides_partition(self, set: &NodeSet, pod: &PodState) -> bool {
        let is_hidden = |Partition { id, observation, .. }: &Partition| {
            SetId::home_of(*id) != set.id
                && observation
                    .leader_or_newest()
                    .is_some_and(|it| it.members.iter().any(|it| it.votes && it.node == pod.node))
        };
        pod.is_outdated
            && set.report(pod.ordinal).is_some_and(|report| !report.is_in_set)
            && self.partitions.iter().any(is_hidden)
    }

    fn others(self, set: &NodeSet, pod: &PodState) -> impl Iterator<Item = PodState> {
        let others = set.replicas.iter().filter(|replica| replica.ordinal != pod.ordinal);
        others.map(move |replica| pod_state(self.scope, set, replica))
    }

    fn are_others_ready(self, set: &NodeSet, pod: &PodState) -> Result<(), String> {
        self.others(set, pod)
            .find(|other| !other.is_ready)
            .map_or(Ok(()), |other| Err(format!("{} is not ready", other.node)))
    }

    /// A replica that does not run can return with a template that has worked, but maybe not with the current one.
    fn can_give_up_revision(
        self,
        set: &NodeSet,
        pod: &PodState,
        might_be_paused: bool,
    ) -> Result<(), String> {
        let node = &pod.node;
        let failing = failing_in(self.scope, set, self.partitions);
        let missing = self.others(set, pod).find(|other| !other.exists).map(|other| other.node);
        if let Some(failing) = failing.as_deref().or(missing.as_deref()).or(self.failing) {
            return Err(format!(
                "keeping {node} with its earlier spec, because {failing} is not ready with the current one: to update it \
                 anyway, delete its pod"
            ));
        }
        let is_proven = self.others(set, pod).any(|other| !other.is_outdated);
        let is_spare = hosted(self.partitions, set.id).all(|it| {
            copies(&it.observation, |other| other != node).is_some_and(|(copies, needed)| copies >= needed)
        });
        require(
            !might_be_paused || is_proven || is_spare,
            format!(
                "waiting until {node} responds, because the partition needs it: to update it now, delete its pod"
            ),
        )
    }

    fn can_delete_claim(self, set: &NodeSet, replica: &ReplicaObjects) -> Result<(), String> {
        let node = self.scope.node(set.id, replica.ordinal);
        require(self.spec.storage.when_scaled == VolumePolicy::Delete, "the group keeps its volumes")?;
        require(
            replica.claim.as_deref().is_some_and(|it| has_data_of(it, self.scope)),
            "the volume has other data",
        )?;
        // Only a leader shows that a member has left, and that others have the data.
        for partition in self.partitions.iter().filter(|it| it.placement.is_some() || it.is_on(set.id)) {
            let observation = &partition.observation;
            let has_left = observation.leader().is_some() && can_decommission(observation, None, &node);
            require(!replica.desired && has_left, format!("{node} might be a member"))?;
            self.is_no_claim_deleted(partition)?;
        }
        Ok(())
    }

    fn can_execute(self, partition: &Partition, action: &Action) -> Result<(), String> {
        let observation = &partition.observation;
        match action {
            Action::Discard { node, .. } => require(
                self.lasting_copies(partition, node).is_some_and(|(copies, _)| copies > 0),
                format!("keeping the data of {node}: the volume claims of all other members were deleted"),
            ),
            Action::Remove { member, .. } | Action::Swap { voter: member, .. } => {
                let votes = observation
                    .leader()
                    .is_some_and(|(_, it)| it.members.iter().any(|it| it.id == *member && it.votes));
                if votes && loses_data(partition, action) {
                    self.is_no_claim_deleted(partition)
                } else {
                    Ok(())
                }
            }
            // The user has accepted the loss in `spec.recovery`.
            Action::Recover { .. }
            | Action::Prepare { .. }
            | Action::Bootstrap { .. }
            | Action::AddLearner { .. }
            | Action::Promote { .. }
            | Action::RaiseFeatureLevel { .. }
            | Action::SetLimits { .. }
            | Action::TransferLeadership { .. } => Ok(()),
        }
    }

    /// A group shrinks only to members that keep their data.
    fn is_no_claim_deleted(self, partition: &Partition) -> Result<(), String> {
        let is_desired = |node: &str| partition.observation.node(node).is_some_and(|node| node.desired);
        let deleted =
            self.deleted_claims(partition).find(|(node, replica)| replica.desired && is_desired(node));
        deleted.map_or(Ok(()), |(node, _)| {
            Err(format!("not scaling down, because the volume claim of {node} was deleted"))
        })
    }
}

/// Whether an action gives up a copy of the data.
pub(crate) fn loses_data(partition: &Partition, action: &Action) -> bool {
    match action {
        Action::Remove { member, .. } | Action::Swap { voter: member, .. } => {
            partition.observation.running().any(|(_, it)| it.member == *member)
        }
        other => matches!(other, Action::Discard { .. }),
    }
}
