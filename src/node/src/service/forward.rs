//! Forwarding of requests to leaders on other nodes: one session stream per leader and grant, shared by all calls.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use synod_proto::GRANT_METADATA;
use synod_proto::session::v1::session_client::SessionClient;
use synod_proto::session::v1::{ClientFrame, Hello, Reply, Request, ServerFrame, request};
use synod_types::{Error, ErrorCode};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Streaming;
use tonic::metadata::MetadataValue;

use crate::net::dialer::{Dialer, reason};

/// A stream is closed after this time without requests, because leaders change.
const IDLE: Duration = Duration::from_secs(60);

/// Maximum time for opening a stream.
const OPEN_TIMEOUT: Duration = Duration::from_secs(2);

/// Size from which on a frame of requests is complete.
const FRAME_BYTES: usize = 64 << 10;

/// Maximum size of a response frame, which can contain many responses.
const ANSWERS_BYTES_MAX: usize = 1 << 30;

/// The replica that a request is for, and the grant of its sender. Without a grant, the sender can do everything.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Destination {
    pub(crate) address: String,
    pub(crate) group: Arc<str>,
    pub(crate) partition: u32,
    pub(crate) grant: Option<Bytes>,
}

/// A stream, or `None` until it is open. The first caller opens it while the others wait for the lock.
type SharedStream = Arc<tokio::sync::Mutex<Option<mpsc::UnboundedSender<PendingRequest>>>>;

/// The streams to leaders on other nodes.
pub(crate) struct Forwarder {
    dialer: Dialer,
    streams: Mutex<BTreeMap<Destination, SharedStream>>,
}

/// A request, and the channel for its response.
struct PendingRequest {
    body: request::Body,
    answer: oneshot::Sender<Result<Reply, Error>>,
}

impl Forwarder {
    pub(crate) const fn new(dialer: Dialer) -> Self {
        Self { dialer, streams: Mutex::new(BTreeMap::new()) }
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
    ) -> Result<Reply, Error> {
        let stream = match self.existing_stream(&destination) {
            Some(stream) => stream,
            // Boxed, because the future of every call would have to contain that of a TLS handshake.
            None => Box::pin(self.stream(&destination)).await?,
        };
        let (answer, answered) = oneshot::channel();
        stream
            .send(PendingRequest { body, answer })
            .map_err(|_| unreachable(&destination.address, "the stream was closed"))?;
        answered.await.unwrap_or_else(|_| Err(broken("the stream was closed")))
    }

    fn existing_stream(&self, destination: &Destination) -> Option<mpsc::UnboundedSender<PendingRequest>> {
        self.streams.lock().unwrap_or_else(PoisonError::into_inner).get(destination).and_then(if_open)
    }

    async fn stream(
        &self,
        destination: &Destination,
    ) -> Result<mpsc::UnboundedSender<PendingRequest>, Error> {
        let shared = {
            let mut streams = self.streams.lock().unwrap_or_else(PoisonError::into_inner);
            // Forget closed streams that are no longer used.
            streams.retain(|_, shared| Arc::strong_count(shared) > 1 || if_open(shared).is_some());
            streams.entry(destination.clone()).or_default().clone()
        };
        let mut stream = shared.lock().await;
        if let Some(open) = stream.as_ref().filter(|stream| !stream.is_closed()) {
            return Ok(open.clone());
        }
        let opened = timeout(OPEN_TIMEOUT, open(&self.dialer, destination)).await;
        let opened = opened.unwrap_or_else(|_| Err(unreachable(&destination.address, "timeout")))?;
        Ok(stream.insert(opened).clone())
    }
}

fn if_open(shared: &SharedStream) -> Option<mpsc::UnboundedSender<PendingRequest>> {
    shared.try_lock().ok()?.as_ref().filter(|stream| !stream.is_closed()).cloned()
}

fn unreachable(address: &str, why: impl std::fmt::Display) -> Error {
    Error::new(ErrorCode::NotLeader, format!("cannot reach the leader at {address}: {why}"))
}

fn broken(why: &str) -> Error {
    Error::ambiguous(ErrorCode::Unavailable, format!("no response from the leader: {why}"))
}

/// Opens a session stream. If this fails, no request was sent.
async fn open(
    dialer: &Dialer,
    destination: &Destination,
) -> Result<mpsc::UnboundedSender<PendingRequest>, Error> {
    let Destination { address, group, partition, grant } = destination;
    let channel = dialer.connect_to_replica(address, group, *partition).await;
    let channel = channel.map_err(|error| unreachable(address, reason(&error)))?;
    let hello = Hello { group: group.to_string(), partition: *partition, client: "another node".to_owned() };
    let (frames, outbound) = mpsc::unbounded_channel();
    // This cannot fail: `outbound` is still open.
    let _ = frames.send(ClientFrame { hello: Some(hello), ..ClientFrame::default() });
    let mut client = SessionClient::new(channel).max_decoding_message_size(ANSWERS_BYTES_MAX);
    let mut request = synod_proto::session_stream(UnboundedReceiverStream::new(outbound));
    if let Some(grant) = grant {
        request.metadata_mut().insert_bin(GRANT_METADATA, MetadataValue::from_bytes(grant));
    }
    let accepted = client.stream(request).await;
    let answers = accepted.map_err(|status| unreachable(address, status.message()))?.into_inner();
    let (sender, requests) = mpsc::unbounded_channel();
    tokio::spawn(Stream { frames, answers, requests, waiting: BTreeMap::new(), last_tag: 0 }.run());
    Ok(sender)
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
        let why = loop {
            tokio::select! {
                request = self.requests.recv() => match request {
                    Some(request) => self.send(request),
                    None => break "the stream is no longer used".to_owned(),
                },
                frame = self.answers.next() => match frame {
                    Some(Ok(frame)) => self.answered(frame),
                    Some(Err(status)) => break status.message().to_owned(),
                    None => break "the stream was closed".to_owned(),
                },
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
        let (mut requests, mut bytes, mut next) = (Vec::new(), 0, Some(first));
        while let Some(PendingRequest { body, answer }) = next {
            self.last_tag += 1;
            self.waiting.insert(self.last_tag, answer);
            bytes += body.encoded_len();
            requests.push(Request { tag: self.last_tag, body: Some(body) });
            next = if bytes < FRAME_BYTES { self.requests.try_recv().ok() } else { None };
        }
        // If the stream is closed, the receiving half reports it.
        let _ = self.frames.send(ClientFrame { requests, ..ClientFrame::default() });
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
