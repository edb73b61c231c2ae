//! The part of a backup: it stores the log of the primary and acknowledges what is on disk.

use bytes::Bytes;
use synod_types::{LogIndex, MemberId};

use super::Replication;
use crate::{Entry, Message, MessageKind, Rejected, SnapshotMetadata};

/// What this member knows about the log of the current primary, and what it owes to it.
#[derive(Debug, Default)]
pub(crate) struct Backup {
    /// Up to this entry, the log is that of the primary.
    verified: LogIndex,
    /// The last entry that was acknowledged.
    acknowledged: LogIndex,
    /// Whether an append was not answered yet.
    owes_response: bool,
    /// The last heartbeat round that was not answered yet.
    round: Option<Bytes>,
    /// Number of ticks without a message from the primary.
    pub(crate) silent_ticks: usize,
}

impl Replication {
    /// Records that a member leads in the current term, and that it is alive.
    pub(super) fn follow(&mut self, primary: MemberId) -> &mut Self {
        self.leader = Some(primary);
        self.backup.silent_ticks = 0;
        self
    }

    /// Whether the log has everything that the current primary has reported as committed, including an entry of its term.
    pub(crate) fn has_commit_of_primary(&self) -> bool {
        self.backup.verified >= self.known_commit && self.entries.term(self.known_commit) == Some(self.term)
    }

    /// Whether an append has other entries than those that this member has committed.
    pub(super) fn contradicts_commit(&self, append: &Message) -> bool {
        let mut committed = append.entries.iter().take_while(|entry| entry.index <= self.commit);
        committed.any(|entry| self.entries.term(entry.index).is_some_and(|term| term != entry.term))
    }

    /// Stores the entries of the primary. They replace entries that differ.
    pub(super) fn append(&mut self, message: Message) {
        let (before, before_term) = (message.index, message.log_term);
        self.known_commit = self.known_commit.max(message.commit);
        // Logs never differ in committed entries.
        if before > self.commit && self.entries.term(before) != Some(before_term) {
            return self.reject_append(before, &message);
        }
        let matched = message.entries.last().map_or(before, |entry| entry.index);
        let commit = self.commit;
        for entry in message.entries.into_iter().filter(|entry| entry.index > commit) {
            self.store(entry);
        }
        self.backup.verified = self.backup.verified.max(matched.min(self.entries.last().0));
        self.backup.owes_response = true;
        self.commit = self.commit.max(message.commit.min(self.backup.verified));
    }

    fn store(&mut self, entry: Entry) {
        match self.entries.term(entry.index) {
            Some(term) if term == entry.term => return,
            Some(_) => {
                self.entries.truncate(entry.index);
                self.disk.truncated(entry.index);
            }
            None => {}
        }
        self.entries.push(entry);
    }

    fn reject_append(&mut self, before: LogIndex, message: &Message) {
        let hint = self.entries.possible_match(before, message.log_term).max(self.commit);
        let log_term = self.entries.term(hint).unwrap_or_default();
        let response = Message {
            index: before,
            reject: true,
            reject_hint: hint.min(before),
            log_term,
            ..self.message(message.from, MessageKind::AppendResponse)
        };
        self.output.send.push((message.from, response));
    }

    /// Promises to support no other leader for a while.
    pub(super) fn heartbeat(&mut self, message: &Message) -> Result<(), Rejected> {
        // The primary sends only a commit index that this member has acknowledged.
        let (last, _) = self.entries.last();
        if message.commit > last {
            return Err(Rejected::Fatal(format!(
                "this member has lost acknowledged entries: it has acknowledged {}, but its log ends at {last}",
                message.commit
            )));
        }
        // It has acknowledged these entries to this primary, possibly before a restart.
        self.backup.verified = self.backup.verified.max(message.commit);
        self.known_commit = self.known_commit.max(message.index);
        self.commit = self.commit.max(message.index.min(self.backup.verified));
        self.promise.renew(message.from, self.now + self.options.lease);
        self.backup.round = Some(message.context.clone());
        Ok(())
    }

    /// Replaces the log with a snapshot that arrived with the message, unless the log contains the same entries.
    pub(super) fn install(&mut self, message: Message) {
        let snapshot = message.snapshot.unwrap_or_default();
        let SnapshotMetadata { index, term, .. } = snapshot;
        if index > self.commit && self.entries.term(index) != Some(term) {
            self.disk.restored(self.commit, snapshot.clone());
            self.entries.restore(snapshot.clone());
            self.membership = snapshot.membership.clone();
            (self.returned, self.applied) = (index, index);
            self.output.restored = Some(snapshot);
        }
        self.commit = self.commit.max(index);
        self.backup.verified = self.backup.verified.max(index);
        self.backup.owes_response = true;
    }

    /// Acknowledges what is on disk. Nothing is acknowledged before the term is durable: otherwise this member could forget
    /// the primary and follow an earlier one.
    pub(super) fn respond(&mut self) {
        let Some(leader) = self.leader.filter(|leader| *leader != self.id) else { return };
        if !self.is_term_durable() {
            return;
        }
        if let Some(context) = self.backup.round.take() {
            let response = Message {
                context,
                promise: self.options.lease,
                ..self.message(leader, MessageKind::HeartbeatResponse)
            };
            self.output.send.push((leader, response));
        }
        let matched = self.backup.verified.min(self.disk.durable());
        let is_complete = self.backup.owes_response && matched == self.backup.verified;
        if is_complete || matched > self.backup.acknowledged {
            self.backup.acknowledged = matched;
            self.backup.owes_response &= !is_complete;
            let response = Message { index: matched, ..self.message(leader, MessageKind::AppendResponse) };
            self.output.send.push((leader, response));
        }
    }

    /// Counts a tick without a message from the primary. While a promise lasts, the primary was heard from recently.
    pub(super) fn tick_backup(&mut self) {
        if self.primary.is_none() && !self.promise.is_binding(self.now) {
            self.backup.silent_ticks += 1;
        }
    }
}
