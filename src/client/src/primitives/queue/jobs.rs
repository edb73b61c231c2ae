//! The records and states of messages, and the requests that find them.

use std::fmt;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use synod_proto::primitive::v1::MessageState;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::queue::v1 as wire;

use super::Queue;
use crate::clock::unix_millis;
use crate::error::Result;
use crate::primitives::non_empty;
use crate::primitives::settlement::error_text;
use crate::{DeliveryCounts, DeliveryFailure};

/// Where a message of a queue or a consumer is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum JobState {
    /// It can be delivered now.
    Ready,
    /// Its producer or a worker has postponed it.
    Delayed,
    /// It was delivered and not acknowledged.
    Running,
    /// Its last delivery has failed, and it waits for the next one.
    Retrying,
    /// It is not delivered again.
    Dead,
}

impl JobState {
    /// All states.
    pub const ALL: [Self; 5] = [Self::Ready, Self::Delayed, Self::Running, Self::Retrying, Self::Dead];

    pub(crate) fn from_wire(state: MessageState) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.into_wire() == state)
    }

    const fn into_wire(self) -> MessageState {
        match self {
            Self::Ready => MessageState::Ready,
            Self::Delayed => MessageState::Delayed,
            Self::Running => MessageState::Running,
            Self::Retrying => MessageState::Retrying,
            Self::Dead => MessageState::Dead,
        }
    }
}

impl fmt::Display for JobState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Ready => "ready",
            Self::Delayed => "delayed",
            Self::Running => "running",
            Self::Retrying => "retrying",
            Self::Dead => "dead",
        })
    }
}

/// The identity and the history of a message. Most of it is stored only from feature level 4 on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobRecord {
    /// The ID that the producer has chosen, or that the queue has assigned. Empty if it is unknown.
    pub id: String,
    /// The names and values of the headers.
    pub headers: Vec<(String, String)>,
    /// When the message was pushed.
    pub pushed: Option<SystemTime>,
    /// How often the message was delivered.
    pub deliveries: u32,
    /// How many of these deliveries do not count toward a maximum, because the work was interrupted or postponed.
    pub excused: u32,
    /// Why a delivery has last failed, up to 1,024 bytes.
    pub last_error: Option<String>,
    /// When and how a delivery has last failed.
    pub last_failure: Option<DeliveryFailure>,
}

impl JobRecord {
    pub(super) fn take_from(message: &mut wire::Message) -> Self {
        let record = message.record.take().unwrap_or_default();
        let pushed = SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(record.pushed_ms));
        Self {
            pushed: pushed.filter(|time| *time > SystemTime::UNIX_EPOCH),
            id: record.id,
            headers: record.headers.into_iter().map(|header| (header.name, header.value)).collect(),
            deliveries: record.deliveries.max(message.deliveries),
            excused: record.excused,
            last_error: non_empty(record.last_error),
            last_failure: record.last_failure.or(message.failure).map(DeliveryFailure::from_wire),
        }
    }

    pub(super) fn into_wire(self) -> wire::MessageRecord {
        wire::MessageRecord {
            id: self.id,
            headers: self
                .headers
                .into_iter()
                .map(|(name, value)| wire::MessageHeader { name, value })
                .collect(),
            pushed_ms: self.pushed.map_or(0, unix_millis),
            deliveries: self.deliveries,
            excused: self.excused,
            last_error: error_text(self.last_error.as_deref().unwrap_or_default()),
            last_failure: self.last_failure.map(DeliveryFailure::into_wire),
        }
    }
}

/// A message in any state, read without a delivery.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobInfo {
    /// The bytes.
    pub value: Bytes,
    /// The priority.
    pub priority: u8,
    /// The ID, the headers and the history.
    pub record: JobRecord,
    /// The state.
    pub state: JobState,
    /// Time since the message has entered its state, if that is known.
    pub age: Option<Duration>,
    /// Time until a delayed or retrying message is ready, or until the visibility timeout of a running one ends.
    pub due_in: Option<Duration>,
    /// The remaining time to live.
    pub ttl_left: Option<Duration>,
    /// The worker of a running message, or the last one of a retrying or dead one.
    pub worker: Option<String>,
    /// For a dead letter: the ID for [`Queue::redrive_one`].
    pub dead_letter_id: Option<u64>,
}

