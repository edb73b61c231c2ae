//! Session deadlines of the leader. They are not replicated.
//!
//! The clock of these deadlines stops while the process is paused. After a pause, keep-alives can be waiting in the
//! sockets: the leader must not expire their sessions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_types::{Monotonic, SessionId};

/// A longer time between two calls means that the process was paused.
const PAUSE: Duration = Duration::from_secs(1);

/// A replica asks to be called at least this often, even if nothing is due. So a longer time between two calls is never
/// normal, whatever its options are.
pub(crate) const CALL_INTERVAL_MAX: Duration = Duration::from_millis(500);

/// A clock that stops while the process is paused.
#[derive(Debug, Default)]
pub(crate) struct ActiveClock {
    last: Option<Monotonic>,
    active: Duration,
    paused: Duration,
}

impl ActiveClock {
    /// Advances the clock to `now`.
    pub(crate) fn advance(&mut self, now: Monotonic) {
        let passed = self.last.map_or(Duration::ZERO, |last| now.since(last));
        self.active += passed.min(PAUSE);
        self.paused += passed.saturating_sub(PAUSE);
        self.last = Some(now);
    }

    /// How long the process has been running.
    pub(crate) const fn now(&self) -> Duration {
        self.active
    }

    /// The time that this clock has not counted.
    pub(crate) const fn paused(&self) -> Duration {
        self.paused
    }
}

/// The result of a keep-alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Renewal {
    /// The session has its full timeout again.
    Renewed,
    /// The leader has proposed to close the session; the outcome is still unknown.
    Closing,
    /// The session is closed or never existed.
    NotFound,
}

/// The deadlines of all open sessions, measured with the [`ActiveClock`].
#[derive(Debug, Default)]
pub(crate) struct Expiry {
    deadlines: BTreeMap<SessionId, (Duration, Duration)>,
    order: BTreeSet<(Duration, SessionId)>,
    /// Sessions that the leader has proposed to close. A keep-alive no longer renews them.
    closing: BTreeSet<SessionId>,
}

impl Expiry {
    /// Starts the full timeout of a session.
    pub(crate) fn grant(&mut self, session: SessionId, timeout: Duration, now: Duration) {
        self.remove(session);
        self.deadlines.insert(session, (now + timeout, timeout));
        self.order.insert((now + timeout, session));
    }

    /// Restarts the full timeout of a session, if it is open.
    pub(crate) fn renew(&mut self, session: SessionId, now: Duration) -> Renewal {
        match self.deadlines.get(&session) {
            None => Renewal::NotFound,
            Some(_) if self.closing.contains(&session) => Renewal::Closing,
            Some((_, timeout)) => {
                self.grant(session, *timeout, now);
                Renewal::Renewed
            }
        }
    }

    /// Schedules a close that could not be proposed for another attempt at `at`. Keep-alives still do not renew the
    /// session.
    pub(crate) fn retry(&mut self, session: SessionId, at: Duration) {
        if let Some((deadline, _)) = self.deadlines.get_mut(&session) {
            self.order.remove(&(*deadline, session));
            *deadline = at;
            self.order.insert((at, session));
        }
    }

    /// Removes a session.
    pub(crate) fn remove(&mut self, session: SessionId) {
        if let Some((deadline, _)) = self.deadlines.remove(&session) {
            self.order.remove(&(deadline, session));
        }
        self.closing.remove(&session);
    }

    /// Takes up to `max` expired sessions. Each session is returned once.
    pub(crate) fn take_due(&mut self, now: Duration, max: usize) -> Vec<SessionId> {
        let due: Vec<_> =
            self.order.iter().take_while(|(deadline, _)| *deadline <= now).take(max).copied().collect();
        for entry in &due {
            self.order.remove(entry);
            self.closing.insert(entry.1);
        }
        due.into_iter().map(|(_, session)| session).collect()
    }

    /// When the next session expires.
    pub(crate) fn next(&self) -> Option<Duration> {
        self.order.first().map(|(deadline, _)| *deadline)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const SESSION: SessionId = SessionId(7);

    #[test]
    fn active_clock_stops_during_pause() {
        let mut clock = ActiveClock::default();
        let start = Monotonic::from_nanos(5);
        clock.advance(start);
        clock.advance(start + SECOND / 2);
        clock.advance(start + SECOND * 60);
        assert_eq!(clock.now(), SECOND / 2 + PAUSE);
    }

    #[test]
    fn session_expires_once_and_not_early() {
        let mut expiry = Expiry::default();
        expiry.grant(SESSION, SECOND, SECOND);
        assert!(expiry.take_due(SECOND * 2 - Duration::from_nanos(1), 10).is_empty());
        assert_eq!(expiry.renew(SESSION, SECOND * 2), Renewal::Renewed);
        assert!(expiry.take_due(SECOND * 2, 10).is_empty());
        assert_eq!(expiry.take_due(SECOND * 3, 10), [SESSION]);
        assert!(expiry.take_due(SECOND * 9, 10).is_empty());
        assert_eq!(expiry.renew(SESSION, SECOND * 3), Renewal::Closing);
        expiry.retry(SESSION, SECOND * 4);
        assert_eq!(expiry.renew(SESSION, SECOND * 4), Renewal::Closing);
        assert_eq!(expiry.take_due(SECOND * 4, 10), [SESSION], "a rejected close is proposed again");
        expiry.remove(SESSION);
        assert_eq!(expiry.renew(SESSION, SECOND * 3), Renewal::NotFound);
    }
}
