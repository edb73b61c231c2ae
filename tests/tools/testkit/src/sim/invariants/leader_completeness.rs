//! Leader completeness: if a log entry is committed in a given term, then it is present in the logs of the leaders of
//! all higher terms (Raft §5.4.3, figure 3).

use std::collections::BTreeSet;

use synod_protocol::{Leadership, Role};
use synod_types::{MemberId, Term};

use super::super::committed_log::CommittedLog;
use super::super::shadow::ShadowLog;
use super::{Check, Violation};

/// The terms whose leader was checked.
#[derive(Debug, Default)]
pub(in crate::sim) struct LeaderCompleteness {
    checked: BTreeSet<Term>,
}

impl LeaderCompleteness {
    /// Checks a new leader. Because of log matching, a log with the last committed entry contains all earlier ones.
    pub(in crate::sim) fn check(
        &mut self,
        member: MemberId,
        leadership: Leadership,
        log: &ShadowLog,
        committed_log: &CommittedLog,
    ) -> Check {
        if leadership.role != Role::Leader || !self.checked.insert(leadership.term) {
            return Ok(());
        }
        let Some(last) = committed_log.get(committed_log.last()) else { return Ok(()) };
        if last.term > leadership.term || log.holds(last.index, last.term) {
            return Ok(());
        }
        let what = format!(
            "member {member} is leader in term {} without the committed entry {} of term {}; its log ends with {:?}",
            leadership.term,
            last.index,
            last.term,
            log.last()
        );
        Err(Violation::new("leader completeness", what))
    }
}
