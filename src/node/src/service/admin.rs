//! The admin service: status and membership changes, for administrators of a group and the operator.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::BoxStream;
use synod_primitives::Placement;
use synod_proto::admin::v1::admin_server::Admin;
use synod_proto::admin::v1::{
    AddLearnerRequest, AddLearnerResponse, BeginEpochRequest, BeginEpochResponse, BootstrapRequest,
    BootstrapResponse, Configuration as WireConfiguration, ConfigureRequest, ConfigureResponse,
    CreateBackupRequest, CreateBackupResponse, DiscardLostRequest, DiscardLostResponse, DiscardRequest,
    DiscardResponse, ExportBackupRequest, ExportBackupResponse, MemberStatus, MemberSwap, Phase,
    PlanRestoreRequest, PlanRestoreResponse, PrepareRequest, PrepareResponse, PromoteRequest,
    PromoteResponse, RaiseFeatureLevelRequest, RaiseFeatureLevelResponse, RecoverRequest, RecoverResponse,
    RemoveRequest, RemoveResponse, Replica, RestoreRequest, RestoreResponse, RevokeRequest, RevokeResponse,
    Role, SetLimitsRequest, SetLimitsResponse, SnapshotRequest, SnapshotResponse, StatusRequest,
    StatusResponse, SwapRequest, SwapResponse, TransferLeadershipRequest, TransferLeadershipResponse,
    VolumeStatus,
};
use synod_proto::log::v1::BeginEpoch;
use synod_proto::log::v1::proposal::Body;
use synod_proto::types::v1::{Limits as WireLimits, MemberRole};
use synod_protocol as protocol;
use synod_protocol::Swap;
use synod_replica::machine::check_member;
use synod_replica::{Admin as Command, BootstrapConfiguration, Configuration, Input, Status as CoreStatus};
use synod_types::space::Volume;
use synod_types::{
    Error, ErrorCode, EtcdPermission, FeatureLevel, Limits, LogIndex, LogTime, MemberId, PartitionId,
    SlotTable, Term,
};
use tokio::sync::oneshot;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use crate::host::driver::{Mail, Summary, with_current_role};
use crate::host::handle::{ReplicaHandle, ReplicaStatus, Running};
use crate::host::{Host, backup};
use crate::net::tls::{Peer, PeerCertificate, PeerIdentity, Tls};
use crate::service::access::Authenticator;
use crate::service::access::revocations::{self, Revocations};
use crate::service::status;
use crate::telemetry::audit::calls::Notes;

/// Maximum time until a change is committed.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum number of names of lost data in a status.
const LOST_NAMES_MAX: usize = 3;

/// The admin service of a node.
pub(crate) struct AdminService {
    pub(crate) host: Arc<Host>,
    /// Decides who can read data.
    pub(crate) authenticator: Authenticator,
    pub(crate) tls: Option<Arc<Tls>>,
    pub(crate) revocations: Arc<Revocations>,
}

#[synod_proto::service]
impl Admin for AdminService {
    async fn status(&self, request: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        let administrator = PeerIdentity::of(&request);
        let mut replicas = Vec::new();
        for handle in self.host.handles() {
            if administrator.can_administer(handle.group()) {
                let mut replica = describe(&handle).await;
                replica.gateway_notice = self.host.gateway_notice.of(&replica, &self.host).await;
                if self.host.config().protocol == protocol::ProtocolKind::Log {
                    replica.configuration.get_or_insert_default();
                }
                if replica.phase() == Phase::Waiting {
                    replica.supported_feature_level = self.host.config().replica.features.supported().get();
                }
                replicas.push(replica);
            }
        }
        // During the last phase of a shutdown, the states of the replicas are misleading.
        self.host.drain.admit_stream().map_err(status)?;
        let node = self.host.config().name.clone();
        let version = env!("CARGO_PKG_VERSION").to_owned();
        let stored_replicas = self.host.stored_replicas().to_vec();
        let expires = self.tls.as_ref().and_then(|tls| u64::try_from(tls.current().expires_at()?).ok());
        let certificate_expires_ms = expires.unwrap_or_default().saturating_mul(1_000);
        let is_in_set = self.host.hosting().is_in_set;
        let (volume, room_bytes) = self.host.volume_and_room().unzip();
        Ok(Response::new(StatusResponse {
            node,
            version,
            replicas,
            stored_replicas,
            certificate_expires_ms,
            is_in_set,
            option_digests: self.host.hosting().option_digests.clone(),
            volume: volume.map(volume_status),
            room_bytes: room_bytes.unwrap_or(0),
            revocations: Some(self.revocations.follow_shared().borrow().clone()),
            encrypts_backup: Some(
                self.host.config().backup.as_ref().is_some_and(|it| it.location.keys.is_some()),
            ),
            revoked_by_file: self.revocations.of_group_file(),
            tls_problem: self.host.metrics.tls_files.problem().unwrap_or_default(),
        }))
    }

