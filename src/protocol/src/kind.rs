//! The choice between the protocols.

use synod_types::{MemberId, Monotonic};

use crate::{Options, Protocol, Rejected, Start};

/// A replication protocol.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ProtocolKind {
    /// A majority elects a leader: [`Raft`](crate::raft::Raft).
    #[default]
    Raft,
    /// A primary with backups: [`Log`](crate::primary_backup::Log).
    Log,
    /// Writes need fewer voters than elections: [`Paxos`](crate::paxos::Paxos).
    Paxos,
}

impl ProtocolKind {
    /// Starts a member of a group with this protocol.
    ///
    /// # Errors
    /// [`Rejected::Fatal`] if the persisted data is inconsistent, or has an accept quorum that the protocol would ignore.
    pub fn start(
        self,
        now: Monotonic,
        id: MemberId,
        options: Options,
        start: Start,
    ) -> Result<Box<dyn Protocol>, Rejected> {
        if self != Self::Paxos && start.snapshot.membership.accept_quorum != 0 {
            let why =
                format!("the partition has an accept quorum: start the replica with Paxos, not {self:?}");
            return Err(Rejected::Fatal(why));
        }
        Ok(match self {
            Self::Raft => Box::new(crate::raft::Raft::new(now, id, options, start)?),
            Self::Log => Box::new(crate::primary_backup::Log::new(now, id, options, start)?),
            Self::Paxos => Box::new(crate::paxos::Paxos::new(now, id, options, start)?),
        })
    }
}
