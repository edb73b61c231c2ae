//! The leader's own work: it advances log time, expires sessions, fires timers and evicts entries of caches.
//!
//! `active` is the time of the [`ActiveClock`](expiry::ActiveClock), and `now` that of the monotonic clock.

pub(crate) mod eviction;
pub(crate) mod expiry;
#[cfg(test)]
mod expiry_model;

use std::time::Duration;

use synod_proto::log::v1::proposal::Body;
use synod_proto::log::v1::{CloseSession, Proposal};
use synod_protocol::Protocol;
use synod_storage::state::Fault;
use synod_types::{Error, ErrorCode, LogIndex, LogTime, MemberId, Monotonic, SessionId, Term};

use crate::leader::eviction::{Eviction, Uses};
use crate::leader::expiry::Expiry;
use crate::machine::Machine;
use crate::writes::proposals::{Proposals, Waiter};

/// Delay before a leader retries its own rejected proposals. Proposals are rejected during a leadership transfer.
const REJECTED_DELAY: Duration = Duration::from_millis(20);

/// Maximum number of sessions expired at once, so that a mass expiry does not delay other requests.
const EXPIRIES_MAX: usize = 256;

/// The state of a leader that has applied all entries committed before its term.
#[derive(Debug)]
pub(crate) struct Leading {
    pub(crate) term: Term,
    pub(crate) expiry: Expiry,
    pub(crate) eviction: Eviction,
    /// Log time of the last timestamped entry before this leader's term, and the active clock when that entry was
    /// applied here.
    base: (LogTime, Duration),
    /// Whether the entry that announce the leader change has been proposed.
    announced: bool,
    /// The last entry that was proposed to fire a timer, until it is applied.
    tick: Option<LogIndex>,
    /// Earliest time for the next proposal of its own, after one was rejected.
    not_before: Monotonic,
}

/// What the next entry of a leader carries in addition to writes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NextEntry {
    pub(crate) time: LogTime,
    /// Whether it announces the leader change.
    pub(crate) announces: bool,
    /// Whether it fires a timer.
    pub(crate) ticks: bool,
}

impl Leading {
    /// Gives every session its full timeout: the previous leader might have answered a keep-alive just before.
    pub(crate) fn start(
        term: Term,
        machine: &Machine,
        last_timestamp: (LogTime, Duration),
        now: Monotonic,
        active: Duration,
    ) -> Result<Self, Fault> {
        let mut expiry = Expiry::default();
        for (session, timeout_ms) in machine.session_timeouts_ms()? {
            expiry.grant(session, Duration::from_millis(timeout_ms), active);
        }
        // Time since the last timestamp counts. The timestamp was assigned before the entry was applied here, so
        // nothing expires early. Counting from now would restart every TTL in an idle group.
        let base = last_timestamp;
        Ok(Self {
            term,
            expiry,
            eviction: Eviction::default(),
            base,
            announced: false,
            tick: None,
            not_before: now,
        })
    }

    /// Log time of this leader: the last timestamp before its term plus the time that its clock has counted since.
    fn log_time(&self, active: Duration) -> LogTime {
        let (time, began) = self.base;
        let passed = active.saturating_sub(began);
        time.plus_ms(u64::try_from(passed.as_millis()).unwrap_or(u64::MAX))
    }

    /// Queues the expiries of sessions and the evictions that are due.
    pub(crate) fn queue_due(
        &mut self,
        now: Monotonic,
        active: Duration,
        machine: &Machine,
        uses: &Uses,
        proposals: &mut Proposals,
    ) -> Result<(), Fault> {
        for session in self.expiry.take_due(active, EXPIRIES_MAX) {
            let body = Some(Body::CloseSession(CloseSession { expired: true }));
            let proposal = Proposal { session_id: session.get(), body, ..Proposal::default() };
            proposals.push(proposal, Waiter::Expiry(session));
        }
        if self.not_before <= now { self.eviction.evict(now, machine, uses, proposals) } else { Ok(()) }
    }

    pub(crate) fn next_entry(&self, active: Duration, machine: &Machine) -> NextEntry {
        let time = self.log_time(active);
        let ticks = self.tick.is_none() && machine.next_deadline().is_some_and(|due| due <= time);
        NextEntry { time, announces: !self.announced, ticks }
    }

    /// Records that the protocol accepted an entry.
    pub(crate) fn proposed(&mut self, index: LogIndex, entry: NextEntry) {
        self.announced = true;
        self.tick = self.tick.or(entry.ticks.then_some(index));
    }

    /// Records that the protocol rejected an entry, so that the leader's own proposals in it are retried.
    pub(crate) fn rejected(&mut self, now: Monotonic, active: Duration, waiters: &[Waiter]) {
        self.not_before = now + REJECTED_DELAY;
        for waiter in waiters {
            match waiter {
                Waiter::Expiry(session) => self.expiry.retry(*session, active + REJECTED_DELAY),
                Waiter::Eviction(cache) => self.eviction.rejected(*cache),
                _ => {}
            }
        }
    }

    /// Updates the timers and sessions after an entry was applied.
    pub(crate) fn applied(
        &mut self,
        active: Duration,
        index: LogIndex,
        opened: &[(SessionId, u64)],
        closed: &[SessionId],
    ) {
        self.tick = self.tick.filter(|tick| *tick > index);
        for (session, timeout_ms) in opened {
            self.expiry.grant(*session, Duration::from_millis(*timeout_ms), active);
        }
        for session in closed {
            self.expiry.remove(*session);
        }
    }

    /// When the leader must next expire a session, evict entries or fire `timer`.
    pub(crate) fn deadline(
        &self,
        now: Monotonic,
        active: Duration,
        timer: Option<LogTime>,
    ) -> Option<Monotonic> {
        let expiry = self.expiry.next().map(|due| due.saturating_sub(active));
        let eviction = self.eviction.deadline(now).map(|due| due.since(now));
        let time = self.log_time(active);
        let timer = timer.filter(|_| self.tick.is_none());
        let timer = timer.map(|due| Duration::from_millis(due.get().saturating_sub(time.get())));
        expiry.into_iter().chain(timer).chain(eviction).min().map(|wait| (now + wait).max(self.not_before))
    }
}

/// The error for a request that only the leader serves.
pub(crate) fn not_leader(protocol: &dyn Protocol, member: MemberId) -> Error {
    match protocol.leadership().leader.filter(|leader| *leader != member) {
        Some(leader) => {
            Error::new(ErrorCode::NotLeader, format!("not the leader of this partition: member {leader} is"))
        }
        None => Error::new(ErrorCode::NotLeader, "no leader is known: an election might be in progress"),
    }
}
