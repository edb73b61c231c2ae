//! The messages that a consumer has delivered, and that are not acknowledged.

use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::stream::v1 as wire;

use super::Consumer;
use crate::error::Result;
use crate::primitives::{non_empty, pages};
use crate::queue::JobState;

/// A message that was delivered and not acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PendingMessage {
    /// The sequence number.
    pub sequence: u64,
    /// The subject.
    pub subject: String,
    /// Ready if the message is due for another delivery. Never dead.
    pub state: JobState,
    /// How often the message was delivered.
    pub deliveries: u32,
    /// How many of these deliveries do not count toward the maximum.
    pub excused: u32,
    /// Time since the message has entered its state, if that is known.
    pub age: Option<Duration>,
    /// Time until the message can be delivered again. `None` if it is ready.
    pub due_in: Option<Duration>,
    /// The last worker of the message.
    pub worker: Option<String>,
    /// Why a delivery has last failed.
    pub last_error: Option<String>,
}

impl PendingMessage {
    fn from_wire(message: wire::PendingMessage) -> Self {
        Self {
            state: JobState::from_wire(message.state()).unwrap_or(JobState::Running),
            sequence: message.sequence,
            subject: message.subject,
            deliveries: message.deliveries,
            excused: message.excused,
            age: message.age_ms.map(Duration::from_millis),
            due_in: message.due_in_ms.map(Duration::from_millis),
            worker: non_empty(message.worker),
            last_error: non_empty(message.last_error),
        }
    }
}

impl Consumer {
    /// Streams the messages that were delivered and not acknowledged, in the order in which they are due. A message that is extended
    /// meanwhile can appear twice. The stream ends after an error.
    pub fn pending(&self) -> BoxStream<'static, Result<PendingMessage>> {
        let this = self.clone();
        pages::pages(Bytes::new(), move |after| {
            let this = this.clone();
            Box::pin(async move {
                let request = wire::ListPendingRequest {
                    primitive: None,
                    consumer: this.name().to_owned(),
                    after,
                    limit: 0,
                };
                let wire::ListPendingResponse { messages, next } =
                    this.read(Read::StreamListPending(request)).await?;
                let messages = messages.into_iter().map(PendingMessage::from_wire).collect();
                Ok((messages, Some(next).filter(|next| !next.is_empty())))
            })
        })
    }
}
