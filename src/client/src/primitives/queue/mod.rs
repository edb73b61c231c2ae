//! The queue: byte strings that are delivered until they are acknowledged.

mod change;
mod controls;
mod jobs;
mod push;
mod receive;
pub(crate) mod windows;

use std::num::NonZeroU64;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use synod_proto::primitive::v1::MessageState;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::queue::v1 as wire;

pub use self::change::Change;
pub use self::controls::Settings;
pub use self::jobs::{JobInfo, JobRecord, JobState, Summary};
pub use self::push::{Enqueued, Push};
pub use self::receive::Receive;
pub use super::moves::End;
use super::pages;
use super::settlement::{Receipts, Settlement, Verdict};
use super::versions::versioned;
use crate::DeliveryFailure;
use crate::clock::{
    millis, {self},
};
use crate::error::Result;
use crate::events::Events;
use crate::handle::{Handle, handle};
use crate::worker::Worker;

/// Default visibility timeout.
const VISIBILITY: Duration = Duration::from_secs(30);

handle! {
    /// A replicated queue of byte strings.
    ///
    /// A received message stays invisible to other clients until it is acknowledged. If that does not happen within the
    /// visibility timeout, it is delivered again. So each message is delivered at least once. [`Queue::pop`] removes messages
    /// at once instead.
    ///
    /// ```
    /// # async fn example(group: synod_client::Group) -> synod_client::Result<()> {
    /// use std::time::Duration;
    ///
    /// let jobs = group.queue("jobs");
    /// jobs.push(["resize photo 17"]).await?;
    /// for job in jobs.receive().wait(Duration::from_secs(20)).await? {
    ///     println!("{}", String::from_utf8_lossy(&job.value));
    ///     job.acknowledge().await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    Queue, Queue
}

/// Options of a queue. Changes apply to later requests. A lower maximum of deliveries also applies to ready messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// Maximum number of messages, with delayed and received ones and dead letters. Pushing more fails with
    /// [`ErrorCode::ResourceExhausted`](synod_types::ErrorCode::ResourceExhausted).
    pub max_len: Option<NonZeroU64>,
    /// The default of [`Push::ttl`].
    pub default_ttl: Option<Duration>,
    /// The default of [`Receive::max_deliveries`]. 0: no limit.
    pub max_deliveries: u32,
}

/// The number of messages in a [`Queue`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Messages that can be delivered now.
    pub ready: u64,
    /// Messages whose delay has not ended.
    pub delayed: u64,
    /// Messages that were delivered and not acknowledged.
    pub received: u64,
    /// Messages that were delivered too often.
    pub dead: u64,
    /// Clients that wait for a message.
    pub waiting: u64,
}

/// A message in a [`Queue`], read without a delivery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The bytes.
    pub value: Bytes,
    /// How often it was delivered.
    pub deliveries: u32,
    /// The priority.
    pub priority: u8,
}

impl From<wire::Message> for Message {
    fn from(wire::Message { value, deliveries, priority, .. }: wire::Message) -> Self {
        Self { value, deliveries, priority: u8::try_from(priority).unwrap_or(u8::MAX) }
    }
}

/// A message that can be delivered now.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReadyMessage {
    /// The message.
    pub message: Message,
    /// The remaining time to live. `None` if the message does not expire, or the replica is too old to report it.
    pub ttl_left: Option<Duration>,
}

/// A message that was delivered too often.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadLetter {
    /// Identifies it, for [`Queue::redrive_one`] and [`Queue::discard_dead_letter`].
    pub id: u64,
    /// The message.
    pub message: Message,
    /// When and why it failed. `None` if that was before feature level 3.
    pub failure: Option<DeliveryFailure>,
}

impl From<wire::Message> for DeadLetter {
    fn from(message: wire::Message) -> Self {
        let failure = message.failure.map(DeliveryFailure::from_wire);
        Self { id: message.dead_letter_id, message: message.into(), failure }
    }
}

versioned!(Queue, QueueVersion);

