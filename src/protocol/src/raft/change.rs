//! Encoding of membership changes, and checks before they are proposed.
//!
//! PERSISTED as the payload of membership entries. The fields have the same numbers as `ConfChangeV2` of the `raft`
//! crate, because the crate decodes the changes that its own leader proposes. Changes from other members are decoded
//! only here.

use bytes::Bytes;
use prost::Message as _;
use raft::StateRole;
use raft::eraftpb::{ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2};
use synod_types::{LogIndex, MemberId, Monotonic};

use super::{Options, Raft, log};
use crate::membership::Swap;
use crate::{Change, Entry, EntryKind, Membership, Protocol as _, Rejected, SnapshotMetadata, Start};

#[derive(Clone, PartialEq, prost::Message)]
struct WireChange {
    #[prost(int32, tag = "1")]
    transition: i32,
    #[prost(message, repeated, tag = "2")]
    steps: Vec<WireStep>,
    #[prost(bytes = "bytes", tag = "3")]
    context: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireStep {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(uint64, tag = "2")]
    member: u64,
}

/// The transition type: joint consensus, which the leader ends automatically.
const IMPLICIT: i32 = ConfChangeTransition::Implicit as i32;

/// Encodes a change. The transition is implicit for joint consensus, and automatic for a change that takes effect at once.
pub(crate) fn encode(change: &Change, transition: ConfChangeTransition) -> Bytes {
    let (kind, member, context) = match change {
        Change::AddLearner { member, context } => (ConfChangeType::AddLearnerNode, member, context.clone()),
        Change::Promote(member) => (ConfChangeType::AddNode, member, Bytes::new()),
        Change::Remove(member) => (ConfChangeType::RemoveNode, member, Bytes::new()),
    };
    let step = WireStep { kind: kind as i32, member: member.get() };
    WireChange { transition: transition as i32, steps: vec![step], context }.encode_to_vec().into()
}

/// As [`encode`], for a swap.
pub(crate) fn encode_swap(swap: Swap, transition: ConfChangeTransition) -> Bytes {
    let steps = [(ConfChangeType::AddNode, swap.learner), (ConfChangeType::RemoveNode, swap.voter)];
    let steps = steps.map(|(kind, member)| WireStep { kind: kind as i32, member: member.get() }).into();
    WireChange { transition: transition as i32, steps, context: Bytes::new() }.encode_to_vec().into()
}

/// Decodes a change and its context. An empty change ends joint consensus.
pub(super) fn decode(data: &Bytes) -> Result<(ConfChangeV2, Bytes), Rejected> {
    let broken = |what: &str| Rejected::Fatal(format!("cannot decode membership entry: {what}"));
    let change = WireChange::decode(data.clone()).map_err(|error| broken(&error.to_string()))?;
    let mut raft_change = ConfChangeV2::default();
    raft_change.set_transition(match change.transition {
        IMPLICIT => ConfChangeTransition::Implicit,
        0 => ConfChangeTransition::Auto,
        _ => return Err(broken("unknown transition")),
    });
    let mut steps = Vec::with_capacity(change.steps.len());
    for step in change.steps {
        let kinds = [ConfChangeType::AddNode, ConfChangeType::RemoveNode, ConfChangeType::AddLearnerNode];
        let kind = kinds.into_iter().find(|kind| *kind as i32 == step.kind);
        let mut raft_step = ConfChangeSingle::default();
        raft_step.set_change_type(kind.ok_or_else(|| broken("unknown change type"))?);
        raft_step.node_id = step.member;
        steps.push(raft_step);
    }
    raft_change.set_changes(steps.into());
    Ok((raft_change, change.context))
}

/// A lower bound of the commit index, computed from the log alone. A leader appends a membership entry only after it
/// has applied the previous one, so all entries up to the second-to-last membership entry are committed.
///
/// This way, the configuration that a member uses is at most one step old. The majorities of two such configurations
/// always overlap.
pub(crate) fn proven_commit(entries: &[Entry]) -> LogIndex {
    let mut changes = entries.iter().rev().filter(|entry| entry.kind == EntryKind::Membership);
    changes.nth(1).map_or(LogIndex(0), |entry| entry.index)
}

