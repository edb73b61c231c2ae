//! Messages between members, as plain data. All protocols share one format, so that transports, snapshots and state
//! checks need not know the protocol.

use std::time::Duration;

use bytes::Bytes;
use synod_types::{LogIndex, MemberId, Term};

use crate::{Entry, ProtocolKind, Rejected, SnapshotMetadata};

/// A message between members. Raft uses all fields, with the meaning that they have in `eraftpb::Message`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Message {
    /// The protocol of the sender. Members of another protocol reject the message.
    pub protocol: ProtocolKind,
    /// The accept quorum of the sender. Members with another one reject the message.
    pub accept_quorum: u32,
    /// The number of the message type; see [`MessageKind`].
    pub kind: u32,
    /// The sender.
    pub from: MemberId,
    /// The receiver.
    pub to: MemberId,
    /// The sender's term. In a pre-vote request of Raft, the term for which the sender would campaign.
    pub term: Term,
    /// The term of the entry at `index`.
    pub log_term: Term,
    /// Its meaning depends on the type. In an append, the index before the first entry.
    pub index: LogIndex,
    /// The entries of an append.
    pub entries: Vec<Entry>,
    /// The commit index of the sender.
    pub commit: LogIndex,
    /// The term of the entry at `commit`.
    pub commit_term: Term,
    /// The position of the snapshot, if the message offers one. Such a message must arrive together with the snapshot.
    pub snapshot: Option<SnapshotMetadata>,
    /// In a rejection: the minimum index of a snapshot that the follower requests. Members of Synod never request
    /// one.
    pub request_snapshot: LogIndex,
    /// Whether the message is a rejection.
    pub reject: bool,
    /// In a rejected append: the last index at which the logs might match.
    pub reject_hint: LogIndex,
    /// The number of a read round, or the marker of a leadership transfer or of a commit broadcast.
    pub context: Bytes,
    /// The sender's election priority.
    pub priority: i64,
    /// In a heartbeat response: how long the sender supports no other leader, in whole milliseconds. Not part of
    /// `eraftpb::Message`.
    pub promise: Duration,
    /// In a heartbeat and its response: compares the states of the members. Not part of `eraftpb::Message`.
    pub state_check: Option<StateCheck>,
    /// The wall clock of the sender, in milliseconds since 1970. No protocol uses it. Not part of `eraftpb::Message`.
    pub wall_ms: Option<u64>,
}

/// The message types. The numbers are those of the `raft` crate and are sent to other members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub enum MessageKind {
    /// Entries for the log of a follower.
    Append = 3,
    /// The response to an append.
    AppendResponse = 4,
    /// A candidate requests a vote.
    VoteRequest = 5,
    /// The response to a vote request.
    VoteResponse = 6,
    /// The offer of a snapshot.
    Snapshot = 7,
    /// Sent at regular intervals by a leader.
    Heartbeat = 8,
    /// The response to a heartbeat.
    HeartbeatResponse = 9,
    /// The leader asks its successor to campaign.
    Transfer = 14,
    /// A pre-vote request: a candidate asks whether it would receive a vote.
    Poll = 17,
    /// The response to a poll.
    PollResponse = 18,
}

impl MessageKind {
    const FROM_LEADER: [Self; 4] = [Self::Append, Self::Heartbeat, Self::Snapshot, Self::Transfer];
    const RESPONSES: [Self; 4] =
        [Self::AppendResponse, Self::HeartbeatResponse, Self::VoteResponse, Self::PollResponse];
    const FROM_CANDIDATE: [Self; 2] = [Self::Poll, Self::VoteRequest];

    pub(crate) fn is_from_leader(self) -> bool {
        Self::FROM_LEADER.contains(&self)
    }

    pub(crate) fn is_response(self) -> bool {
        Self::RESPONSES.contains(&self)
    }
}

/// The state of a member after one log entry. Part of heartbeats and their responses. The protocols ignore it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateCheck {
    /// The entry.
    pub entry: LogIndex,
    /// The hash of the state. In a heartbeat, the hash that a majority has, if that is known.
    pub hash: Option<u128>,
}

impl Message {
    /// Whether the message has this type.
    pub const fn has_kind(&self, kind: MessageKind) -> bool {
        self.kind == kind as u32
    }

    /// The type, if this version knows it.
    pub(crate) fn known_kind(&self) -> Option<MessageKind> {
        let kinds = MessageKind::FROM_LEADER.into_iter().chain(MessageKind::RESPONSES);
        kinds.chain(MessageKind::FROM_CANDIDATE).find(|kind| self.has_kind(*kind))
    }

    /// The error with which the message is dropped.
    pub(crate) fn invalid(&self, problem: &str) -> Rejected {
        Rejected::Invalid(format!("the message from member {} to member {} {problem}", self.from, self.to))
    }

    /// Whether the message grants the receiver a vote in its term.
    pub const fn grants_vote(&self) -> bool {
        self.has_kind(MessageKind::VoteResponse) && !self.reject
    }

    /// The response of a member that has no log yet because it waits for its first snapshot. The response acknowledges
    /// no entry and grants no vote, so nothing must be persisted. `None` if the message needs no response.
    pub fn response_without_log(&self) -> Option<Self> {
        let reject = self.has_kind(MessageKind::Append);
        let kind = match () {
            () if reject => MessageKind::AppendResponse,
            () if self.has_kind(MessageKind::Heartbeat) => MessageKind::HeartbeatResponse,
            () => return None,
        };
        Some(Self {
            protocol: self.protocol,
            accept_quorum: self.accept_quorum,
            kind: kind as u32,
            from: self.to,
            to: self.from,
            term: self.term,
            index: if reject { self.index } else { LogIndex(0) },
            reject,
            ..Self::default()
        })
    }
}
