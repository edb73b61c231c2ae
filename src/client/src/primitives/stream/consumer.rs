//! Consumers of a stream.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt as _, TryStreamExt as _};
use synod_proto::primitive::v1::ExpectedOptions;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::event::Event as WireEvent;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::stream::v1 as wire;
use synod_proto::stream::v1::event::Event as WireChange;
use synod_types::ErrorCode;

use super::{Acknowledgment, ConsumerOptions, Message, StartAt, Stream, prefetch};
use crate::DeliveryFailure;
use crate::error::{Error, Result};
use crate::handle::Handle;
use crate::primitives::settlement::{Receipts, Settlement, Verdict};
use crate::primitives::waiting::{self, Answer, Outcome, Waits};
use crate::primitives::{non_empty, pages};
use crate::queue::JobRecord;
use crate::worker::{Source, Worker};

/// A pending [`Stream::consumer`]. Awaiting it creates the consumer.
///
/// If the consumer exists, its options are replaced. Some cannot be changed, see [`ConsumerOptions`]:
/// [`ErrorCode::AlreadyExists`] if they differ.
#[derive(Clone, Debug)]
#[must_use = "nothing is created until it is awaited"]
pub struct CreateConsumer {
    handle: Handle,
    name: String,
    options: ConsumerOptions,
    expected: Option<ExpectedOptions>,
}

impl CreateConsumer {
    pub(super) fn new(handle: Handle, name: String) -> Self {
        Self { handle, name, options: ConsumerOptions::default(), expected: None }
    }

    /// Sets all options.
    pub fn options(mut self, options: ConsumerOptions) -> Self {
        self.options = options;
        self
    }

    /// Fails with [`ErrorCode::Conflict`] unless the consumer has these options, or with `None` does not exist. Below feature
    /// level 6, they are not checked.
    pub fn if_options(mut self, stored: Option<ConsumerOptions>) -> Self {
        self.expected = Some(ExpectedOptions { primitive: None, consumer: stored.map(Into::into) });
        self
    }

    /// Delivers only messages that match this filter, or another one that was added [default: all].
    pub fn filter(mut self, filter: impl Into<String>) -> Self {
        self.options.filters.push(filter.into());
        self
    }

    /// Sets the first message to deliver [default: the first one of the stream].
    pub const fn start(mut self, start: StartAt) -> Self {
        self.options.start = start;
        self
    }

    /// Sets which messages must be acknowledged [default: each].
    pub const fn acknowledgment(mut self, acknowledgment: Acknowledgment) -> Self {
        self.options.acknowledgment = acknowledgment;
        self
    }

    /// Sets the time until a message is delivered again unless it is acknowledged [default: 30 seconds].
    pub const fn acknowledgment_wait(mut self, wait: Duration) -> Self {
        self.options.acknowledgment_wait = Some(wait);
        self
    }

    /// Limits how often a message is delivered [default: no limit].
    pub const fn max_deliveries(mut self, max_deliveries: u32) -> Self {
        self.options.max_deliveries = Some(max_deliveries);
        self
    }

    /// Deletes the consumer after no client has used it for this time [default: never].
    pub const fn expires_after(mut self, unused: Duration) -> Self {
        self.options.expires_after = Some(unused);
        self
    }
}

impl IntoFuture for CreateConsumer {
    type Output = Result<Consumer>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        async move {
            let Self { handle, name, options, expected } = self;
            let (name_sent, options) = (name.clone(), Some(options.into()));
            let request = wire::CreateConsumerRequest { primitive: None, name: name_sent, options };
            handle.expecting_options(expected).create_consumer(request).await?;
            Ok(Consumer::new(handle, name))
        }
        .boxed()
    }
}

/// A named position in a [`Stream`]. Clients that use the same consumer divide its messages among them.
#[derive(Clone, Debug)]
pub struct Consumer {
    pub(crate) handle: Handle,
    name: String,
}

impl Consumer {
    pub(super) const fn new(handle: Handle, name: String) -> Self {
        Self { handle, name }
    }

    /// The name of the consumer.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Fetches a message. Awaiting the result returns the messages, or none if there are none.
    pub fn fetch(&self) -> Fetch {
        Fetch { consumer: self.clone(), max: 1, wait: None, worker_name: String::new() }
    }

