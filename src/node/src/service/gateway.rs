//! Access to primitives for gateways: servers of other protocols, which run on a node.
//!
//! Every node that hosts a replica of the partition accepts a request. Writes and linearizable reads go to the leader. The
//! replicas check the permissions of the caller, as for every other client.
//!
//! What must not go here: other protocols.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use prost::Message;
use synod_proto::primitive::v1::{PrimitiveReference, Query, command, query, scan};
use synod_proto::session::v1::session_server::Session;
use synod_proto::session::v1::{Consistency, Query as SessionQuery, Reply, reply, request};
use synod_proto::types::v1::{Error as WireError, Member};
use synod_replica::Unfit;
use synod_types::{
    AccessLevel, Error, ErrorCode, Index, MemberId, PrimitiveKind, PrimitiveName, Reason, SessionId,
};
use tokio::sync::oneshot;
use tokio::time::timeout_at;
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Status};

use super::admin::run_command;
use super::calls::{Filter, RequestId, Target, UnaryService, Watching};
use super::chunks::Chunks;
use super::group_client::GroupClient;
use super::session::SessionService;
use crate::host::driver::Mail;
use crate::host::handle::Running;
use crate::host::{Host, group_hash};
use crate::memory::buffers::Buffers;
use crate::memory::outbox::Outgoing;
use crate::memory::responses::Unread;
use crate::net::tls::{Peer, PeerIdentity};
use crate::service::access::{Authenticator, Caller, ClientAccess};
use crate::telemetry::measurements::Measurements;

/// The routes of a gateway.
pub struct GatewayRoutes {
    /// Only callers that the node has authenticated can use these.
    pub authenticated: axum::Router,
    /// Everyone can use these. They must not contain data.
    pub open: axum::Router,
}

/// The primitives of the group that a node hosts. Cloning is cheap.
#[derive(Clone)]
pub struct Primitives(pub(crate) Arc<Host>);

impl Primitives {
    /// A primitive of the application `default` that is stored on the partition of its name. Calls through the result have
    /// all permissions, unless it is passed to [`Primitive::for_call`].
    ///
    /// # Errors
    /// If the name is invalid, or this node has no running replica of the partition.
    pub fn open(&self, kind: PrimitiveKind, name: &str) -> Result<Primitive, Error> {
        let client = self.client()?;
        let slots = self.0.placement(client.group())?;
        let partition = slots.partition_of(PrimitiveName::new(name)?.as_str().as_bytes()).get();
        let reference = PrimitiveReference { name: name.to_owned(), ..Default::default() };
        Ok(Primitive(Target::new(&self.0, client, partition, kind, reference)?))
    }

    /// As [`Primitives::open`], for any application and one partition. The primitive might have data on others, too.
    ///
    /// # Errors
    /// As [`Primitives::open`].
    pub fn open_on(
        &self,
        partition: u32,
        kind: PrimitiveKind,
        reference: PrimitiveReference,
    ) -> Result<Primitive, Error> {
        let client = self.client()?;
        Ok(Primitive(Target::new(&self.0, client, partition, kind, reference)?))
    }

    /// The partition that stores a primitive with this name, or this key.
    ///
    /// # Errors
    /// If this node has no running replica.
    pub fn partition_of(&self, name: &str) -> Result<u32, Error> {
        Ok(self.0.placement(&self.0.resolve("")?)?.partition_of(name.as_bytes()).get())
    }

    /// The node's own services for primitives, for calls in the same process. Each call has the permissions that its
    /// extensions contain, as those of a client's call do. A response has the [`AppliedIndex`](crate::AppliedIndex) in
    /// its extensions.
    pub fn services(&self) -> UnaryService {
        UnaryService::new(&self.0)
    }

    /// The node's own service for sessions, as [`Primitives::services`].
    pub fn sessions(&self) -> impl Session + use<> {
        let authenticator = Authenticator::new(None, ClientAccess::Open);
        SessionService { host: self.0.clone(), authenticator }
    }

