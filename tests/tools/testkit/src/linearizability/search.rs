//! Searches for a linearization of the operations in one partition.

use std::time::Instant;

use synod_types::Monotonic;

use super::cache::Cache;
use super::check::Budget;
use super::fingerprints::Fingerprints;
use super::linearized::LinearizedSet;
use super::model::{Call, Model};
use super::operation::Operation;
use super::partition::Part;
use super::timeline::{Timeline, Unanswered};

/// Number of configurations between two checks of the clock.
const ROUNDS_PER_CLOCK_CHECK: u64 = 1_024;

/// The latest time of operations after the last return.
const END_OF_TIME: Monotonic = Monotonic::from_nanos(u64::MAX);

/// The result of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Linearizable,
    NotLinearizable,
    Undecided,
}

/// The return up to which the history is considered, with its index. Later returns count as unknown.
pub(super) type Cut = (Monotonic, usize);

/// An operation with everything that is known before the search. Operations with a response have the lower numbers.
/// Both groups are ordered by invocation.
struct OperationInfo<'a, M: Model> {
    input: &'a M::Input,
    invoked_at: Monotonic,
    returned: Option<(Monotonic, &'a M::Output)>,
    /// The index in the whole history.
    index: usize,
    /// With a response: whether the model says that the operation changes nothing.
    is_read_only: bool,
    /// Without a response: an earlier operation that is interchangeable with this one.
    stand_in: Option<usize>,
}

/// A visited configuration and its alternatives that were not tried yet.
struct Frame<S> {
    /// The operations linearized to get here, in order.
    linearized: Vec<usize>,
    state: S,
    /// The next operation takes effect no later than this.
    latest: Monotonic,
    candidates: std::vec::IntoIter<usize>,
    /// The candidate taken last, and the states after it.
    candidate: usize,
    successors: std::vec::IntoIter<S>,
}

/// The result of visiting a configuration: a complete linearization, a new configuration, or one that was visited
/// before or cannot be completed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Visit {
    Complete,
    New,
    Pruned,
}

pub(super) struct Search<'a, M: Model> {
    model: &'a M,
    operations: Vec<OperationInfo<'a, M>>,
    answered: usize,
    initial: M::State,
    budget: Budget,
    deadline: Option<Instant>,
    timeline: Timeline,
    unanswered: Unanswered,
    linearized: LinearizedSet,
    fingerprints: Fingerprints,
    cache: Cache<M::State>,
    stack: Vec<Frame<M::State>>,
    steps: u64,
    configurations: u64,
}

impl<'a, M: Model> Search<'a, M> {
    pub(super) fn new(
        model: &'a M,
        history: &'a [Operation<M::Input, M::Output>],
        part: &Part<M::Key>,
        cut: Option<Cut>,
        budget: Budget,
        deadline: Option<Instant>,
    ) -> Self {
        let (operations, answered) = operations(model, history, &part.operations, cut);
        let mut spans = Vec::with_capacity(answered);
        let mut invoked_at = Vec::new();
        for operation in &operations {
            match operation.returned {
                Some((returned_at, _)) => spans.push((operation.invoked_at, returned_at)),
                None => invoked_at.push(operation.invoked_at),
            }
        }
        Self {
            model,
            answered,
            initial: model.initial(&part.keys),
            budget,
            deadline,
            timeline: Timeline::new(&spans),
            linearized: LinearizedSet::new(answered, invoked_at.len()),
            unanswered: Unanswered::new(invoked_at),
            fingerprints: Fingerprints::new(
                model,
                operations.iter().map(|operation| operation.call(END_OF_TIME)),
            ),
            operations,
            cache: Cache::new(),
            stack: Vec::new(),
            steps: 0,
            configurations: 0,
        }
    }

    /// Number of model steps.
    pub(super) const fn steps(&self) -> u64 {
        self.steps
    }

    /// Number of visited configurations.
    pub(super) const fn configurations(&self) -> u64 {
        self.configurations
    }

