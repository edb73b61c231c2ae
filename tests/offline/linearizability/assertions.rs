//! Helpers to write histories and to check the verdict.

use std::time::Duration;

use synod_testkit::linearizability::{Budget, Model, Operation, Report, check};
use synod_types::Monotonic;

use crate::brute_force;

/// An operation of the history of a model.
pub(crate) type Op<M> = Operation<<M as Model>::Input, <M as Model>::Output>;

/// Maximum length of histories that are also checked by brute force.
const TINY: usize = 8;

pub(crate) fn at(nanos: u64) -> Monotonic {
    Monotonic::from_nanos(nanos)
}

/// An operation with a response, from the first to the second time.
pub(crate) fn answered<I, O>(client: u64, from: u64, to: u64, input: I, output: O) -> Operation<I, O> {
    Operation::answered(client, input, at(from), at(to), output)
}

/// An operation without a response.
pub(crate) fn open<I, O>(client: u64, from: u64, input: I) -> Operation<I, O> {
    Operation::open(client, input, at(from))
}

/// A time in milliseconds, for histories with expiry.
pub(crate) const fn ms(millis: u64) -> u64 {
    millis * 1_000_000
}

pub(crate) const fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Checks a history, and compares the verdict with the brute-force checker if the history is tiny.
pub(crate) fn check_history<M: Model>(model: &M, history: &[Op<M>]) -> Report {
    let report = check(model, history, Budget::default()).unwrap();
    assert_eq!(report.unknown, [], "{report}");
    if history.len() <= TINY {
        assert_eq!(brute_force::is_linearizable(model, history), report.is_linearizable(), "{report}");
    }
    report
}

/// Asserts that the history is linearizable.
#[track_caller]
pub(crate) fn accept<M: Model>(model: &M, history: &[Op<M>]) {
    let report = check_history(model, history);
    assert!(report.is_linearizable(), "{report}");
}

/// Asserts that the history is not linearizable, and that this operation is the first that cannot be explained.
#[track_caller]
pub(crate) fn reject<M: Model>(model: &M, history: &[Op<M>], culprit: usize) {
    let report = check_history(model, history);
    let culprits: Vec<_> = report.violations.iter().map(|violation| violation.culprit).collect();
    assert_eq!(culprits, [culprit], "{report}");
}
