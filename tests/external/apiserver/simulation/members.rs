//! Simulated replicas that implement the requests of the operator: status, membership changes, and the creation of
//! primitives. They replicate nothing.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::{IpAddr, Ipv4Addr};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use futures::{Stream, StreamExt as _};
use prost::Message as _;
use synod_harness::eventually_blocking;
use synod_harness::ports::unique_address;
use synod_proto::admin::v1::admin_server::{Admin, AdminServer};
use synod_proto::admin::v1::{
    AddLearnerRequest, AddLearnerResponse, BackupStatus, BeginEpochRequest, BeginEpochResponse,
    BootstrapRequest, BootstrapResponse, ConfigureRequest, ConfigureResponse, CreateBackupRequest,
    CreateBackupResponse, DiscardLostRequest, DiscardLostResponse, DiscardRequest, DiscardResponse,
    ExportBackupRequest, ExportBackupResponse, MemberStatus, Phase, PlanRestoreRequest, PlanRestoreResponse,
    PrepareRequest, PrepareResponse, PromoteRequest, PromoteResponse, RaiseFeatureLevelRequest,
    RaiseFeatureLevelResponse, RecoverRequest, RecoverResponse, RemoveRequest, RemoveResponse, Replica,
    RestoreCut, RestorePlan, RestoreRequest, RestoreResponse, RevokeRequest, RevokeResponse, Role,
    SetLimitsRequest, SetLimitsResponse, SnapshotRequest, SnapshotResponse, StatusRequest, StatusResponse,
    StoredReplica, SwapRequest, SwapResponse, TransferLeadershipRequest, TransferLeadershipResponse,
};
use synod_proto::primitive::v1::{Command, Query, command};
use synod_proto::session::v1::session_server::{Session, SessionServer};
use synod_proto::session::v1::{
    ClientFrame, CloseRequest, CloseResponse, KeepAliveRequest, KeepAliveResponse, OpenRequest, OpenResponse,
    Reply, ServerFrame, reply, request,
};
use synod_proto::types::v1::{Member, MemberRole};
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status, Streaming};

use super::membership::{Membership, Partition};
use super::primitives::Primitives;
use crate::kill_switch::KillSwitch;

/// Ports of replicas for clients and for the operator.
const CLIENT_PORT: u16 = 5678;
const ADMIN_PORT: u16 = 5681;

/// All simulated replicas.
#[derive(Default)]
pub(crate) struct Members {
    state: Mutex<State>,
    /// The kill switch for each namespace, which counts admin requests.
    kill_switches: Mutex<HashMap<String, Arc<KillSwitch>>>,
    /// Whether evictions by others use up all PodDisruptionBudgets.
    evictions_blocked: AtomicBool,
}

#[derive(Default)]
struct State {
    /// The version that all nodes report, in place of two recent ones.
    version: Option<&'static str>,
    /// The epochs that were begun.
    epochs: BTreeSet<u64>,
    /// The node name for each address of a running pod.
    nodes: HashMap<IpAddr, String>,
    /// The address for each node name.
    addresses: HashMap<String, IpAddr>,
    /// The nodes whose Kubernetes node is powered off.
    powered_off: BTreeSet<String>,
    /// Whether each node has started with the settings of a set.
    in_set: HashMap<String, bool>,
    /// The member ID of each partition on the volume of each node.
    volumes: HashMap<String, BTreeMap<Partition, u64>>,
    /// The number of voters that were swapped with a learner.
    swaps: usize,
    /// The replica in another directory on the volume of each node.
    other_data: HashMap<String, StoredReplica>,
    /// By member ID.
    faults: HashMap<u64, (Fault, Until)>,
    /// The node that stops when the next learner is added.
    stops_at_learner: Option<String>,
    /// The size of the state of every replica.
    state_bytes: u64,
    /// The image with which each node has started.
    images: HashMap<String, String>,
    partitions: HashMap<Partition, Membership>,
    last_id: u64,
    /// Number of status requests for each node.
    status_requests: BTreeMap<String, u64>,
    primitives: Primitives,
    /// The distinct bootstrap requests for each partition. There must be only one.
    bootstraps: HashMap<Partition, Vec<BootstrapRequest>>,
    store: BackupStore,
}

