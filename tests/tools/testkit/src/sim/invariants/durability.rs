//! Data that was reported to a member as durable is still there when the member restarts, even after a power cut: its
//! term, its vote, and every entry (Raft §5.1, "persistent state"; F1, F2 and F3 in the list of faults). A damaged disk
//! can prevent a start, but must not lead to a start with less data.

use synod_protocol::Start;
use synod_replica::Effect;
use synod_types::MemberId;

use super::super::committed_log::CommittedLog;
use super::super::shadow::Shadow;
use super::{Check, Violation};

/// Checks the state from which a member restarts.
pub(in crate::sim) fn check(
    member: MemberId,
    shadow: &Shadow,
    start: &Start,
    committed_log: &CommittedLog,
) -> Check {
    let violation =
        |what: String| Err(Violation::new("durability", format!("after a restart, member {member} {what}")));
    let (promised, found) = (shadow.hard_state, start.hard_state);
    if found.term < promised.term
        || (found.term == promised.term && found.vote != promised.vote && promised.vote.is_some())
    {
        return violation(format!("has lost its hard state {promised:?}: it has {found:?}"));
    }
    let base = &start.snapshot;
    if base.index > committed_log.last() {
        return violation(format!("has a snapshot at {}, beyond the last committed entry", base.index));
    }
    if let Some(committed) = committed_log.get(base.index).filter(|entry| entry.term != base.term) {
        return violation(format!("has a snapshot of {base:?}, where term {} was committed", committed.term));
    }
    if base.index < shadow.durable.base().0 {
        let needed = shadow.durable.base().0;
        let reaches = start.entries.last().is_some_and(|last| last.index >= needed);
        if !reaches {
            return violation(format!("has a snapshot at {} instead of {needed}", base.index));
        }
    }
    // If an entry contradicts a snapshot, it was never committed, and neither were the entries after it: the snapshot
    // contains only committed entries. They are removed with it (Raft §7, figure 13), even if only the snapshot reached
    // the disk and not its mark in the log.
    if shadow.durable.term(base.index).is_some_and(|term| term != base.term) {
        return Ok(());
    }
    for entry in shadow.durable.entries().filter(|entry| entry.index > base.index) {
        let place = usize::try_from(entry.index.get() - base.index.get() - 1).unwrap_or(usize::MAX);
        let found = start.entries.get(place);
        // A later leader can have replaced the entry with a write that was in flight and reached the disk.
        let replaced = found.is_some_and(|found| found.term > entry.term);
        if found != Some(entry) && !replaced && !is_cut(shadow, start) {
            let (index, term) = (entry.index, entry.term);
            return violation(format!(
                "has lost entry {index} of term {term}: it has {:?}",
                found.map(|found| found.term)
            ));
        }
    }
    Ok(())
}

/// Whether a write in flight that reached the disk can have truncated the log: the log then ends with an entry of a
/// later term than any durable one.
fn is_cut(shadow: &Shadow, start: &Start) -> bool {
    start.entries.last().is_some_and(|last| last.term > shadow.durable.last().1)
}

/// A vote must be durable before it is sent. Otherwise the member could vote again in the same term after a crash.
pub(in crate::sim) fn check_votes(member: MemberId, shadow: &Shadow, effects: &[Effect]) -> Check {
    for effect in effects {
        let Effect::Send(to, message) = effect else { continue };
        let promised = shadow.hard_state;
        if message.grants_vote()
            && promised.term <= message.term
            && (promised.term, promised.vote) != (message.term, Some(*to))
        {
            let term = message.term;
            let what = format!("member {member} votes for {to} in term {term}, but has {promised:?} on disk");
            return Err(Violation::new("durability", what));
        }
    }
    Ok(())
}
