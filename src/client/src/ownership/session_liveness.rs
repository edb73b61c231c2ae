//! Client-side estimate of whether a session is still alive.
//!
//! The server ends a session one timeout after the last keep-alive that it answered, or later. The client counts from
//! the time at which it *sent* that keep-alive, which is earlier, and treats the session as lost after 90% of the
//! timeout. It therefore gives up locks before the server can grant them to another client, provided that the two
//! clocks run at the same speed within 10%.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use synod_types::{Monotonic, SessionId};
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

use crate::ownership::Validity;

/// The liveness of one session, shared by the connection and everything that depends on the session.
#[derive(Debug)]
pub(crate) struct SessionLiveness {
    session: SessionId,
    timeout: Duration,
    /// When the last confirmed keep-alive was sent, in nanoseconds of the monotonic clock.
    confirmed: AtomicU64,
    ended: AtomicBool,
    changed: Notify,
}

impl SessionLiveness {
    /// A session that was opened by a request sent at `sent_at`.
    pub(crate) fn new(session: SessionId, timeout: Duration, sent_at: Monotonic) -> Self {
        let confirmed = AtomicU64::new(sent_at.as_nanos());
        Self { session, timeout, confirmed, ended: AtomicBool::new(false), changed: Notify::new() }
    }

    /// The session ID.
    pub(crate) const fn session(&self) -> SessionId {
        self.session
    }

    /// The server answered a keep-alive that was sent at `sent_at`.
    pub(crate) fn confirm(&self, sent_at: Monotonic) {
        self.confirmed.fetch_max(sent_at.as_nanos(), Ordering::AcqRel);
        self.changed.notify_waiters();
    }

    /// The server reported that the session has ended.
    pub(crate) fn end(&self) {
        self.ended.store(true, Ordering::Release);
        self.changed.notify_waiters();
    }

    /// Whether the server reported that the session has ended.
    pub(crate) fn has_ended(&self) -> bool {
        self.ended.load(Ordering::Acquire)
    }

    /// The period for which the session is known to be alive.
    pub(crate) fn validity(&self) -> Validity {
        let confirmed = Monotonic::from_nanos(self.confirmed.load(Ordering::Acquire));
        Validity::new(confirmed + self.timeout, self.timeout)
    }

    /// Resolves at the next confirmation or at the end of the session. Call this before reading the state, or a change
    /// can be missed.
    pub(crate) fn changed(&self) -> Notified<'_> {
        self.changed.notified()
    }
}
