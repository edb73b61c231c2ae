//! Conversion between protocol messages and their wire format.
//!
//! This module validates the format of messages from the network; the protocol validates their content. No message can
//! make a replica panic.

use std::time::Duration;

use synod_proto::log::v1 as log;
use synod_proto::peer::v1 as peer;
use synod_protocol::{Entry, EntryKind, Membership, Message, ProtocolKind, SnapshotMetadata, StateCheck};
use synod_types::{Error, ErrorCode, LogIndex, MemberId, Term};

/// Converts a message to its wire format, without the group and partition address.
pub fn message_to_wire(message: Message) -> peer::Message {
    let (from, to) = (message.from.get(), message.to.get());
    let body = match message.protocol {
        ProtocolKind::Raft => peer::message::Body::Raft(replication_to_wire(message)),
        ProtocolKind::Log => peer::message::Body::Log(replication_to_wire(message)),
        ProtocolKind::Paxos => peer::message::Body::Paxos(replication_to_wire(message)),
    };
    peer::Message { group: 0, partition: 0, from, to, body: Some(body), volume_full: false, fitness: None }
}

fn replication_to_wire(message: Message) -> peer::Replication {
    peer::Replication {
        accept_quorum: message.accept_quorum,
        kind: message.kind,
        term: message.term.get(),
        log_term: message.log_term.get(),
        index: message.index.get(),
        entries: message.entries.into_iter().map(entry_to_wire).collect(),
        commit: message.commit.get(),
        commit_term: message.commit_term.get(),
        snapshot: message.snapshot.as_ref().map(metadata_to_wire),
        request_snapshot: message.request_snapshot.get(),
        reject: message.reject,
        reject_hint: message.reject_hint.get(),
        context: message.context,
        priority: message.priority,
        promise_ms: u64::try_from(message.promise.as_millis()).unwrap_or(u64::MAX),
        state_check: message.state_check.map(|check| peer::StateCheck {
            log_index: check.entry.get(),
            hash: check.hash.map(|hash| hash.to_be_bytes().to_vec().into()).unwrap_or_default(),
        }),
        wall_ms: message.wall_ms,
    }
}

/// Converts a message from its wire format.
///
/// # Errors
/// [`ErrorCode::Invalid`] if the message is malformed or from a newer version.
pub fn message_from_wire(message: peer::Message) -> Result<Message, Error> {
    let (protocol, body) = match message.body {
        Some(peer::message::Body::Raft(body)) => (ProtocolKind::Raft, body),
        Some(peer::message::Body::Log(body)) => (ProtocolKind::Log, body),
        Some(peer::message::Body::Paxos(body)) => (ProtocolKind::Paxos, body),
        None => {
            let message = "this version of Synod does not support the message";
            return Err(Error::new(ErrorCode::Invalid, message));
        }
    };
    let entries = body.entries.into_iter().map(entry_from_wire).collect::<Result<_, _>>()?;
    Ok(Message {
        protocol,
        accept_quorum: body.accept_quorum,
        kind: body.kind,
        from: MemberId(message.from),
        to: MemberId(message.to),
        term: Term(body.term),
        log_term: Term(body.log_term),
        index: LogIndex(body.index),
        entries,
        commit: LogIndex(body.commit),
        commit_term: Term(body.commit_term),
        snapshot: body.snapshot.as_ref().map(metadata_from_wire),
        request_snapshot: LogIndex(body.request_snapshot),
        reject: body.reject,
        reject_hint: LogIndex(body.reject_hint),
        context: body.context,
        priority: body.priority,
        promise: Duration::from_millis(body.promise_ms),
        state_check: body.state_check.map(|check| StateCheck {
            entry: LogIndex(check.log_index),
            hash: check.hash.first_chunk().copied().map(u128::from_be_bytes),
        }),
        wall_ms: body.wall_ms,
    })
}

fn entry_to_wire(entry: Entry) -> peer::Entry {
    peer::Entry {
        term: entry.term.get(),
        index: entry.index.get(),
        kind: entry.kind as u32,
        data: entry.data,
    }
}

fn entry_from_wire(entry: peer::Entry) -> Result<Entry, Error> {
    let kind = EntryKind::from_number(entry.kind).ok_or_else(|| {
        Error::new(ErrorCode::Invalid, format!("unknown kind {} of log entry {}", entry.kind, entry.index))
    })?;
    Ok(Entry { term: Term(entry.term), index: LogIndex(entry.index), kind, data: entry.data })
}

/// Converts snapshot metadata to its wire format.
pub fn metadata_to_wire(metadata: &SnapshotMetadata) -> peer::SnapshotMetadata {
    peer::SnapshotMetadata {
        index: metadata.index.get(),
        term: metadata.term.get(),
        membership: Some(membership_to_wire(&metadata.membership)),
    }
}

/// Converts snapshot metadata from its wire format.
pub fn metadata_from_wire(metadata: &peer::SnapshotMetadata) -> SnapshotMetadata {
    SnapshotMetadata {
        index: LogIndex(metadata.index),
        term: Term(metadata.term),
        membership: metadata.membership.as_ref().map(membership_from_wire).unwrap_or_default(),
    }
}

pub(crate) fn membership_to_wire(membership: &Membership) -> log::Membership {
    let ids = |members: &[MemberId]| members.iter().map(|member| member.get()).collect();
    log::Membership {
        voters: ids(&membership.voters),
        learners: ids(&membership.learners),
        voters_outgoing: ids(&membership.voters_outgoing),
        learners_next: ids(&membership.learners_next),
        auto_leave: membership.auto_leave,
        accept_quorum: membership.accept_quorum,
    }
}

pub(crate) fn membership_from_wire(membership: &log::Membership) -> Membership {
    let ids = |members: &[u64]| members.iter().copied().map(MemberId).collect();
    Membership {
        voters: ids(&membership.voters),
        learners: ids(&membership.learners),
        voters_outgoing: ids(&membership.voters_outgoing),
        learners_next: ids(&membership.learners_next),
        auto_leave: membership.auto_leave,
        accept_quorum: membership.accept_quorum,
    }
}
