//! A model of the pods, claims and members of a group, and of what Kubernetes and the replicas do by themselves.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use k8s_openapi::api::core::v1 as kubernetes;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};
use synod_api::v1alpha1::{PartitionGroup, PartitionGroupSpec, VolumePolicy};
use synod_api::{labels, names};
use synod_controller::membership::{
    Action, BootstrapConfiguration, Location, Member, Node, Replica, Role, Running,
};
use synod_proto::admin::v1 as admin;
use synod_types::{FeatureLevel, Limits, LogIndex, MemberId, PartitionId, Term};

use super::controllers::{Budget, Retries};
use super::hosts::{Host, State, ZONES};
use super::versions;
use crate::kubernetes::group::Scope;
use crate::kubernetes::group::node_set::{
    HIBERNATED_PODS, NodeReport, NodeSet, RESUMED_AT, ReplicaObjects, SetId, parse_pod,
};
use crate::kubernetes::group::observe::lookup::{is_used, pods_of_new_set};
use crate::kubernetes::group::observe::lost_nodes::LostNode;
use crate::kubernetes::group::observe::pod_state::REVISION;
use crate::kubernetes::group::observe::warning::Warning;
use crate::kubernetes::group::partition::Partition;
use crate::kubernetes::group::plan::retries::RETRIED_AT;
use crate::kubernetes::group::plan::{layout, storage_class};
use crate::kubernetes::group::state::GroupState;

/// The storage class for which no volume is ever provisioned.
pub(super) const MISTYPED: &str = "mistyped";

/// The largest number of replicas.
pub(super) const REPLICAS_MAX: usize = 5;

