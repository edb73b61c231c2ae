//! The watches of clients. Each follows one filter across all connections of its client.

use bytes::Bytes;
use prost::Message as _;
use synod_proto::primitive::v1::Event as WireEvent;
use synod_proto::session::v1::{self as session, Request, reply, request, watch};
use synod_replica::{ClientId, Tag};
use synod_types::{ErrorCode, Index, Monotonic, Position};

use super::history::Seen;
use super::invariants::{Check, Violation};
use super::network::Endpoint;
use super::world::World;
use crate::oracle::watch::{Event, Filter, Keys, Received, Watcher};

/// A watch of a client.
#[derive(Debug)]
pub(super) struct Watching {
    pub(super) tag: Tag,
    /// The connection on which the watch was requested, and when.
    requested: Option<(ClientId, Monotonic)>,
    /// The position after which the next connection continues; 0 for new events only.
    pub(super) after: Position,
    watcher: Watcher<Seen>,
}

impl World {
    /// Requests the watch of a client again if the client has a new connection.
    pub(super) fn keep_watching(&mut self, client: usize) {
        if !self.is_set_up {
            return;
        }
        if self.clients[client].watching.is_none() {
            let state = &mut self.clients[client];
            let filter = state.workload.filter(&mut state.random);
            let watcher = Watcher { filter, received: Vec::new(), caught_up_to: None };
            let tag = state.next_tag();
            state.watching = Some(Watching { tag, requested: None, after: Position(0), watcher });
        }
        let state = &mut self.clients[client];
        let (Some(stream), seen) = (state.stream, state.seen) else { return };
        let tag = state.next_tag();
        let Some(watching) = &mut state.watching else { return };
        if watching.requested.is_some_and(|(requested, _)| requested == stream) {
            return;
        }
        watching.requested = Some((stream, self.now));
        watching.tag = tag;
        let Filter { primitive, keys } = watching.watcher.filter.clone();
        let filter = match keys {
            Keys::All => None,
            Keys::Exactly(key) => Some(watch::Filter::Key(key)),
            Keys::Prefix(prefix) => Some(watch::Filter::Prefix(prefix)),
        };
        let (after_position, seen_index) = (watching.after.get(), seen.get());
        let body = session::Watch { primitive, after_position, seen_index, filter, description: None };
        self.send_from(client, vec![Request { tag, body: Some(request::Body::Watch(body)) }]);
    }

    /// Handles the start or the end of a watch.
    pub(super) fn watch_answered(&mut self, client: usize, body: reply::Body) -> Check {
        let Some(watching) = &mut self.clients[client].watching else { return Ok(()) };
        match body {
            reply::Body::Watching(started) => {
                let (after, position) = (watching.after.get(), started.position);
                watching.watcher.received.push(Received::Started { after, position });
                watching.after = Position(position);
            }
            reply::Body::Error(error) if ErrorCode::from_number(error.code) == ErrorCode::Compacted => {
                // Start a new watcher, because this one has explicitly missed events.
                watching.watcher.received.push(Received::Compacted);
                self.stop_watching(client);
            }
            // The client requests the watch again.
            _ => watching.requested = None,
        }
        Ok(())
    }

    pub(super) fn delivered(
        &mut self,
        client: usize,
        tag: Tag,
        events: &[Bytes],
        position: Position,
    ) -> Check {
        let Some(watching) = self.clients[client].watching.as_ref().filter(|one| one.tag == tag) else {
            return Ok(());
        };
        let stream = watching.requested.map(|(stream, _)| stream);
        let count = events.len();
        self.trace.line(
            self.now,
            Endpoint::Client(client),
            format_args!("receives {count} events up to {position} for watch {tag} of {stream:?}"),
        );
        let Some(watching) = &mut self.clients[client].watching else { return Ok(()) };
        let mut seen = Vec::new();
        for event in events {
            let event = WireEvent::decode(event.clone())
                .map_err(|error| Violation::new("watches", error.to_string()))?;
            let (position, index) = (event.position, event.index);
            let event = event.event.ok_or_else(|| Violation::new("watches", "an event has no content"))?;
            seen.push(Event { position, index, event });
        }
        let last = seen.last().map(|event| (Index(event.index), Position(event.position)));
        watching.watcher.received.push(Received::Delivered { events: seen, position: position.get() });
        watching.after = position;
        let state = &mut self.clients[client];
        if let Some((index, position)) = last {
            state.seen = state.seen.max(index);
            state.seen_position = state.seen_position.max(position);
        }
        Ok(())
    }

    /// Ends the watch of a client and keeps what it received.
    pub(super) fn stop_watching(&mut self, client: usize) {
        let watching = self.clients[client].watching.take();
        self.recorder.watchers.extend(watching.map(|watching| watching.watcher));
    }
}
