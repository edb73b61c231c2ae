//! Validation of Raft messages, and their conversion to and from the types of the `raft` crate.
//!
//! Bytes from the network never reach the protobuf decoder of the crate. A message is decoded elsewhere, validated
//! here, and converted field by field. The crate panics on some messages that are meant for local use or that no
//! correct member sends. They are rejected here.

use std::collections::BTreeSet;
use std::time::Duration;

use raft::eraftpb::{self, MessageType};
use synod_types::{LogIndex, MemberId, Term};

use super::log;
use crate::{Membership, Message, ProtocolKind, Rejected, SnapshotMetadata};

/// The message types that other members can send.
const REMOTE_TYPES: [MessageType; 10] = [
    MessageType::MsgAppend,
    MessageType::MsgAppendResponse,
    MessageType::MsgRequestVote,
    MessageType::MsgRequestVoteResponse,
    MessageType::MsgSnapshot,
    MessageType::MsgHeartbeat,
    MessageType::MsgHeartbeatResponse,
    MessageType::MsgTimeoutNow,
    MessageType::MsgRequestPreVote,
    MessageType::MsgRequestPreVoteResponse,
];

/// Maximum length of the context, in bytes. The marker of a leadership transfer is the longest one.
const CONTEXT_BYTES_MAX: usize = 32;

/// Maximum index of a snapshot. No log can grow that long. Prevents overflows when indexes are incremented.
const SNAPSHOT_INDEX_MAX: LogIndex = LogIndex(1 << 62);

impl Message {
    /// Converts a message of the crate.
    pub(super) fn from_raft(mut message: eraftpb::Message) -> Self {
        let snapshot =
            message.snapshot.as_ref().map(|snapshot| log::metadata_from_raft(snapshot.get_metadata()));
        Self {
            protocol: ProtocolKind::Raft,
            accept_quorum: 0,
            kind: message.msg_type as u32,
            from: MemberId(message.from),
            to: MemberId(message.to),
            term: Term(message.term),
            log_term: Term(message.log_term),
            index: LogIndex(message.index),
            entries: message.take_entries().into_iter().map(log::entry_from_raft).collect(),
            commit: LogIndex(message.commit),
            commit_term: Term(message.commit_term),
            snapshot,
            request_snapshot: LogIndex(message.request_snapshot),
            reject: message.reject,
            reject_hint: LogIndex(message.reject_hint),
            context: message.take_context(),
            priority: message.priority,
            promise: Duration::ZERO,
            state_check: None,
            wall_ms: None,
        }
    }

    /// Converts the message to the type of the crate. `kind` is the result of [`Message::check`].
    pub(super) fn into_raft(self, kind: MessageType) -> eraftpb::Message {
        let mut message = eraftpb::Message::default();
        message.set_msg_type(kind);
        message.from = self.from.get();
        message.to = self.to.get();
        message.term = self.term.get();
        message.log_term = self.log_term.get();
        message.index = self.index.get();
        message.set_entries(self.entries.into_iter().map(log::entry_into_raft).collect::<Vec<_>>().into());
        message.commit = self.commit.get();
        message.commit_term = self.commit_term.get();
        if let Some(metadata) = &self.snapshot {
            message.set_snapshot(log::snapshot_into_raft(metadata));
        }
        message.request_snapshot = self.request_snapshot.get();
        message.reject = self.reject;
        message.reject_hint = self.reject_hint.get();
        message.context = self.context;
        message.priority = self.priority;
        message
    }

    /// Validates a message from another member, independent of the state of this one, and returns its type. The crate
    /// relies on these properties and could panic or misbehave without them.
    pub(crate) fn check(&self) -> Result<MessageType, Rejected> {
        let kind = REMOTE_TYPES
            .into_iter()
            .find(|kind| *kind as u32 == self.kind)
            .ok_or_else(|| Rejected::Invalid(format!("unexpected message type {}", self.kind)))?;
        match self.problem(kind) {
            Some(what) => Err(Rejected::Invalid(format!("message {kind:?} {what}"))),
            None => Ok(kind),
        }
    }