/// The largest number of pods in a set.
pub(super) const SLOTS: usize = 2 * REPLICAS_MAX;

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
    pub(super) is_scheduled: bool,
    pub(super) is_paused: bool,
    pub(super) was_ready: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Claim {
    /// Where its volume is, once it has one.
    pub(super) host: Option<usize>,
    pub(super) annotations: BTreeMap<String, String>,
    created: i64,
    pub(super) class: &'static str,
    pub(super) is_deleted: bool,
    /// By partition: the member, and whether it has the data.
    pub(super) replicas: BTreeMap<usize, (MemberId, bool)>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Slot {
    pub(super) pod: Option<Pod>,
    pub(super) claim: Option<Claim>,
}

#[derive(Clone, Debug)]
pub(super) struct Set {
    pub(super) exists: bool,
    pub(super) budget: Budget,
    /// When the StatefulSet was created, and the class of its claims.
    pub(super) created: (i64, &'static str),
    /// The number of pods of the StatefulSet.
    pub(super) pods: usize,
    /// How often that number has changed.
    pub(super) resizes: usize,
    pub(super) slots: Vec<Slot>,
    /// The number of pods in the annotation of a hibernated StatefulSet.
    pub(super) hibernated: Option<usize>,
    /// The time in the annotation of a StatefulSet that resumes.
    pub(super) resumed: Option<i64>,
    pub(super) retries: Retries,
}

/// A member of a partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct Seat {
    id: MemberId,
    pub(super) set: usize,
    pub(super) ordinal: usize,
    pub(super) votes: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Membership {
    pub(super) members: Vec<Seat>,
    leader: Option<MemberId>,
}

#[derive(Clone, Debug)]
pub(super) struct World {
    pub(super) group: PartitionGroup,
    /// The last one is the template of the StatefulSets.
    pub(super) revisions: Vec<Image>,
    pub(super) class: &'static str,
    /// For some revisions, whether the nodes run in sets from then on.
    pub(super) set_revisions: BTreeMap<usize, bool>,
    /// For some revisions, the name of the image from then on. Empty if versions do not matter.
    pub(super) images: BTreeMap<usize, String>,
    pub(super) operator_image: &'static str,
    pub(super) hosts: Vec<Host>,
    pub(super) is_spread_strictly: bool,
    /// How many pods of each set the hosts can run.
    pub(super) room: usize,
    /// How many pods the namespace can have.
    pub(super) quota: usize,
    /// The size of each partition, as a part of the limit of a set.
    pub(super) state_percent: u64,
    /// One for each partition. It can be without pods.
    pub(super) sets: Vec<Set>,
    pub(super) partitions: Vec<Membership>,
    /// A partition, and the ordinal and the revision of the pods on which its replica fails.
    pub(super) failed: Option<(usize, usize, usize)>,
    /// In seconds. Also the source of IDs.
    pub(super) now: i64,
}

pub(super) fn scope() -> Scope {
    Scope {
        namespace: "default".into(),
        name: "g".into(),
        uid: "uid".into(),
        data_of: "uid".into(),
        ..Scope::default()
    }
}

fn time(seconds: i64) -> String {
    Timestamp::from_second(seconds).unwrap().to_string()
}

fn object<T: serde::de::DeserializeOwned>(value: Value) -> Arc<T> {
    Arc::new(serde_json::from_value(value).unwrap())
}

impl Membership {
    pub(super) fn majority(&self) -> usize {
        self.members.iter().filter(|it| it.votes).count() / 2 + 1
    }
}

impl Slot {
    fn has_data_of(&self, partition: usize, member: MemberId) -> bool {
        self.claim.as_ref().is_some_and(|claim| claim.replicas.get(&partition) == Some(&(member, true)))
    }

    pub(super) fn is_deleted(&self) -> bool {
        self.claim.as_ref().is_some_and(|claim| claim.is_deleted)
    }

    fn is_bound(&self) -> bool {
        self.host().is_some()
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
        Self::with_hosts(partitions, replicas, moves_volumes, 4 * ZONES)
    }

    pub(super) fn with_hosts(partitions: u32, replicas: usize, moves_volumes: bool, hosts: usize) -> Self {
        let policy = if moves_volumes { VolumePolicy::Delete } else { VolumePolicy::Retain };
        let spec = json!({"partitions": partitions, "replicas": replicas, "storage": {"whenScaled": policy, "storageClassName": "a"}});
        let mut group = PartitionGroup::new("g", serde_json::from_value::<PartitionGroupSpec>(spec).unwrap());
        group.metadata.generation = Some(1);
        (group.metadata.namespace, group.metadata.uid) = (Some(scope().namespace), Some(scope().uid));
        let set = |id: usize| {
            let claim = |member| Claim {
                class: "a",
                replicas: [(id, (MemberId(member), true))].into(),
                ..Claim::default()
            };
            let slots =
                (1..=SLOTS).map(|it| Slot { pod: None, claim: (it <= replicas).then(|| claim(it as u64)) });
            Set {
                exists: true,
                budget: Budget::default(),
                created: (0, "a"),
                pods: replicas,
                resizes: 0,
                slots: slots.collect(),
                hibernated: None,
                resumed: None,
                retries: Retries::default(),
            }
        };
        let partition = |set| {
            let seat = |ordinal| Seat { id: MemberId(ordinal as u64 + 1), set, ordinal, votes: true };
            Membership { members: (0..replicas).map(seat).collect(), leader: None }
        };
        let ids = 0..partitions as usize;
        let (sets, partitions) = (ids.clone().map(set).collect(), ids.map(partition).collect());
        let revisions = vec![Image::Works];
        let mut world = Self {
            group,
            revisions,
            class: "a",
            set_revisions: BTreeMap::new(),
            images: BTreeMap::new(),
            operator_image: versions::NEW,
            hosts: (0..hosts).map(|it| Host { zone: it % ZONES, state: State::Up }).collect(),
            is_spread_strictly: true,
            room: SLOTS,
            quota: usize::MAX,
            state_percent: 0,
            sets,
            partitions,
            failed: None,
            now: 100,
        };
        world.advance();
        world
    }

    /// The spec of the next generation.
    pub(super) fn edit(&mut self) -> &mut PartitionGroupSpec {
        *self.group.metadata.generation.get_or_insert_default() += 1;
        &mut self.group.spec
    }

    pub(super) fn set_class(&mut self, class: &'static str) {
        (self.class, self.edit().storage.storage_class_name) = (class, Some(class.to_owned()));
    }

    pub(super) fn is_in_set(&self, revision: usize) -> bool {
        self.set_revisions.range(..=revision).next_back().is_some_and(|(_, is_in_set)| *is_in_set)
    }

    pub(super) fn image(&self, revision: usize) -> Option<&str> {
        self.images.range(..=revision).next_back().map(|(_, image)| image.as_str())
    }

    fn containers(&self, revision: usize) -> Vec<Value> {
        Vec::from_iter(self.image(revision).map(|image| json!({"name": "synod", "image": image})))
    }

    fn template(&self) -> Value {
        let revision = self.revisions.len() - 1;
        let Some(image) = self.image(revision) else { return json!({}) };
        json!({
            "metadata": {"annotations": {labels::OPERATOR_IMAGE: image}},
            "spec": {"containers": self.containers(revision)},
        })
    }

    /// The feature level that the replicas on a pod have and support.
    fn level(&self, pod: &Pod) -> FeatureLevel {
        FeatureLevel(if self.image(pod.revision) == Some(versions::OLD) { 4 } else { 5 })
    }

    pub(super) fn replicas(&self) -> usize {
        self.group.spec.replicas as usize
    }

    /// The set of each partition in the spec.
    pub(super) fn targets(&self) -> Vec<u32> {
        layout::of(&self.group)
            .map_or_else(|| (0..self.group.spec.partitions).collect(), |sets| sets.targets())
    }

    /// The slots that the operator looks at.
    fn known(&self, set: usize) -> impl Iterator<Item = (usize, &Slot)> {
        let Set { exists, pods, slots, hibernated, .. } = &self.sets[set];
        let claims = (0..SLOTS).filter_map(|ordinal| self.claim(set, ordinal));
        let pods = if *exists {
            hibernated.unwrap_or(*pods)
        } else {
            pods_of_new_set(&self.group, SetId(set as u32), claims) as usize
        };
        let has_claims = slots.iter().any(|slot| slot.claim.is_some());
        let is_used = is_used(&self.group, &self.targets(), SetId(set as u32), has_claims);
        slots.iter().take(pods.max(if is_used { self.replicas() } else { 0 })).enumerate()
    }

    pub(super) fn slot(&self, seat: &Seat) -> &Slot {
        &self.sets[seat.set].slots[seat.ordinal]
    }

    /// The voters of a partition that have its data.
    pub(super) fn copies(&self, id: usize) -> impl Iterator<Item = &Seat> + Clone {
        self.partitions[id].members.iter().filter(move |it| it.votes && self.slot(it).has_data_of(id, it.id))
    }

    /// The number of copies that no deleted claim takes with it.
    pub(super) fn lasting(&self, id: usize) -> usize {
        self.copies(id).filter(|it| !self.slot(it).is_deleted()).count()
    }

    pub(super) fn next_id(&mut self) -> i64 {
        self.now += 1;
        self.now
    }

    /// Whether the process of a pod exists. It can be paused.
    pub(super) fn is_started(&self, slot: &Slot) -> bool {
        slot.scheduled().is_some()
            && slot.pod.as_ref().is_some_and(|pod| self.revisions[pod.revision] == Image::Works)
    }

    /// Whether a pod of any partition has the current template, and cannot start with it.
    pub(super) fn has_failed_update(&self) -> bool {
        let mut pods = self.sets.iter().flat_map(|it| &it.slots[..it.pods]).filter_map(|it| it.pod.as_ref());
        self.revisions.last() == Some(&Image::NeverStarts)
            && pods.any(|pod| pod.revision + 1 == self.revisions.len())
    }

    pub(super) fn responds(&self, slot: &Slot) -> bool {
        self.is_started(slot)
            && slot.pod.as_ref().is_some_and(|pod| !pod.is_paused)
            && slot.host().is_some_and(|it| self.hosts[it].state != State::Off)
    }

    /// Only the node of a set has the certificate for other partitions.
    fn reaches_peers(&self, id: usize, seat: &Seat) -> bool {
        let slot = self.slot(seat);
        self.responds(slot)
            && (seat.set == id || slot.pod.as_ref().is_some_and(|pod| self.is_in_set(pod.revision)))
    }

    /// The leader, if a majority responds.
    fn leader(&self, id: usize) -> Option<MemberId> {
        let (partition, candidates) =
            (&self.partitions[id], self.copies(id).filter(|it| self.reaches_peers(id, it)));
        let leader = candidates.clone().max_by_key(|it| Some(it.id) == partition.leader)?;
        (candidates.count() >= partition.majority()).then_some(leader.id)
    }

    /// The voters that serve a partition.
    pub(super) fn serving(&self, id: usize) -> impl Iterator<Item = &Seat> + Clone {
        let has_leader = self.leader(id).is_some();
        self.copies(id).filter(move |it| has_leader && self.reaches_peers(id, it))
    }

    /// One replica that works keeps a node ready.
    pub(super) fn is_ready(&self, set: usize, ordinal: usize) -> bool {
        (0..self.partitions.len()).any(|id| self.serving(id).any(|it| (it.set, it.ordinal) == (set, ordinal)))
    }

    /// Kubernetes creates what is missing, and the members elect a leader and catch up.
    pub(super) fn advance(&mut self) {
        for id in 0..self.sets.len() {
            let (now, revision) = (self.next_id(), self.revisions.len() - 1);
            let pods = self.sets[id].pods;
            self.sets[id].slots[pods..].iter_mut().for_each(Slot::remove_pod);
            let admitted = self.admit(id);
            let Set { created: (_, class), slots, .. } = &mut self.sets[id];
            for (_, slot) in slots[..pods]
                .iter_mut()
                .enumerate()
                .filter(|(at, it)| it.pod.is_some() || admitted.contains(at))
            {
                if slot.scheduled().is_none() {
                    slot.claim.take_if(|claim| claim.is_deleted);
                }
                slot.claim.get_or_insert(Claim { created: now, class, ..Claim::default() });
                slot.pod.get_or_insert(Pod {
                    uid: now,
                    revision,
                    is_scheduled: false,
                    is_paused: false,
                    was_ready: false,
                });
            }
            self.schedule(id);
            self.sync_budget(id);
        }
        for id in 0..self.partitions.len() {
            self.partitions[id].leader = self.leader(id);
            for seat in self.partitions[id].members.clone() {
                if self.partitions[id].leader.is_none() || !self.reaches_peers(id, &seat) {
                    continue;
                }
                let Slot { pod, claim } = &mut self.sets[seat.set].slots[seat.ordinal];
                if let Some((_, has_data)) =
                    claim.as_mut().unwrap().replicas.get_mut(&id).filter(|it| it.0 == seat.id)
                {
                    *has_data = true;
                    pod.as_mut().unwrap().was_ready |= seat.votes;
                }
            }
        }
    }

    pub(super) fn carry_out(&mut self, id: usize, action: &Action) {
        let place = |node: &str| parse_pod(node).map(|(set, it)| (set.get() as usize, it as usize)).unwrap();
        let new = self.next_id().unsigned_abs() * 10;
        let partition = &mut self.partitions[id];
        match action {
            Action::Prepare { nodes } => {
                for (set, ordinal) in nodes.iter().map(|node| place(node)) {
                    // The step of another partition can have removed the pod.
                    if let Some(claim) = &mut self.sets[set].slots[ordinal].claim {
                        claim.replicas.insert(id, (MemberId(new + ordinal as u64), false));
                    }
                }
            }
            Action::Discard { node, .. } => {
                let (set, ordinal) = place(node);
                if let Some(claim) = &mut self.sets[set].slots[ordinal].claim {
                    claim.replicas.remove(&id);
                }
            }
            Action::Remove { member, .. } => partition.members.retain(|it| it.id != *member),
            Action::AddLearner { learner, .. } => {
                let (set, ordinal) = place(&learner.node);
                partition.members.push(Seat { id: learner.id, set, ordinal, votes: false });
            }
            Action::Promote { member, .. } => {
                partition.members.iter_mut().for_each(|it| it.votes |= it.id == *member)
            }
            Action::Swap { learner, voter, .. } => {
                partition.members.retain(|it| it.id != *voter);
                partition.members.iter_mut().for_each(|it| it.votes |= it.id == *learner);
            }
            Action::TransferLeadership { to, .. } => partition.leader = Some(*to),
            other => panic!("the model has no cause for {other:?}"),
        }
    }

    /// The Kubernetes objects of a set.
    pub(super) fn objects(&self, id: usize) -> NodeSet {
        let Set { exists, created, pods, resizes, budget, hibernated, resumed, retries, .. } = &self.sets[id];
        let generation = self.revisions.len() + resizes;
        let annotations = [
            (HIBERNATED_PODS, hibernated.map(|pods| pods.to_string())),
            (RESUMED_AT, resumed.map(time)),
            (RETRIED_AT, retries.requested_at.map(time)),
        ];
        let annotations: BTreeMap<_, _> =
            annotations.into_iter().filter_map(|(key, value)| Some((key, value?))).collect();
        let set = json!({
            "metadata": {"generation": generation, "creationTimestamp": time(created.0), "annotations": annotations},
            "spec": {"replicas": pods, "selector": {}, "template": self.template(), "volumeClaimTemplates": [{"spec": {"storageClassName": created.1}}]},
            "status": {"replicas": 0, "observedGeneration": generation, "updateRevision": (self.revisions.len() - 1).to_string()},
        });
        let replica = |(ordinal, slot): (usize, &Slot)| {
            let host = slot.scheduled().map(|host| self.hosts[host]);
            let is_lost = |host: &usize| slot.pod.is_some() && self.hosts[*host].state == State::Deleted;
            let is_mistyped = slot.claim.as_ref().is_some_and(|claim| claim.class == MISTYPED);
            let pod = self.pod(id, ordinal);
            ReplicaObjects {
                ordinal: ordinal as u32,
                unschedulable: pod.as_deref().and_then(Warning::of_scheduler),
                pod,
                claim: self.claim(id, ordinal),
                desired: ordinal < self.replicas(),
                warning: match slot.pod {
                    None => retries
                        .is_denied
                        .then(|| Warning::new("is forbidden: exceeded quota: few".to_owned())),
                    Some(_) => is_mistyped.then(|| Warning::new("storage class not found".to_owned())),
                },
                zone: host.map(|host| host.zone.to_string()),
                is_cordoned: host.is_some_and(|host| host.state == State::Cordoned),
                is_exempt: budget.exempt.contains(&ordinal),
                lost_node: slot
                    .host()
                    .filter(is_lost)
                    .map(|host| LostNode { name: host.to_string(), is_rebuilt: false }),
                ..ReplicaObjects::default()
            }
        };
        let set = NodeSet::new(
            SetId(id as u32),
            exists.then(|| object(set)),
            self.known(id).map(replica).collect(),
        );
        let unknown_class = (created.1 == MISTYPED).then(|| "the StorageClass does not exist".to_owned());
        NodeSet { replaces_in_place: storage_class::is_in_place(&self.group), unknown_class, ..set }
    }

    fn pod(&self, id: usize, ordinal: usize) -> Option<Arc<crate::kubernetes::pod::Pod>> {
        let slot = &self.sets[id].slots[ordinal];
        let pod = slot.pod.as_ref()?;
        let status = |is_true| if is_true { "True" } else { "False" };
        let state = if self.is_started(slot) {
            json!({"running": {}})
        } else {
            json!({"waiting": {"reason": "BackOff"}})
        };
        let container = json!({"name": "synod", "image": "", "imageID": "", "ready": false, "restartCount": 0, "state": state});
        let name = names::pod("g", PartitionId(id as u32), ordinal as u32);
        Some(object(json!({
            "metadata": {"name": name, "creationTimestamp": time(pod.uid), "labels": {REVISION: pod.revision.to_string()}},
            "spec": {"containers": self.containers(pod.revision), "nodeName": slot.scheduled().map(|host| host.to_string())},
            "status": {
                "startTime": time(pod.uid), "containerStatuses": pod.is_scheduled.then_some([container]),
                "conditions": [
                    {"type": "Ready", "status": status(self.is_ready(id, ordinal)), "lastTransitionTime": time(pod.uid + i64::from(pod.was_ready))},
                    {"type": "PodScheduled", "status": status(pod.is_scheduled), "message": "3 Insufficient memory"},
                ],
            },
        })))
    }

    fn claim(&self, id: usize, ordinal: usize) -> Option<Arc<kubernetes::PersistentVolumeClaim>> {
        let slot = &self.sets[id].slots[ordinal];
        let claim = slot.claim.as_ref()?;
        let mut annotations = claim.annotations.clone();
        annotations.insert(labels::DATA_OF.to_owned(), scope().data_of);
        Some(object(json!({
            "metadata": {
                "name": names::volume_claim("g", PartitionId(id as u32), ordinal as u32), "annotations": annotations,
                "uid": claim.created.to_string(), "creationTimestamp": time(claim.created),
                "deletionTimestamp": claim.is_deleted.then(|| time(self.now)),
            },
            "spec": {"storageClassName": claim.class},
            "status": {"phase": if slot.is_bound() { "Bound" } else { "Pending" }},
        })))
    }

    fn usage(&self) -> admin::Replica {
        let limits = Limits::default();
        let (phase, state_bytes) =
            (admin::Phase::Running.into(), limits.state_bytes / 100 * self.state_percent);
        admin::Replica { phase, state_bytes, limits: Some((&limits).into()), ..admin::Replica::default() }
    }

    /// What an operator finds that has this group and the objects of `cached`.
    pub(super) fn state<'a>(
        &self,
        group: &'a PartitionGroup,
        cached: &Self,
        is_trusted: bool,
    ) -> GroupState<'a> {
        let mut sets: Vec<_> = (0..self.sets.len()).map(|id| cached.objects(id)).collect();
        for (set, model) in sets.iter_mut().zip(&self.sets) {
            for (replica, slot) in set.replicas.iter_mut().zip(&model.slots) {
                replica.report = self.report(slot).filter(|_| is_trusted);
            }
        }
        let partitions = (0..self.partitions.len()).map(|id| self.observe(id, cached, is_trusted));
        GroupState::new(Scope::of(group), group, sets, partitions.collect())
    }

    fn report(&self, slot: &Slot) -> Option<NodeReport> {
        let (pod, claim) = slot.pod.as_ref().zip(slot.claim.as_ref()).filter(|_| self.responds(slot))?;
        let stored = claim.replicas.iter().filter(|it| it.1.1).map(|(id, _)| admin::StoredReplica {
            directory: scope().data_of,
            group: scope().label(),
            partition: *id as u32,
        });
        Some(NodeReport { is_in_set: self.is_in_set(pod.revision), stored: stored.collect(), state_bytes: 0 })
    }

    /// What the replicas of a partition report to an operator that has the objects of `cached`.
    fn observe(&self, id: usize, cached: &Self, is_trusted: bool) -> Partition {
        let (log, leader) = (LogIndex(5_000), self.leader(id));
        let name = |set: usize, ordinal: usize| scope().node(SetId(set as u32), ordinal as u32);
        let member = |seat: &Seat| Member {
            id: seat.id,
            node: name(seat.set, seat.ordinal),
            client_address: String::new(),
            votes: seat.votes,
            matched: if self.slot(seat).has_data_of(id, seat.id) { log } else { LogIndex(0) },
            active: self.reaches_peers(id, seat),
        };
        let sets = if layout::of(&cached.group).is_some() { 0..self.sets.len() } else { id..id + 1 };
        let configuration = BootstrapConfiguration::new(Vec::new(), 1, &Limits::default(), 1).unwrap();
        let mut observed = Partition::new(PartitionId(id as u32), Ok(Some(configuration)));
        for (set, ordinal) in sets.flat_map(|set| cached.known(set).map(move |(ordinal, _)| (set, ordinal))) {
            let (slot, name) = (&self.sets[set].slots[ordinal], name(set, ordinal));
            let claim = slot.claim.as_ref().filter(|_| is_trusted && self.responds(slot));

            let replica = match claim.map(|claim| claim.replicas.get(&id)) {
                None => Replica::Unreachable,
                Some(None) => Replica::Uninitialized,
                Some(Some((member, false))) => Replica::Waiting {
                    member: *member,
                    problem: String::new(),
                    supported_level: Default::default(),
                },
                Some(Some((own, true)))
                    if self.failed == Some((id, ordinal, slot.pod.as_ref().unwrap().revision)) =>
                {
                    Replica::Failed { member: Some(*own), problem: String::new(), is_damaged: false }
                }
                Some(Some((own, true))) => {
                    observed.usage.insert(&name, self.usage());
                    let level = self.level(slot.pod.as_ref().unwrap());
                    Replica::Running(Running {
                        member: *own,
                        role: if leader == Some(*own) { Role::Leader } else { Role::Follower },
                        term: Term(2),
                        leader,
                        applied: log,
                        commit: log,
                        members: self.partitions[id].members.iter().map(member).collect(),
                        feature_level: level,
                        supported_feature_level: level,
                        ..Running::default()
                    })
                }
            };
            let ((peer_address, client_address), desired) = (Default::default(), ordinal < cached.replicas());
            // A cache that has the address of a pod also has its host.
            let host = slot.scheduled();
            let location = Location {
                host: host.map(|it| it.to_string()),
                zone: host.map(|it| self.hosts[it].zone.to_string()),
            };
            observed.observation.nodes.push(Node {
                location,
                name,
                peer_address,
                client_address,
                desired,
                replica,
            });
        }
        observed
    }
}
