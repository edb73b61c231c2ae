//! The requests of a client to one partition: queues, sequence numbers and retries, without any I/O.
//!
//! ```text
//!   submit ─▶ queued ──next_frame──▶ in flight ──receive──▶ answered
//!               ▲                       │
//!               ├── retry later ◀───────┤  no quorum, overloaded
//!               └── at once, in order ◀─┘  not the leader, connection lost
//! ```
//!
//! Invariants:
//! - A write keeps its session and sequence number for as long as it might have been executed under them. It is
//!   therefore executed at most once, however often it is sent.
//! - The client acknowledges the greatest sequence number up to which no write is pending. **Abandoned** writes, which
//!   timed out or whose caller stopped waiting, do not hold this number back. They are never sent again. Once a later
//!   write has succeeded that was sent when no earlier one was pending, the server rejects delayed copies of them. An
//!   abandoned write has therefore been executed by then, or never will be.
//! - When a session ends, a write that might have been executed under it fails as ambiguous. A write that was certainly
//!   not executed continues under the next session.
//! - After the server had no capacity for a write, the client sends fewer writes at a time. It sends the rejected write
//!   again when it can acknowledge more writes, which frees space for results, or else after an increasing delay.
//!   A write that waits for this until it can no longer succeed fails early, so that the next one can.
//! - A server also seems silent while a large frame crosses a slow network. For a while after a long silence, the client
//!   therefore waits longer, sends small frames, and gives keep-alives frames of their own.
//! - Queues are bounded. So are the unanswered requests on the stream, and the distance between the latest and the
//!   acknowledged sequence number.
//!
//! Connections, tasks and clocks do not belong here: [`link`](super::link) drives the pipeline.

mod backlog;
mod replies;
mod request;
mod sending;
mod session;
mod watches;

#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;

pub(crate) use request::{Answer, Request, RequestId, SessionScope, Work};
pub(crate) use watches::{WatchItem, WatchRequest};

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use synod_proto::types::v1::LeaderHint;
use synod_types::{ErrorCode, Monotonic, REQUEST_BYTES_MAX, Reason, SessionId};
use tokio::sync::oneshot;

use self::backlog::Backlog;
use self::session::{Open, Session};
use self::watches::Watches;
use crate::connection::backoff::Backoff;
use crate::error::{Error, Result};
use crate::ownership::session_liveness::SessionLiveness;
use crate::partition::leader_poll::FIRST_QUESTION;

/// Maximum number of pending requests, queued or in flight. More are rejected.
const PENDING_MAX: usize = 100_000;

/// Matches a reply to its request on the stream. Each attempt of a request has a new one.
type Tag = u64;

/// Settings of a pipeline.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    /// How long a session lives after its last keep-alive.
    pub(crate) session_timeout: Duration,
    /// How long a server can be silent while requests are in flight before the client tries another one.
    pub(crate) stall_timeout: Duration,
    /// The stall timeout while the network seems slow.
    pub(crate) slow_stall_timeout: Duration,
    /// The name of the client in server logs.
    pub(crate) client_name: String,
}

impl Settings {
    pub(crate) fn new(session_timeout: Duration, stall_timeout: Duration, client_name: String) -> Self {
        // When a silence begins, the last keep-alive can be a quarter of the session timeout old.
        let slow_stall_timeout = (3 * stall_timeout).min(session_timeout * 3 / 5);
        Self { session_timeout, stall_timeout, slow_stall_timeout, client_name }
    }

    /// The settings with a stall timeout that never grows.
    pub(crate) fn with_fixed_stall_timeout(&self, stall_timeout: Duration) -> Self {
        Self { stall_timeout, slow_stall_timeout: stall_timeout, ..self.clone() }
    }
}

/// A request without a response.
#[derive(Debug)]
struct Pending {
    work: Work,
    /// The last tick before it was submitted.
    since: Monotonic,
    deadline: Option<Monotonic>,
    answer: Option<oneshot::Sender<Result<Answer>>>,
    trace_id: Option<Box<[u8; 16]>>,
    /// The identity under which a write was first sent.
    write_id: Option<WriteId>,
    /// The acknowledged sequence number that the last attempt of a write carried.
    acknowledged: u64,
    in_flight: bool,
    /// Whether a write might have been executed: it was sent under its identity, and no server has rejected it.
    uncertain: bool,
    /// How often the request has waited in `later`. The delay grows with it.
    tries: u32,
    /// The last error of this request.
    problem: Option<Error>,
}

