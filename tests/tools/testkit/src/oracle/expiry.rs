//! Leases, TTLs and session timeouts: nothing expires early, and everything expires eventually.
//!
//! A duration is guaranteed from its last refresh. Only a certainly early expiry is reported: measured from when the
//! refresh was sent, with a clock accuracy of [`ClockBound`].

use std::time::Duration;

use synod_types::Monotonic;

use super::ClockBound;

/// An event that starts or restarts a duration: a grant, a renewal, a keep-alive, or a write with a TTL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refresh {
    /// The duration, starting now.
    pub duration: Duration,
    /// No later than the first time the request was sent.
    pub invoked_at: Monotonic,
    /// When the success reply arrived; `None` if the outcome is unknown.
    pub answered_at: Option<Monotonic>,
}

/// The lifetime of one item that expired by itself: no client ended it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lifetime {
    /// The refreshes, in any order, without rejected ones.
    pub refreshes: Vec<Refresh>,
    /// The first time a client knew that the item had expired: when the reply arrived.
    pub expired_at: Option<Monotonic>,
    /// The last time at which an expiry would have been noticed.
    pub watched_until: Monotonic,
}

/// The conditions for a latest expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settled {
    /// Since when there were no faults and no leader changes. A leader change can restart all durations.
    pub since: Monotonic,
    /// Additional time until an expiry is noticed.
    pub within: Duration,
}

/// A violation. Lifetimes are identified by their index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    /// The item expired too early.
    #[error("lifetime #{lifetime} expired at {expired_at:?}, but must last until {earliest:?}")]
    Early {
        /// The index of the lifetime.
        lifetime: usize,
        /// When the item had expired.
        expired_at: Monotonic,
        /// The earliest allowed expiry.
        earliest: Monotonic,
    },
    /// The item was refreshed after it had expired.
    #[error("lifetime #{lifetime} expired at {expired_at:?}, but was refreshed at {refreshed_at:?}")]
    Revived {
        /// The index of the lifetime.
        lifetime: usize,
        /// When the item had expired.
        expired_at: Monotonic,
        /// When the successful refresh was sent.
        refreshed_at: Monotonic,
    },
    /// The item did not expire in time.
    #[error("lifetime #{lifetime} had not expired at {latest:?}")]
    Late {
        /// The index of the lifetime.
        lifetime: usize,
        /// The latest allowed expiry.
        latest: Monotonic,
    },
}

/// Finds all violations in a list of lifetimes, in linear time. Without `settled`, an expiry can be arbitrarily late.
pub fn violations(lifetimes: &[Lifetime], clock: ClockBound, settled: Option<Settled>) -> Vec<Violation> {
    let violations = lifetimes.iter().enumerate().flat_map(|(lifetime, data)| {
        let revived = revived(lifetime, data);
        let early = revived.is_none().then(|| early(lifetime, data, clock)).flatten();
        let late = settled.and_then(|settled| late(lifetime, data, clock, settled));
        revived.into_iter().chain(early).chain(late)
    });
    violations.collect()
}

fn revived(lifetime: usize, data: &Lifetime) -> Option<Violation> {
    let expired_at = data.expired_at?;
    let successes = data.refreshes.iter().filter(|refresh| refresh.answered_at.is_some());
    let refreshed_at = successes.map(|refresh| refresh.invoked_at).max()?;
    (refreshed_at > expired_at).then_some(Violation::Revived { lifetime, expired_at, refreshed_at })
}

fn early(lifetime: usize, data: &Lifetime, clock: ClockBound) -> Option<Violation> {
    let expired_at = data.expired_at?;
    // A refresh is superseded by a successful refresh that was sent after the first one was answered.
    let successes = || data.refreshes.iter().filter(|refresh| refresh.answered_at.is_some());
    let last_sent = successes().map(|refresh| refresh.invoked_at).max()?;
    let first_of_last = successes().filter(|refresh| refresh.answered_at >= Some(last_sent));
    let began = first_of_last.clone().map(|refresh| refresh.invoked_at).min()?;
    // A refresh with an unknown outcome can have shortened the duration if it took effect after those.
    let doubtful = data.refreshes.iter().filter(|refresh| refresh.answered_at.is_none());
    let ends = first_of_last
        .chain(doubtful)
        .map(|refresh| clock.earliest_end(refresh.invoked_at.max(began), refresh.duration));
    let earliest = ends.min()?;
    (expired_at < earliest).then_some(Violation::Early { lifetime, expired_at, earliest })
}

fn late(lifetime: usize, data: &Lifetime, clock: ClockBound, settled: Settled) -> Option<Violation> {
    let longest = data.refreshes.iter().map(|refresh| refresh.duration).max()?;
    let ends = data.refreshes.iter().map(|refresh| {
        let latest_start = refresh.answered_at.unwrap_or(refresh.invoked_at.max(settled.since));
        clock.latest_end(latest_start, refresh.duration)
    });
    let restarted = clock.latest_end(settled.since, longest);
    let latest = ends.chain([restarted]).max()? + settled.within;
    let is_expired = data.expired_at.is_some_and(|expired_at| expired_at <= latest);
    (!is_expired && data.watched_until > latest).then_some(Violation::Late { lifetime, latest })
}