/// A change of what a replica reports.
pub(crate) type Fault = fn(&mut Replica);

/// What ends a fault.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Until {
    Restart,
    /// A new member, or [`Members::end_faults`].
    Replacement,
    DiscardLost,
}

/// What all replicas find in the store of their backups.
#[derive(Default)]
pub(crate) struct BackupStore {
    /// What leaders report.
    pub(crate) status: Option<BackupStatus>,
    /// The number of partitions in the backup. 0: there is none.
    pub(crate) partitions: usize,
    /// The size of the state of each of them.
    pub(crate) state_bytes: u64,
    /// How much of the backup a restore has read.
    pub(crate) percent: u64,
    /// Why a restore fails.
    pub(crate) damage: Option<&'static str>,
    /// The number of plans that were made. Each has another time.
    pub(crate) plans: u64,
    /// The times of the plans that replicas were asked to restore.
    pub(crate) restored: BTreeSet<u64>,
}

impl Members {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// Counts each admin request to the replicas of a namespace as a step of the operator.
    pub(crate) fn count_steps(&self, namespace: &str, kill_switch: Arc<KillSwitch>) {
        self.kill_switches.lock().unwrap().insert(namespace.to_owned(), kill_switch);
    }

    /// Executes a request as a step of the operator.
    fn step<R>(
        &self,
        node: &str,
        operation: &str,
        execute: impl FnOnce(&mut State) -> Result<R, Status>,
    ) -> Result<R, Status> {
        let namespace = node.split('/').next().unwrap_or_default();
        let kill_switch = self.kill_switches.lock().unwrap().get(namespace).cloned();
        let Some(kill_switch) = kill_switch else { return execute(&mut self.state()) };
        let what = format!("{operation} {node}");
        let step = kill_switch.begin(&what).ok_or_else(|| Status::unavailable("the operator is dead"))?;
        let result = execute(&mut self.state());
        kill_switch.end(step);
        result
    }

    /// Executes an admin request to a replica as a step of the operator.
    fn handle<T, R>(
        &self,
        request: Request<T>,
        operation: &str,
        execute: impl FnOnce(&mut State, String, T) -> Result<R, Status>,
    ) -> Result<Response<R>, Status> {
        let node = self.state().target(&request)?;
        self.step(&node.clone(), operation, |state| execute(state, node, request.into_inner()))
            .map(Response::new)
    }

    /// Starts a node with a new, unique address.
    pub(crate) fn start(self: &Arc<Self>, node: &str, is_in_set: bool) -> IpAddr {
        let address = serve(self);
        let mut state = self.state();
        state.powered_off.remove(node);
        state.stop(node);
        state.nodes.insert(address, node.to_owned());
        state.addresses.insert(node.to_owned(), address);
        state.in_set.insert(node.to_owned(), is_in_set);
        for (partition, id) in state.replicas(node) {
            let State { partitions, addresses, .. } = &mut *state;
            partitions.entry(partition).and_modify(|it| it.restart(id, |node| addresses.contains_key(node)));
            state.faults.retain(|member, (_, until)| (*member, *until) != (id, Until::Restart));
        }
        address
    }

    pub(crate) fn report_version(&self, version: Option<&'static str>) {
        self.state().version = version;
    }

    pub(crate) fn set_etcd_auth(&self, is_enabled: bool) {
        self.state().primitives.has_etcd_auth = is_enabled;
    }

    pub(crate) fn epochs(&self) -> usize {
        self.state().epochs.len()
    }

    /// Stops a node and keeps its volume.
    pub(crate) fn stop(&self, node: &str) {
        self.state().stop(node);
    }

    /// Stops a node as soon as a move has begun.
    pub(crate) fn stop_at_next_learner(&self, node: &str) {
        self.state().stops_at_learner = Some(node.to_owned());
    }

    /// Makes the members on a node the leaders of their partitions.
    pub(crate) fn elect(&self, node: &str) {
        let mut state = self.state();
        for (partition, id) in state.replicas(node) {
            state.partitions.entry(partition).and_modify(|membership| membership.take_over(id));
        }
    }

