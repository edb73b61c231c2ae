//! Simulated clients. Each keeps a session open, sends requests of all types, retries them until they are answered or
//! abandoned, and records requests and replies.

mod reader;
mod replies;
mod requests;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use synod_proto::session::v1 as session;
use synod_proto::session::v1::{Request, request};
use synod_proto::types::v1::Error as WireError;
use synod_replica::{ClientId, Tag};
use synod_types::{Index, Limits, Monotonic, PartitionId, Position, SessionId};

use super::invariants::Check;
use super::network::Endpoint;
use super::plan::Fault;
use super::random::SeededRandom;
use super::watcher::Watching;
use super::workload::{ClientRequest, Workload};
use super::world::{Event, Incoming, World, node_at};
use crate::linearizability::models::primitives::Input;
use crate::oracle::expiry::Refresh;

/// The simulated partition.
pub(super) const PARTITION: PartitionId = PartitionId(0);

/// A client closes its session once in this many wake-ups, on average.
const WAKE_UPS_PER_SESSION: u64 = 600;

/// Maximum number of requests in flight for each client.
const IN_FLIGHT_MAX: usize = 3;

/// A simulated client.
pub(super) struct Client {
    pub(super) random: SeededRandom,
    pub(super) stream: Option<ClientId>,
    /// The connection for sequential reads, to any replica.
    reader: Option<ClientId>,
    target: usize,
    /// Whether it stays with an unresponsive node longer than other clients.
    is_stubborn: bool,
    last_tag: Tag,
    pub(super) session: Option<Session>,
    opening: Option<(Tag, Monotonic, Duration)>,
    keeping: Option<(Tag, Monotonic)>,
    pending: BTreeMap<Tag, Pending>,
    next_request: Monotonic,
    pub(super) paused_until: Monotonic,
    /// Messages in the socket of a paused client.
    unread: VecDeque<Incoming>,
    /// Connections that the client has abandoned but not closed yet.
    left: Vec<ClientId>,
    pub(super) seen: Index,
    /// The last change that the client knows, from an event or because it has read a state that includes the change.
    pub(super) seen_position: Position,
    pub(super) workload: Workload,
    pub(super) watching: Option<Watching>,
}

/// A session as known to its client.
#[derive(Debug)]
pub(super) struct Session {
    pub(super) id: SessionId,
    timeout: Duration,
    /// When the last acknowledged keep-alive was sent.
    pub(super) refreshed_at: Monotonic,
    last_sequence: u64,
    /// Completed or abandoned requests above `acknowledged`.
    settled: Vec<u64>,
    acknowledged: u64,
    /// The successful refreshes of the session.
    refreshes: Vec<Refresh>,
}

impl Session {
    fn settle(&mut self, sequence: u64) {
        self.settled.push(sequence);
        while let Some(place) = self.settled.iter().position(|settled| *settled == self.acknowledged + 1) {
            self.settled.swap_remove(place);
            self.acknowledged += 1;
        }
    }
}

/// A request in flight.
struct Pending {
    request: ClientRequest,
    input: Option<Input>,
    /// The session and sequence number, for writes in a session.
    request_id: Option<(SessionId, u64)>,
    invoked_at: Monotonic,
    sent: u32,
    send_at: Monotonic,
    deadline: Monotonic,
    /// The last change that the client knew when it created the request.
    seen_position: Position,
    /// Whether the client abandons the request on purpose.
    abandoned: bool,
}

impl Client {
    pub(super) fn new(number: usize, limits: &Limits, mut random: SeededRandom) -> Self {
        Self {
            workload: Workload::new(number, limits),
            target: number,
            is_stubborn: random.one_in(3),
            random: random.split(),
            stream: None,
            reader: None,
            last_tag: 0,
            session: None,
            opening: None,
            keeping: None,
            pending: BTreeMap::new(),
            next_request: Monotonic::default(),
            paused_until: Monotonic::default(),
            unread: VecDeque::new(),
            left: Vec::new(),
            seen: Index(0),
            seen_position: Position(0),
            watching: None,
        }
    }

    pub(super) fn next_tag(&mut self) -> Tag {
        self.last_tag += 1;
        self.last_tag
    }

    /// Sends only sequential reads from now on.
    pub(super) fn start_reading(&mut self) {
        self.workload.keeps_reading = true;
        self.is_stubborn = false;
    }