    /// Streams messages without an end, and waits for new ones. It continues after connection losses and leader changes, and
    /// ends after any other error.
    ///
    /// It fetches up to 16 messages at a time, and extends those that wait in the client. If the stream is dropped, they are
    /// [returned](Delivery::return_unstarted).
    pub fn messages(&self) -> BoxStream<'static, Result<Delivery>> {
        prefetch::messages(self.clone())
    }

    /// Returns a worker, which runs a function for each message. The consumer must acknowledge each message.
    pub fn worker(&self) -> Worker {
        Worker::new(Source::Stream(self.clone()))
    }

    /// Returns the options and the progress of the consumer.
    ///
    /// # Errors
    /// [`ErrorCode::NotFound`] if the consumer does not exist. See also [`Error`].
    pub async fn info(&self) -> Result<super::ConsumerInfo> {
        let all = Stream { handle: self.handle.clone() }.consumers();
        all.try_filter(|info| std::future::ready(info.name == self.name))
            .try_next()
            .await?
            .ok_or_else(|| self.missing())
    }

    fn missing(&self) -> Error {
        Error::new(ErrorCode::NotFound, format!("consumer {:?} not found", self.name))
    }

    pub(super) fn receipts(&self, receipts: Vec<Bytes>) -> Receipts {
        Receipts::Stream { consumer: self.name.clone(), receipts }
    }

    /// Returns a new receipt for each of these, or an empty one if its message was delivered again or removed.
    pub(super) async fn extend_all(
        &self,
        receipts: Vec<Bytes>,
    ) -> Result<impl Iterator<Item = Bytes> + use<>> {
        let request = wire::ExtendRequest { primitive: None, consumer: self.name.clone(), receipts };
        let response: Option<wire::ExtendResponse> = self.write(Write::StreamExtend(request)).await?;
        Ok(response.unwrap_or_default().receipts.into_iter())
    }

    /// Returns the delivery of a [receipt](Delivery::receipt), for example to acknowledge it in another process. Sends no
    /// request, so the message is empty and the number of deliveries is 0.
    pub fn delivery(&self, receipt: Bytes) -> Delivery {
        self.delivered(wire::Delivery { receipt, ..Default::default() })
    }

    fn delivered(&self, delivery: wire::Delivery) -> Delivery {
        let wire::Delivery { receipt, message, deliveries, excused, last_error, .. } = delivery;
        let (message, last_error) = (message.unwrap_or_default().into(), non_empty(last_error));
        Delivery { message, deliveries, excused, last_error, consumer: self.clone(), receipt }
    }

    /// Acknowledges several messages with one request. Returns how many were still valid, see [`Delivery::acknowledge`].
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn acknowledge_all<'a>(
        &self,
        deliveries: impl IntoIterator<Item = &'a Delivery>,
    ) -> Result<u64> {
        let receipts = deliveries.into_iter().map(|delivery| delivery.receipt.clone()).collect();
        let consumer = self.name.clone();
        let request = wire::AcknowledgeRequest { consumer, receipts, ..Default::default() };
        let response = self.write(Write::StreamAcknowledge(request)).await?;
        Ok(response.map_or(0, |wire::AcknowledgeResponse { acknowledged }| acknowledged))
    }

    /// Counts the messages that the consumer has not delivered yet. With filters or after removals, this reads the stream from
    /// the position of the consumer on, so the count is not that of a single point in time.
    ///
    /// # Errors
    /// [`ErrorCode::NotFound`] if the consumer does not exist. See also [`Error`].
    pub async fn backlog(&self) -> Result<u64> {
        let (mut total, mut sequence) = (0, 0);
        loop {
            let request = wire::BacklogRequest { primitive: None, consumer: self.name.clone(), sequence };
            let page: wire::BacklogResponse = self.read(Read::StreamBacklog(request)).await?;
            (total, sequence) = (total + page.messages, page.next_sequence);
            if sequence == 0 {
                return Ok(total);
            }
        }
    }

    /// Streams the messages that were delivered too often or [terminated](Delivery::terminate), if the stream still has them.
    /// A consumer remembers up to 10,000. The stream ends after an error.
    pub fn failed(&self) -> BoxStream<'static, Result<FailedMessage>> {
        let this = self.clone();
        pages::pages(0, move |sequence| {
            let this = this.clone();
            Box::pin(async move {
                let request =
                    wire::ListFailedRequest { primitive: None, consumer: this.name.clone(), sequence };
                let wire::ListFailedResponse { messages, next_sequence } =
                    this.read(Read::StreamListFailed(request)).await?;
                let failed =
                    |wire::Delivery { message, deliveries, failure, last_error, .. }| FailedMessage {
                        last_error: non_empty(last_error),
                        failure: failure.map(DeliveryFailure::from_wire),
                        message: message.unwrap_or_default().into(),
                        deliveries,
                    };
                Ok((messages.into_iter().map(failed).collect(), Some(next_sequence).filter(|next| *next > 0)))
            })
        })
    }

    /// Delivers a [failed](Consumer::failed) message again, with a new count of deliveries. Returns `false` if it is not
    /// among the failed ones.
    ///
    /// # Errors
    /// [`ErrorCode::ResourceExhausted`] if the consumer has its maximum of pending messages. See also [`Error`].
    pub async fn redrive(&self, sequence: u64) -> Result<bool> {
        self.end_failure(sequence, false).await
    }

    /// Treats a failed message as acknowledged. Returns `false` if it is not among the failed ones.
    ///
    /// # Errors
    /// As [`Consumer::redrive`].
    pub async fn discard_failed(&self, sequence: u64) -> Result<bool> {
        self.end_failure(sequence, true).await
    }

    async fn end_failure(&self, sequence: u64, discard: bool) -> Result<bool> {
        let request =
            wire::RedriveRequest { primitive: None, consumer: self.name.clone(), sequence, discard };
        let response = self.write(Write::StreamRedrive(request)).await?;
        Ok(response.is_some_and(|wire::RedriveResponse { found }| found))
    }

    pub(super) async fn read<R: prost::Message + Default>(&self, query: Read) -> Result<R> {
        self.handle.read(self.handle.name_partition(), query).await?.ok_or_else(|| self.missing())
    }

    /// Deletes the consumer. Returns whether it existed.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn delete(&self) -> Result<bool> {
        let request = wire::DeleteConsumerRequest { primitive: None, name: self.name.clone() };
        let response = self.write(Write::StreamDeleteConsumer(request)).await?;
        Ok(response.is_some_and(|wire::DeleteConsumerResponse { deleted }| deleted))
    }

    /// Executes a command. Returns `None` if the stream or the consumer does not exist.
    async fn write<R: prost::Message + Default>(&self, operation: Write) -> Result<Option<R>> {
        self.handle.write_if_exists(self.handle.name_partition(), operation).await
    }
}