    /// Gives the members on a node a fault.
    pub(crate) fn inject(&self, node: &str, until: Until, fault: Fault) {
        let mut state = self.state();
        for id in state.replicas(node).into_values() {
            state.faults.insert(id, (fault, until));
        }
    }

    pub(crate) fn end_faults(&self) {
        self.state().faults.clear();
    }

    /// Exchanges the volumes of two nodes. Any other name stands for an unused volume, which is empty at first.
    pub(crate) fn exchange_volumes(&self, a: &str, b: &str) {
        fn exchange<T>(all: &mut HashMap<String, T>, a: &str, b: &str) {
            for (node, value) in [(a, all.remove(b)), (b, all.remove(a))] {
                all.extend(value.map(|value| (node.to_owned(), value)));
            }
        }
        let mut state = self.state();
        exchange(&mut state.volumes, a, b);
        exchange(&mut state.other_data, a, b);
    }

    /// Deletes the volumes of nodes at the same time.
    pub(crate) fn lose_volumes(&self, nodes: &[&str]) {
        let mut state = self.state();
        for node in nodes {
            for (partition, id) in state.volumes.remove(*node).unwrap_or_default() {
                state.partitions.entry(partition).and_modify(|membership| membership.lose(id));
            }
        }
    }

    /// Deletes the volumes of all replicas of a group.
    pub(crate) fn forget_group(&self, group: &str) {
        let mut state = self.state();
        state.volumes.values_mut().for_each(|volume| volume.retain(|partition, _| partition.0 != group));
        state.partitions.retain(|partition, _| partition.0 != group);
    }

    /// Puts partition 0 of a group into another directory on the volume of a node.
    pub(crate) fn store_other_data(&self, node: &str, directory: &str, group: &str) {
        let stored = StoredReplica { directory: directory.to_owned(), group: group.to_owned(), partition: 0 };
        self.state().other_data.insert(node.to_owned(), stored);
    }

    pub(crate) fn set_state_bytes(&self, bytes: u64) {
        self.state().state_bytes = bytes;
    }

    pub(crate) fn with_store<R>(&self, access: impl FnOnce(&mut BackupStore) -> R) -> R {
        access(&mut self.state().store)
    }

    /// The limit of the state of partition 0.
    pub(crate) fn state_limit(&self, group: &str) -> Option<u64> {
        Some(self.state().partitions.get(&(group.to_owned(), 0))?.limits?.state_bytes)
    }

    pub(crate) fn swaps(&self) -> usize {
        self.state().swaps
    }

    pub(super) fn set_image(&self, node: &str, image: &str) {
        self.state().images.insert(node.to_owned(), image.to_owned());
    }

    /// The limit of the messages of partition 0.
    pub(crate) fn message_limit(&self, group: &str) -> Option<u64> {
        Some(self.state().partitions.get(&(group.to_owned(), 0))?.limits?.message_bytes)
    }

    /// Powers off the Kubernetes node of a replica. The pod object stays until it is deleted by force, and is then
    /// created again.
    pub(crate) fn power_off(&self, node: &str) {
        let mut state = self.state();
        state.stop(node);
        state.powered_off.insert(node.to_owned());
    }

    pub(crate) fn is_node_down(&self, node: &str) -> bool {
        self.state().powered_off.contains(node)
    }

    /// The nodes that got status requests since the last call.
    pub(crate) fn take_polled_nodes(&self) -> BTreeSet<String> {
        std::mem::take(&mut self.state().status_requests).into_keys().collect()
    }

    /// The number of status requests to a node.
    pub(crate) fn status_requests(&self, node: &str) -> u64 {
        self.state().status_requests.get(node).copied().unwrap_or_default()
    }

    /// The number of distinct bootstrap requests for a partition.
    pub(crate) fn bootstrap_variants(&self, group: &str, partition: u32) -> usize {
        self.state().bootstraps.get(&(group.to_owned(), partition)).map_or(0, Vec::len)
    }

    /// Sets whether evictions by others use up all PodDisruptionBudgets. This takes effect when a StatefulSet or one of
    /// its pods changes.
    pub(crate) fn block_evictions(&self, are_blocked: bool) {
        self.evictions_blocked.store(are_blocked, Ordering::Relaxed);
    }

