//! The change feed of a primitive on one partition.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use synod_proto::primitive::v1 as wire;
use synod_proto::session::v1::Watch;
use synod_types::{ErrorCode, Position, PrimitiveId};

use super::Filter;
use crate::clock;
use crate::connection::backoff::Backoff;
use crate::error::{Error, Result};
use crate::handle::Handle;
use crate::health::{Fault, Health};
use crate::partition::pipeline::WatchItem;
use crate::partition::{Partition, WatchReceiver};

/// After this many rejected attempts in a row, which take about half a second, a feed reports that it is stalled.
const STALL_FAILURES: u32 = 5;

/// Where a feed starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    /// With the next change.
    Now,
    /// With the first change after a position.
    After(Position),
}

/// An item of a feed.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum FeedItem {
    /// All changes after this position follow. Sent at the start, and again after a gap was reported.
    Started(Position),
    /// A change.
    Event(wire::Event),
    /// There are no more changes up to this position.
    Progress(Position),
    /// The server rejects the watch, for example because it has too many. Repeated after each attempt, about once per
    /// second. A caller that depends on a change must read the state instead.
    Stalled,
}

/// Streams the changes of a primitive on one partition, and reconnects as needed.
#[derive(Debug)]
pub(crate) struct ChangeFeed {
    partition: Arc<Partition>,
    primitive: PrimitiveId,
    description: wire::Create,
    filter: Filter,
    /// Everything up to here was returned.
    at: Start,
    /// Whether the start was returned.
    is_started: bool,
    /// Whether changes were missed and this was not reported yet.
    has_gap: bool,
    /// The start to return next.
    start: Option<Position>,
    receiver: Option<WatchReceiver>,
    received: VecDeque<Bytes>,
    /// Everything up to here was received.
    received_to: Position,
    backoff: Backoff,
    /// Where the feed reports that it is stale, if it belongs to a watch of the program.
    freshness: Option<Health>,
    staleness: Option<Fault>,
    /// Whether the feed is stale until it has returned the changes that came before the start of its watch.
    must_catch_up: bool,
    /// The position of the last of these changes, until it is reached.
    latest: Option<Position>,
}

impl ChangeFeed {
    pub(crate) fn new(partition: Arc<Partition>, handle: &Handle, filter: Filter, start: Start) -> Self {
        Self {
            partition,
            primitive: handle.id(),
            description: handle.create(),
            filter,
            at: start,
            is_started: false,
            has_gap: false,
            start: None,
            receiver: None,
            received: VecDeque::new(),
            received_to: Position(0),
            backoff: Backoff::new(Duration::from_millis(20), Duration::from_secs(1), clock::random()),
            freshness: None,
            staleness: None,
            must_catch_up: false,
            latest: None,
        }
    }

    /// Reports a fault from the end of each watch until the start of the next one.
    pub(crate) fn reporting_to(self, freshness: Health) -> Self {
        Self { freshness: Some(freshness), ..self }
    }

    /// Reports a fault from now on, and from the end of each watch, until the caller has taken all earlier changes.
    pub(crate) fn catching_up(self, freshness: Health) -> Self {
        Self { staleness: Some(freshness.fault()), must_catch_up: true, ..self.reporting_to(freshness) }
    }

    fn ended(&mut self) {
        (self.receiver, self.latest) = (None, None);
        if let (Some(freshness), None) = (&self.freshness, &self.staleness) {
            self.staleness = Some(freshness.fault());
            let (name, partition) = (&self.description.name, self.partition.id());
            tracing::warn!(name, %partition, "watch is stale, will resume");
        }
    }

    /// The partition.
    pub(crate) fn partition(&self) -> &Arc<Partition> {
        &self.partition
    }

    /// The next item. Waits during connection losses and leader changes. Cancel safe.
    ///
    /// # Errors
    /// [`ErrorCode::Compacted`] if changes might have been missed. It is returned after the new watch has started, so a
    /// caller that then reads the state misses nothing. The feed continues after this error, and ends after any other.
    pub(crate) async fn next(&mut self) -> Result<FeedItem> {
        loop {
            if self.latest.take_if(|latest| matches!(self.at, Start::After(at) if at >= *latest)).is_some() {
                self.staleness = None;
            }
            if let Some(start) = self.start.take() {
                return Ok(FeedItem::Started(start));
            }
            if let Some(event) = self.received.pop_front() {
                return self.event(event);
            }
            if let Some(progress) = self.caught_up() {
                return Ok(progress);
            }
            let receiver = match &mut self.receiver {
                Some(receiver) => receiver,
                None => {
                    let receiver = self.partition.watch(self.request(), self.must_catch_up)?;
                    self.receiver.insert(receiver)
                }
            };
            match receiver.next().await {
                Some(Ok(WatchItem::Started(position, latest))) => {
                    self.backoff.reset();
                    if self.must_catch_up {
                        self.latest = Some(latest);
                    } else if self.staleness.take().is_some() {
                        tracing::info!(name = self.description.name, "watch has resumed");
                    }
                    self.started(position);
                    if self.start.is_some() && std::mem::take(&mut self.has_gap) {
                        return Err(missed());
                    }
                }
                Some(Ok(WatchItem::Events(events, position))) => {
                    self.received.extend(events);
                    self.received_to = position;
                }
                Some(Err(error)) => {
                    self.ended();
                    self.failed(error).await?;
                    if self.backoff.failures() >= STALL_FAILURES {
                        return Ok(FeedItem::Stalled);
                    }
                }
                None => self.ended(),
            }
        }
    }

    fn request(&self) -> Watch {
        let after = match self.at {
            Start::Now => Position(0),
            Start::After(position) => position,
        };
        Watch {
            primitive: self.primitive.get(),
            after_position: after.get(),
            filter: self.filter.to_wire(),
            seen_index: 0,
            description: Some(self.description.clone()),
        }
    }

    /// The server watches from `position`.
    fn started(&mut self, position: Position) {
        if let Start::After(wanted) = self.at
            && wanted != position
        {
            // On the wire, "after 0" means "from now on". A subscriber that had seen an empty history might have missed
            // changes.
            self.has_gap = true;
            self.is_started = false;
        }
        self.at = Start::After(position);
        self.received_to = position;
        if !std::mem::replace(&mut self.is_started, true) {
            self.start = Some(position);
        }
    }

    fn event(&mut self, event: Bytes) -> Result<FeedItem> {
        let event = wire::Event::decode(event).map_err(|_| {
            Error::new(
                ErrorCode::Internal,
                "cannot decode an event: the server version might be incompatible",
            )
        })?;
        self.at = Start::After(Position(event.position));
        self.partition.note_seen(event.index);
        Ok(FeedItem::Event(event))
    }

    /// Reports progress after all received events were returned, if the position is beyond the last event.
    fn caught_up(&mut self) -> Option<FeedItem> {
        let Start::After(at) = self.at else { return None };
        (self.received_to > at).then(|| {
            self.at = Start::After(self.received_to);
            FeedItem::Progress(self.received_to)
        })
    }

    /// Handles the error that ended a watch.
    async fn failed(&mut self, error: Error) -> Result<()> {
        if error.code() == ErrorCode::Compacted {
            self.at = Start::Now;
            self.is_started = false;
            self.has_gap = true;
            return Ok(());
        }
        if !error.is_transient() {
            return Err(error);
        }
        tokio::time::sleep(self.backoff.next()).await;
        Ok(())
    }
}

fn missed() -> Error {
    let message =
        "changes were missed: the event history has lost changes after the last position of this stream";
    Error::new(ErrorCode::Compacted, message)
}
