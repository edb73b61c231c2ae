//! Model of the Bloom filter, the count-min sketch and the t-digest: what they can report about the items that were added.
//!
//! Estimates are never too low, and totals are exact. So an addition that is lost or executed twice is found.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use synod_types::{ErrorCode, Monotonic, PrimitiveId, PrimitiveKind};

use super::{Answer, ClockBound};
use crate::linearizability::model::{Call, Model, Scope};

/// An action on a sketch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Adds items, each this often.
    Add(Vec<(Bytes, u64)>),
    /// Adds the data of another sketch.
    Merge,
    /// Removes all data after this time, or never.
    Expire(Option<Duration>),
    /// Returns what is known about items.
    Read(Vec<Bytes>),
}

/// An action on a certain sketch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Input {
    /// The sketch.
    pub sketch: PrimitiveId,
    /// Its type.
    pub kind: PrimitiveKind,
    /// The action.
    pub action: Action,
}

/// What a response reveals. A type leaves empty what it does not report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Output {
    /// For each item, whether it was certainly not added before.
    pub is_new: Vec<bool>,
    /// For each item, the most that it can have been added.
    pub at_most: Vec<u64>,
    /// How much was added in total.
    pub total: Option<u64>,
}

/// What was added.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Contents {
    counts: BTreeMap<Bytes, u64>,
    total: u64,
    /// There is more, from other sketches.
    is_merged: bool,
    /// The earliest time at which the data can expire.
    ends: Option<Monotonic>,
}

/// The model.
#[derive(Clone, Copy, Debug, Default)]
pub struct SketchModel {
    /// The accuracy of the clock that measures TTLs.
    pub clock: ClockBound,
}

impl Model for SketchModel {
    type Input = Input;
    type Output = Answer<Output>;
    type State = Contents;
    type Key = PrimitiveId;

    fn scope(&self, input: &Input) -> Scope<PrimitiveId> {
        Scope::One(input.sketch)
    }

    fn initial(&self, _: &[PrimitiveId]) -> Contents {
        Contents::default()
    }

    fn step(&self, state: &Contents, call: Call<'_, Input, Answer<Output>>, next: &mut Vec<Contents>) {
        let output = match call.output {
            Some(Err(code)) => {
                let is_rejected = matches!(code, ErrorCode::Invalid | ErrorCode::ResourceExhausted);
                next.extend(is_rejected.then(|| state.clone()));
                return;
            }
            Some(Ok(output)) => Some(output),
            None => None,
        };
        let ends = |ttl| self.clock.earliest_end(call.invoked_at, ttl);
        next.extend(state.clone().after(&call.input.action, output, ends));
        if state.ends.is_some_and(|ends| ends <= call.latest) {
            next.extend(Contents::default().after(&call.input.action, output, ends));
        }
    }

    fn is_read_only(&self, input: &Input, output: Option<&Answer<Output>>) -> bool {
        matches!(input.action, Action::Read(_)) || matches!(output, Some(Err(_)))
    }

    fn are_interchangeable(&self, one: &Input, other: &Input) -> bool {
        one.action == other.action && !matches!(one.action, Action::Expire(_))
    }
}

impl Contents {
    fn count(&self, item: &Bytes) -> u64 {
        self.counts.get(item).copied().unwrap_or(0)
    }

    /// The contents after an action, or `None` if the response is impossible.
    fn after(
        mut self,
        action: &Action,
        output: Option<&Output>,
        ends: impl Fn(Duration) -> Monotonic,
    ) -> Option<Self> {
        let reported = |number: usize| output.and_then(|output| output.at_most.get(number)).copied();
        let can_have = |number: usize, count: u64| reported(number).is_none_or(|at_most| count <= at_most);
        match action {
            Action::Add(items) => {
                for (number, (item, added)) in items.iter().enumerate() {
                    let is_new = output.and_then(|output| output.is_new.get(number)) == Some(&true);
                    let count = self.count(item);
                    if (is_new && count > 0) || !can_have(number, count + added) {
                        return None;
                    }
                    self.total += added;
                    self.counts.insert(item.clone(), count + added);
                }
            }
            Action::Merge => self.is_merged = true,
            Action::Expire(Some(ttl)) if ttl.is_zero() => self = Self::default(),
            Action::Expire(ttl) => self.ends = ttl.map(ends),
            Action::Read(items) => {
                if !items.iter().enumerate().all(|(number, item)| can_have(number, self.count(item))) {
                    return None;
                }
            }
        }
        let total = output.and_then(|output| output.total);
        let fits = total.is_none_or(|total| total == self.total || (self.is_merged && total > self.total));
        fits.then_some(self)
    }
}