    /// The timeout of a session, if the replica on this node is running and knows the session.
    pub async fn session_timeout(&self, partition: u32, session: u64) -> Option<Duration> {
        let running = self.0.running(self.client().ok()?.group(), partition).ok()?;
        let timeout_ms =
            running.inspect(move |replica| replica.machine().session_timeout_ms(SessionId(session)));
        timeout_ms.await.ok()?.ok()?.map(Duration::from_millis)
    }

    /// Whether the node is shutting down: new calls fail.
    pub fn is_stopping(&self) -> bool {
        self.0.drain.has_started()
    }

    fn client(&self) -> Result<GroupClient, Error> {
        GroupClient::of_node(&self.0, "")
    }

    /// The directory for temporary files without a name, if the replicas can spare this many bytes on its disk.
    pub fn scratch_dir(&self, bytes: u64) -> Option<&Path> {
        self.0.has_space_beyond(bytes).then_some(&self.0.config().data_dir)
    }

    /// Whether connections are encrypted.
    pub fn has_tls(&self) -> bool {
        self.0.config().tls_dir.is_some()
    }

    /// What the node measures, and the replica that stores the primitive with this name.
    pub fn measurements(&self, name: &str) -> Measurements {
        let replica = self.0.resolve("").ok().zip(self.partition_of(name).ok());
        let durations = replica.and_then(|(group, partition)| self.0.metrics.durations(&group, partition));
        Measurements::new(self.0.metrics.peer_traffic.clone(), durations)
    }

    /// Reserves memory for a response until the client has received it: add the result to the extensions of the response.
    ///
    /// # Errors
    /// [`ErrorCode::ResourceExhausted`] if clients have too many unread responses.
    pub fn reserve(&self, bytes: usize) -> Result<Unread, Error> {
        self.0.responses.reserve_more(bytes).ok_or_else(no_memory)
    }

    /// As [`Primitives::reserve`], for the next page of a read. The first page has a lower limit, because the read can wait.
    ///
    /// # Errors
    /// As [`Primitives::reserve`].
    pub fn reserve_page(&self, unread: &mut Option<Unread>, bytes: usize) -> Result<(), Error> {
        match unread {
            Some(unread) => unread.add(self.reserve(bytes)?),
            None => *unread = Some(self.0.responses.reserve(bytes).ok_or_else(no_memory)?),
        }
        Ok(())
    }

    /// The sizes of the buffers of this node.
    pub fn buffers(&self) -> Buffers {
        self.0.buffers.clone()
    }

    /// Whether the node has begun to shut down. It still executes writes, until the tasks of
    /// [`Primitives::spawn_before_stop`] have ended.
    pub fn is_draining(&self) -> bool {
        self.0.drain.admit_receive().is_err()
    }

    /// Waits until [`Primitives::is_draining`].
    pub async fn until_draining(&self) {
        self.0.drain.receives_ended().await;
    }

    /// Waits until the node has handed over its leaderships, and streams must end.
    pub fn until_closing(&self) -> impl Future<Output = ()> + Send + use<> {
        let host = self.0.clone();
        async move { host.drain.closed().await }
    }

    /// Starts a task for which a shutdown waits a few seconds.
    pub fn spawn_before_stop(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.0.drain.spawn(task);
    }
}

fn no_response() -> Error {
    Error::new(ErrorCode::Unavailable, "the replica on this node does not respond")
}

fn no_memory() -> Error {
    let message = "no memory for the response: clients have too many unread responses";
    Reason::TooManyRequests.error(message)
}

/// The common name in the client certificate of the connection that a call came from, if there is one.
pub fn client_common_name(extensions: &Extensions) -> Option<Arc<str>> {
    extensions.get::<Peer>()?.certificate.as_ref()?.common_name.clone()
}

/// Whether a call came from a connection with TLS.
pub fn is_encrypted(extensions: &Extensions) -> bool {
    extensions.get::<Peer>().is_some_and(|peer| !matches!(peer.identity, PeerIdentity::Unchecked))
}

/// The timeout that the sender of a call has set.
pub fn call_timeout(metadata: &MetadataMap) -> Option<Duration> {
    super::group_client::timeout_of(metadata)
}

/// One primitive, for one caller.
#[derive(Clone)]
pub struct Primitive(Target);

