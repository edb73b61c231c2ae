//! The session of a pipeline: opened by the first write, kept alive, and replaced after it has ended.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use synod_proto::session::v1 as wire;
use synod_proto::session::v1::request::Body;
use synod_types::{Monotonic, SessionId};

use super::{InFlight, Settings, WriteId};
use crate::clock::millis;
use crate::connection::backoff::Backoff;
use crate::ownership::session_liveness::SessionLiveness;

/// Maximum distance between the latest and the acknowledged sequence number. With every limit, the server keeps more
/// small results than this. If results are large, the window shrinks.
const AHEAD_MAX: u64 = 8_000;

/// The state of the session.
#[derive(Debug)]
pub(super) enum Session {
    /// No session. The next attempt to open one starts at `retry_at`.
    None { retry_at: Monotonic },
    /// The request to open a session was sent.
    Opening,
    /// The session is open, as far as the client knows.
    Open(Open),
}

impl Default for Session {
    fn default() -> Self {
        Self::None { retry_at: Monotonic::default() }
    }
}

/// An open session.
#[derive(Debug)]
pub(super) struct Open {
    pub(super) liveness: Arc<SessionLiveness>,
    last_sequence: u64,
    /// The sequence numbers of the pending writes.
    unanswered: BTreeSet<u64>,
    /// Maximum distance of a write from the acknowledged sequence number.
    window: u64,
    /// Number of writes that the server has executed since the window last changed.
    executed: u64,
    pause: Option<Pause>,
    keep_alive_due: Monotonic,
    keep_alive_in_flight: bool,
    close_in_flight: bool,
}

/// No writes are sent until this time, because the server had no capacity for one. The pause ends early when the client
/// can acknowledge more writes, because acknowledgments free space for results.
#[derive(Debug)]
struct Pause {
    until: Monotonic,
    /// The acknowledged sequence number when the pause started.
    floor: u64,
    /// Number of earlier pauses with the same acknowledged sequence number.
    earlier: u32,
}

impl Open {
    pub(super) fn new(session: SessionId, sent_at: Monotonic, settings: &Settings) -> Self {
        Self {
            liveness: Arc::new(SessionLiveness::new(session, settings.session_timeout, sent_at)),
            last_sequence: 0,
            unanswered: BTreeSet::new(),
            window: AHEAD_MAX,
            executed: 0,
            pause: None,
            keep_alive_due: sent_at + interval(settings.session_timeout),
            keep_alive_in_flight: false,
            close_in_flight: false,
        }
    }

    /// Assigns the next sequence number.
    pub(super) fn next_write_id(&mut self) -> WriteId {
        debug_assert!(self.has_room_for(self.next_sequence()), "a new write is outside of the window");
        self.last_sequence = self.next_sequence();
        self.unanswered.insert(self.last_sequence);
        WriteId { liveness: self.liveness.clone(), sequence: self.last_sequence }
    }

    /// A write is completed or abandoned: its sequence number will not be sent again.
    pub(super) fn settle(&mut self, sequence: u64) {
        self.unanswered.remove(&sequence);
    }

    /// All writes up to this sequence number are settled.
    pub(super) fn floor(&self) -> u64 {
        match self.unanswered.first() {
            Some(first) => first - 1,
            None => self.last_sequence,
        }
    }

    /// The sequence number of the next new write.
    pub(super) const fn next_sequence(&self) -> u64 {
        self.last_sequence + 1
    }

    /// Whether a write with this sequence number can be sent. The one that follows the acknowledged ones always can.
    pub(super) fn has_room_for(&self, sequence: u64) -> bool {
        debug_assert!((1..=AHEAD_MAX).contains(&self.window), "the window is {}", self.window);
        sequence.saturating_sub(self.floor()) <= self.window
    }

    /// The server had no capacity for a write, which was sent with this acknowledged sequence number: send fewer at a
    /// time.
    ///
    /// The window shrinks to the writes before the rejected one, but at most by half. Rejections of other writes that
    /// were even further ahead do not shrink it again.
    pub(super) fn overloaded(
        &mut self,
        now: Monotonic,
        sequence: u64,
        acknowledged: u64,
        backoff: &mut Backoff,
    ) {
        let distance = sequence.saturating_sub(acknowledged);
        if distance <= self.window {
            self.window = distance.saturating_sub(1).max(self.window / 2).max(1);
            self.executed = 0;
        }
        let floor = self.floor();
        // The next attempt acknowledges more writes than the rejected one, so it does not have to wait.
        if acknowledged < floor || self.is_paused(now) {
            return;
        }
        let earlier = match &self.pause {
            Some(last) if last.floor == floor => last.earlier.saturating_add(1),
            _ => 0,
        };
        self.pause = Some(Pause { until: now + backoff.after(earlier), floor, earlier });
    }

    /// Whether the client sends fewer writes at a time, because the server had no capacity for one.
    pub(super) const fn is_throttled(&self) -> bool {
        self.window < AHEAD_MAX
    }

