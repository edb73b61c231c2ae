//! Ends deliveries of a queue or stream.

use std::time::Duration;

use bytes::Bytes;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::queue::v1 as queue;
use synod_proto::stream::v1 as stream;

use crate::clock::{self, millis};
use crate::error::Result;
use crate::handle::Handle;

/// Delay before a step of a cleanup is repeated.
pub(super) const RETRY: Duration = Duration::from_millis(250);

/// How long the client tries to settle a message. Its own timeout is no limit, because a new leader can extend it.
pub(crate) const SETTLEMENT_TIMEOUT: Duration = Duration::from_secs(3_600);

const ERROR_BYTES_MAX: usize = 1_024;

/// Identifies deliveries.
pub(crate) enum Receipts {
    Queue(Vec<u64>),
    Stream { consumer: String, receipts: Vec<Bytes> },
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    Done,
    /// No work has begun.
    Unstarted,
    /// The work was interrupted or postponed.
    Excused,
    Failed,
    /// The message cannot be processed.
    Dead,
}

/// How a delivery ends.
#[derive(Clone)]
pub(crate) struct Settlement {
    verdict: Verdict,
    /// Has no effect with [`Verdict::Dead`].
    delay: Option<Duration>,
    error: String,
}

/// The field that the responses to all settlements have.
#[derive(prost::Message)]
struct Settled {
    #[prost(uint64, tag = "1")]
    count: u64,
}

/// The part of an error that a partition stores.
pub(super) fn error_text(error: &str) -> String {
    error.split_at(error.floor_char_boundary(ERROR_BYTES_MAX)).0.to_owned()
}

impl Settlement {
    pub(crate) const fn new(verdict: Verdict) -> Self {
        Self { verdict, delay: None, error: String::new() }
    }

    pub(crate) fn delay(self, delay: Option<Duration>) -> Self {
        Self { delay, ..self }
    }

    pub(crate) fn error(self, error: &str) -> Self {
        Self { error: error_text(error), ..self }
    }

    /// Whether the messages are only returned, without a result.
    pub(crate) const fn is_return(&self) -> bool {
        matches!(self.verdict, Verdict::Unstarted | Verdict::Excused)
    }

    /// Returns whether a message was still held.
    pub(crate) async fn send(&self, handle: &Handle, receipts: &Receipts) -> Result<bool> {
        let command = self.command(receipts);
        let settled: Option<Settled> = handle.write_if_exists(handle.name_partition(), command).await?;
        Ok(settled.unwrap_or_default().count > 0)
    }

    /// As [`Settlement::send`], through an outage. A return also succeeds with an outdated fencing token.
    pub(crate) async fn persist(&self, handle: &Handle, receipts: &Receipts) -> Result<bool> {
        let unguarded = self.is_return().then(|| handle.unguarded());
        let deadline = clock::now() + SETTLEMENT_TIMEOUT;
        let mut is_uncertain = false;
        loop {
            match self.send(unguarded.as_ref().unwrap_or(handle), receipts).await {
                Err(error) if error.can_pass() && clock::now() < deadline => {
                    is_uncertain |= error.may_have_happened()
                }
                settled => return settled.map(|was_held| was_held || is_uncertain),
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    fn command(&self, receipts: &Receipts) -> Write {
        let unstarted = self.verdict == Verdict::Unstarted;
        let excused = self.verdict == Verdict::Excused;
        let dead = self.verdict == Verdict::Dead;
        let delay_ms = if dead { None } else { self.delay.map(millis) };
        let error = self.error.clone();
        match (receipts, self.verdict) {
            (Receipts::Queue(receipts), Verdict::Done) => {
                Write::QueueAcknowledge(queue::AcknowledgeRequest {
                    primitive: None,
                    receipts: receipts.clone(),
                })
            }
            (Receipts::Queue(receipts), _) => Write::QueueReject(queue::RejectRequest {
                primitive: None,
                receipts: receipts.clone(),
                delay_ms,
                unstarted,
                excused,
                error,
                dead,
            }),
            (Receipts::Stream { consumer, receipts }, Verdict::Done | Verdict::Dead) => {
                Write::StreamAcknowledge(stream::AcknowledgeRequest {
                    primitive: None,
                    consumer: consumer.clone(),
                    receipts: receipts.clone(),
                    failed: dead,
                    error,
                })
            }
            (Receipts::Stream { consumer, receipts }, _) => Write::StreamReject(stream::RejectRequest {
                primitive: None,
                consumer: consumer.clone(),
                receipts: receipts.clone(),
                delay_ms,
                unstarted,
                excused,
                error,
            }),
        }
    }
}

/// Returns messages that the program has not seen.
pub(super) async fn give_back(handle: &Handle, receipts: Receipts) {
    if let Err(error) = Settlement::new(Verdict::Unstarted).persist(handle, &receipts).await {
        tracing::warn!(name = handle.name(), %error, "cannot return messages: they count as delivered");
    }
}
