//! A model of the pods, claims and members of a group, and of what Kubernetes and the replicas do by themselves.

use std::sync::Arc;

use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};
use synod_api::{PartitionGroup, VolumePolicy, labels, names};
use synod_controller::membership::{Action, BootstrapConfiguration, Member, Node, Replica, Role, Running};
use synod_types::{Limits, LogIndex, MemberId, PartitionId, Term};

use super::super::Scope;
use super::super::lookup::{PartitionObjects, ReplicaObjects};
use super::super::observe::ObservedPartition;
use super::super::pod_state::REVISION;

/// The storage class for which no volume is ever provisioned.
pub(super) const MISTYPED: &str = "mistyped";

/// The largest number of replicas.
pub(super) const SLOTS: usize = 5;

/// What the image of a revision does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Image {
    Works,
    NeverStarts,
    /// It has worked, and crashes from now on.
    Crashes,
}

#[derive(Clone, Debug)]
pub(super) struct Pod {
    pub(super) uid: i64,
    pub(super) revision: usize,
    pub(super) is_paused: bool,
    pub(super) was_ready: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Claim {
    created: i64,
    pub(super) class: &'static str,
    pub(super) is_deleted: bool,
    pub(super) member: Option<MemberId>,
    pub(super) has_data: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Slot {
    pub(super) pod: Option<Pod>,
    pub(super) claim: Option<Claim>,
}

#[derive(Clone, Debug)]
pub(super) struct Partition {
    /// When the StatefulSet was created, and the class of its claims.
    pub(super) set: (i64, &'static str),
    /// The number of pods of the StatefulSet.
    pub(super) pods: usize,
    pub(super) slots: Vec<Slot>,
    /// The ID and ordinal of each member, and whether it votes.
    pub(super) members: Vec<(MemberId, usize, bool)>,
    leader: Option<MemberId>,
}

#[derive(Clone, Debug)]
pub(super) struct World {
    pub(super) group: PartitionGroup,
    /// The last one is the template of the StatefulSets.
    pub(super) revisions: Vec<Image>,
    pub(super) class: &'static str,
    pub(super) partitions: Vec<Partition>,
    /// In seconds. Also the source of IDs.
    pub(super) now: i64,
}

pub(super) fn scope() -> Scope {
    Scope { namespace: "default".into(), name: "g".into(), uid: "uid".into(), data_of: "uid".into() }
}

fn time(seconds: i64) -> String {
    Timestamp::from_second(seconds).unwrap().to_string()
}

fn object<T: serde::de::DeserializeOwned>(value: Value) -> Arc<T> {
    Arc::new(serde_json::from_value(value).unwrap())
}

impl Partition {
    pub(super) fn majority(&self) -> usize {
        self.members.iter().filter(|(.., votes)| *votes).count() / 2 + 1
    }

    /// The number of copies that no deleted claim takes with it.
    pub(super) fn lasting(&self) -> usize {
        self.copies().filter(|slot| !slot.is_deleted()).count()
    }

    /// The slots that have the data of a voter.
    pub(super) fn copies(&self) -> impl Iterator<Item = &Slot> {
        let voters = self.members.iter().filter(|(.., votes)| *votes);
        voters.filter_map(|(id, ordinal, _)| Some(&self.slots[*ordinal]).filter(|slot| slot.has_data_of(*id)))
    }
}

impl Slot {
    fn has_data_of(&self, member: MemberId) -> bool {
        self.claim.as_ref().is_some_and(|claim| claim.has_data && claim.member == Some(member))
    }

    pub(super) fn is_deleted(&self) -> bool {
        self.claim.as_ref().is_some_and(|claim| claim.is_deleted)
    }

    fn is_bound(&self) -> bool {
        self.claim.as_ref().is_some_and(|claim| claim.class != MISTYPED)
    }

    /// Removes the pod. A deleted claim goes with it.
    pub(super) fn remove_pod(&mut self) {
        self.pod = None;
        self.claim.take_if(|claim| claim.is_deleted);
    }
}

impl World {
    /// A healthy group.
    pub(super) fn new(partitions: u32, replicas: usize, moves_volumes: bool) -> Self {
        let policy = if moves_volumes { VolumePolicy::Delete } else { VolumePolicy::Retain };
        let spec = json!({"partitions": partitions, "replicas": replicas, "storage": {"whenScaled": policy}});
        let mut group = PartitionGroup::new("g", serde_json::from_value(spec).unwrap());
        group.metadata.generation = Some(1);
        let members: Vec<_> =
            (0..replicas).map(|ordinal| (MemberId(ordinal as u64 + 1), ordinal, true)).collect();
        let slot = |(id, ..): &(MemberId, _, _)| Slot {
            pod: None,
            claim: Some(Claim {
                created: 0,
                class: "a",
                is_deleted: false,
                member: Some(*id),
                has_data: true,
            }),
        };
        let slots =
            members.iter().map(slot).chain(std::iter::repeat_with(Slot::default)).take(SLOTS).collect();
        let partition = Partition { set: (0, "a"), pods: replicas, slots, members, leader: None };
        let partitions = vec![partition; partitions as usize];
        let mut world = Self { group, revisions: vec![Image::Works], class: "a", partitions, now: 100 };
        world.advance();
        world
    }

    pub(super) const fn replicas(&self) -> usize {
        self.group.spec.replicas as usize
    }

    /// The slots that the operator looks at.
    fn known<'a>(&self, partition: &'a Partition) -> impl Iterator<Item = (usize, &'a Slot)> {
        partition.slots.iter().take(partition.pods.max(self.replicas())).enumerate()
    }

    pub(super) fn next_id(&mut self) -> i64 {
        self.now += 1;
        self.now
    }

    /// Whether the process of a pod exists. It can be paused.
    pub(super) fn is_started(&self, slot: &Slot) -> bool {
        slot.is_bound() && slot.pod.as_ref().is_some_and(|pod| self.revisions[pod.revision] == Image::Works)
    }

    /// Whether a pod of any partition has the current template, and cannot start with it.
    pub(super) fn has_failed_update(&self) -> bool {
        let mut pods =
            self.partitions.iter().flat_map(|it| &it.slots[..it.pods]).filter_map(|it| it.pod.as_ref());
        self.revisions.last() == Some(&Image::NeverStarts)
            && pods.any(|pod| pod.revision + 1 == self.revisions.len())
    }

    pub(super) fn responds(&self, slot: &Slot) -> bool {
        self.is_started(slot) && slot.pod.as_ref().is_some_and(|pod| !pod.is_paused)
    }

    /// The ordinal of the leader, if a majority responds.
    fn leader(&self, partition: &Partition) -> Option<(MemberId, usize)> {
        let can_lead = |(id, ordinal, votes): &&(MemberId, usize, bool)| {
            *votes && partition.slots[*ordinal].has_data_of(*id) && self.responds(&partition.slots[*ordinal])
        };
        let candidates: Vec<_> = partition.members.iter().filter(can_lead).collect();
        let (id, ordinal, _) = candidates.iter().max_by_key(|(id, ..)| Some(*id) == partition.leader)?;
        (candidates.len() >= partition.majority()).then_some((*id, *ordinal))
    }

    pub(super) fn is_ready(&self, partition: &Partition, ordinal: usize) -> bool {
        let slot = &partition.slots[ordinal];
        let votes = partition.members.iter().any(|(id, _, votes)| *votes && slot.has_data_of(*id));
        votes && self.responds(slot) && self.leader(partition).is_some()
    }

    /// Kubernetes creates what is missing, and the members elect a leader and catch up.
    pub(super) fn advance(&mut self) {
        for id in 0..self.partitions.len() {
            let (mut partition, now) = (self.partitions[id].clone(), self.next_id());
            partition.slots[partition.pods..].iter_mut().for_each(Slot::remove_pod);
            for slot in &mut partition.slots[..partition.pods] {
                if !slot.is_bound() {
                    slot.claim.take_if(|claim| claim.is_deleted);
                }
                let class = partition.set.1;
                slot.claim.get_or_insert(Claim {
                    created: now,
                    class,
                    is_deleted: false,
                    member: None,
                    has_data: false,
                });
                let revision = self.revisions.len() - 1;
                slot.pod.get_or_insert(Pod { uid: now, revision, is_paused: false, was_ready: false });
            }
            partition.leader = self.leader(&partition).map(|(id, _)| id);
            for (member, ordinal, _) in partition.members.clone() {
                if ordinal >= partition.pods {
                    continue;
                }
                let can_catch_up = partition.leader.is_some() && self.responds(&partition.slots[ordinal]);
                let claim = partition.slots[ordinal].claim.as_mut().unwrap();
                claim.has_data |= can_catch_up && claim.member == Some(member);
                partition.slots[ordinal].pod.as_mut().unwrap().was_ready |=
                    self.is_ready(&partition.clone(), ordinal);
            }
            self.partitions[id] = partition;
        }
    }

    pub(super) fn carry_out(&mut self, id: usize, action: &Action) {
        let ordinal = |node: &str| node.rsplit('-').next().unwrap().parse::<usize>().unwrap();
        let new = self.next_id().unsigned_abs() * 10;
        let partition = &mut self.partitions[id];
        match action {
            Action::Prepare { nodes } => {
                for ordinal in nodes.iter().map(|node| ordinal(node)) {
                    partition.slots[ordinal].claim.as_mut().unwrap().member =
                        Some(MemberId(new + ordinal as u64));
                }
            }
            Action::Discard { node, .. } => {
                let claim = partition.slots[ordinal(node)].claim.as_mut().unwrap();
                (claim.member, claim.has_data) = (None, false);
            }
            Action::Remove { member, .. } => partition.members.retain(|(id, ..)| id != member),
            Action::AddLearner { learner, .. } => {
                partition.members.push((learner.id, ordinal(&learner.node), false))
            }
            Action::Promote { member, .. } => {
                partition.members.iter_mut().for_each(|it| it.2 |= it.0 == *member)
            }
            Action::TransferLeadership { to, .. } => partition.leader = Some(*to),
            other => panic!("the model has no cause for {other:?}"),
        }
    }

    /// The Kubernetes objects of a partition.
    pub(super) fn objects(&self, id: usize) -> PartitionObjects {
        let (partition, partition_id) = (&self.partitions[id], PartitionId(id as u32));
        let set = json!({
            "metadata": {"generation": self.revisions.len(), "creationTimestamp": time(partition.set.0)},
            "spec": {"replicas": partition.pods, "selector": {}, "template": {}, "volumeClaimTemplates": [{"spec": {"storageClassName": partition.set.1}}]},
            "status": {"replicas": 0, "observedGeneration": self.revisions.len(), "updateRevision": (self.revisions.len() - 1).to_string()},
        });
        let replica = |(ordinal, slot): (usize, &Slot)| {
            let pod = |pod: &Pod| {
                let ready = if self.is_ready(partition, ordinal) { "True" } else { "False" };
                let state = if self.is_started(slot) {
                    json!({"running": {}})
                } else {
                    json!({"waiting": {"reason": "BackOff"}})
                };
                let container = json!({"name": "synod", "image": "", "imageID": "", "ready": false, "restartCount": 0, "state": state});
                object(json!({
                    "metadata": {"name": names::pod("g", partition_id, ordinal as u32), "labels": {REVISION: pod.revision.to_string()}},
                    "spec": {"containers": [], "nodeName": slot.is_bound().then(|| ordinal.to_string())},
                    "status": {
                        "startTime": time(pod.uid), "containerStatuses": [container],
                        "conditions": [{"type": "Ready", "status": ready, "lastTransitionTime": time(pod.uid + i64::from(pod.was_ready))}],
                    },
                }))
            };
            let claim = |claim: &Claim| {
                object(json!({
                    "metadata": {
                        "name": names::volume_claim("g", partition_id, ordinal as u32), "annotations": {labels::DATA_OF: "uid"},
                        "creationTimestamp": time(claim.created), "deletionTimestamp": claim.is_deleted.then(|| time(self.now)),
                    },
                    "spec": {"storageClassName": claim.class},
                    "status": {"phase": if slot.is_bound() { "Bound" } else { "Pending" }},
                }))
            };
            let (pod, claim) = (slot.pod.as_ref().map(pod), slot.claim.as_ref().map(claim));
            ReplicaObjects {
                ordinal: ordinal as u32,
                pod,
                claim,
                desired: ordinal < self.replicas(),
                warning: None,
            }
        };
        PartitionObjects {
            id: partition_id,
            set: Some(object(set)),
            replicas: self.known(partition).map(replica).collect(),
            bootstrap_configuration: Ok(Some(
                BootstrapConfiguration::new(Vec::new(), 1, &Limits::default(), 1).unwrap(),
            )),
            moves_volumes: self.group.spec.storage.when_scaled == VolumePolicy::Delete
                && self.group.spec.replicas > 1,
        }
    }

    /// What the replicas of a partition report to an operator that has the objects of `cached`.
    pub(super) fn observe(&self, id: usize, cached: &Self, is_trusted: bool) -> ObservedPartition {
        let (partition, log) = (&self.partitions[id], LogIndex(5_000));
        let (name, leader) =
            (|ordinal| scope().node(PartitionId(id as u32), ordinal as u32), self.leader(partition));
        let member = |(id, ordinal, votes): &(MemberId, usize, bool)| {
            let slot = &partition.slots[*ordinal];
            let matched = if slot.has_data_of(*id) { log } else { LogIndex(0) };
            Member {
                id: *id,
                node: name(*ordinal),
                client_address: String::new(),
                votes: *votes,
                matched,
                active: self.responds(slot),
            }
        };
        let mut observed = ObservedPartition::default();
        for (ordinal, _) in cached.known(&cached.partitions[id]) {
            let slot = &partition.slots[ordinal];
            let replica = match slot.claim.as_ref().filter(|_| is_trusted && self.responds(slot)) {
                None => Replica::Unreachable,
                Some(Claim { member: None, .. }) => Replica::Uninitialized,
                Some(Claim { member: Some(member), has_data: false, .. }) => {
                    Replica::Waiting { member: *member, problem: String::new() }
                }
                Some(Claim { member: Some(own), .. }) => Replica::Running(Running {
                    member: *own,
                    role: if leader == Some((*own, ordinal)) { Role::Leader } else { Role::Follower },
                    term: Term(2),
                    leader: leader.map(|(id, _)| id),
                    applied: log,
                    commit: log,
                    members: partition.members.iter().map(member).collect(),
                    ..Running::default()
                }),
            };
            let (peer_address, client_address) = Default::default();
            observed.observation.nodes.push(Node {
                name: name(ordinal),
                peer_address,
                client_address,
                desired: ordinal < cached.replicas(),
                replica,
            });
        }
        observed
    }
}