    /// The server has executed a write. After a full window of them, send more at a time.
    pub(super) fn executed(&mut self) {
        self.executed += 1;
        if self.executed >= self.window {
            self.executed = 0;
            self.window = AHEAD_MAX.min(self.window + 1 + self.window / 8);
        }
    }

    /// Until when no writes are sent, unless the client can acknowledge more of them before.
    pub(super) fn paused_until(&self) -> Option<Monotonic> {
        self.pause.as_ref().filter(|pause| pause.floor == self.floor()).map(|pause| pause.until)
    }

    pub(super) fn is_paused(&self, now: Monotonic) -> bool {
        self.paused_until().is_some_and(|until| now < until)
    }

    /// The server answered a keep-alive that was sent at `sent_at`.
    pub(super) fn kept_alive(&mut self, sent_at: Monotonic) {
        self.keep_alive_in_flight = false;
        self.liveness.confirm(sent_at);
    }

    /// A keep-alive failed for a reason that does not concern the session.
    pub(super) const fn not_kept_alive(&mut self, try_again_at: Monotonic) {
        self.keep_alive_in_flight = false;
        self.keep_alive_due = try_again_at;
    }
}

/// The interval between keep-alives.
fn interval(timeout: Duration) -> Duration {
    timeout / 4
}

impl Session {
    pub(super) const fn open(&self) -> Option<&Open> {
        match self {
            Self::Open(open) => Some(open),
            _ => None,
        }
    }

    pub(super) const fn open_mut(&mut self) -> Option<&mut Open> {
        match self {
            Self::Open(open) => Some(open),
            _ => None,
        }
    }

    /// The ID of the open session.
    pub(super) fn id(&self) -> Option<SessionId> {
        Some(self.open()?.liveness.session())
    }

    /// The open session, if it has this ID. Replies and writes can belong to an earlier one.
    pub(super) fn open_as(&mut self, id: SessionId) -> Option<&mut Open> {
        self.open_mut().filter(|open| open.liveness.session() == id)
    }

    /// The stream was lost. The server might not have received the requests on it.
    pub(super) fn disconnected(&mut self) {
        match self {
            Self::None { .. } => {}
            // If the server opened the session, it expires, because no client knows its ID.
            Self::Opening => *self = Self::default(),
            Self::Open(open) => {
                open.keep_alive_in_flight = false;
                open.close_in_flight = false;
            }
        }
    }

    /// Sends a keep-alive immediately, because a new stream should first confirm the session.
    pub(super) const fn keep_alive_now(&mut self, now: Monotonic) {
        if let Self::Open(open) = self {
            open.keep_alive_due = now;
        }
    }

    /// Whether a keep-alive can be sent.
    pub(super) const fn can_probe(&self) -> bool {
        matches!(self, Self::Open(open) if !open.keep_alive_in_flight)
    }

    /// When the next session request is due.
    pub(super) fn deadline(&self, is_wanted: bool) -> Option<Monotonic> {
        match self {
            Self::None { retry_at } => is_wanted.then_some(*retry_at),
            Self::Open(open) if !open.keep_alive_in_flight => Some(open.keep_alive_due),
            _ => None,
        }
    }

    /// Whether a session request is due now.
    pub(super) fn has_request(&self, now: Monotonic, is_wanted: bool, wants_to_end: bool) -> bool {
        let is_due = self.deadline(is_wanted).is_some_and(|at| at <= now);
        let must_close = wants_to_end && matches!(self, Self::Open(open) if !open.close_in_flight);
        is_due || must_close
    }

    /// The next session request: open, keep-alive or close.
    pub(super) fn next_request(
        &mut self,
        now: Monotonic,
        is_wanted: bool,
        wants_to_end: bool,
        settings: &Settings,
    ) -> Option<(Body, InFlight)> {
        if !self.has_request(now, is_wanted, wants_to_end) {
            return None;
        }
        match self {
            Self::None { .. } => {
                *self = Self::Opening;
                let timeout_ms = millis(settings.session_timeout);
                let open = wire::Open { timeout_ms, client: settings.client_name.clone() };
                Some((Body::Open(open), InFlight::Open { sent_at: now }))
            }
            Self::Opening => None,
            Self::Open(open) => {
                let session = open.liveness.session();
                let session_id = session.get();
                if wants_to_end {
                    open.close_in_flight = true;
                    // No keep-alive follows the close.
                    open.keep_alive_in_flight = true;
                    return Some((Body::Close(wire::Close { session_id }), InFlight::Close));
                }
                open.keep_alive_in_flight = true;
                open.keep_alive_due = now + interval(settings.session_timeout);
                let keep_alive = wire::KeepAlive { session_id };
                Some((Body::KeepAlive(keep_alive), InFlight::KeepAlive { session, sent_at: now }))
            }
        }
    }
}
