//! Selects what to send next.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use prost::Message as _;
use synod_proto::REQUEST_PARTS_MAX;
use synod_proto::session::v1 as wire;
use synod_proto::session::v1::request::Body;
use synod_types::Monotonic;

use super::session::Open;
use super::{InFlight, Pipeline, QueuedWrite, RequestId, Tag, Work};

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

/// A read or a write that leaves its queue.
struct Outgoing {
    id: RequestId,
    body: Body,
    /// The size of its query or command.
    bytes: usize,
}

impl Pipeline {
    /// Whether [`Pipeline::next_frame`] has something to send.
    pub(crate) fn wants_to_send(&self, now: Monotonic) -> bool {
        if !self.connected {
            return false;
        }
        // These ignore the limit of requests in flight, so that a full stream does not let the session expire.
        let needs_session = !self.writes.is_empty();
        if self.session.has_request(now, needs_session, self.wants_to_end())
            || self.must_ask_for_leader()
            || self.watches.has_request(self.session.open().is_some())
        {
            return true;
        }
        let has_room = self.in_flight.len() < IN_FLIGHT_MAX;
        has_room && (!self.reads.is_empty() || self.next_to_write(now).is_some())
    }

    const fn must_ask_for_leader(&self) -> bool {
        self.is_searching && !self.has_asked
    }

    fn wants_to_end(&self) -> bool {
        self.is_closing && self.pending.is_empty()
    }

    /// The next frame to send, if there is work and a stream.
    pub(crate) fn next_frame(&mut self, now: Monotonic) -> Option<wire::ClientFrame> {
        if !self.wants_to_send(now) {
            return None;
        }
        let mut frame = wire::ClientFrame::default();
        self.add_session_requests(&mut frame, now);
        let is_slow = now < self.slow_until;
        // A server reads no request of a frame before the whole frame has arrived. So on a slow network, a keep-alive travels alone.
        if !is_slow || frame.requests.is_empty() {
            let watch_bytes = self.add_watches(&mut frame);
            let bytes_max = if is_slow { SLOW_FRAME_BYTES_MAX } else { FRAME_BYTES_MAX };
            self.add_reads_and_writes(&mut frame, bytes_max.saturating_sub(watch_bytes), now);
        }
        if frame.requests.is_empty() {
            return None;
        }
        self.silent_since.get_or_insert(now);
        Some(frame)
    }

    fn add_session_requests(&mut self, frame: &mut wire::ClientFrame, now: Monotonic) {
        let needs_session = !self.writes.is_empty();
        let wants_to_end = self.wants_to_end();
        if let Some((body, what)) =
            self.session.next_request(now, needs_session, wants_to_end, &self.settings)
        {
            frame.requests.push(self.tagged(body, what));
        }
        if self.must_ask_for_leader() {
            self.has_asked = true;
            // Without a session, a keep-alive only confirms the leadership.
            frame.requests.push(self.tagged(Body::KeepAlive(wire::KeepAlive::default()), InFlight::Search));
        }
    }

    /// Adds the requests that start and cancel watches. Returns their size.
    fn add_watches(&mut self, frame: &mut wire::ClientFrame) -> usize {
        let mut bytes = 0;
        while bytes < FRAME_WATCH_BYTES_MAX && frame.requests.len() < FRAME_REQUESTS_MAX {
            let seen = self.seen.load(Ordering::Acquire);
            let Some((body, watch)) = self.watches.next_request(seen, self.is_searching) else { break };
            let request = self.tagged(body, watch.map_or(InFlight::CancelWatch, InFlight::Watch));
            if let Some(watch) = watch {
                self.watches.sent(watch, request.tag);
            }
            bytes += request.encoded_len();
            frame.requests.push(request);
        }
        bytes
    }

