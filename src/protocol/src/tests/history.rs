//! The invariants, and what they must remember.

use std::collections::BTreeMap;

use synod_types::{LogIndex, MemberId, Term};

use super::Group;
use crate::{Entry, EntryKind, Membership, Message, MessageKind, ProtocolKind, ReadReady, Role};

#[derive(Default)]
pub(crate) struct History {
    /// The entries that any member has applied, from index 2 on.
    entries: Vec<Entry>,
    /// The membership after them.
    pub(crate) membership: Membership,
    /// The leader of each term, and the number of its start.
    leaders: BTreeMap<Term, (usize, u64)>,
    pub(super) snapshots: usize,
    reads: usize,
}

impl History {
    pub(crate) const fn last(&self) -> LogIndex {
        LogIndex(self.entries.len() as u64 + 1)
    }

    pub(super) fn counts(&self) -> [usize; 5] {
        let changes = self.entries.iter().filter(|entry| entry.kind == EntryKind::Membership).count();
        [self.entries.len(), self.leaders.len(), changes, self.snapshots, self.reads]
    }
}

impl Group {
    fn holders(&self, members: &[MemberId], entry: &Entry) -> usize {
        members.iter().filter(|member| self.members[member.get() as usize].has_stored(entry)).count()
    }

    /// All members apply the same entries, and these are on enough disks.
    pub(super) fn check_applied(&mut self, number: usize, entry: Entry) {
        if let Some(first) = self.history.entries.get(entry.index.get() as usize - 2) {
            return assert_eq!(*first, entry, "member {number} applies another entry");
        }
        let after = &self.members[number].applied.membership;
        if self.kind == ProtocolKind::Paxos {
            for Membership { voters, accept_quorum, .. } in [&self.history.membership, after] {
                let holders = self.holders(voters, &entry);
                let is_enough =
                    holders > voters.len() / 2 || (1..=holders).contains(&(*accept_quorum as usize));
                assert!(is_enough, "{entry:?} is committed, but on only {holders} disks of {voters:?}");
            }
        }
        if entry.kind == EntryKind::Membership {
            assert_eq!(after.accept_quorum, self.history.membership.accept_quorum);
            self.history.membership.clone_from(after);
        }
        self.history.entries.push(entry);
        self.check_register();
    }

    /// Every member that can become the primary is a voter and has all committed entries.
    pub(super) fn check_register(&self) {
        let Some(last) = self.history.entries.last().filter(|_| self.kind == ProtocolKind::Log) else {
            return;
        };
        let members = &self.register.members;
        assert_eq!(self.holders(members, last), members.len(), "one of {members:?} lacks {last:?}");
        let voters = &self.history.membership.voters;
        assert!(members.iter().all(|member| voters.contains(member)), "one of {members:?} was removed");
    }

    /// A term has one leader, which has not restarted. No leader of an earlier term has a lease.
    pub(super) fn check_leader(&mut self, number: usize) {
        let member = &self.members[number];
        let leadership = member.protocol.as_ref().unwrap().leadership();
        // The only voter of a Raft group leads at once, but sends and commits nothing before its term is durable.
        let is_early = self.kind == ProtocolKind::Raft && member.disk.hard_state.term < leadership.term;
        if leadership.role != Role::Leader || is_early {
            return;
        }
        let first = *self.history.leaders.entry(leadership.term).or_insert((number, member.starts));
        assert_eq!(first, (number, member.starts), "two leaders of term {}", leadership.term);
        let latest = *self.history.leaders.last_key_value().unwrap().0;
        for member in &self.members {
            let Some(protocol) = &member.protocol else { continue };
            let has_lease = protocol.lease_until().is_some_and(|until| member.clock(self.now) < until);
            assert!(!has_lease || protocol.leadership().term == latest, "a replaced leader has a lease");
        }
    }

    /// A read sees everything that was applied anywhere when it began.
    pub(super) fn check_read(&mut self, number: usize, ready: ReadReady) {
        for (_, needed) in self.members[number].reads.extract_if(.., |(context, _)| *context <= ready.context)
        {
            assert!(ready.index >= needed, "member {number} reads at {} instead of {needed}", ready.index);
            self.history.reads += 1;
        }
    }

    /// A vote is on disk before it is sent. Lease promises and appends need a durable term.
    pub(super) fn check_sent(&self, number: usize, message: &Message) {
        let disk = &self.members[number].disk;
        let (term, vote) = (disk.hard_state.term, disk.hard_state.vote);
        if message.grants_vote() && term <= message.term {
            assert_eq!((term, vote), (message.term, Some(message.to)), "the vote is not durable");
        }
        if message.has_kind(MessageKind::HeartbeatResponse) || message.has_kind(MessageKind::Append) {
            let last_term = disk.entries.last().map_or(disk.snapshot.term, |entry| entry.term);
            assert!(term.max(last_term) >= message.term, "the term is not durable");
        }
    }
}
