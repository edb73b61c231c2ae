//! Watches that start with the current state: enough to keep a copy of a primitive.

use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream, SelectAll};
use synod_proto::primitive::v1::event::Event as WireEvent;
use synod_types::{ErrorCode, Index, PartitionId, Position};

use super::listing::{Listed, PartitionListing};
use super::span::Span;
use crate::clock;
use crate::connection::backoff::Backoff;
use crate::error::{Error, Result};
use crate::events::{ChangeFeed, Event, FeedItem, Filter, Start};
use crate::handle::Handle;
use crate::health::Health;

/// A step of [`Map::watch`](crate::Map::watch) or [`Set::watch`](crate::Set::watch).
///
/// To keep a local copy, apply the steps of each partition in order:
///
/// 1. `Reset`: discard all items of this partition. [`Map::partition_of`](crate::Map::partition_of) returns the
///    partition of a key.
/// 2. `Present`: add the item. One step for each existing item.
/// 3. `Complete`: the copy of this partition is complete.
/// 4. `Changed`: apply the change.
///
/// The sequence starts again with `Reset` if changes were missed, for example after a long interruption.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Watched<T, C> {
    /// Discard all items of this partition.
    Reset {
        /// The partition.
        partition: PartitionId,
    },
    /// An existing item.
    Present(T),
    /// All existing items of this partition have been returned.
    Complete {
        /// The partition.
        partition: PartitionId,
    },
    /// A change after the preceding step of this partition.
    Changed(Event<C>),
}

type Decode<C> = fn(WireEvent) -> Option<C>;

/// Watches all partitions in one stream, which ends after an error.
pub(crate) fn watch<T: Listed, C: Send + 'static>(
    handle: &Handle,
    prefix: &str,
    decode: Decode<C>,
) -> BoxStream<'static, Result<Watched<T, C>>> {
    let mut partitions = SelectAll::new();
    for partition in handle.group.partition_ids() {
        partitions.push(watch_partition(handle.clone(), partition, prefix.to_owned(), decode));
    }
    let until_error = |has_failed: &mut bool, step: Result<_>| {
        let item = (!*has_failed).then_some(step);
        *has_failed |= item.as_ref().is_some_and(Result::is_err);
        std::future::ready(item)
    };
    partitions.scan(false, until_error).boxed()
}

fn watch_partition<T: Listed, C: Send + 'static>(
    handle: Handle,
    partition: PartitionId,
    prefix: String,
    decode: Decode<C>,
) -> BoxStream<'static, Result<Watched<T, C>>> {
    let backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1), clock::random());
    let watcher = Watcher { handle, partition, prefix, decode, backoff, stage: Stage::Begin };
    stream::try_unfold(watcher, |mut watcher| async move {
        let step = watcher.next().await?;
        Ok(Some((step, watcher)))
    })
    .boxed()
}

struct Watcher<T, C> {
    handle: Handle,
    partition: PartitionId,
    prefix: String,
    decode: Decode<C>,
    backoff: Backoff,
    stage: Stage<T>,
}

enum Stage<T> {
    Begin,
    Listing(PartitionListing<T>),
    Following(Box<ChangeFeed>),
}

impl<T: Listed, C> Watcher<T, C> {
    /// The next step. Restarts from the beginning if changes were missed or the listing failed.
    async fn next(&mut self) -> Result<Watched<T, C>> {
        let partition = self.partition;
        loop {
            match &mut self.stage {
                Stage::Begin => {
                    self.stage = Stage::Listing(self.list().await?);
                    return Ok(Watched::Reset { partition });
                }
                Stage::Listing(listing) => match listing.next().await {
                    Ok(Some(item)) => return Ok(Watched::Present(item)),
                    Ok(None) => {
                        let position = listing.position();
                        self.stage = Stage::Following(Box::new(self.feed(Start::After(position))?));
                        return Ok(Watched::Complete { partition });
                    }
                    Err(error) if error.is_transient() => {
                        self.stage = Stage::Begin;
                        tokio::time::sleep(self.backoff.next()).await;
                    }
                    Err(error) => return Err(error),
                },
                Stage::Following(feed) => match feed.next().await {
                    Ok(FeedItem::Event(event)) => {
                        self.backoff.reset();
                        let (position, index) = (Position(event.position), Index(event.index));
                        if let Some(change) = event.event.and_then(self.decode) {
                            return Ok(Watched::Changed(Event { partition, position, index, change }));
                        }
                    }
                    Ok(FeedItem::Started(_) | FeedItem::Progress(_) | FeedItem::Stalled) => {}
                    Err(error) if error.code() == ErrorCode::Compacted => self.stage = Stage::Begin,
                    Err(error) => return Err(error),
                },
            }
        }
    }

    /// Starts the listing. Changes that it misses are followed by their events.
    async fn list(&mut self) -> Result<PartitionListing<T>> {
        loop {
            let span = Span::from(..).prefix(self.prefix.as_str());
            match PartitionListing::begin(&self.handle, self.partition, span, false).await {
                Err(error) if error.is_transient() => tokio::time::sleep(self.backoff.next()).await,
                outcome => return outcome,
            }
        }
    }

    fn feed(&self, start: Start) -> Result<ChangeFeed, Error> {
        let filter = match self.prefix.as_str() {
            "" => Filter::All,
            prefix => Filter::Prefix(prefix.to_owned()),
        };
        let partition = self.handle.group.partition(self.partition)?;
        Ok(ChangeFeed::new(partition, &self.handle, filter, start).reporting_to(Health::default()))
    }
}
