//! Term, commit index and applied index of a process never decrease (Raft §5.1 and figure 2), and neither does log time.
//! The indexes are ordered: applied ≤ commit ≤ last log entry.

use synod_types::{LogIndex, LogTime, MemberId, Term};

use super::{Check, Violation};

/// The progress of a process.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::sim) struct Progress {
    pub(in crate::sim) term: Term,
    pub(in crate::sim) commit: LogIndex,
    pub(in crate::sim) applied: LogIndex,
    pub(in crate::sim) last: LogIndex,
    /// The log time of the last applied entry.
    pub(in crate::sim) time: LogTime,
}

impl Progress {
    /// Checks and records the new progress of a process.
    pub(in crate::sim) fn advance(&mut self, member: MemberId, now: Self) -> Check {
        let went_back = now.term < self.term
            || now.commit < self.commit
            || now.applied < self.applied
            || now.time < self.time;
        let runs_ahead = now.applied > now.commit || now.commit > now.last;
        if went_back || runs_ahead {
            let what = format!("member {member} went from {self:?} to {now:?}");
            return Err(Violation::new("monotonic progress", what));
        }
        *self = now;
        Ok(())
    }
}