    async fn prepare(&self, request: Request<PrepareRequest>) -> Result<Response<PrepareResponse>, Status> {
        let PrepareRequest { group, partition } = authorized(request, |request| &request.group)?;
        let host = self.host.clone();
        let (member, holds_data) = blocking(move || host.prepare(&group, partition)).await?;
        Ok(Response::new(PrepareResponse { member_id: member.get(), holds_data }))
    }

    async fn bootstrap(
        &self,
        request: Request<BootstrapRequest>,
    ) -> Result<Response<BootstrapResponse>, Status> {
        let request = authorized(request, |request| &request.group)?;
        let bootstrap_configuration = self.bootstrap_configuration(request).map_err(status)?;
        let host = self.host.clone();
        blocking(move || host.bootstrap(&bootstrap_configuration)).await?;
        Ok(Response::new(BootstrapResponse {}))
    }

    async fn add_learner(
        &self,
        request: Request<AddLearnerRequest>,
    ) -> Result<Response<AddLearnerResponse>, Status> {
        let AddLearnerRequest { group, partition, member } = authorized(request, |request| &request.group)?;
        let mut member = member
            .ok_or_else(|| status(Error::new(ErrorCode::Invalid, "the request has no member to add")))?;
        if member.id == 0 || member.peer_address.is_empty() {
            let message = "the member needs a peer address and the ID that Prepare returned";
            return Err(status(Error::new(ErrorCode::Invalid, message)));
        }
        member.role = MemberRole::Learner as i32;
        self.command(&group, partition, Command::AddLearner(member)).await?;
        Ok(Response::new(AddLearnerResponse {}))
    }

    async fn promote(&self, request: Request<PromoteRequest>) -> Result<Response<PromoteResponse>, Status> {
        let PromoteRequest { group, partition, member_id } = authorized(request, |request| &request.group)?;
        self.command(&group, partition, Command::Promote(MemberId(member_id))).await?;
        Ok(Response::new(PromoteResponse {}))
    }

    async fn swap(&self, request: Request<SwapRequest>) -> Result<Response<SwapResponse>, Status> {
        let SwapRequest { group, partition, learner_id, voter_id } =
            authorized(request, |request| &request.group)?;
        let running = self.host.running(&group, partition).map_err(status)?;
        let swap = Swap { learner: MemberId(learner_id), voter: MemberId(voter_id) };
        ask(&running, |answer| Mail::Swap(swap, answer)).await.map_err(status)?;
        Ok(Response::new(SwapResponse {}))
    }

    async fn remove(&self, request: Request<RemoveRequest>) -> Result<Response<RemoveResponse>, Status> {
        let RemoveRequest { group, partition, member_id } = authorized(request, |request| &request.group)?;
        self.command(&group, partition, Command::Remove(MemberId(member_id))).await?;
        Ok(Response::new(RemoveResponse {}))
    }

    async fn discard(&self, request: Request<DiscardRequest>) -> Result<Response<DiscardResponse>, Status> {
        let DiscardRequest { group, partition, member_id } = authorized(request, |request| &request.group)?;
        let host = self.host.clone();
        blocking(move || host.discard(&group, partition, MemberId(member_id))).await?;
        Ok(Response::new(DiscardResponse {}))
    }

