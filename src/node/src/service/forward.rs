//! Forwarding of requests to replicas on other nodes, with the grant and the name of their sender.
//!
//! Requests with one reply share a session stream per replica and sender. A watch or scan has a stream of its own, so flow control
//! reaches from its client to the replica. The streams to a replica share two connections.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::{BoxFuture, Shared};
use futures::stream::BoxStream;
use futures::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;
use synod_proto::GRANT_METADATA;
use synod_proto::access::v1::SignedGrant;
use synod_proto::session::v1::session_client::SessionClient;
use synod_proto::session::v1::{CancelWatch, ClientFrame, Hello, Reply, Request, ServerFrame, request};
use synod_types::{Error, ErrorCode};
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Streaming};

use crate::net::dialer::{Dialer, Reader, reason};
use crate::service::access::{CALLER_METADATA, Forwarded, Name};
use crate::service::leader_poll::LeaderPolls;
use crate::telemetry::accounts::Callers;
use crate::telemetry::trace_id::TraceId;

/// The name of the client in the hello of a node.
pub(super) const FORWARDER: &str = "another node";

/// A stream is closed after this time without requests, because leaders change.
const IDLE: Duration = Duration::from_secs(60);

/// How often a stream looks for requests whose callers have given up.
const CANCEL_INTERVAL: Duration = Duration::from_millis(100);

/// Maximum time for opening a stream.
const OPEN_TIMEOUT: Duration = Duration::from_secs(2);

/// Size from which on a frame of requests is complete.
const FRAME_BYTES: usize = 64 << 10;

/// Maximum size of a response frame, which can contain many responses.
const ANSWERS_BYTES_MAX: usize = 1 << 30;

/// The replica that a request is for, and its sender.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Destination {
    pub(crate) address: String,
    pub(crate) group: Arc<str>,
    pub(crate) partition: u32,
    pub(crate) sender: Forwarded,
}

/// The result of opening a stream, or `None` until there is one. The first caller opens it while the others wait for the lock.
type SharedStream = Arc<tokio::sync::Mutex<Option<Result<mpsc::UnboundedSender<PendingRequest>, Error>>>>;

/// The result of an attempt to connect.
type Attempt = Shared<BoxFuture<'static, Result<Channel, Error>>>;