/// The state of the replica on this node.
#[derive(Clone, Copy, Debug)]
pub struct ReplicaView {
    /// Its member ID.
    pub member: u64,
    /// The member ID of the leader, if the replica knows it.
    pub leader: Option<u64>,
    /// The current term.
    pub term: u64,
    /// How many leaders the replica has had since it started.
    pub leader_changes: u64,
    /// Whether it receives the log without a vote.
    pub is_learner: bool,
}

impl ReplicaView {
    fn of(running: &Running) -> Self {
        let summary = running.current_summary();
        Self {
            member: running.member.get(),
            leader: summary.leadership.leader.map(|leader| leader.get()),
            term: summary.leadership.term.get(),
            leader_changes: summary.leader_changes,
            is_learner: summary.leadership.role == synod_protocol::Role::Learner,
        }
    }
}

/// The size and progress of the replica on this node.
#[derive(Clone, Copy, Debug)]
pub struct ReplicaProgress {
    /// Size of the state in bytes.
    pub state_bytes: u64,
    /// Maximum size of the state in bytes.
    pub state_bytes_max: u64,
    /// Maximum size of a request in bytes.
    pub request_bytes_max: u64,
    /// The last committed log entry.
    pub committed_index: u64,
    /// The last log entry.
    pub last_index: u64,
    /// The last applied log entry.
    pub applied_index: u64,
}

impl Primitive {
    /// The same primitive for the sender of a gRPC call, with its permissions and deadline.
    ///
    /// # Errors
    /// [`ErrorCode::Unavailable`] if the node is shutting down, [`ErrorCode::Forbidden`] if the sender cannot read the
    /// primitive.
    pub fn for_call(&self, metadata: &MetadataMap, extensions: &Extensions) -> Result<Self, Error> {
        // A gateway shares what it has read between its callers. A successful read of a caller proves no permission for
        // that: every user can read a primitive that does not exist yet.
        Caller::of(extensions).check_level(AccessLevel::Read, Some(self.0.application.as_str()))?;
        Ok(Self(self.0.with_client(self.0.client.for_call(metadata, extensions)?)))
    }

    /// The same primitive and permissions, for a caller that has proven to be this user of etcd.
    #[must_use]
    pub fn for_etcd_user(&self, user: &str) -> Self {
        Self(self.0.with_client(self.0.client.with_name(super::access::Name::of_etcd_user(user))))
    }

    /// The same primitive and caller with a new deadline, for another request of a stream.
    #[must_use]
    pub fn with_new_deadline(&self) -> Self {
        Self(self.0.with_client(self.0.client.with_new_deadline()))
    }

    /// Waits until the access of the caller has expired, and returns the reason for ending its stream.
    pub fn expired(&self) -> impl Future<Output = Error> + Send + use<> {
        self.0.client.expired()
    }

    /// Waits until there is memory for another large response.
    ///
    /// # Errors
    /// [`ErrorCode::ResourceExhausted`] at the deadline of the call.
    pub async fn until_space(&self) -> Result<(), Error> {
        let has_space = self.0.client.host().responses.has_space();
        timeout_at(self.0.client.deadline(), has_space).await.map_err(|_| no_memory())
    }

    /// A number that identifies the group. It changes when history might have been lost. Never 0.
    pub fn group_id(&self) -> u64 {
        self.group_id_and_replica().0
    }

    /// Executes a write and returns the response and its index. Creates the primitive if it does not exist.
    ///
    /// # Errors
    /// Those of the command, and if the partition is not available. Not retried if the write might have been executed.
    pub async fn write<R: Message + Default>(
        &self,
        command: command::Operation,
    ) -> Result<(R, Index), Error> {
        answer(self.0.propose(RequestId::default(), command).await)
    }

    /// Executes a linearizable read and returns the response and its index.
    ///
    /// # Errors
    /// Those of the query, and if the partition is not available.
    pub async fn read<R: Message + Default>(&self, query: query::Operation) -> Result<(R, Index), Error> {
        answer(self.0.read(query).await)
    }

