//! Ownership of a lock or candidacy, as its client sees it: held, unconfirmed or lost.
//!
//! The state is computed from the clock on every read, so it is correct even right after the process was paused. Only
//! notifications of changes depend on a running task. `Lost` is final.

pub(crate) mod latest_owners;
pub(crate) mod session_liveness;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use synod_types::Monotonic;
use tokio::sync::watch;

use crate::clock;
use crate::ownership::session_liveness::SessionLiveness;

/// Whether a client still owns a lock or a candidacy.
///
/// The client computes this from its own clock and the last confirmation by the server. If it loses contact with the
/// server, it reports `Lost` before the server can grant the lock to another client, provided that the two clocks run
/// at the same speed within 10%.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Ownership {
    /// Owned: the server confirmed it recently.
    Held,
    /// Still owned, but the server has not confirmed it for half of the session timeout or lease. Finish or pause work
    /// that is not protected by a fencing token.
    Unconfirmed,
    /// No longer owned, or possibly not for much longer. Final: acquire the lock or enter the election again.
    Lost,
}

/// Why a lock or a candidacy was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Loss {
    /// The server did not confirm the ownership in time. It might still count the lock as held for a moment.
    Unconfirmed,
    /// The lease expired.
    LeaseExpired,
    /// The session was closed or expired.
    SessionEnded,
    /// An administrator released the lock or evicted the candidate, or the primitive was deleted.
    Forced,
    /// The owner released the lock or withdrew the candidate.
    Released,
    /// The program acquired the lock again with the same request ID, or entered the candidate again. The new guard or candidacy
    /// counts.
    Replaced,
}

/// The period for which the server has guaranteed a session or a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Validity {
    end: Monotonic,
    length: Duration,
}

impl Validity {
    /// A period of `length` that ends at `end`.
    pub(crate) const fn new(end: Monotonic, length: Duration) -> Self {
        Self { end, length }
    }

    fn unconfirmed_at(self) -> Monotonic {
        self.end - self.length / 2
    }

    /// When the client gives up, before the server does.
    pub(crate) fn lost_at(self) -> Monotonic {
        self.end - self.length / 10
    }
}

/// A lease, renewed independently of the session.
#[derive(Debug)]
pub(crate) struct Lease {
    length: Duration,
    ends: AtomicU64,
}

impl Lease {
    /// A lease of `length` that ends at `end`.
    pub(crate) const fn new(end: Monotonic, length: Duration) -> Self {
        Self { length, ends: AtomicU64::new(end.as_nanos()) }
    }

    /// The full length.
    pub(crate) const fn length(&self) -> Duration {
        self.length
    }

    /// When to renew the lease: after a third of its length.
    pub(crate) fn renews_at(&self) -> Monotonic {
        self.validity().end - self.length / 3 * 2
    }

    /// Extends the lease: a renewal that was sent at `sent_at` succeeded.
    fn renewed(&self, sent_at: Monotonic) {
        self.ends.fetch_max((sent_at + self.length).as_nanos(), Ordering::AcqRel);
    }

    fn validity(&self) -> Validity {
        Validity::new(Monotonic::from_nanos(self.ends.load(Ordering::Acquire)), self.length)
    }
}

/// Tracks something that is bound to a session, and optionally to a lease. It is lost when the first of the two ends.
#[derive(Debug)]
pub(crate) struct OwnershipTracker {
    liveness: Arc<SessionLiveness>,
    lease: Option<Lease>,
    loss: OnceLock<Loss>,
    state: watch::Sender<Ownership>,
}

impl OwnershipTracker {
    pub(crate) fn new(liveness: Arc<SessionLiveness>, lease: Option<Lease>) -> Self {
        Self { liveness, lease, loss: OnceLock::new(), state: watch::Sender::new(Ownership::Held) }
    }

    pub(crate) fn liveness(&self) -> &Arc<SessionLiveness> {
        &self.liveness
    }

    pub(crate) const fn lease(&self) -> Option<&Lease> {
        self.lease.as_ref()
    }

    /// The current state.
    pub(crate) fn state(&self) -> Ownership {
        self.state_at(clock::now())
    }

    fn state_at(&self, now: Monotonic) -> Ownership {
        let state = if self.loss.get().is_some() {
            Ownership::Lost
        } else if self.liveness.has_ended() {
            self.mark_lost(Loss::SessionEnded)
        } else if self.validities().any(|validity| validity.lost_at() <= now) {
            self.mark_lost(Loss::Unconfirmed)
        } else if self.validities().any(|validity| validity.unconfirmed_at() <= now) {
            Ownership::Unconfirmed
        } else {
            Ownership::Held
        };
        self.publish(state);
        state
    }

    /// Marks it as lost. The first reason is kept.
    pub(crate) fn mark_lost(&self, loss: Loss) -> Ownership {
        self.loss.get_or_init(|| loss);
        self.publish(Ownership::Lost);
        Ownership::Lost
    }