impl Queue {
    /// Adds messages at the end, at most 128 in one call by default. Awaiting the result sends the write.
    pub fn push<V: Into<Bytes>>(&self, values: impl IntoIterator<Item = V>) -> Push {
        Push::new(self.handle.clone(), values.into_iter().map(Into::into).collect())
    }

    /// Receives a message. Awaiting the result returns the messages, or none if the queue is empty.
    /// [`Queue::if_version`] does not apply.
    pub fn receive(&self) -> Receive {
        Receive {
            handle: self.handle.expecting(None),
            max: 1,
            visibility: VISIBILITY,
            wait: None,
            max_deliveries: 0,
            back: false,
            worker_name: String::new(),
        }
    }

    /// Returns a worker, which runs a function for each message. For another visibility timeout, use [`Receive::worker`].
    pub fn worker(&self) -> Worker {
        self.receive().worker()
    }

    /// Returns the delivery of a [receipt](Delivery::receipt), for example to acknowledge it in another process. Sends no
    /// request, so the value is empty and the number of deliveries is 0.
    pub fn delivery(&self, receipt: u64) -> Delivery {
        Delivery {
            value: Bytes::new(),
            deliveries: 0,
            record: JobRecord::default(),
            handle: self.handle.expecting(None),
            receipt,
        }
    }