    async fn recover(&self, request: Request<RecoverRequest>) -> Result<Response<RecoverResponse>, Status> {
        let RecoverRequest { group, partition, member_id } = authorized(request, |request| &request.group)?;
        let host = self.host.clone();
        let member = blocking(move || host.recover(&group, partition, MemberId(member_id))).await?;
        Ok(Response::new(RecoverResponse { member_id: member.get() }))
    }

    async fn transfer_leadership(
        &self,
        request: Request<TransferLeadershipRequest>,
    ) -> Result<Response<TransferLeadershipResponse>, Status> {
        let TransferLeadershipRequest { group, partition, member_id } =
            authorized(request, |request| &request.group)?;
        let to = Some(MemberId(member_id)).filter(|member| member.get() != 0);
        let member_id = self.command(&group, partition, Command::Transfer(to)).await?;
        Ok(Response::new(TransferLeadershipResponse { member_id }))
    }

    async fn raise_feature_level(
        &self,
        request: Request<RaiseFeatureLevelRequest>,
    ) -> Result<Response<RaiseFeatureLevelResponse>, Status> {
        let RaiseFeatureLevelRequest { group, partition, level } =
            authorized(request, |request| &request.group)?;
        self.command(&group, partition, Command::RaiseFeatureLevel(FeatureLevel(level))).await?;
        Ok(Response::new(RaiseFeatureLevelResponse {}))
    }

    async fn set_limits(
        &self,
        request: Request<SetLimitsRequest>,
    ) -> Result<Response<SetLimitsResponse>, Status> {
        let SetLimitsRequest { group, partition, limits } = authorized(request, |request| &request.group)?;
        let given = limits.unwrap_or_default();
        let limits = Limits::from(&given);
        self.host.check_limits(&limits).map_err(status)?;
        let WireLimits { message_bytes, application_bytes, .. } = given;
        let body = Body::SetLimits(WireLimits { message_bytes, application_bytes, ..(&limits).into() });
        let running = self.host.running(&group, partition).map_err(status)?;
        ask(&running, |answer| Mail::Propose(body, answer)).await.map_err(status)?;
        Ok(Response::new(SetLimitsResponse {}))
    }

    async fn configure(
        &self,
        request: Request<ConfigureRequest>,
    ) -> Result<Response<ConfigureResponse>, Status> {
        let ConfigureRequest { group, partition, configuration } =
            authorized(request, |request| &request.group)?;
        let running = self.host.running(&group, partition).map_err(status)?;
        let configuration = configuration
            .ok_or_else(|| status(Error::new(ErrorCode::Invalid, "the request has no configuration")))?;
        running.send(Mail::Input(Input::Configured(configuration_from_wire(&configuration))));
        Ok(Response::new(ConfigureResponse {}))
    }

    async fn snapshot(
        &self,
        request: Request<SnapshotRequest>,
    ) -> Result<Response<SnapshotResponse>, Status> {
        let SnapshotRequest { group, partition } = authorized(request, |request| &request.group)?;
        let log_index = self.command(&group, partition, Command::Snapshot).await?;
        Ok(Response::new(SnapshotResponse { log_index }))
    }

    async fn discard_lost(
        &self,
        request: Request<DiscardLostRequest>,
    ) -> Result<Response<DiscardLostResponse>, Status> {
        let DiscardLostRequest { group, partition, dry_run } = authorized(request, |request| &request.group)?;
        self.host.discard_lost(&group, partition, dry_run).await.map(Response::new).map_err(status)
    }

    async fn begin_epoch(
        &self,
        request: Request<BeginEpochRequest>,
    ) -> Result<Response<BeginEpochResponse>, Status> {
        let BeginEpochRequest { group, partition, epoch } = authorized(request, |request| &request.group)?;
        if epoch == 0 {
            return Err(status(Error::new(
                ErrorCode::Invalid,
                "invalid epoch: use a random number, and not 0",
            )));
        }
        let body = Body::BeginEpoch(BeginEpoch { epoch, highest_number: 0 });
        let running = self.host.running(&group, partition).map_err(status)?;
        ask(&running, |answer| Mail::Propose(body, answer)).await.map_err(status)?;
        Ok(Response::new(BeginEpochResponse {}))
    }