    /// The reason for the loss, if it is lost.
    pub(crate) fn loss(&self) -> Option<Loss> {
        self.loss.get().copied()
    }

    /// The lease was renewed by a request that was sent at `sent_at`.
    pub(crate) fn renewed(&self, sent_at: Monotonic) {
        if let Some(lease) = &self.lease {
            lease.renewed(sent_at);
        }
        self.state();
    }

    /// State changes, published by the task that runs [`OwnershipTracker::until_lost`].
    pub(crate) fn changes(&self) -> watch::Receiver<Ownership> {
        self.state.subscribe()
    }

    /// Publishes state changes until the ownership is lost.
    pub(crate) async fn until_lost(&self) -> Loss {
        loop {
            let changed = self.liveness.changed();
            if self.state() == Ownership::Lost {
                return self.loss().unwrap_or(Loss::Unconfirmed);
            }
            let now = clock::now();
            let thresholds =
                self.validities().flat_map(|validity| [validity.unconfirmed_at(), validity.lost_at()]);
            let next = thresholds.filter(|threshold| *threshold > now).min();
            let Some(next) = next else { continue };
            tokio::select! {
                () = changed => {}
                () = clock::sleep_until(next, Duration::from_secs(1)) => {}
            }
        }
    }

    fn validities(&self) -> impl Iterator<Item = Validity> + '_ {
        self.lease.iter().map(Lease::validity).chain([self.liveness.validity()])
    }

    fn publish(&self, state: Ownership) {
        self.state.send_if_modified(|published| {
            let is_new = *published != state && *published != Ownership::Lost;
            if is_new {
                *published = state;
            }
            is_new
        });
    }
}

#[cfg(test)]
mod tests {
    use synod_types::SessionId;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const START: Monotonic = Monotonic::from_nanos(1_000_000_000_000);

    fn liveness() -> Arc<SessionLiveness> {
        Arc::new(SessionLiveness::new(SessionId(7), SECOND * 10, START))
    }

    #[test]
    fn state_is_held_then_unconfirmed_then_lost_before_the_timeout() {
        let tracker = OwnershipTracker::new(liveness(), None);
        assert_eq!(tracker.state_at(START + SECOND * 5 - Duration::from_nanos(1)), Ownership::Held);
        assert_eq!(tracker.state_at(START + SECOND * 5), Ownership::Unconfirmed);
        assert_eq!(tracker.state_at(START + SECOND * 9 - Duration::from_nanos(1)), Ownership::Unconfirmed);
        assert_eq!(tracker.loss(), None);
        assert_eq!(tracker.state_at(START + SECOND * 9), Ownership::Lost);
        assert_eq!(tracker.loss(), Some(Loss::Unconfirmed));
    }

    #[test]
    fn confirmation_counts_from_its_send_time_and_never_shortens_the_validity() {
        let liveness = liveness();
        let tracker = OwnershipTracker::new(liveness.clone(), None);
        assert_eq!(tracker.state_at(START + SECOND * 6), Ownership::Unconfirmed);
        liveness.confirm(START + SECOND * 4);
        liveness.confirm(START + SECOND * 2);
        assert_eq!(tracker.state_at(START + SECOND * 8), Ownership::Held);
        assert_eq!(tracker.state_at(START + SECOND * 9), Ownership::Unconfirmed);
        assert_eq!(tracker.state_at(START + SECOND * 13), Ownership::Lost);
    }

    #[test]
    fn lost_state_is_final() {
        let liveness = liveness();
        let tracker = OwnershipTracker::new(liveness.clone(), None);
        let changes = tracker.changes();
        assert_eq!(tracker.state_at(START + SECOND * 20), Ownership::Lost);
        liveness.confirm(START + SECOND * 20);
        assert_eq!(tracker.state_at(START + SECOND * 20), Ownership::Lost);
        assert_eq!(*changes.borrow(), Ownership::Lost);
    }

    #[test]
    fn session_end_loses_ownership_immediately() {
        let liveness = liveness();
        let tracker = OwnershipTracker::new(liveness.clone(), None);
        liveness.end();
        assert_eq!(tracker.state_at(START), Ownership::Lost);
        assert_eq!(tracker.loss(), Some(Loss::SessionEnded));
    }

    #[test]
    fn ownership_ends_with_the_first_of_session_and_lease() {
        let tracker = OwnershipTracker::new(liveness(), Some(Lease::new(START + SECOND, SECOND)));
        assert_eq!(tracker.state_at(START + SECOND / 2), Ownership::Unconfirmed);
        tracker.lease().unwrap().renewed(START + SECOND / 2);
        assert_eq!(tracker.state_at(START + SECOND * 9 / 10), Ownership::Held);
        assert_eq!(tracker.state_at(START + SECOND * 14 / 10), Ownership::Lost);
    }
}