    /// Removes up to `max` messages from the front and returns them. If the response is lost because this client ends, so are
    /// the messages.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn pop(&self, max: u64) -> Result<Vec<Bytes>> {
        self.pop_from(max, false).await
    }

    /// As [`Queue::pop`], from the end of the queue.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn pop_back(&self, max: u64) -> Result<Vec<Bytes>> {
        self.pop_from(max, true).await
    }

    /// Removes a message from the front and returns it. Waits up to `wait` for one, in the order of arrival.
    ///
    /// This is a [`Queue::receive`] and its acknowledgment. So dropping the future while it waits loses no message.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn pop_wait(&self, wait: Duration) -> Result<Option<Bytes>> {
        Self::take(self.receive(), wait).await
    }

    /// As [`Queue::pop_wait`], from the end of the queue.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn pop_back_wait(&self, wait: Duration) -> Result<Option<Bytes>> {
        Self::take(self.receive().back(), wait).await
    }

    async fn take(receive: Receive, wait: Duration) -> Result<Option<Bytes>> {
        let until = clock::now() + wait;
        while let Some(delivery) = receive.clone().wait(until.since(clock::now())).await?.pop() {
            if delivery.acknowledge().await? {
                return Ok(Some(delivery.value));
            }
        }
        Ok(None)
    }

    async fn pop_from(&self, count: u64, back: bool) -> Result<Vec<Bytes>> {
        if count == 0 {
            return Ok(Vec::new());
        }
        let pop = Write::QueuePop(wire::PopRequest { primitive: None, count, back });
        let response: Option<wire::PopResponse> =
            self.handle.write_if_exists(self.handle.name_partition(), pop).await?;
        Ok(response.unwrap_or_default().values)
    }

    /// Returns the number of messages.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn counts(&self) -> Result<Counts> {
        let Summary { ready, delayed, running, retrying, dead, waiting, .. } = self.summary().await?;
        Ok(Counts { ready, delayed: delayed + retrying, received: running, dead, waiting })
    }

    /// Streams the messages that are ready, in the order of delivery, without delivering them. The stream ends after an
    /// error.
    ///
    /// Messages have no stable position, so the stream always starts at the front. Use `skip` and `take` for a part of it.
    pub fn messages(&self) -> BoxStream<'static, Result<Message>> {
        self.listed(false, From::from)
    }

    /// As [`Queue::messages`], with their remaining times to live.
    pub fn messages_with_ttls(&self) -> BoxStream<'static, Result<ReadyMessage>> {
        self.listed(false, |message| ReadyMessage {
            ttl_left: message.ttl_left_ms.map(Duration::from_millis),
            message: message.into(),
        })
    }

    /// Streams the dead letters: messages that were delivered as often as [`Receive::max_deliveries`] allows.
    pub fn dead_letters(&self) -> BoxStream<'static, Result<Message>> {
        self.listed(true, From::from)
    }

    /// As [`Queue::dead_letters`], with their IDs.
    pub fn dead_letters_with_ids(&self) -> BoxStream<'static, Result<DeadLetter>> {
        self.listed(true, From::from)
    }

    /// Streams the dead letters or the ready messages.
    pub(crate) fn listed<M: Send + 'static>(
        &self,
        dead: bool,
        convert: fn(wire::Message) -> M,
    ) -> BoxStream<'static, Result<M>> {
        self.wire_messages(dead, MessageState::Unspecified).map_ok(convert).boxed()
    }

    fn wire_messages(&self, dead: bool, state: MessageState) -> BoxStream<'static, Result<wire::Message>> {
        let (handle, state) = (self.handle.clone(), i32::from(state));
        pages::pages(Bytes::new(), move |after| {
            let handle = handle.clone();
            Box::pin(async move {
                let list =
                    Read::QueueList(wire::ListRequest { primitive: None, dead, after, limit: 0, state });
                let page: Option<wire::ListResponse> = handle.read(handle.name_partition(), list).await?;
                let wire::ListResponse { messages, next } = page.unwrap_or_default();
                Ok((messages, Some(next).filter(|next| !next.is_empty())))
            })
        })
    }

    /// Returns all dead letters to the end of the queue. Returns their number.
    ///
    /// # Errors
    /// See [`Error`](crate::Error). After an error, some of them might have been returned.
    pub async fn redrive(&self) -> Result<u64> {
        self.move_dead_letters(false).await
    }

    /// Removes all dead letters. Returns their number.
    ///
    /// # Errors
    /// See [`Error`](crate::Error). After an error, some of them might have been removed.
    pub async fn discard_dead_letters(&self) -> Result<u64> {
        self.move_dead_letters(true).await
    }

    /// Returns one [dead letter](Queue::dead_letters_with_ids) to the end of the queue. Returns whether it existed.
    ///
    /// # Errors
    /// [`ErrorCode::NotSupported`](synod_types::ErrorCode::NotSupported) at feature level 1. See also [`Error`](crate::Error).
    pub async fn redrive_one(&self, id: u64) -> Result<bool> {
        self.move_dead_letter(id, false).await
    }

    /// Removes one dead letter. Returns whether it existed.
    ///
    /// # Errors
    /// As [`Queue::redrive_one`].
    pub async fn discard_dead_letter(&self, id: u64) -> Result<bool> {
        self.move_dead_letter(id, true).await
    }

    async fn move_dead_letter(&self, dead_letter_id: u64, discard: bool) -> Result<bool> {
        let redrive =
            Write::QueueRedriveOne(wire::RedriveOneRequest { primitive: None, discard, dead_letter_id });
        let response: Option<wire::RedriveResponse> =
            self.handle.write_if_exists(self.handle.name_partition(), redrive).await?;
        Ok(response.unwrap_or_default().moved > 0)
    }

    async fn move_dead_letters(&self, discard: bool) -> Result<u64> {
        let (mut handle, mut total) = (self.handle.clone(), 0);
        loop {
            let redrive = Write::QueueRedrive(wire::RedriveRequest { primitive: None, discard, count: 0 });
            let response: Option<wire::RedriveResponse> =
                handle.write_if_exists(handle.name_partition(), redrive).await?;
            handle.if_version = None;
            let wire::RedriveResponse { moved, left } = response.unwrap_or_default();
            total += moved;
            if moved == 0 || left == 0 {
                return Ok(total);
            }
        }
    }

    /// Removes all messages and returns their number.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn clear(&self) -> Result<u64> {
        let clear = Write::QueueClear(wire::ClearRequest::default());
        let response: Option<wire::ClearResponse> =
            self.handle.write_if_exists(self.handle.name_partition(), clear).await?;
        Ok(response.unwrap_or_default().removed)
    }

    /// Moves a ready message to another queue of this application. Returns it, or `None` if there is none.
    ///
    /// On one partition, this is atomic. If the two names belong to different partitions, the value is in neither queue for a moment,
    /// but it is never lost or duplicated.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn move_to(&self, destination: &str, from: End, to: End) -> Result<Option<Bytes>> {
        super::moves::send(&self.handle, Write::QueueMove, destination, (from, to)).await
    }

    /// Creates the primitive with these options, or replaces its options.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn configure(&self, options: Options) -> Result<()> {
        self.configure_with(options.into()).await
    }

    /// Subscribes to all changes from now on. Use [`Queue::receive`] to wait for messages.
    pub fn events(&self) -> Events<Change> {
        Events::new(&self.handle, change::from_event)
    }
}

