//! The queue: byte strings that are delivered until they are acknowledged.

mod change;
mod controls;
mod jobs;
mod push;
mod receive;
pub(crate) mod windows;

use std::time::Duration;

use bytes::Bytes;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::queue::v1 as wire;

pub use self::change::Change;
pub use self::controls::Options;
pub use self::jobs::{JobInfo, JobRecord, JobState, Status, dead_letter_job_id};
pub use self::push::{Enqueued, Push};
pub use self::receive::Receive;
pub use super::moves::End;
use super::settlement::{Receipts, Settlement, Verdict};
use super::versions::versioned;
use crate::clock::{self, millis};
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

    /// Returns all dead letters to the end of the queue. Returns their number. For a single one, use [`Queue::retry`].
    ///
    /// # Errors
    /// See [`Error`](crate::Error). After an error, some of them might have been returned.
    pub async fn redrive(&self) -> Result<u64> {
        self.move_dead_letters(false).await
    }

    /// Removes all dead letters. Returns their number. For a single one, use [`Queue::cancel`].
    ///
    /// # Errors
    /// See [`Error`](crate::Error). After an error, some of them might have been removed.
    pub async fn discard_dead_letters(&self) -> Result<u64> {
        self.move_dead_letters(true).await
    }

    async fn move_dead_letters(&self, discard: bool) -> Result<u64> {
        let mut handle = self.handle.clone();
        let mut total = 0;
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
    /// already delivered again. The first 1,024 bytes of `error` are stored as the reason, which can be empty.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn reject(&self, delay: Option<Duration>, error: &str) -> Result<bool> {
        self.settle(Settlement::new(Verdict::Failed).delay(delay).error(error)).await
    }

    /// Returns a message on which no work has begun. This delivery does not count toward a maximum. Returns `false` if the
    /// message was already delivered again.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn return_unstarted(&self) -> Result<bool> {
        self.settle(Settlement::new(Verdict::Unstarted)).await
    }

    /// Lets the message be delivered again after a delay. This delivery does not count toward a maximum. Returns `false` if the
    /// message was already delivered again.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn postpone(&self, delay: Duration) -> Result<bool> {
        self.settle(Settlement::new(Verdict::Excused).delay(Some(delay))).await
    }

    /// Makes the message a dead letter, with a reason as in [`Delivery::reject`]. Returns `false` if the message was already
    /// delivered again.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn terminate(&self, error: &str) -> Result<bool> {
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
