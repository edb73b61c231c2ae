//! Delayed broadcast of the commit index to followers.
//!
//! Every append and every heartbeat carries the commit index. By default, the crate also sends an extra append
//! whenever that index advances, and every follower responds. That would be more messages than the entries themselves
//! need. Here, the next append carries the new commit index. An empty append is sent only if no other one follows
//! within [`DELAY`] after all entries are committed. A follower that has acknowledged all of them does not respond to it.
//!
//! In a heartbeat, the crate limits the commit index to the entries that the follower has. So that a follower can tell
//! that it lags, heartbeats also carry the leader's own commit index, in the field `index`, which the crate ignores.

use std::time::Duration;

use bytes::Bytes;
use raft::eraftpb::MessageType;
use synod_types::{LogIndex, Monotonic};

use super::Raft;
use crate::{Message, Protocol as _};

/// Maximum extra delay until followers learn that the last entry is committed. Their watches and sequential reads see the
/// entry that much later.
const DELAY: Duration = Duration::from_millis(1);

/// The context of an append that needs a response only if it is rejected. Earlier releases always respond.
const COMMIT_ONLY: &[u8] = b"commit";

/// The commit index that was last sent to the followers, and when to send a newer one.
#[derive(Debug, Default)]
pub(super) struct CommitBroadcast {
    sent: LogIndex,
    due: Option<Monotonic>,
    /// The largest commit index that a leader has sent to this member.
    known: LogIndex,
}

impl CommitBroadcast {
    /// Records that an append with this commit index was sent to every follower that could receive one.
    pub(super) fn sent(&mut self, commit: LogIndex) {
        self.sent = commit;
        self.due = None;
    }

    /// Schedules a broadcast if the followers do not know this commit index yet, and it is the `last` index of the log.
    pub(super) fn plan(&mut self, now: Monotonic, commit: LogIndex, last: LogIndex) {
        if commit == last && commit > self.sent && self.due.is_none() {
            self.due = Some(now + DELAY);
        }
    }

    /// Cancels the broadcast, because this member is no longer the leader.
    pub(super) fn cancel(&mut self) {
        *self = Self { known: self.known, ..Self::default() };
    }

    /// Records the commit index in a message from a leader. It remains valid if another member becomes the leader.
    pub(super) fn received(&mut self, message: &Message) {
        let commit = match () {
            () if message.is(MessageType::MsgHeartbeat) => message.index,
            () if message.is(MessageType::MsgAppend) => message.commit,
            () => return,
        };
        self.known = self.known.max(commit);
    }

    /// The largest commit index that a leader has sent to this member.
    pub(super) const fn known(&self) -> LogIndex {
        self.known
    }

    /// When to send an empty append.
    pub(super) const fn due(&self) -> Option<Monotonic> {
        self.due
    }
}

impl Raft {
    /// Sends an empty append to the followers if a broadcast is due.
    pub(super) fn broadcast_commit_if_due(&mut self) {
        if self.commit_broadcast.due().is_some_and(|due| due <= self.now) {
            self.commit_broadcast.sent(self.commit());
            let raft = &mut self.node.raft;
            let earlier = raft.msgs.len();
            raft.bcast_append();
            for mut message in raft.msgs.split_off(earlier) {
                if message.msg_type == MessageType::MsgAppend
                    && message.entries.is_empty()
                    && raft.prs().get(message.to).is_some_and(|it| it.matched == message.index)
                {
                    message.context = Bytes::from_static(COMMIT_ONLY);
                }
                raft.msgs.push(message);
            }
        }
    }

    /// Passes a message to the crate, and drops an acknowledgment that the leader already has.
    pub(super) fn step_crate(&mut self, message: Message, kind: MessageType) {
        // A leader of an earlier term learns the current one from the response.
        let is_commit_only =
            kind == MessageType::MsgAppend && message.context == COMMIT_ONLY && message.term == self.term();
        let earlier = self.node.raft.msgs.len();
        // A message that the crate rejects here is outdated. The network could have lost it, too.
        let _ = self.node.step(message.into_raft(kind));
        if is_commit_only && self.node.raft.msgs.get(earlier).is_some_and(|response| !response.reject) {
            self.node.raft.msgs.truncate(earlier);
        }
    }
}
