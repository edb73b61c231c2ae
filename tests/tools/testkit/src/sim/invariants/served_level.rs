//! No request and no timer is executed below [`FeatureLevel::OLDEST_SERVED`].

use prost::Message as _;
use synod_proto::log::v1::proposal::Body;
use synod_proto::log::v1::{Batch, Proposal, RaiseFeatureLevel};
use synod_proto::session::v1::reply;
use synod_protocol::{Entry, EntryKind};
use synod_replica::Effect;
use synod_replica::machine::Machine;
use synod_types::{FeatureLevel, MemberId};

use super::{Check, Violation};

const INVARIANT: &str = "served level";

/// Checks an entry that is committed after this state. At an old level, it can execute only the raise.
pub(in crate::sim) fn check_entry(before: &Machine, entry: &Entry) -> Check {
    let level = before.configuration().feature_level;
    if level >= FeatureLevel::OLDEST_SERVED || entry.kind == EntryKind::Membership || entry.data.is_empty() {
        return Ok(());
    }
    let body = Some(Body::RaiseFeatureLevel(RaiseFeatureLevel { level: FeatureLevel::OLDEST_SERVED.get() }));
    let raise = Proposal { body, ..Proposal::default() };
    let found = Batch::decode(entry.data.clone());
    if found.as_ref().is_ok_and(|batch| batch.timers_max == 0 && batch.proposals == [raise]) {
        return Ok(());
    }
    Err(Violation::new(INVARIANT, format!("entry {} is executed at level {level}: {found:?}", entry.index)))
}

/// Checks what a member with this state sends to clients. At an old level, they get only errors.
pub(in crate::sim) fn check_replies(member: MemberId, machine: &Machine, effects: &[Effect]) -> Check {
    let level = machine.configuration().feature_level;
    let serves = |effect: &Effect| match effect {
        Effect::Reply { body: reply::Body::Error(error), .. } => error.is_final,
        // The reply to a cancellation has no content.
        Effect::Reply { body: reply::Body::Result(result), .. } => !result.is_empty(),
        Effect::Reply { .. } | Effect::Scan { .. } | Effect::Deliver { .. } => true,
        _ => false,
    };
    if level < FeatureLevel::OLDEST_SERVED && effects.iter().any(serves) {
        return Err(Violation::new(INVARIANT, format!("member {member} serves a client at level {level}")));
    }
    Ok(())
}
