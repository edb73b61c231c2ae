//! The session service: one stream per client and partition, and three unary calls for clients without a stream.

use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use futures::{FutureExt as _, Stream, StreamExt};
use synod_proto::CURRENT_IDS_METADATA;
use synod_proto::session::v1 as wire;
use synod_proto::session::v1::session_server::Session;
use synod_proto::session::v1::{
    ClientFrame, Close, CloseRequest, CloseResponse, Hello, KeepAlive, KeepAliveRequest, KeepAliveResponse,
    Open, OpenRequest, OpenResponse, Reply, ServerFrame, reply, request,
};
use synod_replica::machine::check_client_name;
use synod_replica::{ClientId, Input, SMALL_REPLY_BYTES, Tag, payload_bytes};
use synod_types::{Error, ErrorCode, EtcdPermission};
use tokio::sync::Notify;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status, Streaming};

use crate::host::Host;
use crate::host::driver::Mail;
use crate::host::handle::Running;
use crate::memory::outbox::{Outbox, OutboxReceiver, Outgoing, WeakOutbox, outbox};
use crate::memory::streams::Requests;
use crate::net::tls::Peer;
use crate::service::abandoned_transactions::check_reads_outcome;
use crate::service::access::{Authenticator, Caller};
use crate::service::forward::{Destination, FORWARDER};
use crate::service::group_client::{GroupClient, Retry};
use crate::service::relay::{is_for_any_replica, relay};
use crate::service::status;
use crate::service::unfit::{has_substitute, moved, until, until_cut_off};
use crate::service::waits::Waits;
use crate::telemetry::accounts::{Callers, Origin};
use crate::telemetry::audit::Source;
use crate::telemetry::trace_id::TraceId;

/// Maximum number of requests in flight per stream. Above it, the node stops reading from the stream, and flow control
/// slows the client down.
const REQUESTS_IN_FLIGHT_MAX: usize = 8_192;

/// The same for a stream on which another node forwards the calls of all applications. It is more than a replica admits, so the
/// calls of one application cannot stop the stream.
const FORWARDED_IN_FLIGHT_MAX: usize = 65_536;

/// The metadata of a session stream's response with the number of partitions of the group. The Rust client compares it.
const PARTITIONS_METADATA: &str = "synod-partitions";

/// The session service of a node.
#[derive(Clone)]
pub(crate) struct SessionService {
    pub(crate) host: Arc<Host>,
    pub(crate) authenticator: Authenticator,
}

impl SessionService {
    /// Serves a session stream.
    pub(crate) async fn serve(
        &self,
        request: Request<Requests<ClientFrame>>,
    ) -> Result<Response<ReplyStream>, Status> {
        self.host.drain.admit_stream().map_err(status)?;
        let mut caller = Caller::of(request.extensions());
        let address = Peer::address_of(request.extensions()).map(|address| address.ip());
        let (metadata, extensions, mut frames) = request.into_parts();
        let mut first = frames.next().await.transpose()?.unwrap_or_default();
        let Some(Hello { group, partition, client }) = first.hello.take() else {
            let message = "the first frame of a session stream must contain a hello";
            return Err(status(Error::new(ErrorCode::Invalid, message)));
        };
        let full_name = self.host.resolve_for_client(&group).map_err(status)?;
        let only_outcomes = caller.is_other_partition(&full_name, partition);
        if !only_outcomes {
            caller.check(&full_name, partition).map_err(status)?;
        }
        check_current_ids(&metadata).map_err(status)?;
        // Other nodes search for the leader by themselves, so their streams are never relayed.
        let is_direct = only_outcomes || client == FORWARDER;
        let finds_leader = self.host.hosting().is_in_set || caller.has_scoped_certificate();
        let replica = match self.host.running(&group, partition) {
            Ok(replica) if is_direct || replica.substitute().is_none() => replica,
            Err(error) if is_direct || !finds_leader => return Err(status(error)),
            here => {
                return self
                    .relay(&caller, full_name.into(), partition, here.err(), first, frames)
                    .map_err(status);
            }
        };

        check_client_name(&client).map_err(status)?;
        tracing::debug!(group, partition, client, "client connected");
        // Any client can send the name, but with TLS a node also has a certificate.
        let is_node = client == FORWARDER && extensions.get().is_some_and(Peer::can_be_node);
        if is_node {
            caller.note_forwarding();
        }
        let source = caller.source(&extensions, self.host.config().audit);
        let origin = caller.origin(address, Some(client.as_str().into()));
        let etcd = caller.etcd_permission();
        let partitions = replica.slots.partitions();
        let (sender, receiver) = outbox();
        let connection = Connection::new(self.host.clone(), replica, sender, origin, source, etcd, is_node);
        let replies = ReplyStream::new(receiver, connection.clone());
        caller.introduce(connection.client, &connection.replica);

        // This task reads the requests. The transport polls `replies`.
        let authenticator = self.authenticator.clone();
        tokio::spawn(async move {
            let served = connection.serve(first, frames, caller, only_outcomes, &authenticator).await;
            if let Err(reason) = served {
                // The reason can be set only here.
                let _ = connection.flow.end.set(reason);
            }
            connection.close();
        });
        Ok(response(replies, partitions))
    }