    async fn create_backup(
        &self,
        request: Request<CreateBackupRequest>,
    ) -> Result<Response<CreateBackupResponse>, Status> {
        let CreateBackupRequest { group, partition, starts_over } =
            authorized(request, |request| &request.group)?;
        let running = self.host.running(&group, partition).map_err(status)?;
        backup::create(&running, starts_over).await.map(Response::new).map_err(status)
    }

    type ExportBackupStream = BoxStream<'static, Result<ExportBackupResponse, Status>>;

    async fn export_backup(
        &self,
        request: Request<ExportBackupRequest>,
    ) -> Result<Response<Self::ExportBackupStream>, Status> {
        let caller = self.authenticator.authenticate(&request);
        let ExportBackupRequest { group, partition } = authorized(request, |request| &request.group)?;
        let caller = caller.map_err(status)?;
        caller.check_reads_all(&group, partition).map_err(status)?;
        let running = self.host.running(&group, partition).map_err(status)?;
        let etcd = caller.etcd_permission();
        check_etcd_copy(&running, etcd).await.map_err(status)?;
        let messages = backup::export(&running).await.map_err(status)?;
        // The export follows the log, so Auth can be enabled meanwhile.
        let checked = ReceiverStream::new(messages).then(move |message| {
            let running = running.clone();
            async move {
                let message = message?;
                check_etcd_copy(&running, etcd).await.map(|()| message)
            }
        });
        Ok(Response::new(checked.map(|message| message.map_err(status)).boxed()))
    }

    async fn plan_restore(
        &self,
        request: Request<PlanRestoreRequest>,
    ) -> Result<Response<PlanRestoreResponse>, Status> {
        let request = authorized(request, |request| &request.group)?;
        let plan = self.host.plan_restore(request).await.map_err(status)?;
        Ok(Response::new(PlanRestoreResponse { plan }))
    }

    async fn restore(&self, request: Request<RestoreRequest>) -> Result<Response<RestoreResponse>, Status> {
        let request = request.map(|it| (it.bootstrap.unwrap_or_default(), it.plan.unwrap_or_default()));
        let (bootstrap, plan) = authorized(request, |(bootstrap, _)| &bootstrap.group)?;
        let bootstrap = self.bootstrap_configuration(bootstrap).map_err(status)?;
        let host = self.host.clone();
        blocking(move || host.restore(bootstrap, plan)).await.map(Response::new)
    }

    async fn revoke(&self, request: Request<RevokeRequest>) -> Result<Response<RevokeResponse>, Status> {
        Notes::request(request.extensions(), request.get_ref());
        let list = request.get_ref().list.clone().unwrap_or_default();
        if let Some(credentials) = self.tls.as_ref().map(|tls| tls.current()) {
            let administrator = PeerIdentity::of(&request);
            credentials
                .memberships()
                .groups()
                .try_for_each(|group| check_administers(&administrator, group))?;
            let own = credentials.own();
            let caller = request.extensions().get::<Peer>().and_then(|peer| peer.certificate.as_deref());
            let mut needed = [&own].into_iter().chain(caller).map(PeerCertificate::credential);
            if let Some(needed) = needed.find(|it| revocations::check(&list, *it).is_err()) {
                let message = format!(
                    "cannot revoke \"{}\", because the node or this command uses that certificate: remove the entry, and \
                     replace the CA instead",
                    needed.name
                );
                return Err(status(Error::new(ErrorCode::Invalid, message)));
            }
        }
        self.revocations.replace(&list).map_err(status)?;
        self.revocations.store().await.map_err(status)?;
        Ok(Response::new(RevokeResponse {}))
    }
}

/// Checks that a caller can get a copy of all that a replica has applied so far.
async fn check_etcd_copy(running: &Running, permission: EtcdPermission) -> Result<(), Error> {
    running.inspect(move |replica| replica.check_etcd_copy(permission)).await?
}

