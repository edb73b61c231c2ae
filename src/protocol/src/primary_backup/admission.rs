//! Validation of incoming messages against the configuration.

use super::Log;
use crate::{Message, MessageKind, Rejected};

impl Log {
    /// Decides whether a message is accepted, and returns its type.
    pub(super) fn admit(&self, message: &Message) -> Result<MessageKind, Rejected> {
        let configuration = &self.configuration;
        let kind = self.core.admit(message, configuration.members.contains(&message.from))?;
        let (is_valid, problem) = match kind {
            MessageKind::Append | MessageKind::Heartbeat | MessageKind::Snapshot => (
                message.term != configuration.term || message.from == configuration.primary,
                "was dropped: the sender is not the primary",
            ),
            MessageKind::AppendResponse | MessageKind::HeartbeatResponse => {
                (message.term <= self.core.term, "responds to nothing that this member has sent")
            }
            _ => (false, "has a type that the protocol does not use"),
        };
        if is_valid { Ok(kind) } else { Err(message.invalid(problem)) }
    }
}