    /// Serves a stream through the leader, because the replica on this node is unfit, or else `not_running`.
    fn relay(
        &self,
        caller: &Caller,
        group: Arc<str>,
        partition: u32,
        not_running: Option<Error>,
        first: ClientFrame,
        frames: Requests<ClientFrame>,
    ) -> Result<Response<ReplyStream>, Error> {
        // Outside a set, other partitions do not accept the certificate of this node.
        let searcher = if caller.has_scoped_certificate() { caller.clone() } else { Caller::of_node() };
        let finder = GroupClient::of_caller(&self.host, &group, searcher)?;
        if let Some(error) = not_running
            && finder.locate(partition)?.is_some()
        {
            // The replica has started meanwhile, so the next stream can use it.
            return Err(Error::new(ErrorCode::Unavailable, error.message()));
        }
        let partitions = self.host.placement(&group)?.partitions();
        let destination =
            Destination { address: String::new(), group, partition, sender: caller.forwarded() };
        let frames = relay(finder, destination, first, frames);
        Ok(response(ReplyStream { frames, connection: None }, partitions))
    }
}

/// Rejects the first clients. Their primitive IDs name other primitives here, so they would read existing data as empty.
fn check_current_ids(metadata: &MetadataMap) -> Result<(), Error> {
    if metadata.contains_key(CURRENT_IDS_METADATA) {
        return Ok(());
    }
    let message = format!(
        "the client is too old, because its session stream lacks the metadata \"{CURRENT_IDS_METADATA}\": rebuild the \
         program with synod-client 0.1.3 or later"
    );
    Err(Error::new(ErrorCode::NotSupported, message))
}

fn response(replies: ReplyStream, partitions: u32) -> Response<ReplyStream> {
    let mut response = Response::new(replies);
    response.metadata_mut().insert(PARTITIONS_METADATA, partitions.into());
    response
}

#[synod_proto::service]
impl Session for SessionService {
    type StreamStream = ReplyStream;

    async fn stream(
        &self,
        request: Request<Streaming<ClientFrame>>,
    ) -> Result<Response<ReplyStream>, Status> {
        self.serve(request.map(StreamExt::boxed)).await
    }

    async fn open(&self, request: Request<OpenRequest>) -> Result<Response<OpenResponse>, Status> {
        let (metadata, extensions, message) = request.into_parts();
        let OpenRequest { group, partition, timeout_ms, client } = message;
        let group_client = GroupClient::new(&self.host, &group, &metadata, &extensions).map_err(status)?;
        let body = request::Body::Open(Open { timeout_ms, client });
        match group_client.call(partition, body, Retry::IfNotExecuted).await?.body {
            Some(reply::Body::Opened(opened)) => {
                Ok(Response::new(OpenResponse { session_id: opened.session_id }))
            }
            _ => Err(status(Error::new(ErrorCode::Internal, "the replica sent an unexpected response"))),
        }
    }

    async fn keep_alive(
        &self,
        request: Request<KeepAliveRequest>,
    ) -> Result<Response<KeepAliveResponse>, Status> {
        let (metadata, extensions, message) = request.into_parts();
        let KeepAliveRequest { group, partition, session_id } = message;
        let group_client = GroupClient::new(&self.host, &group, &metadata, &extensions).map_err(status)?;
        let body = request::Body::KeepAlive(KeepAlive { session_id });
        group_client.call(partition, body, Retry::Always).await?;
        Ok(Response::new(KeepAliveResponse {}))
    }

    async fn close(&self, request: Request<CloseRequest>) -> Result<Response<CloseResponse>, Status> {
        let (metadata, extensions, message) = request.into_parts();
        let CloseRequest { group, partition, session_id } = message;
        let group_client = GroupClient::new(&self.host, &group, &metadata, &extensions).map_err(status)?;
        let body = request::Body::Close(Close { session_id });
        group_client.call(partition, body, Retry::IfNotExecuted).await?;
        Ok(Response::new(CloseResponse {}))
    }
}

/// The request side of a client's stream.
#[derive(Clone)]
struct Connection {
    host: Arc<Host>,
    replica: Arc<Running>,
    client: ClientId,
    /// Weak, so that the stream ends when the replica, which owns the outbox, has stopped.
    outbox: WeakOutbox,
    flow: Arc<FlowControl>,
    /// Whether another node forwards calls. Their waits last longer than its stream, and it withdraws them itself.
    is_node: bool,
    in_flight_max: usize,
}

