//! The leader's own work: it advances log time, expires sessions, fires timers and evicts entries of caches.
//!
//! `active` is the time of the [`ActiveClock`](expiry::ActiveClock), and `now` that of the monotonic clock.

pub(crate) mod eviction;
pub(crate) mod expiry;
#[cfg(test)]
mod expiry_model;
pub(crate) mod first_revision;
pub(crate) mod wall_time;

use std::time::Duration;

use synod_proto::log::v1::proposal::Body;
use synod_proto::log::v1::{CloseSession, Proposal};
use synod_protocol::Protocol;
use synod_storage::state::Fault;
use synod_types::{Error, ErrorCode, Feature, LogIndex, LogTime, MemberId, Monotonic, Term};

use crate::leader::eviction::{Eviction, Uses};
use crate::leader::expiry::{ActiveClock, Expiry};
use crate::leader::first_revision::FirstRevision;
use crate::leader::wall_time::WallTime;
use crate::machine::{Effects, Machine};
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
    pub(crate) first_revision: FirstRevision,
    /// Log time of the last timestamped entry before this leader's term, and the active clock when that entry was
    /// applied here.
    base: (LogTime, Duration),
    /// Whether the entry that announce the leader change has been proposed.
    announced: bool,
    /// Wall time minus log time, after the entries that were proposed.
    wall_offset_ms: Option<i64>,
    /// The pauses of the process until the leader change was announced, or wall time was last corrected.
    paused: Duration,
    /// The last entry that was proposed to fire a timer, until it is applied.
    tick: Option<LogIndex>,
    /// Earliest time for the next proposal of its own, after one was rejected.
    not_before: Monotonic,
}

/// What the next entry of a leader carries in addition to writes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NextEntry {
    pub(crate) time: LogTime,
    /// Whether it announces the leader change, or skips a pause. Both give all leases a grace.
    pub(crate) announces: bool,
    /// Whether it fires a timer.
    pub(crate) ticks: bool,
    /// The new difference between wall time and log time.
    pub(crate) wall_offset_ms: Option<i64>,
}

impl NextEntry {
    /// Whether the entry must be proposed even without writes.
    pub(crate) const fn is_due(&self) -> bool {
        self.announces || self.ticks || self.wall_offset_ms.is_some()
    }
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
            first_revision: FirstRevision::default(),
            base,
            announced: false,
            wall_offset_ms: machine.applied().wall_offset_ms,
            paused: Duration::ZERO,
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
            proposals.push_expiry(proposal, session, now);
        }
        if self.not_before <= now { self.eviction.evict(now, machine, uses, proposals) } else { Ok(()) }
    }

    pub(crate) fn next_entry(
        &self,
        clock: &ActiveClock,
        wall: Option<WallTime>,
        machine: &Machine,
    ) -> NextEntry {
        let counted = self.log_time(clock.now());
        // A new leader cannot know for how long no replica ran.
        let uncounted =
            if self.announced { clock.paused().saturating_sub(self.paused) } else { Duration::MAX };
        let level = machine.configuration().feature_level;
        // Even a short time without a leader can hide a rollback, and the index follows the time of the first entry.
        let exact = wall.filter(|_| !self.announced && level.has(Feature::TokensByClock));
        let correction = wall
            .and_then(|wall| wall.correct(counted, self.wall_offset_ms, uncounted))
            .or_else(|| exact?.catch_up(counted, self.wall_offset_ms));
        let time = correction.map_or(counted, |correction| correction.time);
        let ticks = self.tick.is_none() && machine.next_deadline().is_some_and(|due| due <= time);
        let wall_offset_ms = correction.map(|correction| correction.offset_ms);
        NextEntry { time, announces: !self.announced || time > counted, ticks, wall_offset_ms }
    }

    /// Records that the protocol accepted an entry.
    pub(crate) fn proposed(&mut self, index: LogIndex, entry: NextEntry, clock: &ActiveClock) {
        if entry.wall_offset_ms.is_some() {
            (self.base, self.wall_offset_ms) = ((entry.time, clock.now()), entry.wall_offset_ms);
        }
        if entry.announces || entry.wall_offset_ms.is_some() {
            self.paused = clock.paused();
        }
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
                Waiter::FirstRevision => self.first_revision = FirstRevision::default(),
                _ => {}
            }
        }
    }

    /// Updates the timers and sessions after an entry was applied.
    pub(crate) fn applied(&mut self, active: Duration, index: LogIndex, effects: &Effects) {
        let Effects { opened, used, closed, .. } = effects;
        self.tick = self.tick.filter(|tick| *tick > index);
        for (session, timeout_ms) in opened {
            self.expiry.grant(*session, Duration::from_millis(*timeout_ms), active);
        }
        for session in used {
            self.expiry.renew(*session, active);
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
