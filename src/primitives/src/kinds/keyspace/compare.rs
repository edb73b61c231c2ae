//! The comparisons of a transaction.

use std::cmp::Ordering;

use synod_proto::etcd::etcdserverpb::Compare;
use synod_proto::etcd::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use synod_proto::etcd::mvccpb::KeyValue;

use super::budget::Budget;
use super::history;
use super::interval::Interval;
use crate::engine::context::{Outcome, View};

/// Whether a comparison holds for all keys of its interval. If there are none, numbers are compared with 0, and values are
/// never equal or unequal.
pub(super) fn holds(view: &View<'_>, compare: &Compare, budget: &mut Budget) -> Outcome<bool> {
    if compare.range_end.is_empty() {
        return Ok(match history::current(view, &compare.key)? {
            Some(found) => accepts(compare, &found),
            None => holds_for_none(compare),
        });
    }
    let interval = Interval::new(&compare.key, &compare.range_end);
    let mut is_empty = true;
    for found in history::scan(view, &interval) {
        budget.pass_key()?;
        if !accepts(compare, &found?) {
            return Ok(false);
        }
        is_empty = false;
    }
    Ok(!is_empty || holds_for_none(compare))
}

pub(super) fn holds_for_none(compare: &Compare) -> bool {
    compare.target() != CompareTarget::Value && accepts(compare, &KeyValue::default())
}

pub(super) fn accepts(compare: &Compare, found: &KeyValue) -> bool {
    let (target, given) = (compare.target(), compare.target_union.as_ref());
    let stored = match target {
        CompareTarget::Version => found.version,
        CompareTarget::Create => found.create_revision,
        CompareTarget::Mod => found.mod_revision,
        CompareTarget::Lease => found.lease,
        CompareTarget::Value => 0,
    };
    // A missing value, or one for another target, counts as 0 or empty.
    let ordering = match (target, given) {
        (CompareTarget::Value, Some(TargetUnion::Value(value))) => found.value.cmp(value),
        (CompareTarget::Value, _) => found.value.len().cmp(&0),
        (CompareTarget::Version, Some(TargetUnion::Version(number)))
        | (CompareTarget::Create, Some(TargetUnion::CreateRevision(number)))
        | (CompareTarget::Mod, Some(TargetUnion::ModRevision(number)))
        | (CompareTarget::Lease, Some(TargetUnion::Lease(number))) => stored.cmp(number),
        _ => stored.cmp(&0),
    };
    match CompareResult::try_from(compare.result) {
        Ok(CompareResult::Equal) => ordering == Ordering::Equal,
        Ok(CompareResult::Greater) => ordering == Ordering::Greater,
        Ok(CompareResult::Less) => ordering == Ordering::Less,
        Ok(CompareResult::NotEqual) => ordering != Ordering::Equal,
        Err(_) => true,
    }
}