    fn problem(&self, kind: MessageType) -> Option<&'static str> {
        let is_append = kind == MessageType::MsgAppend;
        let offered = self.snapshot.as_ref().filter(|snapshot| snapshot.index.get() > 0);
        match () {
            () if self.from.get() == 0 || self.from == self.to => Some("has an invalid sender"),
            () if self.accept_quorum != 0 && self.protocol != ProtocolKind::Paxos => {
                Some("has an accept quorum")
            }
            () if self.term.get() == 0 => Some("has no term"),
            () if self.log_term > self.term || self.commit_term > self.term => {
                Some("refers to entries of a later term")
            }
            // In the crate, term 0 means that an entry does not exist.
            () if is_append && self.log_term.get() == 0 => Some("does not name the previous entry"),
            () if !is_append && !self.entries.is_empty() => Some("must not contain entries"),
            () if !self.entries_are_in_order() => Some("contains entries out of order"),
            () if self.reject && self.reject_hint > self.index => Some("hints at an index that was not sent"),
            () if self.request_snapshot.get() > 0 => Some("requests a snapshot, which members never do"),
            () if self.context.len() > CONTEXT_BYTES_MAX => Some("has a context that is too long"),
            () if offered.is_some() != (kind == MessageType::MsgSnapshot) => {
                Some("has an unexpected or missing snapshot")
            }
            () => offered.and_then(|snapshot| self.snapshot_problem(snapshot)),
        }
    }

    fn entries_are_in_order(&self) -> bool {
        let mut last = (self.index, self.log_term);
        self.entries.iter().all(|entry| {
            let (index, term) = std::mem::replace(&mut last, (entry.index, entry.term));
            index.get().checked_add(1) == Some(entry.index.get()) && (term..=self.term).contains(&entry.term)
        })
    }

    fn snapshot_problem(&self, snapshot: &SnapshotMetadata) -> Option<&'static str> {
        if snapshot.term.get() == 0 || snapshot.term > self.term {
            return Some("offers a snapshot with an invalid term");
        }
        if snapshot.index > SNAPSHOT_INDEX_MAX {
            return Some("offers a snapshot with an impossible index");
        }
        if snapshot.membership.accept_quorum != self.accept_quorum {
            return Some("offers a snapshot with another accept quorum");
        }
        (!is_valid_membership(&snapshot.membership)).then_some("offers a snapshot with an invalid membership")
    }

    /// Whether this is a vote request or a pre-vote request.
    pub(super) fn asks_for_vote(&self) -> bool {
        self.is(MessageType::MsgRequestVote) || self.is(MessageType::MsgRequestPreVote)
    }

    /// Whether the message has this type.
    pub(super) const fn is(&self, kind: MessageType) -> bool {
        self.kind == kind as u32
    }
}

