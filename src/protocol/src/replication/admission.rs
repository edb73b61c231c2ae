//! Validation of incoming messages that depends on the state of this member. The rules are those of the `admission` module
//! of Raft.

use super::Replication;
use crate::{Message, MessageKind, Rejected};

/// Maximum number of terms that a message can be ahead. No group can change its leader that often. Prevents overflows
/// when terms are incremented.
const TERMS_AHEAD_MAX: u64 = 1 << 32;

impl Replication {
    /// Decides whether a message is accepted, and returns its type. `is_known`: the protocol knows the sender, even if the
    /// applied membership lacks it.
    pub(crate) fn admit(&self, message: &Message, is_known: bool) -> Result<MessageKind, Rejected> {
        let from = message.from;
        if message.protocol != self.protocol || message.to != self.id {
            return Err(message.invalid("is not for this member"));
        }
        message.check()?;
        let kind = message.known_kind().ok_or_else(|| message.invalid("has an unknown type"))?;
        let is_member =
            is_known || self.membership.voters.contains(&from) || self.membership.learners.contains(&from);
        let (last, _) = self.entries.last();
        let has_other_leader = message.term == self.term && self.leader.is_some_and(|leader| leader != from);
        let problem = match kind {
            _ if message.accept_quorum != self.membership.accept_quorum => "has another accept quorum",
            _ if message.term.get().saturating_sub(self.term.get()) > TERMS_AHEAD_MAX => {
                "has an impossibly late term"
            }
            _ if kind.is_response() && !is_member => "responds to nothing that this member has sent",
            _ if kind.is_from_leader() && has_other_leader => "was dropped: the sender is not the leader",
            // A member that lags behind might not know a new one. But while the group has a leader, there is no other.
            _ if !is_member && message.term > self.term && self.is_bound_against(message) => {
                "was dropped: the sender is unknown, and the group has a leader"
            }
            MessageKind::AppendResponse if !message.reject && message.index > last => {
                "acknowledges entries that were never sent"
            }
            // This would stop the member permanently.
            MessageKind::Heartbeat if !is_member && message.commit > last => {
                "refers to missing entries, but the sender is not a member"
            }
            MessageKind::Append
                if !is_member && message.term >= self.term && self.contradicts_commit(message) =>
            {
                "replaces committed entries, but the sender is not a member"
            }
            _ => return Ok(kind),
        };
        Err(message.invalid(problem))
    }

    fn is_bound_against(&self, message: &Message) -> bool {
        self.promise.blocks(message.from, self.now).is_some()
            || self.primary.as_ref().is_some_and(|primary| primary.rounds.lease.is_valid(self.now))
    }
}
