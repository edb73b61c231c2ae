//! Model of the counter.

use synod_types::{ErrorCode, PrimitiveId};

use super::Answer;
use crate::linearizability::model::{Call, FingerprintChange, Model, Scope};

/// An action on a counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Reads the counter.
    Get,
    /// Sets the counter.
    Set(i64),
    /// Sets the counter if it has the expected value.
    Update {
        /// The expected value.
        expected: i64,
        /// The new value.
        value: i64,
    },
    /// Adds a number.
    Increment(i64),
    /// Subtracts a number.
    Decrement(i64),
}

/// An action on a certain counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Input {
    /// The counter.
    pub counter: PrimitiveId,
    /// The action.
    pub action: Action,
}

/// The result of a successful action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Number {
    /// The value after the action.
    pub value: i64,
    /// The value before the action. Only `Set` returns it.
    pub previous: Option<i64>,
}

/// The model: an integer with wrapping arithmetic.
#[derive(Clone, Copy, Debug, Default)]
pub struct CounterModel;

impl Model for CounterModel {
    type Input = Input;
    type Output = Answer<Number>;
    type State = i64;
    type Key = PrimitiveId;

    fn scope(&self, input: &Input) -> Scope<PrimitiveId> {
        Scope::One(input.counter)
    }

    fn initial(&self, _: &[PrimitiveId]) -> i64 {
        0
    }

    fn step(&self, state: &i64, call: Call<'_, Input, Answer<Number>>, next: &mut Vec<i64>) {
        let to = |value| (value, Ok(Number { value, previous: None }));
        let (after, answer) = match call.input.action {
            Action::Get => to(*state),
            Action::Set(value) => (value, Ok(Number { value, previous: Some(*state) })),
            Action::Update { expected, value } if *state == expected => to(value),
            Action::Update { .. } => (*state, Err(ErrorCode::Conflict)),
            Action::Increment(delta) => to(state.wrapping_add(delta)),
            Action::Decrement(delta) => to(state.wrapping_sub(delta)),
        };
        if call.output.is_none_or(|output| *output == answer) {
            next.push(after);
        }
    }

    fn is_read_only(&self, input: &Input, output: Option<&Answer<Number>>) -> bool {
        input.action == Action::Get || matches!(output, Some(Err(_)))
    }

    fn are_interchangeable(&self, one: &Input, other: &Input) -> bool {
        one.action == other.action
    }

    fn fingerprint(&self, state: &i64) -> Option<u64> {
        Some(state.cast_unsigned())
    }

    fn required_fingerprint(&self, input: &Input, output: &Answer<Number>) -> Option<u64> {
        let Number { value, previous } = output.as_ref().ok()?;
        let before = match input.action {
            Action::Get => *value,
            Action::Set(_) => (*previous)?,
            Action::Update { expected, .. } => expected,
            Action::Increment(delta) => value.wrapping_sub(delta),
            Action::Decrement(delta) => value.wrapping_add(delta),
        };
        Some(before.cast_unsigned())
    }

    fn resulting_fingerprint(&self, input: &Input, output: Option<&Answer<Number>>) -> FingerprintChange {
        match (input.action, output) {
            (Action::Get, _) | (_, Some(Err(_))) => FingerprintChange::Unchanged,
            (_, Some(Ok(Number { value, .. }))) => FingerprintChange::To(value.cast_unsigned()),
            (Action::Set(value) | Action::Update { value, .. }, None) => {
                FingerprintChange::To(value.cast_unsigned())
            }
            (Action::Increment(_) | Action::Decrement(_), None) => FingerprintChange::Any,
        }
    }
}