/// The membership after a membership entry, and the context of the change. `before` describes the state before the entry.
///
/// # Errors
/// [`Rejected::Fatal`] if the change cannot follow that state.
pub fn membership_after(
    member: MemberId,
    before: SnapshotMetadata,
    entry: &Entry,
) -> Result<(Membership, Bytes), Rejected> {
    let accept_quorum = before.membership.accept_quorum;
    let start = Start { snapshot: before, ..Start::default() };
    let mut raft = Raft::new(Monotonic::default(), member, Options::default(), start)?;
    let (mut membership, context) = raft.apply_membership(entry)?;
    // The crate enters joint consensus for every swap. With Paxos, that has ended when the entry is committed.
    if membership.auto_leave && decode(&entry.data)?.0.transition == ConfChangeTransition::Auto {
        (membership, _) = raft.apply_membership(&Entry { data: Bytes::new(), ..*entry })?;
    }
    Ok((Membership { accept_quorum, ..membership }, context))
}

/// Applies a membership entry to a sorted list of voters. An invalid entry changes nothing: it stops the member when it is
/// committed.
pub(crate) fn apply_to_voters(entry: &Entry, voters: &mut Vec<MemberId>) {
    for step in WireChange::decode(entry.data.clone()).unwrap_or_default().steps {
        let member = MemberId(step.member);
        voters.retain(|voter| *voter != member);
        if step.kind == ConfChangeType::AddNode as i32 {
            voters.insert(voters.partition_point(|voter| *voter < member), member);
        }
    }
}

impl Raft {
    pub(super) fn membership(&self) -> Membership {
        log::membership_from_raft(&self.node.raft.prs().conf().to_conf_state())
    }

    /// Checks whether this member can propose a change now.
    pub(super) fn check_can_change(&self) -> Result<(), Rejected> {
        if !self.is_leader() {
            return Err(Rejected::NotLeader);
        }
        let raft = &self.node.raft;
        let in_progress = raft.pending_conf_index > raft.raft_log.applied;
        if in_progress || !self.is_settled_leader() || !self.membership().voters_outgoing.is_empty() {
            return Err(Rejected::Busy);
        }
        Ok(())
    }

    /// Steps down if this member was removed. A leader never removes itself, but a member can be elected while its
    /// removal is in progress. The crate would let such a leader continue and drop all its proposals. It also panics
    /// if a candidate wins after it was removed.
    pub(super) fn step_down_if_removed(&mut self) {
        let is_follower = self.node.raft.state == StateRole::Follower;
        if !is_follower && !self.membership().all().contains(&self.id()) {
            let term = self.node.raft.term;
            self.node.raft.become_follower(term, 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use synod_types::MemberId;

    use super::*;

    /// The encoding is persisted and must match the decoder of the crate.
    #[test]
    fn encoding_stays_stable_and_matches_the_crate() {
        let change = Change::AddLearner { member: MemberId(300), context: Bytes::from_static(b"ab") };
        assert_eq!(
            encode(&change, ConfChangeTransition::Implicit)[..],
            *b"\x08\x01\x12\x05\x08\x02\x10\xac\x02\x1a\x02ab"
        );
        let (decoded, context) = decode(&encode(&change, ConfChangeTransition::Implicit)).unwrap();
        assert_eq!(decoded.changes[0].node_id, 300);
        assert_eq!(decoded.changes[0].change_type, ConfChangeType::AddLearnerNode);
        assert_eq!(context, "ab");
        let swap =
            encode_swap(Swap { learner: MemberId(4), voter: MemberId(3) }, ConfChangeTransition::Implicit);
        assert_eq!(swap[..], *b"\x08\x01\x12\x02\x10\x04\x12\x04\x08\x01\x10\x03");
    }

    #[test]
    fn decode_returns_fatal_error_for_invalid_bytes() {
        for bytes in [&b"\xff"[..], b"\x08\x09", b"\x12\x02\x08\x09"] {
            assert!(matches!(decode(&Bytes::copy_from_slice(bytes)), Err(Rejected::Fatal(_))));
        }
    }
}
