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
use crate::primitives::settlement::error_text;
use crate::primitives::{non_empty, pages};
use crate::{DeliveryCounts, DeliveryFailure};

/// What an ID starts with that names a dead letter by its number.
const DEAD_LETTER_PREFIX: &str = "@dead-";

/// An ID for the dead letter with this [number](JobInfo::dead_letter_id), for [`Queue::job`], [`Queue::retry`] and
/// [`Queue::cancel`]. It names the job only while the job is dead.
///
/// A dead letter that was stored before feature level 4 has no other ID, so [`Queue::jobs`] lists it with this one.
pub fn dead_letter_job_id(number: u64) -> String {
    format!("{DEAD_LETTER_PREFIX}{number}")
}

fn dead_letter_number(id: &str) -> Option<u64> {
    let digits = id.strip_prefix(DEAD_LETTER_PREFIX)?;
    // `parse` would also accept a sign.
    if digits.starts_with('+') { None } else { digits.parse().ok() }
}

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
        Self::ALL.into_iter().find(|known| known.into_wire() == state)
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

/// The identity and the history of a message.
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
    /// For a dead letter: its number, see [`dead_letter_job_id`].
    pub dead_letter_id: Option<u64>,
}

impl JobInfo {
    fn from_wire(mut message: wire::Message) -> Self {
        let state = JobState::from_wire(message.state()).unwrap_or(JobState::Ready);
        let mut record = JobRecord::take_from(&mut message);
        if state == JobState::Dead && record.id.is_empty() {
            record.id = dead_letter_job_id(message.dead_letter_id);
        }
        Self {
            record,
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

/// The number of messages in each [`JobState`], and the activity of a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// Messages that can be delivered now.
    pub ready: u64,
    /// Postponed messages, without the retrying ones.
    pub delayed: u64,
    /// Messages that were delivered and not acknowledged.
    pub running: u64,
    /// Messages that wait after a failure.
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
        if let Some(message) = found.unwrap_or_default().message {
            return Ok(Some(JobInfo::from_wire(message)));
        }
        let Some(number) = dead_letter_number(id) else { return Ok(None) };
        // No request reads a dead letter by its number.
        let has_number = |job: &JobInfo| std::future::ready(job.dead_letter_id == Some(number));
        self.jobs(JobState::Dead).try_filter(has_number).try_next().await
    }

    /// Streams the messages in a state, without delivering them. Ready ones come in the order of delivery. The stream ends
    /// after an error.
    pub fn jobs(&self, state: JobState) -> BoxStream<'static, Result<JobInfo>> {
        let handle = self.handle.clone();
        let state = i32::from(state.into_wire());
        let messages = pages::pages(Bytes::new(), move |after| {
            let handle = handle.clone();
            Box::pin(async move {
                let list = Read::QueueList(wire::ListRequest { after, state, ..Default::default() });
                let page: Option<wire::ListResponse> = handle.read(handle.name_partition(), list).await?;
                let wire::ListResponse { messages, next } = page.unwrap_or_default();
                Ok((messages, Some(next).filter(|next| !next.is_empty())))
            })
        });
        messages.map_ok(JobInfo::from_wire).boxed()
    }

    /// Returns the number of messages in each state, the age of the oldest ready one, and how the deliveries have ended.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn status(&self) -> Result<Status> {
        let len = Read::QueueLen(wire::LenRequest::default());
        let found: Option<wire::LenResponse> = self.handle.read(self.handle.name_partition(), len).await?;
        let found = found.unwrap_or_default();
        Ok(Status {
            ready: found.ready,
            // The protocol counts the retrying messages as delayed, too.
            delayed: found.delayed.saturating_sub(found.retrying),
            running: found.received,
            retrying: found.retrying,
            dead: found.dead,
            waiting: found.waiting,
            oldest_ready_age: found.oldest_ready_age_ms.map(Duration::from_millis),
            suspects: found.suspects,
            outcomes: DeliveryCounts::from_wire(found.outcomes),
            paused: found.paused,
        })
    }

    /// Removes the message with an ID. Returns the state that it had, or `None` if it is not in the queue. A worker cancels a running
    /// job when it next extends the message.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn cancel(&self, id: &str) -> Result<Option<JobState>> {
        let cancel = Write::QueueCancel(wire::CancelRequest { primitive: None, id: id.to_owned() });
        let response: Option<wire::CancelResponse> =
            self.handle.write_if_exists(self.handle.name_partition(), cancel).await?;
        match JobState::from_wire(response.unwrap_or_default().previous()) {
            None => self.move_dead_letter(id, true).await,
            previous => Ok(previous),
        }
    }

    /// Makes the message with an ID ready now, if it is delayed, retrying or dead. Returns the state that it had, or `None` if it is not
    /// in the queue.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn retry(&self, id: &str) -> Result<Option<JobState>> {
        let retry = Write::QueueRetry(wire::RetryRequest { primitive: None, id: id.to_owned() });
        let response: Option<wire::RetryResponse> =
            self.handle.write_if_exists(self.handle.name_partition(), retry).await?;
        match JobState::from_wire(response.unwrap_or_default().previous()) {
            None => self.move_dead_letter(id, false).await,
            previous => Ok(previous),
        }
    }

    /// Redrives or discards a dead letter, if the ID is a [`dead_letter_job_id`]. A producer can choose such an ID, too, so the
    /// callers first look for a job that has it.
    async fn move_dead_letter(&self, id: &str, discard: bool) -> Result<Option<JobState>> {
        let Some(dead_letter_id) = dead_letter_number(id) else { return Ok(None) };
        let redrive =
            Write::QueueRedriveOne(wire::RedriveOneRequest { primitive: None, discard, dead_letter_id });
        let response: Option<wire::RedriveResponse> =
            self.handle.write_if_exists(self.handle.name_partition(), redrive).await?;
        let was_dead = response.unwrap_or_default().moved > 0;
        Ok(was_dead.then_some(JobState::Dead))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dead_letter_without_an_id_is_named_by_its_number() {
        let id_in = |state: MessageState| {
            let message = wire::Message { state: state.into(), dead_letter_id: 17, ..Default::default() };
            JobInfo::from_wire(message).record.id
        };
        assert_eq!(id_in(MessageState::Dead), "@dead-17");
        assert_eq!(id_in(MessageState::Delayed), "");
    }

    #[test]
    fn only_digits_after_the_prefix_name_a_dead_letter() {
        assert_eq!(dead_letter_number(&dead_letter_job_id(u64::MAX)), Some(u64::MAX));
        for id in ["17", "@dead-", "@dead-+17", "@dead--17", "@dead-17x", "@dead-18446744073709551616"] {
            assert_eq!(dead_letter_number(id), None, "{id}");
        }
    }
}
