//! Histories that exceed the budget are unknown, neither valid nor invalid.

use std::time::Duration;

use synod_testkit::linearizability::models::register::{Action, Input, Output, RegisterModel};
use synod_testkit::linearizability::{Budget, Operation, Verdict, check};

use crate::assertions::{answered, open};

type Op = Operation<Input, Output>;

/// Many different writes without a response, and reads that rule out all possible orders.
fn hard(register: u64) -> Vec<Op> {
    let input = |action| Input { register, action };
    let writes = (1..=24).map(|value| open(value, 0, input(Action::Write(value))));
    let reads = (1..=24)
        .map(|value| answered(0, value * 10, value * 10 + 5, input(Action::Read), Output::Read(value)));
    let last = answered(0, 1_000, 1_001, input(Action::Read), Output::Read(99));
    writes.chain(reads).chain([last]).collect()
}

fn easy(register: u64) -> Vec<Op> {
    vec![answered(0, 0, 1, Input { register, action: Action::Read }, Output::Read(0))]
}

fn bad(register: u64) -> Vec<Op> {
    vec![answered(0, 0, 1, Input { register, action: Action::Read }, Output::Read(7))]
}

#[test]
fn exceeded_budget_is_reported_as_unknown() {
    let small = [
        Budget { steps: 10, ..Budget::default() },
        Budget { configurations: 3, ..Budget::default() },
        Budget { duration: Some(Duration::ZERO), ..Budget::default() },
    ];
    for budget in &small[..2] {
        let history = [harder(), easy(2)].concat();
        let report = check(&RegisterModel, &history, *budget).unwrap();
        assert!(
            matches!(report.verdict(), Verdict::Unknown([undecided]) if undecided.keys == "[1]"),
            "{report}"
        );
        assert_eq!((report.partitions, report.linearizable, report.unknown.len()), (2, 1, 1));
        assert!(report.to_string().contains("unknown: 33 operations on [1]"), "{report}");
        assert!(!report.is_linearizable());
    }
    // The clock is checked only occasionally, so the easy partition might still be decided. The hard one cannot be.
    let late = check(&RegisterModel, &harder(), small[2]).unwrap();
    assert!(matches!(late.verdict(), Verdict::Unknown(_)), "{late}");
}

/// A history that cannot be decided before the first check of the clock. A value that was written twice is read three
/// times, and any of many other writes can have taken effect in between.
fn harder() -> Vec<Op> {
    let input = |action| Input { register: 1, action };
    let others = (1..=24).map(|value| open(value, 0, input(Action::Write(100 + value))));
    let writes = [1, 2, 1, 2].map(|value| open(value, 0, input(Action::Write(value))));
    let reads = (1..).zip([1, 2, 1, 2, 1]).map(|(index, value)| {
        answered(0, index * 10, index * 10 + 5, input(Action::Read), Output::Read(value))
    });
    others.chain(writes).chain(reads).collect()
}

#[test]
fn one_violation_outweighs_unknown_partitions() {
    let budget = Budget { steps: 10, ..Budget::default() };
    let report = check(&RegisterModel, &[harder(), bad(2)].concat(), budget).unwrap();
    assert_eq!(report.unknown.len(), 1);
    assert!(matches!(report.verdict(), Verdict::NotLinearizable([violation]) if violation.keys == "[2]"));
}

#[test]
fn sufficient_budget_decides_hard_history() {
    let report = check(&RegisterModel, &hard(1), Budget::default()).unwrap();
    assert!(
        matches!(report.verdict(), Verdict::NotLinearizable([violation]) if violation.culprit == 48),
        "{report}"
    );
}
