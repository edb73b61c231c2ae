//! The state of a lock, and how grants, releases and losses change it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use synod_types::Monotonic;

use super::super::ClockBound;
use super::Acquire;
use super::fence::FenceRange;

/// The session of a grant that has outlived its session. No client owns it until a request takes it over.
pub(super) const GONE: u64 = u64::MAX;

/// A grant.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Grant {
    pub(super) fence: FenceRange,
    /// The requests that share the grant, in order of arrival. The grant ends with the last of them.
    pub(super) shares: Vec<Share>,
    pub(super) session: u64,
}

/// A request that holds the lock.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Share {
    pub(super) request: String,
    pub(super) reading: bool,
    pub(super) lease: Option<Lease>,
    delay: Duration,
    pub(super) outlives_session: bool,
}

impl Grant {
    pub(super) fn share(&mut self, request: &str) -> Option<&mut Share> {
        self.shares.iter_mut().find(|share| share.request == request)
    }
}

/// The length of a lease and the earliest time at which it can expire.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Lease {
    pub(super) length: Duration,
    pub(super) ends: Monotonic,
}

/// A request in the queue.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Waiter {
    pub(super) request: String,
    pub(super) session: u64,
    pub(super) reading: bool,
    pub(super) lease: Option<Duration>,
    pub(super) delay: Duration,
    pub(super) outlives_session: bool,
    /// The earliest possible time of arrival.
    since: Monotonic,
    /// The earliest time at which the request can stop waiting, if it has a limit.
    pub(super) wait_ends: Option<Monotonic>,
}

/// The state of a lock, as far as it is known.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct LockState {
    /// In the order of granting.
    pub(super) grants: Vec<Grant>,
    pub(super) queue: Vec<Waiter>,
    /// The last sequence number with which each session has named a request ID. Shared between states that differ only
    /// elsewhere.
    named: Arc<BTreeMap<(u64, String), u64>>,
    /// The earliest time at which the lock can be available again after a loss.
    pub(super) unavailable: Option<Monotonic>,
    /// The smallest possible fencing token of the last grant. Later ones are greater.
    floor: u64,
}

/// The earliest time of a change.
#[derive(Clone, Copy)]
pub(super) struct Since {
    pub(super) at: Monotonic,
    pub(super) clock: ClockBound,
}

impl Since {
    fn end(self, length: Duration) -> Monotonic {
        self.clock.earliest_end(self.at, length)
    }
}

impl LockState {
    pub(super) fn is_free_for(&self, reading: bool) -> bool {
        self.unavailable.is_none() && (self.grants.is_empty() || (self.is_reading() && reading))
    }

    /// Whether all holders have read mode.
    pub(super) fn is_reading(&self) -> bool {
        self.grants.iter().flat_map(|grant| &grant.shares).all(|share| share.reading)
    }

    /// The index of the grant that a request holds.
    pub(super) fn holding(&self, request: &str) -> Option<usize> {
        self.grants.iter().position(|grant| grant.shares.iter().any(|share| share.request == request))
    }

    /// The index of a request in the queue.
    pub(super) fn waiting(&self, request: &str) -> Option<usize> {
        self.queue.iter().position(|waiter| waiter.request == request)
    }

    /// The index of the grant that is known to have this fencing token.
    pub(super) fn under(&self, fence: u64) -> Option<usize> {
        self.grants.iter().position(|grant| grant.fence.is(fence))
    }

    /// The index of the grant that a session can share. If there are several, the one with the smallest request ID.
    pub(super) fn grant_of(&self, session: u64) -> Option<usize> {
        let own = self.grants.iter().enumerate().filter(|(_, grant)| grant.session == session);
        own.min_by_key(|(_, grant)| grant.shares.iter().map(|share| &share.request).min())
            .map(|(index, _)| index)
    }

    /// Creates the queue entry for a request.
    pub(super) fn waiter(acquire: &Acquire, since: Since) -> Waiter {
        Waiter {
            request: acquire.request.clone(),
            session: acquire.session,
            reading: acquire.reading,
            lease: acquire.lease,
            delay: acquire.delay,
            outlives_session: acquire.outlives_session && acquire.session != 0,
            since: since.at,
            wait_ends: acquire.max_wait.map(|max_wait| since.end(max_wait)),
        }
    }

