//! Brings the state of an earlier release to [`FeatureLevel::OLDEST_SERVED`], before any request or timer meets it.
//!
//! A partition can be below that level after a bootstrap, a restore, a recovery, or an upgrade of its nodes. Its leader then proposes
//! these entries, each after the previous one is applied:
//!
//! 1. The [migration], if the state is that of the first release.
//! 2. The raise of the level. The leader asks no member: one that does not support the level stops at this entry, with intact data.
//!
//! Only then does it start to [lead](crate::leader::Leading). If it loses the leadership in between, its successor continues
//! from the entries that were committed.
//!
//! Requests wait for the raise as they wait for any new leader, so a client of a new group needs no retry. Writes stay in their
//! queue, and no replica serves a read or starts a watch. Only a state that needs the migration rejects requests, because even their
//! checks cannot read it.

use bytes::Bytes;
use prost::Message as _;
use synod_proto::log::v1::proposal::Body;
use synod_proto::log::v1::{Batch, Proposal, RaiseFeatureLevel};
use synod_types::{FeatureLevel, LogTime, Term};

use crate::machine::migration;
use crate::replica::Replica;

/// The data of the entry that raises the level at this log time. It fires no timer, and a full volume does not hold it back.
///
/// It announces the leader change, because that must happen at the old level: below level 4, a recovery or a restore relies on
/// the next leader change to restart all leases, whose renewals might be lost.
pub(crate) fn raise_entry(time: LogTime) -> Bytes {
    let raise = RaiseFeatureLevel { level: FeatureLevel::OLDEST_SERVED.get() };
    let proposal = Proposal { body: Some(Body::RaiseFeatureLevel(raise)), ..Proposal::default() };
    let batch =
        Batch { time_ms: time.get(), leader_change: true, proposals: vec![proposal], ..Batch::default() };
    batch.encode_to_vec().into()
}

impl Replica {
    /// Proposes the next entry of the upgrade, unless the previous one of this term is in flight.
    pub(super) fn propose_upgrade(&mut self, term: Term) {
        let applied = self.machine.applied().log_index;
        if self.upgrade_entry.is_some_and(|(proposed_in, index)| proposed_in == term && index > applied) {
            return;
        }
        let data = if self.machine.needs_migration() {
            migration::ENTRY.into()
        } else {
            raise_entry(self.query_time())
        };
        // A rejection, such as during a transfer, is temporary. The next flush tries again.
        if let Ok(index) = self.protocol.propose(data) {
            self.upgrade_entry = Some((term, index));
        }
    }
}
