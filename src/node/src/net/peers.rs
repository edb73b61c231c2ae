//! Connections to other nodes: one per node, for the messages of all partitions.
//!
//! Messages can be lost, when a connection breaks or a queue is full. A proxy can reset a connection, so a broken one is
//! opened again at once. If that fails, the node has probably crashed: every replica then suspects the members on it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use parking_lot::Mutex;
use prost::Message as _;
use synod_proto::peer::v1::peer_client::PeerClient;
use synod_proto::peer::v1::{Frame, FrameResponse, Hello, Message};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tonic::transport::Channel;

use crate::net::dialer::{Dialer, reason};
use crate::service::access::revocations::Revoked;
use crate::telemetry::metrics::Metrics;

/// The `host:port` of a node.
pub(crate) type Address = Arc<str>;

/// Maximum number of queued messages per node. Messages beyond it are lost, and the protocol sends them again.
const QUEUE_MESSAGES: usize = 4_096;
/// Maximum size of the queued messages per node, in bytes. So a slow node does not use up the memory of this one.
const QUEUE_BYTES: u32 = 32 << 20;

/// Maximum number of messages in a frame, and the size above which a frame takes no further message.
const FRAME_MESSAGES: usize = 256;
const FRAME_BYTES: usize = 1 << 20;

/// Maximum size of a message: the largest log entry and its overhead.
pub(crate) const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// Maximum number of connected nodes. Messages to further nodes are lost. The limit exists because any peer can send
/// addresses.
const PEERS_MAX: usize = 1_024;

/// An unreachable node is forgotten after this time without messages for it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// Messages that have waited longer than this for a connection are dropped: they are obsolete.
const MESSAGE_AGE_MAX: Duration = Duration::from_millis(200);

/// Interval between measurements of the round-trip time.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);

/// A node is suspected if a new connection takes this much longer than twice the last one. Its address can vanish with its process.
const RECONNECT_MARGIN: Duration = Duration::from_millis(200);

const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_millis(1_000);

type Queues = Mutex<BTreeMap<Address, Queue>>;

/// A message, and its part of [`QUEUE_BYTES`] until it is sent.
type Queued = (Message, OwnedSemaphorePermit);

/// The messages for a node.
struct Queue {
    messages: mpsc::Sender<Queued>,
    space: Arc<Semaphore>,
}

impl Queue {
    fn new() -> (Self, mpsc::Receiver<Queued>) {
        let (messages, receiver) = mpsc::channel(QUEUE_MESSAGES);
        (Self { messages, space: Arc::new(Semaphore::new(QUEUE_BYTES as usize)) }, receiver)
    }

    /// Adds a message. Returns `false` if there is no space for it.
    fn push(&self, message: Message) -> bool {
        let bytes = u32::try_from(message.encoded_len()).unwrap_or(u32::MAX);
        let Ok(space) = self.space.clone().try_acquire_many_owned(bytes) else { return false };
        self.messages.try_send((message, space)).is_ok()
    }
}

/// The connections from this node to other nodes.
pub(crate) struct Peers {
    hello: Hello,
    revoked: Revoked,
    pub(crate) dialer: Dialer,
    runtime: tokio::runtime::Handle,
    queues: Arc<Queues>,
    /// Receives the address of every node that seems to be down.
    lost: mpsc::UnboundedSender<Address>,
    metrics: Arc<Metrics>,
}

impl Peers {
    pub(crate) fn new(
        hello: Hello,
        revoked: Revoked,
        dialer: Dialer,
        runtime: tokio::runtime::Handle,
        lost: mpsc::UnboundedSender<Address>,
        metrics: Arc<Metrics>,
    ) -> Self {
        Self { hello, revoked, dialer, runtime, queues: Arc::default(), lost, metrics }
    }

    /// Queues a message for a node. Drops the message if that is not possible.
    pub(crate) fn send(&self, address: &Address, message: Message) {
        let mut queues = self.queues.lock();
        let sent = match queues.get(address) {
            Some(queue) => queue.push(message),
            None if queues.len() >= PEERS_MAX => false,
            None => {
                let queue = self.open(address.clone());
                let sent = queue.push(message);
                queues.insert(address.clone(), queue);
                sent
            }
        };
        if !sent {
            self.metrics.peer_message_dropped();
        }
    }

    fn open(&self, address: Address) -> Queue {
        let (queue, messages) = Queue::new();
        let link = Link {
            hello: self.hello.clone(),
            revoked: self.revoked.clone(),
            dialer: self.dialer.clone(),
            address,
            queues: self.queues.clone(),
            lost: self.lost.clone(),
            metrics: self.metrics.clone(),
        };
        self.runtime.spawn(link.run(messages));
        queue
    }
}

