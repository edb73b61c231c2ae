//! The stream: messages with subjects, which consumers read at their own pace.

mod consumer;
mod follow;
mod options;
mod pending;
mod prefetch;
mod publish;

use std::ops::Range;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::event::Event as WireEvent;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::stream::v1 as wire;
use synod_proto::stream::v1::event::Event as WireChange;

pub use self::consumer::{Consumer, CreateConsumer, Delivery, FailedMessage, Fetch};
pub use self::options::{Acknowledgment, ConsumerOptions, Options, Retention, StartAt};
pub use self::pending::PendingMessage;
pub use self::publish::{NewMessage, Publish, Published};
use super::pages;
use crate::clock::unix_millis;
use crate::error::Result;
use crate::events::Events;
use crate::handle::{Handle, handle};

handle! {
    /// A replicated log of messages, each with a subject such as `orders.eu.17`.
    ///
    /// Messages stay until a [limit](Options) removes them, so several consumers can read the same ones. A [`Consumer`] is a
    /// named position in the stream. Its messages are divided among the clients that fetch them, and each one is delivered at
    /// least once. In filters, `*` matches one part of a subject, and `>` at the end matches one or more.
    ///
    /// ```
    /// # async fn example(group: synod_client::Group) -> synod_client::Result<()> {
    /// use futures::TryStreamExt as _;
    ///
    /// let orders = group.stream("orders");
    /// orders.publish("orders.eu.17", "2 books").message_id("17").await?;
    ///
    /// let billing = orders.consumer("billing").filter("orders.*.*").await?;
    /// let mut messages = billing.messages();
    /// while let Some(delivery) = messages.try_next().await? {
    ///     println!("{}: {:?}", delivery.message.subject, delivery.message.payload);
    ///     delivery.acknowledge().await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    Stream, Stream
}

/// A message in a [`Stream`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Message {
    /// The sequence number: 1, 2, 3…
    pub sequence: u64,
    /// The subject.
    pub subject: String,
    /// The names and values of the headers.
    pub headers: Vec<(String, String)>,
    /// The bytes.
    pub payload: Bytes,
    /// When the message was published. This is the time of the partition, which can be later than that of a clock.
    pub time: SystemTime,
}

impl From<wire::Message> for Message {
    fn from(wire::Message { subject, headers, payload, sequence, time_ms }: wire::Message) -> Self {
        let headers = headers.into_iter().map(|header| (header.name, header.value)).collect();
        let time = SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(time_ms));
        let time = time.unwrap_or(SystemTime::UNIX_EPOCH);
        Self { sequence, subject, headers, payload, time }
    }
}

/// Selects the messages of [`Stream::list`]. The default is all messages, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Listing {
    /// Only messages whose subject matches this filter. Empty: all.
    pub filter: String,
    /// The sequence number to start at. 0: the first message, or the last one with `newest_first`.
    pub from_sequence: u64,
    /// Only messages that were published at this time or later.
    pub since: Option<SystemTime>,
    /// In descending order.
    pub newest_first: bool,
}

/// The size of a [`Stream`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Info {
    /// Number of messages.
    pub messages: u64,
    /// Size of all messages, with 64 bytes for each.
    pub bytes: u64,
    /// The sequence number of the first message. If there are none: of the next one.
    pub first_sequence: u64,
    /// The sequence number of the last message that was published, or 0.
    pub last_sequence: u64,
    /// Number of different subjects.
    pub subjects: u64,
    /// Number of consumers.
    pub consumers: u64,
}

/// The state of a [`Consumer`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConsumerInfo {
    /// The name.
    pub name: String,
    /// The options.
    pub options: ConsumerOptions,
    /// All messages before this sequence number were delivered, or do not match.
    pub next_sequence: u64,
    /// Number of messages that were delivered and not acknowledged.
    pub pending: u64,
    /// Number of clients that wait for a message.
    pub waiting: u64,
    /// How the deliveries have ended.
    pub outcomes: crate::DeliveryCounts,
}

/// A change of a [`Stream`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// Messages were published.
    Published {
        /// Number of messages.
        count: u64,
        /// The sequence number of the last one.
        last_sequence: u64,
    },
    /// A client that waited got messages.
    Delivered {
        /// Number of messages.
        count: u64,
    },
    /// A consumer does not deliver a message again: it was delivered too often, or a client could not process it.
    Failed {
        /// The name of the consumer.
        consumer: String,
        /// The sequence number of the message.
        sequence: u64,
    },
    /// [`Stream::remove`] has removed a message. No event reports the messages that a limit or the retention removes.
    Removed {
        /// The sequence number of the message.
        sequence: u64,
    },
    /// One step of a [`Purge`] has removed all messages in a range that match a filter.
    Purged {
        /// Number of messages.
        count: u64,
        /// The filter. Empty: all subjects.
        filter: String,
        /// The range of sequence numbers.
        sequences: Range<u64>,
    },
    /// The stream was deleted.
    Deleted,
}

