//! The event streams that programs read.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, SelectAll};
use futures::{FutureExt as _, Stream, StreamExt as _};
use synod_proto::primitive::v1::event::Event as WireEvent;
use synod_types::{ErrorCode, Index, PartitionId, Position};

use super::{ChangeFeed, Cursor, FeedItem, Filter, Start};
use crate::error::{Error, Result};
use crate::handle::Handle;
use crate::health::Health;

/// A change and its position.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Event<C> {
    /// The partition on which the change happened.
    pub partition: PartitionId,
    /// The position in the event history of the partition.
    pub position: Position,
    /// The index of the command that caused the change.
    pub index: Index,
    /// The change.
    pub change: C,
}

/// A stream of the changes of a primitive, returned by awaiting [`Events`].
///
/// Changes of the same partition arrive in order and exactly once. Changes of different partitions arrive in any order.
/// The stream survives connection losses and leader changes.
///
/// An error with [`ErrorCode::Compacted`] means that changes of one partition were missed, for example after a long
/// interruption. The stream continues: read the current state after this error to be up to date. The stream ends after
/// any other error.
pub struct EventStream<C> {
    partitions: SelectAll<BoxStream<'static, Item<C>>>,
    cursor: Cursor,
    has_failed: bool,
    reports_stalls: bool,
    freshness: Health,
}

/// An item of one partition: an event, only its progress, or neither if its feed is stalled.
struct Item<C> {
    partition: PartitionId,
    position: Option<Position>,
    event: Option<Result<Event<C>>>,
}

impl<C> EventStream<C> {
    /// The position after the last item that this stream returned. Pass it to [`Events::after`] to continue from there.
    pub const fn cursor(&self) -> &Cursor {
        &self.cursor
    }

    /// Whether changes cannot arrive at this moment, because the stream must resume on a partition. Only a stream that is polled
    /// notices that.
    pub fn is_stale(&self) -> bool {
        !self.freshness.is_good()
    }

    /// Receives `false` when the stream becomes [stale](EventStream::is_stale), and `true` when it has resumed.
    pub fn freshness_changes(&self) -> tokio::sync::watch::Receiver<bool> {
        self.freshness.changes()
    }

    /// Also returns [`ErrorCode::Compacted`] while the server rejects the watch, so that the caller polls the state.
    pub(crate) fn reporting_stalls(self) -> Self {
        Self { reports_stalls: true, ..self }
    }
}

impl<C> fmt::Debug for EventStream<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EventStream").field("cursor", &self.cursor).finish_non_exhaustive()
    }
}

impl<C> Stream for EventStream<C> {
    type Item = Result<Event<C>>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if self.has_failed {
                return Poll::Ready(None);
            }
            let item = match self.partitions.poll_next_unpin(context) {
                Poll::Ready(Some(item)) => item,
                Poll::Ready(None) => return Poll::Ready(None),
                Poll::Pending => return Poll::Pending,
            };
            if self.reports_stalls && item.position.is_none() && item.event.is_none() {
                let error = Error::new(ErrorCode::Compacted, "the watch was rejected: read the state");
                return Poll::Ready(Some(Err(error)));
            }
            if let Some(position) = item.position {
                self.cursor.set(item.partition, position);
            }
            if let Some(event) = item.event {
                self.has_failed =
                    event.as_ref().is_err_and(|error: &Error| error.code() != ErrorCode::Compacted);
                return Poll::Ready(Some(event));
            }
        }
    }
}

/// Decodes a change of one primitive type. Returns `None` for other types.
pub(crate) type Decode<C> = fn(WireEvent) -> Option<C>;