/// Returns the message of a request, if its sender can administer the group.
fn authorized<T: std::fmt::Debug>(request: Request<T>, group: impl FnOnce(&T) -> &str) -> Result<T, Status> {
    Notes::request(request.extensions(), request.get_ref());
    check_administers(&PeerIdentity::of(&request), group(request.get_ref()))?;
    Ok(request.into_inner())
}

fn check_administers(administrator: &PeerIdentity, group: &str) -> Result<(), Status> {
    if administrator.can_administer(group) {
        return Ok(());
    }
    let message = format!("the certificate is for another group: use one with the URI synod://{group}/admin");
    Err(status(Error::new(ErrorCode::Forbidden, message)))
}

impl AdminService {
    fn bootstrap_configuration(&self, request: BootstrapRequest) -> Result<BootstrapConfiguration, Error> {
        if request.accept_quorum != 0 && self.host.config().protocol != protocol::ProtocolKind::Paxos {
            let message = "an accept quorum requires protocol Paxos: start the node with --protocol paxos";
            return Err(Error::new(ErrorCode::Invalid, message));
        }
        let bootstrap = bootstrap_configuration(request)?;
        self.host.config().replica.features.check_level(bootstrap.configuration.feature_level)?;
        Ok(bootstrap)
    }

    async fn command(&self, group: &str, partition: u32, command: Command) -> Result<u64, Status> {
        let running = self.host.running(group, partition).map_err(status)?;
        run_command(&running, command).await.map_err(status)
    }
}

/// Sends an operator's command to a replica and waits for the result.
pub(crate) async fn run_command(running: &Running, command: Command) -> Result<u64, Error> {
    ask(running, |answer| Mail::Admin(command, answer)).await
}

/// Sends a request of an operator to a replica and waits for the result.
pub(crate) async fn ask(
    running: &Running,
    mail: impl FnOnce(oneshot::Sender<Result<u64, Error>>) -> Mail,
) -> Result<u64, Error> {
    let (answer, answered) = oneshot::channel();
    running.send(mail(answer));
    let gone = || Error::ambiguous(ErrorCode::Unavailable, "the replica has stopped");
    let late = || Error::ambiguous(ErrorCode::Timeout, "timeout: the change might still happen");
    timeout(TIMEOUT, answered).await.map_err(|_| late())?.map_err(|_| gone())?
}

/// Runs blocking disk operations.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Status> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|_| Err(Error::new(ErrorCode::Internal, "internal error"))).map_err(status)
}

/// Latest bootstrap time, in the year 2248. Indexes of a group start at this time, and need enough numbers above it.
const BOOTSTRAPPED_MS_MAX: u64 = 1 << 43;

/// The lowest level of `at_level`, which begins an epoch. A stored bootstrap configuration can name it, or no level. The leader
/// then raises the partition before it serves.
const AT_LEVEL_MIN: FeatureLevel = FeatureLevel(4);

fn bootstrap_configuration(request: BootstrapRequest) -> Result<BootstrapConfiguration, Error> {
    let BootstrapRequest {
        group,
        partition,
        members,
        partitions,
        slots,
        limits,
        bootstrapped_ms,
        accept_quorum,
        at_level,
    } = request;
    let (feature_level, mut members) = match at_level {
        None => (FeatureLevel::FIRST, members),
        Some(given) if members.is_empty() && FeatureLevel(given.feature_level) >= AT_LEVEL_MIN => {
            (FeatureLevel(given.feature_level), given.members)
        }
        Some(_) => {
            let message = "invalid at_level: use at least feature level 4, and list the members only there";
            return Err(Error::new(ErrorCode::Invalid, message));
        }
    };
    let slots = SlotTable::with_moves(partitions, slots, [])?;
    if partition >= partitions {
        let message = format!("invalid partition {partition}: the group has {partitions} partitions");
        return Err(Error::new(ErrorCode::Invalid, message));
    }
    if bootstrapped_ms > BOOTSTRAPPED_MS_MAX {
        let message = format!("bootstrapped_ms is {bootstrapped_ms}: use at most {BOOTSTRAPPED_MS_MAX}");
        return Err(Error::new(ErrorCode::Invalid, message).with_field("bootstrapped_ms", None));
    }
    members.sort_unstable_by_key(|member| member.id);
    let twice = members.windows(2).any(|pair| matches!(pair, [a, b] if a.id == b.id));
    if members.is_empty() || twice || members.iter().any(|member| member.id == 0) {
        return Err(Error::new(ErrorCode::Invalid, "the initial members must have unique, nonzero IDs"));
    }
    for member in &mut members {
        check_member(member)?;
        member.role = MemberRole::Voter as i32;
    }
    let configuration = Configuration {
        group,
        limits: Limits::from(&limits.unwrap_or_else(WireLimits::default)),
        placement: Placement { partition: PartitionId(partition), slots },
        bootstrapped_at: LogTime(bootstrapped_ms),
        feature_level,
    };
    Ok(BootstrapConfiguration { accept_quorum, configuration, members })
}