    pub(super) fn are_evictions_blocked(&self) -> bool {
        self.evictions_blocked.load(Ordering::Relaxed)
    }

    /// Whether a partition has any primitives.
    pub(crate) fn primitives_exist(&self, group: &str, partition: u32) -> bool {
        self.state().primitives.exist(&(group.to_owned(), partition))
    }

    /// The number of create requests for each primitive ("namespace/group name") since the last call.
    pub(crate) fn take_created(&self) -> BTreeMap<String, u64> {
        std::mem::take(&mut self.state().primitives.create_requests)
    }
}

impl State {
    fn replicas(&self, node: &str) -> BTreeMap<Partition, u64> {
        self.volumes.get(node).cloned().unwrap_or_default()
    }

    fn stop(&mut self, node: &str) {
        let Some(address) = self.addresses.remove(node) else { return };
        self.nodes.remove(&address);
        for (partition, id) in self.replicas(node) {
            let Some(membership) = self.partitions.get_mut(&partition).filter(|it| it.leader == id) else {
                continue;
            };
            let voters = membership.members.iter().filter(|it| it.role() == MemberRole::Voter);
            let successor = voters.filter(|it| self.addresses.contains_key(&it.node)).map(|it| it.id).min();
            membership.take_over(successor.unwrap_or_default());
        }
    }

    /// The node to which a request was sent.
    fn target<T>(&self, request: &Request<T>) -> Result<String, Status> {
        let Some(address) = request.local_addr().map(|address| address.ip()) else {
            return Err(Status::internal("not an address of a pod"));
        };
        self.nodes.get(&address).cloned().ok_or_else(|| Status::unavailable("no replica at this address"))
    }

    fn membership(&mut self, group: String, partition: u32) -> Result<&mut Membership, Status> {
        let membership = self.partitions.get_mut(&(group, partition));
        membership.ok_or_else(|| Status::not_found("the partition is not bootstrapped"))
    }

    /// Replaces DNS names by addresses, because this cluster has no DNS.
    fn with_address(&self, member: &Member) -> Member {
        let address = self.addresses.get(&member.node).copied().unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        Member { client_address: format!("{address}:{CLIENT_PORT}"), ..member.clone() }
    }

    fn describe(&mut self, key: &Partition, id: u64, level: u32) -> Replica {
        if let Some(membership) = self.partitions.get_mut(key) {
            membership.replicate_to(id);
        }
        let (group, partition) = key.clone();
        let uninitialized = Replica { group, partition, member_id: id, ..Replica::default() };
        let membership = self.partitions.get(key);
        let Some(membership) = membership.filter(|it| it.holds_data(id)) else {
            return Replica { phase: Phase::Waiting as i32, ..uninitialized };
        };
        let leads = membership.leader == id;
        let members = membership.members.iter().map(|member| MemberStatus {
            member: Some(self.with_address(member)),
            matched_log_index: 1,
            active: leads,
        });
        Replica {
            phase: Phase::Running as i32,
            role: if leads { Role::Leader } else { Role::Follower } as i32,
            term: membership.term,
            leader: membership.leader,
            commit_log_index: 1,
            applied_log_index: 1,
            members: members.collect(),
            limits: membership.limits,
            state_bytes: self.state_bytes,
            feature_level: level,
            supported_feature_level: level,
            backup: self.store.status.clone().filter(|_| leads),
            ..uninitialized
        }
    }
}

/// Starts the servers of a pod at a free address. They run until the simulation ends, so no other pod gets the address.
fn serve(members: &Arc<Members>) -> IpAddr {
    let (address, admin, client) = eventually_blocking("the ports of a replica are free", || {
        let address = unique_address();
        let listen =
            |port: u16| TcpIncoming::bind((address, port).into()).map(|it| it.with_nodelay(Some(true)));
        std::io::Result::Ok((address, listen(ADMIN_PORT)?, listen(CLIENT_PORT)?))
    });
    let service = || Service(members.clone());
    tokio::spawn(Server::builder().add_service(AdminServer::new(service())).serve_with_incoming(admin));
    tokio::spawn(Server::builder().add_service(SessionServer::new(service())).serve_with_incoming(client));
    address
}

