//! Selects what to send next.

use std::sync::atomic::Ordering;

use prost::Message as _;
use synod_proto::REQUEST_PARTS_MAX;
use synod_proto::session::v1 as wire;
use synod_proto::session::v1::request::Body;
use synod_types::Monotonic;

use super::session::Open;
use super::{InFlight, Pipeline, QueuedWrite, RequestId, Work};

/// Maximum number of unanswered requests on one stream: half the number at which a server stops reading the stream.
pub(super) const IN_FLIGHT_MAX: usize = 4_096;
/// A frame is complete when it has this many requests or this many bytes.
pub(super) const FRAME_REQUESTS_MAX: usize = 1_024;
const FRAME_BYTES_MAX: usize = 1 << 20;
/// While the network seems slow, a frame is complete at this size. The replies to each frame then show progress.
const SLOW_FRAME_BYTES_MAX: usize = 64 << 10;
/// A frame takes no more watches at this size. A server limits the parts of a frame, and a watch can have as many parts as
/// bytes. All other requests have only a few parts, because commands and queries are already encoded.
const FRAME_WATCH_BYTES_MAX: usize = REQUEST_PARTS_MAX / 2;

impl Pipeline {
    /// Whether [`Pipeline::next_frame`] has something to send.
    pub(crate) fn wants_to_send(&self, now: Monotonic) -> bool {
        let has_room = self.in_flight.len() < IN_FLIGHT_MAX;
        let can_write = self.next_to_write(now).is_some();
        self.connected
            && (self.session.has_request(now, !self.writes.is_empty(), self.wants_to_end())
                || self.is_searching && !self.has_asked
                || self.watches.has_request(self.session.open().is_some())
                || has_room && (!self.reads.is_empty() || can_write))
    }

    fn wants_to_end(&self) -> bool {
        self.is_closing && self.pending.is_empty()
    }

    /// The next frame to send, if there is work and a stream.
    pub(crate) fn next_frame(&mut self, now: Monotonic) -> Option<wire::ClientFrame> {
        if !self.wants_to_send(now) {
            return None;
        }
        let mut requests = Vec::new();
        let (is_wanted, wants_to_end) = (!self.writes.is_empty(), self.wants_to_end());
        if let Some((body, what)) = self.session.next_request(now, is_wanted, wants_to_end, &self.settings) {
            requests.push(self.tagged(body, what));
        }
        if self.is_searching && !std::mem::replace(&mut self.has_asked, true) {
            // Without a session, a keep-alive only confirms the leadership.
            requests.push(self.tagged(Body::KeepAlive(wire::KeepAlive::default()), InFlight::Search));
        }
        let is_slow = now < self.slow_until;
        if is_slow && !requests.is_empty() {
            // A server reads no request of a frame before the whole frame has arrived.
            self.silent_since.get_or_insert(now);
            return Some(wire::ClientFrame { requests, ..Default::default() });
        }
        let (mut bytes, mut frame) = (0, wire::ClientFrame::default());
        while bytes < FRAME_WATCH_BYTES_MAX
            && requests.len() < FRAME_REQUESTS_MAX
            && let Some((body, watch)) =
                self.watches.next_request(self.seen.load(Ordering::Acquire), self.is_searching)
        {
            let what = watch.map_or(InFlight::CancelWatch, InFlight::Watch);
            let request = self.tagged(body, what);
            bytes += request.encoded_len();
            requests.push(request);
            if let Some(watch) = watch {
                self.watches.sent(watch, self.last_tag);
            }
        }
        let bytes_max = if is_slow { SLOW_FRAME_BYTES_MAX } else { FRAME_BYTES_MAX };
        while bytes < bytes_max && requests.len() < FRAME_REQUESTS_MAX && self.in_flight.len() < IN_FLIGHT_MAX
        {
            // Alternate between reads and writes, so that neither blocks the other.
            let next = [self.next_read(), self.next_write(now)];
            let before = requests.len();
            for (id, body, length) in next.into_iter().flatten() {
                bytes += length;
                if matches!(body, Body::Propose(_)) {
                    self.backlog.sent(self.last_tag + 1, now);
                }
                requests.push(self.tagged(body, InFlight::Request(id)));
                if let Some(trace_id) = self.pending.get(&id).and_then(|pending| pending.trace_id.as_ref()) {
                    frame.trace_ids.insert(self.last_tag, trace_id.to_vec().into());
                }
            }
            if requests.len() == before {
                break;
            }
        }
        self.backlog.exists = !self.writes.is_empty() && self.session.open().is_some_and(Open::is_throttled);
        if requests.is_empty() {
            return None;
        }
        self.silent_since.get_or_insert(now);
        Some(wire::ClientFrame { requests, ..frame })
    }

    fn tagged(&mut self, body: Body, what: InFlight) -> wire::Request {
        self.last_tag += 1;
        self.in_flight.insert(self.last_tag, what);
        wire::Request { tag: self.last_tag, body: Some(body) }
    }

    fn next_read(&mut self) -> Option<(RequestId, Body, usize)> {
        loop {
            let id = self.reads.pop_front()?;
            let Some(pending) = self.pending.get_mut(&id) else { continue };
            let Work::Read { query, consistency } = &pending.work else { continue };
            pending.in_flight = true;
            let seen_index = self.seen.load(Ordering::Acquire);
            let (query, consistency) = (query.clone(), *consistency as i32);
            let length = query.len();
            return Some((id, Body::Query(wire::Query { consistency, seen_index, query }), length));
        }
    }

    /// The first queued write, unless writes are paused or its sequence number is too far ahead of the acknowledged
    /// ones.
    fn next_to_write(&self, now: Monotonic) -> Option<QueuedWrite> {
        let first = *self.writes.first()?;
        let open = self.session.open().filter(|open| !open.is_paused(now))?;
        let can_be_sent = match first {
            QueuedWrite::Again { session, sequence, .. } => {
                session != open.liveness.session() || open.has_room_for(sequence)
            }
            QueuedWrite::New(_) => open.has_room_for(open.next_sequence()),
        };
        can_be_sent.then_some(first)
    }

    fn next_write(&mut self, now: Monotonic) -> Option<(RequestId, Body, usize)> {
        loop {
            let next = self.next_to_write(now)?;
            self.writes.remove(&next);
            let id = next.id();
            let open = self.session.open_mut()?;
            let Some(pending) = self.pending.get_mut(&id) else { continue };
            let Work::Write { command, .. } = &pending.work else { continue };
            pending.in_flight = true;
            let write_id = pending.write_id.get_or_insert_with(|| open.next_write_id());
            pending.acknowledged = open.floor();
            let propose = wire::Propose {
                session_id: write_id.liveness.session().get(),
                sequence: write_id.sequence,
                acknowledged: pending.acknowledged,
                command: command.clone(),
            };
            return Some((id, Body::Propose(propose), command.len()));
        }
    }
}