    /// Searches until a linearization is found or all configurations are exhausted. A found linearization is on the
    /// stack.
    pub(super) fn run(&mut self) -> Outcome {
        let mut visit = self.visit(Vec::new(), self.initial.clone());
        for round in 1.. {
            if visit == Visit::Complete {
                return Outcome::Linearizable;
            }
            if self.is_over_budget(round) {
                return Outcome::Undecided;
            }
            visit = match self.next_alternative() {
                Some((operation, state)) => {
                    self.linearize(operation);
                    self.visit(vec![operation], state)
                }
                None if self.backtrack() => Visit::Pruned,
                None => return Outcome::NotLinearizable,
            };
        }
        Outcome::Undecided
    }

    fn is_over_budget(&self, round: u64) -> bool {
        let late = || self.deadline.is_some_and(|deadline| Instant::now() >= deadline);
        self.steps > self.budget.steps
            || self.configurations > self.budget.configurations
            || (round.is_multiple_of(ROUNDS_PER_CLOCK_CHECK) && late())
    }

    /// Visits a configuration, after linearizing the reads that it allows.
    fn visit(&mut self, mut linearized: Vec<usize>, state: M::State) -> Visit {
        let mut candidates = Vec::new();
        let first_return = loop {
            candidates.clear();
            match self.timeline.candidates(&mut candidates) {
                Some(first) if self.linearize_reads(&candidates, first, &state, &mut linearized) => {}
                first => break first,
            }
        };
        let is_dead_end = self.fingerprints.are_unreachable(self.model.fingerprint(&state));
        if is_dead_end || !self.cache.insert(&self.linearized, &state) {
            self.undo(&linearized);
            return Visit::Pruned;
        }
        self.configurations += 1;
        let latest = first_return.map_or(END_OF_TIME, |first| self.returned_at(first));
        self.order(&mut candidates, latest);
        self.stack.push(Frame {
            linearized,
            state,
            latest,
            candidates: candidates.into_iter(),
            candidate: 0,
            successors: Vec::new().into_iter(),
        });
        if first_return.is_some() { Visit::New } else { Visit::Complete }
    }

    /// Linearizes every candidate that reads the state and is allowed by it. Returns whether there was one.
    fn linearize_reads(
        &mut self,
        candidates: &[usize],
        first_return: usize,
        state: &M::State,
        linearized: &mut Vec<usize>,
    ) -> bool {
        let latest = self.returned_at(first_return);
        let before = linearized.len();
        for candidate in candidates {
            if self.operations.get(*candidate).is_some_and(|operation| operation.is_read_only)
                && self.step(*candidate, state, latest) == std::slice::from_ref(state)
            {
                self.linearize(*candidate);
                linearized.push(*candidate);
            }
        }
        linearized.len() > before
    }

    /// Sorts the candidates into the order in which they are tried.
    fn order(&self, candidates: &mut Vec<usize>, latest: Monotonic) {
        candidates.sort_by_key(|candidate| self.timeline.return_position(*candidate));
        let is_next = |number: &usize| {
            let stand_in =
                self.operations.get(self.answered + number).and_then(|operation| operation.stand_in);
            stand_in.is_none_or(|stand_in| self.linearized.contains_unanswered(stand_in))
        };
        candidates.extend(self.unanswered.until(latest).filter(is_next).map(|number| self.answered + number));
    }

    /// The next operation to try from the top configuration on the stack, and the state after it.
    fn next_alternative(&mut self) -> Option<(usize, M::State)> {
        let mut frame = self.stack.pop()?;
        let found = loop {
            if let Some(state) = frame.successors.next() {
                break Some((frame.candidate, state));
            }
            let Some(candidate) = frame.candidates.next() else { break None };
            let mut successors = self.step(candidate, &frame.state, frame.latest);
            if candidate >= self.answered {
                // An operation without a response that changes nothing does not need to be linearized.
                successors.retain(|state| *state != frame.state);
            }
            frame.candidate = candidate;
            frame.successors = successors.into_iter();
        };
        self.stack.push(frame);
        found
    }

    /// Removes the top configuration from the stack. Returns whether there was one.
    fn backtrack(&mut self) -> bool {
        let Some(frame) = self.stack.pop() else { return false };
        self.undo(&frame.linearized);
        true
    }

