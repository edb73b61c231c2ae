//! The watches of a pipeline. A watch ends with its stream, or when its subscriber is too slow. The subscriber then
//! watches again from its position, so no events are buffered here.

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;
use synod_proto::session::v1 as wire;
use synod_proto::session::v1::request::Body;
use synod_types::Position;
use tokio::sync::mpsc;

use super::{RequestId, Tag};
use crate::error::{Error, Result};

/// A request to watch a primitive.
#[derive(Debug)]
pub(crate) struct WatchRequest {
    pub(crate) id: RequestId,
    /// The request. `seen_index` is set when it is sent.
    pub(crate) watch: wire::Watch,
    /// Receives the items. When it is closed, the subscriber must watch again.
    pub(crate) items: mpsc::Sender<Result<WatchItem>>,
    /// Whether the watch waits for the end of a search for the leader. Other replicas might not know the latest change.
    pub(crate) needs_leader: bool,
}

/// An item of a watch.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum WatchItem {
    /// All events after this position follow. The second position is that of the latest change, or 0.
    Started(Position, Position),
    /// Encoded events in order, possibly none. All events up to the position were delivered.
    Events(Vec<Bytes>, Position),
}

#[derive(Debug)]
struct Watch {
    watch: wire::Watch,
    items: mpsc::Sender<Result<WatchItem>>,
    needs_leader: bool,
    tag: Option<Tag>,
}

/// The watches of one stream.
#[derive(Debug, Default)]
pub(super) struct Watches {
    watches: HashMap<RequestId, Watch>,
    unsent: VecDeque<RequestId>,
    /// The watches that wait for the end of a search for the leader.
    held: VecDeque<RequestId>,
    by_tag: HashMap<Tag, RequestId>,
    to_cancel: VecDeque<Tag>,
    /// Whether the server has sent something to a watch in `to_cancel`.
    is_cancel_urgent: bool,
}

impl Watches {
    pub(super) fn is_empty(&self) -> bool {
        self.watches.is_empty()
    }

    pub(super) fn add(&mut self, request: WatchRequest) {
        let WatchRequest { id, watch, items, needs_leader } = request;
        self.unsent.push_back(id);
        self.watches.insert(id, Watch { watch, items, needs_leader, tag: None });
    }

    /// The subscriber has ended the watch.
    pub(super) fn cancel(&mut self, id: RequestId) {
        self.held.retain(|held| *held != id);
        if let Some(Watch { tag: Some(tag), .. }) = self.watches.remove(&id) {
            self.by_tag.remove(&tag);
            self.to_cancel.push_back(tag);
        }
    }

    /// The stream was lost, and with it every watch that was sent on it.
    pub(super) fn disconnected(&mut self) {
        self.watches.retain(|_, watch| watch.tag.is_none());
        self.by_tag.clear();
        self.to_cancel.clear();
    }

    /// The search for the leader has ended.
    pub(super) fn leader_found(&mut self) {
        self.unsent.append(&mut self.held);
    }

    /// Whether a request needs a frame now. With a session, the cancellation of a quiet watch waits for the next frame, at the
    /// latest for a keep-alive. Every lock that was granted from its queue ends such a watch.
    pub(super) fn has_request(&self, has_session: bool) -> bool {
        !self.unsent.is_empty() || (!self.to_cancel.is_empty() && (self.is_cancel_urgent || !has_session))
    }

    /// The next request: cancels a watch, or starts the returned one.
    pub(super) fn next_request(
        &mut self,
        seen_index: u64,
        is_searching: bool,
    ) -> Option<(Body, Option<RequestId>)> {
        if let Some(watch) = self.to_cancel.pop_front() {
            return Some((Body::CancelWatch(wire::CancelWatch { watch }), None));
        }
        self.is_cancel_urgent = false;
        loop {
            let id = self.unsent.pop_front()?;
            let Some(watch) = self.watches.get(&id) else { continue };
            if !(is_searching && watch.needs_leader) {
                return Some((Body::Watch(wire::Watch { seen_index, ..watch.watch.clone() }), Some(id)));
            }
            self.held.push_back(id);
        }
    }

    pub(super) fn sent(&mut self, id: RequestId, tag: Tag) {
        if let Some(watch) = self.watches.get_mut(&id) {
            watch.tag = Some(tag);
            self.by_tag.insert(tag, id);
        }
    }

    pub(super) fn started(&mut self, tag: Tag, position: Position, latest: Position) {
        self.hand_over(tag, WatchItem::Started(position, latest));
    }

    pub(super) fn delivered(&mut self, delivery: wire::Delivery) {
        let wire::Delivery { tag, events, position } = delivery;
        self.hand_over(tag, WatchItem::Events(events, Position(position)));
    }

    /// The server has ended a watch.
    pub(super) fn failed(&mut self, tag: Tag, error: Error) {
        if let Some(id) = self.by_tag.remove(&tag)
            && let Some(watch) = self.watches.remove(&id)
        {
            // If the channel is full, the subscriber watches again later and gets the error then.
            let _ = watch.items.try_send(Err(error));
        }
    }

    /// Ends all watches with an error.
    pub(super) fn fail_all(&mut self, error: &Error) {
        for id in self.watches.keys().copied().collect::<Vec<_>>() {
            // If the channel is full, the subscriber watches again later and gets the error then.
            let _ = self.watches.get(&id).map(|watch| watch.items.try_send(Err(error.clone())));
            self.cancel(id);
        }
    }

    fn hand_over(&mut self, tag: Tag, item: WatchItem) {
        let Some(id) = self.by_tag.get(&tag).copied() else {
            self.is_cancel_urgent = !self.to_cancel.is_empty();
            return;
        };
        let Some(watch) = self.watches.get(&id) else { return };
        if watch.items.try_send(Ok(item)).is_err() {
            self.cancel(id);
        }
    }
}

impl super::Pipeline {
    /// Accepts a watch.
    pub(crate) fn watch(&mut self, request: WatchRequest) {
        if !self.is_closing {
            self.watches.add(request);
        }
    }

    /// Ends a watch.
    pub(crate) fn cancel_watch(&mut self, id: RequestId) {
        self.watches.cancel(id);
    }
}