/// Counts requests in flight, and delays the reader while there are too many.
#[derive(Default)]
struct FlowControl {
    unanswered: AtomicUsize,
    answered: Notify,
    /// The client is gone.
    closed: AtomicBool,
    /// Size of the sent replies that the replica does not know of yet.
    unreported_bytes: AtomicUsize,
    /// Why the node ends the stream, if not because of the replica.
    end: OnceLock<Status>,
    waits: Waits,
}

impl Connection {
    fn new(
        host: Arc<Host>,
        replica: Arc<Running>,
        outbox: Outbox,
        origin: Origin,
        source: Option<Source>,
        etcd: EtcdPermission,
        is_node: bool,
    ) -> Self {
        let client = host.next_client();
        let weak = outbox.downgrade();
        let in_flight_max = if is_node { FORWARDED_IN_FLIGHT_MAX } else { REQUESTS_IN_FLIGHT_MAX };
        replica.send(Mail::Connect(client, outbox, origin, source, etcd));
        Self { host, replica, client, outbox: weak, flow: Arc::default(), is_node, in_flight_max }
    }

    /// Passes requests to the replica until the stream ends.
    ///
    /// # Errors
    /// The reason for the client:
    /// - a frame was rejected
    /// - its grant has expired, or was replaced by an invalid one
    /// - it can only read the outcomes of transactions, and has sent another request
    /// - it has started a watch, and the replica is cut off
    /// - it has sent a watch or a sequential read, and the replica is unfit
    async fn serve(
        &self,
        first: ClientFrame,
        mut frames: Requests<ClientFrame>,
        mut caller: Caller,
        only_outcomes: bool,
        authenticator: &Authenticator,
    ) -> Result<(), Status> {
        let mut expired = Box::pin(caller.expired());
        let mut cut_off = Box::pin(until_cut_off(self.replica.summary()));
        let mut unfit = until(self.replica.summary(), has_substitute).boxed();
        // A follower rejects all other requests with a hint to the leader. So only these two can be stuck on a bad replica.
        let mut has_watch = false;
        let mut reads_here = false;
        self.note_callers(&first);
        let ClientFrame { mut requests, mut trace_ids, .. } = first;
        loop {
            has_watch |= requests.iter().any(|request| matches!(request.body, Some(request::Body::Watch(_))));
            reads_here |= requests.iter().any(is_for_any_replica);
            if only_outcomes {
                requests.iter().try_for_each(check_reads_outcome).map_err(status)?;
            }
            let pass_and_read = async {
                let count = requests.len();
                if !self.pass_all(requests).await {
                    return None;
                }
                let ids = trace_ids.iter().filter_map(|(tag, id)| Some((*tag, TraceId::of_bytes(id)?)));
                // No more than requests, which are bounded.
                let ids = Vec::from_iter(ids.take(count));
                if !ids.is_empty() {
                    self.replica.send(Mail::TraceIds(self.client, ids));
                }
                frames.next().await
            };
            let next = tokio::select! {
                biased;
                error = &mut expired => return Err(status(error)),
                next = pass_and_read => next,
                error = &mut cut_off, if has_watch => return Err(status(error)),
                () = &mut unfit, if reads_here => return Err(status(moved())),
            };
            let Some(frame) = next.transpose()? else { return Ok(()) };
            if frame.hello.is_some() {
                let message = "only the first frame of a session stream can contain a hello";
                return Err(status(Error::new(ErrorCode::Invalid, message)));
            }
            self.note_callers(&frame);
            if !frame.grant.is_empty() {
                caller = authenticator.renew(&caller, frame.grant).map_err(status)?;
                caller.introduce(self.client, &self.replica);
                expired.set(caller.expired());
            }
            requests = frame.requests;
            trace_ids = frame.trace_ids;
        }
    }

    /// Tells the replica the original callers of the forwarded requests in a frame.
    fn note_callers(&self, frame: &ClientFrame) {
        if self.is_node
            && let Some(callers) = Callers::of(frame)
        {
            self.replica.send(Mail::Callers(self.client, callers));
        }
    }

    /// Passes requests to the replica, as fast as the flow control allows. Returns false if the client is gone.
    async fn pass_all(&self, mut requests: Vec<wire::Request>) -> bool {
        while !requests.is_empty() {
            let later = requests.split_off(requests.len().min(REQUESTS_IN_FLIGHT_MAX));
            // A crowded replica judges each request by itself.
            let is_open = if self.replica.is_crowded() {
                requests.into_iter().all(|request| self.pass(vec![request]))
            } else {
                self.pass(requests)
            };
            if !is_open || !self.has_capacity().await {
                return false;
            }
            requests = later;
        }
        true
    }