impl Pending {
    /// The place of this write in the queue.
    fn queued_write(&self, id: RequestId) -> QueuedWrite {
        match &self.write_id {
            Some(write_id) => {
                QueuedWrite::Again { session: write_id.session(), sequence: write_id.sequence, id }
            }
            None => QueuedWrite::New(id),
        }
    }

    fn may_have_happened(&self) -> bool {
        matches!(self.work, Work::Write { .. }) && (self.uncertain || self.in_flight)
    }
}

/// Identifies a write on the server: its session and sequence number.
#[derive(Debug)]
struct WriteId {
    liveness: Arc<SessionLiveness>,
    sequence: u64,
}

impl WriteId {
    fn session(&self) -> SessionId {
        self.liveness.session()
    }
}

/// A queued write. Writes that were sent before come first, in the order of their sequence numbers, because the server
/// can always accept the one that follows the acknowledged ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum QueuedWrite {
    Again { session: SessionId, sequence: u64, id: RequestId },
    New(RequestId),
}

impl QueuedWrite {
    const fn id(self) -> RequestId {
        match self {
            Self::Again { id, .. } | Self::New(id) => id,
        }
    }
}

/// The meaning of a tag on the stream. The tag of an abandoned request stays in use until the response arrives.
#[derive(Debug, PartialEq)]
enum InFlight {
    Request(RequestId),
    Watch(RequestId),
    CancelWatch,
    Open { sent_at: Monotonic },
    KeepAlive { session: SessionId, sent_at: Monotonic },
    Close,
    Search,
}

/// The requests of one client to one partition.
#[derive(Debug)]
pub(crate) struct Pipeline {
    settings: Settings,
    /// The greatest command index seen in a response or event of the partition, on any stream.
    seen: Arc<AtomicU64>,
    backoff: Backoff,
    session: Session,
    /// Every request that has not finished. It is in exactly one of `writes`, `reads`, `later` and `in_flight`. These can also
    /// have finished requests, which are skipped when their turn comes.
    pending: HashMap<RequestId, Pending>,
    writes: BTreeSet<QueuedWrite>,
    backlog: Backlog,
    reads: VecDeque<RequestId>,
    /// Requests that wait before their next attempt.
    later: BTreeSet<(Monotonic, RequestId)>,
    deadlines: BTreeSet<(Monotonic, RequestId)>,
    watches: Watches,
    in_flight: HashMap<Tag, InFlight>,
    last_tag: Tag,
    last_tick: Monotonic,
    connected: bool,
    /// Since when the server has been silent while requests are in flight.
    silent_since: Option<Monotonic>,
    /// Until when the network seems slow.
    slow_until: Monotonic,
    redirect: Option<Redirect>,
    /// The last problem of the connection or the session.
    problem: Option<Error>,
    is_closing: bool,
    /// Whether the pipeline looks for a leader, even without requests.
    is_searching: bool,
    /// Whether the request for that is in flight.
    has_asked: bool,
}

/// A replica reported that it is not the leader.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Redirect {
    /// The leader, if the replica knows it.
    pub(crate) leader: Option<LeaderHint>,
}

impl Pipeline {
    pub(crate) fn new(settings: Settings, seen: Arc<AtomicU64>, seed: u64) -> Self {
        Self {
            settings,
            seen,
            backoff: Backoff::new(Duration::from_millis(10), Duration::from_millis(500), seed),
            session: Session::default(),
            pending: HashMap::new(),
            writes: BTreeSet::new(),
            backlog: Backlog::default(),
            reads: VecDeque::new(),
            later: BTreeSet::new(),
            deadlines: BTreeSet::new(),
            watches: Watches::default(),
            in_flight: HashMap::new(),
            last_tag: 0,
            last_tick: Monotonic::default(),
            connected: false,
            silent_since: None,
            slow_until: Monotonic::default(),
            redirect: None,
            problem: None,
            is_closing: false,
            is_searching: false,
            has_asked: false,
        }
    }