/// A connection to a replica. A task continues the attempt after its callers have given up: if each of them began another
/// handshake, a busy node would finish none.
struct Connection {
    attempt: Attempt,
    task: AbortHandle,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The streams to replicas on other nodes.
pub(crate) struct Forwarder {
    dialer: Dialer,
    streams: Mutex<BTreeMap<Destination, SharedStream>>,
    /// The connections, by destinations without a sender.
    connections: Mutex<BTreeMap<(Destination, Reader), Connection>>,
    /// The last known leaders of the partitions that this node does not host.
    leaders: Mutex<BTreeMap<(Arc<str>, u32), String>>,
    pub(super) polls: LeaderPolls,
}

/// An open session stream. It ends when this is dropped.
pub(crate) struct Opened {
    frames: mpsc::UnboundedSender<ClientFrame>,
    pub(crate) answers: Streaming<ServerFrame>,
}

/// The frames to a replica. Without a type of their own, the compiler cannot prove that futures with them are `Send`.
pub(super) struct Outbound(pub(super) BoxStream<'static, ClientFrame>);

impl futures::Stream for Outbound {
    type Item = ClientFrame;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<ClientFrame>> {
        self.0.poll_next_unpin(context)
    }
}

/// A request, and the channel for its response.
struct PendingRequest {
    body: request::Body,
    trace_id: Option<TraceId>,
    caller: Option<IpAddr>,
    answer: oneshot::Sender<Result<Reply, Error>>,
}

impl Forwarder {
    pub(crate) fn new(dialer: Dialer) -> Self {
        Self {
            dialer,
            streams: Mutex::new(BTreeMap::new()),
            connections: Mutex::new(BTreeMap::new()),
            leaders: Mutex::new(BTreeMap::new()),
            polls: LeaderPolls::default(),
        }
    }

    /// The address of the leader of a partition that this node does not host, if it has answered last time.
    pub(crate) fn leader(&self, group: &Arc<str>, partition: u32) -> Option<String> {
        self.leaders.lock().get(&(group.clone(), partition)).cloned()
    }

    /// Remembers that a destination is the leader.
    pub(crate) fn note_leader(&self, Destination { address, group, partition, .. }: Destination) {
        self.leaders.lock().insert((group, partition), address);
    }

    /// Forgets the connections to a replica that knows no leader. Behind the address of a Service, the next ones can reach another
    /// replica. Streams in use continue.
    pub(crate) fn disconnect(&self, destination: &Destination) {
        self.streams.lock().remove(destination);
        let replica = Destination { sender: Forwarded::default(), ..destination.clone() };
        self.connections.lock().retain(|(to, _), _| *to != replica);
    }

    /// Starts a request with many responses on another node.
    ///
    /// # Errors
    /// [`ErrorCode::NotLeader`] if the node is unreachable.
    pub(crate) async fn begin(
        &self,
        destination: &Destination,
        body: request::Body,
    ) -> Result<Opened, Error> {
        self.open(destination, Reader::Client, vec![Request { tag: 1, body: Some(body) }]).await
    }

    /// Sends a request to a replica on another node and returns the response. The other node does not forward it again.
    ///
    /// # Errors
    /// [`ErrorCode::NotLeader`] if the node is unreachable: nothing was executed. [`ErrorCode::Unavailable`] if the
    /// connection broke before the response: the request might have been executed.
    pub(crate) async fn forward(
        &self,
        destination: Destination,
        body: request::Body,
        trace_id: Option<TraceId>,
        caller: Option<IpAddr>,
    ) -> Result<Reply, Error> {
        let stream = match self.existing_stream(&destination) {
            Some(stream) => stream,
            // Boxed, because the future of every call would have to contain that of a TLS handshake.
            None => Box::pin(self.stream(&destination)).await?,
        };
        let (answer, answered) = oneshot::channel();
        stream
            .send(PendingRequest { body, trace_id, caller, answer })
            .map_err(|_| unreachable(&destination.address, "the stream was closed"))?;
        answered.await.unwrap_or_else(|_| Err(broken("the stream was closed")))
    }

    fn existing_stream(&self, destination: &Destination) -> Option<mpsc::UnboundedSender<PendingRequest>> {
        self.streams.lock().get(destination).and_then(if_open)
    }

    async fn stream(
        &self,
        destination: &Destination,
    ) -> Result<mpsc::UnboundedSender<PendingRequest>, Error> {
        let shared = {
            let mut streams = self.streams.lock();
            // Forget closed streams that are no longer used.
            streams.retain(|_, shared| Arc::strong_count(shared) > 1 || if_open(shared).is_some());
            streams.entry(destination.clone()).or_default().clone()
        };
        let mut stream = shared.lock().await;
        if let Some(result) = stream.as_ref().filter(|it| !it.as_ref().is_ok_and(|open| open.is_closed())) {
            return result.clone();
        }
        let result =
            self.open(destination, Reader::Node, Vec::new()).await.map(|Opened { frames, answers }| {
                let (sender, requests) = mpsc::unbounded_channel();
                tokio::spawn(
                    Stream { frames, answers, requests, waiting: BTreeMap::new(), last_tag: 0 }.run(),
                );
                sender
            });
        if result.is_err() {
            // The callers that wait share the failure, or each would try in turn. Only later ones try again.
            self.streams.lock().retain(|_, other| !Arc::ptr_eq(other, &shared));
        }
        stream.insert(result).clone()
    }

    async fn open(
        &self,
        destination: &Destination,
        reader: Reader,
        requests: Vec<Request>,
    ) -> Result<Opened, Error> {
        let ((frames, rest), first) =
            (mpsc::unbounded_channel(), ClientFrame { requests, ..ClientFrame::default() });
        let answers = self
            .connect(destination, reader, first, Outbound(UnboundedReceiverStream::new(rest).boxed()))
            .await?;
        Ok(Opened { frames, answers })
    }

    /// Passes the frames of a client on to a replica, as fast as it reads them.
    ///
    /// # Errors
    /// [`ErrorCode::NotLeader`] if the node is unreachable.
    pub(super) async fn relay(
        &self,
        destination: &Destination,
        first: ClientFrame,
        rest: Outbound,
    ) -> Result<Streaming<ServerFrame>, Error> {
        self.connect(destination, Reader::Client, first, rest).await
    }

    /// Opens a session stream. After a failure, the next one uses a new connection, unless the handshake has taken most of the time.
    async fn connect(
        &self,
        destination: &Destination,
        reader: Reader,
        first: ClientFrame,
        rest: Outbound,
    ) -> Result<Streaming<ServerFrame>, Error> {
        let key = (Destination { sender: Forwarded::default(), ..destination.clone() }, reader);
        let attempt = self.attempt(&key);
        let mut connected_at = None;
        let opening = async {
            let channel = attempt.clone().await?;
            connected_at = Some(Instant::now());
            open(channel, destination, first, rest).await
        };
        let timed_out = || Err(unreachable(&destination.address, "timeout"));
        let opened = match timeout(OPEN_TIMEOUT, opening).await {
            Ok(opened) => opened,
            Err(_) if connected_at.is_none_or(|at| at.elapsed() < OPEN_TIMEOUT / 2) => return timed_out(),
            Err(_) => timed_out(),
        };
        if opened.as_ref().is_err_and(|error| error.code() == ErrorCode::NotLeader) {
            // Another caller can have replaced the connection.
            self.connections.lock().retain(|_, connection| !connection.attempt.ptr_eq(&attempt));
        }
        opened
    }

    /// The last attempt to connect to a replica, or a new one if that has failed.
    fn attempt(&self, key: &(Destination, Reader)) -> Attempt {
        let mut connections = self.connections.lock();
        if let Some(known) = connections.get(key).filter(|it| !matches!(it.attempt.peek(), Some(Err(_)))) {
            return known.attempt.clone();
        }
        let dialer = self.dialer.clone();
        let (Destination { address, group, partition, .. }, reader) = key.clone();
        let connect = async move {
            let channel = dialer.connect_to_replica(&address, &group, partition, reader).await;
            channel.map_err(|error| unreachable(&address, reason(&error)))
        };
        let attempt = connect.boxed().shared();
        let task = tokio::spawn(attempt.clone()).abort_handle();
        connections.insert(key.clone(), Connection { attempt: attempt.clone(), task });
        attempt
    }
}

fn if_open(shared: &SharedStream) -> Option<mpsc::UnboundedSender<PendingRequest>> {
    shared.try_lock().ok()?.as_ref()?.as_ref().ok().filter(|stream| !stream.is_closed()).cloned()
}

fn unreachable(address: &str, why: impl std::fmt::Display) -> Error {
    Error::new(ErrorCode::NotLeader, format!("cannot reach the leader at {address}: {why}"))
}

fn broken(why: &str) -> Error {
    Error::ambiguous(ErrorCode::Unavailable, format!("no response from the leader: {why}"))
}

fn is_certificate(grant: &bytes::Bytes) -> bool {
    <SignedGrant as prost::Message>::decode(grant.clone()).is_ok_and(|signed| signed.grant.is_empty())
}

/// Opens a session stream. After an error, its first requests might still have been executed.
async fn open(
    channel: Channel,
    destination: &Destination,
    first: ClientFrame,
    rest: Outbound,
) -> Result<Streaming<ServerFrame>, Error> {
    let Destination { address, group, partition, sender: Forwarded { grant, name, etcd } } = destination;
    let hello = Hello { group: group.to_string(), partition: *partition, client: FORWARDER.to_owned() };
    let outbound = futures::stream::iter([ClientFrame { hello: Some(hello), ..first }]).chain(rest);
    let mut client = SessionClient::new(channel).max_decoding_message_size(ANSWERS_BYTES_MAX);
    let mut request = synod_proto::session_stream(outbound);
    if let Some(grant) = grant {
        request.metadata_mut().insert_bin(GRANT_METADATA, MetadataValue::from_bytes(grant));
    }
    // Also without a name, because the other node would otherwise use that of this node.
    let name = name.as_ref().map_or("", Name::as_str);
    request.metadata_mut().insert_bin(CALLER_METADATA, MetadataValue::from_bytes(name.as_bytes()));
    synod_proto::limit_etcd_permission(request.metadata_mut(), *etcd);
    let accepted = client.stream(request).await;
    let answers = accepted.map_err(|status| match status.code() {
        Code::Unauthenticated if grant.as_ref().is_some_and(is_certificate) => {
            let message = format!(
                "the node at {address} rejects the client certificate: check that it trusts the CA, and runs Synod 0.1.3 or later"
            );
            Error::new(ErrorCode::Unauthenticated, message)
        }
        // The caller must renew its grant.
        Code::Unauthenticated if grant.is_some() => Error::new(ErrorCode::Unauthenticated, status.message()),
        _ => unreachable(address, status.message()),
    })?;
    Ok(answers.into_inner())
}

struct Stream {
    frames: mpsc::UnboundedSender<ClientFrame>,
    answers: Streaming<ServerFrame>,
    requests: mpsc::UnboundedReceiver<PendingRequest>,
    waiting: BTreeMap<u64, oneshot::Sender<Result<Reply, Error>>>,
    last_tag: u64,
}

impl Stream {
    async fn run(mut self) {
        let mut is_used = true;
        let mut ticks = interval(CANCEL_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let why = loop {
            tokio::select! {
                request = self.requests.recv(), if is_used || self.waiting.is_empty() => match request {
                    Some(request) => self.send(request),
                    None if self.waiting.is_empty() => break "the stream is no longer used".to_owned(),
                    None => is_used = false,
                },
                frame = self.answers.next() => match frame {
                    Some(Ok(frame)) => self.answered(frame),
                    Some(Err(status)) => break status.message().to_owned(),
                    None => break "the stream was closed".to_owned(),
                },
                _ = ticks.tick(), if !self.waiting.is_empty() => self.cancel_abandoned(),
                () = tokio::time::sleep(IDLE), if self.waiting.is_empty() => break "idle".to_owned(),
            }
        };
        // Requests that were never sent can be retried.
        self.requests.close();
        while let Ok(request) = self.requests.try_recv() {
            let _ = request.answer.send(Err(Error::new(ErrorCode::NotLeader, why.clone())));
        }
        for answer in self.waiting.into_values() {
            let _ = answer.send(Err(broken(&why)));
        }
    }

    /// Sends a request in one frame with those that wait behind it.
    fn send(&mut self, first: PendingRequest) {
        let (mut frame, mut bytes, mut next) = (ClientFrame::default(), 0, Some(first));
        let mut callers = Vec::new();
        while let Some(PendingRequest { body, trace_id, caller, answer }) = next {
            self.last_tag += 1;
            self.waiting.insert(self.last_tag, answer);
            bytes += body.encoded_len();
            frame.requests.push(Request { tag: self.last_tag, body: Some(body) });
            frame.trace_ids.extend(trace_id.map(|id| (self.last_tag, id.to_bytes())));
            callers.extend_from_slice(&Callers::encode(caller));
            next = if bytes < FRAME_BYTES { self.requests.try_recv().ok() } else { None };
        }
        // If the stream is closed, the receiving half reports it.
        let _ = self.frames.send(ClientFrame { caller_addresses: callers.into(), ..frame });
    }

    /// Tells the replica which callers have given up, so that it can drop their requests if they still wait for their turn.
    fn cancel_abandoned(&mut self) {
        let mut frame = ClientFrame::default();
        for (watch, _) in self.waiting.extract_if(.., |_, answer| answer.is_closed()) {
            self.last_tag += 1;
            let body = Some(request::Body::CancelWatch(CancelWatch { watch }));
            frame.requests.push(Request { tag: self.last_tag, body });
        }
        if !frame.requests.is_empty() {
            let _ = self.frames.send(frame);
        }
    }

    fn answered(&mut self, frame: ServerFrame) {
        for reply in frame.replies {
            if let Some(answer) = self.waiting.remove(&reply.tag) {
                // The caller can be gone.
                let _ = answer.send(Ok(reply));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use http_body_util::StreamBody;
    use tonic::codec::Codec as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn replica_learns_which_callers_have_given_up() {
        let silence = futures::stream::pending::<Result<http_body::Frame<Bytes>, tonic::Status>>();
        let decoder = tonic_prost::ProstCodec::<ClientFrame, ServerFrame>::default().decoder();
        let answers = Streaming::new_request(decoder, StreamBody::new(silence), None, None);
        let (frames, mut sent) = mpsc::unbounded_channel();
        let (sender, requests) = mpsc::unbounded_channel();
        let [_patient, impatient] = [(); 2].map(|()| {
            let (answer, answered) = oneshot::channel();
            let body = request::Body::Propose(Default::default());
            assert!(sender.send(PendingRequest { body, trace_id: None, caller: None, answer }).is_ok());
            answered
        });
        tokio::spawn(Stream { frames, answers, requests, waiting: BTreeMap::new(), last_tag: 0 }.run());
        let watch = sent.recv().await.unwrap().requests[1].tag;
        drop(impatient);
        let cancelled = timeout(IDLE, sent.recv()).await.unwrap().unwrap().requests;
        let bodies = Vec::from_iter(cancelled.into_iter().filter_map(|it| it.body));
        assert_eq!(bodies, [request::Body::CancelWatch(CancelWatch { watch })]);
    }
}