/// Whether the membership is valid. The crate panics on invalid ones.
fn is_valid_membership(membership: &Membership) -> bool {
    let Membership { voters, learners, voters_outgoing, learners_next, auto_leave, accept_quorum: _ } =
        membership;
    let names_each_once = [voters, learners, voters_outgoing, learners_next].into_iter().all(|members| {
        let distinct: BTreeSet<_> = members.iter().collect();
        distinct.len() == members.len() && !members.contains(&MemberId(0))
    });
    let is_voter = |member: &MemberId| voters.contains(member) || voters_outgoing.contains(member);
    let is_staged = |member: &MemberId| voters_outgoing.contains(member) && !voters.contains(member);
    names_each_once
        && !voters.is_empty()
        && !learners.iter().any(is_voter)
        && learners_next.iter().all(is_staged)
        && (!*auto_leave || !voters_outgoing.is_empty())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::{Entry, EntryKind};

    fn append(entries: &[(u64, u64)]) -> Message {
        let entry = |(term, index): &(u64, u64)| Entry {
            term: Term(*term),
            index: LogIndex(*index),
            kind: EntryKind::Normal,
            data: Bytes::from_static(b"x"),
        };
        Message {
            kind: MessageType::MsgAppend as u32,
            from: MemberId(1),
            to: MemberId(2),
            term: Term(3),
            log_term: Term(2),
            index: LogIndex(7),
            entries: entries.iter().map(entry).collect(),
            ..Message::default()
        }
    }

    #[test]
    fn conversion_round_trip_keeps_the_message() {
        let message = append(&[(2, 8), (3, 9)]);
        let kind = message.check().unwrap();
        assert_eq!(Message::from_raft(message.clone().into_raft(kind)), message);
    }

    #[test]
    fn check_rejects_messages_that_no_correct_member_sends() {
        let bad = [
            append(&[(2, 9)]),
            append(&[(3, 8), (2, 9)]),
            append(&[(4, 8)]),
            Message { term: Term(0), ..append(&[]) },
            Message { from: MemberId(0), ..append(&[]) },
            Message { from: MemberId(2), ..append(&[]) },
            Message { kind: MessageType::MsgHeartbeat as u32, ..append(&[(2, 8)]) },
            Message { kind: MessageType::MsgSnapshot as u32, ..append(&[]) },
            Message { snapshot: Some(initial_snapshot(&[1, 2])), ..append(&[]) },
            Message { log_term: Term(0), ..append(&[]) },
            Message { log_term: Term(4), ..append(&[]) },
            Message { commit_term: Term(4), ..append(&[]) },
            Message { index: LogIndex(u64::MAX), ..append(&[(3, u64::MAX)]) },
            Message { request_snapshot: LogIndex(1), ..append(&[]) },
            Message { reject: true, reject_hint: LogIndex(8), ..append(&[]) },
            Message { context: vec![0; 33].into(), ..append(&[]) },
        ];
        let local = [
            MessageType::MsgHup,
            MessageType::MsgBeat,
            MessageType::MsgPropose,
            MessageType::MsgCheckQuorum,
            MessageType::MsgTransferLeader,
            MessageType::MsgSnapStatus,
            MessageType::MsgUnreachable,
            MessageType::MsgReadIndex,
            MessageType::MsgReadIndexResp,
        ];
        let local = local.into_iter().map(|kind| Message { kind: kind as u32, ..append(&[]) });
        for message in bad.into_iter().chain(local).chain([Message { kind: 99, ..append(&[]) }]) {
            assert!(matches!(message.check(), Err(Rejected::Invalid(_))), "{message:?}");
        }
    }

    #[test]
    fn check_rejects_snapshots_with_invalid_membership() {
        let ids = |ids: &[u64]| ids.iter().copied().map(MemberId).collect::<Vec<_>>();
        let offer = |membership| Message {
            kind: MessageType::MsgSnapshot as u32,
            snapshot: Some(SnapshotMetadata { membership, ..initial_snapshot(&[]) }),
            ..append(&[])
        };
        let plain = Membership { voters: ids(&[1, 2]), learners: ids(&[3]), ..Membership::default() };
        let joint = Membership {
            voters_outgoing: ids(&[2, 4]),
            learners_next: ids(&[4]),
            auto_leave: true,
            ..plain.clone()
        };
        let valid = plain.clone();
        for membership in [plain.clone(), joint.clone()] {
            assert_eq!(offer(membership).check(), Ok(MessageType::MsgSnapshot));
        }
        let invalid = [
            Membership { voters: ids(&[]), ..plain.clone() },
            Membership { voters: ids(&[1, 1]), ..plain.clone() },
            Membership { voters: ids(&[0]), ..plain.clone() },
            Membership { learners: ids(&[1]), ..plain.clone() },
            Membership { auto_leave: true, ..plain.clone() },
            Membership { learners_next: ids(&[2]), ..plain },
            Membership { learners: ids(&[4]), ..joint.clone() },
            Membership { learners_next: ids(&[2]), ..joint },
        ];
        let mut impossible = offer(valid);
        impossible.snapshot.as_mut().unwrap().index = LogIndex(u64::MAX);
        for message in invalid.into_iter().map(offer).chain([impossible]) {
            assert!(matches!(message.check(), Err(Rejected::Invalid(_))), "{message:?}");
        }
    }

    fn initial_snapshot(voters: &[u64]) -> SnapshotMetadata {
        let membership = Membership::of_voters(voters.iter().copied().map(MemberId));
        SnapshotMetadata { index: LogIndex(1), term: Term(1), membership }
    }
}