    /// Accepts a request.
    pub(crate) fn submit(&mut self, request: Request) {
        let Request { id, mut work, deadline, answer, trace_id } = request;
        if let Err(error) = self.admit(&mut work) {
            return respond(answer, Err(error));
        }
        if let Some(deadline) = deadline {
            self.deadlines.insert((deadline, id));
        }
        let pending = Pending {
            work,
            since: self.last_tick,
            deadline,
            answer,
            trace_id,
            write_id: None,
            acknowledged: 0,
            in_flight: false,
            uncertain: false,
            tries: 0,
            problem: None,
        };
        let previous = self.pending.insert(id, pending);
        debug_assert!(previous.is_none(), "two requests have the ID {id}");
        self.queue(id);
    }

    /// Checks the limits, and binds a write for the current session to that session.
    fn admit(&self, work: &mut Work) -> Result<()> {
        if self.is_closing {
            return Err(Error::closed());
        }
        if self.pending.len() >= PENDING_MAX {
            let message = format!("too many pending requests to this partition: at most {PENDING_MAX}");
            return Err(Reason::TooManyRequests.error(message).into());
        }
        let (Work::Write { command: payload, .. } | Work::Read { query: payload, .. }) = work;
        // A larger payload would break the stream for all other requests.
        if payload.len() as u64 > REQUEST_BYTES_MAX {
            let message = format!("{} bytes, at most {REQUEST_BYTES_MAX} are allowed", payload.len());
            return Err(Reason::RequestTooLarge.error(message).into());
        }
        let Work::Write { scope, .. } = work else { return Ok(()) };
        match (*scope, self.session.id()) {
            (SessionScope::Any, _) => Ok(()),
            (SessionScope::Only(session), Some(current)) if session == current => Ok(()),
            (SessionScope::Current, Some(current)) => {
                *scope = SessionScope::Only(current);
                Ok(())
            }
            (SessionScope::Only(_) | SessionScope::Current, _) => Err(session_over()),
        }
    }

    /// The caller has stopped waiting for a request.
    pub(crate) fn abandon(&mut self, id: RequestId) {
        self.finish(id, Err(Error::new(ErrorCode::Cancelled, "the caller stopped waiting")));
    }

    /// A stream to a replica was opened. Nothing was sent on it yet.
    pub(crate) fn connected(&mut self, now: Monotonic) {
        debug_assert!(self.in_flight.is_empty(), "a tag of the previous stream is still in use");
        self.connected = true;
        self.redirect = None;
        self.silent_since = None;
        self.session.keep_alive_now(now);
    }

    /// The stream was lost, or could not be opened. Requests in flight are sent again in the same order.
    pub(crate) fn disconnected(&mut self, problem: Option<Error>) {
        self.connected = false;
        self.has_asked = false;
        self.end_silence(self.last_tick);
        if problem.is_some() {
            self.problem = problem;
        }
        self.backlog = Backlog::default();
        self.watches.disconnected();
        self.session.disconnected();
        let mut again: Vec<_> = self
            .in_flight
            .drain()
            .filter_map(|(_, what)| match what {
                InFlight::Request(id) => Some(id),
                _ => None,
            })
            .collect();
        // The latest request comes first, because each read goes to the front of its queue.
        again.sort_unstable_by_key(|id| std::cmp::Reverse(*id));
        for id in again {
            let Some(pending) = self.pending.get_mut(&id) else { continue };
            debug_assert!(pending.in_flight, "request {id} has a tag, but is queued");
            pending.in_flight = false;
            match pending.work {
                Work::Write { .. } => {
                    // The server might have executed the write, and only the reply is lost.
                    pending.uncertain = true;
                    self.queue(id);
                    self.fail_if_session_over(id);
                }
                Work::Read { .. } => self.reads.push_front(id),
            }
        }
    }

    /// The redirect that a replica has sent since the stream was opened, if any.
    pub(crate) const fn redirect(&mut self) -> Option<Redirect> {
        self.redirect.take()
    }

