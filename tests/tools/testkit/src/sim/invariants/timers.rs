//! Nothing expires early. A session does not expire before its timeout has passed since the last acknowledged
//! keep-alive. Log time, which measures leases and TTLs, is no faster than the clock of a leader (F11
//! in the list of faults).

use std::collections::BTreeMap;
use std::time::Duration;

use prost::Message as _;
use synod_proto::log::v1::Batch;
use synod_proto::log::v1::proposal::Body;
use synod_protocol::{Entry, EntryKind};
use synod_types::{LogIndex, LogTime, Monotonic, SessionId, Term};

use super::super::committed_log::Committed;
use super::{Check, Violation};
use crate::oracle::ClockBound;

/// The refreshes of sessions and the timestamps of log entries.
#[derive(Debug)]
pub(in crate::sim) struct Timers {
    clock: ClockBound,
    /// For each session, when the last successful refresh was sent, and the timeout.
    refreshed: BTreeMap<SessionId, (Monotonic, Duration)>,
    /// For each entry, when it was first written, and its log time.
    stamped: BTreeMap<(LogIndex, Term), (Monotonic, LogTime)>,
}

impl Timers {
    pub(in crate::sim) const fn new(clock: ClockBound) -> Self {
        Self { clock, refreshed: BTreeMap::new(), stamped: BTreeMap::new() }
    }

    /// Records a refresh that was acknowledged to a client and had been sent at `sent_at`.
    pub(in crate::sim) fn refreshed(&mut self, session: SessionId, sent_at: Monotonic, timeout: Duration) {
        let refreshed = self.refreshed.entry(session).or_insert((sent_at, timeout));
        refreshed.0 = refreshed.0.max(sent_at);
    }

    /// Checks the timestamp of an entry that is written for the first time. `before` is the previous entry.
    pub(in crate::sim) fn check_stamp(
        &mut self,
        now: Monotonic,
        entry: &Entry,
        before: Option<(LogIndex, Term)>,
    ) -> Check {
        let key = (entry.index, entry.term);
        if self.stamped.contains_key(&key) {
            return Ok(());
        }
        let earlier = before.and_then(|before| self.stamped.get(&before).copied());
        let has_time = entry.kind == EntryKind::Normal && !entry.data.is_empty();
        let batch = if has_time { Batch::decode(entry.data.clone()).ok() } else { None };
        // An entry without a timestamp does not change log time.
        let stamp = batch.map(|batch| (now, LogTime(batch.time_ms))).or(earlier);
        let Some((_, time)) = stamp else { return Ok(()) };
        self.stamped.extend(stamp.map(|stamp| (key, stamp)));
        let Some((then, stamp)) = earlier else { return Ok(()) };
        let passed = Duration::from_millis(time.get().saturating_sub(stamp.get()));
        if self.clock.earliest_end(then, passed) <= now {
            return Ok(());
        }
        let what = format!(
            "log time advanced by {passed:?} from entry {before:?} to entry {}, within {:?}",
            entry.index,
            now.since(then)
        );
        Err(Violation::new("timers are never early", what))
    }

    /// Checks a committed entry: sessions that it closes as expired must have expired.
    pub(in crate::sim) fn check(&self, committed: &Committed<'_>) -> Check {
        for proposal in committed.proposals {
            let expired = matches!(&proposal.body, Some(Body::CloseSession(close)) if close.expired);
            let session = SessionId(proposal.session_id);
            let Some((sent_at, timeout)) = self.refreshed.get(&session).filter(|_| expired) else { continue };
            let earliest = self.clock.earliest_end(*sent_at, *timeout);
            if committed.at < earliest {
                let what = format!(
                    "session {session} expired at {:?}, but must last until {earliest:?}",
                    committed.at
                );
                return Err(Violation::new("timers are never early", what));
            }
        }
        Ok(())
    }
}
