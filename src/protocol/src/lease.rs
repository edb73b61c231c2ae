//! Leader leases: while its lease is valid, a leader knows without a round trip that no other leader exists.
//!
//! On every heartbeat, a follower **promises** to support no other candidate for [`Options::lease`] from the moment
//! it receives the heartbeat. Its acknowledgment contains the length of the promise. If a majority acknowledges a
//! heartbeat round, no other leader can be elected for the shortest promised time after the round was sent, because
//! each promise starts later than that. The leader uses only nine tenths of this time. So the clock rates of two
//! members can differ by one tenth. A clock that stops, as in a paused virtual machine, breaks this assumption. With a
//! lease of 0, reads rely on no clock.
//!
//! A leader never relies on its own [`Options::lease`] for the promise of another member. So members can have
//! different options, for example while a rolling update changes the heartbeat interval.
//!
//! A follower keeps its promise even if its connection to the leader breaks. This delays a failover by at most the
//! lease duration, a fraction of an election timeout. After a restart, a follower no longer knows its promise, nor
//! the options with which it made it. It then behaves as if it had made the longest possible promise, [`LEASE_MAX`],
//! at the moment of the restart.
//!
//! A leader that transfers leadership gives up its lease for the rest of its term, because the transfer request can
//! arrive late. A membership change revokes the lease until the next round is confirmed, because a majority of the
//! old voters is not necessarily a majority of the new voters.
//!
//! [`Options::lease`]: crate::Options::lease

use std::collections::VecDeque;
use std::time::Duration;

use synod_types::{MemberId, Monotonic};

/// Maximum length of a promise. A later version must not make longer promises while a member can still restart with
/// this one.
pub(crate) const LEASE_MAX: Duration = Duration::from_millis(200);

/// The lease of a leader.
#[derive(Debug, Default)]
pub(crate) struct Lease {
    until: Option<Monotonic>,
    last_round: u64,
    /// Rounds that no majority has acknowledged yet.
    open: VecDeque<Round>,
    /// Whether the leader gave up its lease for the rest of this term.
    given_up: bool,
}

/// A heartbeat round.
#[derive(Clone, Copy, Debug)]
struct Round {
    number: u64,
    sent: Monotonic,
    /// The shortest promise in its acknowledgments.
    promised: Duration,
}

impl Lease {
    /// Starts a round and returns its number. The lease that it grants is at most `longest`.
    pub(crate) fn begin_round(&mut self, now: Monotonic, longest: Duration) -> u64 {
        self.last_round += 1;
        self.open.push_back(Round { number: self.last_round, sent: now, promised: longest });
        self.last_round
    }

    /// Records that a member has acknowledged this round with a promise of this length.
    pub(crate) fn promised(&mut self, round: u64, length: Duration) {
        if let Some(open) = self.open.iter_mut().find(|open| open.number == round) {
            open.promised = open.promised.min(length);
        }
    }

    /// Extends the lease after a majority has acknowledged this round. Earlier rounds count as acknowledged, too.
    pub(crate) fn confirm(&mut self, round: u64) {
        while let Some(open) = self.open.pop_front_if(|open| open.number <= round) {
            if open.number == round && !self.given_up {
                self.until = self.until.max(Some(open.sent + open.promised * 9 / 10));
            }
        }
    }

    /// Whether the lease is valid at `now`, so that no other leader can exist.
    pub(crate) fn is_valid(&self, now: Monotonic) -> bool {
        self.until.is_some_and(|until| now < until)
    }

    /// When the lease expires, if there is one.
    pub(crate) const fn until(&self) -> Option<Monotonic> {
        self.until
    }

    /// Revokes the lease. Rounds in progress do not renew it.
    pub(crate) fn revoke(&mut self) {
        self.until = None;
        self.open.clear();
    }

    /// Revokes the lease for the rest of this term.
    pub(crate) fn give_up(&mut self) {
        self.revoke();
        self.given_up = true;
    }

    /// Starts a new term without a lease. Round numbers continue, so a late acknowledgment cannot match a new round.
    pub(crate) fn reset(&mut self) {
        self.revoke();
        self.given_up = false;
    }
}

/// The promise of a follower to support only one leader.
#[derive(Debug)]
pub(crate) struct Promise {
    /// The leader that it supports, or `None` if that is unknown after a restart.
    to: Option<MemberId>,
    until: Monotonic,
}

