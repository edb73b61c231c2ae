//! Conversion of the crate's `Ready` to an [`Output`], with asynchronous writes.
//!
//! The leader sends its messages immediately, so that followers write in parallel with it (Raft thesis, section
//! 10.2.1). A follower sends a message only when the state that the message confirms is durable. Heartbeat responses
//! confirm only the term, so they are sent at once if the term is durable.

use std::collections::VecDeque;

use raft::eraftpb::{self, EntryType, MessageType};
use synod_types::{LogIndex, MemberId, Term};

use super::{Raft, log};
use crate::{HardState, Message, Output, Persist, Protocol as _, Token};

/// `Ready` values whose data is not durable yet, oldest first.
#[derive(Debug, Default)]
pub(super) struct PendingReadies {
    readies: VecDeque<PendingReady>,
    /// Messages that can be sent now.
    sendable: Vec<eraftpb::Message>,
    /// The last hard state that the caller was asked to write.
    hard_state: HardState,
}

#[derive(Debug)]
struct PendingReady {
    number: Token,
    /// Whether it contains data to write.
    writes: bool,
    term: Term,
    /// The index of a received snapshot that replaces the log.
    snapshot: Option<LogIndex>,
    messages: Vec<eraftpb::Message>,
}

impl PendingReadies {
    pub(super) fn is_empty(&self) -> bool {
        self.readies.is_empty()
    }

    /// Whether a received snapshot is not durable yet. Until then, the crate does not treat the snapshot as applied.
    /// It would look for earlier entries during a campaign and panic.
    pub(super) fn is_installing(&self) -> bool {
        self.readies.iter().any(|ready| ready.snapshot.is_some())
    }
}

impl Raft {
    /// Processes the report that everything up to `token` is durable.
    pub(super) fn release(&mut self, token: Token) {
        // A `Ready` without data waits only for those before it.
        let is_durable = |ready: &mut PendingReady| !ready.writes || ready.number <= token;
        while let Some(ready) = self.pending.readies.pop_front_if(is_durable) {
            self.durable_term = self.durable_term.max(ready.term);
            self.node.on_persist_ready(ready.number);
            if let Some(index) = ready.snapshot {
                self.node.advance_apply_to(index.get());
            }
            self.pending.sendable.extend(ready.messages);
        }
        self.after_call();
    }

    /// Removes entries before `keep_from` that no member needs, and others if the log is larger than `bytes_max`.
    pub(super) fn compact_log(&mut self, keep_from: LogIndex, bytes_max: u64) {
        let unapplied_from = LogIndex(self.node.raft.raft_log.applied).next();
        let needed_from = self.needed_from();
        let log = self.node.mut_store();
        log.compact(keep_from.min(needed_from));
        log.shrink(keep_from.min(unapplied_from), bytes_max);
    }

    /// The first entry that should stay in memory: not applied here, or (on the leader) not known to be on every
    /// member.
    fn needed_from(&self) -> LogIndex {
        let raft = &self.node.raft;
        let mut last_unneeded = raft.raft_log.applied;
        if self.is_leader() {
            for (_, progress) in raft.prs().iter() {
                last_unneeded = last_unneeded.min(progress.matched);
            }
        }
        LogIndex(last_unneeded).next()
    }

    /// Collects everything that the crate has ready.
    pub(super) fn collect(&mut self) -> Output {
        let mut output = Output::default();
        let mut persist = Persist::default();
        loop {
            // Reads that arrived before the first commit of this term start their round now.
            if self.reads_waiting.is_some() && self.is_settled_leader() {
                self.begin_round();
            }
            if !self.node.has_ready() {
                break;
            }
            self.take_ready(&mut output, &mut persist);
            // Nothing new is durable, but a `Ready` without data need not wait for a report.
            self.release(0);
        }
        for message in std::mem::take(&mut self.pending.sendable) {
            route(message, &mut output);
        }
        let has_write = persist.token > 0;
        if has_write {
            let hard_state = self.node.store().hard_state();
            if hard_state != self.pending.hard_state {
                self.pending.hard_state = hard_state;
                persist.hard_state = Some(hard_state);
            }
            output.persist = Some(persist);
        }
        for (_, message) in &mut output.send {
            if message.is(MessageType::MsgHeartbeatResponse) {
                message.promise = self.options.lease;
            } else if message.is(MessageType::MsgHeartbeat) {
                message.index = self.commit();
            }
        }
        output.reads = std::mem::take(&mut self.reads_ready);
        output.snapshot_needed = self.node.store().take_snapshot_needed();
        output
    }

    /// Splits the next `Ready` into what the caller can do now, what it must write, and what waits for that write.
    fn take_ready(&mut self, output: &mut Output, persist: &mut Persist) {
        let mut ready = self.node.ready();
        // The only voter wins its election before the term is durable. After a crash, it could lead in that term again,
        // with other entries than those that a learner has received.
        let mut leader_messages = ready.take_messages();
        if self.durable_term >= self.term() {
            for message in leader_messages.drain(..) {
                route(message, output);
            }
        }
        for state in ready.take_read_states() {
            if let Ok(round) = <[u8; 8]>::try_from(state.request_ctx.as_slice()) {
                self.round_confirmed(u64::from_be_bytes(round), LogIndex(state.index));
            }
        }
        let number = ready.number();
        // A new commit index alone does not cause a write. It is written together with the next data. The exception
        // is a membership change, because elections and the code that replaces members rely on the new membership
        // immediately.
        let changes_membership =
            ready.committed_entries().iter().any(|entry| entry.entry_type != EntryType::EntryNormal);
        let writes = ready.must_sync() || changes_membership;
        if let Some(hard_state) = ready.hs() {
            self.node.mut_store().set_hard_state(log::hard_state_from_raft(hard_state));
        }
        let mut snapshot = None;
        if !ready.snapshot().is_empty() {
            let metadata = log::metadata_from_raft(ready.snapshot().get_metadata());
            snapshot = Some(metadata.index);
            self.node.mut_store().restore(metadata.clone());
            persist.snapshot = Some(metadata.clone());
            output.restored = Some(metadata);
            output.committed.clear();
        }
        self.node.mut_store().append(ready.entries());
        persist.entries.extend(ready.take_entries().into_iter().map(log::entry_from_raft));
        if writes {
            persist.token = number;
        }
        output.committed.extend(ready.take_committed_entries().into_iter().map(log::entry_from_raft));
        let mut messages = ready.take_persisted_messages();
        // A heartbeat response confirms only the term. If it waited, a slow disk would cost the leader its lease.
        if self.durable_term == self.term() {
            messages.retain(|message| {
                let must_wait = message.msg_type != MessageType::MsgHeartbeatResponse;
                if !must_wait {
                    route(message.clone(), output);
                }
                must_wait
            });
        }
        messages.append(&mut leader_messages);
        self.pending.readies.push_back(PendingReady {
            number,
            writes,
            term: self.term(),
            snapshot,
            messages,
        });
        self.node.advance_append_async(ready);
    }
}

/// Adds a message to the output, depending on whether it carries a snapshot.
fn route(message: eraftpb::Message, output: &mut Output) {
    let to = MemberId(message.to);
    let carries_snapshot = message.msg_type == MessageType::MsgSnapshot;
    let message = Message::from_raft(message);
    if carries_snapshot {
        output.send_snapshot.push((to, message));
    } else {
        output.send.push((to, message));
    }
}
