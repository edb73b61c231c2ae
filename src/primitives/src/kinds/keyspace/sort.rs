//! The order and the filters of a range, as in etcd.

use std::cmp::Ordering;

use synod_proto::etcd::etcdserverpb::RangeRequest;
use synod_proto::etcd::etcdserverpb::range_request::{SortOrder, SortTarget};
use synod_proto::etcd::mvccpb::KeyValue;
use synod_types::Reason;

use crate::engine::context::{Failure, Outcome, View};
use crate::engine::metered;

/// The work of comparing and moving a key once, without its bytes.
const COMPARISON: u64 = 20;

/// How the keys of a range are sorted and filtered.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sorting<'a> {
    request: &'a RangeRequest,
    target: SortTarget,
    order: SortOrder,
}

impl<'a> Sorting<'a> {
    pub(super) fn new(request: &'a RangeRequest) -> Outcome<Self> {
        let (order, target) =
            (SortOrder::try_from(request.sort_order), SortTarget::try_from(request.sort_target));
        let (Ok(order), Ok(target)) = (order, target) else {
            let message = format!(
                "order {} and target {}, use 0 to 2 and 0 to 4",
                request.sort_order, request.sort_target
            );
            return Err(Failure::because(Reason::InvalidSortOption, message));
        };
        Ok(Self { request, target, order })
    }

    fn has_filter(&self) -> bool {
        let RangeRequest {
            min_mod_revision, max_mod_revision, min_create_revision, max_create_revision, ..
        } = self.request;
        [min_mod_revision, max_mod_revision, min_create_revision, max_create_revision]
            .iter()
            .any(|bound| **bound != 0)
    }

    /// Whether the keys are returned as they are stored: in ascending order and without filters.
    pub(super) fn is_plain(&self) -> bool {
        self.target == SortTarget::Key && self.order != SortOrder::Descend && !self.has_filter()
    }

    /// Whether the limit applies before the keys are sorted. Without an order, etcd sorts only the first keys.
    pub(super) fn limits_first(&self) -> bool {
        self.order == SortOrder::None && !self.has_filter()
    }

    /// Whether the filters accept a key.
    pub(super) fn accepts(&self, found: &KeyValue) -> bool {
        let is_within = |revision, min, max| (min == 0 || revision >= min) && (max == 0 || revision <= max);
        let request = self.request;
        is_within(found.mod_revision, request.min_mod_revision, request.max_mod_revision)
            && is_within(found.create_revision, request.min_create_revision, request.max_create_revision)
    }

    /// The order of the response, unless that is the ascending order of the keys.
    pub(super) fn order(&self) -> Option<Order> {
        Some(self.any_order()).filter(|order| order.target != SortTarget::Key || order.is_descending)
    }

    fn any_order(&self) -> Order {
        Order { target: self.target, is_descending: self.order == SortOrder::Descend }
    }

    /// How many bytes of a key a comparison can read.
    pub(super) const fn compared_bytes(&self, found: &KeyValue) -> usize {
        match self.target {
            SortTarget::Key => found.key.len(),
            SortTarget::Value => found.value.len(),
            _ => 0,
        }
    }

    /// Sorts keys that are in ascending order.
    pub(super) fn sort(&self, view: &View<'_>, found: &mut [KeyValue]) -> Outcome<()> {
        let pass: u64 =
            found.iter().map(|found| COMPARISON + metered::comparing(self.compared_bytes(found))).sum();
        let meter = view.environment.meter;
        meter.charge(pass * u64::from(found.len().next_power_of_two().ilog2()));
        metered::check_budget(meter, Ok(()))?;
        let order = self.any_order();
        found.sort_by(|one, other| order.compare(one, other));
        Ok(())
    }
}

/// The order of a response. Keys that are equal in it stay in ascending order.
#[derive(Clone, Copy, Debug)]
pub(super) struct Order {
    target: SortTarget,
    is_descending: bool,
}

impl Order {
    pub(super) fn compare(self, one: &KeyValue, other: &KeyValue) -> Ordering {
        let ordering = match self.target {
            SortTarget::Key => one.key.cmp(&other.key),
            SortTarget::Version => one.version.cmp(&other.version),
            SortTarget::Create => one.create_revision.cmp(&other.create_revision),
            SortTarget::Mod => one.mod_revision.cmp(&other.mod_revision),
            SortTarget::Value => one.value.cmp(&other.value),
        };
        if self.is_descending { ordering.reverse() } else { ordering }
    }
}