struct Service(Arc<Members>);

#[tonic::async_trait]
impl Admin for Service {
    async fn status(&self, request: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        let mut state = self.0.state();
        let node = state.target(&request)?;
        *state.status_requests.entry(node.clone()).or_default() += 1;
        let is_old = state.images.get(&node).is_some_and(|image| image.ends_with(":0.1.2"));
        let level = if is_old { 4 } else { 5 };
        let mut replicas: Vec<Replica> = state
            .replicas(&node)
            .iter()
            .map(|(partition, id)| state.describe(partition, *id, level))
            .collect();
        for replica in &mut replicas {
            if let Some((fault, _)) = state.faults.get(&replica.member_id) {
                fault(replica);
            }
        }
        let is_in_set = state.in_set[&node];
        let version = if node.ends_with("-1") { "0.9.0" } else { "0.10.0" };
        let version = state.version.unwrap_or(version).to_owned();
        let stored_replicas = state.other_data.get(&node).cloned().into_iter().collect();
        Ok(Response::new(StatusResponse {
            node,
            version,
            replicas,
            stored_replicas,
            is_in_set,
            ..StatusResponse::default()
        }))
    }

    async fn prepare(&self, request: Request<PrepareRequest>) -> Result<Response<PrepareResponse>, Status> {
        self.0.handle(request, "prepare", |state, node, PrepareRequest { group, partition }| {
            state.last_id += 1;
            let volume = state.volumes.entry(node).or_default();
            let member_id = *volume.entry((group, partition)).or_insert(state.last_id);
            Ok(PrepareResponse { member_id, holds_data: false })
        })
    }

    async fn bootstrap(
        &self,
        request: Request<BootstrapRequest>,
    ) -> Result<Response<BootstrapResponse>, Status> {
        self.0.handle(request, "bootstrap", |state, node, request| {
            let partition = (request.group.clone(), request.partition);
            let begun = state.bootstraps.entry(partition.clone()).or_default();
            if !begun.contains(&request) {
                begun.push(request.clone());
            }
            let id = state.replicas(&node).get(&partition).copied().unwrap_or(0);
            let mut members = request.members;
            if !members.iter().any(|member| member.id == id) {
                return Err(Status::invalid_argument("not an initial member"));
            }
            for member in &mut members {
                member.role = MemberRole::Voter as i32;
            }
            let membership = Membership { members, limits: request.limits, ..Membership::default() };
            state.partitions.entry(partition).or_insert(membership).start(id);
            Ok(BootstrapResponse {})
        })
    }

    async fn add_learner(
        &self,
        request: Request<AddLearnerRequest>,
    ) -> Result<Response<AddLearnerResponse>, Status> {
        self.0.handle(request, "add_learner", |state, _, AddLearnerRequest { group, partition, member }| {
            let mut learner = member.unwrap_or_default();
            learner.role = MemberRole::Learner as i32;
            let membership = state.membership(group, partition)?;
            membership.members.retain(|member| member.id != learner.id);
            membership.started.insert(learner.id);
            membership.members.push(learner);
            if let Some(node) = state.stops_at_learner.take() {
                state.stop(&node);
            }
            Ok(AddLearnerResponse {})
        })
    }

    async fn promote(&self, request: Request<PromoteRequest>) -> Result<Response<PromoteResponse>, Status> {
        self.0.handle(request, "promote", |state, _, PromoteRequest { group, partition, member_id }| {
            for member in &mut state.membership(group, partition)?.members {
                if member.id == member_id {
                    member.role = MemberRole::Voter as i32;
                }
            }
            Ok(PromoteResponse {})
        })
    }

    async fn swap(&self, request: Request<SwapRequest>) -> Result<Response<SwapResponse>, Status> {
        self.0.handle(request, "swap", |state, _, SwapRequest { group, partition, learner_id, voter_id }| {
            let Membership { members, leader, .. } = state.membership(group, partition)?;
            let learner =
                members.iter_mut().find(|it| it.id == learner_id && it.role() == MemberRole::Learner);
            let Some(learner) = learner.filter(|_| *leader != voter_id) else {
                return Err(Status::aborted("a swap needs a learner, and a voter that does not lead"));
            };
            learner.role = MemberRole::Voter as i32;
            members.retain(|member| member.id != voter_id);
            state.swaps += 1;
            Ok(SwapResponse {})
        })
    }

