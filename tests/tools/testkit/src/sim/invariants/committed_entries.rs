//! State machine safety: committed entries never change, and no two members commit different entries at the same index
//! (Raft §5.4.3, figure 3).

use synod_protocol::Entry;
use synod_types::MemberId;

use super::super::committed_log::CommittedLog;
use super::{Check, Violation};

/// Checks an entry that a member considers committed and that is already in the committed log.
pub(in crate::sim) fn check(member: MemberId, entry: &Entry, committed_log: &CommittedLog) -> Check {
    match committed_log.get(entry.index) {
        Some(committed) if committed == entry => Ok(()),
        committed => {
            let what = format!(
                "member {member} considers entry {} of term {} committed, but the committed entry has term {:?}",
                entry.index,
                entry.term,
                committed.map(|entry| entry.term)
            );
            Err(Violation::new("committed entries", what))
        }
    }
}