impl Stream {
    /// Creates the stream with these options, or changes those of an existing one. Without options, a stream accepts every
    /// subject and keeps all messages.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`](synod_types::ErrorCode::Invalid) if an option is out of its range, or the retention of a stream
    /// that was used would change. See also [`Error`](crate::Error).
    pub async fn configure(&self, options: Options) -> Result<()> {
        self.handle.configure(OfType::Stream(options.into())).await
    }

    /// Adds a message at the end. Awaiting the result sends the write.
    pub fn publish(&self, subject: impl Into<String>, payload: impl Into<Bytes>) -> Publish {
        Publish::new(self.handle.clone(), NewMessage::new(subject, payload))
    }

    /// Adds messages at the end: all of them, or none. At most 128 in one call by default.
    ///
    /// # Errors
    /// As [`Stream::publish`].
    pub async fn publish_all(
        &self,
        messages: impl IntoIterator<Item = NewMessage>,
    ) -> Result<Vec<Published>> {
        publish::publish(&self.handle, messages.into_iter().collect(), None).await
    }

    /// Returns the message with a sequence number, or `None` if it does not exist.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn get(&self, sequence: u64) -> Result<Option<Message>> {
        self.find(wire::GetRequest { sequence, ..Default::default() }).await
    }

    /// Returns the last message of a subject.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn last(&self, subject: impl Into<String>) -> Result<Option<Message>> {
        self.find(wire::GetRequest { subject: subject.into(), ..Default::default() }).await
    }

    async fn find(&self, request: wire::GetRequest) -> Result<Option<Message>> {
        let found = self.handle.read(self.handle.name_partition(), Read::StreamGet(request)).await?;
        Ok(found.and_then(|wire::GetResponse { message }| message).map(Message::from))
    }

    /// Streams the stored messages from a sequence number on. Ends after the last message, or after an error. To wait for new
    /// messages, use [`Stream::follow`] or a [consumer](Stream::consumer).
    pub fn messages(&self, from_sequence: u64) -> BoxStream<'static, Result<Message>> {
        self.messages_of("", from_sequence)
    }

    /// As [`Stream::messages`], for the sequence numbers in a range.
    pub fn messages_in(&self, range: Range<u64>) -> BoxStream<'static, Result<Message>> {
        pages::before(self.messages(range.start), range.end, |message| message.sequence)
    }

    /// As [`Stream::messages`], with only those whose subject matches a filter.
    pub fn messages_of(
        &self,
        filter: impl Into<String>,
        from_sequence: u64,
    ) -> BoxStream<'static, Result<Message>> {
        self.list(Listing { filter: filter.into(), from_sequence, ..Listing::default() })
    }

    /// As [`Stream::messages_of`], optionally since a time, or with the newest message first.
    pub fn list(&self, listing: Listing) -> BoxStream<'static, Result<Message>> {
        let Listing { filter, from_sequence, since, newest_first } = listing;
        let (handle, since_ms) = (self.handle.clone(), since.map_or(0, unix_millis));
        pages::pages(from_sequence, move |sequence| {
            let (handle, filter) = (handle.clone(), filter.clone());
            Box::pin(async move {
                let list =
                    wire::ListRequest { primitive: None, sequence, filter, limit: 0, newest_first, since_ms };
                let page = handle.read(handle.name_partition(), Read::StreamList(list)).await?;
                let wire::ListResponse { messages, next_sequence } = page.unwrap_or_default();
                let messages = messages.into_iter().map(Message::from).collect();
                Ok((messages, Some(next_sequence).filter(|next| *next > 0)))
            })
        })
    }

    /// As [`Stream::messages_of`], but then waits for new messages. It needs no consumer, and only the permission to read.
    ///
    /// No stored message is skipped or repeated, also after a connection loss or leader change. Messages that the stream removes
    /// before they are read are missing. The stream ends after an error that a retry cannot fix:
    /// [`ErrorCode::Compacted`](synod_types::ErrorCode::Compacted) if the stream was deleted.
    pub fn follow(
        &self,
        filter: impl Into<String>,
        from_sequence: u64,
    ) -> BoxStream<'static, Result<Message>> {
        follow::follow(self.clone(), filter.into(), from_sequence)
    }

    /// Returns the size of the stream.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn info(&self) -> Result<Info> {
        let info = Read::StreamInfo(wire::InfoRequest::default());
        let found: Option<wire::InfoResponse> = self.handle.read(self.handle.name_partition(), info).await?;
        let wire::InfoResponse { messages, bytes, first_sequence, last_sequence, subjects, consumers } =
            found.unwrap_or_default();
        Ok(Info { messages, bytes, first_sequence, last_sequence, subjects, consumers })
    }

    /// Removes a message. Returns whether it existed.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn remove(&self, sequence: u64) -> Result<bool> {
        let remove = Write::StreamRemove(wire::RemoveRequest { primitive: None, sequence });
        let response: Option<wire::RemoveResponse> =
            self.handle.write_if_exists(self.handle.name_partition(), remove).await?;
        Ok(response.unwrap_or_default().removed)
    }

    /// Removes all messages, or some of them. Awaiting the result removes them, and returns their number.
    pub fn purge(&self) -> Purge {
        Purge { handle: self.handle.clone(), filter: None, request: wire::PurgeRequest::default() }
    }

    /// Creates a consumer, or changes its options. Awaiting the result returns the consumer.
    pub fn consumer(&self, name: impl Into<String>) -> CreateConsumer {
        CreateConsumer::new(self.handle.clone(), name.into())
    }

    /// Returns a consumer that exists already. Its methods fail with
    /// [`ErrorCode::NotFound`](synod_types::ErrorCode::NotFound) if it does not.
    pub fn existing_consumer(&self, name: impl Into<String>) -> Consumer {
        Consumer::new(self.handle.clone(), name.into())
    }

    /// Streams the state of all consumers, in the order of their names.
    pub fn consumers(&self) -> BoxStream<'static, Result<ConsumerInfo>> {
        let handle = self.handle.clone();
        pages::pages(String::new(), move |after| {
            let handle = handle.clone();
            Box::pin(async move {
                let list = Read::StreamListConsumers(wire::ListConsumersRequest { primitive: None, after });
                let page = handle.read(handle.name_partition(), list).await?;
                let wire::ListConsumersResponse { consumers, more } = page.unwrap_or_default();
                let next = consumers.last().map(|last| last.name.clone()).filter(|_| more);
                let info = |consumer: wire::Consumer| ConsumerInfo {
                    name: consumer.name,
                    options: consumer.options.unwrap_or_default().into(),
                    next_sequence: consumer.next_sequence,
                    pending: consumer.pending,
                    waiting: consumer.waiting,
                    outcomes: crate::DeliveryCounts::from_wire(consumer.outcomes),
                };
                Ok((consumers.into_iter().map(info).collect(), next))
            })
        })
    }

    /// Subscribes to all changes from now on. To receive messages, use a [consumer](Stream::consumer).
    pub fn events(&self) -> Events<Change> {
        Events::new(&self.handle, |event| {
            let WireEvent::Stream(wire::Event { event: Some(change) }) = event else { return None };
            Some(match change {
                WireChange::Appended(wire::event::Appended { count, last_sequence }) => {
                    Change::Published { count, last_sequence }
                }
                WireChange::Delivered(wire::event::Delivered { deliveries, .. }) => {
                    Change::Delivered { count: deliveries.len() as u64 }
                }
                WireChange::Failed(wire::event::Failed { consumer, sequence }) => {
                    Change::Failed { consumer, sequence }
                }
                WireChange::Removed(wire::event::Removed { sequence }) => Change::Removed { sequence },
                WireChange::Purged(wire::event::Purged { count, filter, from_sequence, before_sequence }) => {
                    Change::Purged { count, filter, sequences: from_sequence..before_sequence }
                }
                WireChange::Deleted(wire::event::Deleted {}) => Change::Deleted,
                WireChange::GaveUp(_) => return None,
            })
        })
    }
}

