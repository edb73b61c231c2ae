//! Checks one partition of a history, and finds the first return that cannot be explained.

use std::time::Instant;

use synod_types::Monotonic;

use super::check::Budget;
use super::model::{Call, Model};
use super::operation::Operation;
use super::partition::Part;
use super::report::{Explanation, Report};
use super::search::{Cut, Outcome, Search};

/// One partition of a history, and the report that collects the cost of its searches.
pub(super) struct PartitionCheck<'a, M: Model> {
    pub(super) model: &'a M,
    pub(super) history: &'a [Operation<M::Input, M::Output>],
    pub(super) part: &'a Part<M::Key>,
    pub(super) budget: Budget,
    pub(super) deadline: Option<Instant>,
    pub(super) report: &'a mut Report,
}

/// A linearization, as indexes in the history, and the state after it.
type Order<S> = (Vec<usize>, S);

impl<M: Model> PartitionCheck<'_, M> {
    /// Searches for a linearization of the history up to `cut`.
    pub(super) fn run(&mut self, cut: Option<Cut>) -> (Outcome, Order<M::State>) {
        let mut search = Search::new(self.model, self.history, self.part, cut, self.budget, self.deadline);
        let outcome = search.run();
        self.report.steps += search.steps();
        self.report.configurations += search.configurations();
        let (linearized, state) = search.found();
        (outcome, (linearized, state.clone()))
    }

    /// Finds the first return that no order explains, by bisection: if an order explains the history up to some return,
    /// it also explains the history up to every earlier return.
    pub(super) fn explain(&mut self) -> Explanation {
        let mut returns: Vec<_> =
            self.part.operations.iter().filter_map(|index| self.cut_at(*index)).collect();
        returns.sort_unstable();
        let mut explained = (Vec::new(), self.model.initial(&self.part.keys));
        let (mut good, mut bad) = (0, returns.len());
        while good + 1 < bad {
            let middle = good.midpoint(bad);
            let Some(cut) = returns.get(middle.saturating_sub(1)) else { break };
            match self.run(Some(*cut)) {
                (Outcome::NotLinearizable, _) => bad = middle,
                (Outcome::Linearizable, order) => (good, explained) = (middle, order),
                (Outcome::Undecided, _) => good = middle,
            }
        }
        let culprit = bad.checked_sub(1).and_then(|index| returns.get(index)).copied();
        culprit.map(|culprit| self.describe(culprit, explained)).unwrap_or_default()
    }

    fn cut_at(&self, index: usize) -> Option<Cut> {
        self.history.get(index)?.returned_at().map(|returned_at| (returned_at, index))
    }

    /// Extends a linearization with other operations that can have taken effect, and lists the remaining ones.
    fn describe(&self, (latest, culprit): Cut, (mut linearized, mut state): Order<M::State>) -> Explanation {
        let is_in_flight = |index: &usize| {
            !linearized.contains(index)
                && self.history.get(*index).is_some_and(|operation| {
                    operation.invoked_at <= latest
                        && operation.returned_at().is_none_or(|at| (at, *index) >= (latest, culprit))
                })
        };
        let mut pending: Vec<_> = self.part.operations.iter().copied().filter(is_in_flight).collect();
        pending.retain(|index| {
            let next = if *index == culprit { None } else { self.follow(*index, &state, latest) };
            if let Some(next) = next {
                linearized.push(*index);
                state = next;
                return false;
            }
            true
        });
        Explanation { linearized, culprit, pending, state: format!("{state:?}") }
    }

    /// The state after an operation with an unknown outcome; `None` if the operation changes nothing.
    fn follow(&self, index: usize, state: &M::State, latest: Monotonic) -> Option<M::State> {
        let Operation { input, invoked_at, .. } = self.history.get(index)?;
        let mut next = Vec::new();
        self.model.step(state, Call { input, output: None, invoked_at: *invoked_at, latest }, &mut next);
        next.into_iter().find(|next| next != state)
    }
}