    fn step(&mut self, number: usize, state: &M::State, latest: Monotonic) -> Vec<M::State> {
        self.steps += 1;
        let mut next = Vec::new();
        if let Some(operation) = self.operations.get(number) {
            self.model.step(state, operation.call(latest), &mut next);
        }
        next
    }

    fn returned_at(&self, number: usize) -> Monotonic {
        let operation = self.operations.get(number);
        operation.and_then(|operation| operation.returned).map_or(END_OF_TIME, |(returned_at, _)| returned_at)
    }

    fn linearize(&mut self, number: usize) {
        self.fingerprints.linearize(number);
        match number.checked_sub(self.answered) {
            None => {
                self.timeline.lift(number);
                self.linearized.insert_answered(number);
            }
            Some(unanswered) => {
                self.unanswered.lift(unanswered);
                self.linearized.insert_unanswered(unanswered);
            }
        }
    }

    /// Undoes the last linearized operations.
    fn undo(&mut self, linearized: &[usize]) {
        for number in linearized.iter().rev() {
            self.fingerprints.put_back(*number);
            match number.checked_sub(self.answered) {
                None => {
                    self.linearized.remove_answered(*number);
                    self.timeline.put_back(*number);
                }
                Some(unanswered) => {
                    self.linearized.remove_unanswered(unanswered);
                    self.unanswered.put_back(unanswered);
                }
            }
        }
    }

    /// The linearization that was found, as indexes in the history, and the state after it.
    pub(super) fn found(&self) -> (Vec<usize>, &M::State) {
        let index = |number: &usize| self.operations.get(*number).map(|operation| operation.index);
        let linearized = self.stack.iter().flat_map(|frame| &frame.linearized).filter_map(index).collect();
        (linearized, self.stack.last().map_or(&self.initial, |top| &top.state))
    }
}

impl<'a, M: Model> OperationInfo<'a, M> {
    const fn call(&self, latest: Monotonic) -> Call<'a, M::Input, M::Output> {
        let output = match self.returned {
            Some((_, output)) => Some(output),
            None => None,
        };
        Call { input: self.input, output, invoked_at: self.invoked_at, latest }
    }
}

/// Numbers the operations of a partition. Leaves out operations that never returned and change nothing.
fn operations<'a, M: Model>(
    model: &M,
    history: &'a [Operation<M::Input, M::Output>],
    places: &[usize],
    cut: Option<Cut>,
) -> (Vec<OperationInfo<'a, M>>, usize) {
    let mut operations: Vec<_> = places
        .iter()
        .filter_map(|index| {
            let Operation { input, invoked_at, returned, .. } = history.get(*index)?;
            if cut.is_some_and(|(until, _)| *invoked_at > until) {
                return None;
            }
            let returned = returned.as_ref().map(|(returned_at, output)| (*returned_at, output));
            let returned = returned.filter(|(at, _)| cut.is_none_or(|cut| (*at, *index) <= cut));
            let is_read_only = model.is_read_only(input, returned.map(|(_, output)| output));
            let matters = returned.is_some() || !is_read_only;
            let (invoked_at, index) = (*invoked_at, *index);
            matters.then_some(OperationInfo {
                input,
                invoked_at,
                returned,
                index,
                is_read_only,
                stand_in: None,
            })
        })
        .collect();
    operations.sort_by_key(|operation| (operation.returned.is_none(), operation.invoked_at, operation.index));
    let answered = operations.partition_point(|operation| operation.returned.is_some());
    let unanswered = operations.get_mut(answered..).unwrap_or_default();
    let stand_ins: Vec<_> = (0..unanswered.len())
        .map(|number| {
            let (earlier, later) = unanswered.split_at(number);
            let input = later.first()?.input;
            earlier.iter().rposition(|other| model.are_interchangeable(other.input, input))
        })
        .collect();
    for (operation, stand_in) in unanswered.iter_mut().zip(stand_ins) {
        operation.stand_in = stand_in;
    }
    (operations, answered)
}
