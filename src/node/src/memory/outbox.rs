//! The queue of replies and events from a replica to one client.
//!
//! Its size is bounded: replies and events by the limits of the core on what was not sent, chunks of scans by the
//! permits in this module. The connection takes no more than one frame at a time.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod_proto::session::v1::{Delivery, Reply, reply};
use synod_replica::Tag;
use synod_types::{Error, ErrorCode};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;

use crate::telemetry::metrics::ReplicaMetrics;

/// Maximum number of queued scan chunks per client.
const CHUNKS: usize = 8;

/// Maximum time that a scan waits for its client. Its snapshot keeps old state in memory.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(300);

/// Size from which on a frame is complete. A frame is at most twice as large, plus one reply.
const FRAME_BYTES: usize = 1 << 20;

/// Output of a replica for one client.
#[derive(Debug, Default)]
pub(crate) struct Outgoing {
    pub(crate) replies: Vec<Reply>,
    pub(crate) deliveries: Vec<Delivery>,
    /// The size of the results and events.
    bytes: usize,
}

impl Outgoing {
    /// Replies without events.
    pub(crate) fn of_replies(replies: impl IntoIterator<Item = Reply>) -> Self {
        let mut outgoing = Self::default();
        for reply in replies {
            outgoing.reply(reply);
        }
        outgoing
    }

    /// Adds a reply.
    pub(crate) fn reply(&mut self, reply: Reply) {
        self.bytes += match &reply.body {
            Some(reply::Body::Result(result)) => result.len(),
            Some(reply::Body::Chunk(chunk)) => chunk.result.len(),
            _ => 0,
        };
        self.replies.push(reply);
    }

    /// Adds events.
    pub(crate) fn deliver(&mut self, delivery: Delivery) {
        self.bytes += delivery.events.iter().map(Bytes::len).sum::<usize>();
        self.deliveries.push(delivery);
    }

    /// The size of the events. The replica sends a client more only after it has learned that these have left.
    pub(crate) fn event_bytes(&self) -> usize {
        self.deliveries.iter().flat_map(|delivery| &delivery.events).map(Bytes::len).sum()
    }

    /// Whether this is enough for one frame.
    pub(crate) const fn is_full(&self) -> bool {
        self.bytes >= FRAME_BYTES
    }

    fn append(&mut self, more: Self) {
        self.replies.extend(more.replies);
        self.deliveries.extend(more.deliveries);
        self.bytes += more.bytes;
    }
}

/// The replica's end of the queue.
#[derive(Clone, Debug)]
pub(crate) struct Outbox {
    sender: mpsc::UnboundedSender<Outgoing>,
    chunks: Arc<Semaphore>,
}

/// Like [`Outbox`], but does not keep the queue open after the replica has stopped.
#[derive(Clone, Debug)]
pub(crate) struct WeakOutbox(mpsc::WeakUnboundedSender<Outgoing>);

/// The end of the queue that the client's connection reads.
#[derive(Debug)]
pub(crate) struct OutboxReceiver {
    receiver: mpsc::UnboundedReceiver<Outgoing>,
    chunks: Arc<Semaphore>,
}

/// Creates the queue from a replica to a client.
pub(crate) fn outbox() -> (Outbox, OutboxReceiver) {
    let (sender, receiver) = mpsc::unbounded_channel();
    let chunks = Arc::new(Semaphore::new(CHUNKS));
    (Outbox { sender, chunks: chunks.clone() }, OutboxReceiver { receiver, chunks })
}

impl WeakOutbox {
    /// Returns false if the client or the replica is gone.
    pub(crate) fn send(&self, outgoing: Outgoing) -> bool {
        self.0.upgrade().is_some_and(|sender| sender.send(outgoing).is_ok())
    }
}

impl Outbox {
    /// An outbox that does not keep the queue open.
    pub(crate) fn downgrade(&self) -> WeakOutbox {
        WeakOutbox(self.sender.downgrade())
    }

    /// Returns false if the client is gone.
    pub(crate) fn send(&self, outgoing: Outgoing) -> bool {
        self.sender.send(outgoing).is_ok()
    }

    /// Waits until another scan chunk can be queued. Returns false if the client is gone, or if it does not read:
    /// then the scan has ended with an error.
    pub(crate) async fn reserve_chunk(&self, tag: Tag, metrics: &ReplicaMetrics) -> bool {
        match timeout(CHUNK_TIMEOUT, self.chunks.acquire()).await {
            Ok(Ok(permit)) => {
                // The receiver returns the permit when it takes the chunk.
                permit.forget();
                !self.sender.is_closed()
            }
            Ok(Err(_closed)) => false,
            Err(_elapsed) => {
                metrics.error(ErrorCode::ResourceExhausted.number());
                let message = "the listing has waited 5 minutes for the client: start again, and read faster";
                let body = Some(reply::Body::Error(Error::new(ErrorCode::ResourceExhausted, message).into()));
                self.send(Outgoing::of_replies([Reply { tag, index: 0, body }]));
                false
            }
        }
    }
}

impl OutboxReceiver {
    /// Waits for output and takes as much of it as fits into a frame. `None` if the queue is closed.
    pub(crate) async fn take(&mut self) -> Option<Outgoing> {
        let mut frame = self.receiver.recv().await?;
        while !frame.is_full()
            && let Ok(more) = self.receiver.try_recv()
        {
            frame.append(more);
        }
        let is_chunk = |reply: &&Reply| matches!(reply.body, Some(reply::Body::Chunk(_)));
        self.chunks.add_permits(frame.replies.iter().filter(is_chunk).count());
        Some(frame)
    }
}

impl Drop for OutboxReceiver {
    /// Wakes scans that wait for space in the queue: the client is gone.
    fn drop(&mut self) {
        self.chunks.close();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::telemetry::metrics::Metrics;

    #[tokio::test]
    async fn take_returns_frames_of_limited_size_in_order() {
        let (outbox, mut receiver) = outbox();
        for tag in 0..100 {
            let body = Some(reply::Body::Result(vec![0; 100_000].into()));
            assert!(outbox.send(Outgoing::of_replies([Reply { tag, index: 0, body }])));
        }
        drop(outbox);
        let mut tags = Vec::new();
        while let Some(frame) = receiver.take().await {
            assert!(frame.replies.len() <= 11, "{} replies", frame.replies.len());
            tags.extend(frame.replies.into_iter().map(|reply| reply.tag));
        }
        assert_eq!(tags, (0..100).collect::<Vec<_>>());
    }

    #[tokio::test(start_paused = true)]
    async fn bug_scan_ends_with_an_error_if_its_client_does_not_read() {
        let (outbox, mut receiver) = outbox();
        let node = Metrics::new("node", "1");
        let metrics = node.replica("group", 0);
        for _ in 0..CHUNKS {
            assert!(outbox.reserve_chunk(7, &metrics).await);
        }
        assert_eq!(timeout(2 * CHUNK_TIMEOUT, outbox.reserve_chunk(7, &metrics)).await, Ok(false));
        assert!(node.page().contains("code=\"RESOURCE_EXHAUSTED\"} 1"));
        drop(outbox);
        let replies = receiver.take().await.unwrap().replies;
        assert!(matches!(replies.as_slice(), [Reply { tag: 7, body: Some(reply::Body::Error(_)), .. }]));
    }
}