    /// A request that was sent before `at` and has not been answered.
    pub(super) fn late_request(&self, at: Monotonic) -> Option<String> {
        let late = self.pending.values().find(|pending| pending.invoked_at < at)?;
        Some(format!("{:?} at {:?}", late.request, late.invoked_at))
    }

    /// Whether no request is in flight.
    pub(super) fn is_done(&self) -> bool {
        self.pending.is_empty()
    }
}

impl World {
    /// Wakes a client up and performs everything that is due.
    pub(super) fn run_client(&mut self, client: usize) -> Check {
        let again = self.now + self.random.ms(15, 35);
        self.schedule.at(again, Event::Client { client });
        if self.clients[client].paused_until > self.now {
            return Ok(());
        }
        while let Some(incoming) = self.clients[client].unread.pop_front() {
            self.read(client, incoming)?;
        }
        for stream in std::mem::take(&mut self.clients[client].left) {
            self.break_stream(stream);
        }
        self.close_session(client);
        self.keep_session(client);
        self.abandon_late_requests(client);
        self.create_request(client);
        let (sequential, others) = self.due_requests(client).into_iter().partition(reader::is_sequential);
        self.send_from(client, others);
        self.send_sequential_reads(client, sequential);
        self.keep_watching(client);
        Ok(())
    }

    pub(super) fn send_from(&mut self, client: usize, requests: Vec<Request>) {
        if requests.is_empty() {
            return;
        }
        let stream = match self.clients[client].stream {
            Some(stream) => stream,
            None => {
                let node = self.clients[client].target % self.nodes.len();
                let stream = self.connect(client, node);
                self.clients[client].stream = Some(stream);
                stream
            }
        };
        self.send_requests(stream, requests);
    }

    fn client_note(&mut self, client: usize, what: std::fmt::Arguments<'_>) {
        self.trace.line(self.now, Endpoint::Client(client), what);
    }

    /// Opens a session, or sends a keep-alive for the existing one.
    fn keep_session(&mut self, client: usize) {
        let now = self.now;
        let state = &mut self.clients[client];
        let max_wait = state.random.ms(400, 1_500);
        let body = match &state.session {
            None if state.opening.is_none_or(|(_, sent_at, _)| now.since(sent_at) > max_wait) => {
                if state.opening.is_some() {
                    state.switch_node();
                }
                let (tag, timeout) = (state.next_tag(), state.random.ms(1_000, 4_000));
                state.opening = Some((tag, now, timeout));
                // Names longer than 255 bytes are rejected.
                let name_bytes = state.random.pick(&[0, 0, 0, 0, 1, 255, 255, 256, 60_000]).unwrap_or(0);
                let client = "n".repeat(name_bytes);
                let open = session::Open { timeout_ms: timeout.as_millis() as u64, client };
                (tag, request::Body::Open(open))
            }
            Some(kept) => {
                let is_due = now.since(kept.refreshed_at) > kept.timeout / 4;
                let waits = state.keeping.is_some_and(|(_, sent_at)| now.since(sent_at) < kept.timeout / 4);
                if !is_due || waits {
                    return;
                }
                let session_id = kept.id.get();
                if state.keeping.is_some() {
                    state.switch_node();
                }
                let tag = state.next_tag();
                state.keeping = Some((tag, now));
                (tag, request::Body::KeepAlive(session::KeepAlive { session_id }))
            }
            None => return,
        };
        let (tag, body) = body;
        let text = format!("{body:?}");
        self.client_note(client, format_args!("sends {text:.200}"));
        self.send_from(client, vec![Request { tag, body: Some(body) }]);
    }

    /// Closes the session occasionally, regardless of requests in flight, without waiting for the reply.
    fn close_session(&mut self, client: usize) {
        let state = &mut self.clients[client];
        let Some(kept) = &state.session else { return };
        if self.faults_ended || !self.is_set_up || !state.random.one_in(WAKE_UPS_PER_SESSION) {
            return;
        }
        let session_id = kept.id.get();
        let body = Some(request::Body::Close(session::Close { session_id }));
        let tag = state.next_tag();
        self.client_note(client, format_args!("closes session {session_id}"));
        self.send_from(client, vec![Request { tag, body }]);
        self.end_session(client, self.now);
    }

    /// Abandons requests that take too long. Their outcome stays unknown.
    fn abandon_late_requests(&mut self, client: usize) {
        let now = self.now;
        let late = |pending: &Pending| pending.deadline <= now;
        let state = &mut self.clients[client];
        let tags: Vec<_> = state.pending.iter().filter(|(_, one)| late(one)).map(|(tag, _)| *tag).collect();
        for tag in tags {
            let Some(pending) = self.clients[client].pending.remove(&tag) else { continue };
            if pending.abandoned {
                self.count_fault(Fault::Abandon);
            }
            self.recorder.abandoned += 1;
            self.finish(client, pending, None);
        }
    }