impl JobInfo {
    /// An older replica reports no state, so the message gets the `expected` one.
    fn from_wire(mut message: wire::Message, expected: JobState) -> Self {
        let state = JobState::from_wire(message.state()).unwrap_or(expected);
        Self {
            record: JobRecord::take_from(&mut message),
            value: message.value,
            priority: u8::try_from(message.priority).unwrap_or(u8::MAX),
            state,
            age: message.age_ms.map(Duration::from_millis),
            due_in: message.due_in_ms.map(Duration::from_millis),
            ttl_left: message.ttl_left_ms.map(Duration::from_millis),
            worker: non_empty(message.worker),
            dead_letter_id: (state == JobState::Dead).then_some(message.dead_letter_id),
        }
    }
}

/// The number of messages in each [`JobState`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Summary {
    /// Messages that can be delivered now.
    pub ready: u64,
    /// Postponed messages, without the retrying ones.
    pub delayed: u64,
    /// Messages that were delivered and not acknowledged.
    pub running: u64,
    /// Messages that wait after a failure. Before feature level 4, they count as delayed.
    pub retrying: u64,
    /// Dead letters.
    pub dead: u64,
    /// Clients that wait for a message.
    pub waiting: u64,
    /// How long the oldest ready message has been ready, if that is known.
    pub oldest_ready_age: Option<Duration>,
    /// The part of `ready` that has timed out together with other messages, and is now delivered separately.
    pub suspects: u64,
    /// How the deliveries have ended.
    pub outcomes: DeliveryCounts,
    /// Whether the queue is [paused](Queue::pause).
    pub paused: bool,
}

impl Queue {
    /// Returns the message with an ID, in any state. An acknowledged message is no longer in the queue.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn job(&self, id: &str) -> Result<Option<JobInfo>> {
        let get = Read::QueueGet(wire::GetRequest { primitive: None, id: id.to_owned() });
        let found: Option<wire::GetResponse> = self.handle.read(self.handle.name_partition(), get).await?;
        Ok(found.and_then(|it| it.message).map(|message| JobInfo::from_wire(message, JobState::Ready)))
    }

    /// Streams the messages in a state, without delivering them. The stream ends after an error.
    pub fn jobs(&self, state: JobState) -> BoxStream<'static, Result<JobInfo>> {
        let messages = match state {
            // Older replicas also list these.
            JobState::Ready | JobState::Dead => {
                self.wire_messages(state == JobState::Dead, MessageState::Unspecified)
            }
            _ => self.wire_messages(false, state.into_wire()),
        };
        messages.map_ok(move |message| JobInfo::from_wire(message, state)).boxed()
    }

    /// Returns the number of messages in each state, and the age of the oldest ready one.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn summary(&self) -> Result<Summary> {
        let len = Read::QueueLen(wire::LenRequest::default());
        let found: Option<wire::LenResponse> = self.handle.read(self.handle.name_partition(), len).await?;
        let wire::LenResponse {
            ready,
            delayed,
            received,
            dead,
            waiting,
            retrying,
            oldest_ready_age_ms,
            outcomes,
            paused,
            suspects,
        } = found.unwrap_or_default();
        let (delayed, oldest_ready_age) =
            (delayed.saturating_sub(retrying), oldest_ready_age_ms.map(Duration::from_millis));
        let outcomes = DeliveryCounts::from_wire(outcomes);
        Ok(Summary {
            ready,
            delayed,
            running: received,
            retrying,
            dead,
            waiting,
            oldest_ready_age,
            suspects,
            outcomes,
            paused,
        })
    }

    /// Removes the message with an ID. Returns the state that it had, or `None` if it is not in the queue. A worker cancels a running
    /// job when it next extends the message.
    ///
    /// # Errors
    /// [`ErrorCode::NotSupported`](synod_types::ErrorCode::NotSupported) before feature level 4. See also [`Error`](crate::Error).
    pub async fn cancel(&self, id: &str) -> Result<Option<JobState>> {
        let cancel = Write::QueueCancel(wire::CancelRequest { primitive: None, id: id.to_owned() });
        let response: Option<wire::CancelResponse> =
            self.handle.write_if_exists(self.handle.name_partition(), cancel).await?;
        Ok(JobState::from_wire(response.unwrap_or_default().previous()))
    }

    /// Makes the message with an ID ready now, if it is delayed, retrying or dead. Returns the state that it had, or `None` if it is not
    /// in the queue.
    ///
    /// # Errors
    /// As [`Queue::cancel`].
    pub async fn retry(&self, id: &str) -> Result<Option<JobState>> {
        let retry = Write::QueueRetry(wire::RetryRequest { primitive: None, id: id.to_owned() });
        let response: Option<wire::RetryResponse> =
            self.handle.write_if_exists(self.handle.name_partition(), retry).await?;
        Ok(JobState::from_wire(response.unwrap_or_default().previous()))
    }
}