    /// Reads from the replica on this node, after it has applied the index `seen`. The result can be outdated. While the replica
    /// is unfit, the leader serves the read.
    ///
    /// # Errors
    /// Those of the query, and if the replica has stopped.
    pub async fn read_here<R: Message + Default>(
        &self,
        query: query::Operation,
        seen: Index,
    ) -> Result<R, Error> {
        let query = Query { primitive: self.0.primitive.get(), must_exist: false, operation: Some(query) };
        let body = request::Body::Query(SessionQuery {
            consistency: Consistency::Sequential.into(),
            seen_index: seen.get(),
            query: query.encode_to_vec().into(),
        });
        answer(self.0.client.call_here(self.0.partition, body).await).map(|(response, _)| response)
    }

    /// Watches the primitive on this node. The replica has applied the index `seen`, and all later events are reported.
    ///
    /// # Errors
    /// As [`Primitive::read_here`].
    pub async fn watch(&self, seen: Index) -> Result<Watch, Error> {
        let started = Watching::start(&self.0, 0, Filter::none(), seen.get()).await;
        let (call, first) = started.map_err(from_status)?;
        Ok(Watch { call, first: Some(first) })
    }

    /// The state of the replica on this node.
    ///
    /// # Errors
    /// [`ErrorCode::Unavailable`] if the replica is not running.
    pub fn replica(&self) -> Result<ReplicaView, Error> {
        let running = self.0.client.host().running(self.0.client.group(), self.0.partition)?;
        Ok(ReplicaView::of(&running))
    }

    /// The members of the partition.
    ///
    /// # Errors
    /// As [`Primitive::replica`].
    pub fn members(&self) -> Result<Vec<Member>, Error> {
        let running = self.0.client.host().running(self.0.client.group(), self.0.partition)?;
        let members = running.summary().borrow().members.clone();
        Ok(members)
    }

    /// The size and progress of the replica on this node.
    ///
    /// # Errors
    /// As [`Primitive::replica`].
    pub async fn progress(&self) -> Result<ReplicaProgress, Error> {
        let running = self.0.client.host().running(self.0.client.group(), self.0.partition)?;
        let (answer, answered) = oneshot::channel();
        running.send(Mail::Status(answer));
        let status = timeout_at(self.0.client.deadline(), answered).await.map_err(|_| no_response())?;
        let gone = |_| Error::new(ErrorCode::Unavailable, "the replica on this node has stopped");
        let status = status.map_err(gone)?;
        Ok(ReplicaProgress {
            state_bytes: status.state_bytes,
            state_bytes_max: status.limits.state_bytes,
            request_bytes_max: status.limits.request_bytes,
            committed_index: status.protocol.commit.get(),
            last_index: status.protocol.last_index.get(),
            applied_index: status.applied.get(),
        })
    }

    /// As [`Primitives::is_draining`].
    pub fn is_draining(&self) -> bool {
        self.0.client.host().drain.admit_receive().is_err()
    }

    /// [`Primitive::group_id`] and [`Primitive::replica`], with one search for the replica.
    pub fn group_id_and_replica(&self) -> (u64, Option<ReplicaView>) {
        let group = self.0.client.group();
        let running = self.0.client.host().running(group, self.0.partition).ok();
        let epoch = running.as_deref().map_or(0, Running::epoch);
        ((group_hash(group) ^ epoch).max(1), running.as_deref().map(ReplicaView::of))
    }

    /// Why clients should use another node, although the replica on this one runs.
    pub fn unfit_message(&self) -> Option<String> {
        let running = self.0.client.host().running(self.0.client.group(), self.0.partition).ok()?;
        running
            .unfit()
            .filter(|it| it.diverts_clients())
            .map(|it| format!("the replica is unfit, because {it}"))
    }

    /// Checks that the partition does not have a leader that commits nothing.
    ///
    /// # Errors
    /// `Timeout` if it has, as for a write, and as [`Primitive::progress`].
    pub async fn check_commits(&self) -> Result<(), Error> {
        let running = self.0.client.host().running(self.0.client.group(), self.0.partition)?;
        let inspected = running.inspect(|core| core.commits_nothing());
        if timeout_at(self.0.client.deadline(), inspected).await.map_err(|_| no_response())?? {
            let why = format!("the replica is unfit, because {}", Unfit::NoCommits);
            return Err(Error::new(ErrorCode::Timeout, why));
        }
        Ok(())
    }