    /// Creates the next request if it is due.
    fn create_request(&mut self, client: usize) {
        let (now, think_ms) = (self.now, self.plan.think_ms);
        let can_abandon = self.plan.has(Fault::Abandon) && !self.faults_ended;
        let (faults_ended, is_set_up) = (self.faults_ended, self.is_set_up);
        let state = &mut self.clients[client];
        let Some(kept) = &mut state.session else { return };
        if state.next_request > now || state.pending.len() >= IN_FLIGHT_MAX {
            return;
        }
        if !is_set_up && client != 0 {
            return;
        }
        let Some(request) = state.workload.next(&mut state.random, kept.id, is_set_up, faults_ended) else {
            return;
        };
        state.next_request = now + state.random.ms(1, think_ms);
        let request_id = request.is_in_session().then(|| {
            kept.last_sequence += 1;
            (kept.id, kept.last_sequence)
        });
        let session = kept.id;
        let abandoned = can_abandon && state.random.one_in(15);
        let max_wait = if abandoned { state.random.ms(1, 300) } else { state.random.ms(3_000, 12_000) };
        let input = request.input(session, kept.last_sequence);
        let pending = Pending {
            input,
            request,
            request_id,
            invoked_at: now,
            sent: 0,
            send_at: now,
            deadline: now + max_wait,
            seen_position: state.seen_position,
            abandoned,
        };
        let tag = state.next_tag();
        state.pending.insert(tag, pending);
    }

    /// The requests to send or retry now.
    fn due_requests(&mut self, client: usize) -> Vec<Request> {
        let now = self.now;
        let state = &mut self.clients[client];
        let acknowledged = state.session.as_ref().map_or(0, |kept| kept.acknowledged);
        let (seen, mut silent) = (state.seen, false);
        let mut requests = Vec::new();
        for (tag, pending) in &mut state.pending {
            if pending.send_at > now {
                continue;
            }
            pending.send_at = now + state.random.ms(400, 1_200);
            // Nothing prevents a second execution, so the outcome stays unknown.
            if pending.sent > 0 && matches!(pending.request, ClientRequest::WithoutSession(_)) {
                pending.deadline = now;
                continue;
            }
            // A request is sent only once on each connection.
            let is_sequential = pending.request.is_sequential();
            let stream = if is_sequential { state.reader } else { state.stream };
            if pending.sent > 0 && stream.is_some() {
                if state.is_stubborn && !state.random.one_in(6) {
                    continue;
                }
                silent |= !is_sequential;
            }
            pending.sent += 1;
            requests.push(pending.request.to_wire(*tag, pending.request_id, acknowledged, seen));
        }
        // Switch to another node if the current one does not reply.
        if silent {
            state.switch_node();
        }
        requests
    }

    /// Pauses a client, possibly for longer than its session timeout.
    pub(super) fn pause_client(&mut self) -> bool {
        let client = self.random.below((self.clients.len() + self.library_clients.len()) as u64) as usize;
        let until = self.now + self.random.ms(500, 9_000);
        let paused_until = match self.library_client(client) {
            Some(client) => &mut self.library_clients[client].paused_until,
            None => &mut self.clients[client].paused_until,
        };
        *paused_until = until.max(*paused_until);
        true
    }

    /// Completes the recording: open sessions, and requests that were never answered.
    pub(super) fn finish_recording(&mut self) {
        for client in 0..self.clients.len() {
            self.session_lost(client, None);
            let pending = std::mem::take(&mut self.clients[client].pending);
            for pending in pending.into_values() {
                self.finish(client, pending, None);
            }
            self.stop_watching(client);
        }
    }
}

impl Client {
    /// Connects to another node for the next request.
    fn switch_node(&mut self) {
        self.left.extend(self.stream.take());
        self.target = self.random.below(64) as usize;
    }

    /// Connects to the leader that the server returned, or to another node.
    fn redirect(&mut self, error: &WireError) {
        self.left.extend(self.stream.take());
        let hinted = error.leader.as_ref().and_then(|leader| node_at(&leader.client_address));
        self.target = hinted.unwrap_or_else(|| self.random.below(64) as usize);
    }
}