/// A message that a consumer no longer delivers.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FailedMessage {
    /// The message.
    pub message: Message,
    /// How often the message was delivered.
    pub deliveries: u32,
    /// When and why it failed. `None` if the failure was stored without them.
    pub failure: Option<DeliveryFailure>,
    /// The error of its last failed delivery.
    pub last_error: Option<String>,
}

/// A pending [`Consumer::fetch`]. Awaiting it returns the messages.
///
/// If the future is dropped, the request is withdrawn. A message that has already arrived for it is
/// [returned](Delivery::return_unstarted).
#[derive(Clone, Debug)]
#[must_use = "nothing is fetched until it is awaited"]
pub struct Fetch {
    consumer: Consumer,
    max: u64,
    wait: Option<Duration>,
    pub(crate) worker_name: String,
}

impl Fetch {
    /// Sets the maximum number of messages, up to 128 by default [default: 1].
    pub const fn max(mut self, max: u64) -> Self {
        self.max = max;
        self
    }

    /// Waits this long for a message if there is none [default: does not wait]. Clients get messages in the order in which
    /// they started to wait.
    pub const fn wait(mut self, wait: Duration) -> Self {
        self.wait = Some(wait);
        self
    }
}

impl Waits for Fetch {
    type Response = wire::FetchResponse;
    type Message = wire::Delivery;

    fn command(&self, request_id: String, max_wait_ms: u64) -> Write {
        let (consumer, max_wait_ms) = (self.consumer.name.clone(), Some(max_wait_ms));
        Write::StreamFetch(wire::FetchRequest {
            primitive: None,
            request_id,
            consumer,
            count: self.max,
            max_wait_ms,
            worker: self.worker_name.clone(),
        })
    }

    fn withdraw(request_id: String) -> Write {
        Write::StreamWithdraw(wire::WithdrawRequest { request_id, ..Default::default() })
    }

    fn recall(&self, request_id: String) -> Write {
        let (consumer, unseen_after) = (self.consumer.name.clone(), Some(0));
        Write::StreamWithdraw(wire::WithdrawRequest {
            request_id,
            consumer,
            unseen_after,
            ..Default::default()
        })
    }

    fn receipts(&self, deliveries: &[wire::Delivery]) -> Receipts {
        self.consumer.receipts(deliveries.iter().map(|it| it.receipt.clone()).collect())
    }

