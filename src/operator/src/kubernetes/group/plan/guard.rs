//! The guard of every step that removes a pod or destroys data. Pure. When in doubt, data stays.
//!
//! Planners propose such steps, and [`restrict`] replaces those that are not safe by the reason. Caches can be outdated, so
//! [`crate::kubernetes::group::apply::destroy`] asks again, with objects that it has just read.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;
use synod_api::conditions::{self, reasons};
use synod_api::v1alpha1::{PartitionGroup, PartitionGroupSpec};
use synod_api::{DeletionPolicy, PartitionPhase, Primitive, VolumePolicy, labels};
use synod_controller::internal::membership::{Action, Replica, Step, can_decommission, copies, has_quorum};
use synod_types::PartitionId;

use super::sets;
use super::steps::{Plan, Rollout};
use crate::kubernetes::finalizer;
use crate::kubernetes::group::Scope;
use crate::kubernetes::group::apply::retention::has_data_of;
use crate::kubernetes::group::observe::lookup::{PartitionObjects, ReplicaObjects, was_never_bound};
use crate::kubernetes::group::observe::pod_state::{PodState, pod_state};
use crate::kubernetes::group::observe::reports::ObservedPartition;
use crate::kubernetes::primitive::{FINALIZER, standing};

/// A step that removes a pod or destroys data.
#[derive(Clone, Copy)]
pub(crate) enum Destruction<'a> {
    /// Removes the pod with an ordinal. Its volume goes with it if the claim was deleted, or must move to another class.
    Pod(Partition<'a>, u32),
    /// Deletes the claim with an ordinal, after its member has left.
    Claim(Partition<'a>, u32),
    /// A membership action. Some remove a member, or discard its data.
    Action(Partition<'a>, &'a Action),
    /// Deletes a claim of a partition of a group that is being deleted. `is_orphaned`: the user keeps the group's objects.
    ClaimOfGroup {
        group: &'a PartitionGroup,
        partition: PartitionId,
        claim: &'a PersistentVolumeClaim,
        is_orphaned: bool,
    },
    /// Deletes a claim that an earlier group with the same name has left.
    Leftover(&'a PersistentVolumeClaim),
    /// Deletes the data of a `Primitive` that is being deleted, if the object was in effect.
    Primitive { primitive: &'a Primitive, is_declared_by_another: bool },
}

/// What is known about a partition, and about the set with its number.
#[derive(Clone, Copy)]
pub(crate) struct Partition<'a> {
    pub(crate) scope: &'a Scope,
    pub(crate) spec: &'a PartitionGroupSpec,
    pub(crate) objects: &'a PartitionObjects,
    pub(crate) observed: &'a ObservedPartition,
    /// The same for the whole group. `objects` can be newer.
    pub(crate) sets: &'a [PartitionObjects],
    pub(crate) partitions: &'a [ObservedPartition],
    /// A node of the group that has the current pod template, and does not work.
    pub(crate) failing: Option<&'a str>,
}

/// Whether a step is safe. The error is the reason, for users.
pub(crate) fn permit(destruction: Destruction<'_>) -> Result<(), String> {
    match destruction {
        Destruction::Pod(partition, ordinal) => partition.can_remove_pod(partition.replica(ordinal)?),
        Destruction::Claim(partition, ordinal) => partition.can_delete_claim(partition.replica(ordinal)?),
        Destruction::Action(partition, action) => partition.can_execute(action),
        Destruction::ClaimOfGroup { group, partition, claim, is_orphaned } => {
            let deletes = group.spec.storage.when_deleted == VolumePolicy::Delete && !is_orphaned;
            require(deletes && group.metadata.deletion_timestamp.is_some(), "the group keeps its volumes")?;
            require(is_claim_of(group, partition, claim), "the volume might have the data of another group")
        }
        Destruction::Leftover(claim) => require(was_never_bound(claim), "the volume might have data"),
        Destruction::Primitive { primitive, is_declared_by_another } => require(
            primitive.spec.deletion_policy == DeletionPolicy::Delete
                && primitive.metadata.deletion_timestamp.is_some()
                && finalizer::has(primitive, FINALIZER)
                && !standing::is_rejected(primitive)
                && !is_declared_by_another,
            "an object keeps the primitive",
        ),
    }
}

fn require(condition: bool, otherwise: impl Into<String>) -> Result<(), String> {
    if condition { Ok(()) } else { Err(otherwise.into()) }
}

/// Only a leader shows that a claim which the group has not created was in its use.
fn is_claim_of(group: &PartitionGroup, partition: PartitionId, claim: &PersistentVolumeClaim) -> bool {
    let (scope, status) = (Scope::of(group), group.status.clone().unwrap_or_default());
    let scope = Scope { data_of: status.adopted_from.unwrap_or(scope.data_of), ..scope };
    let has_other_data = status
        .conditions
        .iter()
        .any(|it| it.type_ == conditions::READY && it.reason == reasons::VOLUMES_KEPT);
    let had_leader = status.partitions.iter().any(|it| {
        it.id == partition.get()
            && !matches!(it.phase, PartitionPhase::Pending | PartitionPhase::Bootstrapping)
    });
    let is_created = claim.annotations().get(labels::DATA_OF) == Some(&scope.uid);
    !has_other_data && has_data_of(claim, &scope) && (is_created || had_leader)
}

/// The first node of a group that has the current pod template, and does not work.
pub(crate) fn failing_node(
    scope: &Scope,
    objects: &[PartitionObjects],
    observed: &[ObservedPartition],
) -> Option<String> {
    objects.iter().find_map(|objects| failing_in(scope, objects, observed))
}

fn failing_in(scope: &Scope, objects: &PartitionObjects, observed: &[ObservedPartition]) -> Option<String> {
    let mut pods = objects.replicas.iter().map(|replica| pod_state(scope, objects, replica));
    pods.find(|pod| {
        pod.exists && !pod.is_outdated && !pod.is_ready && !runs_without_quorum(pod, objects, observed)
    })
    .map(|pod| pod.node)
}

/// No pod can become ready without a vote in a partition that has a quorum. Then it is enough that the node and its replicas run.
fn runs_without_quorum(pod: &PodState, objects: &PartitionObjects, observed: &[ObservedPartition]) -> bool {
    let set = objects.id;
    if sets::hosted(observed, set).next().is_none() {
        return observed.get(set.get() as usize).is_some_and(|it| it.in_set.contains_key(&pod.node));
    }
    sets::hosted(observed, set).all(|partition @ ObservedPartition { observation, .. }| {
        let replica = observation.node(&pod.node).map(|node| &node.replica);
        let runs =
            matches!(replica, Some(Replica::Running(_) | Replica::Waiting { .. } | Replica::Uninitialized));
        let mut members = observation.leader().into_iter().flat_map(|(_, leader)| &leader.members);
        let is_passed_by_move = (partition.is_moving() || objects.spares.is_some())
            && !members.any(|it| it.votes && it.node == pod.node);
        runs && (is_passed_by_move || !has_quorum(observation))
    })
}

/// Replaces the steps of a plan that are not safe by the reason.
pub(crate) fn restrict(partition: Partition<'_>, plan: &mut Plan) {
    if let Rollout::Replace { ordinal, .. } = plan.rollout
        && let Err(reason) = permit(Destruction::Pod(partition, ordinal))
    {
        plan.rollout = Rollout::Wait(reason);
    }
    if let Step::Act { action, .. } = &plan.step
        && let Err(reason) = permit(Destruction::Action(partition, action))
    {
        plan.step = Step::Wait(reason);
    }
}

impl<'a> Partition<'a> {
    fn replica(self, ordinal: u32) -> Result<&'a ReplicaObjects, String> {
        self.objects.replica(ordinal).ok_or_else(|| "the replica is unknown".to_owned())
    }

    fn node(self, replica: &ReplicaObjects) -> String {
        self.scope.node(self.objects.id, replica.ordinal)
    }

    /// The partitions of the set.
    pub(crate) fn hosted(self) -> impl Iterator<Item = &'a ObservedPartition> + Clone {
        sets::hosted(self.partitions, self.objects.id)
    }

    /// The replicas whose claims were deleted, with their nodes, in the sets that host a partition.
    fn deleted_claims(
        self,
        observed: &'a ObservedPartition,
    ) -> impl Iterator<Item = (String, &'a ReplicaObjects)> {
        let newest =
            self.sets.iter().map(move |set| if set.id == self.objects.id { self.objects } else { set });
        newest.filter(move |set| sets::is_on(self.objects.id, observed, set.id)).flat_map(move |set| {
            let deleted = set.replicas.iter().filter(|replica| replica.is_claim_deleted());
            deleted.map(move |replica| (self.scope.node(set.id, replica.ordinal), replica))
        })
    }

    /// The copies of a partition on other nodes that no deleted claim takes with it, and how many the partition needs.
    fn lasting_copies(self, observed: &'a ObservedPartition, without: &str) -> Option<(usize, usize)> {
        let is_deleted = |node: &str| self.deleted_claims(observed).any(|(deleted, _)| deleted == node);
        copies(&observed.observation, |node| node != without && !is_deleted(node))
    }

    fn can_remove_pod(self, replica: &ReplicaObjects) -> Result<(), String> {
        if replica.is_empty() {
            return Ok(());
        }
        let pod = pod_state(self.scope, self.objects, replica);
        let node = &pod.node;
        if replica.is_claim_deleted() || pod.needs_new_claim {
            let survives = |it: &'a ObservedPartition| {
                self.lasting_copies(it, node).is_some_and(|(copies, needed)| copies >= needed)
                    && it.usage.is_intact()
            };
            // Only a leader shows on which sets a partition is.
            let might_be_here = |ObservedPartition { observation, .. }: &ObservedPartition| {
                observation.leader().is_none()
                    && observation.node(node).is_some_and(|it| it.replica != Replica::Uninitialized)
            };
            require(
                self.hosted().all(survives) && !self.partitions.iter().any(might_be_here),
                format!(
                    "keeping {node}: its volume would be deleted, and too few other members have the data"
                ),
            )?;
        }
        match sets::typical_replica(self.hosted(), node) {
            _ if replica.gives_up_volume || self.hides_partition(&pod) => Ok(()),
            Some(Replica::Uninitialized | Replica::Waiting { .. }) => Ok(()),
            Some(Replica::Running(_)) => self.are_others_ready(&pod),
            _ if !pod.has_worked => Ok(()),
            Some(Replica::Stalled { .. } | Replica::Failed { .. }) => self.can_give_up_revision(&pod, false),
            Some(Replica::Unreachable) | None => self.can_give_up_revision(&pod, pod.is_started),
        }
    }

    /// Whether a pod has started on the volume of a set without its settings. Its members of other partitions then reach no
    /// peer, so an update would wait for them forever.
    pub(crate) fn hides_partition(self, pod: &PodState) -> bool {
        let is_hidden = |(id, ObservedPartition { observation, .. }): (u32, &ObservedPartition)| {
            id != self.objects.id.get()
                && observation
                    .leader_or_newest()
                    .is_some_and(|it| it.members.iter().any(|it| it.votes && it.node == pod.node))
        };
        pod.is_outdated
            && self.observed.in_set.get(&pod.node) == Some(&false)
            && (0..).zip(self.partitions).any(is_hidden)
    }

    fn others(self, pod: &PodState) -> impl Iterator<Item = PodState> {
        let others = self.objects.replicas.iter().filter(|replica| replica.ordinal != pod.ordinal);
        others.map(move |replica| pod_state(self.scope, self.objects, replica))
    }

    fn are_others_ready(self, pod: &PodState) -> Result<(), String> {
        self.others(pod)
            .find(|other| !other.is_ready)
            .map_or(Ok(()), |other| Err(format!("{} is not ready", other.node)))
    }

    /// A replica that does not run can return with a template that has worked, but maybe not with the current one.
    fn can_give_up_revision(self, pod: &PodState, might_be_paused: bool) -> Result<(), String> {
        let node = &pod.node;
        let failing = failing_in(self.scope, self.objects, self.partitions);
        let missing = self.others(pod).find(|other| !other.exists).map(|other| other.node);
        if let Some(failing) = failing.as_deref().or(missing.as_deref()).or(self.failing) {
            return Err(format!(
                "keeping {node} with its earlier spec, because {failing} is not ready with the current one: to update it \
                 anyway, delete its pod"
            ));
        }
        let is_proven = self.others(pod).any(|other| !other.is_outdated);
        let is_spare = self.hosted().all(|it| {
            copies(&it.observation, |other| other != node).is_some_and(|(copies, needed)| copies >= needed)
        });
        require(
            !might_be_paused || is_proven || is_spare,
            format!(
                "waiting until {node} responds, because the partition needs it: to update it now, delete its pod"
            ),
        )
    }

    fn can_delete_claim(self, replica: &ReplicaObjects) -> Result<(), String> {
        let node = self.node(replica);
        require(self.spec.storage.when_scaled == VolumePolicy::Delete, "the group keeps its volumes")?;
        require(
            replica.claim.as_deref().is_some_and(|it| has_data_of(it, self.scope)),
            "the volume has other data",
        )?;
        // Only a leader shows that a member has left, and that others have the data.
        let is_shared = self.observed.placement.is_some();
        for observed in if is_shared { self.partitions } else { std::slice::from_ref(self.observed) } {
            let observation = &observed.observation;
            let has_left = observation.leader().is_some() && can_decommission(observation, None, &node);
            require(!replica.desired && has_left, format!("{node} might be a member"))?;
            self.is_no_claim_deleted(observed)?;
        }
        Ok(())
    }

    /// Whether an action gives up a copy of the data.
    pub(crate) fn loses_data(self, action: &Action) -> bool {
        match action {
            Action::Remove { member, .. } | Action::Swap { voter: member, .. } => {
                self.observed.observation.running().any(|(_, it)| it.member == *member)
            }
            other => matches!(other, Action::Discard { .. }),
        }
    }

    fn can_execute(self, action: &Action) -> Result<(), String> {
        let observation = &self.observed.observation;
        match action {
            Action::Discard { node, .. } => require(
                self.lasting_copies(self.observed, node).is_some_and(|(copies, _)| copies > 0),
                format!("keeping the data of {node}: the volume claims of all other members were deleted"),
            ),
            Action::Remove { member, .. } | Action::Swap { voter: member, .. } => {
                let votes = observation
                    .leader()
                    .is_some_and(|(_, it)| it.members.iter().any(|it| it.id == *member && it.votes));
                if votes && self.loses_data(action) {
                    self.is_no_claim_deleted(self.observed)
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
    fn is_no_claim_deleted(self, observed: &'a ObservedPartition) -> Result<(), String> {
        let is_desired = |node: &str| observed.observation.node(node).is_some_and(|node| node.desired);
        let deleted =
            self.deleted_claims(observed).find(|(node, replica)| replica.desired && is_desired(node));
        deleted.map_or(Ok(()), |(node, _)| {
            Err(format!("not scaling down, because the volume claim of {node} was deleted"))
        })
    }
}
