//! Log matching: if two logs contain an entry with the same index and term, then they are identical in all entries up
//! to that one (Raft §5.3, figure 3).
//!
//! This follows by induction from the check of every entry that any member writes: index and term determine the
//! contents of the entry and the term of the previous one.

use std::collections::BTreeMap;

use synod_protocol::{Entry, EntryKind, Persist};
use synod_types::{LogIndex, MemberId, Term};
use xxhash_rust::xxh3::xxh3_64;

use super::super::shadow::ShadowLog;
use super::{Check, Violation};

/// Every entry that any member has written.
#[derive(Debug, Default)]
pub(in crate::sim) struct LogMatching {
    seen: BTreeMap<(LogIndex, Term), Seen>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Seen {
    data_hash: u64,
    is_membership: bool,
    /// `None` if only a snapshot contained the previous entry.
    before: Option<Term>,
}

impl LogMatching {
    /// Checks a write of a member; `log` is its log after the write.
    pub(in crate::sim) fn check(&mut self, member: MemberId, log: &ShadowLog, persist: &Persist) -> Check {
        persist.entries.iter().try_for_each(|entry| self.check_entry(member, log, entry))
    }

    fn check_entry(&mut self, member: MemberId, log: &ShadowLog, entry: &Entry) -> Check {
        let before = LogIndex(entry.index.get() - 1);
        let seen = Seen {
            data_hash: xxh3_64(&entry.data),
            is_membership: entry.kind == EntryKind::Membership,
            before: log.term(before),
        };
        let (index, term) = (entry.index, entry.term);
        if log.get(index).is_some() && seen.before.is_none() {
            let what = format!("member {member} writes entry {index} of term {term} after a gap");
            return Err(Violation::new("log matching", what));
        }
        let first = *self.seen.entry((index, term)).or_insert(seen);
        if first == seen {
            return Ok(());
        }
        let what = format!(
            "member {member} writes a different entry {index} of term {term}: {seen:?} instead of {first:?}"
        );
        Err(Violation::new("log matching", what))
    }
}