/// A gRPC client for the peer service of a node.
pub(crate) fn client(channel: Channel) -> PeerClient<Channel> {
    PeerClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

/// Takes the messages for one frame that the receiver accepts, and their space. A message above the frame size gets its own frame.
fn take_frame(batch: &mut Vec<Queued>) -> (Vec<Message>, Vec<OwnedSemaphorePermit>) {
    let mut bytes = 0;
    let first_beyond = batch.iter().position(|(_, space)| {
        bytes += space.num_permits();
        bytes > FRAME_BYTES
    });
    let count = match first_beyond {
        Some(fitting) => fitting.max(1),
        None => batch.len(),
    };
    batch.drain(..count).unzip()
}

/// A stream that the other node has accepted. A proxy accepts connections also for a node that is down.
struct Accepted {
    channel: Channel,
    frames: mpsc::Sender<Frame>,
    end: Streaming<FrameResponse>,
    /// Has seen the list that the peer has got.
    revoked: Revoked,
}

/// Why a link has stopped sending on a connection.
enum End {
    /// The connection has broken.
    Broken,
    /// The node is shutting down, so there will be no more messages.
    NoMoreMessages,
}

/// The task that sends the queue of one node.
struct Link {
    hello: Hello,
    revoked: Revoked,
    dialer: Dialer,
    address: Address,
    queues: Arc<Queues>,
    lost: mpsc::UnboundedSender<Address>,
    metrics: Arc<Metrics>,
}

impl Link {
    /// Keeps the connection open until the node shuts down or the peer is no longer needed.
    async fn run(self, mut messages: mpsc::Receiver<Queued>) {
        let mut backoff = BACKOFF_MIN;
        let mut last_used = Instant::now();
        // No queued message is older.
        let mut emptied = Instant::now();
        // How long the next attempt can take until the node is suspected. Set only after a connection has worked.
        let mut patience = None;
        loop {
            let began = Instant::now();
            let pause = match self.connect_or_suspect(patience.take()).await {
                Ok(accepted) => {
                    backoff = BACKOFF_MIN;
                    patience = Some(RECONNECT_MARGIN + 2 * began.elapsed());
                    if emptied.elapsed() > MESSAGE_AGE_MAX {
                        while messages.try_recv().is_ok() {}
                    }
                    self.metrics.peer_connected();
                    let channel = accepted.channel.clone();
                    let end = tokio::select! {
                        biased;
                        end = self.transmit(accepted, &mut messages) => end,
                        never = self.probe(channel) => match never {},
                    };
                    self.metrics.peer_disconnected();
                    if matches!(end, End::NoMoreMessages) {
                        return;
                    }
                    last_used = Instant::now();
                    emptied = last_used;
                    tracing::debug!(address = %self.address, "connection to peer lost");
                    // Connect again at once, unless connections break as soon as they are open.
                    BACKOFF_MIN.saturating_sub(began.elapsed())
                }
                Err(error) => {
                    tracing::debug!(address = %self.address, error, "cannot connect to peer");
                    self.suspect();
                    while messages.try_recv().is_ok() {
                        last_used = Instant::now();
                    }
                    emptied = Instant::now();
                    let pause = backoff;
                    backoff = (backoff * 2).min(BACKOFF_MAX);
                    pause
                }
            };
            self.metrics.peer_connection_failed();
            self.metrics.peer_traffic.failed(&self.address);
            tokio::time::sleep(pause).await;
            if messages.is_closed() || (last_used.elapsed() > IDLE_TIMEOUT && self.close(&mut messages)) {
                return;
            }
        }
    }

    fn suspect(&self) {
        // The receiver is gone when the node is shutting down.
        let _ = self.lost.send(self.address.clone());
    }

    /// Connects, and suspects the node meanwhile if that takes too long.
    async fn connect_or_suspect(&self, patience: Option<Duration>) -> Result<Accepted, String> {
        let mut connecting = std::pin::pin!(self.connect());
        if let Some(patience) = patience {
            match tokio::time::timeout(patience, &mut connecting).await {
                Ok(connected) => return connected,
                Err(_) => self.suspect(),
            }
        }
        connecting.await
    }

    async fn connect(&self) -> Result<Accepted, String> {
        let channel = self.dialer.connect(&self.address).await.map_err(|error| reason(&error))?;
        let (frames, outbound) = mpsc::channel(4);
        let mut revoked = self.revoked.clone();
        frames.send(self.hello(&mut revoked)).await.map_err(|error| error.to_string())?;
        let mut client = client(channel.clone());
        let response =
            client.stream(ReceiverStream::new(outbound)).await.map_err(|status| status.to_string())?;
        Ok(Accepted { channel, frames, end: response.into_inner(), revoked })
    }

    fn hello(&self, revoked: &mut Revoked) -> Frame {
        let revocations = Some(revoked.borrow_and_update().clone()).filter(|list| list.version > 0);
        Frame { hello: Some(Hello { revocations, ..self.hello.clone() }), messages: Vec::new() }
    }

    /// Forgets the node unless there are messages for it. Returns whether it did.
    fn close(&self, messages: &mut mpsc::Receiver<Queued>) -> bool {
        // Under the lock, no sender can add a message between the check and the removal.
        let mut queues = self.queues.lock();
        let is_idle = messages.is_empty();
        if is_idle {
            queues.remove(&self.address);
            self.metrics.peer_traffic.forget(&self.address);
        }
        is_idle
    }

    /// Measures the round-trip time with streams that have no messages.
    async fn probe(&self, channel: Channel) -> std::convert::Infallible {
        let mut client = client(channel);
        loop {
            let started = Instant::now();
            if let Ok(response) = client.stream(futures::stream::empty::<Frame>()).await {
                self.metrics.peer_traffic.round_trip(&self.address, started.elapsed());
                // To drop the stream before its end would reset it.
                response.into_inner().next().await;
            }
            tokio::time::sleep(PROBE_INTERVAL).await;
        }
    }

    /// Sends messages until the connection breaks.
    async fn transmit(&self, accepted: Accepted, messages: &mut mpsc::Receiver<Queued>) -> End {
        let Accepted { frames, mut end, mut revoked, .. } = accepted;
        let mut batch = Vec::new();
        loop {
            // Heartbeats follow soon, so this costs less than a wait for the change.
            let has_new_revocations = revoked.has_changed().unwrap_or(false);
            if has_new_revocations && frames.send(self.hello(&mut revoked)).await.is_err() {
                return End::Broken;
            }
            tokio::select! {
                // The peer never sends anything: any event means that the stream has ended.
                _ = end.next() => return End::Broken,
                received = messages.recv_many(&mut batch, FRAME_MESSAGES) => {
                    if received == 0 {
                        return End::NoMoreMessages;
                    }
                    let bytes: usize = batch.iter().map(|(_, space)| space.num_permits()).sum();
                    self.metrics.peer_traffic.sent_bytes.inc_by(bytes as u64);
                    while !batch.is_empty() {
                        // The messages keep their space until the transport has accepted them.
                        let (messages, _space) = take_frame(&mut batch);
                        if frames.send(Frame { hello: None, messages }).await.is_err() {
                            return End::Broken;
                        }
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use synod_proto::peer::v1::{Entry, Replication, message};

    use super::*;

    fn message(bytes: usize) -> Message {
        let entry = Entry { data: Bytes::from(vec![0; bytes]), ..Entry::default() };
        let raft = Replication { entries: vec![entry], ..Replication::default() };
        Message { body: Some(message::Body::Raft(raft)), ..Message::default() }
    }

    #[test]
    fn queue_for_a_slow_node_is_bounded_in_bytes() {
        let (queue, mut messages) = Queue::new();
        let queued = (0..100).take_while(|_| queue.push(message(1 << 20))).count();
        assert_eq!(queued, 31);
        assert!(queue.push(message(10)), "a small message still fits");
        drop(messages.try_recv().unwrap());
        assert!(queue.push(message(1 << 20)));
    }

    #[test]
    fn frames_keep_all_messages_in_order_within_size_limit() {
        for sizes in [vec![10; 300], vec![700_000; 5], vec![9 << 20, 10, 9 << 20, 10, 10], vec![10, 9 << 20]]
        {
            let batch: Vec<_> = sizes.iter().map(|bytes| message(*bytes)).collect();
            let (queue, mut messages) = Queue::new();
            assert!(batch.iter().all(|message| queue.push(message.clone())));
            let mut queued: Vec<_> = std::iter::from_fn(|| messages.try_recv().ok()).collect();
            let mut frames = Vec::new();
            while !queued.is_empty() {
                frames.push(take_frame(&mut queued).0);
            }
            assert!(frames.iter().all(|frame| {
                let bytes: usize = frame.iter().map(Message::encoded_len).sum();
                bytes <= FRAME_BYTES || frame.len() == 1
            }));
            assert_eq!(frames.concat(), batch);
        }
    }
}