    /// Grants the lock to a request that is not in the queue. The fencing token can be any that is still possible.
    pub(super) fn grant(&mut self, waiter: Waiter, since: Since) {
        self.floor = self.floor.saturating_add(1);
        let fence = FenceRange::from(self.floor);
        self.grants.push(Grant { fence, shares: Vec::new(), session: waiter.session });
        self.share(self.grants.len() - 1, waiter, since);
    }

    /// Adds a request to a grant.
    pub(super) fn share(&mut self, index: usize, waiter: Waiter, since: Since) {
        let Some(grant) = self.grants.get_mut(index) else { return };
        grant.shares.push(Share {
            request: waiter.request,
            reading: waiter.reading,
            lease: waiter.lease.map(|length| Lease { length, ends: since.end(length) }),
            delay: waiter.delay,
            outlives_session: waiter.outlives_session,
        });
    }

    /// Grants the lock to waiting requests if it is free. This is the last part of every step.
    pub(super) fn finish(&mut self, since: Since) {
        while let Some(first) = self.queue.first()
            && self.is_free_for(first.reading)
        {
            let first = self.queue.remove(0);
            let since = Since { at: since.at.max(first.since), ..since };
            self.grant(first, since);
        }
    }

    /// Records that a command has named a request ID.
    pub(super) fn name(&mut self, session: u64, request: &str, sequence: u64) {
        let last = Arc::make_mut(&mut self.named).entry((session, request.to_owned())).or_default();
        *last = sequence.max(*last);
    }

    /// Whether a later command of the session has named the request ID. Without a session, every other command counts
    /// as later.
    pub(super) fn is_superseded(&self, session: u64, request: &str, sequence: u64) -> bool {
        let last = self.named.get(&(session, request.to_owned()));
        last.is_some_and(|last| session == 0 || *last > sequence)
    }

    /// Ends one request of a grant involuntarily, which starts the lock delay.
    pub(super) fn lose(&mut self, index: usize, request: &str, since: Since) {
        let Some(share) = self.end_share(index, request) else { return };
        if !share.delay.is_zero() {
            self.unavailable = self.unavailable.max(Some(since.end(share.delay)));
        }
    }

    /// Ends all requests of a grant involuntarily.
    pub(super) fn lose_all(&mut self, index: usize, since: Since) {
        let shares = self.grants.get(index).map(|grant| grant.shares.clone()).unwrap_or_default();
        for share in shares {
            self.lose(index, &share.request, since);
        }
    }

    /// Removes one request from a grant. The grant ends with its last request.
    pub(super) fn end_share(&mut self, index: usize, request: &str) -> Option<Share> {
        let shares = &mut self.grants.get_mut(index)?.shares;
        let share = shares.remove(shares.iter().position(|share| share.request == request)?);
        if shares.is_empty() {
            self.grants.remove(index);
        }
        Some(share)
    }

    /// Sets the fencing token of a grant and narrows those of the others. Returns whether this is possible.
    #[must_use]
    pub(super) fn learn(&mut self, index: usize, fence: u64) -> bool {
        let (mut least, mut possible) = (fence, true);
        for (at, grant) in self.grants.iter_mut().enumerate() {
            let range = match at.cmp(&index) {
                std::cmp::Ordering::Less => grant.fence.within(0, fence.saturating_sub(1)),
                std::cmp::Ordering::Equal => grant.fence.within(fence, fence),
                std::cmp::Ordering::Greater => {
                    least = least.saturating_add(1);
                    grant.fence.within(least, u64::MAX)
                }
            };
            match range {
                Some(range) => grant.fence = range,
                None => possible = false,
            }
            least = least.max(if at > index { grant.fence.least() } else { fence });
        }
        self.floor = self.floor.max(least);
        possible
    }

    /// Sets the fencing token of the latest grant ever made. Returns whether this is possible.
    #[must_use]
    pub(super) fn learn_last(&mut self, fence: u64) -> bool {
        let possible = self.floor <= fence;
        self.floor = self.floor.max(fence);
        possible
    }
}