/// A pending [`Stream::purge`]. Awaiting it removes the messages, and returns their number.
///
/// Removing all messages is atomic. Other purges take steps of 1,000 messages, oldest first, so an error can leave the later ones.
/// Messages that are published after the first step stay.
///
/// With [`keep`](Purge::keep), fails with [`ErrorCode::ResourceExhausted`](synod_types::ErrorCode::ResourceExhausted) if the
/// partition must examine more than 100,000 messages. Then use [`before`](Purge::before) instead.
#[derive(Clone, Debug)]
#[must_use = "nothing is removed until it is awaited"]
pub struct Purge {
    handle: Handle,
    filter: Option<String>,
    request: wire::PurgeRequest,
}

impl Purge {
    /// Removes only messages whose subject matches a filter. An empty filter is invalid.
    pub fn filter(mut self, filter: impl Into<String>) -> Self {
        self.filter = Some(filter.into());
        self
    }

    /// Removes only messages before a sequence number. The first message has the number 1, so 0 and 1 remove nothing.
    pub const fn before(mut self, sequence: u64) -> Self {
        // In the request, 0 means no bound.
        self.request.before_sequence = if sequence == 0 { 1 } else { sequence };
        self
    }

    /// Does not remove the last `count` messages that match.
    pub const fn keep(mut self, count: u64) -> Self {
        self.request.keep = count;
        self
    }
}

impl IntoFuture for Purge {
    type Output = Result<u64>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        async move {
            let (Self { handle, filter, mut request }, mut total) = (self, 0_u64);
            // In the request, an empty filter means all messages.
            if filter.as_deref() == Some("") {
                let message =
                    "the filter is empty: name a subject, or omit the filter to remove all messages";
                return Err(crate::Error::new(synod_types::ErrorCode::Invalid, message));
            }
            request.filter = filter.unwrap_or_default();
            loop {
                let purge = Write::StreamPurge(request.clone());
                let response: Option<wire::PurgeResponse> =
                    handle.write_if_exists(handle.name_partition(), purge).await?;
                let wire::PurgeResponse { removed, from_sequence, before_sequence } =
                    response.unwrap_or_default();
                total += removed;
                if from_sequence == 0 {
                    return Ok(total);
                }
                request = wire::PurgeRequest { from_sequence, before_sequence, keep: 0, ..request };
            }
        }
        .boxed()
    }
}