    /// Passes requests to the replica. Returns false if the client is gone.
    fn pass(&self, requests: Vec<wire::Request>) -> bool {
        self.flow.unanswered.fetch_add(requests.len(), Ordering::AcqRel);
        if !self.is_node {
            self.flow.waits.requested(&requests);
        }
        let tags: Vec<_> = requests.iter().map(|request| request.tag).collect();
        let admitted =
            self.host.drain.admit_stream().and_then(|()| self.replica.send_requests(self.client, requests));
        match admitted {
            Ok(()) => true,
            Err(error) => self.outbox.send(error_replies(tags, error)),
        }
    }

    /// Waits until fewer requests are in flight. Returns false if the client is gone.
    async fn has_capacity(&self) -> bool {
        loop {
            // Before the checks, so that no notification is missed.
            let answered = self.flow.answered.notified();
            if self.flow.closed.load(Ordering::Acquire) {
                return false;
            }
            if self.flow.unanswered.load(Ordering::Acquire) < self.in_flight_max {
                return true;
            }
            answered.await;
        }
    }

    /// Frees the capacity that the answered requests and the sent events have taken.
    fn sent(&self, outgoing: &Outgoing) {
        let is_last = |body: &Option<reply::Body>| match body {
            Some(reply::Body::Chunk(chunk)) => chunk.last,
            _ => true,
        };
        self.flow.waits.answered(&outgoing.replies);
        let answered = outgoing.replies.iter().filter(|reply| is_last(&reply.body)).count();
        // A watch gets two replies, at its start and at its end, so the count must not drop below zero.
        self.flow
            .unanswered
            .update(Ordering::AcqRel, Ordering::Acquire, |count| count.saturating_sub(answered));
        self.flow.answered.notify_waiters();
        let bytes = outgoing.event_bytes();
        if bytes > 0 {
            self.replica.send(Mail::Input(Input::EventsSent(self.client, bytes)));
        }
    }

    /// Reports the size of sent replies, but not for each small one: a report wakes the replica.
    fn replies_sent(&self, bytes: usize) {
        let unreported = &self.flow.unreported_bytes;
        if unreported.fetch_add(bytes, Ordering::AcqRel) + bytes >= SMALL_REPLY_BYTES / 2 {
            let bytes = unreported.swap(0, Ordering::AcqRel);
            self.replica.send(Mail::Input(Input::RepliesSent(self.client, bytes)));
        }
    }

    fn close(&self) {
        self.flow.waits.withdraw(&self.replica, self.client);
        self.replica.send(Mail::Disconnect(self.client));
    }
}

/// The replies to requests that the replica did not accept.
fn error_replies(tags: Vec<Tag>, error: Error) -> Outgoing {
    let body = Some(reply::Body::Error(error.into()));
    Outgoing::of_replies(tags.into_iter().map(|tag| Reply { tag, index: 0, body: body.clone() }))
}

/// The responses on a client's stream. Each frame contains what is queued when the transport requests it, up to a size.
pub(crate) struct ReplyStream {
    frames: Pin<Box<dyn Stream<Item = Result<ServerFrame, Status>> + Send>>,
    /// `None` if the partition is on other nodes.
    connection: Option<Connection>,
}

impl ReplyStream {
    fn new(receiver: OutboxReceiver, connection: Connection) -> Self {
        let of_frames = connection.clone();
        let frames = futures::stream::unfold((receiver, 0), move |(mut receiver, previous_bytes)| {
            let connection = of_frames.clone();
            async move {
                // The transport keeps a large frame until the client has read it, and only then requests the next one.
                connection.replies_sent(previous_bytes);
                let outgoing = receiver.take().await?;
                connection.sent(&outgoing);
                let bodies = outgoing.replies.iter().filter_map(|reply| reply.body.as_ref());
                let bytes = bodies.map(payload_bytes).sum();
                let frame = ServerFrame { replies: outgoing.replies, deliveries: outgoing.deliveries };
                Some((Ok(frame), (receiver, bytes)))
            }
        });
        let flow = connection.flow.clone();
        let end = async move {
            let gone =
                || Status::unavailable("the replica has stopped or is shutting down: try another node");
            Err(flow.end.get().cloned().unwrap_or_else(gone))
        };
        Self { frames: Box::pin(frames.chain(futures::stream::once(end))), connection: Some(connection) }
    }
}

impl Stream for ReplyStream {
    type Item = Result<ServerFrame, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.frames.as_mut().poll_next(context)
    }
}

impl Drop for ReplyStream {
    /// The client is gone, with or without closing the stream.
    fn drop(&mut self) {
        let Some(connection) = &self.connection else { return };
        connection.flow.closed.store(true, Ordering::Release);
        connection.flow.answered.notify_waiters();
        connection.close();
    }
}