/// A received message. Acknowledge it after it was processed.
#[derive(Clone, Debug)]
pub struct Delivery {
    /// The bytes.
    pub value: Bytes,
    /// How often the message was delivered, including this time.
    pub deliveries: u32,
    record: JobRecord,
    pub(crate) handle: Handle,
    receipt: u64,
}

impl Delivery {
    /// Identifies this delivery, for [`Queue::delivery`].
    pub const fn receipt(&self) -> u64 {
        self.receipt
    }

    /// The ID, the headers and the history of the message.
    pub const fn record(&self) -> &JobRecord {
        &self.record
    }

    /// Removes the message from the queue. Returns `false` if it was delivered again in the meantime: then it will be, or was,
    /// processed a second time.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn acknowledge(&self) -> Result<bool> {
        self.settle(Settlement::new(Verdict::Done)).await
    }

    /// Returns the message to its place in the queue, or lets it be delivered again after a delay. Returns `false` if it was
    /// already delivered again.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn reject(&self, delay: Option<Duration>) -> Result<bool> {
        self.reject_with(delay, "").await
    }

    /// Returns a message on which no work has begun. This delivery does not count toward a maximum, from feature level 3 on. Returns
    /// `false` if the message was already delivered again.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn return_unstarted(&self) -> Result<bool> {
        self.settle(Settlement::new(Verdict::Unstarted)).await
    }

    /// As [`Delivery::reject`], with the reason. Its first 1,024 bytes are stored, from feature level 4 on.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn reject_with(&self, delay: Option<Duration>, error: &str) -> Result<bool> {
        self.settle(Settlement::new(Verdict::Failed).delay(delay).error(error)).await
    }

    /// Lets the message be delivered again after a delay. This delivery does not count toward a maximum, from feature level 3 on.
    /// Returns `false` if the message was already delivered again.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn postpone(&self, delay: Duration) -> Result<bool> {
        self.settle(Settlement::new(Verdict::Excused).delay(Some(delay))).await
    }

    /// Makes the message a dead letter, with the reason. Before feature level 4, rejects it and logs a warning. Returns `false` if the
    /// message was already delivered again.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn terminate_with(&self, error: &str) -> Result<bool> {
        self.settle(Settlement::new(Verdict::Dead).error(error)).await
    }

    async fn settle(&self, settlement: Settlement) -> Result<bool> {
        settlement.send(&self.handle, &self.receipts()).await
    }

    pub(crate) fn receipts(&self) -> Receipts {
        Receipts::Queue(vec![self.receipt])
    }

    /// Restarts the visibility timeout, for a message that takes longer.
    ///
    /// # Errors
    /// [`ErrorCode::NotHeld`](synod_types::ErrorCode::NotHeld) if the message was already delivered again. See also [`Error`](crate::Error).
    pub async fn extend(&self, visibility: Duration) -> Result<()> {
        let (receipt, visibility_ms) = (self.receipt, millis(visibility));
        let extend = Write::QueueExtend(wire::ExtendRequest { primitive: None, receipt, visibility_ms });
        let _: wire::ExtendResponse = self.handle.write(self.handle.name_partition(), extend).await?;
        Ok(())
    }
}