async fn describe(handle: &ReplicaHandle) -> Replica {
    let base =
        Replica { group: handle.group().to_owned(), partition: handle.partition(), ..Replica::default() };
    match handle.status() {
        ReplicaStatus::Uninitialized => Replica { phase: Phase::Uninitialized as i32, ..base },
        ReplicaStatus::Waiting(member) => {
            let problem = problem_text(handle.receive_error(LogIndex::default()).as_ref());
            Replica { phase: Phase::Waiting as i32, member_id: member.get(), problem, ..base }
        }
        ReplicaStatus::Failed(member, error) => failed(handle, base, member, &error),
        ReplicaStatus::Running(running) => {
            let of_running = base.clone();
            match running.inspect(|core| inspect(core, of_running)).await {
                Ok(mut replica) => {
                    // A full disk can also prevent its own snapshot, but this is why the replica does not catch up.
                    if let Some(error) = handle.receive_error(LogIndex(replica.applied_log_index)) {
                        let separator = if replica.problem.is_empty() { "" } else { "; " };
                        replica.problem =
                            format!("{}{separator}{}", replica.problem, problem_text(Some(&error)));
                    }
                    let Summary { volume, requests_per_second, .. } = *running.summary().borrow();
                    let requests_per_second = requests_per_second.round() as u64;
                    let volume = volume.map(volume_status);
                    Replica { volume, requests_per_second, backup: backup::status(&running).await, ..replica }
                }
                Err(error) => failed(handle, base, Some(running.member), &error),
            }
        }
    }
}

/// Adds all that the core of a running replica knows to `base`.
fn inspect(core: &synod_replica::Replica, base: Replica) -> Replica {
    let status = core.status();
    let message_bytes =
        synod_primitives::message_limit(core.machine().store()).ok().flatten().unwrap_or_default();
    let application_bytes = synod_primitives::application_limit(core.machine().store()).unwrap_or_default();
    Replica {
        swap: core
            .current_swap()
            .map(|it| MemberSwap { learner_id: it.learner.get(), voter_id: it.voter.get() }),
        unfit_cause: core.unfit().map_or(0, |it| it.to_wire() as i32),
        unfit_message: core.unfit().map(|it| it.to_string()).unwrap_or_default(),
        neighbor_state_bytes: core.neighbor_state_bytes(),
        overloaded_by: core.overload().map(str::to_owned),
        is_blocked: Some(core.blocked().is_some()),
        problem: problem_text(core.blocked().as_ref().or(status.snapshot_problem.as_ref())),
        limits: Some(WireLimits { message_bytes, application_bytes, ..(&status.limits).into() }),
        damaged_pieces: core.damaged_pieces() as u64,
        lost: core.lost_pieces().take(LOST_NAMES_MAX).map(|(_, name)| name.clone()).collect(),
        ..running_replica(base, &status)
    }
}

const fn volume_status(Volume { total_bytes, free_bytes, reserve_bytes }: Volume) -> VolumeStatus {
    VolumeStatus { total_bytes, free_bytes, reserve_bytes }
}