impl Promise {
    /// No promise.
    pub(crate) const fn none() -> Self {
        Self { to: None, until: Monotonic::from_nanos(0) }
    }

    /// The promise that a member might have made before it restarted, to an unknown leader.
    pub(crate) const fn assumed(until: Monotonic) -> Self {
        Self { to: None, until }
    }

    /// Promises to support only `to` until `until`, or longer if an earlier promise is longer: `to` might rely on a
    /// promise that this member made before a restart with other options.
    pub(crate) fn renew(&mut self, to: MemberId, until: Monotonic) {
        *self = Self { to: Some(to), until: self.until.max(until) };
    }

    /// Whether the promise is still valid.
    pub(crate) fn is_binding(&self, now: Monotonic) -> bool {
        now < self.until
    }

    /// The time at which this much of the promise is left.
    pub(crate) fn before_end(&self, left: Duration) -> Monotonic {
        let left = u64::try_from(left.as_nanos()).unwrap_or(u64::MAX);
        Monotonic::from_nanos(self.until.as_nanos().saturating_sub(left))
    }

    /// If the promise forbids supporting `candidate`, returns when the promise expires.
    pub(crate) fn blocks(&self, candidate: MemberId, now: Monotonic) -> Option<Monotonic> {
        (now < self.until && self.to != Some(candidate)).then_some(self.until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Duration = Duration::from_millis(100);

    fn at_ms(ms: u64) -> Monotonic {
        Monotonic::from_nanos(ms * 1_000_000)
    }

    #[test]
    fn lease_starts_when_the_round_is_sent() {
        let mut lease = Lease::default();
        let round = lease.begin_round(at_ms(1_000), LEASE);
        assert!(!lease.is_valid(at_ms(1_000)), "no follower has responded yet");
        lease.confirm(round);
        assert!(lease.is_valid(at_ms(1_089)));
        assert!(!lease.is_valid(at_ms(1_090)), "one tenth is reserved for clock drift");
    }

    #[test]
    fn lease_is_no_longer_than_the_shortest_promise() {
        let mut lease = Lease::default();
        let round = lease.begin_round(at_ms(1_000), LEASE);
        lease.promised(round, LEASE * 3);
        lease.promised(round, LEASE / 2);
        lease.promised(round, LEASE);
        lease.promised(round + 1, Duration::ZERO);
        lease.confirm(round);
        assert!(lease.is_valid(at_ms(1_044)) && !lease.is_valid(at_ms(1_045)));
    }

    #[test]
    fn late_acknowledgment_does_not_change_the_lease() {
        let mut lease = Lease::default();
        let first = lease.begin_round(at_ms(0), LEASE);
        let second = lease.begin_round(at_ms(50), LEASE);
        lease.confirm(second);
        lease.confirm(first);
        assert!(lease.is_valid(at_ms(139)) && !lease.is_valid(at_ms(140)));
    }

    #[test]
    fn revoked_lease_is_not_renewed_by_an_earlier_round() {
        let mut lease = Lease::default();
        let round = lease.begin_round(at_ms(0), LEASE);
        lease.revoke();
        lease.confirm(round);
        assert!(!lease.is_valid(at_ms(1)), "a round started before the revocation does not count");
        lease.give_up();
        let round = lease.begin_round(at_ms(2), LEASE);
        lease.confirm(round);
        assert!(!lease.is_valid(at_ms(3)));
    }

    #[test]
    fn promise_blocks_other_candidates_only() {
        let mut promise = Promise::none();
        promise.renew(MemberId(1), at_ms(100));
        assert_eq!(promise.blocks(MemberId(1), at_ms(50)), None);
        assert_eq!(promise.blocks(MemberId(2), at_ms(50)), Some(at_ms(100)));
        assert_eq!(promise.blocks(MemberId(2), at_ms(100)), None);
        let mut assumed = Promise::assumed(at_ms(100));
        assert_eq!(assumed.blocks(MemberId(1), at_ms(50)), Some(at_ms(100)));
        assumed.renew(MemberId(1), at_ms(60));
        assert_eq!(assumed.blocks(MemberId(2), at_ms(70)), Some(at_ms(100)), "a renewal shortens no promise");
    }
}