    async fn remove(&self, request: Request<RemoveRequest>) -> Result<Response<RemoveResponse>, Status> {
        self.0.handle(request, "remove", |state, _, RemoveRequest { group, partition, member_id }| {
            state.membership(group, partition)?.members.retain(|member| member.id != member_id);
            Ok(RemoveResponse {})
        })
    }

    async fn discard(&self, request: Request<DiscardRequest>) -> Result<Response<DiscardResponse>, Status> {
        self.0.handle(request, "discard", |state, node, DiscardRequest { group, partition, .. }| {
            state.volumes.entry(node).or_default().remove(&(group, partition));
            Ok(DiscardResponse {})
        })
    }

    async fn recover(&self, request: Request<RecoverRequest>) -> Result<Response<RecoverResponse>, Status> {
        self.0.handle(request, "recover", |state, node, RecoverRequest { group, partition, member_id }| {
            state.last_id += 1;
            let new_id = state.last_id;
            state.volumes.entry(node).or_default().insert((group.clone(), partition), new_id);
            state.membership(group, partition)?.recover(member_id, new_id);
            Ok(RecoverResponse { member_id: new_id })
        })
    }

    async fn transfer_leadership(
        &self,
        request: Request<TransferLeadershipRequest>,
    ) -> Result<Response<TransferLeadershipResponse>, Status> {
        self.0.handle(request, "transfer_leadership", |state, _, request| {
            let TransferLeadershipRequest { group, partition, member_id } = request;
            state.membership(group, partition)?.take_over(member_id);
            Ok(TransferLeadershipResponse { member_id })
        })
    }

    async fn raise_feature_level(
        &self,
        _: Request<RaiseFeatureLevelRequest>,
    ) -> Result<Response<RaiseFeatureLevelResponse>, Status> {
        Err(Status::unimplemented("not implemented by simulated replicas"))
    }

    async fn set_limits(&self, it: Request<SetLimitsRequest>) -> Result<Response<SetLimitsResponse>, Status> {
        self.0.handle(it, "set limits", |state, _, SetLimitsRequest { group, partition, limits }| {
            state.membership(group, partition)?.limits = limits;
            Ok(SetLimitsResponse {})
        })
    }

    async fn revoke(&self, _: Request<RevokeRequest>) -> Result<Response<RevokeResponse>, Status> {
        Err(Status::unimplemented("not implemented by simulated replicas"))
    }

    async fn configure(&self, _: Request<ConfigureRequest>) -> Result<Response<ConfigureResponse>, Status> {
        Err(Status::unimplemented("not implemented by simulated replicas"))
    }

    async fn plan_restore(
        &self,
        it: Request<PlanRestoreRequest>,
    ) -> Result<Response<PlanRestoreResponse>, Status> {
        let PlanRestoreRequest { group, if_exists, .. } = it.get_ref().clone();
        self.0.handle(it, "plan restore", |State { store, .. }, _, _| {
            if let (Some(problem), true) = (store.damage, if_exists) {
                return Err(Status::unavailable(problem));
            }
            if store.partitions == 0 && if_exists {
                return Ok(PlanRestoreResponse { plan: None });
            }
            if store.partitions == 0 {
                return Err(Status::not_found("the store is empty"));
            }
            store.plans += 1;
            let cut = RestoreCut { state_bytes: store.state_bytes, ..RestoreCut::default() };
            let (backup_id, cuts) = ("old".to_owned(), vec![cut; store.partitions]);
            let plan = RestorePlan {
                backup_id,
                group,
                cuts,
                time_ms: store.plans * 1_000,
                ..RestorePlan::default()
            };
            Ok(PlanRestoreResponse { plan: Some(plan) })
        })
    }