    /// Whether the server has been silent for too long while requests are in flight.
    pub(crate) fn is_stalled(&self, now: Monotonic) -> bool {
        self.stalls_at().is_some_and(|stall| stall <= now)
    }

    /// Since when the server has been silent while requests are in flight.
    pub(crate) const fn silent_since(&self) -> Option<Monotonic> {
        self.silent_since
    }

    fn stalls_at(&self) -> Option<Monotonic> {
        let since = self.silent_since?;
        let is_slow = since < self.slow_until;
        let timeout = if is_slow { self.settings.slow_stall_timeout } else { self.settings.stall_timeout };
        Some(since + timeout)
    }

    fn end_silence(&mut self, now: Monotonic) {
        let Some(since) = self.silent_since.take() else { return };
        // A large frame on a slow network can explain so long a silence. With the same timeout, it would never get through.
        if since + self.settings.stall_timeout <= now {
            self.slow_until = now + self.settings.slow_stall_timeout;
        }
    }

    /// When a keep-alive tests a silent server. Its reply shows that a write only takes long, before the client asks other replicas.
    fn probes_at(&self) -> Option<Monotonic> {
        let since = self.silent_since?;
        if !self.session.can_probe() {
            return None;
        }
        Some(since + self.settings.stall_timeout.min(FIRST_QUESTION) / 2)
    }

    /// Looks for a leader until one has confirmed its leadership.
    pub(crate) const fn search(&mut self) {
        self.is_searching = true;
    }

    pub(crate) const fn is_searching(&self) -> bool {
        self.is_searching
    }

    /// Whether there is any work that needs a stream.
    pub(crate) fn needs_connection(&self) -> bool {
        self.is_searching
            || !self.pending.is_empty()
            || !self.watches.is_empty()
            || self.session.open().is_some()
    }

    /// The liveness of the open session.
    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn live_session(&self) -> Option<&SessionLiveness> {
        self.session.open().map(|open| &*open.liveness)
    }

    /// Rejects further requests. Pending requests are completed, then the session is closed.
    pub(crate) fn close(&mut self) {
        self.is_closing = true;
    }