    fn answer(response: wire::FetchResponse) -> Answer<wire::Delivery> {
        if response.waiting {
            Answer::Waits(response.position)
        } else {
            Answer::Messages(response.deliveries)
        }
    }

    fn outcome(event: WireEvent) -> Option<Outcome<wire::Delivery>> {
        let WireEvent::Stream(wire::Event { event: Some(change) }) = event else { return None };
        match change {
            WireChange::Delivered(delivered) => Some(Outcome::Delivered(delivered.deliveries)),
            WireChange::GaveUp(_) => Some(Outcome::GaveUp),
            _ => None,
        }
    }
}

impl IntoFuture for Fetch {
    type Output = Result<Vec<Delivery>>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        async move {
            let (consumer, wait) = (&self.consumer, self.wait.unwrap_or_default());
            let deliveries = waiting::receive(&consumer.handle, &self, wait).await?;
            Ok(deliveries.into_iter().map(|delivery| consumer.delivered(delivery)).collect())
        }
        .boxed()
    }
}

/// A message that a consumer has delivered. Acknowledge it after it was processed.
#[derive(Clone, Debug)]
pub struct Delivery {
    /// The message.
    pub message: Message,
    /// How often the message was delivered, including this time.
    pub deliveries: u32,
    excused: u32,
    last_error: Option<String>,
    pub(crate) consumer: Consumer,
    pub(super) receipt: Bytes,
}

impl Delivery {
    /// Identifies this delivery, for [`Consumer::delivery`]. [`Delivery::extend`] replaces it. Empty if the consumer needs no
    /// acknowledgments.
    pub fn receipt(&self) -> &[u8] {
        &self.receipt
    }

    /// Acknowledges the message: the consumer does not deliver it again.
    ///
    /// Returns `false` if this delivery is no longer pending, and then acknowledges nothing:
    /// - the message was delivered again, so it is processed a second time;
    /// - the message was already acknowledged or rejected, or needs no acknowledgment;
    /// - the message or the consumer was removed.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn acknowledge(&self) -> Result<bool> {
        self.settle(Settlement::new(Verdict::Done)).await
    }

    /// Lets the message be delivered again, before new ones: at once, or after a delay. Returns `false` if it was already
    /// delivered again. The first 1,024 bytes of `error` are stored as the reason, which can be empty.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn reject(&self, delay: Option<Duration>, error: &str) -> Result<bool> {
        self.settle(Settlement::new(Verdict::Failed).delay(delay).error(error)).await
    }

    /// Returns a message on which no work has begun. This delivery does not count toward a maximum. Returns
    /// `false` if the message was already delivered again.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn return_unstarted(&self) -> Result<bool> {
        self.settle(Settlement::new(Verdict::Unstarted)).await
    }

    /// Lets the message be delivered again after a delay. This delivery does not count toward a maximum.
    /// Returns `false` if the message was already delivered again.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn postpone(&self, delay: Duration) -> Result<bool> {
        self.settle(Settlement::new(Verdict::Excused).delay(Some(delay))).await
    }

    async fn settle(&self, settlement: Settlement) -> Result<bool> {
        settlement.send(&self.consumer.handle, &self.receipts()).await
    }

    pub(crate) fn receipts(&self) -> Receipts {
        self.consumer.receipts(vec![self.receipt.clone()])
    }

    pub(crate) fn record(&self) -> JobRecord {
        JobRecord {
            id: self.message.sequence.to_string(),
            headers: self.message.headers.clone(),
            pushed: Some(self.message.time),
            deliveries: self.deliveries,
            excused: self.excused,
            last_error: self.last_error.clone(),
            last_failure: None,
        }
    }

    /// Restarts the acknowledgment wait, for a message that takes longer.
    ///
    /// # Errors
    /// [`ErrorCode::NotHeld`] if the message was already delivered again. See also [`Error`].
    pub async fn extend(&mut self) -> Result<()> {
        let receipt = self.consumer.extend_all(vec![self.receipt.clone()]).await?.next().unwrap_or_default();
        if receipt.is_empty() {
            let message = "the message was delivered again, or removed";
            return Err(Error::new(ErrorCode::NotHeld, message));
        }
        self.receipt = receipt;
        Ok(())
    }

    /// Gives up: the message cannot be processed, and is not delivered again. An
    /// [event](super::Change::Failed) reports this. `error` is the reason, as in [`Delivery::reject`]. Returns `false` if the
    /// message was already delivered again.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn terminate(&self, error: &str) -> Result<bool> {
        self.settle(Settlement::new(Verdict::Dead).error(error)).await
    }
}