/// Watches the given partitions. Returns after all watches have started, so that the stream contains every later
/// change.
async fn open<C: Send + 'static>(
    handle: Handle,
    partitions: Vec<PartitionId>,
    filter: Filter,
    after: Option<Cursor>,
    decode: Decode<C>,
) -> Result<EventStream<C>> {
    after.iter().try_for_each(|cursor| cursor.check(&partitions, handle.group.partition_ids().count()))?;
    handle.check(handle.deadline()).await?;
    let (mut feeds, freshness) = (Vec::new(), Health::default());
    for partition in partitions {
        let position = after.as_ref().and_then(|cursor| cursor.position(partition));
        let start = position.map_or(Start::Now, Start::After);
        let partition = handle.group.partition(partition)?;
        let feed = ChangeFeed::new(partition, &handle, filter.clone(), start);
        feeds.push(begin(feed.reporting_to(freshness.clone())));
    }
    let begun = tokio::time::timeout(handle.timeout, futures::future::try_join_all(feeds)).await;
    let begun = begun.map_err(|_| {
        Error::new(ErrorCode::Timeout, "not all partitions started the watch in time: retry")
    })??;
    let mut cursor = Cursor::default();
    let mut partitions = SelectAll::new();
    for (feed, position) in begun {
        cursor.set(feed.partition().id(), position);
        partitions.push(items(feed, decode));
    }
    Ok(EventStream { partitions, cursor, has_failed: false, reports_stalls: false, freshness })
}

/// A pending subscription to the changes of a primitive. Awaiting it returns an [`EventStream`].
///
/// The stream contains every change from the moment at which awaiting returns. For maps and sets, filters can select a
/// key or a prefix.
#[derive(Clone, Debug)]
#[must_use = "nothing is watched until it is awaited"]
pub struct Events<C> {
    handle: Handle,
    filter: Filter,
    is_keyed: bool,
    after: Option<Cursor>,
    decode: Decode<C>,
}

impl<C> Events<C> {
    pub(crate) fn new(handle: &Handle, decode: Decode<C>) -> Self {
        let is_keyed = handle.kind().is_keyed();
        Self { handle: handle.clone(), filter: Filter::All, is_keyed, after: None, decode }
    }

    pub(crate) fn filter(mut self, filter: Filter) -> Self {
        self.filter = filter;
        self
    }

    /// Starts after the position of an earlier stream instead of now.
    ///
    /// Awaiting then fails with [`ErrorCode::Compacted`] if the event history has lost later changes of this primitive. In
    /// this case, read the current state and subscribe without a cursor. By default, each partition keeps at most
    /// 1,000,000 changes and 128 MiB. It keeps changes older than 10 seconds only within the newest 16 MiB.
    ///
    /// It fails with [`ErrorCode::Invalid`] if the cursor lacks a watched partition, as that of a watch of one key does.
    pub fn after(mut self, cursor: Cursor) -> Self {
        self.after = Some(cursor);
        self
    }

    fn partitions(&self) -> Vec<PartitionId> {
        match &self.filter {
            Filter::Key(key) if self.is_keyed => vec![self.handle.partition_of(key)],
            _ if self.is_keyed => self.handle.group.partition_ids().collect(),
            _ => vec![self.handle.name_partition()],
        }
    }
}

impl<C: Send + 'static> IntoFuture for Events<C> {
    type Output = Result<EventStream<C>>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let partitions = self.partitions();
        let Self { handle, filter, after, decode, .. } = self;
        open(handle, partitions, filter, after, decode).boxed()
    }
}

async fn begin(mut feed: ChangeFeed) -> Result<(ChangeFeed, Position)> {
    loop {
        if let FeedItem::Started(position) = feed.next().await? {
            return Ok((feed, position));
        }
    }
}

fn items<C: Send + 'static>(feed: ChangeFeed, decode: Decode<C>) -> BoxStream<'static, Item<C>> {
    stream::unfold(feed, move |mut feed| async move {
        let item = feed.next().await;
        let partition = feed.partition().id();
        let (position, event) = match item {
            Ok(FeedItem::Started(position) | FeedItem::Progress(position)) => (Some(position), None),
            Ok(FeedItem::Event(event)) => {
                let (position, index) = (Position(event.position), Index(event.index));
                let change = event.event.and_then(decode);
                (Some(position), change.map(|change| Ok(Event { partition, position, index, change })))
            }
            Ok(FeedItem::Stalled) => (None, None),
            Err(error) => (None, Some(Err(error))),
        };
        Some((Item { partition, position, event }, feed))
    })
    .boxed()
}