    /// Whether everything is completed after [`Pipeline::close`].
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closing && self.pending.is_empty() && matches!(self.session, Session::None { .. })
    }

    /// Fails all pending requests, because nothing more will be sent.
    pub(crate) fn give_up(&mut self) {
        self.fail_requests(&Error::closed(), |_| true);
    }

    /// Fails all pending requests and all watches.
    pub(crate) fn fail_all(&mut self, error: &Error) {
        self.fail_requests(error, |_| true);
        self.watches.fail_all(error);
    }

    /// Fails the requests that a caller waits for. The session, the watches and the cleanups continue.
    pub(crate) fn fail_awaited(&mut self, error: &Error) {
        self.fail_requests(error, |pending| pending.answer.is_some());
    }

    fn fail_requests(&mut self, error: &Error, fails: fn(&Pending) -> bool) {
        let mut failed = Vec::new();
        for (&id, pending) in &self.pending {
            if fails(pending) {
                let error = error.clone();
                failed.push((id, if pending.may_have_happened() { error.into_ambiguous() } else { error }));
            }
        }
        for (id, error) in failed {
            self.finish(id, Err(error));
        }
    }

    /// Handles expired deadlines and due retries. Call this before [`Pipeline::wants_to_send`].
    pub(crate) fn tick(&mut self, now: Monotonic) {
        self.last_tick = now;
        while let Some((at, id)) = self.deadlines.first().copied()
            && at <= now
        {
            self.deadlines.pop_first();
            self.time_out(id);
        }
        while let Some((at, id)) = self.later.first().copied()
            && at <= now
        {
            self.later.pop_first();
            self.queue(id);
        }
        if self.probes_at().is_some_and(|at| at <= now) {
            self.session.keep_alive_now(now);
        }
        self.prune_queues(now);
    }

    /// Removes the finished requests at the front of the queues, which must not look like work. Also fails the writes there that
    /// can no longer succeed.
    fn prune_queues(&mut self, now: Monotonic) {
        while let Some(first) = self.writes.first() {
            let id = first.id();
            if let Some(pending) = self.pending.get(&id)
                && !self.is_too_late(pending, now)
            {
                break;
            }
            self.writes.pop_first();
            if let Some(pending) = self.pending.get_mut(&id) {
                pending.problem.get_or_insert_with(overloaded);
                self.time_out(id);
            }
        }
        while let Some(id) = self.reads.front()
            && !self.pending.contains_key(id)
        {
            self.reads.pop_front();
        }
    }

    /// When [`Pipeline::tick`], [`Pipeline::is_stalled`] or [`Pipeline::next_frame`] will have new work because of the
    /// time.
    pub(crate) fn deadline(&self, now: Monotonic) -> Option<Monotonic> {
        let first = |set: &BTreeSet<(Monotonic, RequestId)>| set.first().map(|(at, _)| *at);
        // A session request that is already due waits for capacity on the stream, not for time.
        let session = self.session.deadline(!self.writes.is_empty());
        let session = session.filter(|at| self.connected && *at > now);
        let pause = self.session.open().and_then(Open::paused_until).filter(|at| *at > now);
        let probe = self.probes_at().filter(|at| *at > now);
        let times = [first(&self.deadlines), first(&self.later), session, pause, probe, self.stalls_at()];
        times.into_iter().flatten().min()
    }

    /// Whether a queued write would probably get its reply after its deadline.
    fn is_too_late(&self, write: &Pending, now: Monotonic) -> bool {
        // Without a request in flight, nothing would correct the estimate.
        if self.in_flight.is_empty() {
            return false;
        }
        let Some(deadline) = write.deadline else { return false };
        self.backlog.is_too_late(write.since, deadline, now)
    }

    fn time_out(&mut self, id: RequestId) {
        let Some(pending) = self.pending.get(&id) else { return };
        let problem = match &pending.problem {
            Some(own) if own.code() != ErrorCode::NotLeader => Some(own),
            // A redirect does not explain why the leader cannot be reached.
            redirect => self.problem.as_ref().or(redirect.as_ref()),
        };
        let because = problem.map(|problem| format!(": {problem}")).unwrap_or_default();
        let error = if pending.may_have_happened() {
            let message = format!("no response in time, the write might have been executed{because}");
            Error::ambiguous(ErrorCode::Timeout, message)
        } else {
            let code = match problem.map(Error::code) {
                Some(ErrorCode::ResourceExhausted) => ErrorCode::ResourceExhausted,
                _ => ErrorCode::Timeout,
            };
            Error::new(code, format!("no response in time, nothing was written{because}"))
        };
        self.finish(id, Err(error));
    }

    /// Queues a request to be sent.
    fn queue(&mut self, id: RequestId) {
        let Some(pending) = self.pending.get(&id) else { return };
        debug_assert!(!pending.in_flight, "request {id} is queued while it is in flight");
        match &pending.work {
            Work::Write { .. } => {
                self.writes.insert(pending.queued_write(id));
            }
            Work::Read { .. } => self.reads.push_back(id),
        }
    }

    /// Completes a request. Its sequence number is never sent again.
    fn finish(&mut self, id: RequestId, outcome: Result<Answer>) {
        let Some(pending) = self.pending.remove(&id) else { return };
        if let Some(deadline) = pending.deadline {
            self.deadlines.remove(&(deadline, id));
        }
        debug_assert!(self.deadlines.len() <= self.pending.len(), "a finished request has a deadline");
        // The next write acknowledges this one, so that the server can forget its result.
        if let Some(write_id) = &pending.write_id
            && let Some(open) = self.session.open_as(write_id.session())
        {
            open.settle(write_id.sequence);
        }
        respond(pending.answer, outcome);
    }
}

fn overloaded() -> Error {
    Reason::TooManyRequests.error("the partition is overloaded: write less, or try again later").into()
}

fn session_over() -> Error {
    Error::new(ErrorCode::SessionNotFound, "the session was closed or has expired")
}

fn respond(answer: Option<oneshot::Sender<Result<Answer>>>, outcome: Result<Answer>) {
    if let Some(answer) = answer {
        // The caller might have stopped waiting at this moment.
        let _ = answer.send(outcome);
    }
}