    /// How much of the limit of the state is left on this node. The partitions of a set share it.
    ///
    /// # Errors
    /// As [`Primitive::progress`].
    pub async fn free_state_bytes(&self) -> Result<u64, Error> {
        let running = self.0.client.host().running(self.0.client.group(), self.0.partition)?;
        let free = running.inspect(|core| {
            let used = core.machine().store().bytes().saturating_add(core.neighbor_state_bytes());
            core.machine().configuration().limits.state_bytes.saturating_sub(used)
        });
        timeout_at(self.0.client.deadline(), free).await.map_err(|_| no_response())?
    }

    /// Checks that the caller can administer the application of the primitive.
    ///
    /// # Errors
    /// [`ErrorCode::Forbidden`].
    pub fn check_administers(&self) -> Result<(), Error> {
        let client = &self.0.client;
        client.caller().check(client.group(), self.0.partition)?;
        client.caller().check_level(AccessLevel::Administer, Some(self.0.application.as_str()))
    }

    /// Makes a member the leader of the partition. Checks no permission.
    ///
    /// # Errors
    /// If the replica on this node does not lead, or the member cannot take over.
    pub async fn transfer_leadership(&self, member: u64) -> Result<(), Error> {
        let running = self.0.client.host().running(self.0.client.group(), self.0.partition)?;
        run_command(&running, synod_replica::Admin::Transfer(Some(MemberId(member)))).await?;
        tracing::info!(partition = self.0.partition, member, "leadership transferred for a client");
        Ok(())
    }

    /// The same primitive for a read that can take long. A caller without a deadline gets more time.
    #[must_use]
    pub fn for_long_request(&self) -> Self {
        Self(self.0.with_client(self.0.client.for_long_request()))
    }

    /// Starts a scan of a snapshot that has the index `seen`. Without one, the scan is linearizable.
    ///
    /// # Errors
    /// Those of the scan, and if the partition is not available.
    pub async fn scan(&self, operation: scan::Operation, seen: Option<Index>) -> Result<Chunks, Error> {
        Chunks::start(&self.0, operation, seen).await
    }
}

/// A watch of a primitive.
pub struct Watch {
    call: Watching,
    first: Option<Outgoing>,
}

impl Watch {
    /// Waits until the primitive has changed. Returns early if the connection to the replica only shows progress.
    ///
    /// # Errors
    /// If the watch has ended, for example because the node is cut off: start another one.
    pub async fn changed(&mut self) -> Result<(), Error> {
        match self.next().await {
            // The caller reads what has changed, so it needs no events.
            Err(error) if error.code() == ErrorCode::Compacted => {
                Box::pin(self.call.restart()).await.map_err(from_status)
            }
            changed => changed,
        }
    }

    async fn next(&mut self) -> Result<(), Error> {
        let outgoing = match self.first.take().filter(|first| !first.deliveries.is_empty()) {
            Some(first) => first,
            None => self.call.next().await?,
        };
        let error = outgoing.replies.into_iter().find_map(|reply| match reply.body {
            Some(reply::Body::Error(error)) => Some(error),
            _ => None,
        });
        error.map_or(Ok(()), |error| Err(error.into()))
    }
}

fn from_status(status: Status) -> Error {
    WireError::from_status(&status).into()
}

/// Decodes a reply.
fn answer<R: Message + Default>(reply: Result<Reply, WireError>) -> Result<(R, Index), Error> {
    let reply = reply?;
    match reply.body {
        Some(reply::Body::Result(result)) => {
            let response = R::decode(result).map_err(|error| {
                Error::new(ErrorCode::Internal, format!("cannot decode the response of the replica: {error}"))
            })?;
            Ok((response, Index(reply.index)))
        }
        Some(reply::Body::Error(error)) => Err(error.into()),
        _ => Err(Error::new(ErrorCode::Internal, "the replica sent an unexpected response")),
    }
}