    async fn restore(&self, request: Request<RestoreRequest>) -> Result<Response<RestoreResponse>, Status> {
        let read_bytes = self.0.with_store(|store| {
            store.restored.extend(request.get_ref().plan.as_ref().map(|plan| plan.time_ms));
            store.damage.map_or(Ok(store.percent), |damage| Err(Status::data_loss(damage)))
        })?;
        let is_done = read_bytes == 100;
        if is_done {
            self.bootstrap(request.map(|request| request.bootstrap.unwrap_or_default())).await?;
        }
        Ok(Response::new(RestoreResponse { is_done, read_bytes, total_bytes: 100 }))
    }

    async fn discard_lost(
        &self,
        request: Request<DiscardLostRequest>,
    ) -> Result<Response<DiscardLostResponse>, Status> {
        self.0.handle(request, "discard lost", |state, _, DiscardLostRequest { dry_run, .. }| {
            state.faults.retain(|_, (_, until)| dry_run || *until != Until::DiscardLost);
            Ok(DiscardLostResponse::default())
        })
    }

    async fn begin_epoch(
        &self,
        request: Request<BeginEpochRequest>,
    ) -> Result<Response<BeginEpochResponse>, Status> {
        self.0.handle(request, "begin epoch", |state, _, request| {
            state.epochs.insert(request.epoch);
            Ok(BeginEpochResponse {})
        })
    }

    async fn create_backup(
        &self,
        _: Request<CreateBackupRequest>,
    ) -> Result<Response<CreateBackupResponse>, Status> {
        Err(Status::unimplemented("not implemented by simulated replicas"))
    }

    type ExportBackupStream = futures::stream::Empty<Result<ExportBackupResponse, Status>>;

    async fn export_backup(
        &self,
        _: Request<ExportBackupRequest>,
    ) -> Result<Response<Self::ExportBackupStream>, Status> {
        Err(Status::unimplemented("not implemented by simulated replicas"))
    }

    async fn snapshot(&self, _: Request<SnapshotRequest>) -> Result<Response<SnapshotResponse>, Status> {
        Err(Status::unimplemented("not implemented by simulated replicas"))
    }
}

type Replies = Pin<Box<dyn Stream<Item = Result<ServerFrame, Status>> + Send>>;

#[tonic::async_trait]
impl Session for Service {
    type StreamStream = Replies;

    async fn stream(&self, request: Request<Streaming<ClientFrame>>) -> Result<Response<Replies>, Status> {
        self.0.state().target(&request)?;
        let members = self.0.clone();
        let mut partition = Partition::default();
        let replies = request.into_inner().map(move |frame| {
            let ClientFrame { hello, requests, .. } = frame?;
            if let Some(hello) = hello {
                partition = (hello.group, hello.partition);
            }
            let reply = |request: synod_proto::session::v1::Request| Reply {
                tag: request.tag,
                body: request.body.and_then(|body| members.respond(&partition, body)),
                ..Reply::default()
            };
            Ok(ServerFrame { replies: requests.into_iter().map(reply).collect(), ..ServerFrame::default() })
        });
        Ok(Response::new(Box::pin(replies)))
    }

    async fn open(&self, _: Request<OpenRequest>) -> Result<Response<OpenResponse>, Status> {
        Err(Status::unimplemented("not implemented by simulated replicas"))
    }

    async fn keep_alive(&self, _: Request<KeepAliveRequest>) -> Result<Response<KeepAliveResponse>, Status> {
        Err(Status::unimplemented("not implemented by simulated replicas"))
    }

    async fn close(&self, _: Request<CloseRequest>) -> Result<Response<CloseResponse>, Status> {
        Err(Status::unimplemented("not implemented by simulated replicas"))
    }
}

impl Members {
    /// Handles a request of the operator for primitives. A write counts as a step.
    fn respond(&self, partition: &Partition, body: request::Body) -> Option<reply::Body> {
        let result = match body {
            request::Body::Propose(propose) => {
                let command = Command::decode(propose.command).ok()?;
                let operation = match command.operation {
                    Some(command::Operation::Delete(_)) => "delete in",
                    _ => "create in",
                };
                let write = |state: &mut State| Ok(state.primitives.write(partition, command));
                self.step(&partition.0, operation, write).ok()??
            }
            request::Body::Query(body) => {
                let query = Query::decode(body.query).ok()?;
                self.state().primitives.read(partition, &query)?
            }
            _ => return None,
        };
        Some(reply::Body::Result(result))
    }
}
