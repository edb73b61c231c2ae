//! Kills an operator at one of its steps.
//!
//! A step is a write request to the API server or an admin request to a replica. The receiver of the request counts it
//! before and after the request is executed.

use std::sync::{Mutex, MutexGuard};

use tokio::sync::Notify;

use crate::control_plane::Operator;

/// When to kill the operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Moment {
    /// Before the request is executed.
    Before,
    /// After the request is executed, before the response.
    After,
}

/// Counts the steps of an operator, and kills it at one of them.
pub(crate) struct KillSwitch {
    state: Mutex<State>,
    triggered: Notify,
}

struct State {
    steps: Vec<String>,
    at: Option<(usize, Moment)>,
    operator: Option<Operator>,
}

impl KillSwitch {
    /// `at` is the number of the step, from 1, at which to kill the operator. `None` never kills it.
    pub(crate) fn new(at: Option<(usize, Moment)>) -> Self {
        let state = State { steps: Vec::new(), at, operator: None };
        Self { state: Mutex::new(state), triggered: Notify::new() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// Starts the operator. Its steps wait until this returns.
    pub(crate) fn start(&self, start: impl FnOnce() -> Operator) {
        let mut state = self.state();
        state.operator = Some(start());
    }

    /// Kills the operator now.
    pub(crate) fn stop(&self) {
        self.state().operator = None;
    }

    /// The exit code, if the operator has exited by itself.
    pub(crate) fn exit_code(&self) -> Option<i32> {
        self.state().operator.as_mut()?.process.exit_code()
    }

    /// Records the start of a step. Returns its number, or `None` if the operator is dead.
    pub(crate) fn begin(&self, what: &str) -> Option<usize> {
        let mut state = self.state();
        state.operator.as_ref()?;
        state.steps.push(what.to_owned());
        let step = state.steps.len();
        let is_killed = self.trigger(&mut state, (step, Moment::Before));
        (!is_killed).then_some(step)
    }

    /// Records the end of a step.
    pub(crate) fn end(&self, step: usize) {
        self.trigger(&mut self.state(), (step, Moment::After));
    }

    fn trigger(&self, state: &mut State, now: (usize, Moment)) -> bool {
        if state.at != Some(now) {
            return false;
        }
        state.at = None;
        state.operator = None;
        self.triggered.notify_one();
        true
    }

    /// Waits until the operator was killed at its step.
    pub(crate) async fn triggered(&self) {
        self.triggered.notified().await;
    }

    /// The steps so far.
    pub(crate) fn steps(&self) -> Vec<String> {
        self.state().steps.clone()
    }

    /// Whether the kill is still pending.
    pub(crate) fn is_armed(&self) -> bool {
        self.state().at.is_some()
    }
}