fn problem_text(problem: Option<&Error>) -> String {
    problem.map(ToString::to_string).unwrap_or_default()
}

fn failed(handle: &ReplicaHandle, base: Replica, member: Option<MemberId>, error: &Error) -> Replica {
    // The remedy depends on whether a majority of the other members has the data, so it is not part of this message.
    let is_damaged = error.code() == ErrorCode::Corrupt;
    let dir = handle.dir().path().display();
    let problem = if is_damaged { format!("{error} (data directory: \"{dir}\")") } else { error.to_string() };
    let phase = match error.code() {
        ErrorCode::ResourceExhausted => Phase::Stalled,
        ErrorCode::Corrupt if handle.is_rebuilding() => Phase::Stalled,
        ErrorCode::NotSupported => Phase::Outdated,
        _ => Phase::Failed,
    };
    Replica { phase: phase as i32, member_id: member.map_or(0, MemberId::get), problem, is_damaged, ..base }
}

/// Adds the status of a running replica to `base`, as the operator receives it.
pub fn running_replica(base: Replica, status: &CoreStatus) -> Replica {
    let protocol::Status {
        leadership, first_index, last_index, last_term, commit, membership, progress, ..
    } = &status.protocol;
    let members = status.members.iter().map(|member| {
        let id = MemberId(member.id);
        let progress = progress.iter().find(|progress| progress.member == id);
        MemberStatus {
            member: Some(with_current_role(member.clone(), membership)),
            matched_log_index: progress.map_or(0, |progress| progress.matched.get()),
            active: progress.is_some_and(|progress| progress.active),
        }
    });
    Replica {
        member_id: status.member.get(),
        phase: Phase::Running as i32,
        role: role(leadership.role) as i32,
        term: leadership.term.get(),
        leader: leadership.leader.map_or(0, MemberId::get),
        first_log_index: first_index.get(),
        last_log_index: last_index.get(),
        commit_log_index: commit.get(),
        applied_log_index: status.applied.get(),
        snapshot_log_index: status.snapshot.get(),
        index: status.index.get(),
        state_hash: status.state_hash.to_string(),
        members: members.collect(),
        sessions: status.sessions,
        keys: status.keys,
        watches: status.watches,
        last_log_term: last_term.get(),
        state_difference: problem_text(status.state_difference.as_ref()),
        feature_level: status.feature_level.get(),
        supported_feature_level: status.supported_feature_level.get(),
        limits: Some((&status.limits).into()),
        state_bytes: status.state_bytes,
        object_bytes: status.object_bytes,
        message_bytes: status.message_bytes,
        configuration: status.protocol.configuration.as_ref().map(configuration_to_wire),
        proposal: status.protocol.proposal.as_ref().map(configuration_to_wire),
        accept_quorum: membership.accept_quorum,
        has_pending_change: status.protocol.has_pending_change,
        ..base
    }
}

fn configuration_to_wire(configuration: &protocol::Configuration) -> WireConfiguration {
    WireConfiguration {
        epoch: configuration.epoch,
        term: configuration.term.get(),
        primary: configuration.primary.get(),
        members: configuration.members.iter().map(|member| member.get()).collect(),
    }
}

fn configuration_from_wire(configuration: &WireConfiguration) -> protocol::Configuration {
    protocol::Configuration {
        epoch: configuration.epoch,
        term: Term(configuration.term),
        primary: MemberId(configuration.primary),
        members: configuration.members.iter().copied().map(MemberId).collect(),
    }
}

const fn role(role: protocol::Role) -> Role {
    match role {
        protocol::Role::Leader => Role::Leader,
        protocol::Role::Follower => Role::Follower,
        protocol::Role::Candidate => Role::Candidate,
        protocol::Role::Learner => Role::Learner,
    }
}

/// The response to an admin call on the client port.
pub(crate) async fn reject_on_client_port() -> axum::response::Response {
    let message =
        "the client port does not serve administration: use the admin port, or install Synod 0.1.3 or later";
    status(Error::new(ErrorCode::NotSupported, message)).into_http()
}
