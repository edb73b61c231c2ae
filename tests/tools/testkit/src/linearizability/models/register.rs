//! Model of a register: the smallest model, used to test the search. It does not correspond to a primitive.

use crate::linearizability::model::{Call, FingerprintChange, Model, Scope};

/// An action on a register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Reads the register.
    Read,
    /// Writes a number.
    Write(u64),
    /// Writes the second number if the register has the first one.
    CompareAndSet(u64, u64),
}

/// An action on one of many registers, which all start with 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Input {
    /// The register.
    pub register: u64,
    /// The action.
    pub action: Action,
}

/// The response of a register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    /// The value that was read.
    Read(u64),
    /// The value was written.
    Written,
    /// Whether the register had the expected value.
    Compared(bool),
}

/// The model.
#[derive(Clone, Copy, Debug, Default)]
pub struct RegisterModel;

impl Model for RegisterModel {
    type Input = Input;
    type Output = Output;
    type State = u64;
    type Key = u64;

    fn scope(&self, input: &Input) -> Scope<u64> {
        Scope::One(input.register)
    }

    fn initial(&self, _: &[u64]) -> u64 {
        0
    }

    fn step(&self, state: &u64, call: Call<'_, Input, Output>, next: &mut Vec<u64>) {
        let (after, answer) = match call.input.action {
            Action::Read => (*state, Output::Read(*state)),
            Action::Write(value) => (value, Output::Written),
            Action::CompareAndSet(expected, value) if *state == expected => (value, Output::Compared(true)),
            Action::CompareAndSet(..) => (*state, Output::Compared(false)),
        };
        if call.output.is_none_or(|output| *output == answer) {
            next.push(after);
        }
    }

    fn is_read_only(&self, input: &Input, output: Option<&Output>) -> bool {
        input.action == Action::Read || output == Some(&Output::Compared(false))
    }

    fn are_interchangeable(&self, one: &Input, other: &Input) -> bool {
        one == other
    }

    fn fingerprint(&self, state: &u64) -> Option<u64> {
        Some(*state)
    }

    fn required_fingerprint(&self, input: &Input, output: &Output) -> Option<u64> {
        match (input.action, output) {
            (Action::Read, Output::Read(value)) => Some(*value),
            (Action::CompareAndSet(expected, _), Output::Compared(true)) => Some(expected),
            _ => None,
        }
    }

    fn resulting_fingerprint(&self, input: &Input, output: Option<&Output>) -> FingerprintChange {
        match (input.action, output) {
            (Action::Read, _) | (_, Some(Output::Compared(false))) => FingerprintChange::Unchanged,
            (Action::Write(value) | Action::CompareAndSet(_, value), _) => FingerprintChange::To(value),
        }
    }
}