    fn add_reads_and_writes(&mut self, frame: &mut wire::ClientFrame, bytes_max: usize, now: Monotonic) {
        let mut bytes = 0;
        while bytes < bytes_max
            && frame.requests.len() < FRAME_REQUESTS_MAX
            && self.in_flight.len() < IN_FLIGHT_MAX
        {
            // Alternate between reads and writes, so that neither blocks the other.
            let read = self.next_read();
            let write = self.next_write(now);
            if read.is_none() && write.is_none() {
                break;
            }
            if let Some(read) = read {
                bytes += read.bytes;
                self.add_request(frame, read);
            }
            if let Some(write) = write {
                bytes += write.bytes;
                let tag = self.add_request(frame, write);
                self.backlog.sent(tag, now);
            }
        }
        self.backlog.exists = !self.writes.is_empty() && self.session.open().is_some_and(Open::is_throttled);
    }

    fn add_request(&mut self, frame: &mut wire::ClientFrame, Outgoing { id, body, .. }: Outgoing) -> Tag {
        let request = self.tagged(body, InFlight::Request(id));
        let tag = request.tag;
        frame.requests.push(request);
        if let Some(pending) = self.pending.get(&id)
            && let Some(trace_id) = &pending.trace_id
        {
            frame.trace_ids.insert(tag, trace_id.to_vec().into());
        }
        tag
    }

    /// Gives a request its tag, and records what the reply with this tag will mean.
    fn tagged(&mut self, body: Body, what: InFlight) -> wire::Request {
        self.last_tag += 1;
        self.in_flight.insert(self.last_tag, what);
        wire::Request { tag: self.last_tag, body: Some(body) }
    }

    fn next_read(&mut self) -> Option<Outgoing> {
        loop {
            let id = self.reads.pop_front()?;
            let Some(pending) = self.pending.get_mut(&id) else { continue };
            let Work::Read { query, consistency } = &pending.work else { continue };
            debug_assert!(!pending.in_flight, "read {id} is already in flight");
            pending.in_flight = true;
            // The replica answers only from a state that has this index, so that no read goes back in time.
            let seen_index = self.seen.load(Ordering::Acquire);
            let read = wire::Query { consistency: *consistency as i32, seen_index, query: query.clone() };
            return Some(Outgoing { id, body: Body::Query(read), bytes: query.len() });
        }
    }

    /// The first queued write, unless writes are paused or its sequence number is too far ahead of the acknowledged
    /// ones.
    fn next_to_write(&self, now: Monotonic) -> Option<QueuedWrite> {
        let first = *self.writes.first()?;
        let open = self.session.open()?;
        if open.is_paused(now) {
            return None;
        }
        let can_be_sent = match first {
            QueuedWrite::Again { session, sequence, .. } => {
                session != open.liveness.session() || open.has_room_for(sequence)
            }
            QueuedWrite::New(_) => open.has_room_for(open.next_sequence()),
        };
        can_be_sent.then_some(first)
    }

    fn next_write(&mut self, now: Monotonic) -> Option<Outgoing> {
        loop {
            let next = self.next_to_write(now)?;
            self.writes.remove(&next);
            let id = next.id();
            let open = self.session.open_mut()?;
            let Some(pending) = self.pending.get_mut(&id) else { continue };
            let Work::Write { command, .. } = &pending.work else { continue };
            debug_assert!(!pending.in_flight, "write {id} is already in flight");
            debug_assert_eq!(next, pending.queued_write(id), "a write has changed its identity in the queue");
            pending.in_flight = true;
            // Every attempt has the same session and sequence number, by which the server recognizes a repetition.
            let write_id = pending.write_id.get_or_insert_with(|| open.next_write_id());
            pending.acknowledged = open.floor();
            debug_assert!(
                !Arc::ptr_eq(&write_id.liveness, &open.liveness) || pending.acknowledged < write_id.sequence,
                "write {id} acknowledges itself, so the server would reject it as stale"
            );
            let propose = wire::Propose {
                session_id: write_id.session().get(),
                sequence: write_id.sequence,
                acknowledged: pending.acknowledged,
                command: command.clone(),
            };
            return Some(Outgoing { id, body: Body::Propose(propose), bytes: command.len() });
        }
    }
}
