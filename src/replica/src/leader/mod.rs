//! The leader's own work: it advances log time, expires sessions, fires timers, evicts entries of caches, and batches queued
//! writes into log entries.

pub(crate) mod eviction;
pub(crate) mod expiry;
#[cfg(test)]
mod expiry_model;

use std::time::Duration;

use synod_proto::log::v1::proposal::Body;
use synod_proto::log::v1::{CloseSession, Proposal};
use synod_protocol::{Rejected, Role};
use synod_storage::state::Fault;
use synod_types::{Error, ErrorCode, LogIndex, LogTime, Monotonic, SessionId, Term};

use crate::leader::eviction::Eviction;
use crate::leader::expiry::Expiry;
use crate::replica::Replica;
use crate::writes::proposals::Waiter;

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
    pub(crate) not_before: Monotonic,
}

impl Replica {
    /// Starts to lead once all earlier committed entries are applied, then does all work that is due.
    pub(crate) fn lead(&mut self) -> Result<(), Fault> {
        let leadership = self.protocol.leadership();
        if leadership.role != Role::Leader || !self.protocol.is_settled_leader() {
            return Ok(());
        }
        if self.leading.as_ref().is_none_or(|leading| leading.term != leadership.term) {
            // An entry of this term is committed, but might not be applied yet.
            if self.machine.applied().term != leadership.term {
                return Ok(());
            }
            self.start_leading(leadership.term)?;
        }
        self.expire_sessions();
        self.evict()?;
        self.propose();
        Ok(())
    }

    /// Gives every session its full timeout: the previous leader might have answered a keep-alive just before.
    fn start_leading(&mut self, term: Term) -> Result<(), Fault> {
        let now = self.clock.now();
        let mut expiry = Expiry::default();
        for (session, timeout_ms) in self.machine.session_timeouts_ms()? {
            expiry.grant(session, Duration::from_millis(timeout_ms), now);
        }
        // Time since the last timestamp counts. The timestamp was assigned before the entry was applied here, so
        // nothing expires early. Counting from now would restart every TTL in an idle group.
        let base = self.last_timestamp;
        self.leading = Some(Leading {
            term,
            expiry,
            eviction: Eviction::default(),
            base,
            announced: false,
            tick: None,
            not_before: self.now,
        });
        Ok(())
    }

    /// Log time of this leader: the last timestamp before its term plus the time that its clock has counted since.
    fn log_time(&self, leading: &Leading) -> LogTime {
        let (time, began) = leading.base;
        let passed = self.clock.now().saturating_sub(began);
        time.plus_ms(u64::try_from(passed.as_millis()).unwrap_or(u64::MAX))
    }

    fn expire_sessions(&mut self) {
        let now = self.clock.now();
        let Some(leading) = &mut self.leading else { return };
        for session in leading.expiry.take_due(now, EXPIRIES_MAX) {
            let body = Some(Body::CloseSession(CloseSession { expired: true }));
            let proposal = Proposal { session_id: session.get(), body, ..Proposal::default() };
            self.proposals.push(proposal, Waiter::Expiry(session));
        }
    }

    /// Proposes the queued writes. Without any, proposes an empty batch if a timer is due or the leader change must be
    /// announced.
    fn propose(&mut self) {
        loop {
            let Some(leading) = &self.leading else { return };
            let (announce, time) = (!leading.announced, self.log_time(leading));
            let ticks = leading.tick.is_none() && self.machine.next_deadline().is_some_and(|due| due <= time);
            if !self.can_propose() || (!announce && !ticks && !self.proposals.has_queued()) {
                return;
            }
            let (batch, waiters) = self.proposals.next_batch(time, announce, &self.options);
            match self.protocol.propose(batch) {
                Ok(index) => {
                    self.proposals.proposed(index, self.protocol.leadership().term, waiters);
                    if let Some(leading) = &mut self.leading {
                        leading.announced = true;
                        leading.tick = leading.tick.or(ticks.then_some(index));
                    }
                }
                Err(rejected) => {
                    self.reject_writes(&waiters, &rejected);
                    return;
                }
            }
        }
    }

    fn reject_writes(&mut self, waiters: &[Waiter], rejected: &Rejected) {
        self.proposals.rejected(waiters);
        if let Some(leading) = &mut self.leading {
            leading.not_before = self.now + REJECTED_DELAY;
            for waiter in waiters {
                match waiter {
                    Waiter::Expiry(session) => {
                        leading.expiry.retry(*session, self.clock.now() + REJECTED_DELAY);
                    }
                    Waiter::Eviction(cache) => leading.eviction.rejected(*cache),
                    _ => {}
                }
            }
        }
        let error = match rejected {
            Rejected::NotLeader => self.not_leader(),
            _ => Error::new(
                ErrorCode::Unavailable,
                "a leadership transfer is in progress, or too many requests are in flight",
            ),
        };
        for waiter in waiters {
            self.reply_to_waiter(*waiter, &error);
        }
    }

    /// Updates the leader's timers and sessions after an entry was applied.
    pub(crate) fn entry_applied(
        &mut self,
        index: LogIndex,
        opened: &[(SessionId, u64)],
        closed: &[SessionId],
    ) {
        let now = self.clock.now();
        let Some(leading) = &mut self.leading else { return };
        leading.tick = leading.tick.filter(|tick| *tick > index);
        for (session, timeout_ms) in opened {
            leading.expiry.grant(*session, Duration::from_millis(*timeout_ms), now);
        }
        for session in closed {
            leading.expiry.remove(*session);
        }
    }

    /// When the leader must next expire a session, fire a timer or evict entries.
    pub(crate) fn leader_deadline(&self) -> Option<Monotonic> {
        let leading = self.leading.as_ref()?;
        let active = self.clock.now();
        let expiry = leading.expiry.next().map(|due| due.saturating_sub(active));
        let timers = match leading.tick {
            None if self.can_propose() => self.machine.next_deadline(),
            _ => None,
        };
        let eviction = leading.eviction.deadline(self.now).map(|due| due.since(self.now));
        let time = self.log_time(leading);
        let timers = timers.map(|due| Duration::from_millis(due.get().saturating_sub(time.get())));
        expiry
            .into_iter()
            .chain(timers)
            .chain(eviction)
            .min()
            .map(|wait| (self.now + wait).max(leading.not_before))
    }
}
